//! A restore in which a host loses power in every step. It is slow, so only `make soak` runs it; `restore` tests the
//! most critical step.

use super::fixture::OPERATION_TIMEOUT;
use super::restore::{assert_restored, cluster_with_lost_keys, params};
use quorate_domain::operations::{OperationAction, OperationState, StepState};
use quorate_testkit::until::until;

#[tokio::test(flavor = "multi_thread")]
async fn restore_completes_although_a_host_loses_power_in_every_step() {
    let fixture = cluster_with_lost_keys().await;
    let victim = fixture.lab.hosts()[1].clone();
    let operation = fixture.start("restore_in_place", params(&fixture)).await;
    let keys = fixture.step_keys(&operation).await;
    for (index, key) in keys.iter().enumerate() {
        // A step may finish before the power is cut. The next step then finds the host down.
        until(OPERATION_TIMEOUT, "the step begins, or the operation pauses or ends", async || {
            let (state, steps, _) = fixture.state(&operation).await;
            steps[index] != StepState::Waiting || !state.is_active()
        })
        .await;
        fixture.lab.kill(&victim).await;
        // Double the timeout, because the operation's wait for a leader alone can take `OPERATION_TIMEOUT`.
        until(
            OPERATION_TIMEOUT * 2,
            &format!("the operation pauses or ends after a power loss in {key}"),
            async || !fixture.state(&operation).await.0.is_active(),
        )
        .await;
        fixture.lab.start(&victim).await;
        let (state, steps, reason) = fixture.state(&operation).await;
        match state {
            OperationState::Stuck => fixture.apply_action(&operation, OperationAction::Retry).await,
            OperationState::Waiting => fixture.apply_action(&operation, OperationAction::Proceed).await,
            OperationState::Done => break,
            other => panic!("{key}: {other:?} {reason} {steps:?}"),
        }
    }
    until(OPERATION_TIMEOUT, "the operation pauses or ends", async || !fixture.state(&operation).await.0.is_active())
        .await;
    if fixture.state(&operation).await.0 == OperationState::Waiting {
        fixture.apply_action(&operation, OperationAction::Proceed).await;
    }
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_restored(&fixture).await;
}
