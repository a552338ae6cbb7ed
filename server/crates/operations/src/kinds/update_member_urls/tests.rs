use super::*;
use crate::shared::membership::sample;
use quorate_domain::MemberId;

/// Gives the members the configuration that an install writes.
fn with_install_config(mut context: PlanningContext) -> PlanningContext {
    let peers = membership::initial_cluster(&context, &[], &[]);
    for (n, member) in (1..).zip(&mut context.members) {
        let url = |port: u16| format!("http://10.77.0.1{n}:{port}");
        let conf = format!(
            "name: 'lab{n}'\ninitial-cluster-state: 'existing'\ninitial-cluster: '{peers}'\n\
             initial-advertise-peer-urls: '{peer}'\nadvertise-client-urls: '{client}'\n\
             listen-peer-urls: '{peer}'\nlisten-client-urls: '{client},http://localhost:2379'\n",
            peer = url(2380),
            client = url(2379),
        );
        member.inspection.config = member.config.clone().map(|_| MemberConfig::from_yaml(&conf));
    }
    context
}

/// The plan that gives member `n` these ports. A port of 0 stays unchanged.
fn plan_for(context: PlanningContext, n: u8, peer: u16, client: u16) -> Result<Plan, PlanError> {
    let context = with_install_config(context);
    let url = |port| if port == 0 { String::new() } else { format!("http://10.77.0.1{n}:{port}") };
    let mut params = UpdateUrlsParams {
        cluster: context.record.id.clone(),
        member: MemberId(n.into()),
        peer_url: url(peer),
        client_url: url(client),
        token: "20261125-ab12cd34".into(),
    };
    complete_params(&context, &mut params)?;
    build_plan(&context, &params, UrlPreflight::default())
}

pub(crate) fn sample_plan() -> Plan {
    plan_for(sample::context(3, &[]), 2, 2390, 2389).expect("a plan")
}

fn keys(plan: &Plan) -> Vec<&str> {
    plan.steps.iter().map(|s| s.key.as_str()).collect()
}

fn failed_check_names(plan: &Plan) -> Vec<&str> {
    plan.checks.iter().filter(|c| c.verdict == Verdict::Fail).map(|c| c.name.as_str()).collect()
}

fn json(actions: &[Action]) -> String {
    serde_json::to_string(actions).expect("json")
}

#[test]
fn updates_the_member_list_first_and_config_files_of_other_members_last() {
    let plan = sample_plan();
    assert!(plan.can_start() && plan.confirm.is_none(), "{:?}", plan.checks);
    let expected = ["update_peer_url", "write_urls", "restart_lab2", "record", "other_configurations", "verify"];
    assert_eq!(keys(&plan), expected);
    let leader = plan_for(sample::context(3, &[]), 1, 2390, 0).expect("a plan");
    assert_eq!(keys(&leader)[..2], ["step_aside", "update_peer_url"]);
    let client = plan_for(sample::context(3, &[]), 2, 0, 2389).expect("a plan");
    assert_eq!(keys(&client), ["write_urls", "restart_lab2", "record", "verify"], "other members are not updated");
    let notes = client.notes.join("\n");
    assert!(notes.contains("http://10.77.0.11:2379,http://10.77.0.13:2379,http://10.77.0.12:2389"), "{notes}");
}

#[test]
fn config_files_of_all_members_get_the_new_urls() {
    let plan = sample_plan();
    let written = json(&plan.steps[1].lanes[0].actions);
    let peers = "lab1=http://10.77.0.11:2380,lab2=http://10.77.0.12:2390,lab3=http://10.77.0.13:2380";
    for line in [
        format!("initial-cluster: '{peers}'"),
        "initial-advertise-peer-urls: 'http://10.77.0.12:2390'".into(),
        "listen-peer-urls: 'http://10.77.0.12:2390'".into(),
        "advertise-client-urls: 'http://10.77.0.12:2389'".into(),
        "listen-client-urls: 'http://10.77.0.12:2389,http://localhost:2389'".into(),
    ] {
        assert!(written.contains(&line), "{line} in {written}");
    }
    let others = &plan.steps[4].lanes;
    assert_eq!(others.len(), 2, "lab2's file is already written");
    assert!(others.iter().all(|lane| json(&lane.actions).contains(peers)));
}

#[test]
fn each_step_targets_the_members_current_urls() {
    let plan = sample_plan();
    let step_json = |step: usize| json(&plan.steps[step].lanes[0].actions);
    let uses_old_and_new = |step: usize| {
        let text = step_json(step);
        (text.contains("\"client_url\":\"http://10.77.0.12:2379\",\"peer_url\""), text.contains("10.77.0.12:2389"))
    };
    assert_eq!(uses_old_and_new(0), (true, false), "the peer URL update uses the old address");
    assert_eq!(uses_old_and_new(2), (true, true), "a restart can be repeated");
    assert_eq!(uses_old_and_new(5), (false, true));
    assert!(step_json(3).contains("http://10.77.0.12:2389"));
    assert!(!json(&plan.steps[3].lanes[0].undo).contains("2389"), "the rollback restores the record");
}

#[test]
fn rollback_reverts_the_peer_url_then_the_config_file_then_restarts_the_member() {
    let plan = sample_plan();
    let undo = &plan.steps[1].lanes[0].undo;
    let position = |text: &str| {
        let index = undo.iter().position(|action| json(std::slice::from_ref(action)).contains(text));
        index.unwrap_or_else(|| panic!("{text} in {undo:?}"))
    };
    let order = [
        position("update_peer"),
        position("etc%etcd%etcd.conf"),
        position("can_stop"),
        position("systemctl"),
        position("members_agree"),
    ];
    assert!(order.is_sorted(), "{order:?}");
    assert!(position("members_agree") < position("begun-write_urls"), "the start marker is removed last");
    assert!(json(&undo[position("can_stop")..=position("members_agree")]).matches("begun-restart_urls").count() == 3);
    let restart = &plan.steps[2].lanes[0].actions;
    let marker_index =
        restart.iter().position(|action| json(std::slice::from_ref(action)).contains("begun-restart_urls"));
    assert_eq!(marker_index, Some(restart.len() - 3), "the marker is written between the guard and the restart");
}

#[test]
fn rejects_unchanged_or_unsafe_url_changes() {
    let unchanged = plan_for(sample::context(3, &[]), 2, 2380, 0).expect("a plan");
    assert_eq!((failed_check_names(&unchanged), keys(&unchanged).len()), (vec!["urls"], 0));
    let unreachable = plan_for(sample::context(3, &[2]), 2, 2390, 0).expect("a plan");
    assert_eq!(failed_check_names(&unreachable), ["etcd_conf"], "the configuration must be writable");
    let quorum_loss = plan_for(sample::context(3, &[3]), 2, 2390, 0).expect("a plan");
    assert_eq!(failed_check_names(&quorum_loss), ["quorum"]);
    let mut several = sample::context(3, &[]);
    several.members[1].listed.peer_urls.push("http://10.77.0.12:5000".into());
    assert_eq!(failed_check_names(&plan_for(several, 2, 2390, 0).expect("a plan")), ["urls"]);
    let refused = plan_for(sample::context(3, &[]), 2, 2379, 0).expect_err("refused");
    let PlanError::Invalid(fields) = refused else { panic!("{refused}") };
    assert_eq!(fields[0].field, "peer_url");
}

#[test]
fn rejects_a_learner_peer_url_change_on_old_etcd() {
    let old = plan_for(sample::with_learner(3, "3.5.16"), 3, 2390, 0).expect("a plan");
    assert_eq!(failed_check_names(&old), ["learner"]);
    assert!(plan_for(sample::with_learner(3, "3.5.31"), 3, 2390, 0).expect("a plan").can_start());
    assert!(plan_for(sample::with_learner(3, "3.5.16"), 3, 0, 2389).expect("a plan").can_start());
}

#[test]
fn small_cluster_requires_outage_confirmation() {
    for size in [1, 2] {
        let plan = plan_for(sample::context(size, &[]), 1, 2390, 2389).expect("a plan");
        assert!(plan.can_start() && plan.confirm.as_deref() == Some("demo"), "{:?}", plan.checks);
        assert!(
            json(&plan.steps.iter().flat_map(|s| s.lanes[0].actions.clone()).collect::<Vec<_>>())
                .contains("\"outage\":true")
        );
    }
    let single_member = plan_for(sample::context(1, &[]), 1, 2390, 0).expect("a plan");
    assert_eq!(keys(&single_member), ["update_peer_url", "write_urls", "restart_lab1", "record", "verify"]);
}

#[test]
fn wildcard_client_url_is_never_recorded() {
    let mut context = sample::context(3, &[]);
    context.members[1].listed.client_urls = vec!["http://0.0.0.0:2379".into()];
    let plan = plan_for(context, 2, 2390, 0).expect("a plan");
    let record = plan.steps.iter().find(|step| step.key == "record").expect("a step");
    let recorded = json(&record.lanes[0].actions);
    assert!(recorded.contains("http://10.77.0.12:2379") && !recorded.contains("0.0.0.0"), "{recorded}");
}
