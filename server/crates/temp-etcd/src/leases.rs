//! Leases of a throw-away etcd are kept alive, because nobody else does it: otherwise their keys would go, and it would not be
//! what the snapshot is.

use futures::{StreamExt, stream};
use quorate_etcd::MemberClient;
use std::time::Duration;
use tokio::time::sleep;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How many are asked for at once.
const MAX_CONCURRENT_RENEWALS: usize = 16;
/// etcd gives no lease less than this many seconds.
const MIN_TTL_SECONDS: i64 = 1;
/// Nobody makes leases there, so this is often enough to look for the few that were missed.
const MAX_TTL_SECONDS: i64 = 60;

/// Keeps all leases alive until it is aborted. A round is repeated after a third of the shortest one's time.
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
        let shortest = ttls.into_iter().min().unwrap_or(MIN_TTL_SECONDS).clamp(MIN_TTL_SECONDS, MAX_TTL_SECONDS);
        sleep(Duration::from_millis(shortest.unsigned_abs() * 1000 / 3)).await;
    }
}
