//! What is stopped on a host that is back, and what is left to a person.

use super::*;
use crate::kinds::install_cluster::tests::host;
use quorate_domain::{ClusterId, HostTaskId, OperationId};

const CONF: &str = "name: 'lab3'\ndata-dir: '/var/lib/etcd'\ninitial-advertise-peer-urls: 'http://10.77.0.13:2380'\n";

fn task() -> HostTask {
    HostTask {
        id: HostTaskId::from_random([3; 10]),
        host: host(3).id,
        cluster: ClusterId::from_random([9; 10]),
        token: "20261125-ab12cd34".into(),
        left_by: OperationId::from_random([1; 10]),
        ..quorate_domain::fixtures::host_task()
    }
}

fn seen(conf: Option<&str>, data: bool) -> Result<Found, String> {
    let (config, own_tokens) = (conf.map(MemberConfig::of_yaml), Vec::new());
    Ok(Found { config, data, serving: false, held: false, own_tokens })
}

fn plan_of(found: &Result<Found, String>, listed: &Listed) -> Plan {
    let params = FinishRemovalParams { task: task().id };
    compose(&params, &task(), found, listed)
}

fn compose(params: &FinishRemovalParams, task: &HostTask, found: &Result<Found, String>, listed: &Listed) -> Plan {
    super::compose(params, task, HostPart::from(task), &host(3), found, listed).expect("a plan")
}

/// The host of the third of three is back.
pub(crate) fn sample_plan() -> Plan {
    plan_of(&seen(Some(CONF), true), &Listed::No)
}

#[test]
fn the_removed_member_is_stopped_and_its_data_kept_and_the_cluster_is_not_claimed() {
    let plan = sample_plan();
    assert!(plan.checks.iter().all(|c| c.verdict == Verdict::Pass), "{:?}", plan.checks);
    assert_eq!((plan.cluster, plan.cluster_name.as_str(), plan.confirm), (None, "", None));
    assert_eq!(plan.hosts, [host(3).id]);
    let done = serde_json::to_string(&plan.steps[0].lanes[0].actions).expect("json");
    assert!(done.contains("disable") && done.contains("aside-20261125-ab12cd34"), "{done}");
    assert!(!done.contains("\"rm\""), "{done}");
    assert!(matches!(&plan.steps[0].lanes[0].actions[0].effect, Effect::Guard { .. }));
    assert!(matches!(&plan.steps[1].lanes[0].actions[0].effect, Effect::CloseHostTask(part) if part.member == "lab3"));
}

#[test]
fn what_may_be_somebody_elses_is_left_to_a_person() {
    let other_name = CONF.replace("lab3", "db1");
    let other_url = CONF.replace("10.77.0.13", "10.77.0.99");
    let other_dir = CONF.replace("/var/lib/etcd", "/srv/etcd");
    for conf in [&other_name, &other_url, &other_dir] {
        assert!(!plan_of(&seen(Some(conf), true), &Listed::No).startable(), "{conf}");
    }
    assert!(!plan_of(&seen(None, true), &Listed::No).startable(), "data of nobody knows whom");
    assert!(plan_of(&seen(None, false), &Listed::No).startable(), "a host that was set up anew");
    assert!(!plan_of(&Err("no route to the host".into()), &Listed::No).startable());
    let mut serving = seen(Some(CONF), true).expect("seen");
    serving.serving = true;
    assert!(!plan_of(&Ok(serving), &Listed::No).startable(), "whoever serves was not removed");
    let found = seen(Some(&format!("{CONF}initial-cluster-token: 'new'\n")), true);
    let (params, of) =
        (FinishRemovalParams { task: task().id }, |token: &str| HostTask { cluster_token: token.into(), ..task() });
    let plan = |token| compose(&params, &of(token), &found, &Listed::No);
    assert!(plan("new").startable() && !plan("old").startable(), "a new cluster from the same file");
}

#[test]
fn after_a_rescue_the_old_etcd_is_stopped_even_where_it_serves_and_nobody_elses_is() {
    let fence = HostTask { rescued: true, cluster_token: "old".into(), ..task() };
    let params = FinishRemovalParams { task: task().id };
    let plan = |conf: &str, listed: &Listed| {
        let found = seen(Some(conf), true).map(|found| Found { serving: true, ..found });
        compose(&params, &fence, &found, listed)
    };
    let own = format!("{CONF}initial-cluster-token: 'old'\n");
    for listed in [Listed::No, Listed::Unknown("nobody answers".into())] {
        let plan = plan(&own, &listed);
        assert!(plan.checks.iter().all(|c| c.verdict == Verdict::Pass), "{:?}", plan.checks);
    }
    assert!(!plan(&own, &Listed::Again).startable(), "it was added again");
    assert!(!plan(&format!("{CONF}initial-cluster-token: 'new'\n"), &Listed::No).startable());
}

#[test]
fn a_fence_knows_the_tokens_that_the_cluster_had_before_and_nobody_elses() {
    let fence = HostTask { rescued: true, cluster_token: "second".into(), ..task() };
    let params = FinishRemovalParams { task: task().id };
    let plan = |token: &str| {
        let found = seen(Some(&format!("{CONF}initial-cluster-token: '{token}'\n")), true);
        let found = found.map(|found| Found { own_tokens: vec!["first".into()], ..found });
        compose(&params, &fence, &found, &Listed::No)
    };
    assert!(plan("second").startable() && plan("first").startable(), "of an earlier rescue of this cluster");
    assert!(!plan("another").startable(), "a cluster that somebody made anew there");
}

#[test]
fn what_held_the_removed_etcd_goes_with_it() {
    let plan = |held| plan_of(&seen(Some(CONF), true).map(|found| Found { held, ..found }), &Listed::No);
    let lifts = |plan: &Plan| serde_json::to_string(&plan.steps[0]).expect("json").contains("quorate-hold");
    assert!(lifts(&plan(true)) && !lifts(&plan(false)));
}

#[test]
fn a_member_that_is_back_in_its_cluster_is_left_running() {
    let found = || seen(Some(CONF), true);
    assert!(!plan_of(&found(), &Listed::Again).startable());
    assert!(!plan_of(&found(), &Listed::Unknown("no quorum".into())).startable());
    let unmanaged = plan_of(&found(), &Listed::Unmanaged);
    assert!(unmanaged.startable() && unmanaged.checks.iter().any(|c| c.verdict == Verdict::Warn));
}
