//! The effects and conditions that plans consist of; `executor` runs them.
//!
//! They are serializable and self-contained, so a stored plan can be displayed, printed and resumed by another process.
//! Only the text of a `PutFile` can contain secrets. It is shown redacted and stored encrypted.

mod auth;
mod cluster_update;
mod host_state;
mod host_task;
mod keys;
mod member;
mod pki;
mod reversible;
mod snapshot;
mod space;
mod ssh_key;
mod version;

pub use auth::AuthCall;
pub use cluster_update::{ClusterUpdate, RestoredData};
pub use host_state::HostState;
pub use host_task::HostCleanup;
pub(crate) use keys::describe_prefix;
pub use keys::{KeyFileRef, KeysCall, ObjectSelection};
pub(crate) use member::LEARNER_PROMOTION_BUG;
pub use member::{MemberCall, MemberRef};
pub use pki::{CredentialFiles, Issuer, PkiWork};
pub use reversible::ReversibleActions;
pub use snapshot::{AuthChange, FencedData, SnapshotRef, SnapshotWork, UserSource, V2Copy};
pub use space::SpaceCall;
pub use ssh_key::{SshKeySlot, SshKeyWork};
pub use version::VersionState;
pub(crate) use version::{downgrade_etcdctl_args, minor_version};

use quorate_domain::backups::snapshots::ContentSummary;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ConnectionMode, Layout, Scheme};
use quorate_domain::etcd::version::{Arch, Version};
use quorate_domain::hosts::HostSummary;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::{ClusterId, HostId, SecretId};
use quorate_rules::backups::snapshots::SourceLog;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LaneLocation {
    /// On one host, by SSH, as root.
    Host {
        id: HostId,
        /// The host's name at planning time.
        name: String,
    },
    /// On the console, with requests to the cluster's members.
    Cluster {
        name: String,
    },
    Console,
}

impl LaneLocation {
    pub fn for_host(host: &HostSummary) -> Self {
        Self::Host { id: host.id.clone(), name: host.name.clone() }
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Host { name, .. } | Self::Cluster { name } => name,
            Self::Console => "the console",
        }
    }
}

/// A command on a host. The arguments are passed verbatim, without shell interpretation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub argv: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stdin: Option<String>,
    pub deadline_seconds: u32,
    /// Runs as a transient unit that outlives the connection and is never started twice.
    #[serde(default)]
    pub job: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also_ok: Vec<i32>,
}

impl Run {
    pub fn new<S: Into<String>>(argv: impl IntoIterator<Item = S>) -> Self {
        Self {
            argv: argv.into_iter().map(Into::into).collect(),
            stdin: None,
            deadline_seconds: 30,
            job: false,
            also_ok: Vec::new(),
        }
    }

    #[must_use]
    pub fn with_timeout(mut self, seconds: u32) -> Self {
        self.deadline_seconds = seconds;
        self
    }

    #[must_use]
    pub fn as_job(mut self) -> Self {
        self.job = true;
        self
    }

    #[must_use]
    pub fn allow_status(mut self, status: i32) -> Self {
        self.also_ok.push(status);
        self
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberTarget {
    pub name: String,
    /// `None` if the host is unknown.
    #[serde(default)]
    pub host: Option<HostId>,
    pub client_url: String,
    pub peer_url: String,
    /// The member listens for clients only on loopback, so it is reached through SSH regardless of the cluster's
    /// connection mode.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub loopback: bool,
    /// The member is reached in the network of this layout's container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<Box<Layout>>,
}

impl From<&ClusterMemberRecord> for MemberTarget {
    fn from(record: &ClusterMemberRecord) -> Self {
        let ClusterMemberRecord { name, host, client_url, peer_url, .. } = record.clone();
        let container = record.layout.if_reached_in_container().cloned().map(Box::new);
        Self { name, host, client_url, peer_url, loopback: false, container }
    }
}

impl MemberTarget {
    /// Converts the target to an inventory record with the default layout.
    pub fn into_record(self, data_dir: impl Into<String>) -> ClusterMemberRecord {
        let Self { name, host, client_url, peer_url, .. } = self;
        let layout = Layout::default();
        ClusterMemberRecord { name, host, client_url, peer_url, data_dir: data_dir.into(), layout }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterTarget {
    pub name: String,
    pub reach: ConnectionMode,
    /// The ID of the encrypted client credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<SecretId>,
    pub members: Vec<MemberTarget>,
}

impl From<&ClusterRecord> for ClusterTarget {
    fn from(record: &ClusterRecord) -> Self {
        Self {
            name: record.name.clone(),
            reach: record.reach,
            access: record.access.clone(),
            members: record.members.iter().map(MemberTarget::from).collect(),
        }
    }
}

impl ClusterTarget {
    pub fn location(&self) -> LaneLocation {
        LaneLocation::Cluster { name: self.name.clone() }
    }

    /// The value for etcdctl's `--endpoints`.
    pub fn endpoints(&self) -> String {
        self.members.iter().map(|m| m.client_url.as_str()).collect::<Vec<_>>().join(",")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    Run(Run),
    /// Writes a file atomically, through a temporary file and a rename.
    PutFile {
        path: String,
        owner: String,
        group: String,
        mode: u32,
        content: String,
        /// The content at planning time, for the diff.
        before: Option<String>,
    },
    /// Uploads a release archive from the console's cache, downloading it first if necessary.
    PushArchive {
        version: Version,
        arch: Arch,
        /// SHA-256 of the archive in hex.
        sha256: String,
        base_url: String,
        path: String,
    },
    /// Fails the step unless the condition holds at execution time.
    Guard {
        condition: Condition,
        /// The error message: what is wrong and how to fix it.
        otherwise: String,
    },
    Wait {
        condition: Condition,
        deadline_seconds: u32,
    },
    /// Puts a warning before the prompt of the operation's confirmation.
    Notice {
        text: String,
    },
    /// Writes a key, reads it linearizably through every member, and deletes it.
    Canary {
        cluster: ClusterTarget,
        key: String,
    },
    /// Adjusts Patroni's keys in restored data that serves no clients yet.
    KeepPatroniState {
        cluster: ClusterTarget,
        scopes: Vec<PatroniState>,
    },
    /// Disarms the alarms contained in restored data. A database near its quota is compacted and defragmented first.
    ClearAlarms {
        /// The cluster, which serves no clients yet.
        cluster: ClusterTarget,
        /// The smallest backend quota of its members, in bytes.
        quota: JsonU64,
        /// Whether a CORRUPT alarm may be disarmed; otherwise it fails the step.
        corrupt: bool,
    },
    /// Changes the membership or the leader. The executor observes the cluster, checks quorum, retries transient
    /// rejections and confirms the result in the member list.
    Member {
        /// The cluster, with every member that the console knows at this step.
        cluster: ClusterTarget,
        call: MemberCall,
        deadline_seconds: u32,
    },
    /// A bulk key operation. Writes are conditional on the values read before, and completed writes are skipped.
    Keys {
        cluster: ClusterTarget,
        call: KeysCall,
    },
    Space {
        cluster: ClusterTarget,
        call: SpaceCall,
    },
    Auth {
        cluster: ClusterTarget,
        call: AuthCall,
    },
    /// Calls MemberUpdate for each voter with unchanged peer URLs, so that all members write the membership to their
    /// v3 store.
    SaveMembers {
        cluster: ClusterTarget,
    },
    Downgrade {
        cluster: ClusterTarget,
        /// Enables a downgrade to this release's minor version. `None` cancels or completes a downgrade.
        to: Option<Version>,
    },
    Snapshot(SnapshotWork),
    /// Deletes a snapshot from backup storage or, without `snapshot`, a file in the console's release cache.
    DeleteStored {
        name: String,
        snapshot: Option<quorate_domain::SnapshotId>,
    },
    /// Records the state that [`HostState::Unchanged`] expects after a boot.
    RecordBaseline {
        cluster: ClusterId,
        member: String,
    },
    SshKey(SshKeyWork),
    Pki(PkiWork),
    /// Updates the cluster in the console's inventory.
    UpdateCluster(ClusterUpdate),
    /// Records a cleanup task that runs when the host is reachable again.
    #[serde(rename = "leave_host_task")]
    CreateHostTask(HostCleanup),
    /// Closes a task from `CreateHostTask`, after the cleanup or on rollback.
    CloseHostTask(HostCleanup),
    RegisterCluster(NewCluster),
    /// Removes the cluster from the inventory without changing any host.
    ForgetCluster {
        name: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewCluster {
    pub name: String,
    pub scheme: Scheme,
    pub reach: ConnectionMode,
    pub version: Version,
    /// `initial-cluster-token`.
    pub token: String,
    /// Quota in bytes.
    pub quota: JsonU64,
    pub members: Vec<ClusterMemberRecord>,
    #[serde(default)]
    pub adopted: bool,
    /// The ID of the encrypted client credentials.
    #[serde(default)]
    pub access: Option<SecretId>,
    /// Also create a daily snapshot schedule.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub daily_backup: bool,
    /// Also enable continuous backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub continuous_backup: bool,
    /// The other tools that were found on the hosts at adoption.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub managed_by: String,
}

/// The changes that an operation makes to a member before it restarts the member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartChange {
    /// `None` removes a setting.
    pub settings: std::collections::BTreeMap<String, Option<String>>,
    /// The path of a staged etcd.
    pub binary: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    Succeeds {
        argv: Vec<String>,
    },
    Prints {
        argv: Vec<String>,
        text: String,
    },
    /// Exactly these members are in the cluster, have started, respond, and follow the same leader.
    MembersAgree {
        cluster: ClusterTarget,
        /// Members that were down at planning time and need not respond.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        down: Vec<String>,
    },
    /// A learner has nearly caught up with the leader's log, both by etcd's 90% rule and by an absolute lag limit. The
    /// percentage alone is not enough: a learner with 90% of a long log is still far behind.
    CaughtUp {
        cluster: ClusterTarget,
        member: MemberRef,
        /// The maximum lag in Raft entries.
        entries: u64,
    },
    /// A member's keys match those of a snapshot.
    ContentIs {
        cluster: ClusterTarget,
        member: String,
        /// Live keys and their digest.
        content: ContentSummary,
        /// The first revision of the restored data, or `None` for the current revision. At later revisions, keys may be
        /// missing only because their leases expired.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        revision: Option<JsonU64>,
        /// With the snapshot's file, a matching hash saves reading every key from the member.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        snapshot: Option<SnapshotRef>,
    },
    /// Fewer than a majority of members respond, so there is no quorum to lose.
    NoQuorum {
        cluster: ClusterTarget,
        /// Names of members that the user declared powered off or isolated. They are probed with a short timeout.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        off: Vec<String>,
    },
    /// The host of each of these members has been silent during this recovery, or has no data that the source lacks.
    NoNewerData {
        members: Vec<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<SourceLog>,
    },
    /// The old member data in these paths on the lane's host has not come back into use.
    Unused {
        paths: Vec<String>,
    },
    /// The member reports itself as the leader. False if it does not respond.
    Leads {
        cluster: ClusterTarget,
        member: MemberTarget,
    },
    /// A new connection with the console's credentials works, so each side accepts the other's certificate.
    AcceptsClient {
        cluster: ClusterTarget,
        member: MemberTarget,
    },
    /// A member serves the certificate that is stored in a file on the lane's host.
    Serves {
        cluster: ClusterTarget,
        member: MemberTarget,
        /// Checks the peer port instead of the client port. The check passes if that port is unreachable.
        peer: bool,
        /// Path of the certificate.
        path: String,
    },
    /// Members report a version or feature gates.
    Version {
        cluster: ClusterTarget,
        state: VersionState,
    },
    Host(HostState),
    /// The other members keep quorum while this member is down.
    CanStop {
        cluster: ClusterTarget,
        member: MemberRef,
    },
    /// Neither the member nor its peers show that it works. Also holds once the member has been removed.
    StillDown {
        cluster: ClusterTarget,
        member: MemberRef,
    },
    /// The console has seen one of these voters healthy for so long that clients have learned of it.
    LongHealthy {
        cluster: ClusterId,
        members: Vec<String>,
        seconds: u32,
    },
    /// The member on the lane's host would come back from a restart as the same member.
    WouldRestart {
        cluster: ClusterId,
        member: String,
        /// The failure causes to ignore, because the operation itself creates or removes them.
        tolerated: Vec<CauseKind>,
        /// The member's configuration files, for the runbook's simpler check.
        files: Vec<String>,
        #[serde(default, skip_serializing_if = "StartChange::is_empty")]
        change: StartChange,
    },
}

/// A Patroni cluster at planning time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatroniState {
    pub prefix: String,
    pub leader: Option<String>,
    pub paused: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    pub effect: Effect,
    /// The effect is skipped if this condition already holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unless: Option<Condition>,
}

impl From<Effect> for Action {
    fn from(effect: Effect) -> Self {
        Self { effect, unless: None }
    }
}

impl From<Run> for Action {
    fn from(run: Run) -> Self {
        Effect::Run(run).into()
    }
}

impl Action {
    #[must_use]
    pub fn unless(mut self, condition: Condition) -> Self {
        self.unless = Some(condition);
        self
    }
}

impl Condition {
    pub fn succeeds<S: Into<String>>(argv: impl IntoIterator<Item = S>) -> Self {
        Self::Succeeds { argv: argv.into_iter().map(Into::into).collect() }
    }

    pub fn exists(path: &str) -> Self {
        Self::succeeds(["test", "-e", path])
    }

    pub fn absent(path: &str) -> Self {
        Self::succeeds(["test", "!", "-e", path])
    }
}
