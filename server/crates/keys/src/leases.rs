//! Finds the lease for a key that is created again. Without its lease, the key would never expire; for example, a lock
//! would never be released.

use quorate_domain::LeaseId;
use quorate_etcd::{EtcdError, MemberClient, PutLease};
use std::collections::BTreeMap;
use std::time::Duration;

/// Remembers which leases are alive, for the duration of one transaction.
#[derive(Default)]
pub struct LiveLeases(BTreeMap<i64, bool>);

impl LiveLeases {
    /// The lease for a key that had `lease`. `None` if that lease has expired, or the console cannot use it.
    pub async fn restore(
        &mut self,
        client: &MemberClient,
        lease: Option<LeaseId>,
        deadline: Duration,
    ) -> Result<Option<PutLease>, EtcdError> {
        let Some(lease) = lease.map(|lease| lease.0.cast_signed()) else { return Ok(Some(PutLease::None)) };
        let is_live = match self.0.get(&lease) {
            Some(is_live) => *is_live,
            None => match client.lease(lease, false, deadline).await {
                // The lease has keys that the console's etcd user cannot access.
                Err(error) if error.is_denied() => false,
                reply => reply?.ttl > 0,
            },
        };
        self.0.insert(lease, is_live);
        Ok(is_live.then_some(PutLease::Id(lease)))
    }
}
