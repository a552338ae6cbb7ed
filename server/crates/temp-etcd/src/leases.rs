//! Keeps the leases of a temporary etcd alive. No client renews them, so their keys would otherwise expire and the data
//! would differ from the snapshot.

use futures::{StreamExt, stream};
use quorate_etcd::MemberClient;
use std::time::Duration;
use tokio::time::sleep;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_RENEWALS: usize = 16;
/// The shortest lease TTL that etcd grants.
const MIN_TTL_SECONDS: i64 = 1;
/// Caps the TTL from which the renewal interval is calculated, so that a failed renewal is retried soon even if the
/// other leases have long TTLs.
const MAX_TTL_SECONDS: i64 = 60;

/// Renews all leases until the task is aborted, at intervals of a third of the shortest TTL.
pub(crate) async fn keep_alive(client: MemberClient) {
    loop {
        let Ok(leases) = client.leases(REQUEST_TIMEOUT).await else {
            sleep(Duration::from_secs(1)).await;
            continue;
        };
        if leases.is_empty() {
            return;
        }
        let client = &client;
        let renewals = stream::iter(leases)
            .map(|lease| client.keep_lease_alive(lease, REQUEST_TIMEOUT))
            .buffer_unordered(MAX_CONCURRENT_RENEWALS);
        let ttls = renewals.filter_map(async |ttl| ttl.ok().filter(|ttl| *ttl > 0)).collect::<Vec<i64>>().await;
        let shortest_ttl = ttls.into_iter().min().unwrap_or(MIN_TTL_SECONDS).clamp(MIN_TTL_SECONDS, MAX_TTL_SECONDS);
        sleep(Duration::from_millis(shortest_ttl.unsigned_abs() * 1000 / 3)).await;
    }
}
