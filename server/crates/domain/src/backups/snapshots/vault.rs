//! Backup storage: locations, settings and validation.

use crate::ids::VaultId;
use crate::json_u64::JsonU64;
use crate::problem::FieldError;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The location of backup storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "kind", deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = VaultPlace))]
pub enum VaultLocation {
    /// A directory on the console's machine, readable only by the console's user.
    Local {
        /// Absolute path.
        directory: String,
    },
    /// An S3-compatible bucket.
    S3 {
        /// Endpoint URL (`https://…`); empty for the AWS endpoint of the region.
        #[serde(default)]
        endpoint: String,
        /// Region. Use `us-east-1` if the service has no regions.
        #[serde(default)]
        region: String,
        /// Bucket.
        bucket: String,
        /// Object key prefix.
        #[serde(default)]
        prefix: String,
        /// Access key ID. Leave it empty with the AWS credential chain.
        #[serde(default)]
        #[cfg_attr(feature = "openapi", schema(required = true))]
        access_key_id: String,
        /// Source of the credentials.
        #[serde(default)]
        credentials: S3Credentials,
        /// CA certificates (PEM) to trust for the endpoint, in addition to the system's.
        #[serde(default)]
        ca_certificate: String,
        /// Send SHA-256 checksum headers with uploads, which Object Lock requires. AWS always gets them.
        #[serde(default)]
        checksums: bool,
    },
}

/// Source of the credentials for a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum S3Credentials {
    /// A stored access key, with an optional session token.
    #[default]
    AccessKey,
    /// The AWS credential chain of the console's process. The setting `aws_credential_buckets` must list the bucket.
    AwsChain,
}

impl VaultLocation {
    /// Whether this is a bucket at AWS itself.
    pub fn is_aws(&self) -> bool {
        matches!(self, Self::S3 { endpoint, .. } if endpoint_host(endpoint).is_empty())
    }

    /// Whether this is a bucket that uses the AWS credential chain.
    pub fn uses_aws_chain(&self) -> bool {
        matches!(self, Self::S3 { credentials: S3Credentials::AwsChain, .. })
    }

    /// Whether both are buckets at the same endpoint, so that the credentials of one may be sent to the other.
    pub fn has_same_endpoint(&self, other: &Self) -> bool {
        let normalized = |endpoint: &str| endpoint.trim().trim_end_matches('/').to_ascii_lowercase();
        match (self, other) {
            (Self::S3 { endpoint, .. }, Self::S3 { endpoint: other, .. }) => normalized(endpoint) == normalized(other),
            _ => false,
        }
    }

    /// Returns the conflicting field if two locations are the same or nested, so that each would treat the other's
    /// files as its own. Directories are compared as text; the caller must resolve symbolic links.
    pub fn overlaps(&self, other: &Self) -> Option<&'static str> {
        match (self, other) {
            (Self::Local { directory }, Self::Local { directory: other }) => {
                is_nested(directory, other).then_some("directory")
            }
            (
                Self::S3 { endpoint, bucket, prefix, .. },
                Self::S3 { endpoint: other_endpoint, bucket: other_bucket, prefix: other_prefix, .. },
            ) => {
                let same_bucket = bucket == other_bucket && endpoint_host(endpoint) == endpoint_host(other_endpoint);
                (same_bucket && is_nested(prefix, other_prefix)).then_some("prefix")
            }
            _ => None,
        }
    }
}

/// Whether two paths are equal or one contains the other.
fn is_nested(path: &str, other: &str) -> bool {
    let parts =
        |text: &str| text.split('/').filter(|part| !matches!(*part, "" | ".")).map(str::to_owned).collect::<Vec<_>>();
    let (path, other) = (parts(path), parts(other));
    path.starts_with(&other) || other.starts_with(&path)
}

/// Returns the host of an S3 endpoint, or an empty string for AWS, whose bucket names are the same in all regions.
fn endpoint_host(endpoint: &str) -> String {
    let text = endpoint.trim().trim_end_matches('/').to_ascii_lowercase();
    let host = text.trim_start_matches("https://").trim_start_matches("http://");
    let aws = host.is_empty() || host.ends_with(".amazonaws.com");
    if aws { String::new() } else { host.to_owned() }
}

/// Backup storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Vault {
    /// ID.
    pub id: VaultId,
    /// Name.
    pub name: String,
    /// Location.
    #[serde(rename = "place")]
    pub location: VaultLocation,
    /// Size limit in bytes for all snapshots and logs; null for no limit.
    pub budget: Option<JsonU64>,
    /// Bytes in use, without discovered snapshots.
    pub used: JsonU64,
    /// Number of snapshots.
    pub snapshots: u32,
    /// How many of the snapshots were only discovered by a scan.
    #[serde(default)]
    pub discovered: u32,
    /// The result of the last scan; null before the first.
    #[serde(default)]
    pub last_scan: Option<StorageScan>,
    /// The age recipient that new snapshots are encrypted for; null for no encryption.
    pub recipient: Option<String>,
    /// Whether an age identity is stored (encrypted). Without one, the console can take and download encrypted
    /// snapshots, but cannot open or restore them or run restore drills.
    pub has_identity: bool,
    /// Whether the console generated the age identity, and no admin has confirmed a copy of it yet.
    #[serde(default)]
    pub identity_unsaved: bool,
    /// Whether this is the console's default storage.
    #[serde(default)]
    pub is_default: bool,
    /// Creation time.
    pub at: Timestamp,
    /// The last access error; empty if the last access succeeded.
    pub problem: String,
}

impl Vault {
    /// The number of snapshots that this console stored or took over.
    pub fn own_snapshots(&self) -> u32 {
        self.snapshots.saturating_sub(self.discovered)
    }

    /// Whether the console cannot decrypt the files that it writes here.
    pub fn is_write_only(&self) -> bool {
        self.recipient.is_some() && !self.has_identity
    }

    /// Whether both the console and the user can decrypt new files. The key may have been generated for another of `all`.
    pub fn has_saved_key(&self, all: &[Self]) -> bool {
        let is_unsaved = all.iter().any(|vault| vault.identity_unsaved && vault.recipient == self.recipient);
        self.recipient.is_some() && self.has_identity && !is_unsaved
    }
}

/// The result of comparing the catalog with the manifests in backup storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StorageScan {
    /// End time.
    pub at: Timestamp,
    /// Number of snapshots added to the catalog.
    pub added: u32,
    /// Number of snapshots whose file no longer exists.
    pub missing: u32,
    /// Number of damaged or foreign manifests.
    pub skipped: u32,
    /// Why the first 20 of these were skipped. Only admins of the console get them.
    pub problems: Vec<String>,
    /// The credentials may not delete objects, so retention is left to the bucket's lifecycle rules.
    #[serde(default)]
    pub deletion_denied: bool,
}

/// The backup settings of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BackupSettings {
    /// The storage for snapshots and uploads that name none; null for the console's default storage.
    pub default_vault: Option<VaultId>,
}

/// The choice of the console's default storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DefaultVault {
    /// The storage; null for no default, in which case the oldest storage is used.
    pub vault: Option<VaultId>,
    /// Also move the snapshot schedules, the continuous backups and the schedule of console backups there. Clusters
    /// with another default storage of their own are skipped. Stored files are not moved.
    #[serde(default)]
    pub move_schedules: bool,
}

/// The alternatives to an age recipient of your own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Encryption {
    /// Encrypt new files with a key that the console generates.
    Generate,
    /// Do not encrypt new files.
    None,
}

/// Settings for creating or updating backup storage. Secrets are sent separately and encrypted immediately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewVault {
    /// Name.
    pub name: String,
    /// Location.
    #[serde(rename = "place")]
    pub location: VaultLocation,
    /// Size limit in bytes; null for no limit.
    #[serde(default)]
    pub budget: Option<JsonU64>,
    /// An age recipient, `age1…`.
    #[serde(default)]
    pub recipient: Option<String>,
    /// Required instead of `recipient`, unless the storage exists and is already unencrypted.
    #[serde(default)]
    pub encryption: Option<Encryption>,
}

impl From<&Vault> for NewVault {
    fn from(vault: &Vault) -> Self {
        let Vault { name, location, budget, recipient, .. } = vault.clone();
        Self { name, location, budget, recipient, encryption: None }
    }
}

impl NewVault {
    /// The recipient to store, apart from a generated one. `old` is the storage that is being edited. Files become
    /// unencrypted only if the caller asks for that by name.
    pub fn chosen_recipient(&self, old: Option<&Vault>) -> Result<Option<String>, FieldError> {
        let error = |message: &str| Err(FieldError { field: "encryption".into(), message: message.into() });
        let is_unchanged = old.is_some_and(|old| old.recipient == self.recipient);
        match (&self.recipient, self.encryption) {
            (None, None) if !is_unchanged => error(
                "Choose how to encrypt the backups: set recipient to an age public key, or set encryption to \"generate\" \
                 or \"none\"",
            ),
            (recipient, None) => Ok(recipient.clone()),
            (Some(_), Some(_)) if !is_unchanged => error("Set either recipient or encryption, but not both"),
            (_, Some(_)) => Ok(None),
        }
    }

    /// Validates the fields. Access to the location is tested when it is saved.
    pub fn validate(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut reject =
            |field: &str, message: &str| errors.push(FieldError { field: field.into(), message: message.into() });
        if self.name.trim().is_empty() || self.name.len() > 60 {
            reject("name", "Enter a name of at most 60 characters");
        }
        match &self.location {
            VaultLocation::Local { directory } => {
                if !directory.starts_with('/') || directory.split('/').any(|part| part == "..") {
                    reject("directory", "Enter an absolute path without '..'");
                }
            }
            VaultLocation::S3 { endpoint, bucket, access_key_id, credentials, ca_certificate, .. } => {
                if !endpoint.is_empty() && !endpoint.starts_with("https://") && !endpoint.starts_with("http://") {
                    reject("endpoint", "Enter a URL that starts with https://");
                }
                if bucket.is_empty() || bucket.contains('/') {
                    reject("bucket", "Enter the bucket name");
                }
                match (credentials, access_key_id.is_empty()) {
                    (S3Credentials::AccessKey, true) => reject("access_key_id", "Enter an access key ID"),
                    (S3Credentials::AwsChain, false) => {
                        reject("access_key_id", "Leave the access key ID empty to use the AWS credential chain");
                    }
                    _ => {}
                }
                // Every user who can list backup storage can read this field.
                if ca_certificate.contains("PRIVATE KEY") {
                    reject("ca_certificate", "Remove the private key. Only the CA certificate is needed.");
                }
            }
        }
        if self.budget == Some(JsonU64(0)) {
            reject("budget", "The size limit must be greater than 0; leave it empty for no limit");
        }
        if self.recipient.as_ref().is_some_and(|recipient| !recipient.starts_with("age1")) {
            reject("recipient", "Enter an age recipient, which starts with age1");
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_or_nested_storage_locations_overlap() {
        let local = |directory: &str| VaultLocation::Local { directory: directory.into() };
        let s3 = |endpoint: &str, bucket: &str, prefix: &str| VaultLocation::S3 {
            endpoint: endpoint.into(),
            region: "any".into(),
            bucket: bucket.into(),
            prefix: prefix.into(),
            access_key_id: "key".into(),
            credentials: Default::default(),
            ca_certificate: String::new(),
            checksums: false,
        };
        for (directory, other) in [("/srv/a", "/srv/a/"), ("/srv//a", "/srv/a/b"), ("/srv/a/./b", "/srv/a")] {
            assert_eq!(local(directory).overlaps(&local(other)), Some("directory"), "{directory} {other}");
            assert_eq!(local(other).overlaps(&local(directory)), Some("directory"), "{other} {directory}");
        }
        assert_eq!(local("/srv/a").overlaps(&local("/srv/ab")), None);
        let first = s3("https://s3.test", "b", "etcd/one");
        for other in [
            s3("https://S3.test/", "b", "/etcd/one/"),
            s3("http://s3.test", "b", ""),
            s3("https://s3.test", "b", "etcd/one/x"),
        ] {
            assert_eq!(first.overlaps(&other), Some("prefix"), "{other:?}");
        }
        for other in
            [s3("https://s3.test", "b", "etcd/on"), s3("https://s3.test", "c", "etcd/one"), s3("", "b", "etcd/one")]
        {
            assert_eq!(first.overlaps(&other), None, "{other:?}");
        }
        assert_eq!(s3("", "b", "").overlaps(&s3("https://s3.eu-west-1.amazonaws.com", "b", "x")), Some("prefix"));
        assert_eq!(first.overlaps(&local("/etcd/one")), None);
    }

    #[test]
    fn storage_becomes_unencrypted_only_by_an_explicit_choice() {
        let stored = |recipient: Option<&str>| -> Vault {
            let place = serde_json::json!({"kind": "local", "directory": "/srv"});
            let vault = serde_json::json!({"id": VaultId::from_random([1; 10]), "name": "disk", "place": place, "used": "0",
                "snapshots": 0, "recipient": recipient, "has_identity": false, "at": 0, "problem": ""});
            serde_json::from_value(vault).expect("storage")
        };
        let (plain, encrypted) = (stored(None), stored(Some("age1old")));
        let choose = |old, recipient: Option<&str>, encryption| {
            NewVault { recipient: recipient.map(Into::into), encryption, ..NewVault::from(&plain) }
                .chosen_recipient(old)
                .ok()
        };

        for old in [None, Some(&plain), Some(&encrypted)] {
            assert_eq!(choose(old, None, None), (old == Some(&plain)).then_some(None));
            assert_eq!(choose(old, None, Some(Encryption::None)), Some(None));
            assert_eq!(choose(old, Some("age1new"), None), Some(Some("age1new".into())));
            assert_eq!(choose(old, Some("age1new"), Some(Encryption::None)), None);
        }
        assert_eq!(choose(Some(&encrypted), Some("age1old"), Some(Encryption::None)), Some(None));
    }

    #[test]
    fn storage_validation_reports_the_invalid_field() {
        let local = |directory: &str| NewVault {
            name: "disk".into(),
            location: VaultLocation::Local { directory: directory.into() },
            budget: None,
            recipient: None,
            encryption: None,
        };
        assert_eq!(local("/srv/vault").validate(), []);
        for bad in ["", "vault", "/srv/../etc"] {
            assert_eq!(local(bad).validate()[0].field, "directory", "{bad}");
        }
        let error_fields = |change: fn(&mut NewVault)| {
            let mut vault = local("/srv/vault");
            change(&mut vault);
            vault.validate().into_iter().map(|error| error.field).collect::<Vec<_>>()
        };
        assert_eq!(error_fields(|v| v.name.clear()), ["name"]);
        assert_eq!(error_fields(|v| v.budget = Some(JsonU64(0))), ["budget"]);
        assert_eq!(error_fields(|v| v.recipient = Some("ssh-ed25519 AAAA".into())), ["recipient"]);
    }
}
