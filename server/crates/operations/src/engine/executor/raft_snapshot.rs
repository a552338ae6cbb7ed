//! Changes a Raft snapshot file (`member/snap/*.snap`), without I/O: its index, or the v2 store of etcd 3.5.
//!
//! The store is a JSON tree with the cluster's members in `/0`, the keys in `/1`, and v2 users and roles in `/2`. No
//! type implements `Debug`, and no error has details, because values are secrets.

use prost::Message;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

const MEMBERS_DIRECTORY: &str = "0";

/// `snappb.Snapshot`.
#[derive(Message)]
#[prost(skip_debug)]
struct SnapshotFile {
    #[prost(uint32, required, tag = "1")]
    crc: u32,
    #[prost(bytes = "vec", tag = "2")]
    data: Vec<u8>,
}

/// `raftpb.Snapshot`.
#[derive(Message)]
#[prost(skip_debug)]
struct Snapshot {
    #[prost(bytes = "vec", tag = "1")]
    data: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    metadata: Vec<u8>,
}

impl Snapshot {
    /// `None` if the file is damaged.
    fn from_file(file: &[u8]) -> Option<Self> {
        let file = SnapshotFile::decode(file).ok().filter(|file| file.crc == crc32c::crc32c(&file.data))?;
        Self::decode(file.data.as_slice()).ok()
    }

    fn to_file(&self) -> Vec<u8> {
        let data = self.encode_to_vec();
        SnapshotFile { crc: crc32c::crc32c(&data), data }.encode_to_vec()
    }
}

/// `raftpb.SnapshotMetadata`.
#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct Metadata {
    #[prost(bytes = "vec", tag = "1")]
    pub conf_state: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub index: u64,
    #[prost(uint64, tag = "3")]
    pub term: u64,
}

/// Returns the file at another Raft index, and its metadata. `None` if the file is damaged.
pub(super) fn with_index(file: &[u8], index: u64) -> Option<(Vec<u8>, Metadata)> {
    let Snapshot { data, metadata } = Snapshot::from_file(file)?;
    let metadata = Metadata { index, ..Metadata::decode(metadata.as_slice()).ok()? };
    Some((Snapshot { data, metadata: metadata.encode_to_vec() }.to_file(), metadata))
}

/// Omits the event history, whose indexes must have no gaps. A watch from an earlier index then gets etcd's error 401.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Store {
    root: Root,
    current_index: u64,
    current_version: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Root {
    path: String,
    children: BTreeMap<String, Box<RawValue>>,
}

pub(super) struct RaftSnapshot {
    store: Store,
    metadata: Vec<u8>,
}

impl RaftSnapshot {
    /// `None` if the file is damaged.
    pub fn decode(file: &[u8]) -> Option<Self> {
        let Snapshot { data, metadata } = Snapshot::from_file(file)?;
        Some(Self { store: serde_json::from_slice(&data).ok()?, metadata })
    }

    pub fn encode(self) -> Option<Vec<u8>> {
        Some(Snapshot { data: serde_json::to_vec(&self.store).ok()?, metadata: self.metadata }.to_file())
    }

    pub fn v2_index(&self) -> u64 {
        self.store.current_index
    }

    /// Takes everything but the members from `old`. With a `bump`, the index of a lost write is not used again.
    pub fn with_v2_store_of(mut self, old: Self, bump: u64) -> Self {
        self.store.current_index = self.v2_index().max(old.v2_index().saturating_add(bump));
        let directories = old.store.root.children.into_iter().filter(|(name, _)| name != MEMBERS_DIRECTORY);
        self.store.root.children.extend(directories);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(children: &str, index: u64, metadata: &[u8]) -> Vec<u8> {
        let store =
            format!(r#"{{"Root":{{"Path":"/","Children":{{{children}}}}},"CurrentIndex":{index},"CurrentVersion":2}}"#);
        Snapshot { data: store.into_bytes(), metadata: metadata.to_vec() }.to_file()
    }

    #[test]
    fn restored_raft_snapshot_keeps_its_members_and_takes_the_v2_keys_and_users() {
        let old = file(r#""0":"old members","1":"keys","2":"users""#, 70, b"old");
        let decode = |file: &[u8]| RaftSnapshot::decode(file).expect("valid");
        let carry = |restored: &[u8]| decode(restored).with_v2_store_of(decode(&old), 1000).encode().expect("JSON");

        let carried = carry(&file(r#""0":"new members","1":"empty""#, 3, b"new"));
        assert_eq!(carried, file(r#""0":"new members","1":"keys","2":"users""#, 1070, b"new"));
        assert_eq!(carry(&carried), carried, "a repeated step changes nothing");
    }

    #[test]
    fn raised_index_keeps_the_store_the_voters_and_the_term() {
        let at =
            |index| file(r#""0":"members""#, 3, &Metadata { conf_state: vec![8, 7], index, term: 1 }.encode_to_vec());
        let (raised, metadata) = with_index(&at(3), 1 << 50).expect("valid");
        assert_eq!(raised, at(1 << 50));
        assert_eq!((metadata.term, metadata.index, metadata.conf_state), (1, 1 << 50, vec![8, 7]));
    }

    #[test]
    fn raft_snapshot_with_a_flipped_bit_is_rejected() {
        let mut damaged = file(r#""1":"keys""#, 70, b"old");
        *damaged.last_mut().expect("not empty") ^= 1;
        assert!(RaftSnapshot::decode(&damaged).is_none() && with_index(&damaged, 9).is_none());
    }
}
