//! Reading keys through whichever member answers. Invariant: what is read is confirmed by a majority; a member that is silent
//! is left for another one, and a refusal of etcd's is nobody's silence.

use crate::{
    error::CoreError,
    keys::{Keys, client::key_problem},
};
use quorate_domain::{ClusterId, ids::LeaseId, json_u64::JsonU64, keys::KeyMeta};
use quorate_etcd::{EtcdError, Pair, Range, RangeReply};
use std::time::Duration;

/// How long one answer may take.
pub(in crate::keys) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Why nothing was read.
pub(in crate::keys) enum KeyReadError {
    /// etcd, or the way to it.
    Etcd(EtcdError),
    /// The console, or nobody to ask.
    Console(CoreError),
}

impl KeyReadError {
    pub(in crate::keys) fn is_compacted(&self) -> bool {
        matches!(self, Self::Etcd(error) if error.is_compacted())
    }
}

impl From<KeyReadError> for CoreError {
    fn from(read_error: KeyReadError) -> Self {
        match read_error {
            KeyReadError::Etcd(error) => key_problem(error),
            KeyReadError::Console(error) => error,
        }
    }
}

impl Keys {
    /// Reads a range, asking another member when one is silent or follows no leader.
    pub(in crate::keys) async fn read_range(
        &self,
        cluster: &ClusterId,
        range: &Range,
    ) -> Result<RangeReply, KeyReadError> {
        self.try_read_with_failover(cluster, async |client| client.range(range, REQUEST_TIMEOUT).await).await
    }

    /// One key as it was at `revision` (0 for now), and the revision of the cluster.
    pub(in crate::keys) async fn read_key(
        &self,
        cluster: &ClusterId,
        key: &[u8],
        revision: i64,
    ) -> Result<(Option<Pair>, i64), KeyReadError> {
        let reply = self.read_range(cluster, &Range { revision, ..Range::single(key) }).await?;
        Ok((reply.pairs.into_iter().next(), reply.revision))
    }
}

/// A revision as it is shown; etcd's are never negative.
pub(in crate::keys) fn to_api_revision(revision: i64) -> JsonU64 {
    JsonU64(u64::try_from(revision).unwrap_or_default())
}

/// A revision as etcd takes it; what no revision can be is one that never comes.
pub(in crate::keys) fn to_etcd_revision(revision: JsonU64) -> i64 {
    i64::try_from(revision.0).unwrap_or(i64::MAX)
}

/// What is known of a key besides its value.
pub(in crate::keys) fn meta_of(pair: &Pair) -> KeyMeta {
    KeyMeta {
        create_revision: to_api_revision(pair.create_revision),
        mod_revision: to_api_revision(pair.mod_revision),
        version: to_api_revision(pair.version),
        lease: (pair.lease != 0).then(|| LeaseId(pair.lease.cast_unsigned())),
        size: Some(JsonU64(pair.value.len() as u64)),
        changed_at: None,
    }
}
