//! Calculates the result of etcd's `HashKV` for a member that was just restored from a snapshot.
//!
//! A match verifies the member without sending its keys over the network while clients are locked out. A mismatch proves
//! nothing, because an expired lease causes one too.

use quorate_bolt::{Reader, parse_revision};
use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};

const BUCKET: &[u8] = b"key";
/// A revision has 17 bytes, and one more marks a deletion.
const TOMBSTONE_BYTES: usize = 18;

#[derive(prost::Message)]
struct KeyOnly {
    #[prost(bytes, tag = "1")]
    key: Vec<u8>,
}

/// The revisions that a hash covers.
#[derive(Clone, Copy, PartialEq, serde::Serialize, serde::Deserialize)]
pub(super) struct History {
    pub compact_revision: u64,
    pub revision: u64,
}

pub(super) fn cache_path(database: &Path) -> PathBuf {
    database.with_extension("hash")
}

/// The last result of [`calculate_and_cache`], if it covers `history`.
pub(super) fn cached(database: &Path, history: History) -> Option<u32> {
    let (covered, hash): (History, u32) = serde_json::from_slice(&fs::read(cache_path(database)).ok()?).ok()?;
    (covered == history).then_some(hash)
}

/// The cache is not synced, because a missing or torn file only repeats the calculation.
pub(super) fn calculate_and_cache(database: &Path, history: History) -> io::Result<u32> {
    let hash = calculate(File::open(database)?, history)?;
    let _ = fs::write(cache_path(database), serde_json::to_vec(&(history, hash))?);
    Ok(hash)
}

fn calculate(file: impl Read + Seek, history: History) -> io::Result<u32> {
    let mut reader = Reader::open(file)?;

    // Keys are stored as hashes, to bound the memory. A collision can only cause a mismatch.
    let (hasher, mut newest) = (RandomState::new(), HashMap::new());
    for_each_entry(&mut reader, history, |number, revision, value| {
        let key = hasher.hash_one(<KeyOnly as prost::Message>::decode(value).unwrap_or_default().key);
        newest.insert(key, (revision.len() != TOMBSTONE_BYTES).then_some(number));
    })?;
    let live: HashSet<u64> = newest.into_values().flatten().collect();

    let mut hash = crc32c::crc32c(BUCKET);
    for_each_entry(&mut reader, history, |number, revision, value| {
        if live.contains(&number) || parse_revision(revision) > Some(history.compact_revision) {
            hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, revision), value);
        }
    })?;
    Ok(hash)
}

/// Visits the snapshot's entries, and then the empty one with which etcdutl bumps the revision.
fn for_each_entry(
    reader: &mut Reader<impl Read + Seek>,
    history: History,
    mut visit: impl FnMut(u64, &[u8], &[u8]),
) -> io::Result<()> {
    let (mut number, mut last) = (0, None);
    reader.scan(BUCKET, |revision, value| {
        visit(number, revision, value);
        (number, last) = (number + 1, parse_revision(revision));
        Ok(true)
    })?;

    if last < Some(history.revision) {
        visit(number, &[&history.revision.to_be_bytes()[..], b"_", &[0; 8]].concat(), &[]);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_is_cached_for_one_history_and_a_torn_cache_is_ignored() {
        let dir = tempfile::tempdir().expect("a directory");
        let database = dir.path().join("snapshot.db");
        let mut writer = quorate_bolt::Writer::new(File::create(&database).expect("a file")).expect("a writer");
        writer.put(b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0", b"\x0a\x01a").expect("an entry");
        writer.end_bucket(BUCKET).expect("a bucket");
        writer.finish().expect("a database");

        let bumped = History { compact_revision: 9, revision: 9 };
        assert_eq!(cached(&database, bumped), None);
        let hash = calculate_and_cache(&database, bumped).expect("a hash");
        assert_eq!(cached(&database, bumped), Some(hash));
        assert_eq!(cached(&database, History { revision: 10, ..bumped }), None);

        let cache = fs::read(cache_path(&database)).expect("the cache");
        fs::write(cache_path(&database), &cache[..cache.len() - 2]).expect("written");
        assert_eq!(cached(&database, bumped), None);
    }
}
