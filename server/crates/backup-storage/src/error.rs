//! Why a vault did not do. Invariant: each text says in the operator's words what happened and what to do, and holds no secret.
//! Which failure of a store is which is told in `s3/classify.rs` and in `of_disk` here.

use std::io::{self, ErrorKind};

/// A failure of anything that this crate does. `place` is the folder, or the endpoint and bucket.
#[derive(Clone, Debug, thiserror::Error)]
pub enum VaultError {
    /// There is no room for it; nothing of it was kept.
    #[error("{location} is full ({detail}); free some space or reduce retention")]
    Full {
        /// Where.
        location: String,
        /// How full, as the system told.
        detail: String,
    },
    /// The vault is reached, and does not allow it.
    #[error("{location}: cannot {action}")]
    Denied {
        /// Where.
        location: String,
        /// What was tried, and what helps.
        action: String,
    },
    /// The access key is not known there, or its secret is another.
    #[error("{location} rejected the access key: the key ID is unknown or the secret is wrong; enter both again")]
    Credentials {
        /// Where.
        location: String,
    },
    /// The AWS credential chain gave no usable credentials.
    #[error("Cannot use the AWS credential chain: {detail}")]
    Chain {
        /// The cause, and what to do.
        detail: String,
        /// Whether a retry can succeed.
        transient: bool,
    },
    /// There is no such bucket.
    #[error("Bucket {bucket} not found at {location}; create the bucket or correct its name")]
    NoBucket {
        /// The endpoint.
        location: String,
        /// The bucket.
        bucket: String,
    },
    /// No answer, or a connection that was cut. Trying again can help.
    #[error(
        "{location} is unreachable ({detail}); check the endpoint, the network and that the object store is \
         running, then retry"
    )]
    Unreachable {
        /// Where.
        location: String,
        /// What the network or the store said.
        detail: String,
    },
    /// The vault holds no such file.
    #[error("{name} not found in backup storage; the file was deleted or never completed")]
    NotFound {
        /// Its name.
        name: String,
    },
    /// Another file has that name, or is being written under it.
    #[error("{name} already exists in backup storage; choose another name or delete the file first")]
    AlreadyExists {
        /// Its name.
        name: String,
    },
    /// The bytes are not what they must be; they cannot be restored.
    #[error("{name} cannot be used: {reason}")]
    Corrupt {
        /// Its name.
        name: String,
        /// What is wrong with them.
        reason: String,
    },
    /// It is encrypted, and the console does not keep the identity.
    #[error(
        "{name} is encrypted, and the backup storage has no age identity; add the recipient's identity, or \
         decrypt the file elsewhere"
    )]
    NoIdentity {
        /// Its name.
        name: String,
    },
    /// It is encrypted for somebody else.
    #[error(
        "{name} cannot be decrypted with the age identity of this backup storage; add the identity that it was \
         encrypted for"
    )]
    WrongIdentity {
        /// Its name.
        name: String,
    },
    /// A setting of the vault is wrong.
    #[error("{message}")]
    Setting {
        /// The field of the form that shows it.
        field: &'static str,
        /// What is wrong, as a sentence.
        message: String,
    },
    /// The console's own disk or system failed.
    #[error("{path}: {message}")]
    Local {
        /// File or folder.
        path: String,
        /// What failed, and what helps.
        message: String,
    },
    /// The store answered with an error that is none of the above.
    #[error("{location} returned an error ({detail}); check the object store's log, then retry")]
    Remote {
        /// Where.
        location: String,
        /// The store's own words.
        detail: String,
    },
    /// What was to be put into the vault did not come to its end.
    #[error("{message}")]
    Source {
        /// Why, in the words of where it came from.
        message: String,
    },
}

impl VaultError {
    /// The field of the vault's form at which this is to be shown; none where no field is to blame.
    pub fn field(&self) -> Option<&'static str> {
        match self {
            Self::Setting { field, .. } => Some(field),
            Self::Credentials { .. } => Some("secret_access_key"),
            Self::Chain { .. } => Some("credentials"),
            Self::NoBucket { .. } => Some("bucket"),
            Self::NoIdentity { .. } | Self::WrongIdentity { .. } => Some("identity"),
            _ => None,
        }
    }

    /// Whether the same may go well later without anybody's doing.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Remote { .. } | Self::Chain { transient: true, .. })
    }

    /// What a failed call to the local file system means; `doing` completes "does not allow to …".
    pub(crate) fn from_io(path: &std::path::Path, action: &str, error: &io::Error) -> Self {
        let location = path.display().to_string();
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => {
                Self::Full { location, detail: error.to_string() }
            }
            ErrorKind::PermissionDenied => Self::Denied {
                location,
                action: format!("{action}: permission denied; change the owner to the user that runs the console"),
            },
            ErrorKind::ReadOnlyFilesystem => Self::Denied {
                location,
                action: format!(
                    "{action}: read-only file system; check the kernel log for disk errors, and remount the \
                     file system read-write"
                ),
            },
            ErrorKind::NotFound => {
                Self::Local { path: location, message: "not found; check that the disk is mounted".into() }
            }
            _ => Self::Local { path: location, message: format!("cannot {action} ({error}); check the disk") },
        }
    }

    /// What a broken pipe of this crate's own threads means: they only end early when they failed or the console ends.
    pub(crate) fn aborted(name: &str) -> Self {
        Self::Source { message: format!("Writing {name} was aborted because the console is shutting down") }
    }
}

/// Takes a vault's error out of an IO error that carried it through a reader or writer.
pub(crate) fn wrapped_vault_error(error: &io::Error) -> Option<VaultError> {
    error.get_ref().and_then(|inner| inner.downcast_ref::<VaultError>()).cloned()
}
