use super::*;
use crate::kinds::{maintain_host, reboot_hosts};
use crate::shared::membership::sample;
use quorate_domain::clusters::patroni::{PatroniNode, PatroniScope};
use quorate_rules::clusters::patroni::placement::HostLookup;
use serde_json::{from_value, json};

fn inspection(size: u8, down: &[u8], accepted: &[RebootRisk]) -> MaintenanceInspection {
    let context = sample::context(size, down);
    let inspected = |summary| MaintenanceHost {
        summary,
        boot_id: "1f".into(),
        replicates: true,
        is_database_host: false,
        patroni: Vec::new(),
    };
    let hosts = context.members.iter().filter_map(|member| member.host.clone()).map(inspected).collect();
    MaintenanceInspection {
        clusters: vec![context],
        hosts,
        checks: Vec::new(),
        accepted: accepted.to_vec(),
        wait_seconds: 1800,
    }
}

fn with_primary_on_lab2(mut inspection: MaintenanceInspection) -> MaintenanceInspection {
    let scope = PatroniScope { leader: Some("pg2".into()), ..crate::shared::patroni::sample_scope() };
    let node = |(index, state): (usize, &str)| PatroniNode {
        name: format!("pg{}", index + 1),
        version: "4.0.6".parse().ok(),
        addresses: vec![inspection.hosts[index].summary.address.clone()],
        state: state.into(),
        ..Default::default()
    };
    let nodes = [(0, "streaming"), (1, "running"), (2, "running")].map(node);
    let lookup =
        |host: &MaintenanceHost| HostLookup { own: [host.summary.address.clone()].into(), ..Default::default() };
    let lookups: Vec<_> = inspection.hosts.iter().map(lookup).collect();

    let cluster = patroni::PatroniCluster { etcd: inspection.clusters[0].target(), scope, nodes: nodes.into() };
    inspection.add_patroni(&cluster, &lookups, &Default::default());
    inspection
}

fn reboot_plan(inspection: &MaintenanceInspection) -> Plan {
    let params = json!({"cluster": inspection.clusters[0].record.id, "accept": inspection.accepted});
    reboot_hosts::build_plan(inspection, &from_value(params).expect("parameters")).expect("a plan")
}

pub(crate) fn sample_reboot_plan() -> Plan {
    reboot_plan(&with_primary_on_lab2(inspection(3, &[], &[RebootRisk::Replica])))
}

pub(crate) fn sample_lock_plan() -> Plan {
    let mut inspection = inspection(3, &[], &[]);
    inspection.hosts.truncate(1);
    let params = json!({"cluster": inspection.clusters[0].record.id, "host": inspection.hosts[0].summary.id});
    maintain_host::build_plan(&inspection, &from_value(params).expect("parameters")).expect("a plan")
}

fn order(plan: &Plan) -> String {
    Vec::from_iter(
        plan.steps
            .iter()
            .map(|step| step.key.as_str())
            .filter(|key| !key.starts_with("prepare") && !key.starts_with("compare")),
    )
    .join(" ")
}

#[test]
fn leader_follows_the_others_and_a_patroni_primary_comes_last() {
    assert_eq!(order(&reboot_plan(&inspection(3, &[], &[]))), "reboot_lab2 reboot_lab3 reboot_lab1 verify");

    let plan = sample_reboot_plan();
    assert_eq!(order(&plan), "reboot_lab3 reboot_lab1 switchover_lab2 reboot_lab2 verify");
    let warnings = plan.checks.iter().filter(|check| check.verdict == Verdict::Warn);
    let warnings: Vec<_> = warnings.map(|check| format!("{} {}", check.name, check.subject)).collect();
    assert_eq!(warnings, ["failsafe_mode pg", "replica lab3", "failover lab2"]);

    let accepted = reboot_plan(&with_primary_on_lab2(inspection(3, &[], &[RebootRisk::Failover])));
    assert_eq!(order(&accepted), "reboot_lab3 reboot_lab1 reboot_lab2 verify");
    assert!(!accepted.can_start(), "pg3 does not stream");
}

#[test]
fn only_an_unavoidable_outage_can_be_accepted() {
    for size in [1, 2] {
        assert!(!reboot_plan(&inspection(size, &[], &[])).can_start());
        let accepted = reboot_plan(&inspection(size, &[], &[RebootRisk::Outage]));
        assert!(accepted.can_start() && accepted.confirm.is_some());
    }
    assert!(!reboot_plan(&inspection(3, &[3], &RebootRisk::ALL)).can_start());
    assert!(reboot_plan(&inspection(5, &[3], &[])).can_start());
}

#[test]
fn members_on_one_host_go_down_together() {
    for (size, down, can_start) in [(3, &[][..], false), (5, &[], true), (5, &[5], false)] {
        let mut inspection = inspection(size, down, &[]);
        inspection.clusters[0].members[2].inspection.host = inspection.clusters[0].members[1].host.clone();
        inspection.hosts.remove(2);
        assert_eq!(reboot_plan(&inspection).can_start(), can_start, "{size} {down:?}");
    }
}

#[test]
fn host_without_a_member_reboots_only_if_it_has_a_patroni_node() {
    let mut inspection = inspection(3, &[], &[RebootRisk::Replica]);
    inspection.clusters[0].members[1].inspection.host = None;
    inspection.hosts[1].summary.clusters.clear();

    assert!(!reboot_plan(&inspection).can_start());
    assert!(reboot_plan(&with_primary_on_lab2(inspection)).can_start());
}

#[test]
fn each_host_is_compared_before_the_next_and_only_that_step_can_be_skipped() {
    for (plan, host) in [(sample_reboot_plan(), "lab3"), (sample_lock_plan(), "lab1")] {
        assert!(
            plan.steps[0].lanes[0].actions.iter().any(|action| matches!(action.effect, Effect::RecordBaseline { .. }))
        );
        assert_eq!(plan.steps[2].key, format!("compare_{host}"));
        assert!(plan.steps[..3].iter().map(|step| step.skippable).eq([false, false, true]));
    }
}
