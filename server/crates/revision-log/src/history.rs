//! A base snapshot and the segments that follow it, as one sequence of rows of etcd's `key` bucket.

use crate::invalid;
use crate::segment::{Event, Revision, Segment, digest_header};
use crate::spool::Spool;
use quorate_bolt::{Reader, parse_revision};
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io;
use std::mem;

pub(crate) const KEY_BUCKET: &[u8] = b"key";
pub(crate) const META_BUCKET: &[u8] = b"meta";
pub(crate) const COMPACTION_KEYS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];
/// The storage versions whose layout is known. etcd before 3.6 records no storage version.
const SUPPORTED_STORAGE_VERSIONS: [&[u8]; 3] = [b"3.5.", b"3.6.", b"3.7."];
/// The length of a row's key. The key of a tombstone has an additional `t`.
const ROW_KEY_BYTES: usize = 17;

pub(crate) fn row_key(revision: u64, index: usize, deleted: bool) -> Vec<u8> {
    let marker: &[u8] = if deleted { b"t" } else { b"" };
    [&revision.to_be_bytes()[..], b"_", &(index as u64).to_be_bytes(), marker].concat()
}

pub(crate) struct Row<'a> {
    pub revision: u64,
    pub row_key: &'a [u8],
    pub key_value: &'a [u8],
}

impl Row<'_> {
    pub fn is_delete(&self) -> bool {
        self.row_key.len() > ROW_KEY_BYTES
    }

    fn event(&self) -> Event {
        Event { deleted: self.is_delete(), key_value: self.key_value.to_vec().into() }
    }
}

pub struct History {
    pub(crate) base: Option<Reader<File>>,
    pub(crate) spool: Spool,
    compaction_revision: u64,
    last: u64,
    /// The digest of the last revision; empty if unknown.
    digest: Vec<u8>,
}

impl History {
    /// Starts after `revision`, without a base snapshot. Such a history supports only [`Self::summary`]. `spool` is an
    /// empty scratch file.
    pub fn after(revision: u64, spool: File) -> Self {
        Self { base: None, spool: Spool::new(spool), compaction_revision: revision, last: revision, digest: Vec::new() }
    }

    /// Starts with the history inside the snapshot `base`.
    pub fn open(base: File, spool: File) -> io::Result<Self> {
        let (mut base, mut compaction_revision) = (Reader::open(base)?, 0);
        base.scan(META_BUCKET, |key, value| {
            if COMPACTION_KEYS.contains(&key) {
                compaction_revision = parse_revision(value)
                    .ok_or_else(|| invalid("invalid compaction revision"))?
                    .max(compaction_revision);
            } else if key == b"storageVersion"
                && !SUPPORTED_STORAGE_VERSIONS.iter().any(|known| value.starts_with(known))
            {
                let version = String::from_utf8_lossy(value);
                return Err(invalid(format!("etcd storage version {version} is not supported; upgrade the console")));
            }
            Ok(true)
        })?;
        let mut history = Self { base: Some(base), ..Self::after(compaction_revision, spool) };
        let mut last = 0;
        let mut last_events = Vec::new();
        history.scan(u64::MAX, |row| {
            if row.revision != last {
                last = row.revision;
                last_events.clear();
            }
            last_events.extend_from_slice(&digest_header(row.is_delete(), row.key_value));
            last_events.extend_from_slice(row.key_value);
            Ok(())
        })?;

        history.last = last.max(compaction_revision).max(1);
        // Compaction can remove some rows of the revision that it compacts to.
        if last > compaction_revision {
            history.digest = Sha256::digest(last_events).to_vec();
        }
        Ok(history)
    }

    pub fn last_revision(&self) -> u64 {
        self.last
    }

    /// The oldest revision whose keys can be read.
    pub fn oldest_revision(&self) -> u64 {
        self.compaction_revision
    }

    /// The digest of the last revision; empty if compaction may have removed some of its events.
    pub fn last_digest(&self) -> &[u8] {
        &self.digest
    }

    /// Adds the segment in `file`, which must continue the history. It may overlap the revisions that are present.
    pub fn append(&mut self, timeline: &str, file: Vec<u8>) -> io::Result<()> {
        let mut segment = Segment::from_bytes(&file.into())?;
        if segment.timeline != timeline {
            return Err(invalid("the segment belongs to another timeline"));
        }
        let known = segment.revisions.partition_point(|revision| revision.number <= self.last);
        let overlap = segment.revisions.drain(..known).next_back();
        let (Some(first), Some(last)) = (segment.revisions.first(), segment.revisions.last()) else { return Ok(()) };
        if first.number != self.last + 1 {
            return Err(invalid(format!("revisions {} to {} are missing", self.last + 1, first.number - 1)));
        }
        let previous = overlap.map_or_else(|| segment.previous_digest.clone(), |revision| revision.digest());
        if !previous.is_empty() && !self.digest.is_empty() && previous != self.digest {
            return Err(invalid(format!("the segment continues another history after revision {}", self.last)));
        }
        self.spool.append(&segment)?;
        (self.last, self.digest) = (last.number, last.digest());
        Ok(())
    }

    /// Fails unless all revisions from `from` to `to` are present.
    pub(crate) fn require_revisions(&self, from: u64, to: u64) -> io::Result<()> {
        if from < self.compaction_revision {
            return Err(invalid(format!(
                "revision {from} is compacted; the oldest revision is {}",
                self.compaction_revision
            )));
        }
        if to > self.last {
            return Err(invalid(format!("revision {to} is missing; the last revision is {}", self.last)));
        }
        Ok(())
    }

    /// Visits all rows up to revision `to`, in order.
    pub(crate) fn scan(&mut self, to: u64, mut visit: impl FnMut(&Row<'_>) -> io::Result<()>) -> io::Result<()> {
        if let Some(base) = &mut self.base {
            base.scan(KEY_BUCKET, |row_key, key_value| {
                let revision = parse_revision(row_key).ok_or_else(|| invalid("a row has an invalid revision"))?;
                if revision <= to {
                    visit(&Row { revision, row_key, key_value })?;
                }
                Ok(revision <= to)
            })?;
        }
        self.spool.scan(to, visit)
    }

    /// Passes each revision from `from` on to `emit`, without a receipt time.
    pub fn replay(&mut self, from: u64, mut emit: impl FnMut(Revision) -> io::Result<()>) -> io::Result<()> {
        self.require_revisions(from, from)?;
        let mut current = Revision::default();
        self.scan(u64::MAX, |row| {
            if row.revision != current.number && !current.events.is_empty() {
                emit(mem::take(&mut current))?;
            }
            if row.revision >= from {
                current.number = row.revision;
                current.events.push(row.event());
            }
            Ok(())
        })?;
        if current.events.is_empty() { Ok(()) } else { emit(current) }
    }
}
