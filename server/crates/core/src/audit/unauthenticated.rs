//! Rate-limits the audit records that unauthenticated clients can cause: a burst of 100, then one record per minute.
//! The next written record reports how many were dropped. Attempts on an existing user are always recorded; `auth`
//! rate-limits those attempts.

use super::AuditDraft;
use crate::audit::Audit;
use crate::error::CoreError;
use quorate_domain::Timestamp;
use std::sync::{Mutex, PoisonError};

const BURST_RECORDS: u32 = 100;
const REFILL_INTERVAL_MILLIS: i64 = 60_000;

/// A token bucket for audit records caused by unauthenticated clients.
#[derive(Debug)]
pub(crate) struct AuditRateLimiter(Mutex<TokenBucket>);

#[derive(Debug)]
struct TokenBucket {
    remaining: u32,
    refilled_at: Timestamp,
    /// The number of records dropped since the last written record.
    dropped: u64,
}

impl Default for AuditRateLimiter {
    fn default() -> Self {
        Self(Mutex::new(TokenBucket { remaining: BURST_RECORDS, refilled_at: Timestamp(0), dropped: 0 }))
    }
}

impl AuditRateLimiter {
    /// Consumes budget for one record. Returns the number of records dropped before it, or `None` if it must be dropped
    /// too.
    fn take(&self, now: Timestamp) -> Option<u64> {
        let mut budget = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let refill = (now.0 - budget.refilled_at.0).max(0) / REFILL_INTERVAL_MILLIS;
        if refill > 0 {
            budget.remaining =
                u32::try_from(refill).unwrap_or(BURST_RECORDS).saturating_add(budget.remaining).min(BURST_RECORDS);
            budget.refilled_at = now;
        }
        if budget.remaining == 0 {
            budget.dropped += 1;
            return None;
        }
        budget.remaining -= 1;
        Some(std::mem::take(&mut budget.dropped))
    }
}

#[quorate_macros::boxed_futures]
impl Audit {
    pub(crate) async fn record_unauthenticated(&self, mut draft: AuditDraft) -> Result<(), CoreError> {
        let Some(dropped) = self.unauthenticated.take(self.clock.now()) else { return Ok(()) };
        if dropped > 0 {
            let prefix = if draft.detail.is_empty() { String::new() } else { format!("{}; ", draft.detail) };
            draft.detail = format!("{prefix}earlier attempts by unauthenticated clients not recorded: {dropped}");
        }
        self.record(draft).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_a_burst_then_one_record_per_minute_with_the_drop_count() {
        let limit = AuditRateLimiter::default();
        let now = Timestamp(1_795_000_000_000);
        assert_eq!((0..150).filter(|_| limit.take(now).is_some()).count(), 100);
        assert_eq!(limit.take(now.plus_millis(REFILL_INTERVAL_MILLIS)), Some(50));
        assert_eq!(limit.take(now.plus_millis(REFILL_INTERVAL_MILLIS)), None);
        let later = now.plus_millis(1000 * REFILL_INTERVAL_MILLIS);
        assert_eq!((0..150).filter(|_| limit.take(later).is_some()).count(), 100, "the budget is capped");
    }
}
