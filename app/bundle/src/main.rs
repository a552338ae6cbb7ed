//! Builds `target/site`, which the server embeds, from the compiled wasm, the styles and `public/`.
//!
//! Usage: `quorate-bundle [--wasm FILE] [--site DIR] [--quick]`, from the repository root. `make build` runs it after
//! the wasm build.
//!
//! After a successful run, the directory contains exactly this run's assets, with `.br` and `.gz` variants where those
//! are smaller. Parts with unchanged inputs are not rebuilt.

mod assets;
mod browser;
mod parts;
mod stamp;
mod style;

use anyhow::{Context, Result, bail};
use std::path::PathBuf;
use std::time::Instant;

/// Name of the JavaScript, wasm and CSS files; the server is compiled with the same `LEPTOS_OUTPUT_NAME`.
const OUTPUT_NAME: &str = "quorate";

struct BundleOptions {
    wasm: PathBuf,
    style: PathBuf,
    public: PathBuf,
    site: PathBuf,
    /// Prefer compression speed to compression ratio.
    fast_compression: bool,
}

fn main() -> Result<()> {
    let started = Instant::now();
    let options = parse_args(std::env::args().skip(1))?;
    let mut site = assets::SiteDir::open(&options.site, options.fast_compression)?;

    site.build_part("browser", &[&options.wasm], || browser::generate_bindings(&options.wasm))?;
    site.build_part("style", &[parent_dir(&options.style)], || style::compile(&options.style))?;
    site.build_part("public", &[&options.public], || assets::read_assets(&options.public))?;

    site.finish(started)
}

fn parse_args(mut args: impl Iterator<Item = String>) -> Result<BundleOptions> {
    let mut options = BundleOptions {
        wasm: "target/wasm32-unknown-unknown/wasm-release/quorate_frontend.wasm".into(),
        style: "style/main.scss".into(),
        public: "public".into(),
        site: "target/site".into(),
        fast_compression: false,
    };
    while let Some(arg) = args.next() {
        if arg == "--quick" {
            options.fast_compression = true;
            continue;
        }
        let value = args.next().with_context(|| format!("{arg} wants a path"))?;
        match arg.as_str() {
            "--wasm" => options.wasm = value.into(),
            "--site" => options.site = value.into(),
            _ => bail!("unknown argument {arg}; known are --wasm FILE, --site DIR and --quick"),
        }
    }
    if !options.style.exists() {
        bail!("{} is not here: start this in the checkout's top folder", options.style.display());
    }
    Ok(options)
}

fn parent_dir(file: &std::path::Path) -> &std::path::Path {
    file.parent().unwrap_or(file)
}
