//! Test fixtures: local and S3 backup storage, and sample data.

use bytes::Bytes;
use futures::{Stream, TryStreamExt, stream};
use quorate_backup_storage::{Vault, VaultError, VaultSecrets};
use quorate_domain::backups::snapshots::VaultLocation;
use secrecy::SecretString;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tempfile::TempDir;

pub(crate) use quorate_testkit::s3::{ACCESS_KEY_ID, BUCKET, DisconnectingProxy, SECRET_ACCESS_KEY, Server};

pub(crate) fn private_dir() -> TempDir {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o700)).expect("set permissions");
    dir
}

pub(crate) fn local_vault(path: &Path) -> Vault {
    local_vault_with_keys(path, None, None).expect("a vault")
}

pub(crate) fn local_vault_with_keys(
    path: &Path,
    recipient: Option<&str>,
    identity: Option<&str>,
) -> Result<Vault, VaultError> {
    let location = VaultLocation::Local { directory: path.display().to_string() };
    let identity = identity.map(|text| SecretString::from(text.to_owned()));
    Vault::open(&location, recipient, &VaultSecrets { identity, ..Default::default() })
}

/// Deterministic pseudo-random bytes.
pub(crate) fn pseudo_random_bytes(bytes: usize) -> Vec<u8> {
    let mut state = 0x9E37_79B9_7F4A_7C15_u64;
    std::iter::repeat_with(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[3]
    })
    .take(bytes)
    .collect()
}

pub(crate) fn chunks(
    bytes: &[u8],
    size: usize,
) -> impl Stream<Item = Result<Bytes, Infallible>> + Send + Unpin + use<> {
    let chunks: Vec<_> = bytes.chunks(size).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
    stream::iter(chunks)
}

pub(crate) async fn read_to_end(stream: quorate_backup_storage::ByteStream) -> Result<Vec<u8>, VaultError> {
    stream.map_ok(|bytes| bytes.to_vec()).try_concat().await
}

pub(crate) async fn listed_names(vault: &Vault) -> Vec<String> {
    vault.list().await.expect("a list").into_iter().map(|entry| entry.name).collect()
}

/// The sorted names of all files in a directory, including hidden ones.
pub(crate) fn files(path: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(path).expect("the folder");
    let mut entries: Vec<_> =
        entries.map(|file| file.expect("a file").file_name().into_string().expect("a name")).collect();
    entries.sort();
    entries
}

pub(crate) fn s3_vault(address: SocketAddr, bucket: &str, secret: &str) -> Result<Vault, VaultError> {
    s3_vault_with_keys(address, bucket, ACCESS_KEY_ID, secret, None)
}

pub(crate) fn s3_vault_with_keys(
    address: SocketAddr,
    bucket: &str,
    id: &str,
    secret: &str,
    recipient: Option<(&str, &str)>,
) -> Result<Vault, VaultError> {
    let location = VaultLocation::S3 {
        endpoint: format!("http://{address}"),
        region: String::new(),
        bucket: bucket.to_owned(),
        prefix: "console/one".to_owned(),
        access_key_id: id.to_owned(),
        credentials: Default::default(),
        ca_certificate: String::new(),
        checksums: false,
    };
    let secrets = VaultSecrets {
        secret_access_key: Some(secret.to_owned().into()),
        identity: recipient.map(|(_, identity)| identity.to_owned().into()),
        ..Default::default()
    };
    Vault::open(&location, recipient.map(|(recipient, _)| recipient), &secrets)
}
