//! Sends a series of range requests to one member at one revision. If etcd has compacted that revision, later requests
//! use the latest revision and a note reports the switch.

use crate::visible::KeyRange;
use quorate_etcd::{EtcdError, MemberClient, Range, RangeEnd, RangeReply};
use std::time::Duration;
use tokio::time::Instant;

pub struct RangeClient<'a> {
    client: &'a MemberClient,
    revision: i64,
    /// Why the revision changed after the first response.
    switch_reason: Option<&'static str>,
    /// After this time, no further request is started once there are results.
    soft_deadline: Instant,
    deadline: Instant,
    /// Whether the member omits leases from keys-only ranges; `None` until the first keys-only range.
    keys_only_omits_leases: Option<bool>,
}

impl<'a> RangeClient<'a> {
    /// Reads at `revision`, or at the revision of the first response if it is 0.
    pub fn new(client: &'a MemberClient, revision: i64, timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            client,
            revision,
            switch_reason: None,
            soft_deadline: now + timeout / 2,
            deadline: now + timeout,
            keys_only_omits_leases: None,
        }
    }

    /// The revision of the responses, or 0 before the first response.
    pub fn revision(&self) -> u64 {
        u64::try_from(self.revision).unwrap_or_default()
    }

    /// Whether half of the timeout has passed, so that another response might not arrive in time.
    pub fn is_past_soft_deadline(&self) -> bool {
        self.soft_deadline <= Instant::now()
    }

    pub fn soft_deadline(&self) -> Instant {
        self.soft_deadline
    }

    pub fn note(&self) -> String {
        let describe = |reason| format!("{reason}. This and later pages show revision {}.", self.revision);
        self.switch_reason.map(describe).unwrap_or_default()
    }

    pub async fn keys(&mut self, range: &KeyRange, limit: usize) -> Result<RangeReply, EtcdError> {
        self.range(range, limit, true).await
    }

    pub async fn range(&mut self, range: &KeyRange, limit: usize, keys_only: bool) -> Result<RangeReply, EtcdError> {
        let mut request = Range {
            from: range.0.clone(),
            end: range.1.clone().map_or(RangeEnd::Last, RangeEnd::Before),
            limit: i64::try_from(limit).unwrap_or_default(),
            revision: self.revision,
            keys_only,
            ..Range::default()
        };
        let mut result = self.client.range(&request, self.time_remaining()).await;
        let unavailable = result.as_ref().err().and_then(revision_unavailable_reason);
        if self.revision != 0 && unavailable.is_some() {
            request.revision = 0;
            result = self.client.range(&request, self.time_remaining()).await;
            if result.is_ok() {
                self.switch_reason = unavailable;
            }
        }
        let mut reply = result?;
        if keys_only && self.keys_only_omits_leases.is_none() {
            self.keys_only_omits_leases = Some(self.client.keys_only_omits_leases(self.time_remaining()).await);
        }
        if keys_only && self.keys_only_omits_leases == Some(true) {
            self.client.fill_lease_ids(&request, &mut reply, self.time_remaining()).await?;
        }
        if request.revision == 0 {
            self.revision = reply.revision;
        }
        Ok(reply)
    }

    fn time_remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

fn revision_unavailable_reason(error: &EtcdError) -> Option<&'static str> {
    if error.is_compacted() {
        return Some("etcd has compacted the revision of the first page");
    }
    error
        .is_future_revision()
        .then_some("The cluster's revision is older than that of the first page, for example after a restore")
}
