//! Runs a step's [`crate::plan::Fallback`].
//!
//! The log holds its whole state: the rollback request follows the failure, and names an earlier step as its last one.

use super::Engine;
use crate::engine::executor::LaneWork;
use crate::error::OperationError;
use crate::plan::Plan;
use quorate_domain::operations::LogKind;
use quorate_store::OperationRow;

#[quorate_macros::boxed_futures]
impl Engine {
    /// The step to log in an automatic rollback request after `failed`. `None` pauses the operation.
    pub(super) async fn automatic_rollback(&self, row: &OperationRow, plan: &Plan, failed: usize) -> Option<usize> {
        if plan.rolls_back {
            return Some(failed);
        }
        let fallback = plan.steps[failed].fallback.as_ref()?;
        self.run_lanes(row, failed, std::slice::from_ref(&fallback.test), LaneWork::forward).await.ok()?;
        Some(failed.saturating_sub(fallback.earlier_steps))
    }

    /// Pauses the operation if the rollback of `next` would go beyond a fallback. Returns whether it did.
    pub(super) async fn pause_after_fallback(&self, row: &OperationRow, next: usize) -> Result<bool, OperationError> {
        let log = self.0.store.log(&row.id).await?;
        let Some([failure, request]) = log.windows(2).rfind(|pair| pair[1].kind == LogKind::UndoRequested) else {
            return Ok(false);
        };

        let is_finished =
            failure.kind == LogKind::Failed && request.step < failure.step && next < request.step as usize;
        if is_finished {
            let (first, last) = (request.step + 1, failure.step + 1);
            let reason = format!("{}. Steps {first} to {last} were rolled back", failure.detail.trim_end_matches('.'));
            self.log(&row.id, request.step as usize, LogKind::Failed, &reason).await?;
        }
        Ok(is_finished)
    }
}
