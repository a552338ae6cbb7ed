//! Builds a snapshot of one revision. The result is compacted to that revision, so that a long history cannot exceed
//! etcd's quota. Memory use grows only with the number of live keys.

use crate::history::{COMPACTION_KEYS, History, KEY_BUCKET, META_BUCKET, Row, row_key};
use crate::key_table::short_hash;
use crate::segment::KeyAndLease;
use crate::{decode, invalid};
use prost::Message;
use quorate_bolt::{Writer, append_checksum};
use quorate_disk::CheckedFile;
use quorate_domain::backups::continuous::GUESSED_LEASE_TTL_SECONDS;
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, BufWriter};

const LEASE_BUCKET: &[u8] = b"lease";
const BUFFER_BYTES: usize = 1 << 20;

/// etcd's `leasepb.Lease`, without the remaining TTL.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Lease {
    #[prost(int64, tag = "1")]
    pub id: i64,
    #[prost(int64, tag = "2")]
    pub ttl: i64,
}

impl History {
    /// Calls `map_row` for each row up to `revision`, and returns the results for the rows that are live there.
    fn live_rows<T>(&mut self, revision: u64, mut map_row: impl FnMut(&Row<'_>) -> T) -> io::Result<Vec<T>> {
        self.require_revisions(revision, revision)?;
        let mut live = HashMap::new();
        self.scan(revision, |row| {
            let (mapped_row, key_and_lease) = (map_row(row), decode::<KeyAndLease>(row.key_value)?);
            // A restore with `--bump-revision` leaves a row without a key.
            if row.is_delete() || key_and_lease.key.is_empty() {
                live.remove(&short_hash(&key_and_lease.key));
            } else {
                live.insert(short_hash(&key_and_lease.key), mapped_row);
            }
            Ok(())
        })?;
        Ok(live.into_values().collect())
    }

    /// Returns a hash of all live keys at `revision`, with their values, revisions, versions and lease IDs.
    pub fn fingerprint(&mut self, revision: u64) -> io::Result<u128> {
        let hashes = self.live_rows(revision, |row| short_hash(row.key_value))?;
        Ok(hashes.into_iter().map(u128::from_be_bytes).fold(0, u128::wrapping_add))
    }

    /// Writes a snapshot of `revision`, with etcd's trailing checksum, to the empty file `out`. Returns the number of
    /// leases whose TTL is in neither the log nor the base snapshot.
    pub fn build(&mut self, revision: u64, out: &File) -> io::Result<usize> {
        let mut writer = Writer::new(BufWriter::with_capacity(BUFFER_BYTES, CheckedFile(out)))?;
        let mut leases = self.write_keys(revision, &mut writer)?;
        self.spool.scan_leases(revision, |lease, ttl| {
            if ttl > 0 {
                leases.entry(lease).and_modify(|known| *known = ttl);
            }
        })?;

        let mut guessed_ttls = 0;
        let base = self.base.as_mut().ok_or_else(|| invalid("the base snapshot is missing"))?;
        for bucket in base.buckets().into_iter().filter(|bucket| bucket != KEY_BUCKET) {
            let mut entries = BTreeMap::new();
            base.scan(&bucket, |key, value| {
                entries.insert(key.to_vec(), value.to_vec());
                Ok(true)
            })?;
            if bucket == META_BUCKET {
                entries.extend(COMPACTION_KEYS.map(|key| (key.to_vec(), row_key(revision, 0, false))));
            } else if bucket == LEASE_BUCKET {
                let is_in_base = |id: i64| entries.contains_key(&id.to_be_bytes()[..]);
                guessed_ttls = leases.iter().filter(|(id, ttl)| **ttl == 0 && !is_in_base(**id)).count();
                entries = lease_entries(&leases, entries);
            }
            for (key, value) in &entries {
                writer.put(key, value)?;
            }
            writer.end_bucket(&bucket)?;
        }
        writer.finish()?;

        append_checksum(out)?;
        Ok(guessed_ttls)
    }

    /// Writes the `key` bucket. Returns each lease that has a live key, with a TTL of 0.
    fn write_keys(
        &mut self,
        revision: u64,
        writer: &mut Writer<BufWriter<CheckedFile<'_>>>,
    ) -> io::Result<BTreeMap<i64, i64>> {
        let mut position = 0_u64;
        let mut live = self.live_rows(revision, |_| {
            position += 1;
            position
        })?;
        live.sort_unstable();
        let (mut live, mut position, mut leases) = (live.into_iter().peekable(), 0_u64, BTreeMap::<i64, i64>::new());
        self.scan(revision, |row| {
            position += 1;
            if live.next_if_eq(&position).is_some() {
                let lease = decode::<KeyAndLease>(row.key_value)?.lease;
                if lease != 0 {
                    leases.insert(lease, 0);
                }
            } else if row.revision != revision {
                // Skip rows that are not live, except those of the target revision, such as its tombstones.
                // `--bump-revision` adds to the revision of the last row, so that row must have the target revision.
                return Ok(());
            }
            writer.put(row.row_key, row.key_value)
        })?;
        writer.end_bucket(KEY_BUCKET)?;
        Ok(leases)
    }
}

/// Returns the `lease` bucket for these leases. A key whose lease is missing there would never expire.
fn lease_entries(ttls: &BTreeMap<i64, i64>, mut base: BTreeMap<Vec<u8>, Vec<u8>>) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut entries = BTreeMap::new();
    for (&id, &ttl) in ttls {
        let key = id.to_be_bytes().to_vec();
        let value = match base.remove(&key) {
            _ if ttl > 0 => Lease { id, ttl }.encode_to_vec(),
            Some(stored) => stored,
            None => Lease { id, ttl: GUESSED_LEASE_TTL_SECONDS }.encode_to_vec(),
        };
        entries.insert(key, value);
    }
    entries
}
