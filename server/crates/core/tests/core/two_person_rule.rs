//! Enabling and disabling the two-person rule, and the effect on open requests.

use crate::approvals::ApprovalFixture;
use quorate_core::{Actor, act};
use quorate_domain::clusters::ClusterEventKind;
use quorate_domain::operations::approval::{ApprovalOutcome, ApprovalState, TwoPersonRule};
use quorate_domain::operations::plan::StartOutcome;
use quorate_domain::{ApprovalId, Problem, ProblemKind, Role, Scope};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;

fn rule_off() -> TwoPersonRule {
    TwoPersonRule { on: false, reason: "maintenance day".into() }
}

async fn is_on(fixture: &ApprovalFixture) -> bool {
    fixture.store.notes_of(&fixture.id).await.expect("notes").two_person_rule
}

/// Returns the rule changes in the cluster's timeline, newest first.
async fn rule_events(fixture: &ApprovalFixture) -> Vec<String> {
    let events = fixture.store.cluster_events(&fixture.id, None, 50).await.expect("events");
    events.into_iter().filter(|event| event.kind == ClusterEventKind::RuleChanged).map(|event| event.text).collect()
}

#[tokio::test]
async fn enabling_the_rule_takes_one_admin_and_disabling_takes_two() {
    let fixture = ApprovalFixture::new().await;
    assert!(is_on(&fixture).await);
    let open_request = fixture.request_approval(&fixture.bea).await;
    let request: ApprovalId = fixture.set_rule(&fixture.anna, rule_off()).await.expect("asked").expect("a request");
    assert!(is_on(&fixture).await, "nothing is off yet");
    let self_approval = fixture.approve(&fixture.anna, &request).await.expect_err("refused");
    assert_eq!(self_approval.kind, ProblemKind::Forbidden);
    let operator = fixture.add_user("otto", Role::Operator).await;
    assert!(fixture.console.auth.permit_decision(&operator, &request).await.is_err(), "it takes an admin");
    assert_eq!(fixture.approve(&fixture.bea, &request).await.expect("approved"), ApprovalOutcome::SwitchedOff);
    assert!(!is_on(&fixture).await);
    assert_eq!(fixture.stored_request(&open_request).await.state, ApprovalState::Void, "nobody is asked any more");
    assert_eq!(fixture.stored_request(&request).await.state, ApprovalState::Approved);
    assert!(rule_events(&fixture).await[0].starts_with("anna and bea disabled the two-person rule"));
    let audit_log = fixture.audit_log().await;
    assert!(
        audit_log.iter().any(|row| row.starts_with("anna two_person_rule.off ok approved by bea")),
        "{audit_log:#?}"
    );
    let plan = fixture.plan(&fixture.anna).await;
    assert!(!plan.needs_approval);
    let started = fixture.start(&fixture.anna, &plan, "").await.expect("started");
    assert!(matches!(started, StartOutcome::Started { .. }), "{started:?}");
}

#[tokio::test]
async fn rule_requires_an_approver_and_blocks_forgetting_the_cluster() {
    let fixture = ApprovalFixture::new().await;
    let scope = Scope::Cluster(fixture.id.clone());
    let forget =
        fixture.console.auth.permit::<act::ForgetClusters>(&fixture.anna, scope.clone()).await.expect("a permit");
    let problem = Problem::from(fixture.console.operations.remove_cluster(&forget).await.expect_err("refused"));
    assert!(problem.kind == ProblemKind::Conflict && problem.title.contains("two-person rule"), "{problem:?}");

    fixture.console.operations.override_two_person_rule(&fixture.id, "nobody answers").await.expect("off");
    let manage = fixture.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("a permit");
    fixture.console.auth.set_disabled(&manage, &fixture.bea.user, true).await.expect("disabled");
    fixture
        .console
        .auth
        .add_service_account(&manage, "bot", Role::Admin)
        .await
        .expect("a program, which approves nothing");
    let on = TwoPersonRule { on: true, reason: "prod".into() };
    let problem = Problem::from(fixture.set_rule(&fixture.anna, on).await.expect_err("refused"));
    assert!(problem.title.contains("No other user"), "{problem:?}");
    fixture.console.operations.remove_cluster(&forget).await.expect("forgotten");
}

#[tokio::test]
async fn local_override_disables_the_rule_and_is_audited() {
    let fixture = ApprovalFixture::new().await;
    let open_request = fixture.request_approval(&fixture.anna).await;
    assert!(
        fixture.console.operations.override_two_person_rule(&fixture.id, "").await.is_err(),
        "a reason is asked for"
    );
    fixture
        .console
        .operations
        .override_two_person_rule(&fixture.id, "quorum is lost, nobody answers")
        .await
        .expect("off");
    assert!(!is_on(&fixture).await);
    assert_eq!(fixture.stored_request(&open_request).await.state, ApprovalState::Void);
    let audit_log = fixture.audit_log().await;
    assert!(
        audit_log.iter().any(|row| row.starts_with("cli two_person_rule.override ok quorum is lost")),
        "{audit_log:#?}"
    );
    assert!(rule_events(&fixture).await[0].contains("on the console's machine: quorum is lost"));
    assert!(fixture.console.operations.override_two_person_rule(&fixture.id, "again").await.is_err());
}

#[tokio::test]
async fn running_console_shows_a_rule_change_made_by_the_cli() {
    let fixture = ApprovalFixture::new().await;
    let view = fixture
        .console
        .auth
        .permit::<act::ViewClusters>(&fixture.anna, Scope::Cluster(fixture.id.clone()))
        .await
        .expect("a permit");
    let rule_is_shown =
        async || fixture.console.clusters.cluster(&view).await.is_ok_and(|view| view.notes.two_person_rule);
    until(SETTLE_TIMEOUT, "it is shown", async || rule_is_shown().await).await;
    let mut tx = fixture.store.begin().await.expect("begins");
    tx.set_two_person_rule(&fixture.id, false).await.expect("off");
    tx.commit().await.expect("commits");
    until(SETTLE_TIMEOUT, "that is shown, too", async || !rule_is_shown().await).await;
}

#[tokio::test]
async fn requests_are_deleted_with_their_cluster() {
    let fixture = ApprovalFixture::new().await;
    let id = fixture.request_approval(&fixture.anna).await;
    let mut tx = fixture.store.begin().await.expect("begins");
    tx.unregister_cluster(&fixture.id).await.expect("gone");
    tx.commit().await.expect("commits");
    assert!(fixture.store.approval(&id).await.expect("read").is_none());
}
