//! Records the file systems under a healthy member's data, and notices when the member is without them.

use super::{HostResult, InspectedMember, REQUEST_TIMEOUT, Symptoms};
use crate::error::{CallError, PlanError};
use crate::inspection::Directories;
use crate::inspection::host::{HostInventory, Scope, Subject};
use crate::plan::effect::{ClusterTarget, LaneLocation, MemberTarget};
use crate::plan::service;
use crate::plan::{Plan, StepRole};
use crate::planner::Planner;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_remote::Host;
use quorate_rules::clusters::expected::VolumeChange;
use quorate_rules::monitoring::baseline::{Baseline, Moment};
use quorate_rules::monitoring::diagnosis::Data;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

impl InspectedMember {
    /// Whether the member runs, and would start again.
    pub(super) fn is_sound(&self) -> bool {
        self.diagnosis.is_up() && self.diagnosis.blockers().next().is_none()
    }

    pub(super) fn volume_change(&self) -> Option<&VolumeChange> {
        match &self.diagnosis.input.as_ref()?.inspection.data {
            Some(Data::OtherVolume(change)) => Some(change),
            _ => None,
        }
    }
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// `state` has the volumes of a member that [is sound](InspectedMember::is_sound).
    pub(super) async fn record_healthy(
        &self,
        record: &ClusterRecord,
        member: &ClusterMemberRecord,
        mut state: Baseline,
    ) -> Result<(), CallError> {
        // The response also proves that etcd was not stopped for an unmount since the inspection.
        state.revision = self.revision_of(record, member).await;
        let known = self.clusters.baseline(member, Moment::Healthy).await?;
        if let Some(known) = &known {
            state = known.followed_by(state);
        }
        if state.revision.is_some() && known.is_none_or(|known| known != state && known.absent_volume(&state).is_none())
        {
            self.clusters.set_baseline(member, Moment::Healthy, &state).await?;
        }
        Ok(())
    }

    async fn revision_of(&self, record: &ClusterRecord, member: &ClusterMemberRecord) -> Option<u64> {
        let client = self.client(&ClusterTarget::from(record), &MemberTarget::from(member)).await.ok()?;
        Some(client.status_without_quorum(REQUEST_TIMEOUT).await.ok()?.status.revision.0)
    }

    /// The recorded volume that `member` lacks. `running_in` is its cluster, if etcd runs.
    pub(crate) async fn absent_volume(
        &self,
        host: &Host,
        member: &ClusterMemberRecord,
        directories: &Directories,
        running_in: Option<&ClusterRecord>,
    ) -> Result<Option<VolumeChange>, CallError> {
        let known = self.clusters.baseline(member, Moment::Healthy).await?;
        let Some(known) = known.filter(Baseline::has_data_disk) else { return Ok(None) };

        let scope = Scope { directories: directories.to_vec(), ..Scope::default() };
        let mut state = HostInventory::read(host, scope, &[Subject::VOLUMES], TIMEOUT).await?.volumes()?;
        if let Some(record) = running_in.filter(|_| known.absent_volume(&state).is_some()) {
            state.revision = self.revision_of(record, member).await;
        }
        Ok(known.absent_volume(&state))
    }

    /// Inspects a member, and disregards the data that it finds on the wrong file system.
    pub(super) async fn inspect_with_volumes(
        &self,
        record: &ClusterRecord,
        member: &ClusterMemberRecord,
        down: bool,
    ) -> HostResult {
        let (host, mut inspection) = self.inspect_host(member, down).await?;
        if let Some(connection) = &host.connection {
            let running_in = inspection.running.is_some().then_some(record);
            let directories = Directories::of_or(host.config(), &member.data_dir);
            match self.absent_volume(connection, member, &directories, running_in).await {
                Ok(None) => {}
                Ok(Some(change)) => inspection.data = Some(Data::OtherVolume(change)),
                Err(error) => {
                    inspection.data = None;
                    inspection.unverified = Some(super::quotable(&format!("its data disk could not be read: {error}")));
                }
            }
        }
        Ok((host, inspection))
    }

    /// Keeps every plan from building a member under the mount point of a missing volume.
    pub(crate) async fn check_volumes(&self, plan: &mut Plan) -> Result<(), PlanError> {
        let Some(id) = &plan.cluster else { return Ok(()) };
        let Some(mut record) = self.clusters.cluster(id).await? else { return Ok(()) };
        for member in std::mem::take(&mut record.members) {
            if starts(plan, &member)
                && self.clusters.baseline(&member, Moment::Healthy).await?.is_some_and(|known| known.has_data_disk())
            {
                record.members.push(member);
            }
        }
        if record.members.is_empty() {
            return Ok(());
        }

        for member in self.inspect_members(&record, &Symptoms::default()).await {
            let Some(change) = member.volume_change() else { continue };
            let (verdict, advice) = match change.is_missing {
                true => (Verdict::Fail, change.cause().advice),
                false => (Verdict::Warn, "Continue only if this is the member's new disk".into()),
            };
            plan.checks.push(Check::new(CheckKind::Volume, &member.record.name, verdict, change.evidence(), advice));
        }
        Ok(())
    }
}

/// Whether `plan` starts `member`, or its replacement on the same host, which can have another unit.
fn starts(plan: &Plan, member: &ClusterMemberRecord) -> bool {
    let start = service::of(&member.layout).start().pop().map(|action| action.effect);
    plan.steps.iter().any(|step| {
        let starts_replacement =
            plan.kind() == Some(OperationKind::ReplaceMember) && step.role == Some(StepRole::Start);
        step.lanes.iter().any(|lane| {
            matches!(&lane.location, LaneLocation::Host { id, .. } if member.host.as_ref() == Some(id))
                && (starts_replacement || lane.actions.iter().any(|action| Some(&action.effect) == start.as_ref()))
        })
    })
}
