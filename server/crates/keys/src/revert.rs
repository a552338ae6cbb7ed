//! Decides what `undo_changes` does with each key that a range of revisions changed. The plan and the operation share
//! these rules.

use crate::bulk::{BATCH_BYTES, BATCH_KEYS, batches, read_existing_like};
use crate::files::KeyRecord;
use crate::kubernetes::guard::RestoreGuard;
use crate::kubernetes::marks::ClusterMarks;
use crate::{RangeReader, VisibleKeys};
use quorate_domain::keys::Key;
use quorate_etcd::{EtcdError, MemberClient, Pair, Range};
use std::io;
use std::time::Duration;
use tokio::sync::mpsc;

/// A key that a range of revisions changed. A missing record means that the key did not exist.
#[derive(Clone)]
pub struct KeyChange {
    pub key: Key,
    pub before: Option<KeyRecord>,
    pub after: Option<KeyRecord>,
    /// Whether the recorded history has a change to the key after the range. Reading the live key is not enough,
    /// because a key that was recreated and deleted again looks unchanged.
    pub changed_later: bool,
    /// Whether `before` is an encrypted Kubernetes object that may hide a deletion mark.
    pub may_hide_mark: bool,
}

/// The keys that a range of revisions changed, sorted by key. Only a few batches are in memory.
pub struct KeyChanges {
    pub count: u64,
    /// Describes the origin of the values and their age.
    pub source: String,
    /// The last revision that was searched for later changes.
    pub last_checked_revision: u64,
    batches: mpsc::Receiver<io::Result<Vec<KeyChange>>>,
}

fn read_batch(changes: &mut impl Iterator<Item = io::Result<KeyChange>>) -> io::Result<Vec<KeyChange>> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while batch.len() < BATCH_KEYS
        && bytes < BATCH_BYTES
        && let Some(change) = changes.next().transpose()?
    {
        bytes += change.key.0.len();
        bytes += change.before.iter().chain(&change.after).map(|record| record.value.len()).sum::<usize>();
        batch.push(change);
    }
    Ok(batch)
}

impl KeyChanges {
    /// Reads `changes` on a thread that may block.
    pub fn new(
        mut changes: impl ExactSizeIterator<Item = io::Result<KeyChange>> + Send + 'static,
        source: String,
        last_checked_revision: u64,
    ) -> Self {
        let count = changes.len() as u64;
        let (sender, batches) = mpsc::channel(1);
        tokio::task::spawn_blocking(move || {
            while changes.len() > 0 && sender.blocking_send(read_batch(&mut changes)).is_ok() {}
        });
        Self { count, source, last_checked_revision, batches }
    }

    /// Reads the readable keys that `prefix` had before the range from etcd's own history. The `after` records have no
    /// values, so they only show which keys the range deleted. Objects under the prefixes `kubernetes` are read from
    /// before their deletion began.
    pub async fn from_cluster(
        client: MemberClient,
        prefix: &Key,
        (from, to): (u64, u64),
        kubernetes: &[Key],
        deadline: Duration,
    ) -> Result<Self, EtcdError> {
        let before = from.max(2) - 1;
        let ranges = VisibleKeys::readable_by(&client, deadline).await?.ranges_under(prefix.as_bytes());
        let mut count = 0;
        for range in &ranges {
            // The first response counts the whole range.
            count +=
                RangeReader::new(vec![range.clone()], Some(before), true).fetch_page(&client, deadline).await?.count;
        }
        let mut reader = RangeReader::new(ranges, Some(before), false);
        let source = format!("etcd's own history at revision {before}, the last before the range");

        let mut marks = ClusterMarks::new(client.clone(), kubernetes.to_vec(), before, deadline);
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let at_end = Range { revision: to.cast_signed(), keys_only: true, ..Range::default() };
            let read = async {
                while !reader.is_done() {
                    let page = reader.fetch_page(&client, deadline).await?;
                    reader.advance(&page);
                    let mut records = Vec::new();
                    for pair in page.pairs {
                        records.push(KeyRecord::from(marks.before_deletion(pair).await?));
                    }
                    for batch in batches(records) {
                        let mut after = read_existing_like(&client, &batch, &at_end, deadline).await?;
                        let changes = batch.into_iter().map(|record| KeyChange {
                            key: record.key.clone(),
                            after: after.remove(record.key.as_bytes()).map(KeyRecord::from),
                            may_hide_mark: marks.doubtful.remove(record.key.as_bytes()),
                            before: Some(record),
                            changed_later: false,
                        });
                        let changes: Vec<KeyChange> = changes.collect();
                        if sender.send(Ok(changes)).await.is_err() {
                            return Ok(());
                        }
                    }
                }
                Ok::<(), EtcdError>(())
            };
            if let Err(error) = read.await {
                let _ = sender.send(Err(io::Error::other(error.to_string()))).await;
            }
        });
        Ok(Self { count, source, last_checked_revision: to, batches: receiver })
    }

    pub async fn next_batch(&mut self) -> Result<Option<Vec<KeyChange>>, String> {
        self.batches.recv().await.transpose().map_err(|error| format!("cannot read the changed keys: {error}"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RevertAction {
    Recreate,
    Overwrite,
    Delete,
    /// The key is already as it was before the range.
    Same,
    SkipChanged,
    SkipLeased,
    SkipWritten,
    SkipTransient,
}

impl RevertAction {
    pub fn is_write(self) -> bool {
        matches!(self, Self::Recreate | Self::Overwrite | Self::Delete)
    }

    pub fn label(self) -> &'static str {
        match self {
            Self::Recreate => "to recreate",
            Self::Overwrite => "to overwrite",
            Self::Delete => "to delete",
            Self::Same => "already up to date",
            Self::SkipChanged => "to skip (changed later)",
            Self::SkipLeased => "to skip (leased)",
            Self::SkipWritten => "to skip (not deleted)",
            Self::SkipTransient => "to skip (created and deleted in the range)",
        }
    }
}

impl KeyChange {
    /// Returns a record that contains only the key, for looking up the key's current state in etcd.
    pub fn key_record(&self) -> KeyRecord {
        KeyRecord { key: self.key.clone(), ..KeyRecord::default() }
    }

    /// Adds the value that `action` writes, if any, to `guard`.
    pub fn add_to(&self, guard: &mut RestoreGuard, action: RevertAction) {
        if let Some(record) = self.before.as_ref().filter(|_| action.is_write()) {
            guard.add(record.key.as_bytes(), &record.value, self.may_hide_mark);
        }
    }

    /// With `only_deleted`, the keys that exist at the end of the range stay as they are.
    pub fn decide(&self, current: Option<&Pair>, include_leased: bool, only_deleted: bool) -> RevertAction {
        let (before, after) = (self.before.as_ref(), self.after.as_ref());
        if only_deleted && after.is_some() {
            RevertAction::SkipWritten
        } else if only_deleted && before.is_none() && current.is_none() {
            RevertAction::SkipTransient
        } else if has_content(current, before) {
            RevertAction::Same
        } else if self.changed_later || !is_unmodified(current, after) {
            RevertAction::SkipChanged
        } else if !include_leased && before.into_iter().chain(after).any(|record| record.lease.is_some()) {
            RevertAction::SkipLeased
        } else {
            match (before, after) {
                (None, _) => RevertAction::Delete,
                (Some(_), None) => RevertAction::Recreate,
                (Some(_), Some(_)) => RevertAction::Overwrite,
            }
        }
    }
}

/// Whether the live key has the record's value and lease, or both are missing.
pub fn has_content(current: Option<&Pair>, record: Option<&KeyRecord>) -> bool {
    current.map(|pair| (&pair.value, pair.lease))
        == record.map(|record| (&record.value, record.lease.map_or(0, |lease| lease.0.cast_signed())))
}

/// Whether the live key is unchanged since the record was made. The content is compared as well as the revision,
/// because a restore can reuse a revision number.
pub fn is_unmodified(current: Option<&Pair>, record: Option<&KeyRecord>) -> bool {
    let recorded = record.and_then(|record| record.mod_revision).map(|revision| revision.0.cast_signed());
    has_content(current, record) && current.map(|pair| pair.mod_revision) == recorded
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(value: &str, mod_revision: i64) -> Pair {
        Pair { key: b"/a".to_vec(), value: value.into(), mod_revision, ..Pair::default() }
    }

    fn change(before: Option<&Pair>, after: Option<&Pair>) -> KeyChange {
        let record = |pair: Option<&Pair>| pair.cloned().map(KeyRecord::from);
        KeyChange {
            key: Key::raw("/a"),
            before: record(before),
            after: record(after),
            changed_later: false,
            may_hide_mark: false,
        }
    }

    #[test]
    fn revert_skips_keys_that_changed_after_the_reverted_revisions() {
        let (old, bad) = (pair("old", 3), pair("bad", 5));
        let (rewritten, other_timeline, repaired) = (pair("bad", 8), pair("other", 5), pair("old", 8));
        for (before, after, current, expected) in [
            (Some(&old), None, None, RevertAction::Recreate),
            (Some(&old), Some(&bad), Some(&bad), RevertAction::Overwrite),
            (None, Some(&bad), Some(&bad), RevertAction::Delete),
            (None, None, None, RevertAction::Same),
            (Some(&old), Some(&bad), Some(&repaired), RevertAction::Same),
            (None, None, Some(&rewritten), RevertAction::SkipChanged),
            (Some(&old), None, Some(&rewritten), RevertAction::SkipChanged),
            (Some(&old), Some(&bad), None, RevertAction::SkipChanged),
            (Some(&old), Some(&bad), Some(&rewritten), RevertAction::SkipChanged),
            (Some(&old), Some(&bad), Some(&other_timeline), RevertAction::SkipChanged),
        ] {
            assert_eq!(
                change(before, after).decide(current, false, false),
                expected,
                "{before:?} {after:?} {current:?}"
            );
        }
        let deleted_again = KeyChange { changed_later: true, ..change(Some(&old), None) };
        assert_eq!(deleted_again.decide(None, false, false), RevertAction::SkipChanged);
    }

    #[test]
    fn undo_of_deletions_only_recreates_missing_keys_without_a_lease() {
        let (old, new, leased) = (pair("old", 3), pair("new", 5), Pair { lease: 9, ..pair("lock", 3) });
        for (before, after, current, expected) in [
            (Some(&old), None, None, RevertAction::Recreate),
            (Some(&old), None, Some(&new), RevertAction::SkipChanged),
            (Some(&leased), None, None, RevertAction::SkipLeased),
            (Some(&old), Some(&new), Some(&new), RevertAction::SkipWritten),
            (Some(&old), Some(&old), None, RevertAction::SkipWritten),
            (None, Some(&new), Some(&new), RevertAction::SkipWritten),
            (None, None, None, RevertAction::SkipTransient),
        ] {
            assert_eq!(
                change(before, after).decide(current, false, true),
                expected,
                "{before:?} {after:?} {current:?}"
            );
        }
    }

    #[test]
    fn leased_keys_are_reverted_only_on_request() {
        let leased = Pair { lease: 9, ..pair("lock", 5) };
        let (deleted, created) = (change(Some(&leased), None), change(None, Some(&leased)));
        assert_eq!(deleted.decide(None, false, false), RevertAction::SkipLeased);
        assert_eq!(deleted.decide(None, true, false), RevertAction::Recreate);
        assert_eq!(created.decide(Some(&leased), false, false), RevertAction::SkipLeased);
        assert_eq!(created.decide(Some(&leased), true, false), RevertAction::Delete);
    }
}
