//! Compiles `style/main.scss` and its imports into one minified CSS file.

use crate::OUTPUT_NAME;
use crate::assets::Asset;
use anyhow::Result;
use grass::{Options, OutputStyle};
use std::path::Path;

pub fn compile(main: &Path) -> Result<Vec<Asset>> {
    let css = grass::from_path(main, &Options::default().style(OutputStyle::Compressed))
        .map_err(|e| anyhow::anyhow!("{e}"))?;
    Ok(vec![Asset::new(format!("pkg/{OUTPUT_NAME}.css"), css.into_bytes())])
}
