//! Bulk key effects.
//!
//! They name ranges, revisions and files, but never contain values. Every call is idempotent, so an interrupted call
//! can be repeated.

use quorate_domain::backups::continuous::{ChangeRange, EarlierState};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::kubernetes::Scope;
use quorate_domain::keys::{ImportMode, Key};
use quorate_domain::{KeyFileId, OperationId};
use serde::{Deserialize, Serialize};

/// A plan's reference to a key export. Files that the operation creates are referenced by purpose, because their IDs
/// derive from the operation's ID, which is unknown at planning time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyFileRef {
    #[serde(rename = "kept")]
    Stored(KeyFileId),
    /// The keys that the operation read from the copy source or from the history.
    #[serde(rename = "taken")]
    Copied,
    /// The previous values of the keys that the operation changes.
    #[serde(rename = "before")]
    Backup,
}

impl KeyFileRef {
    pub fn id(&self, operation: &OperationId) -> Result<KeyFileId, String> {
        let suffix = operation.as_str().strip_prefix(OperationId::PREFIX).unwrap_or_default();
        let name = match self {
            Self::Stored(id) => return Ok(id.clone()),
            Self::Copied => format!("{}{suffix}-taken", KeyFileId::PREFIX),
            Self::Backup => format!("{}{suffix}", KeyFileId::PREFIX),
        };
        name.parse().map_err(|_| format!("cannot derive a file name from operation {operation}"))
    }

    pub fn label(&self) -> String {
        match self {
            Self::Stored(id) => format!("file {id}"),
            Self::Copied => "the copied keys".into(),
            Self::Backup => "the saved keys".into(),
        }
    }
}

/// A Kubernetes namespace or CRD to restore, and the source of its objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectSelection {
    pub scope: Scope,
    /// The revision at which the deletion began, if it is known.
    pub from_revision: Option<JsonU64>,
    /// `None` for any source that has the revision before the deletion.
    pub earlier: Option<EarlierState>,
    pub replace_recreated: bool,
    pub include_deleted_before: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeysCall {
    #[serde(rename = "take")]
    Export {
        prefix: Key,
        /// The new prefix that replaces `prefix` in the file. If it is set, revisions are dropped. `None`
        /// exports the keys unchanged.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        renamed: Option<Key>,
        revision: JsonU64,
        into: KeyFileRef,
        /// The description stored with the file, for example `before delete_keys`.
        #[serde(rename = "why")]
        purpose: String,
    },
    /// Saves the current values of the keys in `file` to the backup file.
    #[serde(rename = "keep")]
    BackUp {
        file: KeyFileRef,
        #[serde(rename = "why")]
        purpose: String,
    },
    Put {
        file: KeyFileRef,
        mode: ImportMode,
        /// Keys that changed after this revision are not overwritten.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        revision: Option<JsonU64>,
        /// Creates keys whose lease is gone without a lease, instead of skipping them.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        allow_permanent: bool,
        /// Writes all keys in one transaction, or none.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        atomic: bool,
    },
    /// Runs a `Put`, `SaveChanges` or `Revert`, but fails at objects that would not stay in Kubernetes.
    Guarded {
        /// The Kubernetes prefixes.
        kubernetes: Vec<Key>,
        call: Box<KeysCall>,
    },
    /// Rolls back `Put`: restores or deletes the keys that have not changed since.
    #[serde(rename = "put_back")]
    UndoPut {
        /// The file that was written.
        file: KeyFileRef,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        atomic: bool,
    },
    /// Deletes the keys in the backup file that have not changed since they were saved.
    Delete {
        /// The prefix of the deleted keys, for display only.
        prefix: Key,
    },
    /// Rolls back `Delete`: recreates the missing keys, except those whose lease has expired.
    Restore,
    /// Selects the keys to revert, and saves their state before the range (`Copied`) and after it (`Backup`).
    SaveChanges {
        range: ChangeRange,
        include_leased: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        only_deleted: bool,
        /// The source of the deleted keys, if no backup has the range.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        earlier: Option<EarlierState>,
        /// The Kubernetes prefixes, whose objects are taken from before their deletion began.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        kubernetes: Vec<Key>,
    },
    /// Returns the keys of `SaveChanges` to their earlier state, unless they have changed since.
    Revert,
    /// Rolls back `Revert` for the keys that have not changed since.
    UndoRevert,
    /// Saves the objects to restore (`Copied`), and the current values of their keys (`Backup`).
    SaveObjects(ObjectSelection),
    /// Writes the objects of `SaveObjects`, and fails unless they stay.
    RestoreObjects(ObjectSelection),
    /// Rolls back `RestoreObjects` for the objects that have not changed since.
    UndoRestoreObjects(Scope),
}

impl KeysCall {
    /// Guards the objects under the prefixes `kubernetes`, if there are any.
    pub(crate) fn guarded(self, kubernetes: &[Key]) -> Self {
        if kubernetes.is_empty() { self } else { Self::Guarded { kubernetes: kubernetes.to_vec(), call: self.into() } }
    }

    pub(crate) fn remove_guard(&mut self) {
        if let Self::Guarded { call, .. } = self {
            *self = call.as_ref().clone();
        }
    }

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
            Self::Put { file, mode, revision, allow_permanent, atomic } => {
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
                let leases = if *allow_permanent { "; create keys whose lease is gone without a lease" } else { "" };
                format!("put {}{}; {existing_keys}{leases}", file.label(), in_one_txn(*atomic))
            }
            Self::Guarded { call, .. } => format!(
                "{}; stop at a Kubernetes object that has a deletionTimestamp, or whose namespace or CRD is \
                 terminating or missing",
                call.summary()
            ),
            Self::UndoPut { file, atomic } => {
                let (file, txn) = (file.label(), in_one_txn(*atomic));
                format!("restore the previous values for {file}{txn}, except keys that changed after the put")
            }
            Self::Delete { prefix } => {
                format!("del {}, except keys that changed after they were saved", describe_prefix(prefix))
            }
            Self::SaveChanges { range, include_leased, earlier: Some(earlier), .. } => format!(
                "get {} from before revision {} from {}, and save the missing keys to an encrypted file on the console{}",
                describe_prefix(&range.prefix.clone().unwrap_or_default()),
                range.from_revision,
                describe_earlier_state(earlier),
                if *include_leased { "" } else { "; skip leased keys" },
            ),
            Self::SaveChanges { range, include_leased, only_deleted, earlier: None, kubernetes } => format!(
                "get {} before and after their changes in revisions {} to {}, and save them to encrypted files on the \
                 console; skip keys that changed later{}{}{}",
                describe_prefix(&range.prefix.clone().unwrap_or_default()),
                range.from_revision,
                range.to_revision,
                if *include_leased { "" } else { " and leased keys" },
                if *only_deleted { "; take only deleted keys" } else { "" },
                if kubernetes.is_empty() { "" } else { "; take Kubernetes objects from before their deletion began" }
            ),
            Self::Revert => {
                "del the created keys and put the earlier values, except keys that changed after they were saved".into()
            }
            Self::UndoRevert => {
                "del the recreated keys and put the saved values, except keys that changed after they were reverted"
                    .into()
            }
            Self::SaveObjects(ObjectSelection { scope, from_revision, earlier, .. }) => format!(
                "get the {scope} and its objects from {}, and save them to encrypted files on the console",
                earlier.as_ref().map_or_else(
                    || format!("before revision {}", from_revision.unwrap_or_default()),
                    describe_earlier_state
                ),
            ),
            Self::RestoreObjects(ObjectSelection { scope, replace_recreated, .. }) => format!(
                "put the {scope}, wait until its deletions stop, put its objects with owners first, and watch them; {} \
                 recreated objects",
                if *replace_recreated { "replace" } else { "keep" }
            ),
            Self::UndoRestoreObjects(scope) => {
                format!("del the restored objects of the {scope} and put the saved values, except changed objects")
            }
            Self::Restore => {
                "put the saved keys that are missing, with their leases; skip keys whose lease has expired".into()
            }
        }
    }
}

fn describe_earlier_state(state: &EarlierState) -> String {
    match state {
        EarlierState::Cluster => "etcd's history".to_owned(),
        EarlierState::Log(timeline) => format!("the continuous backup (timeline {timeline})"),
        EarlierState::Snapshot(id) => format!("snapshot {id}"),
    }
}

fn in_one_txn(atomic: bool) -> &'static str {
    if atomic { " in one transaction" } else { "" }
}

pub(crate) fn describe_prefix(prefix: &Key) -> String {
    if prefix.is_empty() { "all keys".into() } else { format!("the keys with prefix {}", prefix.label()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_and_copy_files_of_an_operation_get_distinct_deterministic_ids() {
        let operation = OperationId::from_random([7; 10]);
        let (backup, copied) = (KeyFileRef::Backup.id(&operation), KeyFileRef::Copied.id(&operation));
        assert!(backup.is_ok() && copied.is_ok() && backup != copied);
        assert_eq!(backup, KeyFileRef::Backup.id(&operation));
        let stored = KeyFileId::from_random([1; 10]);
        assert_eq!(KeyFileRef::Stored(stored.clone()).id(&operation), Ok(stored));
    }
}
