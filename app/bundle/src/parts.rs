//! Splits the wasm into a main module and lazily loaded parts.
//!
//! Each part's file name contains its content hash, so browsers can cache it forever. `pkg/parts.json` lists the files
//! that each part of the app needs, so that the server can preload them.

use crate::OUTPUT_NAME;
use crate::assets::Asset;
use anyhow::{Context, Result, anyhow, ensure};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs;
use walrus::passes::gc;
use walrus::{Module, ModuleConfig};
use wasm_split_cli_support::{Options, transform};

pub struct SplitWasm {
    /// The main module, which every page loads. It is the input of wasm-bindgen.
    pub main_module: Vec<u8>,
    /// The parts, their loader script and `parts.json`.
    pub assets: Vec<Asset>,
}

/// Splits compiled wasm, which must contain the linker's relocations.
pub fn split(wasm: &[u8]) -> Result<SplitWasm> {
    let temp_dir = tempfile::tempdir().context("making a folder for the parts")?;
    let main_path = temp_dir.path().join("first.wasm");
    let loader = format!("{OUTPUT_NAME}_parts.js");
    let mut options = Options::new(wasm);
    let (main, link) = (format!("./{OUTPUT_NAME}.js"), format!("./{loader}"));
    options.output_dir = temp_dir.path();
    options.main_out_path = &main_path;
    options.main_module = &main;
    options.link_name = &link;
    let output = transform(options).map_err(|e| anyhow!("splitting: {e:?}"))?;

    let mut assets = Vec::new();
    let mut hashed_names = BTreeMap::new();
    let mut script = fs::read_to_string(temp_dir.path().join(&loader)).context("reading the parts' script")?;
    for file in output.split_modules {
        let stem = file.file_stem().and_then(|stem| stem.to_str()).context("a part without a name")?.to_owned();
        let bytes = shrink_wasm(&fs::read(&file)?).with_context(|| format!("reading the part {stem}"))?;
        let (old_reference, name) = (format!("\"./{stem}.wasm\""), format!("{stem}.{}.wasm", short_hash(&bytes)));
        // Skip empty parts, which the loader script does not refer to.
        if script.contains(&old_reference) {
            script = script.replace(&old_reference, &format!("\"./{name}\""));
            assets.push(Asset::new(format!("pkg/{name}"), bytes));
            hashed_names.insert(stem, name);
        }
    }
    let files: BTreeMap<String, Vec<&String>> = (output.prefetch_map.into_iter())
        .map(|(part, stems)| (part, stems.iter().filter_map(|stem| hashed_names.get(stem)).collect()))
        .collect();
    ensure!(!files.is_empty(), "the browser half has no parts");
    assets.push(Asset::new("pkg/parts.json".to_owned(), serde_json::to_vec(&files)?));
    assets.push(Asset::new(format!("pkg/{loader}"), crate::browser::strip_indentation(&script).into_bytes()));
    Ok(SplitWasm { main_module: fs::read(&main_path)?, assets })
}

/// Strips names and re-encodes the integers that the linker padded for relocation.
fn shrink_wasm(wasm: &[u8]) -> Result<Vec<u8>> {
    let mut module: Module =
        ModuleConfig::new().generate_name_section(false).generate_producers_section(false).parse(wasm)?;
    gc::run(&mut module);
    Ok(module.emit_wasm())
}

fn short_hash(bytes: &[u8]) -> String {
    hex::encode(&Sha256::digest(bytes)[..8])
}
