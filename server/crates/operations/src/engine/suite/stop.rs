//! A console that is stopped while a step runs: nothing is said of the step, and the next console does it again.

use super::{Bench, Trouble, fault_plans};
use quorate_domain::operation::OperationState;

#[tokio::test]
async fn a_stop_during_each_step_is_no_failure_and_the_next_console_goes_on() {
    for plan in fault_plans() {
        // Where a person is asked the engine rests, and comes to no later step by itself.
        let asks = plan.steps.iter().position(|step| step.waits.is_some());
        for step in 0..asks.unwrap_or(plan.steps.len()) {
            let bench = Bench::new(plan.clone()).await;
            let engine = bench.engine(Trouble::Pause(step), None);
            engine.resume(bench.id.clone());
            bench.paused.notified().await;
            engine.stop().await;
            assert_eq!(bench.state().await, OperationState::Running, "{}: step {step} has not failed", plan.kind);
            assert_eq!(bench.work(Trouble::None, None).await, OperationState::Done);
            assert_eq!(bench.done(), bench.everything());
            assert_eq!(bench.starts().await, plan.steps.len() + 1, "step {step} twice");
        }
    }
}
