//! Enabling and disabling the two-person rule, and the effect on open requests.

use crate::approvals::with_two_person_rule;
use crate::support::{Fixture, expect_problem};
use quorate_core::act;
use quorate_domain::clusters::ClusterEventKind;
use quorate_domain::operations::approval::{ApprovalOutcome, ApprovalState, TwoPersonRule};
use quorate_domain::operations::plan::StartOutcome;
use quorate_domain::{ApprovalId, ProblemKind, Role};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;

fn disable_rule_request() -> TwoPersonRule {
    TwoPersonRule { on: false, reason: "maintenance day".into() }
}

async fn is_rule_enabled(fixture: &Fixture) -> bool {
    fixture.store.cluster_notes(&fixture.id).await.unwrap().two_person_rule
}

/// Returns the rule changes in the cluster's timeline, newest first.
async fn rule_change_messages(fixture: &Fixture) -> Vec<String> {
    let events = fixture.store.cluster_events(&fixture.id, None, 50).await.unwrap();
    events.into_iter().filter(|event| event.kind == ClusterEventKind::RuleChanged).map(|event| event.text).collect()
}

#[tokio::test]
async fn enabling_the_rule_takes_one_admin_and_disabling_takes_two() {
    let (fixture, anna, bea) = with_two_person_rule().await;
    assert!(is_rule_enabled(&fixture).await);
    let open_request = fixture.request_approval(&bea).await;
    let request: ApprovalId = fixture.set_rule(&anna, disable_rule_request()).await.unwrap().unwrap();
    assert!(is_rule_enabled(&fixture).await, "the rule stays enabled until approved");
    let self_approval = fixture.approve(&anna, &request).await.unwrap_err();
    assert_eq!(self_approval.kind, ProblemKind::Forbidden);
    let operator = fixture.add_user("otto", Role::Operator).await;
    assert!(
        fixture.console.auth.permit_approval_decision(&operator, &request).await.is_err(),
        "only an admin may decide"
    );
    assert_eq!(fixture.approve(&bea, &request).await.unwrap(), ApprovalOutcome::SwitchedOff);
    assert!(!is_rule_enabled(&fixture).await);
    assert_eq!(
        fixture.stored_request(&open_request).await.state,
        ApprovalState::Void,
        "disabling the rule voids open requests"
    );
    assert_eq!(fixture.stored_request(&request).await.state, ApprovalState::Approved);
    assert!(rule_change_messages(&fixture).await[0].starts_with("anna and bea disabled the two-person rule"));
    let audit_log = fixture.audit_log_by_actor().await;
    assert!(
        audit_log.iter().any(|row| row.starts_with("anna two_person_rule.off ok approved by bea")),
        "{audit_log:#?}"
    );
    let plan = fixture.plan_delete(&anna).await;
    assert!(!plan.needs_approval);
    let started = fixture.start(&anna, &plan, "").await.unwrap();
    assert!(matches!(started, StartOutcome::Started { .. }), "{started:?}");
}

#[tokio::test]
async fn two_person_rule_blocks_cluster_removal_and_cannot_be_enabled_without_an_approver() {
    let (fixture, anna, bea) = with_two_person_rule().await;

    let forget_permit = fixture.permit_as::<act::ForgetClusters>(&anna, fixture.cluster_scope()).await;
    let problem = expect_problem(fixture.console.operations.remove_cluster(&forget_permit, &[]).await);
    assert!(problem.kind == ProblemKind::Conflict && problem.title.contains("two-person rule"), "{problem:?}");

    fixture.console.operations.override_two_person_rule(&fixture.id, "nobody answers").await.unwrap();
    let manage_users_permit = fixture.global_permit::<act::ManageUsers>().await;
    fixture.console.auth.set_disabled(&manage_users_permit, &bea.user, true).await.unwrap();
    fixture.console.auth.add_service_account(&manage_users_permit, "bot", Role::Admin).await.unwrap();
    let on = TwoPersonRule { on: true, reason: "prod".into() };
    let problem = expect_problem(fixture.set_rule(&anna, on).await);
    assert!(problem.title.contains("No other user"), "{problem:?}");
    fixture.console.operations.remove_cluster(&forget_permit, &[]).await.unwrap();
}

#[tokio::test]
async fn local_override_disables_the_rule_and_is_audited() {
    let (fixture, anna, _) = with_two_person_rule().await;
    let open_request = fixture.request_approval(&anna).await;
    assert!(
        fixture.console.operations.override_two_person_rule(&fixture.id, "").await.is_err(),
        "a reason is required"
    );
    fixture.console.operations.override_two_person_rule(&fixture.id, "quorum is lost, nobody answers").await.unwrap();
    assert!(!is_rule_enabled(&fixture).await);
    assert_eq!(fixture.stored_request(&open_request).await.state, ApprovalState::Void);
    let audit_log = fixture.audit_log_by_actor().await;
    assert!(
        audit_log.iter().any(|row| row.starts_with("cli two_person_rule.override ok quorum is lost")),
        "{audit_log:#?}"
    );
    assert!(rule_change_messages(&fixture).await[0].contains("on the console's machine: quorum is lost"));
    assert!(fixture.console.operations.override_two_person_rule(&fixture.id, "again").await.is_err());
}

#[tokio::test]
async fn running_console_shows_a_rule_change_made_by_the_cli() {
    let (fixture, anna, _) = with_two_person_rule().await;
    let view = fixture.permit_as::<act::ViewClusters>(&anna, fixture.cluster_scope()).await;
    let rule_is_shown =
        async || fixture.console.clusters.cluster(&view).await.is_ok_and(|view| view.notes.two_person_rule);
    until(SETTLE_TIMEOUT, "the rule is shown as enabled", async || rule_is_shown().await).await;
    fixture.commit(async |tx| tx.set_two_person_rule(&fixture.id, false).await).await;
    until(SETTLE_TIMEOUT, "the rule is shown as disabled", async || !rule_is_shown().await).await;
}

#[tokio::test]
async fn approval_requests_are_deleted_with_their_cluster() {
    let (fixture, anna, _) = with_two_person_rule().await;
    let id = fixture.request_approval(&anna).await;
    fixture.commit(async |tx| tx.unregister_cluster(&fixture.id).await).await;
    assert!(fixture.store.approval(&id).await.unwrap().is_none());
}
