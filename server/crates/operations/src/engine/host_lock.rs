//! Repeats the preparation of a host that is locked for maintenance.

use crate::engine::executor::{Executor, LaneWork, StepContext};
use crate::error::OperationError;
use crate::plan::Plan;
use crate::plan::effect::{Action, Effect};
use crate::planner::Planner;
use futures::FutureExt;
use quorate_domain::OperationId;
use std::sync::Arc;

/// Runs only the records and leadership transfers of `plan`. Under a lock, a member can change or be elected again.
pub async fn prepare_again(planner: &Planner, lock: OperationId, plan: &Plan) -> Result<(), OperationError> {
    let repeated =
        plan.effects().filter(|effect| matches!(effect, Effect::RecordBaseline { .. } | Effect::Member { .. }));
    let actions: Vec<Action> = repeated.cloned().map(Action::from).collect();

    let task = StepContext {
        operation: lock,
        cluster: plan.cluster.clone(),
        step: 0,
        output: Arc::new(|_, _, _| {}),
        cancelled: Arc::new(|| std::future::ready(false).boxed()),
    };
    let work = LaneWork { unless: None, actions: &actions, actions_to_undo: &[] };
    planner.run(&task, &plan.steps[0].lanes[0].location, work).await
}
