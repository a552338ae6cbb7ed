//! Plans that roll themselves back, and rollbacks that need an acceptance.

use super::{Fault, Fixture};
use crate::kinds::{import_keys, move_data, renew_certificates};
use crate::plan::Plan;
use quorate_domain::operations::{OperationAction, OperationState};

#[tokio::test]
async fn failed_plan_rolls_itself_back_despite_a_crash_after_any_commit() {
    let plan = Plan { rolls_back: true, ..renew_certificates::tests::sample_plan() };
    // Each of the two steps has two commits forward and two in the rollback.
    for commit in 1..8 {
        let fixture = Fixture::new(plan.clone()).await;
        assert!(fixture.run(Fault::Fail(1), Some(commit)).await.is_active(), "commit {commit}");
        assert_eq!(fixture.run(Fault::Fail(1), None).await, OperationState::RolledBack, "commit {commit}");
        assert!(fixture.applied_lanes().is_empty());
    }
}

#[tokio::test]
async fn fallback_rolls_back_one_member_despite_a_crash_and_leaves_the_choice_to_the_user() {
    // The second member's start fails in commit 12, and its three steps are rolled back in commits 13 to 18.
    let fault = Fault::FailForGood(5);
    for commit in 11..=18 {
        let fixture = Fixture::new(move_data::tests::sample_plan()).await;
        assert!(fixture.run(fault, Some(commit)).await.is_active(), "commit {commit}");
        assert_eq!(fixture.run(fault, None).await, OperationState::Stuck, "commit {commit}");
        assert_eq!(fixture.applied_lanes(), [(0, 0), (1, 0), (2, 0)].into());

        if commit % 2 == 0 {
            assert_eq!(fixture.apply_and_run(OperationAction::Retry, Fault::None).await, OperationState::Done);
            assert_eq!(fixture.applied_lanes(), fixture.all_lanes());
        } else {
            assert_eq!(fixture.apply_and_run(OperationAction::Undo, Fault::None).await, OperationState::RolledBack);
            assert!(fixture.applied_lanes().is_empty());
        }
    }
}

#[tokio::test]
async fn fallback_does_not_run_while_the_member_may_still_start() {
    let fixture = Fixture::new(move_data::tests::sample_plan()).await;
    assert_eq!(fixture.run(Fault::Fail(2), None).await, OperationState::Stuck);
    assert_eq!(fixture.applied_lanes(), [(0, 0), (1, 0)].into());
}

fn with_harm(plan: Plan) -> Plan {
    Plan { rollback_harm: Some("A rollback deletes 1 claim.".into()), ..plan }
}

#[tokio::test]
async fn harmful_rollback_needs_its_acceptance_once_a_step_with_rollback_actions_has_begun() {
    let plan = with_harm(import_keys::tests::sample_plan());
    let step = plan.steps.iter().position(|step| step.lanes.iter().any(|lane| !lane.undo.is_empty())).expect("a step");

    let fixture = Fixture::new(plan.clone()).await;
    assert_eq!(fixture.run(Fault::Fail(step - 1), None).await, OperationState::Stuck);
    assert_eq!(fixture.apply_and_run(OperationAction::Undo, Fault::None).await, OperationState::RolledBack);

    let fixture = Fixture::new(plan).await;
    assert_eq!(fixture.run(Fault::CrashAfter(step), None).await, OperationState::Running);
    assert_eq!(fixture.apply_and_run(OperationAction::Cancel, Fault::None).await, OperationState::Stuck);
    assert!(fixture.applied_lanes().contains(&(step, 0)), "a cancellation only pauses");
    assert!(fixture.rejects(OperationAction::Undo).await);

    let engine = fixture.engine(Fault::None, None);
    let row = fixture.store.operation(&fixture.id).await.expect("read").expect("the operation exists");
    let action = engine.prepare_action(&row, OperationAction::Undo).await.expect("prepared").accepting_loss(true);
    let mut tx = fixture.store.begin().await.expect("begins");
    engine.apply_action(&mut tx, &row, action, "tester").await.expect("the loss is accepted");
    tx.commit().await.expect("commits");
    assert_eq!(fixture.run(Fault::None, None).await, OperationState::RolledBack);
    assert!(fixture.applied_lanes().is_empty());
}

#[tokio::test]
async fn failure_starts_no_harmful_rollback() {
    for (plan, step) in [
        (Plan { rolls_back: true, ..renew_certificates::tests::sample_plan() }, 1),
        (move_data::tests::sample_plan(), 5),
    ] {
        let fixture = Fixture::new(with_harm(plan)).await;
        assert_eq!(fixture.run(Fault::FailForGood(step), None).await, OperationState::Stuck);
        assert_eq!(fixture.applied_lanes(), fixture.all_lanes().into_iter().filter(|lane| lane.0 < step).collect());
    }
}

#[tokio::test]
async fn failed_lane_does_not_roll_itself_back_with_a_loss() {
    let mut plan = import_keys::tests::sample_plan();
    let step = plan.steps.len() - 1;
    plan.steps[step].lanes[0].rolls_back = true;

    for (plan, is_rolled_back) in [(plan.clone(), true), (with_harm(plan), false)] {
        let fixture = Fixture::new(plan).await;
        fixture.run(Fault::Fail(step), None).await;
        let reason = fixture.store.operation(&fixture.id).await.expect("read").expect("the operation exists").reason;
        assert_eq!(reason.contains("The step was rolled back"), is_rolled_back, "{reason}");
    }
}
