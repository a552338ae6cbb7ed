//! Effects and conditions as data. Invariant: serialisable, complete and free of secrets, so that a plan stored in the
//! database can be resumed by another process, shown and printed; running them lives in `executor`.

mod auth;
mod cluster_update;
mod host_task;
mod keys;
mod member;
mod pki;
mod snapshot;
mod space;
mod ssh_key;
mod version;

pub use auth::AuthCall;
pub use cluster_update::ClusterUpdate;
pub use host_task::HostCleanup;
pub(crate) use keys::describe_prefix;
pub use keys::{KeyFileRef, KeysCall};
pub(crate) use member::LEARNER_PROMOTION_BUG;
pub use member::{MemberCall, MemberRef};
pub use pki::{Issuer, PkiWork};
pub use snapshot::{SnapshotRef, SnapshotWork};
pub use space::SpaceCall;
pub use ssh_key::{SshKeySlot, SshKeyWork};
pub use version::VersionState;
pub(crate) use version::{downgrade_command, minor_version};

use quorate_domain::{
    HostId, SecretId,
    cluster::{ClusterMemberRecord, ClusterRecord, ConnectionMode, Layout, Scheme},
    host::HostSummary,
    json_u64::JsonU64,
    snapshots::ContentSummary,
    version::{Arch, Version},
};
use serde::{Deserialize, Serialize};

/// Where a lane of a step runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LaneLocation {
    /// On one host, by SSH, as root.
    Host {
        /// The host.
        id: HostId,
        /// Its name when the plan was made.
        name: String,
    },
    /// From the console, against the cluster's members.
    Cluster {
        /// The cluster's name.
        name: String,
    },
    /// In the console itself.
    Console,
}

impl LaneLocation {
    /// On `host`.
    pub fn for_host(host: &HostSummary) -> Self {
        Self::Host { id: host.id.clone(), name: host.name.clone() }
    }

    /// The name shown.
    pub fn name(&self) -> &str {
        match self {
            Self::Host { name, .. } | Self::Cluster { name } => name,
            Self::Console => "the console",
        }
    }
}

/// A command on a host. The program and every argument are passed as they are; no shell reads them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Program and arguments.
    pub argv: Vec<String>,
    /// Piped to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stdin: Option<String>,
    /// It is ended after this many seconds.
    pub deadline_seconds: u32,
    /// Runs as a transient unit that outlives the connection and is never started twice.
    #[serde(default)]
    pub job: bool,
    /// Exit statuses beside 0 that are fine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also_ok: Vec<i32>,
}

impl Run {
    /// A short command with 30 s to end.
    pub fn new<S: Into<String>>(argv: impl IntoIterator<Item = S>) -> Self {
        Self {
            argv: argv.into_iter().map(Into::into).collect(),
            stdin: None,
            deadline_seconds: 30,
            job: false,
            also_ok: Vec::new(),
        }
    }

    /// With this much time.
    #[must_use]
    pub fn with_timeout(mut self, seconds: u32) -> Self {
        self.deadline_seconds = seconds;
        self
    }

    /// With `text` on its standard input.
    #[must_use]
    pub fn with_stdin(mut self, text: impl Into<String>) -> Self {
        self.stdin = Some(text.into());
        self
    }

    /// As a detached job.
    #[must_use]
    pub fn as_job(mut self) -> Self {
        self.job = true;
        self
    }

    /// Where `status` is fine too.
    #[must_use]
    pub fn allow_status(mut self, status: i32) -> Self {
        self.also_ok.push(status);
        self
    }
}

/// A member as operations reach it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberTarget {
    /// Member name.
    pub name: String,
    /// Its host, where it is known.
    #[serde(default)]
    pub host: Option<HostId>,
    /// Its client URL.
    pub client_url: String,
    /// Its peer URL.
    pub peer_url: String,
    /// It serves clients on its host's loopback only, so it is reached through SSH whatever the cluster's reach is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub loopback: bool,
}

impl From<&ClusterMemberRecord> for MemberTarget {
    fn from(record: &ClusterMemberRecord) -> Self {
        let ClusterMemberRecord { name, host, client_url, peer_url, .. } = record.clone();
        Self { name, host, client_url, peer_url, loopback: false }
    }
}

impl MemberTarget {
    /// As the console keeps it, with its data in `data_dir` and all else as the guide has it.
    pub fn into_record(self, data_dir: impl Into<String>) -> ClusterMemberRecord {
        let Self { name, host, client_url, peer_url, .. } = self;
        let layout = Layout::default();
        ClusterMemberRecord { name, host, client_url, peer_url, data_dir: data_dir.into(), layout }
    }
}

/// How the members of a cluster are reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterTarget {
    /// Name in the console.
    pub name: String,
    /// Directly or through SSH.
    pub reach: ConnectionMode,
    /// What it wants from its clients, sealed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<SecretId>,
    /// All members.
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
    /// Where calls to this cluster run: from the console.
    pub fn location(&self) -> LaneLocation {
        LaneLocation::Cluster { name: self.name.clone() }
    }

    /// `--endpoints` as etcdctl takes them.
    pub fn endpoints(&self) -> String {
        self.members.iter().map(|m| m.client_url.as_str()).collect::<Vec<_>>().join(",")
    }
}

/// What a step does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// A command as root.
    Run(Run),
    /// A file written whole: beside its place first, then renamed over.
    PutFile {
        /// Path.
        path: String,
        /// Owner.
        owner: String,
        /// Group.
        group: String,
        /// Permission bits.
        mode: u32,
        /// Content.
        content: String,
        /// What was there when the plan was made, for the shown difference.
        before: Option<String>,
    },
    /// The release archive, brought from the console's cache (filled first if need be).
    PushArchive {
        /// Version.
        version: Version,
        /// Architecture.
        arch: Arch,
        /// SHA-256 of the archive in hex.
        sha256: String,
        /// Base of the download URL.
        base_url: String,
        /// Path on the host.
        path: String,
    },
    /// The step goes on only if this holds now, whatever the survey saw when the plan was made.
    Guard {
        /// What must hold.
        condition: Condition,
        /// What is wrong otherwise, and what to do, in words.
        otherwise: String,
    },
    /// A condition waited for.
    Wait {
        /// What.
        condition: Condition,
        /// For so long at most.
        deadline_seconds: u32,
    },
    /// A key is written, read linearizably through every member, and deleted.
    Canary {
        /// The cluster.
        cluster: ClusterTarget,
        /// The key.
        key: String,
    },
    /// Disarms the alarms that restored data brought along. A database near its quota is compacted and defragmented first.
    ClearAlarms {
        /// The cluster, which serves no clients yet.
        cluster: ClusterTarget,
        /// The smallest backend quota of its members, in bytes.
        quota: JsonU64,
        /// Whether a CORRUPT alarm may be disarmed; otherwise it fails the step.
        corrupt: bool,
    },
    /// Who is in the cluster or who leads it changes: looked at first, judged by the rules of quorum right before, asked for
    /// again while etcd refuses for what passes by itself, and seen in the confirmed list afterwards.
    Member {
        /// The cluster, with every member that the console knows of by then.
        cluster: ClusterTarget,
        /// What.
        call: MemberCall,
        /// For so long at most.
        deadline_seconds: u32,
    },
    /// Work on many keys: looked at first, guarded by what was seen, and passed over where it is done.
    Keys {
        /// The cluster.
        cluster: ClusterTarget,
        /// What.
        call: KeysCall,
    },
    /// Compaction, defragmentation, hashes and alarms.
    Space {
        /// The cluster.
        cluster: ClusterTarget,
        /// The request.
        call: SpaceCall,
    },
    /// A change to etcd's authentication.
    Auth {
        /// The cluster.
        cluster: ClusterTarget,
        /// The change.
        call: AuthCall,
    },
    /// Updates each voting member with its current peer URLs, so that all members write it to their v3 store.
    SaveMembers {
        /// The cluster.
        cluster: ClusterTarget,
    },
    /// A request to etcd's downgrade API.
    Downgrade {
        /// The cluster.
        cluster: ClusterTarget,
        /// Enables a downgrade to the line of this release. `None` cancels or completes a downgrade.
        to: Option<Version>,
    },
    /// Snapshots are taken, and brought where they are restored.
    Snapshot(SnapshotWork),
    /// The console's own SSH key is changed for another.
    SshKey(SshKeyWork),
    /// Work with CAs and certificates.
    Pki(PkiWork),
    /// Updates the cluster in the console's inventory. Plans stored by release 0.1.0 have one effect for each property.
    #[serde(alias = "record_members", alias = "record_quota", alias = "record_token")]
    UpdateCluster(ClusterUpdate),
    /// The console notes what is to be done on a host that is not reached, or may not be soon, and does it once the host is back.
    #[serde(rename = "leave_host_task")]
    CreateHostTask(HostCleanup),
    /// Nothing is left to be done there. The undo of the other, and its end.
    CloseHostTask(HostCleanup),
    /// The console takes the cluster into its inventory.
    RegisterCluster(NewCluster),
    /// The console takes it out again; nothing is done on hosts. The undo of the other.
    ForgetCluster {
        /// Its name.
        name: String,
    },
}

/// A cluster that an operation made or found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewCluster {
    /// Name.
    pub name: String,
    /// http or https.
    pub scheme: Scheme,
    /// Directly or through SSH.
    pub reach: ConnectionMode,
    /// Version.
    pub version: Version,
    /// Token.
    pub token: String,
    /// Quota in bytes.
    pub quota: JsonU64,
    /// Members.
    pub members: Vec<ClusterMemberRecord>,
    /// It was found.
    #[serde(default)]
    pub adopted: bool,
    /// What it wants from its clients, sealed.
    #[serde(default)]
    pub access: Option<SecretId>,
    /// Also create a daily snapshot schedule. Omitted when false, so that the digests of other plans do not change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub daily_backup: bool,
}

/// Something that can be observed without changing anything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// A command exits 0.
    Succeeds {
        /// Program and arguments.
        argv: Vec<String>,
    },
    /// A command exits 0 and prints this.
    Prints {
        /// Program and arguments.
        argv: Vec<String>,
        /// Part of its standard output.
        text: String,
    },
    /// Exactly these members are in the cluster, have started, answer, and follow one leader.
    MembersAgree {
        /// The cluster.
        cluster: ClusterTarget,
        /// Names of those that were down when the plan was made, and need not answer.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        down: Vec<String>,
    },
    /// A learner has nearly all of the leader's log: by etcd's own ratio, and by an absolute number, because nine tenths
    /// of a long log is far behind.
    CaughtUp {
        /// The cluster.
        cluster: ClusterTarget,
        /// The learner.
        member: MemberRef,
        /// It may be this many raft entries behind.
        entries: u64,
    },
    /// What a member has is what a snapshot had.
    ContentIs {
        /// The cluster.
        cluster: ClusterTarget,
        /// The member's name.
        member: String,
        /// Live keys and their digest.
        content: ContentSummary,
        /// The revision that the restored data begins at: later ones have lost what leases took, which says nothing of the
        /// restore. As it is now if none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        revision: Option<JsonU64>,
    },
    /// No majority of the cluster answers: there is no quorum that could be lost.
    NoQuorum {
        /// The cluster.
        cluster: ClusterTarget,
        /// Names of members that the user declared off. They are probed with a short timeout.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        off: Vec<String>,
    },
    /// A member says of itself that it leads; one that is silent does not.
    Leads {
        /// The cluster.
        cluster: ClusterTarget,
        /// The member.
        member: MemberTarget,
    },
    /// A member serves the certificate that is stored in a file on the lane's host.
    Serves {
        /// The cluster.
        cluster: ClusterTarget,
        /// The member.
        member: MemberTarget,
        /// Checks the peer port instead of the client port. A peer port that the console cannot reach passes.
        peer: bool,
        /// Path of the certificate.
        path: String,
    },
    /// Members report a version or feature gates.
    Version {
        /// The cluster.
        cluster: ClusterTarget,
        /// The expected report.
        state: VersionState,
    },
    /// The others keep quorum while this member is down.
    CanStop {
        /// The cluster.
        cluster: ClusterTarget,
        /// The member.
        member: MemberRef,
    },
}

/// One effect with what makes it unnecessary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// What is done.
    pub effect: Effect,
    /// Observed first; when it holds already, nothing is done.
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
    /// Left out when `condition` holds.
    #[must_use]
    pub fn unless(mut self, condition: Condition) -> Self {
        self.unless = Some(condition);
        self
    }
}

impl Condition {
    /// `argv` exits 0.
    pub fn succeeds<S: Into<String>>(argv: impl IntoIterator<Item = S>) -> Self {
        Self::Succeeds { argv: argv.into_iter().map(Into::into).collect() }
    }

    /// A file or directory is there.
    pub fn exists(path: &str) -> Self {
        Self::succeeds(["test", "-e", path])
    }

    /// No such file or directory is there.
    pub fn absent(path: &str) -> Self {
        Self::succeeds(["test", "!", "-e", path])
    }
}
