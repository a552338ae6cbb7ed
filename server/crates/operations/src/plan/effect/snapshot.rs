//! Snapshot effects. A snapshot is referenced by ID and verified against the reviewed SHA-256; `core` knows where it is
//! stored.

use super::ClusterTarget;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, HostId, OperationId, SecretId, SnapshotId};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRef {
    pub id: SnapshotId,
    /// The file name, for display.
    pub name: String,
    /// SHA-256 of the database in hex.
    pub sha256: String,
    pub bytes: JsonU64,
    /// The credentials whose login the restored data must accept. The console changes its copy of the file if needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<SecretId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Box<AuthChange>>,
}

impl SnapshotRef {
    /// Whether hosts may receive another file than the stored one.
    pub fn is_changed(&self) -> bool {
        self.login.is_some() || self.auth.is_some()
    }
}

/// A change to the console's copy of a snapshot, so that the restore does not widen access.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthChange {
    /// The source of the users and roles that replace the snapshot's.
    pub users: Option<UserSource>,
    pub enabled: Option<bool>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub clear_passwords: bool,
    /// Removes only the password that the console generated for the snapshot's cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub clear_console_password: bool,
}

impl AuthChange {
    pub fn unless_empty(self) -> Option<Self> {
        let clears = self.clear_passwords || self.clear_console_password;
        (self.users.is_some() || self.enabled.is_some() || clears).then_some(self)
    }

    pub fn summary(&self) -> String {
        let users = self.users.as_ref().map(|source| match source {
            UserSource::SafetySnapshot { member, .. } => format!("copy the current users and roles from {member}"),
            UserSource::DataDir { host_name, directory, .. } => {
                format!("copy the current users and roles from {directory} on {host_name}")
            }
        });
        let setting = self.enabled.map(|on| format!("turn authentication {}", if on { "on" } else { "off" }));
        let passwords = self.clear_passwords.then(|| "remove the users' passwords".to_owned());
        let login = self.clear_console_password.then(|| "remove the other cluster's console password".to_owned());
        Vec::from_iter(users.into_iter().chain(setting).chain(passwords).chain(login)).join(", and ")
    }
}

/// etcd's API returns no password hashes, so they come from a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UserSource {
    /// The snapshot that this operation takes of a member.
    SafetySnapshot {
        member: String,
        /// The member's cluster, unless it is the operation's.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cluster: Option<ClusterId>,
    },
    /// A member's own database, which does not change without quorum.
    DataDir { host: HostId, host_name: String, directory: String },
}

impl From<&Snapshot> for SnapshotRef {
    fn from(snapshot: &Snapshot) -> Self {
        let Snapshot { id, name, sha256, bytes, .. } = snapshot.clone();
        Self { id, name, sha256, bytes, login: None, auth: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotWork {
    /// Saves a snapshot of a member, at most once per operation and member.
    Save {
        cluster: ClusterTarget,
        member: String,
        /// Skips the snapshot if this member, which was saved before, has the same data.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unless_same_as: Option<String>,
    },
    /// Saves the database on the lane's host, if it has writes that the recovered cluster lacks.
    SaveFenced(FencedData),
    /// Downloads a snapshot from backup storage to a local file on the console.
    Fetch(SnapshotRef),
    /// Calculates the key-value hash of the fetched snapshot after a bump to `revision`, so that
    /// [`super::Condition::ContentIs`] need not calculate it during the outage.
    Hash { snapshot: SnapshotRef, revision: JsonU64 },
    /// Uploads the fetched snapshot to the lane's host.
    #[serde(rename = "bring")]
    Upload {
        snapshot: SnapshotRef,
        path: String,
        /// Skips the sync, because every reader of the file verifies its checksum.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_volatile: bool,
    },
    /// Copies a file from another host to the lane's host, through the console.
    #[serde(rename = "carry")]
    CopyFromHost {
        from: HostId,
        /// The source host's name at planning time.
        from_name: String,
        source: String,
        path: String,
        deadline_seconds: u32,
        /// Appends etcd's checksum and skips the sync, because etcdutl then rejects a torn file.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        adds_checksum: bool,
    },
    /// Adds the newest of `copies` to the Raft snapshot in `directory` on the lane's host. Copies are missing if the user
    /// has skipped their step.
    AddV2Store { copies: Vec<V2Copy>, directory: String, owner: String, bump: Option<JsonU64> },
    /// Raises the Raft index of restored data on the lane's host that no etcd has opened.
    RaiseRaftIndex { snap_dir: String, wal_dir: String, index: JsonU64 },
    /// Deletes the local file that `Fetch` created, after use or on rollback.
    Release(SnapshotRef),
}

/// A Raft snapshot file with a member's complete v2 store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct V2Copy {
    pub host: HostId,
    pub host_name: String,
    pub path: String,
}

impl V2Copy {
    pub fn list(copies: &[Self]) -> String {
        Vec::from_iter(copies.iter().map(|copy| format!("{}:{}", copy.host_name, copy.path))).join(", ")
    }
}

/// The data of a member that a quorum recovery excluded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FencedData {
    pub cluster: ClusterId,
    pub recovery: OperationId,
    pub recovered_revision: JsonU64,
    pub member: String,
    /// The directory that contains `member/`.
    pub directory: String,
}

impl FencedData {
    pub fn database(&self) -> String {
        format!("{}/member/snap/db", self.directory)
    }

    pub fn summary(&self) -> String {
        format!("save {} as a snapshot if it has revisions after {}", self.database(), self.recovered_revision)
    }
}
