//! An index that is built and kept for as long as somebody holds it. Invariant: what can be read is a state that the cluster
//! had, whole, at the revision that is said; memory counts against the budget from its beginning and is given back when the
//! keeper goes. When an index is wanted, and by whom, is `core::keys`'.

mod follow;
mod list;
mod task;

use crate::{
    budget::{IndexMemoryBudget, MemoryReservation, OverBudget},
    index::{IncrementalSearch, KeyIndex},
    matcher::Matcher,
    visible::VisibleKeys,
};
use async_trait::async_trait;
use quorate_domain::{
    Timestamp,
    json_u64::JsonU64,
    keys::{IndexPhase, IndexState, Key, KeySearch, SearchPage},
};
use quorate_etcd::MemberClient;
use std::{
    sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::Duration,
};
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, timeout},
};

/// For how long a search holds changes up.
const MAX_LOCK_TIME: Duration = Duration::from_millis(5);

/// Whom a keeper may ask.
#[async_trait]
pub trait IndexSource: Send + Sync + 'static {
    /// A member that answers now; asked again after each break, so that another one may be chosen.
    ///
    /// # Errors
    /// Why there is none, in words for a person.
    async fn client(&self) -> Result<MemberClient, String>;

    /// What time it is.
    fn now(&self) -> Timestamp;

    /// How far the cluster's revision had come at earlier times, oldest first, as far as somebody noted it.
    async fn revision_history(&self) -> Vec<(Timestamp, JsonU64)> {
        Vec::new()
    }
}

/// Keeps the index of one cluster. Dropping it ends the watch and frees the memory.
pub struct IndexMaintainer {
    shared: Arc<SharedIndex>,
    task: JoinHandle<()>,
}

impl IndexMaintainer {
    /// Begins to list and then to follow. Must be called within a tokio runtime.
    pub fn start(source: Arc<dyn IndexSource>, budget: Arc<IndexMemoryBudget>) -> Self {
        let shared = Arc::new(SharedIndex::new(budget));
        let task = tokio::spawn(task::maintain(source, shared.clone()));
        Self { shared, task }
    }

    /// How far the index is.
    pub fn state(&self) -> IndexState {
        self.shared.read().state()
    }

    /// Looks at the index; none while it is listed the first time, and where there is none. Changes wait for as long as
    /// `look` takes: a search looks in slices.
    pub fn read<T>(&self, reader: impl FnOnce(&KeyIndex) -> T) -> Option<T> {
        self.shared.read().index.as_ref().map(reader)
    }

    /// Searches the index for `slice` at most, and holds changes up only for a small part of it at a time; as [`Self::read`] and
    /// [`Index::search`].
    pub fn search(
        &self,
        search: &KeySearch,
        matcher: &Matcher,
        visible: &VisibleKeys,
        time_limit: Duration,
    ) -> Option<SearchPage> {
        let deadline = Instant::now() + time_limit;
        let mut progress = IncrementalSearch::new(search);
        loop {
            let lock_deadline = deadline.min(Instant::now() + MAX_LOCK_TIME);
            let guard = self.shared.read();
            let finished = progress.resume(guard.index.as_ref()?, matcher, visible, || Instant::now() >= lock_deadline);
            drop(guard);
            if finished || Instant::now() >= deadline {
                return Some(progress.into_page());
            }
        }
    }

    /// Whether there is an index, waiting at most so long for one that is being listed the first time.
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

    /// Whether the index shows `revision`, waiting for it at most so long: somebody who wrote then sees it. False at once
    /// where there is no index.
    pub async fn wait_for_revision(&self, revision: u64, max_wait: Duration) -> bool {
        if self.shared.read().index.is_none() {
            return false;
        }
        let mut revisions = self.shared.revision.subscribe();
        let caught_up = revisions.wait_for(|current| *current >= revision);
        timeout(max_wait, caught_up).await.is_ok_and(|result| result.is_ok())
    }

    /// Notes sizes of values, each with the `mod_revision` that it is of, in the order of keys.
    pub fn set_sizes(&self, sizes: &[(Key, u64, u64)], at: Timestamp) {
        let mut guard = self.shared.write();
        let Some(index) = guard.index.as_mut() else { return };
        index.set_sizes(sizes);
        guard.state.sizes_at = Some(at);
        // One that is too large now is given up with the next change: whoever follows it is the one to list it again.
        let _ = guard.reserve_memory(0);
    }
}

impl Drop for IndexMaintainer {
    fn drop(&mut self) {
        self.task.abort();
        // Not when the task comes around to it: whoever drops an index does so for its memory.
        let mut guard = self.shared.write();
        guard.index = None;
        guard.reservation = None;
    }
}

/// What the keeper and its task share.
struct SharedIndex {
    slot: RwLock<IndexSlot>,
    /// The revision that the index shows.
    revision: watch::Sender<u64>,
}

/// The index and what is said of it.
struct IndexSlot {
    index: Option<KeyIndex>,
    /// etcd's number of the cluster that the index is of.
    cluster_id: u64,
    state: IndexState,
    /// None once the keeper is gone.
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

    /// Says what the index shows now.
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

    /// Counts the index, and `more` bytes beside it, against the budget.
    fn reserve_memory(&mut self, extra_bytes: usize) -> Result<(), OverBudget> {
        let bytes = self.index.as_ref().map_or(0, KeyIndex::bytes) + extra_bytes;
        match &mut self.reservation {
            Some(reservation) => reservation.resize(bytes),
            None => Err(OverBudget("the index has been closed".to_owned())),
        }
    }

    /// There is no index from here on.
    fn clear(&mut self, phase: IndexPhase, reason: String) {
        self.index = None;
        self.state = IndexState { phase, reason, ..IndexState::default() };
        if let Some(reservation) = &mut self.reservation {
            // Less is never refused.
            let _ = reservation.resize(0);
        }
    }
}
