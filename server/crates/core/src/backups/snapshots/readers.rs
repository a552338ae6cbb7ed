//! Tracks readers and deletions of snapshots under one lock, so that whichever comes second is refused.

use super::locked;
use crate::{backups::Backups, error::CoreError};
use quorate_domain::{Problem, ProblemKind, SnapshotId, snapshots::Snapshot};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

/// What a running console knows of them.
#[derive(Default)]
pub(super) struct Readers(Mutex<Told>);

#[derive(Default)]
struct Told {
    reading: BTreeMap<SnapshotId, usize>,
    leaving: BTreeSet<SnapshotId>,
}

impl Readers {
    /// One more reads it; false if it is about to go.
    fn read(&self, id: &SnapshotId) -> bool {
        let mut told = locked(&self.0);
        let stays = !told.leaving.contains(id);
        if stays {
            *told.reading.entry(id.clone()).or_default() += 1;
        }
        stays
    }

    fn read_to_its_end(&self, id: &SnapshotId) {
        let mut told = locked(&self.0);
        if let Some(many) = told.reading.get_mut(id) {
            *many = many.saturating_sub(1);
            if *many == 0 {
                told.reading.remove(id);
            }
        }
    }

    /// It is about to go, and nobody begins to read it any more.
    ///
    /// # Errors
    /// Why not.
    fn leave(&self, id: &SnapshotId, though_read: bool) -> Result<(), &'static str> {
        let mut told = locked(&self.0);
        if !though_read && told.reading.contains_key(id) {
            return Err("is being read");
        }
        if told.leaving.insert(id.clone()) { Ok(()) } else { Err("is being deleted") }
    }

    fn left(&self, id: &SnapshotId) {
        locked(&self.0).leaving.remove(id);
    }
}

/// While it lives, somebody reads a snapshot.
pub(crate) struct Reading {
    service: Backups,
    id: SnapshotId,
}

impl Drop for Reading {
    fn drop(&mut self) {
        self.service.snapshots.readers.read_to_its_end(&self.id);
    }
}

/// While it lives, nobody begins to read a snapshot.
pub(crate) struct Leaving {
    service: Backups,
    id: SnapshotId,
}

impl Drop for Leaving {
    fn drop(&mut self) {
        self.service.snapshots.readers.left(&self.id);
    }
}

impl Backups {
    /// Marks a snapshot as being read, until the answer is dropped.
    ///
    /// # Errors
    /// `Conflict` when it is about to go.
    pub(crate) fn hold_snapshot(&self, id: &SnapshotId) -> Result<Arc<Reading>, CoreError> {
        if !self.snapshots.readers.read(id) {
            return Err(CoreError::conflict("The snapshot is being deleted"));
        }
        Ok(Arc::new(Reading { service: self.clone(), id: id.clone() }))
    }

    /// Marks one as about to go, until the answer is dropped.
    ///
    /// # Errors
    /// `Conflict` while somebody deletes it, or reads it unless `though_read`.
    pub(super) fn leave(&self, row: &Snapshot, though_read: bool) -> Result<Leaving, CoreError> {
        self.snapshots.readers.leave(&row.id, though_read).map_err(|why| {
            Problem::new(ProblemKind::Conflict, format!("{} {why}", row.name))
                .with_detail("Wait for downloads, drills, restores and deletions of this snapshot to finish.")
        })?;
        Ok(Leaving { service: self.clone(), id: row.id.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_reader_and_a_deleter_whoever_comes_second_is_refused() {
        let (readers, id) = (Readers::default(), SnapshotId::from_random([1; 10]));
        assert!(readers.read(&id) && readers.read(&id));
        readers.read_to_its_end(&id);
        assert_eq!(readers.leave(&id, false), Err("is being read"));
        assert_eq!(readers.leave(&id, true), Ok(()), "a local file is read to its end");
        assert!(!readers.read(&id), "nobody comes any more");
        assert_eq!(readers.leave(&id, true), Err("is being deleted"));
        readers.read_to_its_end(&id);
        readers.left(&id);
        assert_eq!(readers.leave(&id, false), Ok(()));
        readers.left(&id);
        assert!(readers.read(&id), "a deletion that came to nothing");
    }
}
