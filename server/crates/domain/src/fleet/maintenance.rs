//! A time in which somebody works on a cluster and others keep off. Invariant: it has an end, a reason and a person; when it is
//! over nobody has to do anything. What keeps off is decided where things are started (`core::maintenance`).

use crate::{ids::UserId, problem::FieldError, time::Timestamp};
use serde::{Deserialize, Serialize};

const DAY: i64 = 86_400_000;
/// The longest one: what takes longer is no maintenance, and an end nobody waits for is forgotten.
const LONGEST_DAYS: i64 = 30;
/// How far ahead one may be planned.
const AHEAD_DAYS: i64 = 90;
/// The most characters of a reason.
const REASON_MAX: usize = 200;

/// A maintenance window of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Maintenance {
    /// Start time.
    pub from: Timestamp,
    /// End time.
    pub until: Timestamp,
    /// Reason.
    pub reason: String,
    /// Who set the window, as named in the audit log.
    pub actor: String,
    /// The user who set the window, or the owner of the token that did. Other users cannot start operations during the
    /// window.
    pub user: UserId,
}

/// Where a maintenance stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It is to come.
    Planned,
    /// It goes on.
    Active,
    /// It is over.
    Over,
}

impl Maintenance {
    /// Where it stands at a moment: it begins with `from`, and is over with `until`.
    pub fn phase(&self, now: Timestamp) -> Phase {
        if now >= self.until {
            Phase::Over
        } else if now >= self.from {
            Phase::Active
        } else {
            Phase::Planned
        }
    }
}

/// A request to set a maintenance window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NewMaintenance {
    /// Start time; now if omitted or in the past.
    #[serde(default)]
    pub from: Option<Timestamp>,
    /// End time.
    pub until: Timestamp,
    /// Reason, shown to users who are blocked by the window.
    pub reason: String,
}

impl NewMaintenance {
    /// The maintenance that `actor` sets at `now`.
    ///
    /// # Errors
    /// What is wrong at `from`, `until` or `reason`.
    pub fn set_by(self, actor: String, user: UserId, now: Timestamp) -> Result<Maintenance, Vec<FieldError>> {
        let from = self.from.unwrap_or(now).max(now);
        let reason = self.reason.trim().to_owned();
        let mut wrong = Vec::new();
        let mut say = |field: &str, message: String| wrong.push(FieldError { field: field.into(), message });
        if self.until <= from {
            say("until", "The end must be in the future and after the start".into());
        } else if self.until > from.plus_millis(LONGEST_DAYS * DAY) {
            say(
                "until",
                format!(
                    "A maintenance window can last at most {LONGEST_DAYS} days; set another one if you need more time"
                ),
            );
        }
        if from > now.plus_millis(AHEAD_DAYS * DAY) {
            say("from", format!("The start can be at most {AHEAD_DAYS} days in the future"));
        }
        if reason.is_empty() {
            say("reason", "Enter a reason. It is shown to users who are blocked by the maintenance window".into());
        } else if reason.chars().count() > REASON_MAX || reason.chars().any(char::is_control) {
            say("reason", format!("The reason must be one line of at most {REASON_MAX} characters"));
        }
        if wrong.is_empty() { Ok(Maintenance { from, until: self.until, reason, actor, user }) } else { Err(wrong) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);

    fn asked(from: Option<i64>, until: i64, reason: &str) -> Result<Maintenance, Vec<String>> {
        let from = from.map(|millis| NOW.plus_millis(millis));
        let new = NewMaintenance { from, until: NOW.plus_millis(until), reason: reason.into() };
        let fields = |wrong: Vec<FieldError>| wrong.into_iter().map(|wrong| wrong.field).collect();
        new.set_by("anna".into(), UserId::from_random([1; 10]), NOW).map_err(fields)
    }

    #[test]
    fn it_begins_goes_on_and_is_over() {
        let planned = asked(Some(1000), 2000, " disks ").expect("maintenance");
        assert_eq!(planned.reason, "disks");
        let at = |millis| planned.phase(NOW.plus_millis(millis));
        assert_eq!(
            [at(999), at(1000), at(1999), at(2000)],
            [Phase::Planned, Phase::Active, Phase::Active, Phase::Over]
        );
    }

    #[test]
    fn one_that_began_in_the_past_begins_now() {
        assert_eq!(asked(Some(-5000), 1000, "x").expect("maintenance").from, NOW);
        assert_eq!(asked(None, 1000, "x").expect("maintenance").from, NOW);
    }

    #[test]
    fn it_always_has_an_end_and_a_reason() {
        assert_eq!(asked(None, 0, "").expect_err("wrong"), ["until", "reason"]);
        assert_eq!(asked(Some(5000), 5000, "x").expect_err("wrong"), ["until"]);
        assert_eq!(asked(None, 31 * DAY, "x").expect_err("wrong"), ["until"]);
        assert_eq!(asked(Some(91 * DAY), 92 * DAY, "x").expect_err("wrong"), ["from"]);
        assert_eq!(asked(None, 1000, "a\nb").expect_err("wrong"), ["reason"]);
        assert_eq!(asked(None, 1000, &"x".repeat(201)).expect_err("wrong"), ["reason"]);
    }
}
