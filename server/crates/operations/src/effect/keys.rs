//! Work on many keys, as data. Invariant: it names ranges, revisions and files, never a value; every call passes over what is so
//! already, so that one that was cut off is begun anew and ends the same.

use quorate_domain::{
    KeyFileId, OperationId,
    json_u64::JsonU64,
    keys::{ImportMode, Key},
};
use serde::{Deserialize, Serialize};

/// A file of keys as a plan names it: what an operation keeps has its name from the operation, which has none before it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyFileRef {
    /// One that was there before.
    #[serde(rename = "kept")]
    Stored(KeyFileId),
    /// What the operation took from where it copies.
    #[serde(rename = "taken")]
    Copied,
    /// What was there before the operation changed it.
    #[serde(rename = "before")]
    Backup,
}

impl KeyFileRef {
    /// Its id in an operation.
    ///
    /// # Errors
    /// The operation's id is none of this console's; in words.
    pub fn id(&self, operation: &OperationId) -> Result<KeyFileId, String> {
        let suffix = operation.as_str().strip_prefix(OperationId::PREFIX).unwrap_or_default();
        let name = match self {
            Self::Stored(id) => return Ok(id.clone()),
            Self::Copied => format!("{}{suffix}-taken", KeyFileId::PREFIX),
            Self::Backup => format!("{}{suffix}", KeyFileId::PREFIX),
        };
        name.parse().map_err(|_| format!("cannot derive a file name from operation {operation}"))
    }

    /// As a person reads it.
    pub fn label(&self) -> String {
        match self {
            Self::Stored(id) => format!("file {id}"),
            Self::Copied => "the copied keys".into(),
            Self::Backup => "the saved keys".into(),
        }
    }
}

/// One piece of work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeysCall {
    /// Keys as they were at a revision go into a file.
    #[serde(rename = "take")]
    Export {
        /// Those that start so.
        prefix: Key,
        /// What they start with in the file, and then without lease and revisions; as they are, if none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        renamed: Option<Key>,
        /// The revision.
        revision: JsonU64,
        /// Which file.
        into: KeyFileRef,
        /// What it is kept for: `before delete_keys`.
        #[serde(rename = "why")]
        purpose: String,
    },
    /// What there is under the keys of a file goes into the file of before.
    #[serde(rename = "keep")]
    BackUp {
        /// The file.
        file: KeyFileRef,
        /// What it is kept for.
        #[serde(rename = "why")]
        purpose: String,
    },
    /// The keys of a file are written.
    Put {
        /// The file.
        file: KeyFileRef,
        /// What becomes of those that are there.
        mode: ImportMode,
        /// Those that changed after it stay.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        revision: Option<JsonU64>,
    },
    /// The undo of `Put`: keys that are as it left them become what they were before, or go.
    #[serde(rename = "put_back")]
    UndoPut {
        /// The file that was written.
        file: KeyFileRef,
    },
    /// The keys of the file of before go, if they are as they were then.
    Delete {
        /// As people read it.
        prefix: Key,
    },
    /// The undo of `Delete`: keys of that file that are not there are made again, but for those whose lease has ended.
    Restore,
}

impl KeysCall {
    /// What it does, in words.
    pub fn summary(&self) -> String {
        match self {
            Self::Export { prefix, renamed, revision, .. } => {
                let rename_note =
                    renamed.as_ref().map_or_else(String::new, |to| format!(", with the prefix changed to {to},"));
                let keys = describe_prefix(prefix);
                format!(
                    "get {keys} at revision {revision}{rename_note} and save them to an encrypted file on the console"
                )
            }
            Self::BackUp { file, .. } => {
                format!("get the current values for {} and save them to an encrypted file on the console", file.label())
            }
            Self::Put { file, mode, revision } => {
                let existing_keys = match mode {
                    ImportMode::Skip => "skip existing keys".to_owned(),
                    ImportMode::Overwrite => match revision {
                        Some(revision) => {
                            format!("overwrite existing keys unless they changed after revision {revision}")
                        }
                        None => "overwrite existing keys".to_owned(),
                    },
                    ImportMode::OnlyIfUnchanged => {
                        "overwrite only keys whose mod_revision matches the file, and do not recreate deleted \
                         keys"
                            .to_owned()
                    }
                };
                format!("put {}; {existing_keys}", file.label())
            }
            Self::UndoPut { file } => {
                format!("restore the previous values for {}, except keys that changed after the put", file.label())
            }
            Self::Delete { prefix } => {
                format!("del {}, except keys that changed after they were saved", describe_prefix(prefix))
            }
            Self::Restore => {
                "put the saved keys that are missing, with their leases; skip keys whose lease has expired".into()
            }
        }
    }
}

/// Keys with a prefix, in words.
pub(crate) fn describe_prefix(prefix: &Key) -> String {
    if prefix.is_empty() { "all keys".into() } else { format!("the keys with prefix {prefix}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_file_ids_are_distinct_and_deterministic() {
        let operation = OperationId::from_random([7; 10]);
        let (backup, copied) = (KeyFileRef::Backup.id(&operation), KeyFileRef::Copied.id(&operation));
        assert!(backup.is_ok() && copied.is_ok() && backup != copied);
        assert_eq!(backup, KeyFileRef::Backup.id(&operation));
        let stored = KeyFileId::from_random([1; 10]);
        assert_eq!(KeyFileRef::Stored(stored.clone()).id(&operation), Ok(stored));
    }
}
