//! Evaluates [`HostState`].

use super::StepExecutor;
use crate::error::{CallError, OperationError};
use crate::inspection::service;
use crate::plan::effect::{ClusterTarget, HostState, LaneLocation, MemberRef};
use crate::shared::membership::MAX_PROMOTION_LAG;
use quorate_domain::backups::snapshots::SurvivorState;
use quorate_domain::clusters::patroni::{PatroniNode, PatroniScope};
use quorate_domain::operations::plan::{Check, Verdict};
use quorate_domain::problem::with_subject;
use quorate_remote::{Command, RemoteError};
use quorate_rules::clusters::patroni::reboot;
use std::time::Duration;

const UP_TIMEOUT: Duration = Duration::from_secs(10);
/// The first starts after a boot can fail because an address or a disk is late.
const CRASH_LOOP_RESTARTS: u32 = 4;
/// Longer than the `RestartSec` of the console's units.
const NEXT_START_DELAY: Duration = Duration::from_secs(7);

#[quorate_macros::boxed_futures]
impl StepExecutor {
    pub(super) async fn check_host_state(
        &self,
        location: &LaneLocation,
        state: &HostState,
    ) -> Result<Result<(), CallError>, OperationError> {
        Ok(match state {
            HostState::Up { after_boot } => match self.is_up(location, after_boot).await {
                Ok(is_up) => require(is_up, "the host has not shut down yet".into()),
                // Repeating a wrong password can lock the account.
                Err(error @ OperationError::Host { source: RemoteError::SudoPasswordWrong { .. }, .. }) => {
                    return Err(error);
                }
                // A host that boots can also refuse logins.
                Err(error) => Err(error.into()),
            },
            HostState::WouldBoot { cluster, member, accepted, .. } => {
                // A check that was interrupted has found no fault, and is safe to repeat.
                let interrupted =
                    |error| OperationError::MemberDown(CallError::context("cannot check the next boot", error));
                require_no_failure(self.planner.boot_faults(cluster, member, accepted).await.map_err(interrupted)?)
            }
            HostState::Rejoined { id, cluster, member } => {
                let result = self.check_rejoined(cluster, member).await;
                // An outdated status would show two members down when the next host follows.
                if result.is_ok() {
                    self.planner.clusters.refresh_status(id).await;
                } else if let Some(failure) = self.unit_failure(location, id, member).await {
                    // Only a paused operation lets the repair start.
                    return Err(OperationError::Verify(format!("{failure}. See the cluster's findings for the cause")));
                }
                result
            }
            HostState::Unchanged { cluster, member } => self.planner.check_unchanged(cluster, member).await?,
            HostState::PatroniReplica { cluster, prefix, node } => {
                self.patroni_scope(cluster, prefix).await.and_then(|(scope, _)| check_replica(&scope, node))
            }
            HostState::PatroniTolerates { cluster, prefix, nodes: leaving, accepted } => {
                let found = self.patroni_scope(cluster, prefix).await;
                found.and_then(|(scope, nodes)| {
                    require_no_failure(reboot::mode_checks(&scope, &nodes, leaving, "", accepted))
                })
            }
            HostState::PatroniWorks { cluster, prefix, node } => self
                .patroni_scope(cluster, prefix)
                .await
                .and_then(|(scope, nodes)| check_node_works(&scope, &nodes, node)),
        })
    }

    /// Describes a unit that systemd has given up on, or that fails at every start. Containers are not checked.
    async fn unit_failure(
        &self,
        location: &LaneLocation,
        cluster: &quorate_domain::ClusterId,
        member: &MemberRef,
    ) -> Option<String> {
        let members = self.planner.clusters.cluster(cluster).await.ok()??.members;
        let layout =
            members.into_iter().find(|record| record.name == member.name && !record.layout.is_containerized())?.layout;

        let (_, host) = self.connect_host(location).await.ok()?;
        let state = service::poll(&host, &layout, self.planner.environment.now()).await.ok()?;
        if state.active != "activating" {
            return (state.active == "failed")
                .then(|| format!("{} has failed, and systemd will not restart it", layout.unit));
        }

        let before = service::status(&host, &layout).await.ok()?;
        if before.presence != SurvivorState::Failed || before.restarts < CRASH_LOOP_RESTARTS {
            return None;
        }

        // Somebody may just have removed the cause, so the next start must fail too.
        tokio::time::sleep(NEXT_START_DELAY).await;
        let after = service::status(&host, &layout).await.ok()?;
        (after.presence == SurvivorState::Failed && after.restarts > before.restarts)
            .then(|| format!("{} keeps failing after {} restarts", layout.unit, after.restarts))
    }

    async fn is_up(&self, location: &LaneLocation, after_boot: &str) -> Result<bool, OperationError> {
        let (name, host) = self.connect_host(location).await?;
        let output = host.run(Command::new(HostState::up_command(after_boot)).root().deadline(UP_TIMEOUT)).await;
        Ok(output.map_err(|source| OperationError::Host { host: name, source })?.success())
    }

    async fn check_rejoined(&self, cluster: &ClusterTarget, member: &MemberRef) -> Result<(), CallError> {
        let observation = self.planner.observe(cluster).await?;
        let Some(state) = observation.roster.members.iter().find(|state| Some(state.id) == member.id) else {
            return Ok(());
        };

        let Some((behind, _)) = observation.lag(state.id).filter(|_| state.healthy) else {
            let reason = observation.errors.get(&state.id).map_or("not following the leader yet", String::as_str);
            return Err(with_subject(&member.name, reason).into());
        };
        require(behind <= MAX_PROMOTION_LAG, format!("{} is {behind} Raft entries behind", member.name))
    }

    async fn patroni_scope(
        &self,
        cluster: &ClusterTarget,
        prefix: &str,
    ) -> Result<(PatroniScope, Vec<PatroniNode>), CallError> {
        let scopes = self.planner.read_patroni(cluster).await?.unwrap_or_default();
        let found = scopes.into_iter().find(|(scope, _)| scope.prefix() == prefix);
        found.ok_or_else(|| format!("cannot read Patroni's keys under {prefix}").into())
    }
}

fn check_replica(scope: &PatroniScope, node: &str) -> Result<(), CallError> {
    let leader = scope.leader.as_ref().ok_or_else(|| format!("{} has no primary", scope.name()))?;
    require(leader != node, format!("{node} is the primary. Run `patronictl switchover {}`", scope.scope))
}

fn check_node_works(scope: &PatroniScope, nodes: &[PatroniNode], name: &str) -> Result<(), CallError> {
    let node = nodes.iter().find(|node| node.name == name);
    let node = node.ok_or_else(|| format!("the Patroni node {name} has not started"))?;

    let is_primary = scope.leader.as_deref() == Some(name) && node.state == "running";
    require(is_primary || node.is_streaming(), format!("{name} does not stream; its state is {}", node.state))
}

fn require_no_failure(checks: Vec<Check>) -> Result<(), CallError> {
    let failed = checks.into_iter().find(|check| check.verdict == Verdict::Fail);
    failed.map_or(Ok(()), |check| Err(check.message.into()))
}

fn require(holds: bool, otherwise: String) -> Result<(), CallError> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}
