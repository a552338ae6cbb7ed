//! Finds the Patroni nodes on the hosts that will go down, and checks them.

use super::inspect::{HostedNode, MaintenanceInspection};
use crate::error::PlanError;
use crate::plan::effect::ClusterTarget;
use crate::planner::Planner;
use crate::planner::addresses::known_addresses;
use futures::future::join_all;
use quorate_domain::clusters::patroni::{PatroniNode, PatroniScope};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_rules::clusters::patroni::placement::{HostLookup, Placement};
use quorate_rules::clusters::patroni::reboot;
use std::collections::BTreeSet;

pub(super) struct PatroniCluster {
    pub etcd: ClusterTarget,
    pub scope: PatroniScope,
    pub nodes: Vec<PatroniNode>,
}

#[quorate_macros::boxed_futures]
impl MaintenanceInspection {
    pub(super) async fn find_patroni(&mut self, planner: &Planner) -> Result<(), PlanError> {
        let clusters = self.read_patroni(planner).await;
        let nodes: Vec<PatroniNode> = clusters.iter().flat_map(|cluster| cluster.nodes.clone()).collect();

        // The plan has already failed for an unreachable host, and another attempt would only delay it.
        if self.hosts.iter().any(|host| host.boot_id.is_empty()) {
            return Ok(());
        }
        let lookups: Vec<_> = self.hosts.iter().map(|host| planner.look_up_patroni(&host.summary, &nodes)).collect();
        let lookups = join_all(lookups).await;
        let registered = known_addresses(&planner.hosts.all_hosts().await?);

        for cluster in &clusters {
            self.add_patroni(cluster, &lookups, &registered);
        }
        for (host, lookup) in self.hosts.iter().zip(&lookups) {
            if lookup.patroni_age.is_some()
                && nodes.iter().all(|node| lookup.place(node, &registered) != Placement::Here)
            {
                self.checks.push(reboot::unknown_process_check(&host.summary.name));
            }
        }
        Ok(())
    }

    async fn read_patroni(&mut self, planner: &Planner) -> Vec<PatroniCluster> {
        let mut found = Vec::new();
        for context in &self.clusters {
            if context.observation.is_err() {
                continue;
            }
            let etcd = context.target();
            let (verdict, reason, advice) = match planner.read_patroni(&etcd).await {
                Ok(Some(scopes)) => {
                    found.extend(scopes.into_iter().map(|(scope, nodes)| PatroniCluster {
                        etcd: etcd.clone(),
                        scope,
                        nodes,
                    }));
                    continue;
                }
                Ok(None) => {
                    (Verdict::Warn, "etcd refused the read".into(), "Make sure that the host runs no Patroni primary")
                }
                Err(error) => (Verdict::Fail, error.to_string(), "Try again"),
            };
            let message = format!("cannot look for Patroni: {reason}");
            self.checks.push(Check::new(CheckKind::Patroni, &etcd.name, verdict, message, advice));
        }
        found
    }

    /// `lookups` has one entry for each host.
    pub(super) fn add_patroni(
        &mut self,
        cluster: &PatroniCluster,
        lookups: &[HostLookup],
        registered: &BTreeSet<String>,
    ) {
        let PatroniCluster { etcd, scope, nodes } = cluster;
        self.checks.extend(reboot::failsafe_check(scope, nodes));
        for node in nodes {
            let placements: Vec<_> = lookups.iter().map(|lookup| lookup.place(node, registered)).collect();
            self.checks.extend(reboot::placement_check(scope, node, &placements));
        }

        for (host, lookup) in self.hosts.iter_mut().zip(lookups) {
            let hosted: Vec<_> =
                nodes.iter().filter(|node| lookup.place(node, registered) == Placement::Here).collect();
            host.is_database_host |= !hosted.is_empty() && etcd.name == self.clusters[0].record.name;
            let names: Vec<String> = hosted.iter().map(|node| node.name.clone()).collect();
            self.checks.extend(reboot::mode_checks(scope, nodes, &names, &host.summary.name, &self.accepted));

            for node in &hosted {
                match reboot::replica_check(scope, node, &host.summary.name, &self.accepted) {
                    Some(check) => self.checks.push(check),
                    None => host.patroni.push(HostedNode {
                        cluster: etcd.clone(),
                        scope: scope.clone(),
                        name: node.name.clone(),
                    }),
                }
            }
        }
    }
}
