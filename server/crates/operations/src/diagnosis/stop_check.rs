//! No operation restarts a member that would not come back as the same member. The check runs in the plan, and again
//! before each restart.

use super::{InspectedMember, Symptoms};
use crate::context::Planner;
use crate::effect::{Action, Condition, Effect, LaneLocation};
use crate::error::{CallError, OperationError, PlanError};
use crate::plan::{Lane, Plan};
use crate::service;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::monitoring::diagnosis::{Cause, CauseKind};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, Verdict};

/// The failure causes that do not block a restart, because an operation of this kind creates or removes them itself,
/// and may encounter them when a step is repeated.
fn tolerated_causes(kind: OperationKind) -> Vec<CauseKind> {
    use OperationKind as K;
    match kind {
        K::UpgradeCluster | K::DowngradeCluster => vec![CauseKind::Binary],
        K::UpdateMemberUrls | K::EnableTls => vec![CauseKind::Listener, CauseKind::Address, CauseKind::Certificate],
        K::RotateCa | K::RenewCertificates => vec![CauseKind::Certificate, CauseKind::CertificateExpired],
        K::RepairDrift => {
            vec![CauseKind::HarmfulSetting, CauseKind::Listener, CauseKind::DataDirectory, CauseKind::Permissions]
        }
        _ => Vec::new(),
    }
}

impl InspectedMember {
    /// Why the member must not be restarted. A member that is already stopped loses nothing by a failed start.
    fn restart_blocker(&self, tolerated: &[CauseKind]) -> Option<&Cause> {
        let blocks_restart = |cause: &&Cause| {
            cause.kind == CauseKind::HarmfulSetting || cause.kind == CauseKind::DataLost || self.diagnosis.running
        };
        self.diagnosis.blockers().filter(blocks_restart).find(|cause| !tolerated.contains(&cause.kind))
    }
}

fn restarts(lane: &Lane, member: &ClusterMemberRecord, kind: OperationKind) -> bool {
    let service = service::of(&member.layout);
    let mut restarts = vec![service.restart()];
    if matches!(kind, OperationKind::RotateCa | OperationKind::RenewCertificates) {
        restarts.extend([service.restart_without_waiting().pop(), service.start().pop()].into_iter().flatten());
    }
    matches!(&lane.location, LaneLocation::Host { id, .. } if member.host.as_ref() == Some(id))
        && lane.actions.iter().any(|action| restarts.iter().any(|restart| restart.effect == action.effect))
}

impl Planner {
    /// Adds a check for each member that `plan` restarts, and a guard to each lane that restarts a member.
    pub(crate) async fn check_restarts(&self, kind: OperationKind, plan: &mut Plan) -> Result<(), PlanError> {
        // A restore replaces the data and the settings, and has its own checks.
        let Some(id) = plan.cluster.clone().filter(|_| !kind.properties().blocks_snapshots) else { return Ok(()) };
        let Some(record) = self.clusters.cluster(&id).await? else { return Ok(()) };
        let is_restarted = |plan: &Plan, member: &ClusterMemberRecord| {
            plan.steps.iter().flat_map(|step| &step.lanes).any(|lane| restarts(lane, member, kind))
        };
        if !record.members.iter().any(|member| is_restarted(plan, member)) {
            return Ok(());
        }
        let tolerated = tolerated_causes(kind);
        // An upgrade's rollback starts the installed binary, so it must be usable before the operation begins.
        let tolerated_at_planning: Vec<CauseKind> =
            tolerated.iter().copied().filter(|kind| *kind != CauseKind::Binary).collect();
        for member in self.inspect_members(&record, &Symptoms::default()).await {
            let (Some(host), true) = (&member.host, is_restarted(plan, &member.record)) else { continue };
            let name = &member.record.name;
            if let Some(cause) = member.restart_blocker(&tolerated_at_planning) {
                let message = format!("the member would not come back from a restart: {}", cause.evidence);
                let advice = match cause.advice.as_str() {
                    "" => "Run the fix that the finding on the cluster's overview offers",
                    advice => advice,
                };
                plan.checks.push(Check::new("next_start", name, Verdict::Fail, message, advice));
            }
            let files = host.config.iter().flat_map(|config| config.files()).map(|file| file.path.clone()).collect();
            let condition = Condition::WouldRestart {
                cluster: id.clone(),
                member: name.clone(),
                tolerated: tolerated.clone(),
                files,
            };
            let otherwise = format!("{name} would not come back from a restart. Fix the cause, then retry");
            let guard = Action::from(Effect::Guard { condition, otherwise });
            let lanes = plan.steps.iter_mut().flat_map(|step| &mut step.lanes);
            // The guard goes first in the lane, because rolling back a lane that has begun also restarts the member.
            lanes
                .filter(|lane| restarts(lane, &member.record, kind))
                .for_each(|lane| lane.actions.insert(0, guard.clone()));
        }
        Ok(())
    }

    /// Evaluates [`Condition::WouldRestart`].
    pub(crate) async fn check_survives_restart(
        &self,
        id: &ClusterId,
        name: &str,
        tolerated: &[CauseKind],
    ) -> Result<Result<(), CallError>, OperationError> {
        let Some(mut record) = self.clusters.cluster(id).await? else { return Ok(Ok(())) };
        record.members.retain(|member| member.name == name);
        let Some(member) = self.inspect_members(&record, &Symptoms::default()).await.pop() else { return Ok(Ok(())) };
        if member.host.is_none() {
            // The executor repeats the guard while the host reboots.
            return Err(OperationError::MemberDown(format!("{name}: {}", member.diagnosis.problem).into()));
        }
        Ok(member.restart_blocker(tolerated).map_or(Ok(()), |cause| Err(cause.evidence.clone().into())))
    }
}
