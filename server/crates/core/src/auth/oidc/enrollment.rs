//! Enrollment of the first second factor for a user whose provider does not support re-authentication. Enrollment
//! normally requires re-authentication, which is impossible for such a user. For enrollment only, a recent login at the
//! provider is accepted instead.

use crate::actor::Actor;
use crate::auth::sessions::PENDING_LOGIN_TTL_MILLIS;
use quorate_domain::{Problem, ProblemKind, Timestamp, UserId};
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

/// The time until which each user may enroll without re-authentication.
#[derive(Debug, Default)]
pub(crate) struct EnrollmentWindows(Mutex<HashMap<UserId, Timestamp>>);

impl EnrollmentWindows {
    pub(super) fn open(&self, user: &UserId, now: Timestamp) {
        let mut windows = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        windows.retain(|_, until| now < *until);
        windows.insert(user.clone(), now.plus_millis(PENDING_LOGIN_TTL_MILLIS));
    }

    /// Whether the actor may enroll without re-authentication now. Always false if the actor has a password or a second
    /// factor.
    pub(crate) fn is_open(&self, actor: &Actor, now: Timestamp) -> bool {
        let windows = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        !actor.has_password && !actor.has_second_factor && windows.get(&actor.user).is_some_and(|until| now < *until)
    }
}

/// The error for a re-authentication at a provider that does not report `auth_time`.
pub(super) fn second_factor_required_error(actor: &Actor) -> Problem {
    let advice = match (actor.has_password, actor.has_second_factor) {
        (true, _) => "Close this tab and enter your password instead.",
        (false, true) => "Close this tab and enter a two-factor authentication code instead.",
        (false, false) => {
            "Set up two-factor authentication under Settings → Account within ten minutes, then confirm with a \
             code."
        }
    };
    let title = "The provider cannot re-authenticate you, because it does not report the login time (auth_time)";
    Problem::new(ProblemKind::Forbidden, title).with_detail(advice)
}
