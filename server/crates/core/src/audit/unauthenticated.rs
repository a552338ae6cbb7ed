//! Limits audit records that unauthenticated clients can cause to 100 at once and then one a minute, which reports how
//! many were dropped. Attempts on an existing user are always recorded; `auth` limits those.

use super::AuditDraft;
use crate::{audit::Audit, error::CoreError};
use quorate_domain::Timestamp;
use std::sync::{Mutex, PoisonError};

/// So many at once.
const AT_ONCE: u32 = 100;
/// One more after so long.
const EVERY_MILLIS: i64 = 60_000;

/// How many such rows may be made.
#[derive(Debug)]
pub(crate) struct RecordLimit(Mutex<Budget>);

#[derive(Debug)]
struct Budget {
    left: u32,
    /// Up to when it was filled up.
    filled: Timestamp,
    /// Since the last row.
    left_out: u64,
}

impl Default for RecordLimit {
    fn default() -> Self {
        Self(Mutex::new(Budget { left: AT_ONCE, filled: Timestamp(0), left_out: 0 }))
    }
}

impl RecordLimit {
    /// Takes a row; answers how many were left out before it, or none where this one is.
    fn take(&self, now: Timestamp) -> Option<u64> {
        let mut budget = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let more = (now.0 - budget.filled.0).max(0) / EVERY_MILLIS;
        if more > 0 {
            budget.left = u32::try_from(more).unwrap_or(AT_ONCE).saturating_add(budget.left).min(AT_ONCE);
            budget.filled = now;
        }
        if budget.left == 0 {
            budget.left_out += 1;
            return None;
        }
        budget.left -= 1;
        Some(std::mem::take(&mut budget.left_out))
    }
}

impl Audit {
    /// Writes a row about what nobody in particular tried, unless there are too many of them.
    ///
    /// # Errors
    /// The storage failed.
    pub(crate) async fn record_of_nobody(&self, mut draft: AuditDraft) -> Result<(), CoreError> {
        let Some(left_out) = self.unauthenticated.take(self.clock.now()) else { return Ok(()) };
        if left_out > 0 {
            let before = if draft.detail.is_empty() { String::new() } else { format!("{}; ", draft.detail) };
            draft.detail = format!("{before}earlier attempts by unauthenticated clients not recorded: {left_out}");
        }
        self.record(draft).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_a_hundred_and_then_one_a_minute_that_says_what_was_left_out() {
        let rows = RecordLimit::default();
        let now = Timestamp(1_795_000_000_000);
        assert_eq!((0..150).filter(|_| rows.take(now).is_some()).count(), 100);
        assert_eq!(rows.take(now.plus_millis(EVERY_MILLIS)), Some(50));
        assert_eq!(rows.take(now.plus_millis(EVERY_MILLIS)), None);
        let later = now.plus_millis(1000 * EVERY_MILLIS);
        assert_eq!(
            (0..150).filter(|_| rows.take(later).is_some()).count(),
            100,
            "and no more than that after a quiet day"
        );
    }
}
