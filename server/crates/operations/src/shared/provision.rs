//! Installs and configures etcd on hosts, for both a new cluster and a new member.
//!
//! `inspect`, `connectivity` and `release` only read. `lanes` builds the actions without I/O, with rollbacks that
//! restore every replaced file. The operation kind decides `initial-cluster` and the start order.

mod blueprint;
mod connectivity;
mod inspect;
mod lanes;
mod release;

pub(crate) use blueprint::{Blueprint, Directory};
pub(crate) use connectivity::{PeerEndpoint, check_client_port, peer_port_checks};
pub(crate) use inspect::{InspectedHost, ProvisionInspection, default_peer_address, gather, inspect_hosts, ownership};
pub(crate) use lanes::{Provision, ProvisionHost};
pub(crate) use release::{ArchiveTarget, ResolvedRelease, default_version, resolve, resolve_archives};

use crate::error::PlanError;
use crate::plan::Login;
use crate::planner::Planner;
use quorate_domain::HostId;
use quorate_domain::hosts::{Elevation, HostSummary, Trust};
use quorate_domain::operations::install::InstallMember;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

/// Loads the hosts of `members`, in the same order. An unregistered host is a validation error.
pub(crate) async fn load_hosts(planner: &Planner, members: &[InstallMember]) -> Result<Vec<HostSummary>, PlanError> {
    let mut hosts = Vec::new();
    for (i, member) in members.iter().enumerate() {
        let host = planner.hosts.host(&member.host).await?;
        let missing = || PlanError::field(format!("members.{i}.host"), format!("Host {} not found", member.host));
        hosts.push(host.ok_or_else(missing)?);
    }
    Ok(hosts)
}

pub(crate) fn fill_member_defaults(
    members: &mut [InstallMember],
    hosts: &[HostSummary],
    inspection: &ProvisionInspection,
) {
    for ((member, host), inspected) in members.iter_mut().zip(hosts).zip(&inspection.hosts) {
        if member.name.is_empty() {
            member.name.clone_from(&host.name);
        }
        if member.address.is_empty() {
            member.address = default_peer_address(host, inspected.facts.as_ref().ok());
        }
    }
}

/// Fails a check for each pair of hosts that share a host key. They are either one machine, where two members would
/// share files, or clones that cannot be told apart.
pub(crate) fn same_machine_checks(hosts: &[HostSummary]) -> Vec<Check> {
    let keys = |host: &HostSummary| match &host.trust {
        Trust::Trusted { keys, .. } => keys.iter().map(|key| key.public_key.clone()).collect(),
        _ => Vec::new(),
    };
    let mut checks = Vec::new();
    for (i, first) in hosts.iter().enumerate() {
        for other in hosts[i + 1..].iter().filter(|other| keys(other).iter().any(|key| keys(first).contains(key))) {
            let subject = format!("{} and {}", first.name, other.name);
            let advice = "If both hosts are the same machine, choose only one. If one is a clone, generate new SSH host \
             keys for it";
            checks.push(Check::new(
                CheckKind::DistinctHosts,
                subject,
                Verdict::Fail,
                "both hosts have the same host key",
                advice,
            ));
        }
    }
    checks
}

pub(crate) fn login(host: &HostSummary) -> (HostId, Login) {
    let login = Login {
        destination: format!("{}@{}", host.user, host.address),
        port: host.port,
        sudo: host.elevation != Elevation::Root,
        container: None,
    };
    (host.id.clone(), login)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::install_cluster::tests::host;
    use quorate_domain::hosts::HostKey;

    #[test]
    fn detects_one_machine_with_two_addresses_by_its_host_key() {
        let key = |text: &str| HostKey {
            algorithm: "ssh-ed25519".into(),
            fingerprint: String::new(),
            public_key: text.into(),
        };
        let host_with_key =
            |n: u8, text: &str| HostSummary { trust: Trust::Trusted { keys: vec![key(text)], ca: None }, ..host(n) };
        assert_eq!(same_machine_checks(&[host_with_key(1, "a"), host_with_key(2, "b"), host(3), host(4)]), []);
        let checks = same_machine_checks(&[host_with_key(1, "a"), host_with_key(2, "b"), host_with_key(3, "a")]);
        assert_eq!(checks.iter().map(|c| c.subject.as_str()).collect::<Vec<_>>(), ["lab1 and lab3"]);
        assert_eq!(checks[0].verdict, Verdict::Fail);
    }
}
