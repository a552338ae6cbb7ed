//! Reads the keys of a cluster that a restore or a quorum recovery keeps closed, so that a user can check them.

use super::client::KeyClient;
use crate::context::{init_component, require_started};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::operations::OperationState;
use quorate_domain::{ClusterId, OperationId, Problem, ProblemKind};
use quorate_operations::plan::effect::ClusterTarget;
use quorate_operations::{Planner, engine};
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

#[quorate_macros::boxed_futures]
impl Keys {
    pub(crate) fn set_planner(&self, planner: Planner) -> Result<(), CoreError> {
        init_component(&self.planner, planner)
    }

    /// The operation that waits to open the cluster, and the way to its members.
    async fn closed_cluster(&self, cluster: &ClusterId) -> Result<Option<(OperationId, ClusterTarget)>, CoreError> {
        let Some(id) = self.clusters.latest_view(cluster).ok().and_then(|view| view.operation.clone()) else {
            return Ok(None);
        };
        if self.store.operation_state(&id).await? != Some(OperationState::Waiting) {
            return Ok(None);
        }

        let plan = self.store.operation(&id).await?.and_then(|row| engine::parse_plan(&row).ok());
        Ok(plan.and_then(|plan| Some((id, plan.closed_cluster()?.clone()))))
    }

    /// `None` unless the cluster is closed. Its recorded URLs would then lead nowhere, or to excluded members.
    pub(super) async fn closed_key_client(&self, cluster: &ClusterId) -> Result<Option<KeyClient>, CoreError> {
        let Some((operation, target)) = self.closed_cluster(cluster).await? else { return Ok(None) };
        if let Some(client) = self.caches.clients.closed_client(cluster, &operation) {
            return Ok(Some(client));
        }

        let mut problems = Vec::new();
        for member in &target.members {
            let problem = match require_started(&self.planner)?.client(&target, member).await {
                Ok(client) => {
                    client.open_tunnel().await;
                    let Err(error) = client.status(PROBE_TIMEOUT).await else {
                        let client = KeyClient::new(client);
                        self.caches.clients.set_closed_client(cluster, operation, &client);
                        return Ok(Some(client));
                    };
                    error.to_string()
                }
                Err(error) => error.to_string(),
            };
            problems.push(format!("{}: {problem}", member.name));
        }
        let title = format!("No restored member of {} is reachable", target.name);
        Err(Problem::new(ProblemKind::Unreachable, title).with_detail(problems.join("; ")).into())
    }

    /// Marks the keys of a closed cluster for a caller that has no banner. Empty for an open cluster.
    pub async fn closed_note(&self, permit: &Permit<act::ViewKeys>) -> Result<String, CoreError> {
        let note =
            |(id, _)| format!("The cluster is closed to clients. These are the read-only keys of operation {id}.");
        Ok(self.closed_cluster(permit.cluster()?).await?.map(note).unwrap_or_default())
    }

    pub(super) async fn ensure_open(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        let Some((operation, target)) = self.closed_cluster(cluster).await? else { return Ok(()) };
        let title = format!("{} is closed to clients, so its keys are read-only", target.name);
        let detail = format!("Open it to clients or roll back operation {operation}.");
        Err(Problem::new(ProblemKind::Conflict, title).with_detail(detail).into())
    }

    /// The client for a change. A rollback would discard a change to a closed cluster.
    pub(super) async fn writable_key_client(&self, cluster: &ClusterId) -> Result<KeyClient, CoreError> {
        self.ensure_open(cluster).await?;
        self.key_client(cluster).await
    }
}
