//! The parts of the browser half: what a page needs that is not among the first ones is a file of its own.
//!
//! Invariant: a part's name holds the hash of its content, so that browsers may keep it for ever; `pkg/parts.json` says which
//! files a part of the app (`quorate_app::parts`) needs, for the server to ask for them early.

use crate::{NAME, assets::Asset};
use anyhow::{Context, Result, anyhow, ensure};
use sha2::{Digest, Sha256};
use std::{collections::BTreeMap, fs};
use walrus::{Module, ModuleConfig, passes::gc};
use wasm_split_cli_support::{Options, transform};

/// What was one.
pub struct SplitWasm {
    /// The wasm that every page begins with, for wasm-bindgen.
    pub main_module: Vec<u8>,
    /// Everything else.
    pub assets: Vec<Asset>,
}

/// Splits compiled wasm that has the linker's notes.
///
/// # Errors
/// It has none, or the splitter does not understand it.
pub fn split(wasm: &[u8]) -> Result<SplitWasm> {
    let temp_dir = tempfile::tempdir().context("making a folder for the parts")?;
    let main_path = temp_dir.path().join("first.wasm");
    let loader = format!("{NAME}_parts.js");
    let mut options = Options::new(wasm);
    let (main, link) = (format!("./{NAME}.js"), format!("./{loader}"));
    options.output_dir = temp_dir.path();
    options.main_out_path = &main_path;
    options.main_module = &main;
    options.link_name = &link;
    let output = transform(options).map_err(|e| anyhow!("splitting: {e:?}"))?;

    let mut assets = Vec::new();
    let mut names = BTreeMap::new();
    let mut script = fs::read_to_string(temp_dir.path().join(&loader)).context("reading the parts' script")?;
    for file in output.split_modules {
        let stem = file.file_stem().and_then(|stem| stem.to_str()).context("a part without a name")?.to_owned();
        let bytes = shrink(&fs::read(&file)?).with_context(|| format!("reading the part {stem}"))?;
        let (old_reference, name) = (format!("\"./{stem}.wasm\""), format!("{stem}.{}.wasm", short_hash(&bytes)));
        // A part may be empty, and is not loaded then.
        if script.contains(&old_reference) {
            script = script.replace(&old_reference, &format!("\"./{name}\""));
            assets.push(Asset::new(format!("pkg/{name}"), bytes));
            names.insert(stem, name);
        }
    }
    let files: BTreeMap<String, Vec<&String>> = (output.prefetch_map.into_iter())
        .map(|(part, stems)| (part, stems.iter().filter_map(|stem| names.get(stem)).collect()))
        .collect();
    ensure!(!files.is_empty(), "the browser half has no parts");
    assets.push(Asset::new("pkg/parts.json".to_owned(), serde_json::to_vec(&files)?));
    assets.push(Asset::new(format!("pkg/{loader}"), crate::browser::without_indentation(&script).into_bytes()));
    Ok(SplitWasm { main_module: fs::read(&main_path)?, assets })
}

/// A part without names and with short numbers: the linker leaves room for larger ones.
fn shrink(wasm: &[u8]) -> Result<Vec<u8>> {
    let mut module: Module =
        ModuleConfig::new().generate_name_section(false).generate_producers_section(false).parse(wasm)?;
    gc::run(&mut module);
    Ok(module.emit_wasm())
}

fn short_hash(bytes: &[u8]) -> String {
    hex::encode(&Sha256::digest(bytes)[..8])
}
