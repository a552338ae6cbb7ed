//! Generates the browser bindings. wasm-bindgen is used as a library, so Cargo.lock pins its version and nothing is
//! downloaded.
//!
//! Leptos' `HydrationScripts` loads the JavaScript module and the main wasm file by name.

use crate::assets::Asset;
use crate::{OUTPUT_NAME, parts};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::Path;
use wasm_bindgen_cli_support::Bindgen;

/// Returns the JavaScript module, the main wasm file, its lazily loaded parts and the imported snippets.
pub fn generate_bindings(wasm: &Path) -> Result<Vec<Asset>> {
    ensure!(wasm.exists(), "{} is missing: build quorate-frontend for wasm32-unknown-unknown first", wasm.display());
    let compiled = fs::read(wasm).with_context(|| format!("reading {}", wasm.display()))?;
    let parts = parts::split(&compiled)?;
    let mut output = Bindgen::new()
        .input_bytes(OUTPUT_NAME, parts.main_module)
        .out_name(OUTPUT_NAME)
        .web(true)?
        .typescript(false)
        .remove_name_section(true)
        .remove_producers_section(true)
        // The linker exports the symbols that the parts share with the main module.
        .keep_lld_exports(true)
        .demangle(false)
        // `HydrationScripts` passes the path of the wasm, so a default path would be dead code.
        .omit_default_module_path(true)
        .generate_output()
        .with_context(|| format!("binding {}", wasm.display()))?;

    let mut assets = parts.assets;
    assets.push(Asset::new(format!("pkg/{OUTPUT_NAME}.js"), strip_indentation(output.js()).into_bytes()));
    assets.push(Asset::new(format!("pkg/{OUTPUT_NAME}.wasm"), output.wasm_mut().emit_wasm()));
    for (package, texts) in output.snippets() {
        for (index, text) in texts.iter().enumerate() {
            assets.push(Asset::new(format!("pkg/snippets/{package}/inline{index}.js"), text.clone().into_bytes()));
        }
    }
    for (path, text) in output.local_modules() {
        assets.push(Asset::new(format!("pkg/snippets/{path}"), text.clone().into_bytes()));
    }
    Ok(assets)
}

/// Strips the generated module's deep indentation to reduce its size.
pub fn strip_indentation(js: &str) -> String {
    js.lines().map(str::trim).filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect()
}
