//! Calculates the result of etcd's `HashKV` for a member that was just restored from a snapshot.
//!
//! A match verifies the member without sending its keys over the network while clients are locked out. A mismatch proves
//! nothing, because an expired lease causes one too.

use quorate_bolt::{Reader, parse_revision};
use quorate_etcd::KvHash;
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Seek};

const BUCKET: &[u8] = b"key";
/// A revision has 17 bytes, and one more marks a deletion.
const TOMBSTONE_BYTES: usize = 18;

#[derive(prost::Message)]
struct KeyOnly {
    #[prost(bytes, tag = "1")]
    key: Vec<u8>,
}

/// Whether a member that reports `reported` has the keys of the database in `file`.
pub(super) fn matches(file: impl Read + Seek, reported: KvHash) -> io::Result<bool> {
    let mut reader = Reader::open(file)?;

    // Keys are stored as hashes, to bound the memory. A collision can only cause a mismatch.
    let (hasher, mut newest) = (RandomState::new(), HashMap::new());
    for_each_entry(&mut reader, reported, |number, revision, value| {
        let key = hasher.hash_one(<KeyOnly as prost::Message>::decode(value).unwrap_or_default().key);
        newest.insert(key, (revision.len() != TOMBSTONE_BYTES).then_some(number));
    })?;
    let live: HashSet<u64> = newest.into_values().flatten().collect();

    let mut hash = crc32c::crc32c(BUCKET);
    for_each_entry(&mut reader, reported, |number, revision, value| {
        if live.contains(&number) || parse_revision(revision) > Some(reported.compact_revision.0) {
            hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, revision), value);
        }
    })?;
    Ok(hash == reported.hash)
}

/// Visits the snapshot's entries, and then the empty one with which etcdutl bumps the revision.
fn for_each_entry(
    reader: &mut Reader<impl Read + Seek>,
    reported: KvHash,
    mut visit: impl FnMut(u64, &[u8], &[u8]),
) -> io::Result<()> {
    let (mut number, mut last) = (0, None);
    reader.scan(BUCKET, |revision, value| {
        visit(number, revision, value);
        (number, last) = (number + 1, parse_revision(revision));
        Ok(true)
    })?;

    if last < Some(reported.revision.0) {
        visit(number, &[&reported.revision.0.to_be_bytes()[..], b"_", &[0; 8]].concat(), &[]);
    }
    Ok(())
}
