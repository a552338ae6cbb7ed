//! No operation restarts a member that would not come back as the same member. The check runs in the plan, and again
//! before each restart.

use super::trial::Reuse;
use super::{InspectedMember, Symptoms};
use crate::error::{CallError, OperationError, PlanError};
use crate::plan::config::MemberConfig;
use crate::plan::effect::{Action, Condition, Effect, LaneLocation, StartChange};
use crate::plan::service;
use crate::plan::{Lane, Plan};
use crate::planner::Planner;
use futures::future::join_all;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_rules::monitoring::diagnosis::{Cause, Remedy, Repair};

/// The failure causes that do not block a restart, because an operation of this kind creates or removes them itself,
/// and may encounter them when a step is repeated.
fn tolerated_causes(kind: OperationKind) -> Vec<CauseKind> {
    use OperationKind as K;
    match kind {
        K::UpgradeCluster | K::DowngradeCluster => vec![CauseKind::Binary],
        K::UpdateMemberUrls | K::EnableTls => vec![CauseKind::Listener, CauseKind::Address, CauseKind::Certificate],
        K::RotateCa | K::RenewCertificates => vec![CauseKind::Certificate, CauseKind::CertificateExpired],
        K::MoveData => vec![CauseKind::Disk],
        K::RepairDrift => {
            vec![CauseKind::HarmfulSetting, CauseKind::Listener, CauseKind::DataDirectory, CauseKind::Permissions]
        }
        _ => Vec::new(),
    }
}

impl StartChange {
    pub(crate) fn between(before: &MemberConfig, after: &MemberConfig, binary: Option<String>) -> Self {
        let names = before.settings().keys().chain(after.settings().keys());
        let changed = names.filter(|name| before.get(name) != after.get(name));
        Self { settings: changed.map(|name| (name.clone(), after.get(name).map(str::to_owned))).collect(), binary }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.settings.is_empty() && self.binary.is_none()
    }

    /// A guard that tries this change on `member`. [`Planner::check_restarts`] completes it.
    pub(crate) fn guard(self, cluster: &ClusterId, member: &str) -> Action {
        // A retry writes the files as they were planned, which would undo a correction in them.
        let advice = match self.settings.is_empty() {
            true => "Fix the cause, then retry",
            false => "Fix the cause. If it is a setting, roll back and plan again; otherwise retry",
        };
        let condition = Condition::WouldRestart {
            cluster: cluster.clone(),
            member: member.to_owned(),
            tolerated: Vec::new(),
            files: Vec::new(),
            change: self,
        };
        Effect::Guard { condition, otherwise: format!("{member} would not come back from a restart. {advice}") }.into()
    }
}

/// The change that `effect` tries, if it is a guard for the member `name`.
fn tried_change<'a>(effect: &'a Effect, name: &str) -> Option<&'a StartChange> {
    match effect {
        Effect::Guard { condition: Condition::WouldRestart { member, change, .. }, .. } if member == name => {
            Some(change)
        }
        _ => None,
    }
}

impl InspectedMember {
    /// Why the member must not be restarted. A member that is already stopped loses nothing by a failed start.
    fn restart_blocker(&self, tolerated: &[CauseKind]) -> Option<&Cause> {
        let is_running = self.diagnosis.running || self.inspection.is_ready();
        let blocks_restart = |cause: &&Cause| {
            is_running
                || self.volume_change().is_some()
                || matches!(cause.kind, CauseKind::HarmfulSetting | CauseKind::DataLost | CauseKind::DataInUse)
        };
        self.diagnosis.blockers().filter(blocks_restart).find(|cause| !tolerated.contains(&cause.kind))
    }

    /// Why the inspection could not decide whether the member would come back.
    pub(super) fn doubt(&self) -> Option<Cause> {
        match self.is_inspected() {
            true => self.diagnosis.causes.iter().find(|cause| cause.kind == CauseKind::Unverified).cloned(),
            false => Some(Cause::unverified(&self.diagnosis.problem)),
        }
    }

    fn next_start_check(&self, tolerated: &[CauseKind]) -> Option<Check> {
        let name = &self.record.name;
        let Some(cause) = self.restart_blocker(tolerated) else {
            return self
                .doubt()
                .map(|cause| Check::new(CheckKind::NextStart, name, Verdict::Warn, cause.evidence, cause.advice));
        };

        let message = format!("the member would not come back from a restart: {}", cause.evidence);
        let advice = match cause.advice.as_str() {
            "" => "Run the fix that the finding on the cluster's overview offers",
            advice => advice,
        };
        Some(Check::new(CheckKind::NextStart, name, Verdict::Fail, message, advice))
    }

    fn guard_lane(&self, lane: &mut Lane, cluster: &ClusterId, kind: OperationKind) {
        let name = &self.record.name;
        let has_guard = lane.actions.iter().any(|action| tried_change(&action.effect, name).is_some());
        if !has_guard && restarts(lane, &self.record, kind) {
            // The guard goes first in the lane, because rolling back a lane that has begun also restarts the member.
            lane.actions.insert(0, StartChange::default().guard(cluster, name));
        }

        let config = self.inspection.config();
        for action in &mut lane.actions {
            if let Effect::Guard { condition: Condition::WouldRestart { member, tolerated, files, .. }, .. } =
                &mut action.effect
                && member == name
            {
                *tolerated = tolerated_causes(kind);
                *files = config.iter().flat_map(|config| config.files()).map(|file| file.path.clone()).collect();
            }
        }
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

        let mut members = self.inspect_members(&record, &Symptoms::default()).await;
        members.retain(|member| is_restarted(plan, &member.record));
        let mut trials = Vec::new();
        for member in &mut members {
            // A new binary is not staged yet, so try the start that a rollback needs.
            let change = plan.effects().find_map(|effect| tried_change(effect, &member.record.name));
            let change = change.filter(|change| change.binary.is_none()).cloned().unwrap_or_default();
            trials.push(async move { self.trials.judge(member, &change, Reuse::Passed).await });
        }
        join_all(trials).await;

        // An upgrade's rollback starts the installed binary, so it must be usable before the operation begins.
        let mut tolerated = tolerated_causes(kind);
        tolerated.retain(|kind| *kind != CauseKind::Binary);
        if kind == OperationKind::RepairDrift {
            // A repair leaves these settings as they are if others changed with them.
            tolerated.retain(|kind| !matches!(kind, CauseKind::Listener | CauseKind::DataDirectory));
        }
        for member in &mut members {
            // A repair puts such a setting back before the restart.
            member.diagnosis.causes.retain(|cause| {
                kind != OperationKind::RepairDrift || !matches!(cause.remedy, Remedy::Repair(Repair::Setting(..)))
            });
            plan.checks.extend(member.next_start_check(&tolerated));
            plan.steps.iter_mut().flat_map(|step| &mut step.lanes).for_each(|lane| member.guard_lane(lane, &id, kind));
        }
        Ok(())
    }

    /// Evaluates [`Condition::WouldRestart`]. If that cannot be decided, it holds with a warning.
    pub(crate) async fn check_survives_restart(
        &self,
        id: &ClusterId,
        name: &str,
        tolerated: &[CauseKind],
        change: &StartChange,
    ) -> Result<Result<Option<String>, CallError>, OperationError> {
        let Some(mut record) = self.clusters.cluster(id).await? else { return Ok(Ok(None)) };
        record.members.retain(|member| member.name == name);
        let Some(mut member) = self.inspect_members(&record, &Symptoms::default()).await.pop() else {
            return Ok(Ok(None));
        };
        if !member.is_inspected() {
            // The executor repeats the guard while the host reboots.
            return Err(OperationError::MemberDown(format!("{name}: {}", member.diagnosis.problem).into()));
        }

        self.trials.judge(&mut member, change, Reuse::Passed).await;
        Ok(match member.restart_blocker(tolerated) {
            Some(cause) => Err(cause.evidence.clone().into()),
            None => Ok(member.doubt().map(|cause| format!("{name}: {}", cause.evidence))),
        })
    }
}
