//! Records the file systems under a healthy member's data, and notices when the member is without them.

use super::{HostResult, InspectedMember, REQUEST_TIMEOUT, Symptoms};
use crate::config::MemberConfig;
use crate::context::Planner;
use crate::effect::{ClusterTarget, LaneLocation, MemberTarget};
use crate::error::{CallError, PlanError};
use crate::plan::{Plan, StepRole};
use crate::restoring::settings;
use crate::service;
use crate::turns::join_hosts;
use quorate_domain::clusters::baseline::{Baseline, Moment, Volume, VolumeChange};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ClusterView};
use quorate_domain::monitoring::diagnosis::Data;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, Verdict};
use quorate_remote::{Command, Host};
use std::time::Duration;

const SCRIPT: &str = include_str!("volumes.sh");
const TIMEOUT: Duration = Duration::from_secs(20);

/// The member's data and WAL directories, as paths on its host.
pub(super) fn directories(member: &ClusterMemberRecord, config: Option<&MemberConfig>) -> Vec<String> {
    match config.map(MemberConfig::outside_sandbox) {
        Some(config) => [settings::data_dir(&config)].into_iter().chain(settings::wal_dir(&config)).collect(),
        None => vec![member.data_dir.clone()],
    }
}

pub(super) async fn read(host: &Host, mut directories: Vec<String>) -> Result<Baseline, CallError> {
    directories.retain(|directory| directory.starts_with('/'));
    let output = host.run_ok(Command::script(SCRIPT, &[]).args(directories).root().deadline(TIMEOUT)).await?;
    let state = parse(&output.text());
    state.ok_or_else(|| "cannot identify the file system of the data directory".into())
}

fn parse(text: &str) -> Option<Baseline> {
    let volume = |line: &str| {
        let fields: [String; 6] = Vec::from_iter(line.split('\t').map(String::from)).try_into().ok()?;
        let [directory, mount_point, source, uuid, created, inner_path] = fields;
        Some(Volume { directory, mount_point, source, uuid, created, inner_path })
    };

    let mut lines = text.lines();
    let (installation, boot_id) = (lines.next()?.to_owned(), lines.next()?.to_owned());
    Some(Baseline { installation, boot_id, volumes: lines.map(volume).collect::<Option<_>>()?, ..Baseline::default() })
}

impl InspectedMember {
    pub(super) fn volume_change(&self) -> Option<&VolumeChange> {
        match &self.diagnosis.input.as_ref()?.inspection.data {
            Some(Data::OtherVolume(change)) => Some(change),
            _ => None,
        }
    }
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// Records the healthy members. During an operation, a member can run in a state that nobody has accepted yet.
    pub(super) async fn record_volumes(&self, record: &ClusterRecord, view: &ClusterView, members: &[InspectedMember]) {
        let mut updates = Vec::new();
        for member in members {
            let is_healthy = view.members.iter().any(|seen| seen.name == member.record.name && seen.is_healthy());
            if is_healthy && view.operation.is_none() {
                updates.push(self.record_healthy(record, member));
            }
        }

        for error in join_hosts(updates).await.into_iter().filter_map(Result::err) {
            tracing::warn!(cluster = record.name, %error, "cannot record a member's file systems");
        }
    }

    pub(super) async fn record_healthy(
        &self,
        record: &ClusterRecord,
        member: &InspectedMember,
    ) -> Result<(), CallError> {
        let is_sound = member.diagnosis.is_up() && member.diagnosis.blockers().next().is_none();
        let Some(host) = member.host.as_ref().filter(|_| is_sound) else { return Ok(()) };
        let Some(connection) = &host.connection else { return Ok(()) };

        let mut state = read(connection, directories(&member.record, host.config.as_ref())).await?;
        // The response also proves that etcd was not stopped for an unmount since the inspection.
        state.revision = self.revision_of(record, &member.record).await;
        let known = self.clusters.baseline(&member.record, Moment::Healthy).await?;
        if let Some(known) = &known {
            state = known.followed_by(state);
        }
        if state.revision.is_some() && known.is_none_or(|known| known != state && known.absent_volume(&state).is_none())
        {
            self.clusters.set_baseline(&member.record, Moment::Healthy, &state).await?;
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
        directories: Vec<String>,
        running_in: Option<&ClusterRecord>,
    ) -> Result<Option<VolumeChange>, CallError> {
        let known = self.clusters.baseline(member, Moment::Healthy).await?;
        let Some(known) = known.filter(Baseline::has_data_disk) else { return Ok(None) };

        let mut state = read(host, directories).await?;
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
            match self.absent_volume(connection, member, directories(member, host.config.as_ref()), running_in).await {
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
            plan.checks.push(Check::new("volume", &member.record.name, verdict, change.evidence(), advice));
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
