//! `Idempotency-Key` support: a start request that is sent twice starts one operation.
//!
//! A key belongs to one caller and one request body. A duplicate request waits while the first request is in flight. A
//! bounded number of keys is kept in memory for a day. A restart loses the keys, but an operation's locks on its
//! cluster and hosts still prevent a duplicate operation.

use quorate_domain::{OperationId, Problem, ProblemKind, Timestamp};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

const RETENTION_MILLIS: u64 = 24 * 60 * 60 * 1000;
const MAX_KEYS: usize = 1000;

/// The state of one idempotency key.
#[derive(Debug, Default)]
pub struct IdempotencySlot {
    /// The hash of the request and the operation that it started.
    pub started: Option<(String, OperationId)>,
}

type SlotsByKey = HashMap<(String, String), (Timestamp, Arc<AsyncMutex<IdempotencySlot>>)>;

/// The idempotency keys of all callers.
#[derive(Clone, Debug, Default)]
pub struct IdempotencyCache(Arc<Mutex<SlotsByKey>>);

impl IdempotencyCache {
    /// Locks the slot for `actor`'s `key` until the guard is dropped. Rejects a key that is empty or longer than 200
    /// characters.
    pub async fn lock(
        &self,
        actor: &str,
        key: &str,
        now: Timestamp,
    ) -> Result<OwnedMutexGuard<IdempotencySlot>, Problem> {
        if key.is_empty() || key.len() > 200 {
            return Err(Problem::new(ProblemKind::Invalid, "Idempotency-Key must be 1 to 200 characters long"));
        }
        let slot = {
            let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            slots.retain(|_, (at, _)| now.since(*at) < RETENTION_MILLIS);
            if slots.len() >= MAX_KEYS
                && let Some(oldest) = slots.iter().min_by_key(|(_, (at, _))| *at).map(|(key, _)| key.clone())
            {
                slots.remove(&oldest);
            }
            let entry = slots.entry((actor.to_owned(), key.to_owned())).or_insert_with(|| (now, Arc::default()));
            Arc::clone(&entry.1)
        };
        Ok(slot.lock_owned().await)
    }
}
