//! Builds the steps of a quorum recovery, without I/O.
//!
//! - The old data can be restored until the cluster is opened to clients.
//! - No member is blocked or stopped while a majority responds, regardless of the plan's age.
//! - No member is dropped or fenced before the user opens the new cluster, or while the excluded members have a quorum
//!   of their own.
//! - A member's own files are only read and renamed. Of their copies, only the restored directory is synced.

use crate::plan::effect::{
    Action, ClusterTarget, ClusterUpdate, Condition, Effect, HostCleanup, LaneLocation, MemberTarget, SnapshotRef,
    SnapshotWork,
};
use crate::plan::rescue::{self, RecoveryEtcd};
use crate::plan::retire::Retirement;
use crate::plan::service::{self, PriorState, Service};
use crate::plan::steps::ReversibleActions;
use crate::plan::steps::restore::{RestoreSpec, processing_timeout_seconds, transfer_timeout_seconds};
use crate::plan::{Lane, Step, StepRole};
use crate::shared::membership;
use crate::shared::restoring::{MemberRestore, RestorePlanBuilder, ports};
use quorate_domain::HostId;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::hosts::HostSummary;
use quorate_rules::backups::snapshots::SourceLog;
use std::collections::BTreeMap;

pub(super) enum DataSource<'a> {
    /// A temporary etcd opens a copy of this host's database and WAL.
    DatabaseAndWal { host: HostId, temp_etcd: Box<RecoveryEtcd<'a>> },
    /// This host's database file, without its WAL.
    Database { host: HostId },
    /// A snapshot from backup storage. `has_checksum` says whether it ends with etcd's checksum.
    Vault { snapshot: SnapshotRef, has_checksum: bool },
}

pub(super) struct ExcludedMember<'a> {
    pub member: &'a ClusterMemberRecord,
    pub host: &'a HostSummary,
    pub prior_state: PriorState,
    pub wal_dir: Option<&'a str>,
}

pub(super) struct RecoveryPlanBuilder<'a> {
    pub restore: RestorePlanBuilder<'a>,
    pub source: DataSource<'a>,
    /// The size of the source's data, if the source is a member.
    pub source_bytes: u64,
    pub source_log: Option<SourceLog>,
    pub excluded: Vec<ExcludedMember<'a>>,
    /// The fencing tasks for unreachable hosts.
    pub unfenced: Vec<HostCleanup>,
    pub members_before: &'a [ClusterMemberRecord],
    pub members_after: Vec<ClusterMemberRecord>,
    /// The actions that issue certificates for new URLs, by member name.
    pub certificates: &'a BTreeMap<String, ReversibleActions>,
}

impl RecoveryPlanBuilder<'_> {
    /// Returns all steps and the index of the point of no return.
    pub fn build(&self) -> Result<(Vec<Step>, u32), String> {
        let mut steps = Vec::new();
        if let DataSource::Vault { snapshot, .. } = &self.source {
            steps.push(self.restore.fetch_step(snapshot));
        }
        steps.extend(crate::shared::restoring::etcdutl::stage_step(&self.restore.members));
        let [mut block, mut stop] =
            <[Step; 2]>::try_from(self.restore.stop_steps()).map_err(|_| "internal error: expected two steps")?;
        block.lanes.extend(
            self.excluded.iter().map(|member| member.lane(member.service().reversible_block(member.prior_state))),
        );
        stop.lanes.extend(
            self.excluded
                .iter()
                .map(|member| member.lane(ReversibleActions { actions: member.stop(), undo: Vec::new() })),
        );
        // etcd takes a second to stop, and the upload about as long.
        if let DataSource::DatabaseAndWal { host, temp_etcd } = &self.source
            && let Some(upload) = temp_etcd.upload()
        {
            stop.title = "Stop all members, and upload the temporary etcd meanwhile".into();
            stop.lanes.push(self.member_restore(host)?.lane(upload));
        }
        for lane in block.lanes.iter_mut().chain(&mut stop.lanes) {
            lane.actions.insert(0, self.still_no_quorum_guard());
        }
        steps.extend([block, stop]);
        steps.extend(self.prepare_steps()?);
        steps.extend(self.certificate_step());
        steps.extend(self.restore.swap_data_steps());
        let (mut open, excluded) = (self.restore.open_to_clients_steps(), self.excluded_target());
        if !excluded.members.is_empty() {
            // Opening the cluster abandons the excluded members. Ask for confirmation and verify that they have no
            // quorum while a rollback is still possible.
            let mut verify = Vec::from_iter(self.newer_data_step(&excluded));
            verify.push(self.verify_excluded_step(&excluded));
            verify[0].confirmation = open.first_mut().and_then(|first| first.confirmation.take());
            steps.extend(verify);
            open.insert(0, self.fence_step(&excluded));
        } else if self.changes_urls() {
            // The inventory changes only when a rollback is no longer possible, as in the fence step.
            let confirmation = open.first_mut().and_then(|first| first.confirmation.take());
            open.insert(0, Step { confirmation, ..self.record_urls_step() });
        }
        let point_of_no_return = u32::try_from(steps.len()).unwrap_or(u32::MAX);
        steps.extend(open);
        steps.push(self.finish_step());
        steps.push(membership::verify_step(&self.restore.target, &[], &[], self.restore.token));
        Ok((steps, point_of_no_return))
    }

    pub fn changes_urls(&self) -> bool {
        self.members_after.iter().any(|member| !self.members_before.contains(member))
    }

    fn certificate_step(&self) -> Option<Step> {
        let lane = |restore: &MemberRestore<'_>| {
            self.certificates.get(&restore.member_host.member.name).map(|work| restore.lane(work.clone()))
        };
        let lanes: Vec<Lane> = self.restore.members.iter().filter_map(lane).collect();
        (!lanes.is_empty()).then(|| Step::new("certificate", "Issue certificates for the new URLs", lanes))
    }

    fn record_urls_step(&self) -> Step {
        let actions = vec![ClusterUpdate::members(self.members_after.clone())];
        let lane = Lane::new(self.restore.target.location(), ReversibleActions { actions, undo: Vec::new() });
        Step::new("record_urls", "Record the new URLs in the inventory", vec![lane])
    }

    /// A guard that fails if the cluster has regained quorum. A step can start or be retried days after planning, and
    /// members that came back in the meantime must lose no data.
    fn still_no_quorum_guard(&self) -> Action {
        let members = self.members_before.iter().map(MemberTarget::from).collect();
        let cluster = ClusterTarget { members, ..self.restore.target.clone() };
        let otherwise = "the cluster has regained quorum, so no recovery is needed and no data is lost. Roll back this \
         operation, then repair or replace the members that are still down";
        self.no_quorum_guard(&cluster, otherwise)
    }

    fn no_quorum_guard(&self, cluster: &ClusterTarget, otherwise: &str) -> Action {
        let off = self.unfenced.iter().map(|task| task.member.clone()).collect();
        let condition = Condition::NoQuorum { cluster: cluster.clone(), off };
        Effect::Guard { condition, otherwise: otherwise.into() }.into()
    }

    /// The lost hosts can return, accept writes and fail again while the recovery waits for its confirmation. A user
    /// gives up those writes by skipping this step, so the next step checks for quorum again.
    fn newer_data_step(&self, excluded: &ClusterTarget) -> Option<Step> {
        let members = self.unfenced.iter().map(|task| task.member.clone()).collect();
        let otherwise = "an excluded host responded during the recovery, and can have writes that the recovered cluster \
             lacks. To keep them, start the host and roll back this operation. Retry reads its data again. Skip this \
             step to open the cluster without those writes";
        let condition = Condition::NoNewerData { members, source: self.source_log.clone() };
        let guard = Effect::Guard { condition, otherwise: otherwise.into() };

        let actions = vec![self.old_quorum_guard(excluded), guard.into()];
        let lane = Lane::new(self.restore.target.location(), ReversibleActions { actions, undo: Vec::new() });
        let step = Step::new("newer_data", "Verify that no excluded host has returned with newer data", vec![lane]);
        (!self.unfenced.is_empty()).then_some(Step { skippable: true, ..step })
    }

    /// The members that are not part of the recovered cluster. The included members already respond as the new cluster.
    fn excluded_target(&self) -> ClusterTarget {
        let is_included =
            |member: &ClusterMemberRecord| self.members_after.iter().any(|included| included.name == member.name);
        let excluded = self.members_before.iter().filter(|member| !is_included(member));
        ClusterTarget { members: excluded.map(MemberTarget::from).collect(), ..self.restore.target.clone() }
    }

    /// A step that verifies, after the user's confirmation, that the excluded members have not regained quorum. If they
    /// have, their data is the newest, and a rollback lets the included members rejoin them.
    fn verify_excluded_step(&self, excluded: &ClusterTarget) -> Step {
        let work = ReversibleActions { actions: vec![self.old_quorum_guard(excluded)], undo: Vec::new() };
        let title = "Verify that the excluded members have no quorum";
        Step::new("alone", title, vec![Lane::new(self.restore.target.location(), work)])
    }

    fn old_quorum_guard(&self, excluded: &ClusterTarget) -> Action {
        let otherwise = "the excluded members are back and have quorum with all committed data. Roll back this operation to \
         avoid data loss";
        self.no_quorum_guard(excluded, otherwise)
    }

    /// Removes the excluded members from the inventory and schedules their fencing. Checks for quorum again, because a
    /// console crash or a cancellation can delay this step.
    fn fence_step(&self, excluded: &ClusterTarget) -> Step {
        let otherwise = "the excluded members are back and have quorum with all committed data. Choose Finish manually, then \
         replace the recovered members";
        let record = ClusterUpdate::members(self.members_after.clone());
        let tasks = self.unfenced.iter().cloned().map(Effect::CreateHostTask);
        let actions =
            [self.no_quorum_guard(excluded, otherwise), record].into_iter().chain(tasks.map(Action::from)).collect();
        let title = "Drop the excluded members and schedule their fencing";
        Step::new(
            "fence",
            title,
            vec![Lane::new(self.restore.target.location(), ReversibleActions { actions, undo: Vec::new() })],
        )
    }

    /// The other hosts get the database that the source host has restored. Only that file is final: a temporary etcd that
    /// runs again after a reboot can give another result, for example if a lease expires.
    fn prepare_steps(&self) -> Result<Vec<Step>, String> {
        let (host, temp_etcd) = match &self.source {
            DataSource::Vault { snapshot, has_checksum } => {
                return Ok(vec![self.restore.prepare_step(snapshot, *has_checksum)]);
            }
            DataSource::DatabaseAndWal { host, temp_etcd } => (host, Some(&**temp_etcd)),
            DataSource::Database { host } => (host, None),
        };
        // A check fails if the source cannot take part, and the plan is still shown.
        let Ok(source) = self.member_restore(host) else { return Ok(Vec::new()) };

        let work = rescue::restore_own_data(&source.spec, temp_etcd, processing_timeout_seconds(self.source_bytes))?;
        let name = &source.member_host.member.name;
        let title = match temp_etcd {
            Some(_) => format!("Replay a copy of {name}'s data with a temporary etcd, and restore the result"),
            None => format!("Restore a copy of {name}'s database next to the existing data"),
        };
        let mut steps = vec![Step::new("prepare", title, vec![source.lane(work)])];

        let others = self.restore.members.iter().filter(|restore| restore.member_host.host.id != *host);
        let lanes: Vec<Lane> = others.map(|restore| self.distribution_lane(source, restore)).collect();
        let title = "Copy the restored database to the other hosts and restore it next to the existing data";
        steps.extend((!lanes.is_empty()).then(|| Step::new("distribute", title, lanes)));
        Ok(steps.into_iter().map(|step| step.with_role(StepRole::Prepare)).collect())
    }

    fn distribution_lane(&self, source: &MemberRestore<'_>, restore: &MemberRestore<'_>) -> Lane {
        // The source's database already has the bumped revision.
        let spec = RestoreSpec { bump: None, ..restore.spec.clone() };
        let copy = SnapshotWork::CopyFromHost {
            from: source.member_host.host.id.clone(),
            from_name: source.member_host.host.name.clone(),
            source: source.spec.prepared_database_path(),
            path: spec.database_path(),
            deadline_seconds: transfer_timeout_seconds(self.source_bytes),
            adds_checksum: true,
        };
        let seconds = processing_timeout_seconds(self.source_bytes);
        let work = spec.prepare_with_transfer(vec![Effect::Snapshot(copy).into()], seconds, true);
        Lane { unless: Some(spec.is_prepared()), ..restore.lane(work) }
    }

    fn member_restore(&self, host: &HostId) -> Result<&MemberRestore<'_>, String> {
        self.restore
            .members
            .iter()
            .find(|restore| restore.member_host.host.id == *host)
            .ok_or_else(|| "member not found".into())
    }

    fn finish_step(&self) -> Step {
        let snapshot = match &self.source {
            DataSource::Vault { snapshot, .. } => Some(snapshot),
            _ => None,
        };
        let mut step = self.restore.finish_step(snapshot, true);
        if let DataSource::DatabaseAndWal { host, .. } | DataSource::Database { host } = &self.source
            && let Ok(source) = self.member_restore(host)
            && let location = LaneLocation::for_host(&source.member_host.host)
            && let Some(lane) = step.lanes.iter_mut().find(|lane| lane.location == location)
        {
            lane.actions.extend(rescue::clean_up(&source.spec));
        }
        step.lanes.extend(self.excluded.iter().map(|member| member.lane(member.retire(self.restore.token))));
        step
    }
}

impl ExcludedMember<'_> {
    fn service(&self) -> Service {
        service::of(&self.member.layout)
    }

    fn lane(&self, work: ReversibleActions) -> Lane {
        Lane { diagnose: vec![self.service().log_tail_command()], ..Lane::new(LaneLocation::for_host(self.host), work) }
    }

    /// Stops the member and verifies that it has stopped, so that old data is never served alongside the recovered
    /// cluster.
    fn stop(&self) -> Vec<Action> {
        self.service().stop_and_verify(
            &self.member.data_dir,
            ports(self.member),
            service::STOP_TIMEOUT_WITHOUT_QUORUM_SECONDS,
        )
    }

    /// Moves the data aside, disables the unit, and replaces its block with a fence.
    fn retire(&self, token: &str) -> ReversibleActions {
        let retirement =
            Retirement { service: self.service(), data_dir: &self.member.data_dir, wal_dir: self.wal_dir, token }
                .actions_with_fence();
        retirement.then(ReversibleActions { actions: self.service().unblock(), undo: Vec::new() })
    }
}
