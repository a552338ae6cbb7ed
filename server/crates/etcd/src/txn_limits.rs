//! Tests whether a member would accept a transaction. etcd does not report its limits, and a cluster may have no hosts
//! whose configuration the console can read.

use crate::client::MemberClient;
use crate::error::EtcdError;
use etcd_client::{Compare, CompareOp, Txn};
use std::time::Duration;

/// etcd lets gRPC receive this much more than `--max-request-bytes` (`grpcOverheadBytes`).
const GRPC_OVERHEAD_BYTES: usize = 512 << 10;
/// Upper bounds for the encoding of one guarded write, and for the header that etcd adds to a proposal.
const WRITE_OVERHEAD_BYTES: usize = 64;
const HEADER_BYTES: usize = 512;
/// The console holds a transaction in memory. etcd recommends a limit of at most 10 MiB.
const MAX_TXN_BYTES: usize = 32 << 20;

/// The size of a [`crate::GuardedTxn`] with one guard for each write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TxnSize {
    pub writes: usize,
    bytes: usize,
}

impl TxnSize {
    pub fn add_write(&mut self, key_bytes: usize, value_bytes: usize) {
        self.writes += 1;
        // The key is in the guard, in the write, and in the read that follows a failed guard.
        self.bytes += 3 * key_bytes + value_bytes + WRITE_OVERHEAD_BYTES;
    }

    pub fn exceeds_memory_limit(self) -> bool {
        self.bytes > MAX_TXN_BYTES
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnLimit {
    Operations,
    Bytes,
    /// The console's own limit.
    Memory,
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// Returns the limit that a transaction of `size` would exceed on this member.
    pub async fn exceeded_txn_limit(&self, size: TxnSize, deadline: Duration) -> Result<Option<TxnLimit>, EtcdError> {
        if size.exceeds_memory_limit() {
            return Ok(Some(TxnLimit::Memory));
        }
        match self.probe_txn(size.writes, 0, deadline).await? {
            None => self.probe_txn(1, size.bytes + HEADER_BYTES + GRPC_OVERHEAD_BYTES, deadline).await,
            limit => Ok(limit),
        }
    }

    /// Sends comparisons of the empty key. etcd rejects them directly after it has checked the limits, so the request
    /// reaches neither Raft nor the database.
    async fn probe_txn(&self, count: usize, padding: usize, deadline: Duration) -> Result<Option<TxnLimit>, EtcdError> {
        let probe = self.call(deadline, async |etcd| {
            let mut compares = vec![Compare::value("", CompareOp::Equal, vec![0_u8; padding])];
            compares.extend((1..count).map(|_| Compare::version("", CompareOp::Equal, 0)));
            etcd.kv_client().txn(Txn::new().when(compares)).await?;
            Ok(())
        });
        match probe.await {
            Err(error) if error.is_too_many_operations() => Ok(Some(TxnLimit::Operations)),
            Err(error) if error.is_request_too_large() => Ok(Some(TxnLimit::Bytes)),
            Err(error) if !error.is_empty_key() => Err(error),
            _ => Ok(None),
        }
    }
}
