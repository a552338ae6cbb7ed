//! Checks that a member's new addresses are available on its host, and reachable from the other members and the
//! console. Read-only. A port that the member itself uses counts as free, because the member restarts.

use crate::plan::effect::MemberRef;
use crate::plan::steps::ReversibleActions;
use crate::planner::Planner;
use crate::shared::membership::{ClusterMember, PlanningContext, connected_clients, is_voter};
use crate::shared::provision::check_client_port;
use futures::future::join_all;
use quorate_domain::hosts::{DEFAULT_DATA_DIR, HostFacts};
use quorate_domain::names::split_url;
use quorate_domain::operations::acceptance::STRANDED_CLIENTS;
use quorate_domain::operations::membership::UpdateUrlsParams;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::preflight;
use quorate_remote::{facts, firewall, ports};
use std::net::IpAddr;

#[derive(Default)]
pub(super) struct UrlPreflight {
    pub checks: Vec<Check>,
    pub client_warnings: Vec<String>,
    /// Replaces certificates that lack a new address.
    pub certificates: ReversibleActions,
}

impl UrlPreflight {
    /// Runs the checks. Returns no checks for an unreachable host, which the configuration check reports.
    pub(super) async fn run(
        planner: &Planner,
        context: &PlanningContext,
        member: &ClusterMember,
        params: &UpdateUrlsParams,
    ) -> Self {
        let (Some(host), Some(connection)) = (&member.host, &member.connection) else { return Self::default() };
        let member_ref = member.member_ref();
        let data_dir = member.record.as_ref().map_or(DEFAULT_DATA_DIR, |record| record.data_dir.as_str());
        let new_addresses: Vec<(String, u16)> =
            [&params.peer_url, &params.client_url].into_iter().filter_map(|url| split_url(url).ok()).collect();
        let new_ports: Vec<u16> = new_addresses.iter().map(|(_, port)| *port).collect();
        let mut result = Self::default();
        match facts::gather(connection, data_dir, &new_ports, planner.environment.now()).await {
            Ok(facts) => result.checks.extend(address_checks(&facts, &member_ref, params)),
            Err(error) => {
                let advice = "Fix the connection on the host's page, then review the plan again";
                result.checks.push(Check::new(
                    CheckKind::Contact,
                    &member_ref.name,
                    Verdict::Fail,
                    error.to_string(),
                    advice,
                ));
            }
        }
        if member_ref.peer_url != params.peer_url
            && let Ok(to) = split_url(&params.peer_url)
        {
            let others: Vec<&ClusterMember> =
                context.members.iter().filter(|other| other.listed.id != params.member).collect();
            let checks = join_all(others.iter().map(|other| peer_port_check(other, &member_ref.name, &to))).await;
            for check in checks.into_iter().flatten() {
                result.checks.push(firewall::add_open_port_advice(check, Some(connection.as_ref()), &to.0, to.1).await);
            }
        }
        if member_ref.client_url != params.client_url
            && let Ok((address, port)) = split_url(&params.client_url)
        {
            let connection_mode = context.record.reach;
            result.checks.push(check_client_port(connection_mode, host, connection, (address.as_str(), port)).await);
            let clients = connected_clients(context, &[member]).await;
            if clients.are_connected && is_voter(member) && context.voter_count() == 1 {
                let message = "clients are connected to the URL that changes, and the cluster has no other endpoint";
                result.checks.push(STRANDED_CLIENTS.failure(member.name(), message, "Stop the clients first"));
            }
            result.client_warnings = clients.warnings;
        }
        match super::certificate::reissue(planner, member, params).await {
            Ok(certificates) => result.certificates = certificates,
            Err(check) => result.checks.push(check),
        }
        result
    }
}

async fn peer_port_check(from: &ClusterMember, name: &str, to: &(String, u16)) -> Option<Check> {
    let connection = from.connection.as_ref()?;
    let results = match ports::probe(connection, std::slice::from_ref(to)).await {
        Ok(results) => results,
        Err(error) => {
            return Some(Check::undecided(CheckKind::PeerPort, from.name(), "the new peer port", error));
        }
    };
    Some(preflight::port_check(&from.name(), name, to.1, results.first().copied()?))
}

/// Checks that the host has the new addresses, and that the ports are free or used by this member.
fn address_checks(facts: &HostFacts, member_ref: &MemberRef, params: &UpdateUrlsParams) -> Vec<Check> {
    let current: Vec<(String, u16)> =
        [&member_ref.peer_url, &member_ref.client_url].into_iter().filter_map(|url| split_url(url).ok()).collect();
    let mut checks = Vec::new();
    for (current_url, url) in [(&member_ref.peer_url, &params.peer_url), (&member_ref.client_url, &params.client_url)] {
        let Ok((address, port)) = split_url(url) else { continue };
        if current_url == url {
            continue;
        }
        let port_in_use = facts.ports_in_use.iter().find(|p| p.port == port);
        let (verdict, message) = match port_in_use {
            _ if current.iter().any(|(_, current)| *current == port) => {
                (Verdict::Pass, "in use by this member".to_owned())
            }
            None => (Verdict::Pass, "free".into()),
            Some(p) => (Verdict::Fail, format!("in use by {}", p.process.as_deref().unwrap_or("another process"))),
        };
        let advice = "Stop the process that uses the port, or choose another port";
        checks.push(Check::port(port, &member_ref.name, verdict, message, advice));
        if let Ok(ip) = address.parse::<IpAddr>()
            && !current.iter().any(|(current, _)| *current == address)
        {
            let is_assigned = facts.addresses.iter().any(|current| current.parse::<IpAddr>() == Ok(ip));
            let verdict = if is_assigned { Verdict::Pass } else { Verdict::Fail };
            let message = match is_assigned {
                true => format!("{address} is assigned to the host"),
                false => format!("{address} is not assigned to the host, which has: {}", facts.addresses.join(", ")),
            };
            let advice = "etcd can listen only on local addresses. Assign this address to the host first, or choose \
                 another address";
            checks.push(Check::new(CheckKind::Address, &member_ref.name, verdict, message, advice));
        }
    }
    checks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::install_cluster::tests::{facts, host};
    use quorate_domain::hosts::PortInUse;
    use quorate_domain::{ClusterId, MemberId};

    fn verdicts(peer_url: &str, client_url: &str) -> Vec<(String, bool)> {
        let mut facts = facts(&host(2));
        let used = |port, process: &str| PortInUse { port, process: Some(process.into()) };
        facts.ports_in_use = vec![used(2380, "etcd"), used(2379, "etcd"), used(9000, "minio")];
        let member_ref = MemberRef {
            name: "lab2".into(),
            id: Some(MemberId(2)),
            peer_url: "http://10.77.0.12:2380".into(),
            client_url: "http://10.77.0.12:2379".into(),
        };
        let mut params = UpdateUrlsParams {
            cluster: ClusterId::from_random([1; 10]),
            member: MemberId(2),
            peer_url: peer_url.into(),
            client_url: client_url.into(),
            token: String::new(),
        };
        params.fill_defaults(&member_ref.peer_url, &member_ref.client_url);
        let checks = address_checks(&facts, &member_ref, &params).into_iter();
        checks.map(|check| (check.name, check.verdict == Verdict::Pass)).collect()
    }

    #[test]
    fn url_checks_fail_for_a_port_used_by_another_process_or_a_non_local_address() {
        let result = |name: &str, passes: bool| (name.to_owned(), passes);
        assert_eq!(verdicts("", ""), []);
        assert_eq!(verdicts("http://10.77.0.12:2390", ""), [result("port_2390", true)]);
        assert_eq!(verdicts("http://10.77.0.12:9000", ""), [result("port_9000", false)]);
        let swapped = verdicts("http://10.77.0.12:2379", "http://10.77.0.12:2380");
        assert_eq!(swapped, [result("port_2379", true), result("port_2380", true)]);
        let foreign_address = verdicts("", "http://10.0.0.9:2379");
        assert_eq!(foreign_address, [result("port_2379", true), result("address", false)]);
        assert_eq!(verdicts("", "http://db2:2379"), [result("port_2379", true)], "a DNS name gets no address check");
    }
}
