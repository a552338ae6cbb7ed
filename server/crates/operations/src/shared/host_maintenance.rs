//! The checks and actions that `maintain_host` and `reboot_hosts` share. They cover every cluster on a host.
//!
//! A host counts as in maintenance while the first lane of the current step runs on it.

mod inspect;
mod patroni;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use inspect::{MaintenanceHost, MaintenanceInspection};

use crate::error::PlanError;
use crate::plan::effect::{Action, Condition, Effect, HostState, LaneLocation};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step};
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use quorate_domain::ClusterId;
use quorate_domain::clusters::quorum::MembershipChange;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::host_maintenance::RebootRisk;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use serde::Serialize;

/// After a switchover, the other replicas need some cycles of Patroni to stream again.
const PATRONI_SETTLE_SECONDS: u32 = 60;
/// A service can add its firewall rules shortly after etcd has started.
const BOOT_SETTLE_SECONDS: u32 = 30;

impl MaintenanceInspection {
    /// A plan with the locks and the checks, but no steps yet.
    pub fn plan(&self, kind: OperationKind, title: String, params: &impl Serialize) -> Result<Plan, PlanError> {
        let mut plan = self.clusters[0].plan(kind, title, serde_json::to_value(params)?);
        plan.hosts = self.hosts.iter().map(|host| host.summary.id.clone()).collect();
        for other in &self.clusters[1..] {
            plan.other_clusters.push(other.record.id.clone());
            let named = |check| Check { subject: other.record.name.clone(), ..check };
            plan.checks.extend(other.checks().into_iter().map(named));
        }

        // The membership does not change, so any version will do.
        plan.checks.retain(|check| !check.is(CheckKind::Version));
        plan.checks.extend_from_slice(&self.checks);
        for host in &self.hosts {
            plan.checks.extend(self.clusters.iter().filter_map(|context| self.quorum_check(context, host)));
        }

        let has_outage = plan.checks.iter().any(|check| check.is(CheckKind::Outage));
        plan.confirm = has_outage.then(|| plan.cluster_name.clone());
        Ok(plan)
    }

    fn quorum_check(&self, context: &PlanningContext, host: &MaintenanceHost) -> Option<Check> {
        let (cluster, name) = (&context.record.name, &host.summary.name);
        if needs_host_for_quorum(context, host) {
            let message = format!("{cluster} accepts no writes while {name} is down");
            return Some(RebootRisk::Outage.check(&self.accepted, name, message, "Add members first"));
        }

        let mut ids: Vec<_> = host.members_of(context).map(|member| member.listed.id).collect();
        let (last, mut roster) = (ids.pop()?, context.roster.clone());
        roster.members.iter_mut().filter(|state| ids.contains(&state.id)).for_each(|state| state.healthy = false);

        let subject = if self.clusters.len() > 1 { format!("{name} in {cluster}") } else { name.clone() };
        let advice = "Bring the other members back online first";
        let mut check = membership::quorum_check(&roster, &subject, &MembershipChange::Restart(last), advice);
        // A warning for every host of every three-member cluster would hide the others.
        if check.verdict == Verdict::Warn && context.down_member_names().is_empty() {
            (check.verdict, check.advice) = (Verdict::Pass, String::new());
        }
        Some(check)
    }

    pub fn members_on<'a>(
        &'a self,
        host: &'a MaintenanceHost,
    ) -> impl Iterator<Item = (&'a PlanningContext, &'a ClusterMember)> {
        self.clusters.iter().flat_map(move |context| host.members_of(context).map(move |member| (context, member)))
    }

    /// After this step, the host may go down.
    pub fn prepare_step(&self, host: &MaintenanceHost) -> Step {
        let would_boot = |(context, member): (&PlanningContext, &ClusterMember)| {
            let state = HostState::WouldBoot {
                cluster: context.record.id.clone(),
                member: member.record.as_ref()?.name.clone(),
                accepted: self.accepted.clone(),
                is_enabled: member.service().is_enabled_command().argv,
            };
            Some(guard(state, "the member would not start after a boot. Fix the cause, then retry"))
        };

        let records = self
            .recorded_members(host)
            .map(|(cluster, member)| Action::from(Effect::RecordBaseline { cluster, member }));
        let actions =
            self.members_on(host).filter_map(would_boot).chain(records).chain(self.leave_actions(host)).collect();
        host.step("prepare", format!("Check {} and move leadership away", host.summary.name), actions)
    }

    fn recorded_members<'a>(&'a self, host: &'a MaintenanceHost) -> impl Iterator<Item = (ClusterId, String)> {
        self.members_on(host)
            .filter_map(|(context, member)| Some((context.record.id.clone(), member.record.as_ref()?.name.clone())))
    }

    /// A step of its own, so that a user can accept a difference without skipping the wait for the members.
    pub fn compare_step(&self, host: &MaintenanceHost) -> Option<Step> {
        let wait = |(cluster, member)| {
            let condition = Condition::Host(HostState::Unchanged { cluster, member });
            Action::from(Effect::Wait { condition, deadline_seconds: BOOT_SETTLE_SECONDS })
        };

        let actions: Vec<Action> = self.recorded_members(host).map(wait).collect();
        let title = format!("Compare {} with its state before the boot", host.summary.name);
        (!actions.is_empty()).then(|| Step { skippable: true, ..host.step("compare", title, actions) })
    }

    /// The actions whose result can change at any moment.
    pub fn leave_actions(&self, host: &MaintenanceHost) -> Vec<Action> {
        let is_replica = |state| guard(state, "taking the host down now would cause a Patroni failover");
        let mut actions = self.patroni_mode_waits(host);
        actions.extend(self.replica_states(host).into_iter().map(is_replica));

        for (context, member) in self.members_on(host) {
            let outage = needs_host_for_quorum(context, host);
            // A transfer to another member would not prevent the outage.
            if !outage {
                actions.extend(membership::pre_restart_actions(&context.target(), member, false));
            }
            // The quorum guard allows for one absent member.
            if !outage && host.members_of(context).count() > 1 {
                actions.push(membership::wait_for_agreement(&context.target(), &context.down_member_names()));
            }
        }
        actions
    }

    fn patroni_mode_waits(&self, host: &MaintenanceHost) -> Vec<Action> {
        let scopes = host.patroni.chunk_by(|a, b| a.cluster == b.cluster && a.scope == b.scope);
        let waits = scopes.map(|nodes| {
            let state = HostState::PatroniTolerates {
                cluster: nodes[0].cluster.clone(),
                prefix: nodes[0].scope.prefix(),
                nodes: nodes.iter().map(|node| node.name.clone()).collect(),
                accepted: self.accepted.clone(),
            };
            Action::from(Effect::Wait { condition: Condition::Host(state), deadline_seconds: PATRONI_SETTLE_SECONDS })
        });
        waits.collect()
    }

    /// The conditions that the host runs no Patroni primary. Empty if the user accepts a failover.
    pub fn replica_states(&self, host: &MaintenanceHost) -> Vec<HostState> {
        let nodes = host.patroni.iter().filter(|_| !self.accepted.contains(&RebootRisk::Failover));
        nodes
            .map(|node| HostState::PatroniReplica {
                cluster: node.cluster.clone(),
                prefix: node.scope.prefix(),
                node: node.name.clone(),
            })
            .collect()
    }

    /// Waits for the members of a host that is up, and then for their clients on it.
    pub fn return_actions(&self, host: &MaintenanceHost) -> Vec<Action> {
        let mut actions = Vec::new();
        for (context, member) in self.members_on(host) {
            let (id, cluster) = (context.record.id.clone(), context.target());
            actions.push(self.wait(HostState::Rejoined { id, cluster, member: member.member_ref() }));
            actions.extend(member.service().wait_for_api_server());
        }

        // After a quick boot, a node's key can still be the old one. An old Patroni also omits the replication state.
        if host.replicates && !host.patroni.is_empty() {
            let condition = Condition::succeeds(["/bin/sh", "-c", inspect::REPLICATES_SCRIPT]);
            actions.push(Effect::Wait { condition, deadline_seconds: self.wait_seconds }.into());
        }
        actions.extend(self.patroni_waits(host));
        actions
    }

    pub fn patroni_waits<'a>(&'a self, host: &'a MaintenanceHost) -> impl Iterator<Item = Action> {
        host.patroni.iter().map(|node| {
            self.wait(HostState::PatroniWorks {
                cluster: node.cluster.clone(),
                prefix: node.scope.prefix(),
                node: node.name.clone(),
            })
        })
    }

    pub fn wait(&self, state: HostState) -> Action {
        Effect::Wait { condition: Condition::Host(state), deadline_seconds: self.wait_seconds }.into()
    }
}

impl MaintenanceHost {
    pub fn step(&self, key: &str, title: String, actions: Vec<Action>) -> Step {
        let lane = Lane::new(LaneLocation::for_host(&self.summary), ReversibleActions { actions, undo: Vec::new() });
        Step::new(format!("{key}_{}", self.summary.name), title, vec![lane])
    }

    pub fn members_of<'a>(&'a self, context: &'a PlanningContext) -> impl Iterator<Item = &'a ClusterMember> {
        context.members.iter().filter(|member| member.host.as_ref().is_some_and(|host| host.id == self.summary.id))
    }

    /// A check for each Patroni primary on the host.
    pub fn primary_checks(&self, accepted: &[RebootRisk]) -> Vec<Check> {
        let primaries = self.patroni.iter().filter(|node| node.scope.leader.as_ref() == Some(&node.name));
        let checks = primaries.map(|node| {
            let message =
                format!("the host runs {}, the primary of the Patroni cluster {}", node.name, node.scope.name());
            let advice = format!("Run `patronictl switchover {}` after the other hosts", node.scope.scope);
            RebootRisk::Failover.check(accepted, &self.summary.name, message, &advice)
        });
        checks.collect()
    }
}

/// Whether the cluster has no quorum without the host, even if all other members work.
fn needs_host_for_quorum(context: &PlanningContext, host: &MaintenanceHost) -> bool {
    let on_host = host.members_of(context).filter(|member| membership::is_voter(member)).count();
    on_host > 0 && context.voter_count() - on_host < context.roster.tolerance().quorum
}

fn guard(state: HostState, otherwise: &str) -> Action {
    Effect::Guard { condition: Condition::Host(state), otherwise: otherwise.into() }.into()
}
