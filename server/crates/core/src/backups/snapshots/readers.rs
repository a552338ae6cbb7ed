//! Tracks readers and deletions of snapshots under one lock. If a read and a deletion conflict, the later request is
//! refused.

use super::locked;
use crate::backups::Backups;
use crate::error::CoreError;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::{Problem, ProblemKind, SnapshotId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

#[derive(Default)]
pub(super) struct SnapshotLocks(Mutex<SnapshotLockState>);

#[derive(Default)]
struct SnapshotLockState {
    reading: BTreeMap<SnapshotId, usize>,
    deleting: BTreeSet<SnapshotId>,
}

impl SnapshotLocks {
    /// Adds a reader. Returns false if the snapshot is being deleted.
    fn start_read(&self, id: &SnapshotId) -> bool {
        let mut state = locked(&self.0);
        let is_available = !state.deleting.contains(id);
        if is_available {
            *state.reading.entry(id.clone()).or_default() += 1;
        }
        is_available
    }

    fn end_read(&self, id: &SnapshotId) {
        let mut state = locked(&self.0);
        if let Some(count) = state.reading.get_mut(id) {
            *count = count.saturating_sub(1);
            if *count == 0 {
                state.reading.remove(id);
            }
        }
    }

    /// Marks the snapshot as being deleted, which blocks new readers. The caller prefixes the error with the snapshot's
    /// name.
    fn start_delete(&self, id: &SnapshotId, allow_readers: bool) -> Result<(), &'static str> {
        let mut state = locked(&self.0);
        if !allow_readers && state.reading.contains_key(id) {
            return Err("is being read");
        }
        if state.deleting.insert(id.clone()) { Ok(()) } else { Err("is being deleted") }
    }

    fn end_delete(&self, id: &SnapshotId) {
        locked(&self.0).deleting.remove(id);
    }
}

/// Marks a snapshot as being read until dropped.
pub(crate) struct SnapshotReadGuard {
    service: Backups,
    id: SnapshotId,
}

impl Drop for SnapshotReadGuard {
    fn drop(&mut self) {
        self.service.snapshots.readers.end_read(&self.id);
    }
}

/// Blocks new readers of a snapshot until dropped.
pub(crate) struct SnapshotDeleteGuard {
    service: Backups,
    id: SnapshotId,
}

impl Drop for SnapshotDeleteGuard {
    fn drop(&mut self) {
        self.service.snapshots.readers.end_delete(&self.id);
    }
}

impl Backups {
    pub(super) fn is_being_read(&self, id: &SnapshotId) -> bool {
        locked(&self.snapshots.readers.0).reading.contains_key(id)
    }

    /// Marks a snapshot as being read until the guard is dropped. Returns `Conflict` if it is being deleted.
    pub(crate) fn lock_for_reading(&self, id: &SnapshotId) -> Result<Arc<SnapshotReadGuard>, CoreError> {
        if !self.snapshots.readers.start_read(id) {
            return Err(CoreError::conflict("The snapshot is being deleted"));
        }
        Ok(Arc::new(SnapshotReadGuard { service: self.clone(), id: id.clone() }))
    }

    /// Marks a snapshot as being deleted until the guard is dropped. Returns `Conflict` if it is already being deleted,
    /// or if it is being read and `allow_readers` is false.
    pub(super) fn lock_for_deletion(
        &self,
        row: &Snapshot,
        allow_readers: bool,
    ) -> Result<SnapshotDeleteGuard, CoreError> {
        self.snapshots.readers.start_delete(&row.id, allow_readers).map_err(|reason| {
            Problem::new(ProblemKind::Conflict, format!("{} {reason}", row.name))
                .with_detail("Wait for downloads, drills, restores and deletions of this snapshot to finish.")
        })?;
        Ok(SnapshotDeleteGuard { service: self.clone(), id: row.id.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_read_blocks_deletion_by_default_and_deletion_blocks_new_reads() {
        let (readers, id) = (SnapshotLocks::default(), SnapshotId::from_random([1; 10]));
        assert!(readers.start_read(&id) && readers.start_read(&id));
        readers.end_read(&id);
        assert_eq!(readers.start_delete(&id, false), Err("is being read"));
        assert_eq!(readers.start_delete(&id, true), Ok(()), "allow_readers permits the deletion");
        assert!(!readers.start_read(&id), "new readers are refused");
        assert_eq!(readers.start_delete(&id, true), Err("is being deleted"));
        readers.end_read(&id);
        readers.end_delete(&id);
        assert_eq!(readers.start_delete(&id, false), Ok(()));
        readers.end_delete(&id);
        assert!(readers.start_read(&id), "an unapplied deletion");
    }
}
