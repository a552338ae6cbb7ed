//! Reads files back from backup storage and verifies them. A fetched file gets its final name only if its checksum
//! matches.

use crate::checksums::{ContentKind, StreamVerifier};
use crate::error::VaultError;
use crate::local::LocalDir;
use crate::vault::Vault;
use crate::writer::{FileSummary, Writer};
use futures::TryStreamExt;
use std::path::Path;
use tokio::task::spawn_blocking;

#[quorate_macros::boxed_futures]
impl Vault {
    /// Downloads, decrypts and verifies a file, and replaces `to` with it (mode 0600). After an error, `to` is
    /// unchanged.
    ///
    /// The data is first written to a `.part` file. A crash leaves that file behind, and the next fetch replaces it.
    pub async fn fetch(&self, name: &str, sha256: &str, to: &Path) -> Result<FileSummary, VaultError> {
        let mut source = self.read_decrypted(name).await?;
        let path = to.to_owned();
        let sink = spawn_blocking(move || LocalDir::create_sink_at(&path)).await;
        let sink = sink.unwrap_or_else(|_| Err(VaultError::aborted(name)))?;
        let mut writer = Writer::new(name.to_owned(), ContentKind::Other, sink, None).expecting_sha256(sha256);
        loop {
            let result = match source.try_next().await {
                Ok(Some(chunk)) => writer.write(chunk).await,
                Ok(None) => return writer.finish().await,
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                writer.abort().await;
                return Err(error);
            }
        }
    }

    pub async fn verify(&self, name: &str, sha256: &str) -> Result<FileSummary, VaultError> {
        let stored_bytes = self.size(name).await?;
        let mut source = self.read_decrypted(name).await?;
        let mut verifier = StreamVerifier::new(ContentKind::Other);
        while let Some(chunk) = source.try_next().await? {
            verifier.update(&chunk);
        }
        let summary = verifier.finish().map_err(|error| error.for_file(name))?;
        summary.verify_sha256(name, sha256)?;
        Ok(FileSummary::new(summary, stored_bytes))
    }
}
