//! Queries the TTLs of the leases in one segment. Watch events have no TTL, so it must be read while the lease exists.

use crate::backups::Backups;
use quorate_domain::ClusterId;
use quorate_etcd::{EtcdError, MemberClient};
use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const MAX_CONCURRENT_REQUESTS: usize = 128;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long requests are repeated without any success. It covers an election, but is short because the segment is not
/// stored meanwhile.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct LeaseTtls {
    /// Granted seconds by lease ID; 0 if unknown.
    ttls: BTreeMap<i64, i64>,
    requests: JoinSet<(i64, Result<i64, EtcdError>)>,
    unanswered: Vec<i64>,
}

#[quorate_macros::boxed_futures]
impl LeaseTtls {
    /// Starts the query for a lease, unless the segment already has it. Waits while too many requests are running.
    pub async fn add(&mut self, lease: i64, client: &MemberClient) {
        if self.ttls.contains_key(&lease) {
            return;
        }
        self.ttls.insert(lease, 0);
        self.request(lease, client).await;
    }

    /// Waits for all TTLs. Failed requests are repeated on a new connection, which can be to another member.
    pub async fn finish(mut self, service: &Backups, cluster: &ClusterId) -> BTreeMap<i64, i64> {
        self.collect_replies(0).await;

        let mut last_progress = Instant::now();
        while !self.unanswered.is_empty() && last_progress.elapsed() < RETRY_TIMEOUT {
            sleep(RETRY_DELAY).await;
            let Ok(client) = Box::pin(service.connect_to_best_member(cluster)).await else { continue };

            let leases = mem::take(&mut self.unanswered);
            for lease in &leases {
                self.request(*lease, &client).await;
            }
            self.collect_replies(0).await;
            if self.unanswered.len() < leases.len() {
                last_progress = Instant::now();
            }
        }

        if !self.unanswered.is_empty() {
            tracing::warn!(%cluster, leases = self.unanswered.len(), "cannot read lease TTLs for continuous backup");
        }
        self.ttls
    }

    async fn request(&mut self, lease: i64, client: &MemberClient) {
        self.collect_replies(MAX_CONCURRENT_REQUESTS - 1).await;
        // With an unresponsive member, each further group of requests would wait for the timeout.
        if !self.unanswered.is_empty() {
            self.unanswered.push(lease);
            return;
        }

        let client = client.clone();
        self.requests.spawn(async move {
            (lease, client.lease(lease, false, REQUEST_TIMEOUT).await.map(|reply| reply.granted))
        });
    }

    async fn collect_replies(&mut self, max_running: usize) {
        while self.requests.len() > max_running {
            let Some(Ok((lease, reply))) = self.requests.join_next().await else { continue };
            match reply {
                Ok(ttl) => {
                    self.ttls.insert(lease, ttl.max(0));
                }
                Err(error) if error.is_lease_not_found() => {}
                Err(_) => self.unanswered.push(lease),
            }
        }
    }
}
