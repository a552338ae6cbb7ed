//! Deletes the chosen leftovers. The parameters only select from a new listing, so they cannot name any other file.
//! No step needs etcd or free space on a host.

use crate::error::PlanError;
use crate::plan::effect::{Action, Condition, Effect, LaneLocation};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning};
use crate::planner::Planner;
use crate::shared::leftovers::delete_commands;
use crate::shared::provision::login;
use futures::future::join_all;
use quorate_domain::HostId;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::cleanup::{CleanUpParams, Leftover, LeftoverKind, Leftovers, host_of_item};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::plural::{format_bytes, pluralize};
use std::collections::BTreeSet;

const DESELECT_ADVICE: &str = "List the leftovers again, and leave this item out";

pub(super) async fn plan(planner: &Planner, mut params: CleanUpParams) -> Result<Plan, PlanError> {
    params.items.sort();
    params.items.dedup();
    if params.items.is_empty() {
        return Err(PlanError::field("items", "Select at least one item"));
    }

    let named: BTreeSet<HostId> = params.items.iter().filter_map(|id| host_of_item(id)).collect();
    let mut hosts = planner.hosts.all_hosts().await?;
    hosts.retain(|host| named.contains(&host.id));

    let found = planner.hosts.leftovers(planner, &hosts).await?;
    let clusters = planner.clusters.all_clusters().await?;

    // If the paths are unknown, the listing has blocked the member data.
    let lookups: Vec<_> = hosts.iter().map(|host| planner.paths_opened_at_start(host)).collect();
    let opened: Vec<_> = join_all(lookups).await.into_iter().map(Result::unwrap_or_default).collect();
    build_plan(&params, &found, (&hosts, &opened), clusters)
}

fn build_plan(
    params: &CleanUpParams,
    found: &Leftovers,
    (hosts, opened): (&[HostSummary], &[BTreeSet<String>]),
    mut clusters: Vec<ClusterRecord>,
) -> Result<Plan, PlanError> {
    let (mut items, mut checks) = (Vec::new(), Vec::new());
    for id in &params.items {
        match select(found, id) {
            Ok(item) => items.push(item),
            Err((subject, reason)) => {
                checks.push(Check::new(CheckKind::Item, subject, Verdict::Fail, reason, DESELECT_ADVICE))
            }
        }
    }
    for item in &items {
        let message = format!("{}, {}: {}", item.kind.label(), format_bytes(item.bytes.0), item.paths.join(", "));
        checks.push(Check::new(CheckKind::Item, item.location.as_str(), Verdict::Pass, message, ""));
    }

    // Claiming the clusters keeps reverts out, and applies their two-person rules and maintenance windows.
    // A plan without items keeps the requested cluster, so that its admin may read the failed checks.
    clusters.retain(|record| {
        items.iter().any(|item| item.cluster.as_ref() == Some(&record.id))
            || (items.is_empty() && params.cluster.as_ref() == Some(&record.id))
    });
    clusters.sort_by_key(|record| params.cluster.as_ref() != Some(&record.id));
    let name = clusters.first().map_or("delete", |record| record.name.as_str());

    let bytes = format_bytes(items.iter().map(|item| item.bytes.0).sum());
    let title = format!("Clean up {} ({bytes})", pluralize(items.len() as u64, "item"));
    let consequences: BTreeSet<String> = items.iter().filter_map(|item| item.consequence.clone()).collect();
    let plan = Plan {
        other_clusters: clusters.iter().skip(1).map(|record| record.id.clone()).collect(),
        // Any operation on a host can use its caches.
        hosts: items.iter().filter(|item| item.operation.is_none()).filter_map(|item| item.host.clone()).collect(),
        steps: steps(&items, hosts, opened),
        checks,
        warnings: consequences.into_iter().map(Warning::Declared).collect(),
        point_of_no_return: Some(0),
        confirm: items.iter().any(|item| item.kind.contains_keys() || item.consequence.is_some()).then(|| name.into()),
        logins: hosts.iter().map(login).collect(),
        ..Plan::new(OperationKind::CleanUp, title, serde_json::to_value(params)?)
    };
    Ok(match clusters.first() {
        Some(record) => plan.for_cluster(record),
        None => plan,
    })
}

/// Returns the item, or its location and the reason why it cannot be deleted.
fn select<'a>(found: &'a Leftovers, id: &str) -> Result<&'a Leftover, (&'a str, String)> {
    if let Some(item) = found.items.iter().find(|item| item.id == id) {
        return match &item.blocked {
            Some(reason) => Err((item.location.as_str(), format!("{}: {reason}", item.paths.join(", ")))),
            None => Ok(item),
        };
    }

    let host = host_of_item(id);
    Err(match found.unchecked.iter().find(|unchecked| Some(&unchecked.host) == host.as_ref()) {
        Some(unchecked) => (unchecked.name.as_str(), unchecked.problem.clone()),
        None => ("", format!("{id} no longer exists, or was not created by the console")),
    })
}

fn steps(items: &[&Leftover], hosts: &[HostSummary], opened: &[BTreeSet<String>]) -> Vec<Step> {
    let lane = |location: LaneLocation, actions: Vec<Action>| {
        (!actions.is_empty()).then(|| Lane::new(location, ReversibleActions { actions, undo: Vec::new() }))
    };
    let host_lane = |(host, opened): (&HostSummary, &BTreeSet<String>)| {
        let own = items.iter().filter(|item| item.host.as_ref() == Some(&host.id));
        let data = own.clone().filter(|item| item.kind == LeftoverKind::MemberData).flat_map(|item| item.paths.clone());
        let guard = unused_guard(data.collect());

        let paths: Vec<&str> = own.flat_map(|item| &item.paths).map(String::as_str).collect();
        let deletions = delete_commands(&paths, opened).into_iter().map(Action::from);
        lane(LaneLocation::for_host(host), guard.into_iter().chain(deletions).collect())
    };

    let stored = items.iter().filter(|item| item.host.is_none());
    let stored = stored.map(|item| Effect::DeleteStored { name: item.paths.concat(), snapshot: item.snapshot.clone() });
    let console_lane = lane(LaneLocation::Console, stored.map(Action::from).collect());

    let steps = [
        Step::new("hosts", "Delete the files on the hosts", hosts.iter().zip(opened).filter_map(host_lane).collect()),
        Step::new("storage", "Delete the files in backup storage and on the console", Vec::from_iter(console_lane)),
    ];
    steps.into_iter().filter(|step| !step.lanes.is_empty()).map(|step| Step { skippable: true, ..step }).collect()
}

/// The step can run long after the review, for example after a retry.
fn unused_guard(paths: Vec<String>) -> Option<Action> {
    let otherwise = "old data may be in use, so nothing was deleted on this host. Skip this step".to_owned();
    (!paths.is_empty()).then(|| Effect::Guard { condition: Condition::Unused { paths }, otherwise }.into())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use quorate_domain::{Timestamp, fixtures};
    use quorate_rules::operations::cleanup::Records;

    fn plan_for(ids: &[&str]) -> Plan {
        let (host, cluster) = (fixtures::host(), fixtures::cluster_record());
        let release = Records::default().release_item("etcd-v3.5.1-ab.tar.gz", 1, Timestamp(0)).expect("an item");
        let data = Leftover {
            id: "data".into(),
            kind: LeftoverKind::MemberData,
            cluster: Some(cluster.id.clone()),
            host: Some(host.id.clone()),
            paths: vec!["/data/aside-tok".into()],
            consequence: Some("No revert.".into()),
            ..release.clone()
        };
        let needed = Leftover { id: "needed".into(), blocked: Some("Needed.".into()), ..data.clone() };

        let items = vec![Leftover { id: "release".into(), ..release }, data, needed];
        let params = CleanUpParams { cluster: None, items: ids.iter().map(|id| (*id).to_owned()).collect() };
        build_plan(&params, &Leftovers { items, unchecked: Vec::new() }, (&[host], &[BTreeSet::new()]), vec![cluster])
            .expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(&["data", "release"])
    }

    #[test]
    fn deleting_member_data_claims_its_cluster_and_needs_a_confirmation() {
        let (data, release) = (sample_plan(), plan_for(&["release"]));
        assert!(data.can_start() && data.cluster.is_some() && data.confirm.is_some());
        assert_eq!(data.warning_texts(), ["No revert."]);
        assert!(matches!(data.effects().next(), Some(Effect::Guard { condition: Condition::Unused { .. }, .. })));
        assert!(release.can_start() && release.cluster.is_none() && release.confirm.is_none());
    }

    #[test]
    fn blocked_and_unlisted_items_fail_the_plan_and_get_no_command() {
        for id in ["needed", "::/data/member"] {
            let plan = plan_for(&[id]);
            assert!(!plan.can_start() && plan.steps.is_empty(), "{id}");
        }
    }
}
