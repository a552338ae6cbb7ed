//! Retries a step automatically while a host or member is briefly unavailable, as during a reboot.

use super::{MIN_ATTEMPTS, StepExecutor, retry_delay};
use crate::error::OperationError;
use crate::plan::effect::{Condition, Effect, LaneLocation};
use tokio::time::{Instant, sleep};

#[derive(Default)]
pub(super) struct OutageRetryState {
    since: Option<Instant>,
    attempts: u32,
    last_reported_line: String,
}

impl StepExecutor {
    /// Waits before the next attempt. Returns `error` if the outage has lasted too long, or `Cancelled` if the user
    /// cancelled the operation.
    pub(super) async fn wait_before_retry(
        &self,
        location: &LaneLocation,
        outage: &mut OutageRetryState,
        error: OperationError,
    ) -> Result<(), OperationError> {
        crate::planner::open_clients::close(|_| true);

        let since = *outage.since.get_or_insert_with(Instant::now);
        outage.attempts += 1;
        if outage.attempts >= MIN_ATTEMPTS {
            if since.elapsed() >= self.planner.environment.reboot_wait() {
                return Err(error);
            }
            if (self.task.cancelled)().await {
                return Err(OperationError::Cancelled);
            }
        }
        let line = format!("{error}; retrying");
        if line != outage.last_reported_line {
            self.print(location, line.clone());
            outage.last_reported_line = line;
        }
        sleep(retry_delay(outage.attempts.min(MIN_ATTEMPTS - 1))).await;
        Ok(())
    }

    /// Runs one effect, and repeats it while it fails only because a member is down.
    pub(super) async fn run_effect_with_retries(
        &self,
        location: &LaneLocation,
        effect: &Effect,
        action_index: usize,
    ) -> Result<(), OperationError> {
        let mut outage = OutageRetryState::default();
        loop {
            match self.run_effect(location, effect, action_index).await {
                Err(error @ OperationError::MemberDown(_)) => {
                    self.wait_before_retry(location, &mut outage, error).await?
                }
                result => return result,
            }
        }
    }

    pub(super) async fn run_guard(
        &self,
        location: &LaneLocation,
        condition: &Condition,
        otherwise: &str,
    ) -> Result<(), OperationError> {
        let Err(reason) = self.evaluate(location, condition).await? else { return Ok(()) };
        let message = format!("{}: {otherwise}", location.name());
        if matches!(condition, Condition::CanStop { .. } | Condition::MembersAgree { .. }) {
            return Err(OperationError::MemberDown(format!("{message} ({reason})").into()));
        }
        if matches!(condition, Condition::WouldRestart { .. } | Condition::Host(_) | Condition::NoNewerData { .. }) {
            return Err(OperationError::Verify(format!("{message} ({reason})")));
        }
        self.print(location, reason.to_string());
        Err(OperationError::Verify(message))
    }
}
