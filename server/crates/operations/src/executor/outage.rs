//! Lets a step continue by itself after a host or member was briefly unavailable, as during a reboot.

use super::{StepExecutor, TRIES, pause_after};
use crate::{
    effect::{Condition, Effect, Place},
    error::OperationError,
};
use tokio::time::{Instant, sleep};

/// The failed attempts of one lane or action.
#[derive(Default)]
pub(super) struct Outage {
    since: Option<Instant>,
    attempts: u32,
    reported: String,
}

impl StepExecutor {
    /// Pauses before the next attempt.
    ///
    /// # Errors
    /// `error` if the outage has lasted too long; `Cancelled` if the user cancelled the operation.
    pub(super) async fn before_retry(
        &self,
        place: &Place,
        outage: &mut Outage,
        error: OperationError,
    ) -> Result<(), OperationError> {
        let since = *outage.since.get_or_insert_with(Instant::now);
        outage.attempts += 1;
        if outage.attempts >= TRIES {
            if since.elapsed() >= self.planner.inventory.reboot_wait() {
                return Err(error);
            }
            if (self.task.cancelled)().await {
                return Err(OperationError::Cancelled);
            }
        }
        let line = format!("{error}; retrying");
        if line != outage.reported {
            self.say(place, line.clone());
            outage.reported = line;
        }
        sleep(pause_after(outage.attempts.min(TRIES - 1))).await;
        Ok(())
    }

    /// Runs one effect, and repeats it while it fails only because a member is down.
    pub(super) async fn effect_with_retries(
        &self,
        place: &Place,
        effect: &Effect,
        number: usize,
    ) -> Result<(), OperationError> {
        let mut outage = Outage::default();
        loop {
            match self.effect(place, effect, number).await {
                Err(error @ OperationError::MemberDown(_)) => self.before_retry(place, &mut outage, error).await?,
                result => return result,
            }
        }
    }

    /// Fails with `otherwise` unless `condition` holds.
    pub(super) async fn guard(
        &self,
        place: &Place,
        condition: &Condition,
        otherwise: &str,
    ) -> Result<(), OperationError> {
        let Err(why) = self.holds(place, condition).await? else { return Ok(()) };
        let message = format!("{}: {otherwise}", place.name());
        if matches!(condition, Condition::CanStop { .. } | Condition::MembersAgree { .. }) {
            return Err(OperationError::MemberDown(format!("{message} ({why})")));
        }
        self.say(place, why);
        Err(OperationError::Verify(message))
    }
}
