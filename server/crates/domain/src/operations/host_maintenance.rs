//! Parameters and results of taking hosts down for patches and reboots.

use super::kind::properties::Changes;
use super::plan::{Check, CheckKind, Verdict};
use super::{OperationKind, OperationState, OperationSummary};
use crate::clusters::verdict::HostMaintenance;
use crate::{ClusterId, HostId, OperationId, UserId};
use serde::{Deserialize, Serialize};

pub const DEFAULT_WAIT_MINUTES: u32 = 30;

fn default_wait_minutes() -> u32 {
    DEFAULT_WAIT_MINUTES
}

/// Parameters of `maintain_host`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MaintainHostParams {
    /// ID of a cluster on the host, or of the cluster that its Patroni node uses.
    /// The host's other clusters are checked and locked too.
    pub cluster: ClusterId,
    /// The host that may go down.
    pub host: HostId,
    /// How long the members may take to return after the maintenance, from 1 to 1440. Default: 30.
    #[serde(default = "default_wait_minutes")]
    pub wait_minutes: u32,
    /// The failed checks to accept.
    #[serde(default)]
    pub accept: Vec<RebootRisk>,
}

/// Parameters of `reboot_hosts`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RebootHostsParams {
    /// ID of the cluster whose hosts are rebooted.
    pub cluster: ClusterId,
    /// The hosts to reboot; empty for all hosts of the cluster.
    #[serde(default)]
    pub hosts: Vec<HostId>,
    /// How long each host may take to return, from 1 to 1440. Default: 30.
    #[serde(default = "default_wait_minutes")]
    pub wait_minutes: u32,
    /// The failed checks to accept.
    #[serde(default)]
    pub accept: Vec<RebootRisk>,
}

/// A check that keeps a host from going down, unless the user accepts the risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RebootRisk {
    /// The cluster has no quorum without the host.
    Outage,
    /// The host runs a Patroni primary.
    Failover,
    /// A Patroni replica on the host does not stream.
    Replica,
    /// The host runs the console.
    ConsoleHost,
    /// Nothing that the console knows mounts the data disk at boot.
    Mount,
    /// Nothing that the console knows restores a firewall rule at boot.
    Firewall,
    /// Patroni is paused, and would not start PostgreSQL after a boot.
    Paused,
    /// Under `synchronous_mode_strict`, commits would block without the host.
    Synchronous,
    /// `/etc/fstab` names another data disk, or has an entry that would stop the boot or the kubelet.
    Fstab,
}

impl RebootRisk {
    pub const ALL: [Self; 9] = [
        Self::Outage,
        Self::Failover,
        Self::Replica,
        Self::ConsoleHost,
        Self::Mount,
        Self::Firewall,
        Self::Paused,
        Self::Synchronous,
        Self::Fstab,
    ];

    pub fn check_kind(self) -> CheckKind {
        match self {
            Self::Outage => CheckKind::Outage,
            Self::Failover => CheckKind::Failover,
            Self::Replica => CheckKind::Replica,
            Self::ConsoleHost => CheckKind::ConsoleHost,
            Self::Mount => CheckKind::Mount,
            Self::Firewall => CheckKind::Firewall,
            Self::Paused => CheckKind::Paused,
            Self::Synchronous => CheckKind::Synchronous,
            Self::Fstab => CheckKind::Fstab,
        }
    }

    /// The name in the API, which is also the name of the check.
    pub fn name(self) -> &'static str {
        self.check_kind().name()
    }

    pub fn label(self) -> &'static str {
        match self {
            Self::Outage => "Accept the outage",
            Self::Failover => "Accept a Patroni failover instead of waiting for a switchover",
            Self::Replica => "Do not wait for replicas that do not stream now",
            Self::ConsoleHost => "Accept that the console goes down with its host",
            Self::Mount => "Another tool mounts the data disk at boot",
            Self::Firewall => "Another tool restores the firewall rules at boot",
            Self::Paused => "Accept that a paused Patroni does not start PostgreSQL",
            Self::Synchronous => "Accept that commits block without a synchronous replica",
            Self::Fstab => "Boot with /etc/fstab as it is",
        }
    }

    pub fn parse(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|risk| risk.name() == name);
        found.ok_or_else(|| format!("Use one of: {}", Self::ALL.map(Self::name).join(", ")))
    }

    /// A failed check, or a warning if this risk is among the `accepted`.
    pub fn check(self, accepted: &[Self], subject: &str, message: String, advice: &str) -> Check {
        let (kind, name) = (self.check_kind(), self.name());
        match accepted.contains(&self) {
            true => Check::new(kind, subject, Verdict::Warn, message, "You accepted this risk"),
            false => {
                Check::new(kind, subject, Verdict::Fail, message, format!("{advice}, or accept the risk “{name}”"))
            }
        }
    }
}

/// The result of beginning or ending the maintenance of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostLock {
    /// Host ID.
    pub host: HostId,
    /// The operation that holds or has just released the lock; null if there was nothing to lock or release.
    pub operation: Option<OperationId>,
    /// The checks that passed with a warning.
    pub warnings: Vec<String>,
}

/// Who holds a host's lock. Jobs that share a token are different owners if they have different names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockOwner {
    pub user: UserId,
    /// The token's name, so that a token that replaces it can end the lock.
    pub token: Option<String>,
    pub job: Option<String>,
}

impl LockOwner {
    pub fn in_job(self, job: Option<&str>) -> Result<Self, String> {
        job.map(crate::names::check_name).transpose()?;
        Ok(Self { job: job.map(str::to_owned), ..self })
    }

    /// A named job ends only its own lock, even with an admin's token.
    pub fn may_end(&self, holder: Option<&Self>, is_admin: bool) -> bool {
        holder == Some(self) || (is_admin && self.job.is_none())
    }
}

impl OperationKind {
    /// Whether the kind can change a member's files, process or users, or its host.
    pub fn changes_members(self) -> bool {
        self.changes() != Changes::Nothing
    }
}

impl OperationSummary {
    pub fn changes_members(&self) -> bool {
        OperationKind::parse(&self.kind).is_none_or(OperationKind::changes_members)
    }

    pub fn is_host_lock(&self) -> bool {
        self.kind == OperationKind::MaintainHost.name()
    }

    /// Whether no step is changing a member's files or service now.
    pub fn leaves_members_alone(&self) -> bool {
        // A restore waits with its members in a temporary configuration.
        let is_idle = self.state == OperationState::Waiting
            && OperationKind::parse(&self.kind).is_some_and(|kind| !kind.properties().blocks_snapshots);
        is_idle || self.state == OperationState::Stuck || self.maintained_host.is_some() || !self.changes_members()
    }

    /// The maintenance in progress. After a failed step, the host's absence is no longer planned.
    pub fn host_maintenance(&self) -> Option<HostMaintenance> {
        let host = self.maintained_host.clone().filter(|_| self.state != OperationState::Stuck)?;
        let since = if self.is_host_lock() { self.started_at } else { self.updated_at };
        Some(HostMaintenance { host, owner: self.actor.clone(), since })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner((user, token, job): (u8, Option<&str>, Option<&str>)) -> Result<LockOwner, String> {
        LockOwner { user: UserId::from_random([user; 10]), token: token.map(str::to_owned), job: None }.in_job(job)
    }

    #[test]
    fn lock_is_ended_by_its_own_job_or_by_an_admin_who_names_no_job() {
        let ci = Some("ci");
        let callers = [(1, ci, None), (1, ci, Some("a")), (1, ci, Some("b")), (1, None, None), (2, ci, Some("a"))];
        for holder in callers {
            let lock = owner(holder).ok();
            for caller in callers {
                let may_end = |is_admin| owner(caller).expect("a valid name").may_end(lock.as_ref(), is_admin);
                assert_eq!(may_end(false), caller == holder);
                assert_eq!(may_end(true), caller == holder || caller.2.is_none());
            }
        }
    }

    #[test]
    fn job_name_from_an_unset_variable_is_rejected() {
        assert!(owner((1, None, Some(""))).is_err());
    }
}
