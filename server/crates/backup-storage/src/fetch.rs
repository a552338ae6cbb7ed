//! Reads files back from backup storage and verifies them. A fetched file gets its final name only if its checksum
//! matches.

use crate::checksums::{ContentKind, StreamVerifier};
use crate::error::VaultError;
use crate::local::LocalDir;
use crate::vault::{ByteStream, Vault};
use crate::writer::{FileSummary, Writer};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use std::ops::Range;
use std::path::Path;
use tokio::task::spawn_blocking;
use tokio_util::task::AbortOnDropHandle;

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
        let mut writer = Writer::new(name.to_owned(), ContentKind::Other, sink, Vec::new()).expecting_sha256(sha256);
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

    /// Reads and decrypts a file. The stream ends with an error if the content does not match `sha256`.
    pub async fn read_verified(&self, name: &str, sha256: &str) -> Result<ByteStream, VaultError> {
        let (source, verifier) = (self.read_decrypted(name).await?, StreamVerifier::new(ContentKind::Other));
        let reader = VerifyingReader { source, verifier, name: name.to_owned(), sha256: sha256.to_owned() };
        Ok(stream::try_unfold(reader, VerifyingReader::next_chunk).boxed())
    }

    /// Reads bytes that `sha256` does not cover directly: a range, or an encrypted file. A second read verifies the whole
    /// file meanwhile, and the stream ends with its error. Without its age identity, a file is not verified.
    pub async fn read_while_verifying(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        sha256: &str,
    ) -> Result<ByteStream, VaultError> {
        let source = self.read(name, range).await?.stream;
        let (vault, name, sha256) = (self.clone(), name.to_owned(), sha256.to_owned());
        let task = AbortOnDropHandle::new(tokio::spawn(async move { vault.verify(&name, &sha256).await }));

        let result = stream::once(async move {
            match task.await {
                Ok(Ok(_) | Err(VaultError::NoIdentity { .. } | VaultError::WrongIdentity { .. })) => Ok(Bytes::new()),
                Ok(Err(error)) => Err(error),
                Err(error) => Err(VaultError::Source { message: error.to_string() }),
            }
        });
        Ok(source.chain(result).boxed())
    }
}

struct VerifyingReader {
    source: ByteStream,
    verifier: StreamVerifier,
    name: String,
    sha256: String,
}

impl VerifyingReader {
    async fn next_chunk(mut self) -> Result<Option<(Bytes, Self)>, VaultError> {
        if let Some(chunk) = self.source.try_next().await? {
            self.verifier.update(&chunk);
            return Ok(Some((chunk, self)));
        }
        let summary = self.verifier.finish().map_err(|error| error.for_file(&self.name))?;
        summary.verify_sha256(&self.name, &self.sha256).map(|()| None)
    }
}
