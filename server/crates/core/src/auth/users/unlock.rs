//! Lifts a user's login rate limit for ten minutes from the command line. The running console reads the unlock from the
//! database.

use super::load_user;
use super::throttle::Attempt;
use crate::audit::AuditDraft;
use crate::auth::Auth;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::{Timestamp, UserId};
use std::collections::BTreeMap;

const UNLOCKS_SETTING: &str = "opened_logins";
/// The duration of an unlock: long enough for one login.
const UNLOCK_DURATION_MILLIS: i64 = 10 * 60 * 1000;

type UnlockTimes = BTreeMap<UserId, Timestamp>;

#[quorate_macros::boxed_futures]
impl Auth {
    /// Lifts the login rate limit for a user for the next ten minutes.
    pub async fn unlock_user(&self, permit: &Permit<act::ManageUsers>, user: &UserId) -> Result<(), CoreError> {
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let row = load_user(&mut tx, user).await?;
        let mut unlocks: UnlockTimes = tx.setting(UNLOCKS_SETTING).await?.unwrap_or_default();
        unlocks.retain(|_, at| is_unlock_active(*at, now));
        unlocks.insert(user.clone(), now);
        tx.set_setting(UNLOCKS_SETTING, &unlocks).await?;
        AuditDraft::by(permit.actor(), "user.unlock", &row.name).write(&mut tx, now).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Counts an attempt against the rate limit. If an admin has just unlocked `user`, the limit does not apply, except
    /// to second-factor codes entered after the unlock. `user` is `None` for an unknown name.
    pub(crate) async fn count_attempt_for_user(
        &self,
        attempt: Attempt<'_>,
        user: Option<&UserId>,
    ) -> Result<(), CoreError> {
        let Err(throttled) = self.count_attempt(attempt) else { return Ok(()) };
        let unlocks: UnlockTimes = self.store.setting(UNLOCKS_SETTING).await?.unwrap_or_default();
        let at = user.and_then(|user| unlocks.get(user)).filter(|at| is_unlock_active(**at, self.clock.now()));
        match (at, attempt) {
            (None, _) => Err(throttled),
            (Some(at), Attempt::Code { .. }) if self.login.throttle.reset_before(attempt, *at) => {
                self.count_attempt(attempt)
            }
            (Some(_), Attempt::Code { .. }) => Err(throttled),
            (Some(_), _) => Ok(()),
        }
    }
}

fn is_unlock_active(since: Timestamp, now: Timestamp) -> bool {
    now < since.plus_millis(UNLOCK_DURATION_MILLIS)
}
