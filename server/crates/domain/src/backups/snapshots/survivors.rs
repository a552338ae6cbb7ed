//! The surviving members of a cluster that has lost quorum. Data that cannot be read is never treated as absent.

use crate::ids::{ClusterId, HostId, SnapshotId};
use crate::json_u64::JsonU64;
use serde::{Deserialize, Serialize};

/// The state of a member in a cluster without quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = Presence))]
pub enum SurvivorState {
    /// etcd is running and waiting for peers.
    #[serde(rename = "runs")]
    Running,
    /// The host is reachable, and etcd is stopped but can be started.
    Stopped,
    /// etcd was started and exited.
    #[serde(rename = "fails")]
    Failed,
    /// The host is reachable but has no etcd unit.
    Absent,
    /// The host is unreachable.
    #[serde(rename = "silent")]
    Unreachable,
    /// The member's host is unknown.
    Unknown,
    /// The host is reachable, but an unfinished operation prevents etcd from starting.
    Held,
}

/// A position in a Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LogPosition {
    /// Raft term. Terms are compared first: a shorter log with a higher term is more recent.
    pub term: JsonU64,
    /// Raft index.
    pub index: JsonU64,
}

/// The state of the end of a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = LogEnd))]
pub enum WalState {
    /// The WAL ends with a complete record.
    #[serde(rename = "whole")]
    Intact,
    /// The WAL ends with a partial, uncommitted record, for example after a power failure. etcd repairs this
    /// automatically.
    #[serde(rename = "cut")]
    PartialRecord,
    /// The WAL is corrupt, and etcd rejects it.
    Damaged,
}

/// The change to a copy of a WAL that commits all of its entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalCommit {
    /// The file name of the newest segment.
    pub segment: String,
    /// Where the segment is cut. Only votes, commit indexes and a torn record can follow.
    pub offset: u64,
    /// The record to append.
    pub frame: Vec<u8>,
    /// The output of `cksum` for a segment that ends with a torn record; otherwise empty.
    pub torn_checksum: String,
}

/// The state of a surviving member's data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Remains))]
pub struct SurvivingData {
    /// The last WAL entry, or the Raft snapshot that the WAL starts with.
    pub last: Option<LogPosition>,
    /// Commit index.
    pub commit: Option<JsonU64>,
    /// State of the end of the WAL.
    pub log_end: WalState,
    /// The WAL error; empty if there is none.
    pub log_problem: String,
    /// Applied (consistent) index of the database; null if the database was not read.
    pub consistent_index: Option<JsonU64>,
    /// The latest revision in the database.
    pub revision: Option<JsonU64>,
    /// etcd's cluster ID in hex from the WAL; empty if absent. Each restore creates a new cluster ID.
    #[serde(default)]
    pub etcd_cluster: String,
    /// Why the database could not be read; empty on success.
    pub db_problem: String,
    /// The etcd alarms recorded in the database.
    #[serde(default)]
    pub alarms: Vec<String>,
    /// Database file size in bytes.
    pub db_bytes: JsonU64,
    /// Total size in bytes of the database, Raft snapshots and WAL.
    pub bytes: JsonU64,
    #[serde(skip)]
    pub wal_commit: Option<WalCommit>,
}

impl SurvivingData {
    /// Whether etcd can open both the database and the WAL.
    pub fn is_usable(&self) -> bool {
        self.log_end != WalState::Damaged && self.last.is_some() && self.db_problem.is_empty()
    }

    /// The highest index known to be committed. etcd records the commit index lazily, so the database can be ahead of
    /// it.
    pub fn known_commit_index(&self) -> Option<JsonU64> {
        self.commit.max(self.consistent_index)
    }

    /// Returns an upper bound for the revision after replaying the WAL up to `last_index`. Each entry creates at most one
    /// revision.
    pub fn revision_upper_bound(&self, last_index: Option<JsonU64>) -> Option<JsonU64> {
        let unapplied = match (last_index, self.consistent_index) {
            (Some(last_index), Some(applied)) => last_index.0.saturating_sub(applied.0),
            _ => 0,
        };
        self.database_revision().map(|revision| JsonU64(revision.0.saturating_add(unapplied)))
    }

    /// A database that never had a key stores no revision, and is at revision 1.
    pub fn database_revision(&self) -> Option<JsonU64> {
        self.revision.or(self.consistent_index.map(|_| JsonU64(1)))
    }
}

/// A member of a cluster without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Survivor {
    /// The member's name.
    pub member: String,
    /// The member's host, if known.
    pub host: Option<HostId>,
    /// Host name, or the member's name if the host is unknown.
    pub host_name: String,
    /// Member state.
    #[serde(rename = "presence")]
    pub state: SurvivorState,
    /// State of the data directory; null if there is no data or it could not be read (see `problem`).
    #[serde(rename = "remains")]
    pub data: Option<SurvivingData>,
    /// Why the host was unreachable or its data could not be read; empty on success.
    pub problem: String,
    /// Path of data that an operation moved aside; set only if the data directory has no data.
    #[serde(default)]
    #[serde(rename = "aside")]
    pub moved_data_path: String,
    /// A required mount point at or above the data directory that is not mounted; empty if there is none.
    #[serde(default)]
    pub unmounted: String,
    /// The console cannot stop this member's etcd. Recovery can exclude the member only after a user declares its host
    /// powered off or isolated.
    #[serde(default)]
    pub unfenced: bool,
}

impl Survivor {
    /// Whether the console can reach the member's host.
    pub fn is_reachable(&self) -> bool {
        !matches!(self.state, SurvivorState::Unreachable | SurvivorState::Unknown)
    }

    /// Returns the error if the host is reachable but its data could not be read. Such a member may have any amount of
    /// data.
    pub fn read_error(&self) -> Option<&str> {
        let failed = self.is_reachable() && self.data.is_none() && !self.problem.is_empty();
        failed.then_some(self.problem.as_str())
    }

    /// Whether the member could rejoin without a quorum recovery: it is running, or only needs to be started or to have
    /// its disk mounted. Data that the console cannot read may still be valid; starting etcd shows whether it is.
    pub fn can_rejoin(&self) -> bool {
        match self.state {
            // While the data disk is unmounted, etcd's state does not show whether the data on that disk is usable.
            SurvivorState::Running | SurvivorState::Stopped | SurvivorState::Failed if !self.unmounted.is_empty() => {
                true
            }
            SurvivorState::Running | SurvivorState::Stopped => {
                self.data.as_ref().map_or(self.read_error().is_some(), SurvivingData::is_usable)
            }
            _ => false,
        }
    }

    /// Whether the user excluded this member because its disk is not mounted. `hosts` are the excluded hosts.
    pub fn is_excluded(&self, hosts: &[HostId]) -> bool {
        !self.unmounted.is_empty() && self.host.as_ref().is_some_and(|host| hosts.contains(host))
    }

    /// Describes why the member's data is unknown although its host is reachable.
    pub fn unknown_data_reason(&self) -> Option<String> {
        if let Some(error) = self.read_error() {
            return Some(format!("The data of {} could not be read ({error})", self.member));
        }
        let moved_aside = self.is_reachable() && !self.moved_data_path.is_empty();
        moved_aside.then(|| {
            format!("The data of {} was moved aside by an earlier operation ({})", self.member, self.moved_data_path)
        })
    }
}

/// A recovery option and its data loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = WayOut))]
pub struct RecoveryOption {
    /// Recovery source.
    #[serde(rename = "way")]
    pub source: RecoverySource,
    /// Name of the member or snapshot, or the revision of the continuous backup.
    pub from: String,
    /// Description of the data loss.
    #[serde(rename = "loses")]
    pub data_loss: String,
    /// Why the option is unavailable; empty if it is available.
    pub refused: String,
}

/// How etcd's member list differs from the members in the console's inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MembershipDifference {
    /// Names of inventory members that do not vote: learners and removed members.
    pub non_voters: Vec<String>,
    /// Peer URLs of voting members that are not in the inventory, such as one that was added but never started.
    pub other_voters: Vec<String>,
    /// Whether no member list could be read, so that the inventory is assumed.
    #[serde(default)]
    pub is_unverified: bool,
}

impl MembershipDifference {
    /// A warning about each voter that is not in the inventory.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let unverified = "etcd's member list could not be checked. If members were added outside the console, make sure that they stay stopped.";
        let other_voters = self.other_voters.iter().map(|url| {
            format!(
                "The voting member {url} was added outside the console and counts toward quorum. Starting it can restore quorum \
                 without data loss. Recovery removes it from the cluster but cannot fence it: make sure that it stays stopped."
            )
        });
        other_voters.chain(self.is_unverified.then(|| unverified.to_owned()))
    }
}

/// The surviving data and recovery options of a cluster without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Survivors))]
pub struct SurvivorSummary {
    /// The cluster.
    pub cluster: ClusterId,
    /// All members, most up-to-date first.
    pub members: Vec<Survivor>,
    /// How to restart a majority without a quorum recovery; null if that is not possible or the cluster has quorum.
    #[serde(rename = "comes_back")]
    pub restart_advice: Option<String>,
    /// How the actual membership differs from `members`.
    #[serde(default)]
    pub membership: MembershipDifference,
    /// Recovery options, least data loss first.
    #[serde(rename = "ways")]
    pub options: Vec<RecoveryOption>,
}

/// The recovery source of a quorum recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "from", deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = RescueWay))]
pub enum RecoverySource {
    /// The database and WAL of the most up-to-date surviving member. A temporary etcd opens a copy of them.
    Survivor {
        /// The surviving member's host.
        host: HostId,
    },
    /// The database file of a surviving member, without its WAL.
    Database {
        /// The surviving member's host.
        host: HostId,
    },
    /// A valid snapshot.
    Snapshot {
        /// The snapshot.
        snapshot: SnapshotId,
    },
    /// The last good revision of the continuous backup. The plan builds its snapshot, and names that instead.
    Log,
}
