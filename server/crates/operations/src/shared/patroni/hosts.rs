//! Collects the evidence that places Patroni's nodes on hosts.

use crate::error::{CallError, PlanError};
use crate::plan::effect::ClusterTarget;
use crate::planner::Planner;
use crate::planner::addresses::known_addresses;
use crate::shared::membership;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use quorate_domain::ClusterId;
use quorate_domain::clusters::patroni::PatroniNode;
use quorate_domain::hosts::HostSummary;
use quorate_remote::Command;
use quorate_rules::clusters::patroni::placement::{HostLookup, Placement};
use quorate_rules::clusters::patroni::reboot::NodeSearch;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
const SEARCH_TIMEOUT: Duration = Duration::from_secs(15);
const PARALLEL_SEARCHES: usize = 64;

type Reply = (ClusterId, Vec<PatroniNode>);

#[quorate_macros::boxed_futures]
impl Planner {
    /// Searches `clusters` for the Patroni nodes that run on `host`.
    pub async fn search_patroni_nodes(
        &self,
        host: &HostSummary,
        clusters: &[ClusterId],
    ) -> Result<NodeSearch, PlanError> {
        let reads: Vec<_> = clusters.iter().map(|id| self.read_patroni_nodes(id)).collect();
        let replies = collect_replies(reads).await;
        let nodes: Vec<PatroniNode> = replies.iter().flat_map(|(_, nodes)| nodes.clone()).collect();
        let lookup = self.look_up_patroni(host, &nodes).await;
        let registered = known_addresses(&self.hosts.all_hosts().await?);

        let has = |nodes: &[PatroniNode], placement: Placement| {
            nodes.iter().any(|node| lookup.place(node, &registered) == placement)
        };
        let used = clusters
            .iter()
            .filter(|id| replies.iter().any(|(replied, nodes)| replied == *id && has(nodes, Placement::Here)));
        Ok(NodeSearch {
            clusters: used.cloned().collect(),
            runs_patroni: lookup.patroni_age.is_some(),
            has_silent_clusters: replies.len() < clusters.len(),
            has_unplaced_nodes: has(&nodes, Placement::Unknown),
        })
    }

    async fn read_patroni_nodes(&self, id: &ClusterId) -> Option<Reply> {
        let record = membership::load_record(self, id).await.ok()?;
        let scopes = self.read_patroni(&ClusterTarget::from(&record)).await.ok()?;
        Some((record.id, scopes.into_iter().flatten().flat_map(|(_, nodes)| nodes).collect()))
    }

    /// If the host does not respond, no name is resolved, and the nodes that depend on one stay unplaced.
    pub(crate) async fn look_up_patroni(&self, host: &HostSummary, nodes: &[PatroniNode]) -> HostLookup {
        let mut lookup = HostLookup { own: known_addresses(std::slice::from_ref(host)), ..HostLookup::default() };
        let output = self.run_patroni_lookup(host, nodes).await.unwrap_or_default();

        lookup.patroni_age = output.lines().filter_map(|line| line.strip_prefix("running=")?.parse::<u64>().ok()).max();
        for (name, address) in output.lines().filter_map(|line| line.split_once(' ')) {
            lookup.resolved.entry(name.to_owned()).or_default().insert(address.to_owned());
        }
        lookup
    }

    async fn run_patroni_lookup(&self, host: &HostSummary, nodes: &[PatroniNode]) -> Result<String, CallError> {
        let command = Command::script(include_str!("lookup.sh"), &dns_names(nodes));
        let connection = self.connect(&host.id, &host.name).await?;
        let output = connection.run(command.root().deadline(LOOKUP_TIMEOUT)).await?;
        Ok(output.text().into_owned())
    }
}

/// Returns the replies that arrive within the timeout.
fn collect_replies(reads: Vec<BoxFuture<'_, Option<Reply>>>) -> BoxFuture<'_, Vec<Reply>> {
    let replies = stream::iter(reads).buffer_unordered(PARALLEL_SEARCHES).filter_map(std::future::ready);
    replies.take_until(tokio::time::sleep(SEARCH_TIMEOUT)).collect::<Vec<Reply>>().boxed()
}

fn dns_names(nodes: &[PatroniNode]) -> Vec<&str> {
    let addresses: BTreeSet<&str> = nodes.iter().flat_map(|node| &node.addresses).map(String::as_str).collect();
    addresses.into_iter().filter(|address| address.parse::<IpAddr>().is_err()).collect()
}
