//! Lists the changes of a range of revisions. Both ends of a range are inclusive.

use crate::decode;
use crate::history::History;
use crate::segment::{KeyAndLease, KeyValue};
use quorate_domain::backups::continuous::{ChangeCount, ChangeSummary, MAX_LISTED_CHANGES};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;

/// The limit for the values that [`History::changed_keys`] holds in memory.
const MAX_TOTAL_VALUE_BYTES: usize = 1 << 30;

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

impl ChangedKey {
    /// The key's `mod_revision` at the end of the range. As in etcd's comparisons, it is 0 for a missing key.
    pub fn end_mod_revision(&self) -> i64 {
        self.after.as_ref().map_or(0, |after| after.mod_revision)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct ChangedKeys {
    /// Sorted by key.
    pub keys: Vec<ChangedKey>,
    /// The last revision that was searched for later changes.
    pub last_checked_revision: u64,
}

fn count_change(counts: &mut BTreeMap<Vec<u8>, ChangeCount>, key: &[u8], revision: JsonU64, deleted: bool) {
    let new = || ChangeCount { first_revision: revision, ..ChangeCount::default() };
    let count = counts.entry(key.to_vec()).or_insert_with(new);
    count.last_revision = revision;
    count.puts.0 += u64::from(!deleted);
    count.deletes.0 += u64::from(deleted);
}

fn most_changed(counts: BTreeMap<Vec<u8>, ChangeCount>) -> Vec<ChangeCount> {
    let mut all: Vec<ChangeCount> =
        counts.into_iter().map(|(key, count)| ChangeCount { key: Key(key), ..count }).collect();
    all.sort_by_key(|count| Reverse(count.puts.0 + count.deletes.0));
    all.truncate(MAX_LISTED_CHANGES);
    all
}

impl History {
    /// Counts the changes under `prefix`.
    pub fn summary(&mut self, from: u64, to: u64, prefix: &[u8]) -> io::Result<ChangeSummary> {
        self.require_revisions(from.saturating_sub(1), to)?;
        let (mut keys, mut prefixes) = (BTreeMap::new(), BTreeMap::new());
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
        Ok(ChangeSummary {
            puts: JsonU64(keys.values().map(|count| count.puts.0).sum()),
            deletes: JsonU64(keys.values().map(|count| count.deletes.0).sum()),
            changed_keys: JsonU64(keys.len() as u64),
            prefixes: most_changed(prefixes),
            keys: most_changed(keys),
        })
    }

    /// Returns each key that the range changed and that `includes_key` accepts.
    pub fn changed_keys(
        &mut self,
        from: u64,
        to: u64,
        includes_key: impl Fn(&[u8]) -> bool,
    ) -> io::Result<ChangedKeys> {
        self.require_revisions(from.saturating_sub(1), to)?;
        let mut keys = BTreeMap::<Vec<u8>, ChangedKey>::new();
        self.scan(u64::MAX, |row| {
            if row.revision >= from {
                let key = decode::<KeyAndLease>(row.key_value)?.key;
                if row.revision > to {
                    keys.entry(key).and_modify(|changed| changed.changed_later = true);
                } else if includes_key(&key) {
                    keys.entry(key).or_default();
                }
            }
            Ok(())
        })?;
        let mut bytes = 0;
        self.scan(to, |row| {
            let Some(changed) = keys.get_mut(&decode::<KeyAndLease>(row.key_value)?.key) else { return Ok(()) };
            let slot = if row.revision < from { &mut changed.before } else { &mut changed.after };
            bytes -= slot.as_ref().map_or(0, |old| old.value.len());
            *slot = if row.is_delete() { None } else { Some(decode::<KeyValue>(row.key_value)?) };
            bytes += slot.as_ref().map_or(0, |new| new.value.len());
            if bytes > MAX_TOTAL_VALUE_BYTES {
                return Err(io::Error::other("the changed values exceed 1 GiB; select a narrower prefix"));
            }
            Ok(())
        })?;
        let keys = keys.into_iter().map(|(key, changed)| ChangedKey { key, ..changed }).collect();
        Ok(ChangedKeys { keys, last_checked_revision: self.last_revision() })
    }
}
