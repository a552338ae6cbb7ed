//! A segment holds consecutive, complete revisions. `docs/backup-log.md` specifies the format.

use crate::{decode, invalid};
use prost::Message;
use prost::bytes::Bytes;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io;

const MAGIC: &[u8] = b"QUORLOG";
const FORMAT_VERSION: u8 = 1;
const CHECKSUM_BYTES: usize = 32;

/// etcd's `mvccpb.KeyValue`.
#[derive(Clone, PartialEq, Message)]
pub struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    #[prost(int64, tag = "4")]
    pub version: i64,
    #[prost(bytes = "vec", tag = "5")]
    pub value: Vec<u8>,
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// The key and the lease of a [`KeyValue`]. Decoding it does not copy the value.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeyAndLease {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Event {
    #[prost(bool, tag = "1")]
    pub deleted: bool,
    /// The encoded [`KeyValue`], exactly as etcd stores it. For a delete, it has only the key.
    #[prost(bytes = "bytes", tag = "2")]
    pub key_value: Bytes,
}

impl Event {
    pub fn put(key_value: &KeyValue) -> Self {
        Self { deleted: false, key_value: key_value.encode_to_vec().into() }
    }

    pub fn delete(key: Vec<u8>) -> Self {
        Self { deleted: true, key_value: KeyValue { key, ..KeyValue::default() }.encode_to_vec().into() }
    }

    pub fn key(&self) -> Option<Vec<u8>> {
        decode::<KeyAndLease>(&self.key_value).ok().map(|key_and_lease| key_and_lease.key)
    }

    /// The ID of the key's lease, if it has one.
    pub fn lease(&self) -> Option<i64> {
        decode::<KeyAndLease>(&self.key_value).ok().map(|key_and_lease| key_and_lease.lease).filter(|lease| *lease != 0)
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Revision {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// When the console received the revision, in milliseconds since the Unix epoch.
    #[prost(int64, tag = "2")]
    pub received_at: i64,
    #[prost(message, repeated, tag = "3")]
    pub events: Vec<Event>,
}

/// The bytes that precede an event's `key_value` in the digest of its revision.
pub(crate) fn digest_header(deleted: bool, key_value: &[u8]) -> [u8; 9] {
    let mut header = [u8::from(deleted); 9];
    header[1..].copy_from_slice(&(key_value.len() as u64).to_be_bytes());
    header
}

impl Revision {
    /// Identifies the revision's events. Two histories can use one revision number for different events.
    pub fn digest(&self) -> Vec<u8> {
        let mut hasher = Sha256::new();
        for event in &self.events {
            hasher.update(digest_header(event.deleted, &event.key_value));
            hasher.update(&event.key_value);
        }
        hasher.finalize().to_vec()
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Segment {
    #[prost(string, tag = "1")]
    pub timeline: String,
    /// The digest of the revision before the first; empty if unknown.
    #[prost(bytes = "vec", tag = "2")]
    pub previous_digest: Vec<u8>,
    #[prost(message, repeated, tag = "3")]
    pub revisions: Vec<Revision>,
    /// The granted TTL in seconds of each lease that the events use; 0 if unknown.
    #[prost(btree_map = "int64, int64", tag = "4")]
    pub lease_ttls: BTreeMap<i64, i64>,
}

impl Segment {
    pub fn to_file(&self) -> Vec<u8> {
        let mut file = [MAGIC, &[FORMAT_VERSION], &self.encode_to_vec()].concat();
        let checksum = Sha256::digest(&file);
        file.extend_from_slice(&checksum);
        file
    }

    /// Verifies and decodes a file. The result has at least one revision.
    pub fn from_file(file: &[u8]) -> io::Result<Self> {
        Self::from_bytes(&Bytes::copy_from_slice(file))
    }

    /// Like [`Self::from_file`], but the events share the memory of `file`.
    pub(crate) fn from_bytes(file: &Bytes) -> io::Result<Self> {
        let segment =
            Self::decode(file.slice_ref(verified_message(file)?)).map_err(|error| invalid(error.to_string()))?;
        let consecutive =
            segment.revisions.windows(2).all(|pair| pair[1].number.checked_sub(pair[0].number) == Some(1));
        if segment.revisions.is_empty() || !consecutive {
            return Err(invalid("the revisions are not consecutive"));
        }
        Ok(segment)
    }
}

/// Checks the format and the checksum of a file, and returns its encoded [`Segment`].
pub(crate) fn verified_message(file: &[u8]) -> io::Result<&[u8]> {
    let Some((version, rest)) = file.strip_prefix(MAGIC).and_then(|rest| rest.split_first()) else {
        return Err(invalid("the file is not a log segment"));
    };
    if *version != FORMAT_VERSION {
        return Err(invalid(format!("segment format version {version} is not supported; upgrade the console")));
    }
    let (body, checksum) = rest.split_last_chunk::<CHECKSUM_BYTES>().ok_or_else(|| invalid("the file is truncated"))?;
    if Sha256::digest(&file[..file.len() - CHECKSUM_BYTES])[..] != checksum[..] {
        return Err(invalid("the checksum does not match"));
    }
    Ok(body)
}
