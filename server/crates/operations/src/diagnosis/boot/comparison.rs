//! Records a member before its host goes down, and compares it with that record after the boot.

use super::TIMEOUT;
use crate::diagnosis::Symptoms;
use crate::error::{CallError, OperationError};
use crate::inspection::host::{HostInventory, Scope, Subject};
use crate::plan::effect::ClusterTarget;
use crate::planner::Planner;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::{ClusterId, OperationId};
use quorate_rules::monitoring::baseline::{Baseline, BootDifference, Moment};

#[quorate_macros::boxed_futures]
impl Planner {
    /// Runs [`crate::plan::effect::Effect::RecordBaseline`].
    pub(crate) async fn record_before_boot(
        &self,
        operation: &OperationId,
        cluster: &ClusterId,
        name: &str,
    ) -> Result<(), CallError> {
        let record = self.clusters.cluster(cluster).await?.ok_or("the cluster was removed")?;
        let mut alone = record.clone();
        alone.members.retain(|member| member.name == name);
        let inspected =
            self.inspect_members(&alone, &Symptoms::default()).await.pop().ok_or("the member was removed")?;

        let (member, config) = (&inspected.record, inspected.inspection.config());
        let inventory = self.read_state(member, Scope::of(member, config)).await?;
        let mut state = inventory.volumes()?;
        if inspected.is_sound() {
            self.record_healthy(&record, member, state.clone()).await?;
        }
        state.operation = Some(operation.clone());
        self.add_live_state(&mut state, &inventory, &record, member).await?;

        let known = self.clusters.baseline(member, Moment::BeforeBoot).await?.unwrap_or_default();
        Ok(self.clusters.set_baseline(member, Moment::BeforeBoot, &known.renewed(state)).await?)
    }

    /// Evaluates [`crate::plan::effect::HostState::Unchanged`]. The outer error ends the wait.
    pub(crate) async fn check_unchanged(
        &self,
        cluster: &ClusterId,
        name: &str,
    ) -> Result<Result<(), CallError>, OperationError> {
        let BootDifference { message, is_final } = match self.boot_difference(cluster, name).await {
            Ok(Some(difference)) => difference,
            other => return Ok(other.map(drop)),
        };

        let message =
            format!("{name} after the boot: {message}. Then retry, or skip this step if the change is intended");
        if is_final { Err(OperationError::Verify(message)) } else { Ok(Err(message.into())) }
    }

    async fn boot_difference(&self, cluster: &ClusterId, name: &str) -> Result<Option<BootDifference>, CallError> {
        let record = self.clusters.cluster(cluster).await?.ok_or("the cluster was removed")?;
        let Some(member) = record.members.iter().find(|member| member.name == name) else { return Ok(None) };
        let before = self.clusters.baseline(member, Moment::BeforeBoot).await?;
        let before =
            before.ok_or("the member has no record from before the boot. Check its host, then skip this step")?;

        let directories = before.volumes.iter().map(|volume| volume.directory.clone()).collect();
        let inventory = self.read_state(member, Scope { directories, ..Scope::of(member, None) }).await?;
        let mut state = inventory.volumes()?;
        // Without a boot, every change is the work of the lock's owner.
        if state.boot_id == before.boot_id {
            return Ok(None);
        }

        let is_leader = self.add_live_state(&mut state, &inventory, &record, member).await?;
        Ok(before.boot_difference(&state, is_leader))
    }

    async fn read_state(&self, member: &ClusterMemberRecord, scope: Scope) -> Result<HostInventory, CallError> {
        let host = self.connect(member.host.as_ref().ok_or("its host is not registered")?, &member.name).await?;
        HostInventory::read(&host, scope, &[Subject::VOLUMES, Subject::ACTIVE_RULES], TIMEOUT).await
    }

    /// Adds the firewall and, if the member responds, its revision and its links. Returns whether it is the leader.
    async fn add_live_state(
        &self,
        state: &mut Baseline,
        inventory: &HostInventory,
        record: &ClusterRecord,
        member: &ClusterMemberRecord,
    ) -> Result<bool, CallError> {
        state.client_access = inventory.client_access();

        let observation = self.observe(&ClusterTarget::from(record)).await?;
        let status_of = |name: &str| {
            let (id, _) = observation.targets.iter().find(|(_, target)| target.name == name)?;
            observation.statuses.get(id)
        };
        let Some(reply) = status_of(&member.name) else { return Ok(false) };
        let peers: Vec<&ClusterMemberRecord> =
            record.members.iter().filter(|peer| peer.name != member.name && status_of(&peer.name).is_some()).collect();

        state.revision = Some(reply.status.revision.0);
        state.link_faults = self.link_faults(member, &peers).await;
        Ok(reply.status.leader == Some(reply.member_id))
    }
}
