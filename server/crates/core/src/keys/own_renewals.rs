//! Remembers the leases that users have renewed in the console, because those renewals are no sign of a client's life.

use quorate_domain::ClusterId;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Far longer than the time between two readings of a lease.
const RETENTION: Duration = Duration::from_secs(3600);

/// The latest time at which etcd can apply each renewal.
#[derive(Default)]
pub(super) struct OwnRenewals(Mutex<BTreeMap<(ClusterId, i64), Instant>>);

impl OwnRenewals {
    /// Call this before the request is sent.
    pub(super) fn record(&self, cluster: &ClusterId, lease: i64, deadline: Instant) {
        let mut renewals = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        renewals.retain(|_, at| at.elapsed() < RETENTION);
        renewals.insert((cluster.clone(), lease), deadline);
    }

    pub(super) fn has_since(&self, cluster: &ClusterId, lease: i64, since: Instant) -> bool {
        let renewals = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        renewals.get(&(cluster.clone(), lease)).is_some_and(|deadline| *deadline >= since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_covers_only_its_lease_until_its_deadline() {
        let [cluster, other] = [1, 2].map(|byte| ClusterId::from_random([byte; 10]));
        let (renewals, now, second) = (OwnRenewals::default(), Instant::now(), Duration::from_secs(1));
        renewals.record(&cluster, 7, now + second);

        assert!(renewals.has_since(&cluster, 7, now));
        assert!(!renewals.has_since(&cluster, 7, now + 2 * second));
        assert!(!renewals.has_since(&cluster, 8, now) && !renewals.has_since(&other, 7, now));
    }
}
