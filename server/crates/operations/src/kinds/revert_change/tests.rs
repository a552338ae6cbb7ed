use super::*;
use crate::diagnosis::sample::stopped_members;
use crate::plan::config::FileRevert;
use crate::shared::membership::sample;

const KNOWN_GOOD: &str = "name: a\ndata-dir: /var/lib/etcd\n";

fn revert(name: &str, restart: Restart) -> Revert {
    let present = MemberConfig::from_yaml(&format!("{KNOWN_GOOD}snapshot-count: 1\n"));
    let file_revert = FileRevert::of(&present, MemberConfig::from_yaml(KNOWN_GOOD).files()).unwrap();
    Revert {
        name: name.into(),
        files: file_revert.write(&file_revert.known_good, "tok"),
        unchanged_guard: Effect::Guard { condition: Condition::exists("/etc"), otherwise: "edited".into() }.into(),
        paths: file_revert.changed_files(&file_revert.known_good).iter().map(|file| file.path.clone()).collect(),
        settings: crate::diagnosis::revert::changed_settings(&present, &file_revert.known_good),
        config: file_revert.known_good,
        kept: Vec::new(),
        restart,
        checks: Vec::new(),
    }
}

/// The plan for `lab1` to `lab3`. All members that do not start together run.
fn plan_for(context: PlanningContext, restarts: [Restart; 3], refusals: Vec<(String, Refusal)>) -> Plan {
    let (mut members, mut reverts, mut voting) = (stopped_members(), Vec::new(), Vec::new());
    for (member, restart) in members.iter_mut().zip(restarts) {
        member.diagnosis.running = restart != Restart::Together;
        voting.extend(member.diagnosis.running.then(|| member.record.name.clone()));
        reverts.push(revert(&member.record.name, restart));
    }
    reverts.retain(|revert| refusals.iter().all(|(name, _)| *name != revert.name));

    let params = RevertChangeParams { cluster: context.record.id.clone(), members: Vec::new(), token: "tok".into() };
    let (mut voters, learners) = (Vec::from(["lab1", "lab2", "lab3"].map(String::from)), context.learner_names());
    voters.retain(|name| !learners.contains(name));
    let roles = quorum::Roles { voters, learners };
    build_plan(&context, members, Decision { reverts, refusals, voting, roles }, &params).unwrap()
}

fn without_answers() -> PlanningContext {
    let mut context = sample::context(3, &[]);
    (context.observation, context.members) = (Err("no response".into()), Vec::new());
    context
}

fn keys(plan: &Plan) -> String {
    Vec::from_iter(plan.steps.iter().map(|step| step.key.as_str())).join(" ")
}

pub(crate) fn sample_plan() -> Plan {
    plan_for(sample::context(3, &[]), [Restart::Alone; 3], Vec::new())
}

#[test]
fn stopped_member_goes_first_and_the_leader_last() {
    let plan = plan_for(sample::context(3, &[3]), [Restart::Alone, Restart::Alone, Restart::Together], Vec::new());
    assert!(plan.can_start(), "the quorum checks count the started member: {:?}", plan.checks);
    assert_eq!(keys(&plan), "revert start restart_lab2 restart_lab1");
    assert_eq!(plan.point_of_no_return, None);
}

#[test]
fn voter_is_tried_and_quorum_is_checked_before_its_restart() {
    let plan = sample_plan();
    let actions = format!("{:?}", plan.steps[0].lanes[0].actions);
    let order = ["edited", "PutFile", "WouldRestart", "CanStop", "\"restart\""].map(|text| actions.find(text).unwrap());
    assert!(order.is_sorted(), "{actions}");
}

#[test]
fn change_that_was_never_applied_restarts_nothing() {
    let plan = plan_for(sample::context(3, &[]), [Restart::None; 3], Vec::new());
    assert_eq!(keys(&plan), "revert");
    assert!(!format!("{:?}", plan.steps).contains("systemctl"));
}

#[test]
fn members_start_together_without_quorum_but_unreachable_voters_restart_in_turn() {
    let plan = plan_for(without_answers(), [Restart::Together; 3], Vec::new());
    assert!(plan.can_start(), "{:?}", plan.checks);
    assert_eq!((keys(&plan).as_str(), plan.steps[1].lanes.len(), plan.hosts.len()), ("revert start", 3, 3));

    let plan = plan_for(without_answers(), [Restart::Alone; 3], Vec::new());
    assert_eq!((keys(&plan).as_str(), plan.confirm), ("restart_lab1 restart_lab2 restart_lab3", None));
}

#[test]
fn restart_of_one_of_two_hidden_voters_needs_a_confirmation_despite_a_learner() {
    let mut context = sample::with_learner(3, "3.6.0");
    context.members.iter_mut().for_each(|member| member.state.healthy = false);
    assert_eq!(plan_for(context, [Restart::Alone; 3], Vec::new()).confirm.as_deref(), Some("demo"));
}

#[test]
fn refused_member_fails_the_plan_only_if_no_other_can_be_reverted() {
    let refused = |names: &[&str]| {
        let refusals = names.iter().map(|name| ((*name).to_owned(), Reason::NoData.into())).collect();
        plan_for(sample::context(3, &[]), [Restart::None; 3], refusals)
    };
    assert!(refused(&["lab1"]).can_start());
    assert!(!refused(&["lab1", "lab2", "lab3"]).can_start());
}
