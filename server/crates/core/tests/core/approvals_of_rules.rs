//! The two-person rule itself: who switches it, and what it leaves behind when it goes.

use crate::approvals::Two;
use quorate_core::{Actor, act};
use quorate_domain::{
    ApprovalId, Problem, ProblemKind, Role, Scope,
    approval::{ApprovalOutcome, ApprovalState, TwoPersonRule},
    cluster::ClusterEventKind,
    plan::StartOutcome,
};
use quorate_testkit::{etcd::PATIENCE, until::until};

fn off() -> TwoPersonRule {
    TwoPersonRule { on: false, reason: "maintenance day".into() }
}

async fn is_on(two: &Two) -> bool {
    two.store.notes_of(&two.id).await.expect("notes").two_persons
}

/// What the timeline of the cluster says of rules, newest first.
async fn events(two: &Two) -> Vec<String> {
    let events = two.store.cluster_events(&two.id, None, 50).await.expect("events");
    events.into_iter().filter(|event| event.kind == ClusterEventKind::RuleChanged).map(|event| event.text).collect()
}

#[tokio::test]
async fn one_switches_it_on_and_two_off() {
    let two = Two::raise().await;
    assert!(is_on(&two).await);
    let waiting = two.asked(&two.bea).await;
    let request: ApprovalId = two.rule(&two.anna, off()).await.expect("asked").expect("a request");
    assert!(is_on(&two).await, "nothing is off yet");
    let alone = two.approve(&two.anna, &request).await.expect_err("refused");
    assert_eq!(alone.kind, ProblemKind::Forbidden);
    let operator = two.person("otto", Role::Operator).await;
    assert!(two.console.auth.permit_decision(&operator, &request).await.is_err(), "it takes an admin");
    assert_eq!(two.approve(&two.bea, &request).await.expect("approved"), ApprovalOutcome::SwitchedOff);
    assert!(!is_on(&two).await);
    assert_eq!(two.kept(&waiting).await.state, ApprovalState::Void, "nobody is asked any more");
    assert_eq!(two.kept(&request).await.state, ApprovalState::Approved);
    assert!(events(&two).await[0].starts_with("anna and bea disabled the two-person rule"));
    let trail = two.trail().await;
    assert!(trail.iter().any(|row| row.starts_with("anna two_person_rule.off ok approved by bea")), "{trail:#?}");
    let plan = two.plan(&two.anna).await;
    assert!(!plan.second_person);
    let started = two.start(&two.anna, &plan, "").await.expect("started");
    assert!(matches!(started, StartOutcome::Started { .. }), "{started:?}");
}

#[tokio::test]
async fn a_rule_under_which_nobody_could_approve_is_refused_and_a_cluster_under_one_is_not_forgotten() {
    let two = Two::raise().await;
    let scope = Scope::Cluster(two.id.clone());
    let forget = two.console.auth.permit::<act::ForgetClusters>(&two.anna, scope.clone()).await.expect("a permit");
    let refused = Problem::from(two.console.operations.forget_cluster(&forget).await.expect_err("refused"));
    assert!(refused.kind == ProblemKind::Conflict && refused.title.contains("two-person rule"), "{refused:?}");

    two.console.operations.switch_two_persons_off(&two.id, "nobody answers").await.expect("off");
    let manage = two.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("a permit");
    two.console.auth.set_disabled(&manage, &two.bea.user, true).await.expect("disabled");
    two.console.auth.add_service_user(&manage, "bot", Role::Admin).await.expect("a program, which approves nothing");
    let on = TwoPersonRule { on: true, reason: "prod".into() };
    let refused = Problem::from(two.rule(&two.anna, on).await.expect_err("refused"));
    assert!(refused.title.contains("No other user"), "{refused:?}");
    two.console.operations.forget_cluster(&forget).await.expect("forgotten");
}

#[tokio::test]
async fn at_the_consoles_own_machine_one_switches_it_off_and_everybody_sees_that() {
    let two = Two::raise().await;
    let waiting = two.asked(&two.anna).await;
    assert!(two.console.operations.switch_two_persons_off(&two.id, "").await.is_err(), "a reason is asked for");
    two.console.operations.switch_two_persons_off(&two.id, "quorum is lost, nobody answers").await.expect("off");
    assert!(!is_on(&two).await);
    assert_eq!(two.kept(&waiting).await.state, ApprovalState::Void);
    let trail = two.trail().await;
    assert!(trail.iter().any(|row| row.starts_with("cli two_person_rule.override ok quorum is lost")), "{trail:#?}");
    assert!(events(&two).await[0].contains("on the console's machine: quorum is lost"));
    assert!(two.console.operations.switch_two_persons_off(&two.id, "again").await.is_err());
}

#[tokio::test]
async fn a_running_console_shows_what_the_command_line_switched() {
    let two = Two::raise().await;
    let view = two
        .console
        .auth
        .permit::<act::ViewClusters>(&two.anna, Scope::Cluster(two.id.clone()))
        .await
        .expect("a permit");
    let shown = async || two.console.clusters.cluster(&view).await.is_ok_and(|view| view.notes.two_persons);
    until(PATIENCE, "it is shown", async || shown().await).await;
    let mut tx = two.store.begin().await.expect("begins");
    tx.set_two_persons(&two.id, false).await.expect("off");
    tx.commit().await.expect("commits");
    until(PATIENCE, "that is shown, too", async || !shown().await).await;
}

#[tokio::test]
async fn requests_go_with_their_cluster() {
    let two = Two::raise().await;
    let id = two.asked(&two.anna).await;
    let mut tx = two.store.begin().await.expect("begins");
    tx.take_back_cluster(&two.id).await.expect("gone");
    tx.commit().await.expect("commits");
    assert!(two.store.approval(&id).await.expect("read").is_none());
}
