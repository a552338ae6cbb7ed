//! The clients of a cluster whose migration to TLS waits for its confirmation.

use crate::error::PlanError;
use crate::planner::Planner;
use crate::shared::membership::{PlanningContext, inspect_connections};
use quorate_domain::operations::clients::ClientSurvey;
use quorate_domain::{ClusterId, Timestamp};
use quorate_rules::clusters::patroni::leases::NodeLeases;
use quorate_rules::operations::clients::before_closing_http;

#[quorate_macros::boxed_futures]
impl Planner {
    /// Checks which clients have moved to HTTPS since the migration began at `started_at`. Changes nothing.
    pub async fn tls_clients(
        &self,
        cluster: &ClusterId,
        leases: &NodeLeases,
        started_at: Timestamp,
        now: Timestamp,
    ) -> Result<ClientSurvey, PlanError> {
        let context = PlanningContext::inspect(self, cluster).await?;
        let connections = inspect_connections(self, &context, true).await;

        let mut gaps = connections.gaps;
        let patroni = self.patroni_clusters(cluster).await.unwrap_or_else(|_| {
            gaps.push("Patroni's nodes are unknown, because no member returns their keys.".into());
            Vec::new()
        });
        let clients = before_closing_http(&connections.all, &patroni, leases, started_at);
        Ok(ClientSurvey { clients, gaps, patroni, checked_at: now })
    }
}
