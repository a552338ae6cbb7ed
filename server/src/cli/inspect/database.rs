//! Verifies and analyzes a database that is in a local file.

use crate::cli::progress::ProgressBar;
use crate::cli::space::{Checksum, Origin};
use quorate_bolt::{Reader, Sha256};
use quorate_disk::{CheckedFile, ensure_free_space};
use quorate_domain::Timestamp;
use quorate_space::Analysis;
use std::collections::BTreeSet;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Seek, Write};
use std::os::unix::fs::{FileExt, MetadataExt};

/// A database's size is a multiple of this. etcd detects a snapshot's checksum from the remainder.
const BLOCK_BYTES: u64 = 512;
const CHECKSUM_BYTES: u64 = 32;
/// Hashing is much slower than the analysis, so a larger file is verified only on request.
const ALWAYS_VERIFIED_BYTES: u64 = 64 << 20;
pub(super) const CHUNK_BYTES: usize = 256 << 10;

pub(super) struct Inspected {
    pub(super) origin: Origin,
    pub(super) analysis: Analysis,
    /// The IDs of the present and the removed members. A database does not record its cluster's ID.
    pub(super) members: BTreeSet<Vec<u8>>,
}

pub(super) fn inspect(mut file: &File, name: String, at: Option<Timestamp>, verify: bool) -> io::Result<Inspected> {
    let length = file.metadata()?.len();
    let mut bar = ProgressBar::new("Analyzing");
    file.rewind()?;
    let analysis = quorate_space::analyze(file, &mut |done, total| {
        bar.show(done, total);
        true
    })?;
    drop(bar);

    let checksum = match length % BLOCK_BYTES {
        0 => Checksum::Absent,
        CHECKSUM_BYTES if verify || length <= ALWAYS_VERIFIED_BYTES => {
            verify_checksum(file, length - CHECKSUM_BYTES)?;
            Checksum::Verified
        }
        CHECKSUM_BYTES => Checksum::NotVerified,
        _ => return Err(invalid(format!("invalid size of {length} bytes: the file is truncated or has extra data"))),
    };

    let (mut reader, mut members) = (Reader::open(file)?, BTreeSet::new());
    for bucket in ["members", "members_removed"] {
        reader.scan(bucket.as_bytes(), |id, _| {
            members.insert(id.to_vec());
            Ok(true)
        })?;
    }
    Ok(Inspected { origin: Origin { name, at, checksum: Some(checksum) }, analysis, members })
}

/// Compares the first `length` bytes with the checksum that follows them.
fn verify_checksum(file: &File, length: u64) -> io::Result<()> {
    let (mut hash, mut buffer, mut bar) = (Sha256::default(), vec![0; CHUNK_BYTES], ProgressBar::new("Verifying"));
    for offset in (0..length).step_by(CHUNK_BYTES) {
        let chunk = &mut buffer[..(length - offset).min(CHUNK_BYTES as u64) as usize];
        file.read_exact_at(chunk, offset)?;
        hash.update(chunk);
        bar.show(offset, length);
    }

    let mut expected = [0_u8; CHECKSUM_BYTES as usize];
    file.read_exact_at(&mut expected, length)?;
    if hash.finalize().as_ref() != expected.as_slice() {
        return Err(invalid("the snapshot is damaged: SHA-256 checksum mismatch. Copy or take the snapshot again"));
    }
    Ok(())
}

pub(super) fn modified_at(metadata: &Metadata) -> Timestamp {
    Timestamp(metadata.mtime().saturating_mul(1000))
}

pub(super) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message.into())
}

/// A copy of a streamed database. It has no name, so it disappears however the process ends.
pub(super) struct TemporaryCopy {
    file: File,
    written: u64,
    expected: u64,
    bar: ProgressBar,
}

impl TemporaryCopy {
    /// Never fills the disk, because a running member may share it.
    pub(super) fn new(label: &'static str, expected: u64) -> io::Result<Self> {
        let file = ensure_free_space(&std::env::temp_dir(), expected).and_then(|()| tempfile::tempfile());
        Ok(Self { file: file.map_err(temporary_file_error)?, written: 0, expected, bar: ProgressBar::new(label) })
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        CheckedFile(&self.file).write_all(bytes).map_err(temporary_file_error)?;
        self.written += bytes.len() as u64;
        self.bar.show(self.written, self.expected);
        Ok(())
    }

    pub(super) fn finish(self) -> File {
        self.file
    }
}

fn temporary_file_error(error: io::Error) -> io::Error {
    let directory = std::env::temp_dir();
    io::Error::other(format!(
        "cannot write a temporary file in {}: {error}. Set TMPDIR to another directory",
        directory.display()
    ))
}
