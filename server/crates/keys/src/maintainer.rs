//! Builds an index and keeps it up to date for as long as its maintainer exists.
//!
//! A readable index is always a complete state of the cluster at the reported revision. Memory counts against the
//! budget from the start of the build, and is released when the maintainer is dropped.

mod follow;
mod list;
mod task;

use crate::budget::{IndexMemoryBudget, MemoryReservation, OverBudget};
use crate::index::{IncrementalSearch, KeyIndex};
use crate::matcher::Matcher;
use crate::visible::VisibleKeys;
use async_trait::async_trait;
use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{IndexPhase, IndexState, Key, KeySearch, SearchPage};
use quorate_etcd::MemberClient;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

/// The longest time for which a search holds the lock at once. Updates are delayed during that time.
const MAX_LOCK_TIME: Duration = Duration::from_millis(5);

#[async_trait]
pub trait IndexSource: Send + Sync + 'static {
    /// Returns a reachable member, or a user-facing reason why there is none. Called again after each failure, so that
    /// another member can be chosen.
    async fn client(&self) -> Result<MemberClient, String>;

    fn now(&self) -> Timestamp;

    async fn revision_history(&self) -> Vec<(Timestamp, JsonU64)> {
        Vec::new()
    }
}

/// Maintains the index of one cluster. Dropping it ends the watch and frees the memory.
pub struct IndexMaintainer {
    shared: Arc<SharedIndex>,
    task: JoinHandle<()>,
}

impl IndexMaintainer {
    /// Starts listing the keys and then watching them. Must be called within a Tokio runtime.
    pub fn start(source: Arc<dyn IndexSource>, budget: Arc<IndexMemoryBudget>) -> Self {
        let shared = Arc::new(SharedIndex::new(budget));
        let task = tokio::spawn(task::maintain(source, shared.clone()));
        Self { shared, task }
    }

    pub fn state(&self) -> IndexState {
        self.shared.read().state()
    }

    /// Runs `reader` on the index. Returns `None` during the first build or if there is no index. Updates are blocked
    /// while `reader` runs, so a search must use [`Self::search`].
    pub fn read<T>(&self, reader: impl FnOnce(&KeyIndex) -> T) -> Option<T> {
        self.shared.read().index.as_ref().map(reader)
    }

    /// Searches the index for at most `time_limit`, releasing the lock frequently so that updates can proceed. Returns
    /// `None` if there is no index.
    pub fn search(
        &self,
        search: &KeySearch,
        matcher: &Matcher,
        visible: &VisibleKeys,
        time_limit: Duration,
    ) -> Option<SearchPage> {
        let deadline = Instant::now() + time_limit;
        let mut incremental_search = IncrementalSearch::new(search);
        loop {
            let lock_deadline = deadline.min(Instant::now() + MAX_LOCK_TIME);
            let guard = self.shared.read();
            let finished =
                incremental_search.resume(guard.index.as_ref()?, matcher, visible, || Instant::now() >= lock_deadline);
            drop(guard);
            if finished || Instant::now() >= deadline {
                return Some(incremental_search.into_page());
            }
        }
    }

    /// Returns whether the index exists, waiting at most `max_wait` for the first build.
    pub async fn wait_until_built(&self, max_wait: Duration) -> bool {
        let mut revisions = self.shared.revision.subscribe();
        let (phase, exists) = {
            let guard = self.shared.read();
            (guard.state.phase, guard.index.is_some())
        };
        if exists || phase != IndexPhase::Building {
            return exists;
        }
        timeout(max_wait, revisions.wait_for(|current| *current > 0)).await.is_ok_and(|result| result.is_ok())
    }

    /// Waits at most `max_wait` for the index to reach `revision`, so that a writer sees its own write. Returns false
    /// at once if there is no index.
    pub async fn wait_for_revision(&self, revision: u64, max_wait: Duration) -> bool {
        if self.shared.read().index.is_none() {
            return false;
        }
        let mut revisions = self.shared.revision.subscribe();
        let caught_up = revisions.wait_for(|current| *current >= revision);
        timeout(max_wait, caught_up).await.is_ok_and(|result| result.is_ok())
    }

    /// Stores value sizes, given as key, mod revision and size, sorted by key.
    pub fn set_sizes(&self, sizes: &[(Key, u64, u64)], at: Timestamp) {
        let mut guard = self.shared.write();
        let Some(index) = guard.index.as_mut() else { return };
        index.set_sizes(sizes);
        guard.state.sizes_at = Some(at);
        // Ignore an exceeded budget here. The watch task drops the index at the next change, because that task is also
        // responsible for rebuilding the index.
        let _ = guard.reserve_memory(0);
    }
}

impl Drop for IndexMaintainer {
    fn drop(&mut self) {
        self.task.abort();
        // Free the memory now, without waiting for the task to stop.
        let mut guard = self.shared.write();
        guard.index = None;
        guard.reservation = None;
    }
}

struct SharedIndex {
    slot: RwLock<IndexSlot>,
    revision: watch::Sender<u64>,
}

/// The index with its status and memory reservation.
struct IndexSlot {
    index: Option<KeyIndex>,
    cluster_id: u64,
    state: IndexState,
    /// `None` after the maintainer is dropped.
    reservation: Option<MemoryReservation>,
}

impl SharedIndex {
    fn new(budget: Arc<IndexMemoryBudget>) -> Self {
        let state = IndexState { phase: IndexPhase::Building, ..IndexState::default() };
        let slot = IndexSlot { index: None, cluster_id: 0, state, reservation: Some(MemoryReservation::new(budget)) };
        Self { slot: RwLock::new(slot), revision: watch::Sender::new(0) }
    }

    fn read(&self) -> RwLockReadGuard<'_, IndexSlot> {
        self.slot.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, IndexSlot> {
        self.slot.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn publish_revision(&self, revision: u64) {
        self.revision.send_if_modified(|current| std::mem::replace(current, revision) != revision);
    }
}

impl IndexSlot {
    fn state(&self) -> IndexState {
        let Some(index) = &self.index else { return self.state.clone() };
        let keys = JsonU64(index.len() as u64);
        IndexState {
            keys,
            expected: if self.state.phase == IndexPhase::Building { self.state.expected } else { keys },
            bytes: JsonU64(index.bytes() as u64),
            since: index.since(),
            ..self.state.clone()
        }
    }

    fn reserve_memory(&mut self, extra_bytes: usize) -> Result<(), OverBudget> {
        let bytes = self.index.as_ref().map_or(0, KeyIndex::bytes) + extra_bytes;
        match &mut self.reservation {
            Some(reservation) => reservation.resize(bytes),
            None => Err(OverBudget("the index has been closed".to_owned())),
        }
    }

    /// Drops the index and records why.
    fn clear(&mut self, phase: IndexPhase, reason: String) {
        self.index = None;
        self.state = IndexState { phase, reason, ..IndexState::default() };
        if let Some(reservation) = &mut self.reservation {
            // Shrinking a reservation never fails.
            let _ = reservation.resize(0);
        }
    }
}
