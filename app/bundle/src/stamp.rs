//! Detects changed inputs with one SHA-256 fingerprint per part of the site (wasm, styles, public files). The
//! fingerprints are stored next to the site directory.
//!
//! The fingerprint covers the names and contents of all input files and the bundler's own executable, so a new bundler
//! rebuilds everything.

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The input fingerprint and output files of each part, for the previous and the current run.
pub struct BuildCache {
    file: PathBuf,
    previous: BTreeMap<String, (String, Vec<String>)>,
    current: BTreeMap<String, (String, Vec<String>)>,
}

impl BuildCache {
    /// Reads the previous run's fingerprints. A missing or unreadable file means that nothing has been built.
    pub fn read(file: PathBuf) -> Self {
        let mut previous = BTreeMap::new();
        for line in fs::read_to_string(&file).unwrap_or_default().lines() {
            let mut fields = line.split('\t').map(str::to_owned);
            if let (Some(part), Some(input_hash)) = (fields.next(), fields.next()) {
                previous.insert(part, (input_hash, fields.collect()));
            }
        }
        Self { file, previous, current: BTreeMap::new() }
    }

    /// Returns the files that the previous run built for this part, if the inputs were the same.
    pub fn cached_files(&self, part: &str, input_hash: &str) -> Option<&[String]> {
        self.previous.get(part).filter(|(previous, _)| previous == input_hash).map(|(_, files)| files.as_slice())
    }

    pub fn record(&mut self, part: &str, input_hash: String, files: Vec<String>) {
        self.current.insert(part.to_owned(), (input_hash, files));
    }

    /// Writes the current run's fingerprints. Must be called last, so that the work of an interrupted run is repeated.
    pub fn save(&self) -> Result<()> {
        let text: String = (self.current.iter())
            .map(|(part, (input_hash, files))| format!("{part}\t{input_hash}\t{}\n", files.join("\t")))
            .collect();
        fs::write(&self.file, text).with_context(|| format!("writing {}", self.file.display()))
    }
}

/// Hashes the bundler's executable and the given files and directories, recursively.
pub fn fingerprint(inputs: &[&Path]) -> Result<String> {
    let mut hash = Sha256::new();
    let executable = std::env::current_exe()?;
    hash_file(&mut hash, &executable)?;
    for input in inputs {
        for file in list_files_recursively(input)? {
            hash_file(&mut hash, &file)?;
        }
    }
    Ok(hex::encode(hash.finalize()))
}

/// All files at or below a path, in a stable order.
pub fn list_files_recursively(path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(if path.exists() { vec![path.to_owned()] } else { Vec::new() });
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path).with_context(|| format!("reading {}", path.display()))? {
        files.extend(list_files_recursively(&entry?.path())?);
    }
    files.sort();
    Ok(files)
}

fn hash_file(hash: &mut Sha256, file: &Path) -> Result<()> {
    let bytes = fs::read(file).with_context(|| format!("reading {}", file.display()))?;
    hash.update(file.to_string_lossy().as_bytes());
    hash.update((bytes.len() as u64).to_be_bytes());
    hash.update(&bytes);
    Ok(())
}
