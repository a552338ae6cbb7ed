//! Enforces [`Plan::rollback_harm`]. A rollback begins with a user's request, or automatically after a failure.
//! A cancellation only pauses, and an operation that is taken over ends without a rollback.

use crate::error::OperationError;
use crate::plan::Plan;
use quorate_domain::operations::Progress;
use quorate_domain::operations::acceptance::ROLLBACK_LOSS;

impl Plan {
    /// Refuses a rollback request that has not accepted the loss.
    pub(super) fn ensure_harmless_rollback(&self, progress: &Progress) -> Result<(), OperationError> {
        let has_actions = |step: usize| self.steps[step].lanes.iter().any(|lane| !lane.undo.is_empty());
        let Some(harm) = self.rollback_harm.as_deref().filter(|_| progress.would_begin_rollback(has_actions)) else {
            return Ok(());
        };
        let advice = ROLLBACK_LOSS.failure("", "", "To avoid this, retry the operation or finish it manually").advice;
        Err(OperationError::InvalidState(format!("{harm} {advice}")))
    }

    /// Nobody can accept the loss of an automatic rollback, so a failure only pauses the operation.
    pub(super) fn without_harmful_automatic_rollback(mut self) -> Self {
        if self.rollback_harm.is_some() {
            self.rolls_back = false;
            for step in &mut self.steps {
                step.fallback = None;
                step.lanes.iter_mut().for_each(|lane| lane.rolls_back = false);
            }
        }
        self
    }
}
