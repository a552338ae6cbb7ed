//! Matches member URLs to registered hosts. Loopback and wildcard addresses identify no host.

use quorate_domain::clusters::is_local_url;
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::{is_loopback, split_url};
use std::collections::BTreeSet;

/// The host names and addresses of `hosts`, in lowercase.
pub(crate) fn known_addresses(hosts: &[HostSummary]) -> BTreeSet<String> {
    let facts = hosts.iter().filter_map(|host| host.facts.as_ref());
    let reported = facts.flat_map(|facts| facts.addresses.iter().chain([&facts.hostname]));
    reported.chain(hosts.iter().map(|host| &host.address)).map(|address| address.to_ascii_lowercase()).collect()
}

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
