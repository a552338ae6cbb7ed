//! Matches member URLs to registered hosts. Loopback and wildcard addresses identify no host.

use super::PlanningContext;
use quorate_domain::clusters::is_local_url;
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::{is_loopback, split_url};

pub(crate) fn is_loopback_url(url: &str) -> bool {
    split_url(url).is_ok_and(|(host, _)| is_loopback(&host))
}

/// The names and addresses in `urls` that identify a machine.
pub(crate) fn addresses_of(urls: &[String]) -> Vec<String> {
    let mut addresses: Vec<String> =
        urls.iter().filter(|url| !is_local_url(url)).filter_map(|url| Some(split_url(url).ok()?.0)).collect();
    addresses.dedup();
    addresses
}

/// Whether `host` is registered under one of `addresses`, or last reported it as its own address or host name.
pub(crate) fn has_address(host: &HostSummary, addresses: &[String]) -> bool {
    let reported = host.facts.iter().flat_map(|facts| facts.addresses.iter().chain([&facts.hostname]));
    reported
        .chain([&host.address])
        .any(|host_address| addresses.iter().any(|address| address.eq_ignore_ascii_case(host_address)))
}

pub fn is_host_of(host: &HostSummary, urls: &[String]) -> bool {
    has_address(host, &addresses_of(urls))
}

/// The host that has the address of one of `urls`. Host names can repeat across sites, so if several hosts match, only
/// the registered addresses are compared.
pub(crate) fn host_of<'h>(hosts: &'h [HostSummary], urls: &[String]) -> Option<&'h HostSummary> {
    let addresses = addresses_of(urls);
    let mut matching = hosts.iter().filter(|host| has_address(host, &addresses));
    let only = matching.next().filter(|_| matching.next().is_none());
    only.or_else(|| hosts.iter().find(|host| addresses.contains(&host.address)))
}

/// Treats a host as free if its member is no longer in the cluster, as after `etcdctl member remove` or a removal that
/// was finished manually. Otherwise the host could never join again. The usual host checks still apply.
pub(super) fn free_host_if_member_removed(context: &PlanningContext, host: &mut HostSummary) {
    let has_member =
        context.members.iter().any(|member| member.host.as_ref().is_some_and(|member_host| member_host.id == host.id));
    let is_shared = host.clusters.len() > 1;
    if context.observation.is_ok() && !has_member && !is_shared && host.cluster.as_ref() == Some(&context.record.id) {
        host.cluster = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::sample;
    use quorate_domain::ClusterId;

    #[test]
    fn host_of_an_externally_removed_member_can_join_again() {
        let mut context = sample::context(3, &[]);
        let (cluster_id, host) = (context.record.id.clone(), context.members[2].host.clone().expect("a host"));
        let is_free = |context: &PlanningContext, cluster: &ClusterId| {
            let mut host = HostSummary { cluster: Some(cluster.clone()), ..host.clone() };
            free_host_if_member_removed(context, &mut host);
            host.cluster.is_none()
        };
        assert!(!is_free(&context, &cluster_id), "the host has a member");
        context.members.pop();
        assert!(is_free(&context, &cluster_id));
        assert!(!is_free(&context, &ClusterId::from_random([8; 10])), "the host belongs to another cluster");
        context.observation = Err("no quorum".into());
        assert!(!is_free(&context, &cluster_id), "no member list");
    }
}
