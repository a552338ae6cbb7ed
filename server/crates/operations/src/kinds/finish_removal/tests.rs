//! Tests which etcd installations are stopped and which are left to the user.

use super::*;
use crate::error::CallError;
use crate::kinds::install_cluster::tests::host;
use quorate_domain::{ClusterId, HostTaskId, OperationId};

const CONF: &str = "name: 'lab3'\ndata-dir: '/var/lib/etcd'\ninitial-advertise-peer-urls: 'http://10.77.0.13:2380'\n";

fn task() -> HostTask {
    HostTask {
        id: HostTaskId::from_random([3; 10]),
        host: host(3).id,
        cluster: ClusterId::from_random([9; 10]),
        token: "20261125-ab12cd34".into(),
        created_by_operation: OperationId::from_random([1; 10]),
        ..quorate_domain::fixtures::host_task()
    }
}

fn leftover_state(conf: Option<&str>, has_data: bool) -> Result<LeftoverInstallation, CallError> {
    let (config, earlier_tokens) = (conf.map(MemberConfig::from_yaml), Vec::new());
    Ok(LeftoverInstallation { config, has_data, serving: false, blocked: false, earlier_tokens })
}

fn plan_for(state: &Result<LeftoverInstallation, CallError>, membership: &MembershipStatus) -> Plan {
    let params = FinishRemovalParams { task: task().id };
    plan_for_task(&params, &task(), state, membership)
}

fn plan_for_task(
    params: &FinishRemovalParams,
    task: &HostTask,
    state: &Result<LeftoverInstallation, CallError>,
    membership: &MembershipStatus,
) -> Plan {
    super::build_plan(params, task, HostCleanup::from(task), &host(3), state, membership).expect("a plan")
}

pub(crate) fn sample_plan() -> Plan {
    plan_for(&leftover_state(Some(CONF), true), &MembershipStatus::NotMember)
}

#[test]
fn plan_disables_the_removed_member_and_keeps_its_data_without_locking_a_cluster() {
    let plan = sample_plan();
    assert!(plan.checks.iter().all(|c| c.verdict == Verdict::Pass), "{:?}", plan.checks);
    assert_eq!((plan.cluster, plan.cluster_name.as_str(), plan.confirm), (None, "", None));
    assert_eq!(plan.hosts, [host(3).id]);
    let json = serde_json::to_string(&plan.steps[0].lanes[0].actions).expect("json");
    assert!(json.contains("disable") && json.contains("aside-20261125-ab12cd34"), "{json}");
    assert!(!json.contains("\"rm\""), "{json}");
    assert!(matches!(&plan.steps[0].lanes[0].actions[0].effect, Effect::Guard { .. }));
    assert!(
        matches!(&plan.steps[1].lanes[0].actions[0].effect, Effect::CloseHostTask(cleanup) if cleanup.member == "lab3")
    );
}

#[test]
fn rejects_an_etcd_that_may_belong_to_another_cluster() {
    let other_name = CONF.replace("lab3", "db1");
    let other_url = CONF.replace("10.77.0.13", "10.77.0.99");
    let other_dir = CONF.replace("/var/lib/etcd", "/srv/etcd");
    for conf in [&other_name, &other_url, &other_dir] {
        assert!(!plan_for(&leftover_state(Some(conf), true), &MembershipStatus::NotMember).can_start(), "{conf}");
    }
    assert!(
        !plan_for(&leftover_state(None, true), &MembershipStatus::NotMember).can_start(),
        "data of an unknown member"
    );
    assert!(plan_for(&leftover_state(None, false), &MembershipStatus::NotMember).can_start(), "a reinstalled host");
    assert!(!plan_for(&Err("no route to the host".into()), &MembershipStatus::NotMember).can_start());
    let mut serving = leftover_state(Some(CONF), true).expect("a host state");
    serving.serving = true;
    assert!(!plan_for(&Ok(serving), &MembershipStatus::NotMember).can_start(), "a serving member was not removed");
    let state = leftover_state(Some(&format!("{CONF}initial-cluster-token: 'new'\n")), true);
    let (params, task_with_token) =
        (FinishRemovalParams { task: task().id }, |token: &str| HostTask { cluster_token: token.into(), ..task() });
    let plan = |token| plan_for_task(&params, &task_with_token(token), &state, &MembershipStatus::NotMember);
    assert!(plan("new").can_start() && !plan("old").can_start(), "the cluster token must match");
}

#[test]
fn fencing_stops_a_serving_etcd_only_if_it_is_the_excluded_member() {
    let fence = HostTask { fences_member: true, cluster_token: "old".into(), ..task() };
    let params = FinishRemovalParams { task: task().id };
    let plan = |conf: &str, membership: &MembershipStatus| {
        let state = leftover_state(Some(conf), true).map(|state| LeftoverInstallation { serving: true, ..state });
        plan_for_task(&params, &fence, &state, membership)
    };
    let own_conf = format!("{CONF}initial-cluster-token: 'old'\n");
    for membership in [MembershipStatus::NotMember, MembershipStatus::Unknown("nobody answers".into())] {
        let plan = plan(&own_conf, &membership);
        assert!(plan.checks.iter().all(|c| c.verdict == Verdict::Pass), "{:?}", plan.checks);
    }
    assert!(!plan(&own_conf, &MembershipStatus::Rejoined).can_start(), "the member has rejoined");
    assert!(!plan(&format!("{CONF}initial-cluster-token: 'new'\n"), &MembershipStatus::NotMember).can_start());
}

#[test]
fn fencing_requires_the_current_or_an_earlier_initial_cluster_token() {
    let fence = HostTask { fences_member: true, cluster_token: "second".into(), ..task() };
    let params = FinishRemovalParams { task: task().id };
    let plan = |token: &str| {
        let state = leftover_state(Some(&format!("{CONF}initial-cluster-token: '{token}'\n")), true);
        let state = state.map(|state| LeftoverInstallation { earlier_tokens: vec!["first".into()], ..state });
        plan_for_task(&params, &fence, &state, &MembershipStatus::NotMember)
    };
    assert!(plan("second").can_start() && plan("first").can_start(), "of an earlier rescue of this cluster");
    assert!(!plan("another").can_start(), "another cluster on the same host");
}

#[test]
fn plan_removes_the_drop_in_that_prevents_the_removed_member_from_starting() {
    let plan = |blocked| {
        plan_for(
            &leftover_state(Some(CONF), true).map(|state| LeftoverInstallation { blocked, ..state }),
            &MembershipStatus::NotMember,
        )
    };
    let removes_start_block =
        |plan: &Plan| serde_json::to_string(&plan.steps[0]).expect("json").contains("quorate-hold");
    assert!(removes_start_block(&plan(true)) && !removes_start_block(&plan(false)));
}

#[test]
fn only_a_member_that_a_recovery_excluded_is_fenced() {
    let params = FinishRemovalParams { task: task().id };
    for fences_member in [false, true] {
        let task = HostTask { fences_member, ..task() };
        let plan = plan_for_task(&params, &task, &leftover_state(Some(CONF), true), &MembershipStatus::NotMember);
        assert_eq!(serde_json::to_string(&plan.steps).expect("json").contains("quorate-fence.conf"), fences_member);
    }
}

#[test]
fn rejoined_member_is_left_running() {
    let state = || leftover_state(Some(CONF), true);
    assert!(!plan_for(&state(), &MembershipStatus::Rejoined).can_start());
    assert!(!plan_for(&state(), &MembershipStatus::Unknown("no quorum".into())).can_start());
    let unmanaged = plan_for(&state(), &MembershipStatus::ClusterNotManaged);
    assert!(unmanaged.can_start() && unmanaged.checks.iter().any(|c| c.verdict == Verdict::Warn));
}
