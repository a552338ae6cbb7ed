//! Finds the console backups in a bucket, a directory or a file, and decrypts them.

use crate::serve::{self, StartError};
use clap::Args;
use futures::{StreamExt, TryStreamExt};
use quorate_backup_storage::{Vault, VaultError, VaultSecrets, decrypt_if_encrypted, names};
use quorate_core::clock::{Clock, SystemClock};
use quorate_domain::backups::snapshots::{S3Credentials, VaultLocation};
use quorate_rules::backups::console_backup::ConsoleBackupManifest;
use quorate_rules::unattended::clock::TOLERANCE_MILLIS;
use quorate_store::StoreError;
use secrecy::SecretString;
use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use tokio_util::io::ReaderStream;

#[derive(Args)]
pub(super) struct SourceArgs {
    /// Backup storage (s3://BUCKET/PREFIX or a directory), one backup file, or - for standard input. S3 credentials come
    /// from the AWS credential chain, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(long, value_name = "LOCATION|FILE|-")]
    from: PathBuf,
    /// File with the age identity, for an encrypted backup
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// S3 endpoint [default: AWS]
    #[arg(long, env = "AWS_ENDPOINT_URL", value_name = "URL")]
    endpoint: Option<String>,
    /// S3 region [default: us-east-1]
    #[arg(long, env = "AWS_REGION")]
    region: Option<String>,
    /// File with the CA certificate of the S3 endpoint
    #[arg(long, value_name = "FILE")]
    ca_certificate: Option<PathBuf>,
}

pub(super) struct Candidate {
    pub name: String,
    /// `None` for a single file.
    storage: Option<Vault>,
}

impl SourceArgs {
    /// The backups to try, newest first.
    pub async fn candidates(&self) -> Result<Vec<Candidate>, StartError> {
        let from = self.from.to_string_lossy().into_owned();
        let (storage, wanted) = match from.strip_prefix("s3://") {
            Some(path) => match path.rsplit_once('/').filter(|(_, name)| names::is_console_backup(name)) {
                Some((path, name)) => (self.open_bucket(path)?, Some(name)),
                None => (self.open_bucket(path)?, None),
            },
            None if self.from.is_dir() => {
                let location = VaultLocation::Local { directory: from.clone() };
                (Vault::open(&location, None, &VaultSecrets::default()).map_err(refused)?, None)
            }
            None => return Ok(vec![Candidate { name: from, storage: None }]),
        };

        let files = storage.list().await.map_err(refused)?.into_iter().rev().map(|file| file.name);
        let mut names: Vec<String> =
            files.filter(|name| names::is_console_backup(name) && wanted.is_none_or(|wanted| wanted == name)).collect();
        if self.identity.is_none() && names.first().is_some_and(|name| names::is_encrypted(name)) {
            return Err(refused(format!(
                "{} is encrypted; pass your copy of the age identity with --identity FILE",
                names[0]
            )));
        }
        order_newest_second(&storage, &mut names).await;

        // This machine's clock may be the wrong one, so the order stays.
        let present = names::console_backup(SystemClock.now().plus_millis(TOLERANCE_MILLIS.cast_signed()), "", false);
        if let Some(name) = names.first().filter(|name| **name > present) {
            print_notice!(
                "quorate: {name} is dated in the future, so it may not be the newest backup. Check this machine's \
                 clock, or name another backup with --from"
            );
        }
        Ok(names.into_iter().map(|name| Candidate { name, storage: Some(storage.clone()) }).collect())
    }

    fn open_bucket(&self, path: &str) -> Result<Vault, StartError> {
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let endpoint = self.endpoint.as_deref().unwrap_or_default().trim().trim_end_matches('/');
        let permitted = if endpoint.is_empty() { bucket.to_owned() } else { format!("{endpoint}/{bucket}") };

        let location = VaultLocation::S3 {
            endpoint: endpoint.into(),
            region: self.region.clone().unwrap_or_default(),
            bucket: bucket.into(),
            prefix: prefix.into(),
            access_key_id: String::new(),
            credentials: S3Credentials::AwsChain,
            ca_certificate: self.ca_certificate.as_deref().map(read_ascii).transpose()?.unwrap_or_default(),
            checksums: false,
        };
        let secrets = VaultSecrets { aws_chain: serve::aws_chain(&[permitted]), ..VaultSecrets::default() };
        Vault::open(&location, None, &secrets).map_err(refused)
    }

    /// Copies a backup into an unnamed file in `directory`, and decrypts it.
    ///
    /// These are separate passes, so that a failed download is never taken for a damaged backup.
    pub async fn fetch(&self, candidate: &Candidate, directory: &Path) -> Result<File, StartError> {
        let file_error = |source| StartError::File { action: "reading", path: candidate.name.clone().into(), source };
        let stored = match &candidate.storage {
            Some(storage) => {
                let bytes = storage.read(&candidate.name, None).await.map_err(refused)?.stream;
                spool(bytes.map_err(refused::<VaultError>), directory).await?
            }
            None if candidate.name == "-" => io::stdin().as_fd().try_clone_to_owned().map_err(file_error)?.into(),
            None => File::open(&self.from).map_err(file_error)?,
        };
        let Some(path) = &self.identity else { return Ok(stored) };

        let text = read_ascii(path)?;
        let identities: Vec<SecretString> =
            text.split_whitespace().filter(|word| word.starts_with("AGE-SECRET-KEY-")).map(Into::into).collect();
        if identities.is_empty() {
            return Err(refused(format!("{} has no age identity, which starts with AGE-SECRET-KEY-1", path.display())));
        }

        let invalid = |error| {
            StartError::from(StoreError::InvalidBackup { message: format!("Cannot decrypt the backup: {error}") })
        };
        let bytes = ReaderStream::new(tokio::fs::File::from_std(stored)).boxed();
        spool(decrypt_if_encrypted(bytes, &identities).await.map_err(invalid)?.map_err(invalid), directory).await
    }
}

/// A name has the time only in seconds, so the manifests order the newest backups if they share a second.
async fn order_newest_second(storage: &Vault, sorted: &mut [String]) {
    let second = |name: &String| name.get(.."console-20260101-000000".len()).map(str::to_owned);
    let count = sorted.iter().take_while(|name| second(name) == second(&sorted[0])).count();

    let mut times = std::collections::HashMap::new();
    for name in &sorted[..count] {
        let manifest: Option<ConsoleBackupManifest> = storage.get_json(&names::manifest(name)).await.ok().flatten();
        times.insert(name.clone(), manifest.map(|manifest| manifest.backup.at));
    }
    sorted[..count].sort_by_key(|name| std::cmp::Reverse(times[name]));
}

async fn spool(
    mut bytes: impl futures::Stream<Item = Result<impl AsRef<[u8]>, StartError>> + Unpin,
    directory: &Path,
) -> Result<File, StartError> {
    let write_error = |source| StartError::File { action: "writing in", path: directory.to_owned(), source };
    let mut file = tempfile::tempfile_in(directory).map_err(write_error)?;
    while let Some(chunk) = bytes.try_next().await? {
        file.write_all(chunk.as_ref()).map_err(write_error)?;
    }
    file.rewind().map_err(write_error)?;
    Ok(file)
}

/// Keys are ASCII, so dropping all other bytes also handles a byte order mark and UTF-16.
fn read_ascii(path: &Path) -> Result<String, StartError> {
    let bytes =
        fs::read(path).map_err(|source| StartError::File { action: "reading", path: path.to_owned(), source })?;
    Ok(bytes.into_iter().filter(|byte| (1..128).contains(byte)).map(char::from).collect())
}

fn refused<E: ToString>(reason: E) -> StartError {
    StartError::Refused(reason.to_string())
}
