//! Linearizable key reads. An unreachable member causes a failover to another member; an error from etcd does not.

use crate::error::CoreError;
use crate::keys::Keys;
use crate::keys::client::etcd_error_to_problem;
use quorate_domain::ClusterId;
use quorate_domain::ids::LeaseId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::KeyMeta;
use quorate_etcd::{EtcdError, Pair, Range, RangeReply};
use std::time::Duration;

pub(in crate::keys) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(in crate::keys) enum KeyReadError {
    Etcd(EtcdError),
    /// The console failed, or no member is reachable.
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
            KeyReadError::Etcd(error) => etcd_error_to_problem(error),
            KeyReadError::Console(error) => error,
        }
    }
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Reads a range. Retries on another member if the member is unreachable or has no leader.
    pub(in crate::keys) async fn read_range(
        &self,
        cluster: &ClusterId,
        range: &Range,
    ) -> Result<RangeReply, KeyReadError> {
        self.try_read_with_failover(cluster, async |client| client.range(range, REQUEST_TIMEOUT).await).await
    }

    /// Returns the key at `revision` (0 for the latest) and the cluster's current revision.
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

/// Converts an etcd revision, which is never negative, to the API type.
pub(in crate::keys) fn to_api_revision(revision: i64) -> JsonU64 {
    JsonU64(u64::try_from(revision).unwrap_or_default())
}

/// Converts an API revision to etcd's type. An out-of-range value becomes a future revision that is never reached.
pub(in crate::keys) fn to_etcd_revision(revision: JsonU64) -> i64 {
    i64::try_from(revision.0).unwrap_or(i64::MAX)
}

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
