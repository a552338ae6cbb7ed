//! Tests for hosts that have new IP addresses.

use super::*;
use crate::plan::config::MemberConfig;
use quorate_rules::operations::relocation::HostNetwork;
use serde_json::json;

/// Plans the recovery of three running members whose hosts moved from 10.77.0.1N to 10.77.0.11N.
fn plan_with_urls(urls: &serde_json::Value) -> Result<Plan, PlanError> {
    let (record, mut report) = survivor_report(3, 3);
    for (n, member_host) in (1..=3u8).zip(&mut report.member_hosts) {
        let config = MemberConfig::from_yaml(&format!(
            "name: 'lab{n}'\ndata-dir: '/var/lib/etcd'\nlisten-peer-urls: 'http://10.77.0.1{n}:2380'\n\
             listen-client-urls: 'http://10.77.0.1{n}:2379'\n"
        ));
        member_host.inspection = Ok(HostInspection { config, ..inspection(n) });
        let addresses = vec![std::net::IpAddr::from([10, 77, 0, 110 + n])];
        report.networks.insert(host(n).id, HostNetwork { addresses, ssh: None });
    }
    let params = json!({"cluster": record.id, "urls": urls, "bump": {"by": "not"}, "token": "20261125-ab12cd34"});
    let mut params: RescueParams = serde_json::from_value(params)?;
    let relocation = relocation::relocate(&record, &mut params, &mut report)?;
    let inputs = SourceInputs { snapshot: None, release: None, auth: None };
    build_plan(&record, &params, &best_source(&report).expect("a source"), &report, &inputs, &relocation)
}

#[test]
fn members_move_to_the_new_addresses_of_their_hosts() {
    let plan = plan_with_urls(&json!([])).expect("a plan");
    assert!(plan.can_start(), "{:?}", plan.checks);
    assert!(to_json(step(&plan, "prepare")).contains("lab1=http://10.77.0.111:2380,lab2=http://10.77.0.112:2380"));
    assert!(step(&plan, "record_urls").confirmation.is_some());
    let position = keys(&plan).iter().position(|key| *key == "record_urls");
    assert_eq!(position.and_then(|index| u32::try_from(index).ok()), plan.point_of_no_return);
    assert!(plan.notes.last().is_some_and(|note| note.starts_with("New client endpoints: http://10.77.0.111:2379,")));
    assert_eq!(plan_with_urls(&plan.params["urls"]).expect("a plan").digest(), plan.digest());
}

#[test]
fn new_peer_url_must_be_unique_keep_its_scheme_and_use_an_address_of_the_members_host() {
    let request = |member: &str, url: &str| plan_with_urls(&json!([{"member": member, "peer_url": url}]));
    assert!(request("lab1", "http://10.77.0.111:2390").expect("a plan").can_start());
    assert!(!request("lab1", "http://10.77.0.200:2380").expect("a plan").can_start(), "not on the host");
    assert!(request("lab1", "https://10.77.0.111:2380").is_err(), "another scheme");
    assert!(request("lab1", "http://10.77.0.112:2380").is_err(), "the URL of lab2");
    assert!(request("lab9", "http://10.77.0.111:2380").is_err(), "not a member");
}
