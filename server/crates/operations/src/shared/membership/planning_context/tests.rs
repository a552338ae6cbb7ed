//! Tests that a listed member is matched only to the host that it runs on.

use super::*;
use crate::shared::membership::sample;

#[test]
fn member_with_the_same_name_on_another_host_does_not_match_the_inventory_record() {
    let context = sample::context(3, &[]);
    let hosts: Vec<Option<HostSummary>> = context.members.iter().map(|member| member.host.clone()).collect();
    let third = &context.members[2].listed;
    let listed_at = |address: &str| ListedMember {
        peer_urls: vec![format!("http://{address}:2390")],
        client_urls: vec![format!("http://{address}:2379")],
        ..third.clone()
    };
    let find = |hosts: &[Option<HostSummary>], listed: &ListedMember| {
        find_record(&context.record, hosts, listed).map(|(record, host)| (record.name.clone(), host.is_some()))
    };
    let expected = Some(("lab3".to_owned(), true));
    assert_eq!(find(&hosts, third), expected);
    assert_eq!(find(&hosts, &listed_at("10.77.0.13")), expected, "it moved to another port");
    assert_eq!(find(&hosts, &listed_at("10.77.0.99")), None, "its old host is not touched for it");
    assert_eq!(find(&[None, None, None], &listed_at("10.77.0.99")), Some(("lab3".to_owned(), false)), "no host");
}

#[test]
fn externally_added_member_is_included_in_the_health_check() {
    let mut context = sample::context(3, &[]);
    context.members[2].record = None;
    assert_eq!(sample::names(&context.target()), ["lab1", "lab2", "lab3"]);
    assert_eq!(context.records_without(&[]).len(), 2, "the host's state is unknown");
    assert!(context.checks().iter().any(|check| check.message == "added outside the console: lab3"));
    context.members[2].listed.client_urls.clear();
    assert_eq!(sample::names(&context.target()), ["lab1", "lab2"]);
}
