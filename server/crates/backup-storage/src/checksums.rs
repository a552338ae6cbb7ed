//! Computes the SHA-256 of a database stream, verifies etcd's trailing checksum, and reads the revision. The result
//! does not depend on chunk boundaries. Memory use grows by eight bytes per page.

use crate::error::VaultError;
use memchr::memmem;
use quorate_bolt::{self as bolt, Sha256, StreamMetadata, StreamScanner};
use quorate_domain::backups::snapshots::RequiredKey;
use quorate_domain::etcd::version::Version;
use std::collections::BTreeSet;

const CHECKSUM_BYTES: usize = 32;
/// The block size. A bbolt file's size is a multiple of it. Like etcd, this module detects a trailing checksum from the
/// remainder of the file size divided by the block size.
const BLOCK_BYTES: u64 = 512;
/// kube-apiserver's prefix for encrypted values, and the start of k3s's bootstrap key after its protobuf tag and length.
const KEY_MARKERS: [(RequiredKey, &[u8]); 2] =
    [(RequiredKey::KubernetesEncryption, b"k8s:enc:"), (RequiredKey::ServerToken, b"\x0a\x17/bootstrap/")];

/// Whether a database file of this size ends with etcd's checksum.
pub(crate) fn has_etcd_checksum(bytes: u64) -> bool {
    bytes % BLOCK_BYTES == CHECKSUM_BYTES as u64
}

/// The kind of content that a file must have to be accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentKind {
    /// The output of etcd's `Snapshot` call: a complete database followed by etcd's checksum.
    Snapshot,
    /// An uploaded, complete database. etcd's checksum is verified if present; a copy of `member/snap/db` has none.
    Database,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamSummary {
    /// The size, including etcd's checksum.
    pub bytes: u64,
    /// The SHA-256 of the whole stream, in hex.
    pub sha256: String,
    /// Whether etcd's trailing checksum matched. `None` if there is none.
    pub etcd_checksum_valid: Option<bool>,
    /// The newest revision in the database. `None` if the content is not a database.
    pub revision: Option<u64>,
    /// The etcd minor version that the database records, such as `3.6.0`, if any.
    pub storage_version: Option<Version>,
    /// The alarms that the database records. `None` if they could not be read.
    pub alarms: Option<Vec<String>>,
    pub required_keys: Vec<RequiredKey>,
}

impl StreamSummary {
    pub(crate) fn verify_sha256(&self, name: &str, sha256: &str) -> Result<(), VaultError> {
        if self.sha256.eq_ignore_ascii_case(sha256) {
            return Ok(());
        }
        let reason = "SHA-256 checksum mismatch: the file changed after it was stored; use another snapshot and check the \
         disk or object store";
        Err(VaultError::Corrupt { name: name.to_owned(), reason: reason.into() })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDatabase {
    #[error("the file is empty; take or upload the snapshot again")]
    Empty,
    /// The stream does not start with a database header.
    #[error(
        "the file is not an etcd database; upload the file from `etcdctl snapshot save`, or `member/snap/db` \
         from a stopped member"
    )]
    NotADatabase,
    /// The stream is shorter than its header requires.
    #[error("the file is truncated: it has {actual} of at least {needed} bytes; take or upload the snapshot again")]
    Truncated {
        actual: u64,
        /// The minimum size according to the database's meta pages.
        needed: u64,
    },
    /// The size is not a multiple of the block size.
    #[error(
        "invalid database size of {actual} bytes: the file is truncated or has extra data; take or upload the \
         snapshot again"
    )]
    InvalidLength { actual: u64 },
    /// etcd's trailing checksum does not match the content.
    #[error(
        "SHA-256 checksum mismatch: the content does not match the checksum that etcd appended; take or upload \
         the snapshot again"
    )]
    ChecksumMismatch,
    #[error("the snapshot is incomplete: etcd's trailing SHA-256 checksum is missing; take the snapshot again")]
    MissingChecksum,
}

impl InvalidDatabase {
    pub(crate) fn for_file(&self, name: &str) -> VaultError {
        VaultError::Corrupt { name: name.to_owned(), reason: self.to_string() }
    }
}

#[derive(Clone)]
pub struct StreamVerifier {
    kind: ContentKind,
    bytes: u64,
    /// The hash of all bytes received so far, except those in `tail`.
    hash: Sha256,
    /// The last bytes, which may be etcd's checksum.
    tail: Vec<u8>,
    head: Vec<u8>,
    pages: StreamScanner,
    required_keys: BTreeSet<RequiredKey>,
}

impl StreamVerifier {
    pub fn new(kind: ContentKind) -> Self {
        Self {
            kind,
            bytes: 0,
            hash: Sha256::default(),
            tail: Vec::with_capacity(2 * CHECKSUM_BYTES),
            head: Vec::new(),
            pages: StreamScanner::default(),
            required_keys: BTreeSet::new(),
        }
    }

    pub fn update(&mut self, chunk: &[u8]) {
        self.bytes += chunk.len() as u64;
        if self.kind != ContentKind::Other && self.head.len() < bolt::HEAD_BYTES {
            let missing = (bolt::HEAD_BYTES - self.head.len()).min(chunk.len());
            self.head.extend(chunk.iter().take(missing));
        }
        if self.kind != ContentKind::Other {
            self.pages.update(chunk);
            self.find_required_keys(chunk);
        }
        let (body, end) = chunk.split_at(chunk.len().saturating_sub(CHECKSUM_BYTES));
        if !body.is_empty() {
            self.hash.update(&self.tail);
            self.tail.clear();
            self.hash.update(body);
        }
        self.tail.extend_from_slice(end);
        let excess = self.tail.len().saturating_sub(CHECKSUM_BYTES);
        self.hash.update(self.tail.drain(..excess).as_slice());
    }

    fn find_required_keys(&mut self, chunk: &[u8]) {
        let boundary = [&self.tail, &chunk[..chunk.len().min(CHECKSUM_BYTES)]].concat();
        let is_found =
            |marker: &[u8]| memmem::find(chunk, marker).or_else(|| memmem::find(&boundary, marker)).is_some();
        self.required_keys.extend(KEY_MARKERS.iter().filter(|(_, marker)| is_found(marker)).map(|(key, _)| *key));
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the summary, or an error if the stream is not of the expected kind.
    pub fn finish(mut self) -> Result<StreamSummary, InvalidDatabase> {
        let etcd_checksum_valid = match self.kind {
            ContentKind::Other => None,
            ContentKind::Snapshot => Some(self.verify_etcd_checksum()?.ok_or(InvalidDatabase::MissingChecksum)?),
            ContentKind::Database => self.verify_etcd_checksum()?,
        };
        self.hash.update(&self.tail);
        let (bytes, sha256) = (self.bytes, hex::encode(self.hash.finalize()));
        let StreamMetadata { revision, etcd_version: storage_version, alarms } = self.pages.finish();
        let storage_version = storage_version.map(|(major, minor)| Version::new(major, minor, 0));
        Ok(StreamSummary {
            bytes,
            sha256,
            etcd_checksum_valid,
            revision,
            storage_version,
            alarms: alarms.map(bolt::Alarms::names),
            required_keys: self.required_keys.into_iter().collect(),
        })
    }

    /// Validates the size and etcd's trailing checksum. Returns `None` if there is no checksum.
    fn verify_etcd_checksum(&self) -> Result<Option<bool>, InvalidDatabase> {
        if self.bytes == 0 {
            return Err(InvalidDatabase::Empty);
        }
        let needed = bolt::min_file_size(&self.head).ok_or(InvalidDatabase::NotADatabase)?;
        let has_checksum = has_etcd_checksum(self.bytes);
        let actual = if has_checksum { self.bytes - CHECKSUM_BYTES as u64 } else { self.bytes };
        if actual < needed {
            return Err(InvalidDatabase::Truncated { actual, needed });
        }
        if !has_checksum {
            return if self.bytes.is_multiple_of(BLOCK_BYTES) {
                Ok(None)
            } else {
                Err(InvalidDatabase::InvalidLength { actual })
            };
        }
        let matches = self.hash.clone().finalize().as_ref() == self.tail.as_slice();
        if matches { Ok(Some(true)) } else { Err(InvalidDatabase::ChecksumMismatch) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use sha2::Digest;

    fn summarize(kind: ContentKind, bytes: &[u8], chunk: usize) -> Result<StreamSummary, InvalidDatabase> {
        let mut verifier = StreamVerifier::new(kind);
        bytes.chunks(chunk.max(1)).for_each(|chunk| verifier.update(chunk));
        verifier.finish()
    }

    fn database_with_checksum(pages: u64) -> Vec<u8> {
        let mut bytes = bolt::sample_database(pages);
        bytes.extend(sha2::Sha256::digest(&bytes));
        bytes
    }

    #[test]
    fn detects_the_trailing_etcd_checksum() {
        let (plain, snapshot) = (bolt::sample_database(3), database_with_checksum(3));
        let sha256 = |bytes: &[u8]| hex::encode(sha2::Sha256::digest(bytes));
        let expected = StreamSummary {
            required_keys: Vec::new(),
            bytes: 3 * 4096 + 32,
            sha256: sha256(&snapshot),
            etcd_checksum_valid: Some(true),
            revision: None,
            storage_version: None,
            alarms: None,
        };
        assert_eq!(summarize(ContentKind::Snapshot, &snapshot, 1000), Ok(expected.clone()));
        assert_eq!(summarize(ContentKind::Database, &snapshot, 1000), Ok(expected.clone()));
        let expected_without_checksum =
            StreamSummary { bytes: 3 * 4096, sha256: sha256(&plain), etcd_checksum_valid: None, ..expected };
        assert_eq!(summarize(ContentKind::Database, &plain, 1000), Ok(expected_without_checksum));
        assert_eq!(summarize(ContentKind::Snapshot, &plain, 1000), Err(InvalidDatabase::MissingChecksum));
    }

    #[test]
    fn reports_each_kind_of_invalid_database() {
        assert_eq!(summarize(ContentKind::Database, &[], 1), Err(InvalidDatabase::Empty));
        assert_eq!(summarize(ContentKind::Database, b"hello", 1), Err(InvalidDatabase::NotADatabase));
        let mut bytes = database_with_checksum(4);
        let truncated = InvalidDatabase::Truncated { actual: 2 * 4096, needed: 4 * 4096 };
        assert_eq!(summarize(ContentKind::Database, &bytes[..2 * 4096], 700), Err(truncated));
        assert_eq!(
            summarize(ContentKind::Database, &bytes[..4 * 4096 + 31], 700),
            Err(InvalidDatabase::InvalidLength { actual: 4 * 4096 + 31 })
        );
        bytes[3 * 4096 + 5] ^= 4;
        assert_eq!(summarize(ContentKind::Database, &bytes, 700), Err(InvalidDatabase::ChecksumMismatch));
        assert!(summarize(ContentKind::Other, &[], 1).is_ok_and(|summary| summary.bytes == 0));
    }

    proptest! {
        #[test]
        fn chunk_boundaries_do_not_affect_the_digest(
            bytes in proptest::collection::vec(any::<u8>(), 0..2000), cuts in proptest::collection::vec(0_usize..90, 0..40),
        ) {
            let mut verifier = StreamVerifier::new(ContentKind::Other);
            let mut rest = bytes.as_slice();
            for cut in cuts {
                let (chunk, after) = rest.split_at(cut.min(rest.len()));
                verifier.update(chunk);
                rest = after;
            }
            verifier.update(rest);
            let summary = verifier.finish().expect("any content is accepted");
            prop_assert_eq!(summary.bytes, bytes.len() as u64);
            prop_assert_eq!(summary.sha256, hex::encode(sha2::Sha256::digest(&bytes)));
        }

        #[test]
        fn snapshot_verifies_at_any_chunk_size_and_fails_with_a_flipped_bit(
            chunk in 1_usize..9000, index in 0_usize..(2 * 4096 + 32), bit in 0_u8..8,
        ) {
            let mut bytes = database_with_checksum(2);
            prop_assert!(summarize(ContentKind::Snapshot, &bytes, chunk).is_ok());
            bytes[index] ^= 1 << bit;
            prop_assert!(summarize(ContentKind::Snapshot, &bytes, chunk).is_err());
        }

        #[test]
        fn truncated_database_is_always_rejected(len in 0_usize..(3 * 4096)) {
            prop_assert!(summarize(ContentKind::Database, &database_with_checksum(3)[..len], 4000).is_err());
        }
    }
}
