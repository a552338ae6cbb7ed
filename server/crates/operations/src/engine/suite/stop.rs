//! A shutdown during a step logs no result, so the next start repeats the step.

use super::{Fault, Fixture, fault_injection_plans};
use quorate_domain::operations::OperationState;

#[tokio::test]
async fn shutdown_during_a_step_resumes_after_restart() {
    for plan in fault_injection_plans() {
        // The engine pauses at a confirmation, so it cannot reach later steps.
        let confirmation_step = plan.steps.iter().position(|step| step.confirmation.is_some());
        for step in 0..confirmation_step.unwrap_or(plan.steps.len()) {
            let fixture = Fixture::new(plan.clone()).await;
            let engine = fixture.engine(Fault::Pause(step), None);
            engine.resume(fixture.id.clone());
            fixture.paused.notified().await;
            engine.stop().await;
            assert_eq!(fixture.state().await, OperationState::Running, "{}: step {step} has not failed", plan.kind);
            assert_eq!(fixture.run(Fault::None, None).await, OperationState::Done);
            assert_eq!(fixture.applied_lanes(), fixture.all_lanes());
            assert_eq!(fixture.step_start_count().await, plan.steps.len() + 1, "step {step} starts twice");
        }
    }
}
