//! Cancellation at the end of a step, within a step, and with a crash.

use super::{Fault, Fixture, can_roll_back, fault_injection_plans};
use crate::engine::executor::{Executor, LaneWork, StepContext};
use crate::error::OperationError;
use crate::kinds::promote_member;
use crate::plan::effect::{Action, ClusterTarget, Condition, Effect};
use futures::FutureExt;
use futures::future::ready;
use quorate_domain::clusters::ConnectionMode;
use quorate_domain::operations::{LogKind, OperationAction, OperationState, Progress, StepState};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Fixture {
    /// Cancels while a step is blocked, then resumes the step until the operation pauses or the engine crashes.
    async fn cancel_during(&self, fault: Fault) {
        let engine = self.engine(fault, None);
        let cancel = async {
            self.paused.notified().await;
            self.apply_action(&engine, OperationAction::Cancel).await;
            loop {
                self.resume.notify_one();
                tokio::task::yield_now().await;
            }
        };
        tokio::select! { _outcome = self.run_and_confirm_steps(&engine) => {}, () = cancel => {} }
    }

    /// The steps that have applied at least one lane.
    fn started_steps(&self) -> BTreeSet<usize> {
        self.applied_lanes().into_iter().map(|(step, _)| step).collect()
    }

    async fn step_state(&self, step: usize) -> StepState {
        let log = self.store.log(&self.id).await.expect("log");
        Progress::replay(self.plan.steps.len(), &log).expect("a valid log").steps[step]
    }

    async fn last_entry(&self) -> (usize, LogKind) {
        let log = self.store.log(&self.id).await.expect("log");
        log.last().map(|entry| (entry.step as usize, entry.kind)).expect("an entry")
    }
}

#[tokio::test]
async fn cancel_pauses_at_the_end_of_the_current_step() {
    for plan in fault_injection_plans() {
        for step in 0..plan.steps.len() - 1 {
            let fixture = Fixture::new(plan.clone()).await;
            fixture.cancel_during(Fault::Pause(step)).await;
            assert_eq!(fixture.state().await, OperationState::Stuck, "step {step}");
            assert_eq!(fixture.started_steps(), (0..=step).collect(), "no step after {step} started");
            assert_eq!(fixture.apply_and_run(OperationAction::Retry, Fault::None).await, OperationState::Done);
        }
    }
}

#[tokio::test]
async fn step_cancelled_midway_can_be_retried_or_rolled_back() {
    for plan in fault_injection_plans() {
        for step in 0..plan.steps.len() {
            let fixture = Fixture::new(plan.clone()).await;
            fixture.cancel_during(Fault::PauseThenCheckCancel(step)).await;
            assert_eq!(fixture.last_entry().await, (step, LogKind::Cancelled));
            assert_eq!(fixture.step_state(step).await, StepState::Stopped);
            assert_eq!(fixture.started_steps(), (0..=step).collect(), "no step after {step} started");
            assert_eq!(fixture.apply_and_run(OperationAction::Retry, Fault::None).await, OperationState::Done);
            assert_eq!(fixture.applied_lanes(), fixture.all_lanes());
            if !can_roll_back(&plan, step) {
                continue;
            }
            let fixture = Fixture::new(plan.clone()).await;
            fixture.cancel_during(Fault::PauseThenCheckCancel(step)).await;
            assert_eq!(fixture.apply_and_run(OperationAction::Undo, Fault::None).await, OperationState::RolledBack);
            assert_eq!(fixture.applied_lanes(), BTreeSet::new(), "the cancelled step is rolled back too");
        }
    }
}

#[tokio::test]
async fn crash_during_a_cancel_pauses_the_operation_after_restart() {
    for plan in fault_injection_plans() {
        for step in 0..plan.steps.len() {
            let fixture = Fixture::new(plan.clone()).await;
            fixture.cancel_during(Fault::CrashOnCancel(step)).await;
            assert_eq!(fixture.state().await, OperationState::Cancelling);
            assert_eq!(fixture.run(Fault::None, None).await, OperationState::Stuck);
            assert_eq!(fixture.step_state(step).await, StepState::Stopped);
            assert_eq!(fixture.started_steps(), (0..=step).collect(), "no later step started");
            assert_eq!(fixture.apply_and_run(OperationAction::Retry, Fault::None).await, OperationState::Done);
        }
    }
}

#[tokio::test]
async fn cancel_interrupts_a_long_wait() {
    let fixture = Fixture::new(promote_member::tests::sample_plan()).await;
    // A cluster without members never satisfies the condition.
    let empty_cluster =
        ClusterTarget { name: "demo".into(), reach: ConnectionMode::Direct, access: None, members: Vec::new() };
    let task = StepContext {
        operation: fixture.id.clone(),
        cluster: None,
        step: 0,
        output: Arc::new(|_, _, _| {}),
        cancelled: Arc::new(|| ready(true).boxed()),
    };
    let wait = async |deadline_seconds| {
        let condition = Condition::MembersAgree { cluster: empty_cluster.clone(), down: Vec::new() };
        let actions = [Action::from(Effect::Wait { condition, deadline_seconds })];
        fixture
            .planner
            .run(&task, &empty_cluster.location(), LaneWork { unless: None, actions: &actions, actions_to_undo: &[] })
            .await
    };
    assert!(matches!(wait(3600).await, Err(OperationError::Cancelled)));
    assert!(matches!(wait(0).await, Err(OperationError::Timeout { .. })), "a short wait times out instead");
}
