//! Orders the steps that are left before a cluster is ready for production.

mod steps;
#[cfg(test)]
mod tests;

use quorate_domain::backups::snapshots::{BackupFacts, BackupHealth, NewSchedule, Snapshot};
use quorate_domain::clusters::applications::Application;
use quorate_domain::clusters::applications::outline::KeyOutline;
use quorate_domain::clusters::patroni::PatroniCluster;
use quorate_domain::clusters::{ClusterRecord, ClusterView, HealthLevel};
use quorate_domain::etcd::auth::EtcdAuth;
use quorate_domain::monitoring::findings::FindingSettings;
use quorate_domain::monitoring::readiness::{Readiness, ReadinessStep, StepAction, StepCode};
use quorate_domain::notifications::Channel;
use quorate_domain::operations::OperationSummary;
use quorate_domain::{Timestamp, VaultId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoragePlace {
    DataDirectory,
    /// Another directory or an address of the console's machine, which may be a network mount or a proxy.
    Unknown,
    Bucket,
}

#[derive(Clone, Debug)]
pub struct Storage {
    pub id: VaultId,
    pub name: String,
    pub place: StoragePlace,
    pub is_available: bool,
}

/// What inspections have found. `None` is unknown.
#[derive(Clone, Copy, Debug, Default)]
pub struct Probed {
    /// Whether every member has auto-compaction.
    pub compacts: Option<bool>,
    /// Whether no member listens for plain HTTP from other hosts.
    pub listens_only_with_tls: Option<bool>,
    pub serves_kubernetes: Option<bool>,
    pub has_authentication: Option<bool>,
    /// Whether a member serves v2 keys without a login.
    pub has_open_v2_api: bool,
    /// The write rate of a Kubernetes cluster that is not recorded.
    pub log_bytes_per_hour: Option<u64>,
}

/// What the console already knows about a cluster.
#[derive(Clone, Copy)]
pub struct ReadinessFacts<'a> {
    pub view: &'a ClusterView,
    pub record: &'a ClusterRecord,
    pub settings: &'a FindingSettings,
    /// The newest unfinished operation.
    pub operation: Option<&'a OperationSummary>,
    /// All backup storage, oldest first.
    pub storage: &'a [Storage],
    /// The cluster's default storage, or else the console's.
    pub default_storage: Option<&'a VaultId>,
    pub backups: &'a BackupFacts,
    pub backup_health: &'a BackupHealth,
    /// The newest backup in any bucket.
    pub bucket_snapshot: Option<&'a Snapshot>,
    /// Returns the first run of a schedule after a time.
    pub run_after: fn(&NewSchedule, Timestamp) -> Option<Timestamp>,
    pub is_drill_running: bool,
    pub has_continuous_backup: bool,
    pub channels: &'a [Channel],
    pub applications: &'a [Application],
    /// etcd's users and roles, and when they were read.
    pub etcd_users: Option<(&'a EtcdAuth, Timestamp)>,
    /// `None` if the keys were never read.
    pub patroni: Option<&'a [PatroniCluster]>,
    /// The keys that show the other applications; `None` if they were never read.
    pub outline: Option<&'a KeyOutline>,
    pub probed: Probed,
    pub has_auto_reclaim: bool,
    /// Whether the finding `release_list_outdated` holds.
    pub is_release_list_outdated: bool,
    /// The time of the clock that dates backups.
    pub now: Timestamp,
}

/// The list of one cluster. Its texts name no key, user or channel, so every viewer of the cluster may read them.
pub fn readiness(facts: &ReadinessFacts<'_>) -> Readiness {
    let on_hold = match facts.operation {
        Some(_) => "The list continues when the current operation has ended.",
        None if facts.view.health().level != HealthLevel::Healthy => "The list continues when the cluster is healthy.",
        None => "",
    };

    let mut list: Vec<ReadinessStep> = Vec::new();
    for code in order(facts) {
        let mut step = steps::judge(code, facts);
        if step.status.is_pending() {
            let is_awaited =
                |earlier: &&ReadinessStep| code.prerequisites().contains(&earlier.code) && !earlier.status.is_settled();
            let awaited = list.iter().rfind(is_awaited);
            if let Some(awaited) = awaited {
                step.detail = format!("{} Complete “{}” first.", step.detail, awaited.title);
            }
            if awaited.is_some() || !on_hold.is_empty() {
                step.action = None;
            }
        }
        list.push(step);
    }

    let running = list.iter().find(|step| matches!(step.action, Some(StepAction::ViewOperation { .. })));
    let next = running.or_else(|| list.iter().find(|step| !step.status.is_settled())).map(|step| step.code);
    let (cluster, cluster_name) = (facts.view.id.clone(), facts.view.name.clone());
    Readiness { cluster, cluster_name, steps: list, next, on_hold: on_hold.to_owned() }
}

/// With authentication on, the upgrade would lock out an old Patroni, so it follows the clients' restart. The restart
/// for compaction is safer before TLS, and otherwise after the upgrade.
fn order(facts: &ReadinessFacts<'_>) -> Vec<StepCode> {
    use StepCode as S;
    let mut order = S::ALL.to_vec();
    // Other clusters are recorded by default.
    order.retain(|step| *step != S::ContinuousBackup || facts.serves_kubernetes());
    if facts.upgrade_would_lock_out_patroni() {
        let later: &[S] = if facts.has_tls() { &[S::PatchRelease, S::Compaction] } else { &[S::PatchRelease] };
        order.retain(|step| !later.contains(step));
        let position = order.iter().take_while(|step| **step != S::Authentication).count();
        order.splice(position..position, later.iter().copied());
    }
    order
}
