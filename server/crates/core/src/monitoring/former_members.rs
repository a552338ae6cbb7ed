//! Probes the endpoints of former members. Clients often still list them, and a playbook can start a new cluster there.

use super::Monitoring;
use crate::error::CoreError;
use futures::future::join_all;
use quorate_domain::clusters::{ClusterRecord, ClusterView};
use quorate_domain::monitoring::findings::FormerEndpoint;
use quorate_domain::names::split_url;
use quorate_operations::plan::effect::MemberTarget;
use quorate_operations::planner::former_members::members_in_plans;
use std::time::Duration;
use tokio::time::timeout;

/// How long the endpoint of a removed member is probed.
const PROBE_AFTER_REMOVAL_MILLIS: i64 = 30 * 86_400_000;
const PROBE_INTERVAL_MILLIS: u64 = 60_000;
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[quorate_macros::boxed_futures]
impl Monitoring {
    /// The endpoints of the cluster's former members. A result in `previous` is reused for one minute.
    pub(super) async fn former_endpoints(
        &self,
        record: &ClusterRecord,
        view: &ClusterView,
        previous: &[FormerEndpoint],
    ) -> Result<Vec<FormerEndpoint>, CoreError> {
        let plans =
            self.store.member_removal_plans(&record.id, self.now().plus_millis(-PROBE_AFTER_REMOVAL_MILLIS)).await?;
        let mut probes = Vec::new();
        for member in members_in_plans(&plans) {
            let Some(id) = &member.host else { continue };
            let Some(host) = self.store.host(id).await? else { continue };
            let port = |url: &str| split_url(url).ok().map(|(_, port)| port);
            let is_reused = self.store.clusters_on_host(id).await?.iter().any(|cluster| {
                let mut on_host = cluster.members.iter().filter(|other| other.host == member.host);
                cluster.id == record.id || on_host.any(|other| port(&other.client_url) == port(&member.client_url))
            });
            // An unfenced host has a finding of its own.
            let is_free = !is_reused && host.operation.is_none() && !view.unfenced.contains(&host.name);
            if is_free && !self.is_url_used_by_any_member(&member)? {
                probes.push(Box::pin(self.probe_endpoint(record, member, host.name, previous)));
            }
        }
        join_all(probes).await.into_iter().collect()
    }

    /// Whether a member of any cluster has one of these URLs. The inventory does not know the host of every member.
    fn is_url_used_by_any_member(&self, former: &MemberTarget) -> Result<bool, CoreError> {
        let views = self.live()?.views();
        let mut members = views.iter().flat_map(|view| &view.members);
        Ok(members.any(|m| m.client_urls.contains(&former.client_url) || m.peer_urls.contains(&former.peer_url)))
    }

    async fn probe_endpoint(
        &self,
        record: &ClusterRecord,
        member: MemberTarget,
        host_name: String,
        previous: &[FormerEndpoint],
    ) -> Result<FormerEndpoint, CoreError> {
        let probed_at = self.now();
        let last = previous.iter().find(|last| last.client_url == member.client_url);
        if let Some(last) = last.filter(|last| probed_at.since(last.probed_at) < PROBE_INTERVAL_MILLIS) {
            return Ok(last.clone());
        }
        let planner = self.operations.engine()?.planner();
        let serves_etcd = match timeout(PROBE_TIMEOUT, planner.serves_etcd(record, &member)).await {
            Ok(Ok(serves_etcd)) => serves_etcd,
            // Most former hosts are silent for good, which is no finding. But silence does not end one.
            _ => last.is_some_and(|last| last.serves_etcd),
        };
        Ok(FormerEndpoint { host_name, client_url: member.client_url, serves_etcd, probed_at })
    }
}
