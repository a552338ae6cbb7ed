//! Asking one member for ranges that belong together. Invariant: all answers are of one revision; where etcd has compacted
//! it away, those from then on are of the newest, and that is said.

use crate::visible::KeyRange;
use quorate_etcd::{EtcdError, MemberClient, Range, RangeEnd, RangeReply};
use std::time::Duration;
use tokio::time::Instant;

/// Asks, at one revision, until a moment.
pub struct RangeClient<'a> {
    client: &'a MemberClient,
    revision: i64,
    /// Why it is another revision than that of the first answer.
    switch_reason: Option<&'static str>,
    /// No answer is begun after this, when there is one already.
    soft_deadline: Instant,
    deadline: Instant,
    /// Known after the first keys-only range.
    omits_leases: Option<bool>,
}

impl<'a> RangeClient<'a> {
    /// At `revision`, or for 0 at that of the first answer.
    pub fn new(client: &'a MemberClient, revision: i64, timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            client,
            revision,
            switch_reason: None,
            soft_deadline: now + timeout / 2,
            deadline: now + timeout,
            omits_leases: None,
        }
    }

    /// The revision of the answers; 0 without one.
    pub fn revision(&self) -> u64 {
        u64::try_from(self.revision).unwrap_or_default()
    }

    /// Whether another answer might not come in time: half of it is over.
    pub fn is_past_soft_deadline(&self) -> bool {
        self.soft_deadline <= Instant::now()
    }

    /// The moment from which on it is.
    pub fn soft_deadline(&self) -> Instant {
        self.soft_deadline
    }

    /// What a reader should know; empty for nothing.
    pub fn note(&self) -> String {
        let describe = |reason| format!("{reason}. This and later pages show revision {}.", self.revision);
        self.switch_reason.map(describe).unwrap_or_default()
    }

    /// At most `limit` keys of a range, without values.
    ///
    /// # Errors
    /// [`EtcdError`].
    pub async fn keys(&mut self, range: &KeyRange, limit: usize) -> Result<RangeReply, EtcdError> {
        self.range(range, limit, true).await
    }

    /// At most `limit` keys of a range.
    ///
    /// # Errors
    /// [`EtcdError`].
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
        if keys_only && self.omits_leases.is_none() {
            self.omits_leases = Some(self.client.omits_leases(self.time_remaining()).await);
        }
        if keys_only && self.omits_leases == Some(true) {
            self.client.add_leases(&request, &mut reply, self.time_remaining()).await?;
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

/// Why the cluster does not have the revision (any more), for whoever reads pages of it; none if that is not what is wrong.
fn revision_unavailable_reason(error: &EtcdError) -> Option<&'static str> {
    if error.is_compacted() {
        return Some("etcd has compacted the revision of the first page");
    }
    error
        .is_future_revision()
        .then_some("The cluster's revision is older than that of the first page, for example after a restore")
}
