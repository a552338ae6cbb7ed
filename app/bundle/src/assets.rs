//! Writes assets and their compressed variants to the site directory, removes stale files and prints the sizes.
//!
//! Files are replaced by rename and never written in place, so a running console never reads a partial file.

use crate::stamp::{BuildCache, fingerprint, list_files_recursively};
use anyhow::{Context, Result, ensure};
use brotli::enc::BrotliEncoderParams;
use brotli::enc::backward_references::BrotliEncoderMode;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Extensions of file formats that are already compressed.
const COMPRESSED_EXTENSIONS: [&str; 5] = ["png", "jpg", "ico", "woff2", "webp"];

pub struct Asset {
    path: String,
    bytes: Vec<u8>,
}

impl Asset {
    /// `path` is relative to the site directory and uses `/` as the separator.
    pub fn new(path: String, bytes: Vec<u8>) -> Self {
        Self { path, bytes }
    }
}

pub struct SiteDir {
    root: PathBuf,
    build_cache: BuildCache,
    files: BTreeSet<String>,
    fast_compression: bool,
}

impl SiteDir {
    /// Creates the directory if needed and loads the previous run's input fingerprints. `fast_compression` trades compression
    /// ratio for speed.
    pub fn open(root: &Path, fast_compression: bool) -> Result<Self> {
        fs::create_dir_all(root).with_context(|| format!("creating {}", root.display()))?;
        let build_cache = BuildCache::read(root.with_extension("stamps"));
        Ok(Self { root: root.to_owned(), build_cache, files: BTreeSet::new(), fast_compression })
    }

    /// Builds one group of assets, such as the styles, unless its inputs are unchanged and its output files still
    /// exist.
    pub fn build_part(
        &mut self,
        name: &str,
        inputs: &[&Path],
        build: impl FnOnce() -> Result<Vec<Asset>>,
    ) -> Result<()> {
        let input_hash = format!("{}{}", fingerprint(inputs)?, if self.fast_compression { "-quick" } else { "" });
        let cached = self
            .build_cache
            .cached_files(name, &input_hash)
            .filter(|files| files.iter().all(|f| self.root.join(f).exists()));
        let files = match cached {
            Some(files) => files.to_vec(),
            None => self.write_all(build()?)?,
        };
        for file in &files {
            ensure!(self.files.insert(file.clone()), "{file} is made by two parts of the site");
        }
        self.build_cache.record(name, input_hash, files);
        Ok(())
    }

    fn write_all(&self, assets: Vec<Asset>) -> Result<Vec<String>> {
        let mut files = Vec::new();
        for asset in assets {
            let is_compressed =
                asset.path.rsplit('.').next().is_some_and(|extension| COMPRESSED_EXTENSIONS.contains(&extension));
            let variants = if is_compressed {
                Vec::new()
            } else {
                vec![("br", brotli(&asset.bytes, self.fast_compression)?), ("gz", gzip(&asset.bytes)?)]
            };
            for (extension, bytes) in variants {
                // A variant that is not smaller would only enlarge the server binary, which embeds the site.
                if bytes.len() < asset.bytes.len() {
                    let path = format!("{}.{extension}", asset.path);
                    self.write(&path, &bytes)?;
                    files.push(path);
                }
            }
            self.write(&asset.path, &asset.bytes)?;
            files.push(asset.path);
        }
        Ok(files)
    }

    fn write(&self, path: &str, bytes: &[u8]) -> Result<()> {
        let target = self.root.join(path);
        if let Some(folder) = target.parent() {
            fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
        }
        let temp_path = self.root.join(format!("{path}.part"));
        fs::write(&temp_path, bytes)
            .and_then(|()| fs::rename(&temp_path, &target))
            .with_context(|| format!("writing {}", target.display()))
    }

    /// Removes stale files, saves the input fingerprints and prints the size of each file.
    pub fn finish(self, started: Instant) -> Result<()> {
        for file in list_files_recursively(&self.root)? {
            let path = file.strip_prefix(&self.root)?.to_string_lossy().into_owned();
            if !self.files.contains(&path) {
                fs::remove_file(&file).with_context(|| format!("removing {}", file.display()))?;
            }
        }
        self.build_cache.save()?;
        for path in self.files.iter().filter(|path| !path.ends_with(".br") && !path.ends_with(".gz")) {
            let size = |extension: &str| {
                fs::metadata(self.root.join(format!("{path}{extension}"))).map(|meta| meta.len()).ok()
            };
            println!("{path:<24} {:>9} raw {:>9} br", format_kib(size("")), format_kib(size(".br")));
        }
        println!("site in {} made in {:.1} s", self.root.display(), started.elapsed().as_secs_f32());
        Ok(())
    }
}

/// Reads all files under `folder`, except hidden ones, as assets with relative paths.
pub fn read_assets(folder: &Path) -> Result<Vec<Asset>> {
    let mut assets = Vec::new();
    for file in list_files_recursively(folder)? {
        let path = file.strip_prefix(folder)?.to_string_lossy().into_owned();
        if !path.split('/').any(|name| name.starts_with('.')) {
            let bytes = fs::read(&file).with_context(|| format!("reading {}", file.display()))?;
            assets.push(Asset::new(path, bytes));
        }
    }
    Ok(assets)
}

fn brotli(bytes: &[u8], fast_compression: bool) -> Result<Vec<u8>> {
    let mut compressed = Vec::new();
    // These settings were tuned on the wasm file: smaller blocks and font mode save 2 KB out of 300 KB.
    let params = BrotliEncoderParams {
        quality: if fast_compression { 2 } else { 11 },
        lgwin: 22,
        lgblock: 16,
        mode: BrotliEncoderMode::BROTLI_MODE_FONT,
        size_hint: bytes.len(),
        ..Default::default()
    };
    brotli::BrotliCompress(&mut &bytes[..], &mut compressed, &params).context("compressing")?;
    Ok(compressed)
}

fn gzip(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}

fn format_kib(size: Option<u64>) -> String {
    match size {
        Some(bytes) => format!("{}.{} KiB", bytes / 1024, bytes % 1024 * 10 / 1024),
        None => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_site(root: &Path) -> SiteDir {
        SiteDir::open(root, true).expect("opens")
    }

    #[test]
    fn site_build_skips_parts_with_unchanged_inputs_and_removes_stale_files() {
        let dir = tempfile::tempdir().expect("temp dir");
        let input = dir.path().join("in.txt");
        let root = dir.path().join("site");
        fs::write(&input, "one").expect("writes");
        let text = || Ok(vec![Asset::new("pkg/a.txt".to_owned(), vec![b'a'; 4000])]);

        let mut first = open_site(&root);
        first.build_part("text", &[&input], text).expect("first build");
        first.finish(Instant::now()).expect("finished");
        assert!(root.join("pkg/a.txt.br").exists() && root.join("pkg/a.txt.gz").exists());

        fs::write(root.join("pkg/old.js"), "left over").expect("writes");
        let mut second = open_site(&root);
        second
            .build_part("text", &[&input], || anyhow::bail!("rebuilt although the input is unchanged"))
            .expect("cached build");
        second.finish(Instant::now()).expect("finished");
        assert!(root.join("pkg/a.txt").exists() && !root.join("pkg/old.js").exists());

        fs::write(&input, "two").expect("writes");
        let mut third = open_site(&root);
        assert!(third.build_part("text", &[&input], || anyhow::bail!("rebuilt")).is_err());
    }

    #[test]
    fn compressed_variants_decompress_to_the_original() {
        let text = b"quorum ".repeat(500);
        let mut plain = Vec::new();
        brotli::BrotliDecompress(&mut &brotli(&text, false).expect("compresses")[..], &mut plain)
            .expect("decompresses");
        assert_eq!(plain, text);
        let mut plain = Vec::new();
        let compressed = gzip(&text).expect("compresses");
        std::io::Read::read_to_end(&mut flate2::read::GzDecoder::new(&compressed[..]), &mut plain)
            .expect("decompresses");
        assert_eq!(plain, text);
    }
}
