//! Cluster health conditions and the test write. Every request goes to one member and has a deadline.

use super::StepExecutor;
use crate::error::{CallError, OperationError};
use crate::plan::effect::{ClusterTarget, LaneLocation, MemberTarget};
use crate::planner::observe::Observation;
use quorate_domain::problem::with_subject;
use quorate_etcd::{EtcdError, MemberClient};
use std::collections::BTreeSet;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(5);
/// The timeout of the leader check. It is short, because the check runs during an outage and affects only the outage's
/// length.
const LEADER_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

#[quorate_macros::boxed_futures]
impl StepExecutor {
    /// Checks that exactly the planned members are in the cluster and have started, and that all except `down` follow
    /// the same leader.
    pub async fn check_members_agree(&self, cluster: &ClusterTarget, down: &[String]) -> Result<(), CallError> {
        Ok(check_membership(cluster, down, &self.planner.observe(cluster).await?)?)
    }

    /// Checks whether `member` is the leader. Queries only that member, because the others may already be stopping.
    pub(super) async fn check_leader(&self, cluster: &ClusterTarget, member: &MemberTarget) -> Result<(), CallError> {
        let client = self.planner.client(cluster, member).await?;
        let reply = client.status(LEADER_CHECK_TIMEOUT).await?;
        if reply.status.leader == Some(reply.member_id) {
            Ok(())
        } else {
            Err(format!("{} is not the leader", member.name).into())
        }
    }

    pub(super) async fn run_canary(
        &self,
        location: &LaneLocation,
        cluster: &ClusterTarget,
        key: &str,
    ) -> Result<(), OperationError> {
        let value = self.task.operation.as_str().as_bytes();
        let to_error = |verb: &str, member: &str, error: &EtcdError| {
            let message = format!("{member}: {verb} the test key failed: {error}");
            if error.is_transient() {
                OperationError::MemberDown(message.into())
            } else {
                OperationError::Verify(message)
            }
        };
        let first = self.member_client(cluster, 0).await?;
        let name = &cluster.members[0].name;
        first.canary_put(key.as_bytes(), value, DEADLINE).await.map_err(|e| to_error("writing", name, &e))?;
        let reads = cluster.members.iter().enumerate().map(|(index, member)| async move {
            let client = self.member_client(cluster, index).await?;
            let read = client.canary_get(key.as_bytes(), DEADLINE).await;
            let read = read.map_err(|e| to_error("reading", &member.name, &e))?;
            if read.as_deref() != Some(value) {
                return Err(OperationError::Verify(format!(
                    "{}: reading the test key did not return the written value",
                    member.name
                )));
            }
            self.print(location, format!("{}: linearizable read of the test key succeeded", member.name));
            Ok(())
        });
        futures::future::try_join_all(Vec::from_iter(reads)).await?;

        first.canary_delete(key.as_bytes(), DEADLINE).await.map_err(|e| to_error("deleting", name, &e))?;
        Ok(())
    }

    pub(super) async fn member_client(
        &self,
        cluster: &ClusterTarget,
        index: usize,
    ) -> Result<MemberClient, OperationError> {
        let member = &cluster.members[index];
        let client = self.planner.client(cluster, member).await;
        client.map_err(|reason| OperationError::MemberDown(CallError::context(&member.name, reason)))
    }
}

fn check_membership(cluster: &ClusterTarget, down: &[String], observation: &Observation) -> Result<(), String> {
    for planned in &cluster.members {
        let Some(listed) = observation.list.members.iter().find(|m| m.peer_urls.contains(&planned.peer_url)) else {
            return Err(format!("{} is not in the cluster", planned.name));
        };
        if listed.name.is_empty() {
            return Err(format!("{} has not started", planned.name));
        }
        let state = observation.roster.members.iter().find(|m| m.id == listed.id);
        if !down.contains(&planned.name) && !state.is_some_and(|m| m.healthy) {
            let reason = observation.errors.get(&listed.id).map_or("not following the leader yet", String::as_str);
            return Err(with_subject(&planned.name, reason));
        }
    }
    let planned: BTreeSet<&String> = cluster.members.iter().map(|m| &m.peer_url).collect();
    let unexpected = observation.list.members.iter().filter(|m| !m.peer_urls.iter().any(|url| planned.contains(url)));
    let unexpected: Vec<String> = unexpected.map(|m| format!("{} ({})", m.name, m.peer_urls.join(", "))).collect();
    if unexpected.is_empty() {
        Ok(())
    } else {
        Err(format!("unexpected members in the cluster: {}", unexpected.join(", ")))
    }
}
