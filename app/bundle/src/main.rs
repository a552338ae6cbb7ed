//! Makes `target/site`, the folder that the server embeds, out of the compiled browser half, the styles and `public/`.
//!
//! Usage: `quorate-bundle [--wasm FILE] [--site DIR] [--quick]`, started in the checkout's top folder; `make build` runs it after the wasm build.
//! Invariant: after a successful run the site folder holds exactly the assets of this run, each whole (written beside, then renamed)
//! and each with a `.br` and `.gz` that belong to it where compression pays. A part whose inputs did not change is not made again.
//! Elsewhere: compiling to wasm (Makefile), embedding and content hashes as ETag (server).

mod assets;
mod browser;
mod dead_code;
mod parts;
mod stamp;
mod style;

use anyhow::{Context, Result, bail};
use std::path::PathBuf;
use std::time::Instant;

/// Name of the JavaScript, wasm and CSS files; the server is compiled with the same `LEPTOS_OUTPUT_NAME`.
const NAME: &str = "quorate";

/// Where inputs are read from and the site is written to.
struct BundleOptions {
    wasm: PathBuf,
    style: PathBuf,
    public: PathBuf,
    site: PathBuf,
    /// Compress fast instead of well.
    quick: bool,
}

fn main() -> Result<()> {
    let started = Instant::now();
    let options = parse_args(std::env::args().skip(1))?;
    let mut site = assets::SiteDir::open(&options.site, options.quick)?;

    site.build_part("browser", &[&options.wasm], || browser::bindings(&options.wasm))?;
    site.build_part("style", &[parent(&options.style)], || style::compile(&options.style))?;
    site.build_part("public", &[&options.public], || assets::read_folder(&options.public))?;

    site.finish(started)
}

fn parse_args(mut args: impl Iterator<Item = String>) -> Result<BundleOptions> {
    let mut options = BundleOptions {
        wasm: "target/wasm32-unknown-unknown/wasm-release/quorate_frontend.wasm".into(),
        style: "style/main.scss".into(),
        public: "public".into(),
        site: "target/site".into(),
        quick: false,
    };
    while let Some(arg) = args.next() {
        if arg == "--quick" {
            options.quick = true;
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

fn parent(file: &std::path::Path) -> &std::path::Path {
    file.parent().unwrap_or(file)
}
