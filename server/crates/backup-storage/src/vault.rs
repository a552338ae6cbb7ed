//! The handle of a backup storage location. Unsafe names are rejected before they reach a disk or an object store. A
//! file is encrypted exactly if its name ends in `.age`.

use crate::checksums::ContentKind;
use crate::encryption::Recipient;
use crate::error::VaultError;
use crate::local::{self, LocalDir};
use crate::s3::{AwsChain, Bucket};
use crate::writer::{FileSummary, Writer};
use crate::{encryption, names, s3};
use age::x25519::Identity;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use quorate_domain::backups::snapshots::{S3Credentials, VaultLocation};
use secrecy::SecretString;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::fmt::Display;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// A stream of bytes that ends after the first error.
pub type ByteStream = BoxStream<'static, Result<Bytes, VaultError>>;

/// A larger file is uploaded in parts, so that each request stays short.
const MAX_SINGLE_PUT_BYTES: usize = 16 * 1024 * 1024;
const MAX_JSON_BYTES: u64 = 64 * 1024 * 1024;

#[derive(Clone, Default)]
pub struct VaultSecrets {
    /// The S3 secret access key. Required if the bucket is accessed with an access key.
    pub secret_access_key: Option<SecretString>,
    pub session_token: Option<SecretString>,
    /// The process's own credentials, for a bucket without an access key. The default permits no bucket.
    pub aws_chain: AwsChain,
    /// The age identities (`AGE-SECRET-KEY-1…`), one per line, which are required to read encrypted files.
    pub identity: Option<SecretString>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VaultEntry {
    pub name: String,
    pub bytes: u64,
}

pub struct FileStream {
    /// The length of `stream`.
    pub bytes: u64,
    /// The size of the whole file.
    pub total: u64,
    pub stream: ByteStream,
}

#[derive(Clone)]
pub struct Vault {
    pub(crate) backend: Backend,
    /// Empty if new files are not encrypted.
    recipients: Vec<Recipient>,
    identities: Option<Arc<[Identity]>>,
}

#[derive(Clone, Debug)]
pub(crate) enum Backend {
    Local(LocalDir),
    S3(Bucket),
}

impl std::fmt::Debug for Vault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Vault").field("place", &self.backend).finish_non_exhaustive()
    }
}

#[quorate_macros::boxed_futures]
impl Vault {
    /// Creates the handle without any I/O. New snapshots are encrypted for `recipient`, if given. The error for an
    /// invalid setting names its field.
    pub fn open(location: &VaultLocation, recipient: Option<&str>, secrets: &VaultSecrets) -> Result<Self, VaultError> {
        let backend = match location {
            VaultLocation::Local { directory } => Backend::Local(LocalDir(Path::new(directory).into())),
            VaultLocation::S3 {
                endpoint,
                region,
                bucket,
                prefix,
                access_key_id,
                credentials,
                ca_certificate,
                checksums,
            } => {
                let endpoint = endpoint.trim().trim_end_matches('/');
                let provider = match credentials {
                    S3Credentials::AccessKey => s3::access_key(access_key_id, secrets)?,
                    S3Credentials::AwsChain => secrets.aws_chain.provider_for(endpoint, region, bucket)?,
                };
                // Some S3-compatible stores reject checksum headers, so only AWS gets them by default.
                let (checksums, credentials) = (*checksums || location.is_aws(), *credentials);
                let settings =
                    s3::Settings { endpoint, region, bucket, prefix, credentials, provider, ca_certificate, checksums };
                Backend::S3(Bucket::new(&settings)?)
            }
        };
        let mut recipients = Vec::from_iter(recipient.map(encryption::parse_recipient).transpose()?);
        let identities = secrets.identity.as_ref().map(encryption::parse_identities).transpose()?;
        if recipient.is_some() && secrets.identity.as_ref().is_some_and(encryption::has_console_identity) {
            recipients.extend(identities.as_ref().and_then(|all| all.last()).map(Identity::to_public));
        }
        Ok(Self { backend, recipients, identities: identities.map(Arc::from) })
    }

    /// Whether new snapshots are encrypted. Their names must then end in `.age`.
    pub fn encrypts(&self) -> bool {
        !self.recipients.is_empty()
    }

    pub fn can_decrypt(&self) -> bool {
        self.identities.is_some()
    }

    /// How many small files to read or delete at once. A request to a bucket mostly waits, whereas a local one needs a
    /// thread.
    pub fn concurrency(&self) -> usize {
        match self.backend {
            Backend::Local(_) => 8,
            Backend::S3(_) => 256,
        }
    }

    pub fn is_bucket(&self) -> bool {
        matches!(self.backend, Backend::S3(_))
    }

    /// Starts a new file of about `expected` bytes. `name` must end in `.age` exactly if the backup storage is
    /// encrypted.
    pub async fn writer(&self, name: &str, kind: ContentKind, expected: Option<u64>) -> Result<Writer, VaultError> {
        check_name(name)?;
        if names::is_encrypted(name) != self.encrypts() {
            let message = format!(
                "The name {name} does not match the encryption setting; a name ends in .age only if the file is \
             encrypted"
            );
            return Err(VaultError::Setting { field: "name", message });
        }
        let owned_name = name.to_owned();
        let sink = match &self.backend {
            Backend::Local(dir) => self.run_blocking(dir, move |dir| dir.create(&owned_name, expected)).await?,
            Backend::S3(bucket) => bucket.create(name).await?,
        };
        Ok(Writer::new(name.to_owned(), kind, sink, self.recipients.clone()))
    }

    /// Writes a whole stream, like [`Self::writer`] followed by `finish`. Cancelling it leaves no file.
    pub async fn put<S, E>(
        &self,
        name: &str,
        kind: ContentKind,
        expected: Option<u64>,
        mut source: S,
    ) -> Result<FileSummary, VaultError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send + Unpin,
        E: Display,
    {
        let mut writer = self.writer(name, kind, expected).await?;
        while let Some(chunk) = source.next().await {
            let written = match chunk {
                Ok(chunk) => writer.write(chunk).await,
                Err(error) => Err(VaultError::Source { message: error.to_string() }),
            };
            if let Err(error) = written {
                writer.abort().await;
                return Err(error);
            }
        }
        writer.finish().await
    }

    /// Writes a file whose name identifies its content, so the call can be repeated. Returns the stored size. In a bucket,
    /// a small file takes one request.
    pub async fn put_bytes(&self, name: &str, bytes: Bytes) -> Result<u64, VaultError> {
        if matches!(self.backend, Backend::S3(_)) && bytes.len() <= MAX_SINGLE_PUT_BYTES {
            return self.replace(name, bytes.into()).await;
        }

        let expected = Some(bytes.len() as u64);
        match self.put(name, ContentKind::Other, expected, stream::iter([Ok::<_, Infallible>(bytes)])).await {
            Ok(written) => Ok(written.stored_bytes),
            // An earlier attempt succeeded, but its result was lost.
            Err(VaultError::AlreadyExists { .. }) => self.size(name).await,
            Err(error) => Err(error),
        }
    }

    /// Atomically writes a value as JSON, replacing any existing file. It is encrypted if the name ends in `.age`.
    pub async fn put_json<T: Serialize + Sync>(&self, name: &str, value: &T) -> Result<(), VaultError> {
        let bytes = serde_json::to_vec_pretty(value).map_err(|error| encoding_error(name, error))?;
        self.replace(name, bytes).await.map(drop)
    }

    /// Returns the stored size.
    async fn replace(&self, name: &str, mut bytes: Vec<u8>) -> Result<u64, VaultError> {
        check_name(name)?;
        if names::is_encrypted(name) {
            if !self.encrypts() {
                let message = format!("Cannot encrypt {name}: the backup storage has no age recipient");
                return Err(VaultError::Setting { field: "recipient", message });
            }
            bytes = encryption::encrypt(&bytes, &self.recipients).map_err(|error| encoding_error(name, error))?;
        }

        let stored_bytes = bytes.len() as u64;
        let owned_name = name.to_owned();
        match &self.backend {
            Backend::Local(dir) => self.run_blocking(dir, move |dir| dir.replace(&owned_name, &bytes)).await?,
            Backend::S3(bucket) => bucket.replace(name, bytes).await?,
        }
        Ok(stored_bytes)
    }

    /// Reads a JSON file, or returns `None` if it does not exist.
    pub async fn get_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, VaultError> {
        let size = match self.size(name).await {
            Err(VaultError::NotFound { .. }) => return Ok(None),
            other => other?,
        };
        let corrupt = |message: String| VaultError::Corrupt { name: name.to_owned(), reason: message };
        if size > MAX_JSON_BYTES {
            return Err(corrupt("the file exceeds the size limit for metadata".into()));
        }
        let stream = self.read_decrypted(name).await?;
        let bytes: Vec<u8> = stream
            .try_fold(Vec::new(), async |mut buffer, chunk| {
                buffer.extend_from_slice(&chunk);
                Ok(buffer)
            })
            .await?;
        let value = serde_json::from_slice(&bytes);
        value.map(Some).map_err(|error| corrupt(format!("the file has an unexpected format ({error})")))
    }

    pub async fn size(&self, name: &str) -> Result<u64, VaultError> {
        check_name(name)?;
        let owned_name = name.to_owned();
        match &self.backend {
            Backend::Local(dir) => self.run_blocking(dir, move |dir| dir.size(&owned_name)).await,
            Backend::S3(bucket) => bucket.size(name).await,
        }
    }

    /// Reads a file or a range of it, without decrypting. `range` is clamped to the file's size.
    pub async fn read(&self, name: &str, range: Option<Range<u64>>) -> Result<FileStream, VaultError> {
        check_name(name)?;
        let owned_name = name.to_owned();
        match &self.backend {
            Backend::Local(dir) => {
                let (file, total) = self.run_blocking(dir, move |dir| dir.open(&owned_name)).await?;
                let range = clamp(range, total);
                let bytes = range.end - range.start;
                Ok(FileStream { bytes, total, stream: local::chunks(file, name, range) })
            }
            Backend::S3(bucket) => {
                let range = match range {
                    None => None,
                    Some(range) => {
                        // Stores reject an empty range, and some reject a range that extends past the end.
                        let total = bucket.size(name).await?;
                        let range = clamp(Some(range), total);
                        if range.is_empty() {
                            return Ok(FileStream { bytes: 0, total, stream: stream::empty().boxed() });
                        }
                        Some(range)
                    }
                };
                let s3::ObjectStream { bytes, total, stream } = bucket.read(name, range).await?;
                Ok(FileStream { bytes, total, stream })
            }
        }
    }

    /// Reads a file, decrypting it if its name ends in `.age`.
    pub async fn read_decrypted(&self, name: &str) -> Result<ByteStream, VaultError> {
        let identities = match (names::is_encrypted(name), &self.identities) {
            (false, _) => None,
            (true, Some(identities)) => Some(identities),
            (true, None) => return Err(VaultError::NoIdentity { name: name.to_owned() }),
        };
        let stream = self.read(name, None).await?.stream;
        match identities {
            Some(identities) => encryption::decrypt(name, identities, stream).await,
            None => Ok(stream),
        }
    }

    /// All complete files, sorted by name.
    pub async fn list(&self) -> Result<Vec<VaultEntry>, VaultError> {
        let mut entries = self.fold_files::<Vec<VaultEntry>>(Vec::push).await?;
        entries.sort_unstable();
        Ok(entries)
    }

    /// Adds each complete file to a `T`, in any order and without holding the whole listing.
    pub async fn fold_files<T: Default + Send + 'static>(&self, add: fn(&mut T, VaultEntry)) -> Result<T, VaultError> {
        let visit = move |result: &mut T, name: String, bytes: u64| {
            if names::is_safe(&name) {
                add(result, VaultEntry { name, bytes });
            }
        };

        let mut result = T::default();
        match &self.backend {
            Backend::Local(dir) => {
                self.run_blocking(dir, move |dir| {
                    dir.list(|name, bytes| visit(&mut result, name, bytes))?;
                    Ok(result)
                })
                .await
            }
            Backend::S3(bucket) => {
                let mut token = None;
                loop {
                    let (files, next) = bucket.list_page(token).await?;
                    for (name, bytes) in files {
                        visit(&mut result, name, bytes);
                    }
                    if next.is_none() {
                        return Ok(result);
                    }
                    token = next;
                }
            }
        }
    }

    /// Deletes a file if it exists. In local backup storage, open readers can still finish.
    pub async fn delete(&self, name: &str) -> Result<(), VaultError> {
        check_name(name)?;
        let owned_name = name.to_owned();
        match &self.backend {
            Backend::Local(dir) => self.run_blocking(dir, move |dir| dir.delete(&owned_name)).await,
            Backend::S3(bucket) => bucket.delete(name).await,
        }
    }

    /// The names whose deletion is known to fail. A bucket permits deletion for a whole prefix, so it reports none.
    pub async fn undeletable_files(&self) -> Result<Vec<String>, VaultError> {
        match &self.backend {
            Backend::Local(dir) => self.run_blocking(dir, LocalDir::undeletable_files).await,
            Backend::S3(_) => Ok(Vec::new()),
        }
    }

    /// Like [`Self::delete`], but leaves the file to the bucket's lifecycle rules if the deletion is denied.
    pub async fn delete_if_permitted(&self, name: &str) -> Result<(), VaultError> {
        match self.delete(name).await {
            Err(VaultError::DeletionDenied { .. }) => Ok(()),
            result => result,
        }
    }

    /// Deletes a snapshot with its configurations and manifest. The manifest is deleted last, so that a retry can
    /// finish an interrupted deletion.
    pub async fn delete_bundle(&self, snapshot: &str) -> Result<(), VaultError> {
        self.delete(snapshot).await?;
        self.delete_if_permitted(&names::configurations(snapshot)).await?;
        self.delete_if_permitted(&names::manifest(snapshot)).await
    }

    /// Removes the incomplete files that a crashed console left, and returns their names. Call this only while no
    /// writer is open.
    ///
    /// A bucket is not changed, because another console may be uploading to it. Its lifecycle rule must remove
    /// incomplete multipart uploads.
    pub async fn clean_up(&self) -> Result<Vec<String>, VaultError> {
        match &self.backend {
            Backend::Local(dir) => {
                self.run_blocking(dir, |dir| if dir.0.exists() { dir.clean_up() } else { Ok(Vec::new()) }).await
            }
            Backend::S3(_) => Ok(Vec::new()),
        }
    }

    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        dir: &LocalDir,
        job: impl FnOnce(&LocalDir) -> Result<T, VaultError> + Send + 'static,
    ) -> Result<T, VaultError> {
        let dir = dir.clone();
        let result = spawn_blocking(move || job(&dir)).await;
        result.unwrap_or_else(|_| Err(VaultError::Source { message: "the console is shutting down".into() }))
    }
}

fn encoding_error(name: &str, error: impl Display) -> VaultError {
    VaultError::Local { path: name.to_owned(), message: error.to_string() }
}

fn clamp(range: Option<Range<u64>>, total: u64) -> Range<u64> {
    let Range { start, end } = range.unwrap_or(0..total);
    let end = end.min(total);
    start.min(end)..end
}

fn check_name(name: &str) -> Result<(), VaultError> {
    if names::is_safe(name) {
        return Ok(());
    }
    let message = "File names in backup storage must start with a letter or digit, and contain only letters, digits, \
         dots, dashes and underscores";
    Err(VaultError::Setting { field: "name", message: message.into() })
}
