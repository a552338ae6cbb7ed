//! The current state of a cluster, and its events. A view is always complete, has a timestamp, and lists every
//! configured member, including unreachable ones. `core` collects the data.

mod alarm;
pub mod applications;
mod client_url;
pub mod config;
pub mod connect;
pub mod consistency;
pub mod delta;
pub mod fleet;
mod health;
pub mod journal;
mod layout;
pub mod links;
pub mod patroni;
pub mod quorum;
pub mod removal;
pub mod space;
pub mod verdict;

pub use alarm::{Alarm, CORRUPT, NOSPACE, alarms};
pub use client_url::{client_url, is_local_url, is_shared_url};
pub use health::{Health, HealthLevel, HealthReason};
pub use layout::{ClientRoute, Container, DEFAULT_UNIT, Layout, Manager};

use crate::Severity;
use crate::etcd::version::Version;
use crate::ids::{ClusterId, HostId, MemberId, OperationId, SecretId};
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use fleet::ClusterNotes;
use quorum::{MemberState, Roster, Tolerance};
use serde::{Deserialize, Serialize};

/// The URL scheme of a cluster's client and peer URLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Scheme {
    /// Unencrypted. Anyone who can reach the ports has full control of the cluster.
    #[default]
    Http,
    /// TLS. A cluster that the console installs also requires client certificates.
    Https,
}

impl Scheme {
    pub fn as_str(self) -> &'static str {
        match self {
            Scheme::Http => "http",
            Scheme::Https => "https",
        }
    }
}

/// Connection mode: how the console connects to a cluster's client ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = Reach))]
pub enum ConnectionMode {
    /// Directly to each member's client URL.
    #[default]
    Direct,
    /// Through each host's SSH connection, so that the client port need not be open to the console.
    Ssh,
}

/// A member's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum MemberRole {
    /// A voting member.
    Voter,
    /// A non-voting member that replicates the log.
    Learner,
}

/// The `reason` in [`Reachability::Unreachable`] for a member that has not been polled since the console started.
pub const NOT_POLLED: &str = "not polled yet";
/// The `reason` for a member whose connection, such as an SSH tunnel, is neither open nor has failed.
pub const CONNECTING: &str = "still connecting";

/// Whether a member responds to polls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "state", from = "FlatReachability")]
pub enum Reachability {
    /// The member responded to the last poll.
    Answering,
    /// The member is unreachable, or has not responded since the console started polling.
    Unreachable {
        /// Time of the first failed poll.
        since: Timestamp,
        /// The cause.
        reason: String,
    },
}

/// A flat form for deserialization. serde buffers the input of tagged enums and compiles that code again for each inner
/// type, which adds 8 KiB of WebAssembly each time.
#[derive(Deserialize)]
struct FlatReachability {
    state: ReachabilityState,
    #[serde(default)]
    since: Timestamp,
    #[serde(default)]
    reason: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum ReachabilityState {
    Answering,
    Unreachable,
}

impl From<FlatReachability> for Reachability {
    fn from(flat: FlatReachability) -> Self {
        match flat.state {
            ReachabilityState::Answering => Self::Answering,
            ReachabilityState::Unreachable => Self::Unreachable { since: flat.since, reason: flat.reason },
        }
    }
}

/// The status from a member's last response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberStatus {
    /// Server version as text, because a member can run a version that the console cannot parse.
    pub version: String,
    /// Database file size in bytes.
    pub db_size: JsonU64,
    /// Database bytes in use.
    pub db_size_in_use: JsonU64,
    /// The leader that this member follows; null if it has no leader.
    pub leader: Option<MemberId>,
    /// Raft term.
    pub raft_term: JsonU64,
    /// Raft index.
    pub raft_index: JsonU64,
    /// Applied index.
    pub raft_applied: JsonU64,
    /// Store revision at the time of the response.
    pub revision: JsonU64,
    /// `Status.errors` as etcd reports them: alarms and "etcdserver: no leader".
    pub errors: Vec<String>,
    /// Response latency in microseconds.
    pub answer_micros: u32,
}

/// The state of the etcd systemd unit on a member's host, if the host is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UnitState {
    /// systemd's ActiveState (`active`, `activating`, `failed`, …).
    pub active: String,
    /// Whether the unit starts at boot.
    pub enabled: bool,
    /// When the state was read.
    pub taken_at: Timestamp,
}

/// The current state of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberView {
    /// Member ID.
    pub id: MemberId,
    /// Name; empty for a member that was added but never started.
    pub name: String,
    /// Voter or learner.
    pub role: MemberRole,
    /// Peer URLs.
    pub peer_urls: Vec<String>,
    /// Client URLs; empty for a member that never started.
    pub client_urls: Vec<String>,
    /// The member's host, if known.
    pub host: Option<HostId>,
    /// Whether the member currently responds.
    pub reachability: Reachability,
    /// The last reported status, retained while the member is unreachable.
    pub status: Option<MemberStatus>,
    /// Time of the last response.
    pub last_seen: Option<Timestamp>,
    /// The state of the systemd unit, if known.
    pub unit: Option<UnitState>,
    /// The conclusion from the member's responses, its peers' view, its host and the time.
    #[serde(default)]
    pub verdict: verdict::MemberVerdict,
}

impl MemberView {
    /// Whether the member's last status reported this alarm for the member itself.
    pub fn has_alarm(&self, name: &str) -> bool {
        let reported = self.status.iter().flat_map(|status| alarms(&status.errors));
        reported.into_iter().any(|alarm| alarm.member == self.id && alarm.name == name)
    }

    /// The time and the revision of the member's last response.
    pub fn last_revision(&self) -> Option<(Timestamp, JsonU64)> {
        Some((self.last_seen?, self.status.as_ref()?.revision))
    }

    /// Whether the member was polled and did not respond.
    pub fn poll_failed(&self) -> bool {
        matches!(&self.reachability, Reachability::Unreachable { reason, .. } if reason != NOT_POLLED)
    }

    /// Whether the member responds and has a leader. An isolated member still responds, but does not count towards
    /// quorum.
    pub fn is_healthy(&self) -> bool {
        self.reachability == Reachability::Answering && self.status.as_ref().is_some_and(|s| s.leader.is_some())
    }
}

/// The complete current state of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterView {
    /// The cluster.
    pub id: ClusterId,
    /// Cluster name in the console.
    pub name: String,
    /// Sequence number since the console started. A gap means that views were skipped; views are never reordered.
    pub seq: JsonU64,
    /// When the state was collected.
    pub taken_at: Timestamp,
    /// http or https.
    pub scheme: Scheme,
    /// Connection mode.
    pub reach: ConnectionMode,
    /// etcd's cluster ID in hex, if known.
    pub cluster_id_hex: Option<String>,
    /// All configured members, sorted by name.
    pub members: Vec<MemberView>,
    /// The leader that most voters report in the latest term.
    pub leader: Option<MemberId>,
    /// Voter counts and quorum size.
    pub tolerance: Tolerance,
    /// etcd alarms (`NOSPACE`, `CORRUPT`), each with the member's name.
    pub alarms: Vec<String>,
    /// Backend quota in bytes, if known: the smallest that the members report, or else the value in the inventory.
    pub quota: Option<JsonU64>,
    /// When the loss of quorum was first observed; null if none was observed or quorum has been restored.
    pub no_quorum_since: Option<Timestamp>,
    /// A member commits writes although too few voters respond to the console, so the cluster has quorum.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unseen_quorum: bool,
    /// The unfinished operation on this cluster, if any.
    pub operation: Option<OperationId>,
    /// Names of hosts that a quorum recovery excluded and that are not fenced yet. If etcd starts on one of them, it
    /// serves stale data.
    #[serde(default)]
    pub unfenced: Vec<String>,
    /// Titles of the critical findings that polls cannot detect, such as a member that would not survive a restart.
    #[serde(default)]
    pub hazards: Vec<String>,
    /// The worst loss of data, fault tolerance or a volume that is neither repaired nor accepted; omitted if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<LossSummary>,
    /// Current poll interval in milliseconds.
    pub tick_millis: u32,
    /// Labels, maintenance window and approval settings.
    #[serde(default)]
    pub notes: ClusterNotes,
}

impl ClusterView {
    /// Whether a maintenance window silences the cluster's alerts. They are still displayed.
    pub fn is_silenced(&self, now: Timestamp) -> bool {
        self.notes.active_window(now).is_some()
    }

    /// Whether the result of [`Self::health`] is silenced. Maintenance never silences an unfenced host.
    pub fn is_health_silenced(&self, now: Timestamp) -> bool {
        self.is_silenced(now) && self.unfenced.is_empty()
    }

    /// Returns the members in the form that the quorum rules use.
    pub fn roster(&self) -> Roster {
        let member_state = |m: &MemberView| MemberState {
            id: m.id,
            name: m.name.clone(),
            role: m.role,
            healthy: m.is_healthy() && m.status.as_ref().is_some_and(|s| s.leader == self.leader),
        };
        let version = |m: &MemberView| m.status.as_ref().and_then(|s| s.version.parse::<Version>().ok());
        Roster {
            members: self.members.iter().map(member_state).collect(),
            leader: self.leader,
            member_add_requires_all_voters: self
                .members
                .iter()
                .filter_map(version)
                .any(Version::member_add_requires_all_voters),
        }
    }

    /// Whether there is a poll result: a member has responded since the console started, or all polls have failed.
    pub fn has_poll_result(&self) -> bool {
        let all_failed = !self.members.is_empty() && self.members.iter().all(MemberView::poll_failed);
        all_failed || self.members.iter().any(|m| m.last_seen.is_some())
    }

    pub fn leader_member(&self) -> Option<&MemberView> {
        self.members.iter().find(|m| Some(m.id) == self.leader)
    }

    /// Returns how many Raft entries `member` is behind the leader, or `None` if either has no current status.
    pub fn lag(&self, member: &MemberView) -> Option<u64> {
        let leader = self.leader_member()?.status.as_ref()?;
        let status = member.status.as_ref()?;
        (member.reachability == Reachability::Answering)
            .then(|| leader.raft_index.0.saturating_sub(status.raft_applied.0))
    }
}

/// The type of a cluster event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ClusterEventKind {
    /// The leader changed.
    LeaderChanged,
    /// The cluster has no leader.
    LeaderLost,
    /// A member became unreachable.
    MemberLost,
    /// A member became reachable again.
    MemberBack,
    /// A reachable member lost contact with the leader.
    MemberIsolated,
    /// A member follows the leader again.
    MemberRejoined,
    /// A member was added.
    MemberAdded,
    /// A member was removed.
    MemberRemoved,
    /// A learner became a voter.
    MemberPromoted,
    /// An alarm was raised.
    AlarmRaised,
    /// An alarm was cleared.
    AlarmCleared,
    /// Quorum was lost.
    QuorumLost,
    /// Quorum was restored.
    QuorumBack,
    /// The two-person rule was turned on or off.
    RuleChanged,
    /// Something that a member runs with has changed, such as a setting, a certificate or a firewall rule.
    MemberChanged,
}

/// A cluster event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterEvent {
    /// Increasing sequence number within the console.
    pub seq: i64,
    /// The cluster.
    pub cluster: ClusterId,
    /// When the console detected the event.
    pub at: Timestamp,
    /// Event type.
    pub kind: ClusterEventKind,
    /// Description of the event.
    pub text: String,
    /// The operation that caused the event as planned, for example by restarting the member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<crate::OperationId>,
}

/// The stored record of a managed cluster, without live data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterRecord {
    /// ID.
    pub id: ClusterId,
    /// Unique name.
    pub name: String,
    /// http or https.
    pub scheme: Scheme,
    /// Connection mode.
    pub reach: ConnectionMode,
    /// etcd version at the time of installation or adoption.
    pub version: Version,
    /// `initial-cluster-token`; empty if it is unknown for an adopted cluster.
    pub token: String,
    /// Backend quota in bytes; 0 if unknown.
    pub quota: JsonU64,
    /// The members in the console's inventory.
    pub members: Vec<ClusterMemberRecord>,
    /// When the cluster was added to the console.
    pub created_at: Timestamp,
    /// Whether the cluster was adopted. Its files can differ from the default layout.
    #[serde(default)]
    pub adopted: bool,
    /// ID of the encrypted client credentials.
    #[serde(default)]
    pub access: Option<SecretId>,
}

/// A member in the console's inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterMemberRecord {
    /// Member name.
    pub name: String,
    /// The member's host; null if it is unknown.
    pub host: Option<HostId>,
    /// The client URL that the console uses.
    pub client_url: String,
    /// Peer URL.
    pub peer_url: String,
    /// Data directory; empty if unknown.
    #[serde(default)]
    pub data_dir: String,
    /// The etcd unit and configuration file on the host.
    #[serde(default)]
    pub layout: Layout,
}

impl ClusterMemberRecord {
    /// Checks that the console can retire this member's host: stop etcd permanently and move its data aside.
    pub fn check_can_retire(&self) -> Result<(), String> {
        self.layout.check_controllable()?;
        if self.data_dir.is_empty() { Err("its data directory is unknown".into()) } else { Ok(()) }
    }

    /// Whether this member uses the unit of `layout` or the directory `data_dir` on `host`. An unknown value matches
    /// nothing.
    pub fn uses_unit_or_data_dir(&self, host: &HostId, layout: &Layout, data_dir: &str) -> bool {
        let same = |own: &str, other: &str| !own.is_empty() && own.trim_end_matches('/') == other.trim_end_matches('/');
        let same_container = layout.container.is_some() && self.layout.container == layout.container;
        self.host.as_ref() == Some(host)
            && (same(&self.layout.unit, &layout.unit) || same(&self.data_dir, data_dir) || same_container)
    }

    /// The client URL to use whatever the member advertises.
    pub fn fixed_client_url(&self) -> Option<String> {
        self.layout.route.map(|_| self.client_url.clone())
    }
}

/// The worst loss of a cluster that is neither repaired nor accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LossSummary {
    /// The severity of the loss's finding.
    pub severity: Severity,
    /// The title of the loss's finding.
    pub title: String,
}
