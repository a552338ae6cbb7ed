//! The clients of a cluster whose migration to TLS waits for its confirmation.

use crate::error::PlanError;
use crate::planner::Planner;
use crate::planner::addresses::known_addresses;
use crate::shared::membership::{PlanningContext, inspect_connections};
use futures::future::join_all;
use quorate_domain::clusters::patroni::PatroniNode;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::clients::ClientSurvey;
use quorate_domain::{ClusterId, Timestamp};
use quorate_rules::clusters::patroni::placement::{process_age, resembles_host};
use quorate_rules::operations::clients::{ClientConnection, Traffic, before_closing_http};
use tokio::time::Instant;

#[quorate_macros::boxed_futures]
impl Planner {
    /// Checks which clients have moved to HTTPS since the migration began at `started_at`. Changes nothing.
    pub async fn tls_clients(
        &self,
        cluster: &ClusterId,
        started_at: Timestamp,
        now: Timestamp,
    ) -> Result<ClientSurvey, PlanError> {
        let began = Instant::now();
        let context = PlanningContext::inspect(self, cluster).await?;
        let connections = inspect_connections(self, &context, true).await;

        let mut gaps = connections.gaps;
        let patroni = self.patroni_clusters(cluster).await.unwrap_or_else(|_| {
            gaps.push("Patroni's nodes are unknown, because no member returns their keys.".into());
            Vec::new()
        });

        let nodes: Vec<PatroniNode> = patroni.iter().flat_map(|cluster| cluster.nodes.clone()).collect();
        let mut hosts = self.hosts.all_hosts().await?;
        let registered = known_addresses(&hosts);
        hosts.retain(|host| may_run_a_node(host, &nodes, &connections.all));

        let operation_age = now.since(started_at) / 1000 + began.elapsed().as_secs();
        let reads: Vec<_> = hosts.iter().map(|host| self.look_up_patroni(host, &nodes)).collect();
        let lookups = join_all(reads).await;
        let has_restarted = |node: &PatroniNode| Some(process_age(node, &lookups, &registered)? < operation_age);

        let clients = before_closing_http(&connections.all, &patroni, has_restarted);
        Ok(ClientSurvey { clients, gaps, patroni, checked_at: now })
    }
}

/// A node can advertise a DNS name that the console does not know as the host's, so Patroni's traffic counts too.
fn may_run_a_node(host: &HostSummary, nodes: &[PatroniNode], connections: &[ClientConnection]) -> bool {
    nodes.iter().any(|node| resembles_host(node, host))
        || connections
            .iter()
            .any(|connection| connection.traffic == Traffic::PlainPatroni && connection.host == host.name)
}
