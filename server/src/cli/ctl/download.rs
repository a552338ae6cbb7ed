//! Downloads to a private file, which replaces its destination only when it is complete.

use super::client::Client;
use super::failure::Failure;
use sha2::{Digest, Sha256};
use std::io::Write;
use std::path::Path;
use tempfile::NamedTempFile;

/// Creates a private temporary file that can be renamed to `path`.
pub(super) fn create_temp_file_for(path: &Path) -> Result<NamedTempFile, Failure> {
    let context = format!("Cannot write {}", path.display());
    if path.symlink_metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(Failure::error(format!("{context}: not a regular file")));
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    NamedTempFile::new_in(directory).map_err(|error| Failure::with_cause(&context, &error))
}

pub(super) async fn download(
    client: &Client,
    route: &str,
    sha256: Option<&str>,
    mut temp_file: NamedTempFile,
    path: &Path,
) -> Result<(), Failure> {
    let context = format!("Cannot download to {}", path.display());
    let mut response = client.download(route).await?;
    let mut hash = Sha256::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| Failure::with_cause(&context, &error))? {
        hash.update(&chunk);
        temp_file.write_all(&chunk).map_err(|error| Failure::with_cause(&context, &error))?;
    }
    if sha256.is_some_and(|expected| hex::encode(hash.finalize()) != expected) {
        return Err(Failure::error(format!("{context}: SHA-256 checksum mismatch")));
    }
    persist(temp_file, path, &context)
}

/// Replaces `path` with the complete file, durably.
pub(super) fn persist(temp_file: NamedTempFile, path: &Path, context: &str) -> Result<(), Failure> {
    temp_file.as_file().sync_all().map_err(|error| Failure::with_cause(context, &error))?;
    temp_file.persist(path).map_err(|error| Failure::with_cause(context, &error.error))?;
    let synced = std::fs::File::open(path.with_file_name(".")).and_then(|directory| directory.sync_all());
    synced.map_err(|error| Failure::with_cause(context, &error))
}
