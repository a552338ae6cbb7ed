//! Finds the API servers that were stopped.
//!
//! kube-apiserver deletes its key in `masterleases/` when it shuts down. A server that only loses its connection
//! also loses that key, but not before the key's lease has run out.

use super::LeaseReading;
use std::collections::BTreeMap;

/// A key, with the revision that created it.
type Incarnation = (Vec<u8>, i64);

#[derive(Debug, Default)]
pub struct Stops {
    /// The earliest time at which each key expires.
    expiries: BTreeMap<Incarnation, u64>,
}

impl Stops {
    /// Returns the keys that were deleted since the last call. `keys` were listed before `now`, and their leases are
    /// on the same clock. A key without the reading of its lease can expire at any time.
    pub fn observe(&mut self, keys: &[(Incarnation, Option<&LeaseReading>)], now: u64) -> Vec<Vec<u8>> {
        let expiry = |lease: &LeaseReading| {
            let seconds = lease.remaining_seconds.min(lease.granted_seconds);
            lease.asked_at.saturating_add(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000))
        };
        let current = keys.iter().map(|(key, lease)| (key.clone(), lease.map_or(0, expiry))).collect();
        let known = std::mem::replace(&mut self.expiries, current);
        let deleted = known.into_iter().filter(|(key, expiry)| now < *expiry && !self.expiries.contains_key(key));
        deleted.map(|((key, _), _)| key).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_key_that_vanishes_before_its_expiry_shows_a_stop() {
        let lease = LeaseReading { id: 7, remaining_seconds: 6, granted_seconds: 15, asked_at: 0, answered_at: 1 };
        let key = |created| ((b"a".to_vec(), created), Some(&lease));
        for (later, now, is_stop) in [
            (vec![key(5)], 1000, false),
            (vec![], 1000, true),
            (vec![key(9)], 5999, true),
            (vec![], 6000, false),
            (vec![key(9)], 20_000, false),
        ] {
            let mut stops = Stops::default();
            assert!(stops.observe(&[key(5)], 1).is_empty());
            assert_eq!(stops.observe(&later, now) == [b"a"], is_stop, "{later:?} at {now}");
        }
    }
}
