//! Says what a restore does to Kubernetes, whose API server keeps serving its cache if the revision goes back. Patroni
//! needs no check, because it reads all its keys again when its watch breaks.

use super::inspect::MemberHost;
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::membership::connected_api_servers;
use futures::future::join_all;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::names::split_url;
use quorate_domain::operations::OperationParams;
use quorate_domain::operations::acceptance::NO_BUMP;
use quorate_domain::operations::restore::RevisionBump;
use quorate_domain::plural::join_with_and;
use std::collections::BTreeSet;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const RESTART_API_SERVERS: &str = "Afterwards, restart every API server, and then";

impl Plan {
    /// Whether the revision goes back under API servers that keep running. Those beside static pods stop with etcd.
    pub fn leaves_api_servers_stale(&self, record: &ClusterRecord) -> bool {
        let bump = match self.params() {
            Some(OperationParams::RestoreInPlace(params)) => params.bump,
            Some(OperationParams::RescueCluster(params)) => params.bump,
            Some(OperationParams::ReturnFromRestore(_)) => RevisionBump::Disabled,
            _ => return false,
        };
        let asks_for_restart = self.warning_texts().iter().any(|text| text.contains(RESTART_API_SERVERS));
        let has_static_pods = record.members.iter().any(|member| member.layout.is_static_pod());
        bump == RevisionBump::Disabled && (!has_static_pods || asks_for_restart)
    }
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// `advice` says how to avoid a restore without a revision bump.
    pub(crate) async fn protect_kubernetes(
        &self,
        plan: &mut Plan,
        record: &ClusterRecord,
        member_hosts: &[MemberHost],
        bump: RevisionBump,
        advice: &str,
    ) {
        let has_static_pods = record.members.iter().any(|member| member.layout.is_static_pod());
        if !has_static_pods && self.applications(&record.id).await.kubernetes.is_empty() {
            return;
        }
        let is_bumped = bump != RevisionBump::Disabled;
        let message = "without a revision bump, kube-apiserver serves stale data until it restarts";
        plan.checks.extend((!is_bumped).then(|| NO_BUMP.failure("", message, advice)));

        // A host that is known to be down must not delay a recovery.
        let reachable = member_hosts.iter().filter(|member_host| member_host.inspection.is_ok());
        let reads: Vec<_> = reachable.map(|it| tokio::time::timeout(TIMEOUT, self.api_servers_of(it))).collect();
        let servers: BTreeSet<String> = join_all(reads).await.into_iter().flatten().flatten().flatten().collect();
        if !has_static_pods || !servers.is_empty() {
            plan.warnings.push(api_server_warning(&Vec::from_iter(servers), is_bumped));
        }
    }

    /// The addresses of the API servers that are connected to a member, and do not stop with it.
    async fn api_servers_of(&self, member_host: &MemberHost) -> Option<Vec<String>> {
        let MemberHost { member, host, .. } = member_host;
        let (_, port) = split_url(&member.client_url).ok()?;
        let connection = self.connect(&host.id, &host.name).await.ok()?;

        let mut servers = Vec::new();
        for address in connected_api_servers(&connection, port).await.ok()? {
            if !address.is_loopback() {
                servers.push(address.to_string());
            } else if !member.layout.is_static_pod() {
                servers.push(host.address.clone());
            }
        }
        Some(servers)
    }
}

fn api_server_warning(addresses: &[String], is_bumped: bool) -> Warning {
    let servers = match addresses {
        [] => "Kubernetes uses this cluster, but the console sees no connected kube-apiserver".to_owned(),
        _ => format!("kube-apiserver is connected from {}", join_with_and(addresses)),
    };
    let action = if is_bumped {
        "API servers can keep running, because the revision bump makes them reload. Afterwards, restart"
    } else {
        RESTART_API_SERVERS
    };
    Warning::Cost(format!("{servers}. {action} kube-controller-manager, kube-scheduler and the kubelets."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_servers_are_named_and_must_restart_only_without_a_bump() {
        let text = |is_bumped| format!("{:?}", api_server_warning(&["10.0.0.8".into(), "10.0.0.9".into()], is_bumped));
        assert!(text(true).contains("from 10.0.0.8 and 10.0.0.9. API servers can keep running"), "{}", text(true));
        assert!(text(false).contains("restart every API server"), "{}", text(false));
    }
}
