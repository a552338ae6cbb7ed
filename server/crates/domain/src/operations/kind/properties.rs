//! The values of the columns in the table of operation kinds.

use crate::operations::plan::OperationClass;

/// The properties that authorization and stored plans depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KindProperties {
    /// Determines the role and the confirmation needed to start the operation.
    pub class: OperationClass,
    /// Increases when the meaning of the kind's effects changes. A stored plan of another version is not run.
    pub version: u32,
    /// The operation changes keys, not members or hosts.
    pub changes_keys: bool,
    /// No other snapshot starts while the operation runs, because the data is being replaced.
    pub blocks_snapshots: bool,
}

impl KindProperties {
    pub(super) const fn new(class: OperationClass, version: u32, replaces: Replaces) -> Self {
        let (changes_keys, blocks_snapshots) = (matches!(replaces, Replaces::Keys), matches!(replaces, Replaces::Data));
        Self { class, version, changes_keys, blocks_snapshots }
    }
}

/// The data or files that a kind replaces throughout a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaces {
    Nothing,
    /// Some keys, through etcd's API.
    Keys,
    /// The whole database, as in a restore.
    Data,
    Binary,
    Certificates,
    /// The trusted CA, and the certificates with it.
    Ca,
}

/// How a kind routinely interrupts the members that serve clients. Findings and advice for clients depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disruption {
    None,
    /// Restarts etcd on one member at a time.
    Restarts,
    /// Takes down one host at a time, including its other services.
    HostsDown,
    /// No member serves clients during a part of the operation.
    ClusterDown,
}

/// The longest event that a client's write may have to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// A leadership transfer.
    Transfer,
    /// A member's start or defragmentation, if the cluster cannot spare a voter.
    Member,
    /// A host's boot, if the cluster cannot spare a voter.
    Boot,
    /// A restart of all members at once.
    Cluster,
    /// A user's decision to open the cluster to clients.
    User,
    Permanent,
}

/// What must hold when an operation ends. Its rollback must leave working every member that worked before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The kind changes no running member, and its steps verify the keys or files that they write.
    Steps,
    /// New members, and those that worked before, are healthy and have their data.
    Members,
    /// Like `Members`, and the selected members work even if they did not before.
    Repaired,
    /// Like `Members`, and no member has an alarm.
    Writable,
}

/// The facts about a member that a kind can change. Any other change during the operation is somebody else's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changes {
    Nothing,
    /// etcd's files, process, members and users.
    Etcd,
    EtcdAndFirewall,
    EtcdAndMounts,
    Anything,
}

/// The extent of a kind's claim on a host that has members of several clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// Only its own cluster's member. This includes quorum recovery, because an outage must not wait for another cluster.
    Member,
    /// The whole host, for example because clusters can share binaries and certificates.
    Host,
}

/// The faults that a kind repairs. Only a repair can start despite a paused operation; see `claims`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repairs {
    Nothing,
    DiskSpace,
    /// A fault of members that stay in the cluster.
    InPlace,
    Certificates,
    /// A fault of members that must leave the cluster.
    ByRemoval,
    Quorum,
}

/// The access to the members' files and services without which a kind is restricted or unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    None,
    ConfigureAll,
    /// Updates `initial-cluster` where it can.
    ConfigurePeers,
    ConfigureSelected,
    ConfigureSurvivors,
    ControlSelected,
    StopIfPossible,
}

/// The ways of running etcd that a kind supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layouts {
    Any,
    /// Systemd units without a container.
    Units,
    UnitsAndPods,
}

/// The etcd versions that a kind supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Versions {
    Any,
    /// `Version::OLDEST_MANAGED` and later.
    Managed,
}
