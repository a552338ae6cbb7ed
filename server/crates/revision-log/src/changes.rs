//! Lists the changes of a range of revisions. Both ends of a range are inclusive.

use crate::decode;
use crate::history::{History, Row};
use crate::key_table::KeyTable;
use crate::segment::{KeyAndLease, KeyValue};
use quorate_disk::CheckedFile;
use quorate_domain::backups::continuous::{ChangeCount, ChangeSummary, KeySelection, MAX_LISTED_CHANGES};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use std::cmp::Reverse;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::vec;

/// The limit for the rows that [`History::changed_keys`] returns. An undo stores them in the console's database.
const MAX_TOTAL_ROW_BYTES: u64 = 1 << 30;

/// Says whether a put only marks its key for deletion. It gets every row in order, and whether the row's key is
/// selected. A deletion has only its key and its `mod_revision`.
pub type MarkTest<'a> = &'a mut dyn FnMut(KeyValue, bool) -> bool;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ChangedKey {
    pub key: Vec<u8>,
    /// The key before the range, if it existed.
    pub before: Option<KeyValue>,
    /// The key at the end of the range, if it existed.
    pub after: Option<KeyValue>,
    /// Whether a revision after the range put or deleted the key.
    pub changed_later: bool,
}

/// The location of a row in the scratch file.
#[derive(Clone, Copy, Default)]
struct StoredRow {
    offset: u64,
    bytes: u32,
    is_put: bool,
}

#[derive(Default)]
struct StoredChange {
    before: StoredRow,
    after: StoredRow,
    changed_later: bool,
    /// The key existed before the range.
    existed: bool,
    /// The revision of the key's last deletion in the range.
    deleted_at: u64,
    /// The key's last put in the range had a lease.
    is_leased: bool,
}

/// Reads the changed keys from a scratch file, sorted by key.
pub struct ChangedKeys {
    changes: vec::IntoIter<StoredChange>,
    rows: File,
    /// The last revision that was searched for later changes.
    pub last_checked_revision: u64,
}

impl ChangedKeys {
    fn read_row(&self, row: StoredRow) -> io::Result<KeyValue> {
        let mut bytes = vec![0; row.bytes as usize];
        self.rows.read_exact_at(&mut bytes, row.offset)?;
        decode(&bytes)
    }

    fn read(&self, change: &StoredChange) -> io::Result<ChangedKey> {
        // A tombstone also has the key.
        let after = self.read_row(change.after)?;
        Ok(ChangedKey {
            key: after.key.clone(),
            before: change.before.is_put.then(|| self.read_row(change.before)).transpose()?,
            after: change.after.is_put.then_some(after),
            changed_later: change.changed_later,
        })
    }
}

impl Iterator for ChangedKeys {
    type Item = io::Result<ChangedKey>;

    fn next(&mut self) -> Option<Self::Item> {
        self.changes.next().map(|change| self.read(&change))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.changes.size_hint()
    }
}

impl ExactSizeIterator for ChangedKeys {}

fn count_change(counts: &mut KeyTable<ChangeCount>, key: &[u8], revision: JsonU64, deleted: bool) {
    let count = counts.get_or_default(key);
    if count.first_revision.0 == 0 {
        count.first_revision = revision;
    }
    count.last_revision = revision;
    count.puts.0 += u64::from(!deleted);
    count.deletes.0 += u64::from(deleted);
}

fn most_changed(counts: KeyTable<ChangeCount>) -> Vec<ChangeCount> {
    let busiest = counts.into_sorted(|count| Reverse(count.puts.0 + count.deletes.0)).take(MAX_LISTED_CHANGES);
    busiest.map(|(key, count)| ChangeCount { key: Key(key), ..count }).collect()
}

/// Whether `row` marks a key that already existed.
fn marks_existing_key(row: &Row<'_>, is_selected: bool, is_mark: MarkTest<'_>) -> io::Result<bool> {
    let mut change: KeyValue = decode(row.key_value)?;
    if row.is_delete() {
        change = KeyValue { key: change.key, mod_revision: row.revision.cast_signed(), ..KeyValue::default() };
    }
    let existed = change.version > 1;
    Ok(is_mark(change, is_selected) && existed)
}

impl History {
    /// Counts the changes under `prefix`.
    pub fn summary(&mut self, from: u64, to: u64, prefix: &[u8]) -> io::Result<ChangeSummary> {
        self.require_revisions(from.saturating_sub(1), to)?;
        let (mut keys, mut prefixes) = (KeyTable::default(), KeyTable::default());
        self.scan(to, |row| {
            if row.revision < from {
                return Ok(());
            }
            let key = decode::<KeyAndLease>(row.key_value)?.key;
            if let Some(rest) = key.strip_prefix(prefix) {
                count_change(&mut keys, &key, JsonU64(row.revision), row.is_delete());
                // Skip the first byte, so that a leading slash is not a level of its own.
                if let Some(slash) = rest.iter().skip(1).position(|byte| *byte == b'/') {
                    count_change(
                        &mut prefixes,
                        &key[..prefix.len() + slash + 2],
                        JsonU64(row.revision),
                        row.is_delete(),
                    );
                }
            }
            Ok(())
        })?;

        let changed_keys = JsonU64(keys.values().len() as u64);
        Ok(ChangeSummary {
            puts: JsonU64(keys.values().map(|count| count.puts.0).sum()),
            deletes: JsonU64(keys.values().map(|count| count.deletes.0).sum()),
            changed_keys,
            prefixes: most_changed(prefixes),
            keys: most_changed(keys),
        })
    }

    /// Returns each key of `selection` that `includes_key` accepts. Later changes are searched up to revision `last`.
    /// `rows` is an empty scratch file, which keeps the values out of memory.
    pub fn changed_keys(
        &mut self,
        selection: KeySelection,
        range: (u64, u64),
        last: u64,
        rows: File,
        includes_key: impl Fn(&[u8]) -> bool,
    ) -> io::Result<ChangedKeys> {
        self.changed_keys_before_marks(selection, range, last, rows, includes_key, None)
    }

    /// Like [`Self::changed_keys`], but [`ChangedKey::before`] is a mark only if the history has no earlier version.
    pub fn changed_keys_before_marks(
        &mut self,
        selection: KeySelection,
        (from, to): (u64, u64),
        last: u64,
        rows: File,
        includes_key: impl Fn(&[u8]) -> bool,
        mut mark_test: Option<MarkTest<'_>>,
    ) -> io::Result<ChangedKeys> {
        let before = from.saturating_sub(1);
        let (from, to, last) = if selection == KeySelection::Earlier { (0, before, before) } else { (from, to, last) };
        self.require_revisions(before, to)?;
        let last = last.clamp(to, self.last_revision());

        let mut keys = KeyTable::<StoredChange>::default();
        self.scan(last, |row| {
            if row.revision < from {
                return Ok(());
            }
            let key = decode::<KeyAndLease>(row.key_value)?.key;
            if !includes_key(&key) {
                return Ok(());
            }
            if row.revision <= to {
                keys.get_or_default(&key);
            } else if let Some(change) = keys.get_mut(&key) {
                change.changed_later = true;
            }
            Ok(())
        })?;

        let mut out = BufWriter::new(CheckedFile(&rows));
        let (mut offset, mut last_deletion, mut bulk_deletions) = (0, 0, std::collections::BTreeSet::new());
        self.scan(to, |row| {
            let KeyAndLease { key, lease } = decode(row.key_value)?;
            let change = if includes_key(&key) { keys.get_mut(&key) } else { None };
            let is_mark = match &mut mark_test {
                Some(test) => marks_existing_key(row, change.is_some(), &mut **test)?,
                None => false,
            };
            if let Some(change) = change {
                let earlier = change.before;
                let bytes = u32::try_from(row.key_value.len()).map_err(io::Error::other)?;
                let stored = StoredRow { offset, bytes, is_put: !row.is_delete() };
                match selection {
                    KeySelection::Earlier => {
                        (change.before, change.after) = (stored, StoredRow { is_put: false, ..stored });
                    }
                    _ if row.revision < from => (change.before, change.existed) = (stored, stored.is_put),
                    KeySelection::LastValues if stored.is_put => {
                        (change.before, change.after, change.is_leased) = (stored, stored, lease != 0);
                    }
                    KeySelection::LastValues => {
                        (change.after, change.deleted_at) = (stored, row.revision);
                        if std::mem::replace(&mut last_deletion, row.revision) == row.revision {
                            bulk_deletions.insert(row.revision);
                        }
                    }
                    KeySelection::Changed => change.after = stored,
                }
                if is_mark && earlier.is_put {
                    change.before = earlier;
                }
                offset += u64::from(bytes);
                out.write_all(row.key_value)?;
            }
            Ok(())
        })?;
        out.into_inner()?;

        let puts = keys.values().flat_map(|change| [change.before, change.after]).filter(|row| row.is_put);
        if puts.map(|row| u64::from(row.bytes)).sum::<u64>() > MAX_TOTAL_ROW_BYTES {
            return Err(io::Error::other("the changed keys and values exceed 1 GiB; select a narrower prefix"));
        }
        let mut changes: Vec<StoredChange> = keys.into_sorted(|_| 0).map(|(_, change)| change).collect();
        changes.retain_mut(|change| match selection {
            KeySelection::Earlier => change.before.is_put,
            // A key that came, and went by itself, is a released lock or probably a finished job. The latter is listed
            // without a value, so that a plan can name it.
            KeySelection::LastValues
                if !(change.existed || change.after.is_put || bulk_deletions.contains(&change.deleted_at)) =>
            {
                change.before = StoredRow::default();
                !change.is_leased
            }
            KeySelection::LastValues | KeySelection::Changed => true,
        });
        Ok(ChangedKeys { changes: changes.into_iter(), rows, last_checked_revision: last })
    }
}
