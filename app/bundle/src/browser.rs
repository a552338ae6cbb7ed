//! The browser half: wasm-bindgen as a library, so that its version is the one of Cargo.lock and nothing is downloaded.
//!
//! Elsewhere: the page's script that loads the first two files by name is leptos' `HydrationScripts`; `parts` splits the rest
//! off before wasm-bindgen sees it, and `uncalled` empties what is never called before that.

use crate::NAME;
use crate::assets::Asset;
use crate::{dead_code, parts};
use anyhow::{Context, Result, ensure};
use std::{fs, path::Path};
use wasm_bindgen_cli_support::Bindgen;

/// Binds the compiled wasm and returns the JavaScript module, the wasm with its parts and the snippets it imports.
///
/// # Errors
/// The wasm is missing (not built yet) or was made with another version of wasm-bindgen.
pub fn bindings(wasm: &Path) -> Result<Vec<Asset>> {
    ensure!(wasm.exists(), "{} is missing: build quorate-frontend for wasm32-unknown-unknown first", wasm.display());
    let compiled = fs::read(wasm).with_context(|| format!("reading {}", wasm.display()))?;
    let parts = parts::split(&dead_code::strip_dead_code(&compiled, wasm)?)?;
    let mut output = Bindgen::new()
        .input_bytes(NAME, parts.main_module)
        .out_name(NAME)
        .web(true)?
        .typescript(false)
        .remove_name_section(true)
        .remove_producers_section(true)
        // What the parts share with the first file is named by the linker.
        .keep_lld_exports(true)
        .demangle(false)
        // HydrationScripts passes the wasm's path, so the guessed default would be dead code.
        .omit_default_module_path(true)
        .generate_output()
        .with_context(|| format!("binding {}", wasm.display()))?;

    let mut assets = parts.assets;
    assets.push(Asset::new(format!("pkg/{NAME}.js"), without_indentation(output.js()).into_bytes()));
    assets.push(Asset::new(format!("pkg/{NAME}.wasm"), output.wasm_mut().emit_wasm()));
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

/// The generated module is indented at random and by far; the browser does not need it.
pub fn without_indentation(js: &str) -> String {
    js.lines().map(str::trim).filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect()
}
