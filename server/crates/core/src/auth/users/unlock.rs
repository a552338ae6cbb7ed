//! Lifts a user's login rate limit for ten minutes from the command line. The running console reads this from the
//! database.

use super::{throttle::Tries, user_in};
use crate::{
    audit::AuditDraft,
    auth::Auth,
    error::CoreError,
    permit::{Permit, act},
};
use quorate_domain::{Timestamp, UserId};
use std::collections::BTreeMap;

/// The setting that says for whom, and since when.
const OPENED: &str = "opened_logins";
/// How long: time to log in once.
const OPEN_MILLIS: i64 = 10 * 60 * 1000;

/// Since when the door is open, by user.
type Opened = BTreeMap<UserId, Timestamp>;

impl Auth {
    /// Lets a user log in who would have to wait because of what others tried, for ten minutes from now on.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn unlock_user(&self, permit: &Permit<act::ManageUsers>, user: &UserId) -> Result<(), CoreError> {
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let row = user_in(&mut tx, user).await?;
        let mut opened: Opened = tx.setting(OPENED).await?.unwrap_or_default();
        opened.retain(|_, at| is_open(*at, now));
        opened.insert(user.clone(), now);
        tx.set_setting(OPENED, &opened).await?;
        AuditDraft::by(permit.actor(), "user.unlock", &row.name).write(&mut tx, now).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Counts a try that is about `user`, or about a name that nobody has.
    ///
    /// # Errors
    /// `Throttled`.
    pub(crate) async fn begin_try_of(&self, tries: Tries<'_>, user: Option<&UserId>) -> Result<(), CoreError> {
        let Err(wait) = self.begin_try(tries) else { return Ok(()) };
        let opened: Opened = self.store.setting(OPENED).await?.unwrap_or_default();
        let at = user.and_then(|user| opened.get(user)).filter(|at| is_open(**at, self.clock.now()));
        match (at, tries) {
            (None, _) => Err(wait),
            (Some(at), Tries::Codes { .. }) if self.login.throttle.forgive(tries, *at) => self.begin_try(tries),
            (Some(_), Tries::Codes { .. }) => Err(wait),
            (Some(_), _) => Ok(()),
        }
    }
}

fn is_open(since: Timestamp, now: Timestamp) -> bool {
    now < since.plus_millis(OPEN_MILLIS)
}
