//! Plans that roll themselves back.

use super::{Fault, Fixture};
use crate::kinds::{move_data, renew_certificates};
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
