//! Finds the leases that a client renews.
//!
//! Every election refills all TTLs, so readings are compared only within one Raft term. A lease was renewed if it
//! expires later than it did at its first reading. That includes a lease that has outlived its TTL.

use std::collections::{BTreeMap, BTreeSet};

/// etcd rounds the remaining TTL down to a second. The rest covers clocks that run at different speeds.
const MARGIN_MILLIS: u64 = 1500;
/// A new leader adds its election timeout to each TTL, and a member that is not the leader reports centuries.
const MAX_EXTENSION_SECONDS: i64 = 60;

/// The times are milliseconds on a monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct LeaseReading {
    pub id: i64,
    pub remaining_seconds: i64,
    pub granted_seconds: i64,
    pub asked_at: u64,
    pub answered_at: u64,
}

#[derive(Debug, Default)]
pub struct Renewals {
    term: u64,
    /// The latest time at which each lease expires without a renewal.
    expiries: BTreeMap<i64, u64>,
}

impl Renewals {
    /// Returns the renewed leases among `readings`, which must all come from the Raft term `term`.
    pub fn observe(&mut self, term: u64, readings: &[LeaseReading]) -> BTreeSet<i64> {
        let known = std::mem::take(&mut self.expiries);
        let mut renewed = BTreeSet::new();
        for lease in readings {
            if !(1..=lease.granted_seconds.saturating_add(MAX_EXTENSION_SECONDS)).contains(&lease.remaining_seconds) {
                continue;
            }
            let remaining = lease.remaining_seconds.unsigned_abs().saturating_mul(1000);
            let first = known.get(&lease.id).copied().filter(|_| term == self.term);
            let expiry = first.unwrap_or(remaining.saturating_add(lease.answered_at + MARGIN_MILLIS));
            if remaining.saturating_add(lease.asked_at) >= expiry {
                renewed.insert(lease.id);
            }
            self.expiries.insert(lease.id, expiry);
        }
        self.term = term;
        renewed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Whether the last of these `(term, second, remaining TTL)` of a lease of 30 seconds proves a renewal.
    fn is_renewed(readings: &[(u64, u64, i64)]) -> bool {
        let (mut renewals, mut is_renewed) = (Renewals::default(), false);
        for &(term, second, remaining_seconds) in readings {
            let (asked_at, answered_at) = (second * 1000, second * 1000 + 5);
            let lease = LeaseReading { id: 7, remaining_seconds, granted_seconds: 30, asked_at, answered_at };
            is_renewed = renewals.observe(term, &[lease]).contains(&7);
        }
        is_renewed
    }

    #[test]
    fn lease_that_expires_later_than_before_was_renewed() {
        assert!(is_renewed(&[(2, 0, 22), (2, 3, 29)]), "the TTL has risen");
        assert!(is_renewed(&[(2, 0, 29), (2, 1, 29), (2, 2, 29)]), "the TTL does not fall");
        assert!(is_renewed(&[(2, 0, 29), (2, 60, 3)]), "the lease has outlived its TTL");
        assert!(!is_renewed(&[(2, 0, 29)]));
    }

    #[test]
    fn elections_and_expiries_prove_nothing() {
        assert!(!is_renewed(&[(2, 0, 5), (3, 4, 30)]));
        assert!(!is_renewed(&[(2, 0, 5), (3, 4, 30), (3, 30, 4)]));
        assert!(is_renewed(&[(2, 0, 5), (3, 4, 30), (3, 30, 20)]));
        assert!(!is_renewed(&[(2, 0, 5), (2, 4, i64::MAX / 1_000_000_000)]), "the leader has stepped down");
        assert!(!is_renewed(&[(2, 0, 5), (2, 60, 0)]) && !is_renewed(&[(2, 0, 5), (2, 60, -1)]));
    }

    proptest! {
        #[test]
        fn lease_that_nobody_renews_is_never_reported(
            expiry in 0..60_000_u64,
            delays in prop::collection::vec((0..5000_u64, 0..3000_u64, 0..3000_u64), 1..20),
        ) {
            let (mut renewals, mut now) = (Renewals::default(), 0);
            for (pause, request, response) in delays {
                let asked_at = now + pause;
                now = asked_at + request + response;
                let remaining_seconds = (expiry.saturating_sub(asked_at + request) / 1000).cast_signed();
                let lease = LeaseReading { id: 7, remaining_seconds, granted_seconds: 60, asked_at, answered_at: now };
                prop_assert!(renewals.observe(2, &[lease]).is_empty());
            }
        }
    }
}
