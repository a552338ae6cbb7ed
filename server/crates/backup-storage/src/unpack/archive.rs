//! Finds the one database in an archive, and limits how much is decompressed.

use super::zip;
use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use quorate_bolt as bolt;
use std::io::{self, BufRead, Read};

pub(super) const CHUNK_BYTES: usize = 256 * 1024;

#[derive(Clone, Copy)]
pub(super) enum Format {
    Gzip,
    Tar,
    Zip,
}

impl Format {
    pub(super) const HEAD_BYTES: usize = 262;

    pub(super) fn detect(head: &[u8]) -> io::Result<Option<Self>> {
        let unsupported = |name| Err(invalid(format!("{name} is not supported; use gzip or zip, or no compression")));
        match head {
            _ if head.get(257..Self::HEAD_BYTES) == Some(b"ustar") => Ok(Some(Self::Tar)),
            [0x1f, 0x8b, ..] => Ok(Some(Self::Gzip)),
            [b'P', b'K', 3, 4, ..] => Ok(Some(Self::Zip)),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => unsupported("zstd"),
            [0xfd, b'7', b'z', b'X', b'Z', ..] => unsupported("xz"),
            [b'B', b'Z', b'h', ..] => unsupported("bzip2"),
            _ => Ok(None),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) database: u64,
    /// The bytes allowed beyond the size in the database's header. bbolt preallocates about 16 MiB.
    pub(super) max_padding_bytes: u64,
    /// The total size of all other files, such as the WAL in an archive of a data directory.
    pub(super) max_other_file_bytes: u64,
}

impl Limits {
    pub(super) const DEFAULT: Self =
        Self { database: 64 << 30, max_padding_bytes: 128 << 20, max_other_file_bytes: 1 << 30 };
}

/// A chunk of the database, with the database's size according to its header.
pub(super) struct DatabaseChunk {
    pub(super) bytes: Bytes,
    pub(super) size: u64,
}

/// Sends the database to `send`, and reads `source` to its end to verify the checksums.
pub(super) fn extract(
    format: Format,
    mut source: impl BufRead,
    limits: Limits,
    send: &mut dyn FnMut(DatabaseChunk) -> io::Result<()>,
) -> io::Result<()> {
    let mut extractor = Extractor { limits, send, found_database: false, skipped_bytes: 0 };
    match format {
        Format::Tar => extractor.tar(source),
        Format::Zip => {
            zip::for_each_file(&mut source, |file| extractor.file(file))?;
            extractor.skip_file(source)
        }
        Format::Gzip => {
            let mut content = MultiGzDecoder::new(source);
            let head = read_up_to(&mut content, bolt::HEAD_BYTES)?;
            match Format::detect(&head) {
                Ok(Some(Format::Tar)) => extractor.tar(head.as_slice().chain(content)),
                _ if bolt::min_file_size(&head).is_some() => extractor.file(&mut head.as_slice().chain(content)),
                _ => Err(no_database_error()),
            }
        }
    }
}

struct Extractor<'a> {
    limits: Limits,
    send: &'a mut dyn FnMut(DatabaseChunk) -> io::Result<()>,
    found_database: bool,
    skipped_bytes: u64,
}

impl Extractor<'_> {
    fn tar(&mut self, source: impl Read) -> io::Result<()> {
        let mut archive = tar::Archive::new(source);
        // Use raw entries, because the `tar` crate would otherwise read long names and PAX headers of any size into
        // memory.
        for entry in archive.entries()?.raw(true) {
            self.skipped_bytes += 512;
            self.file(&mut entry?)?;
        }
        self.skip_file(archive.into_inner())
    }

    fn file(&mut self, content: &mut dyn Read) -> io::Result<()> {
        let mut chunk = read_up_to(content, bolt::HEAD_BYTES)?;
        let Some(size) = bolt::min_file_size(&chunk) else { return self.skip_file(chunk.as_slice().chain(content)) };
        if std::mem::replace(&mut self.found_database, true) {
            return Err(invalid("the archive contains more than one database; upload them one at a time"));
        }
        if size > self.limits.database {
            let limit = self.limits.database >> 30;
            return Err(invalid(format!("the database has {size} bytes, and the limit for archives is {limit} GiB")));
        }
        let mut total = 0;
        while !chunk.is_empty() {
            total += chunk.len() as u64;
            if total > size + self.limits.max_padding_bytes {
                return Err(invalid(format!(
                    "the database expands far beyond the {size} bytes in its header; upload it uncompressed"
                )));
            }
            (self.send)(DatabaseChunk { bytes: chunk.into(), size })?;
            chunk = read_up_to(content, CHUNK_BYTES)?;
        }
        Ok(())
    }

    fn skip_file(&mut self, content: impl Read) -> io::Result<()> {
        let allowed = self.limits.max_other_file_bytes.saturating_sub(self.skipped_bytes);
        self.skipped_bytes += io::copy(&mut content.take(allowed + 1), &mut io::sink())?;
        if self.skipped_bytes > self.limits.max_other_file_bytes {
            let limit = self.limits.max_other_file_bytes >> 20;
            return Err(invalid(format!(
                "the archive has more than {limit} MiB of other files; upload only the snapshot"
            )));
        }
        Ok(())
    }
}

pub(super) fn read_up_to(source: &mut dyn Read, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(length);
    source.take(length as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub(super) fn no_database_error() -> io::Error {
    invalid("the archive contains no etcd database; upload the file from `etcdctl snapshot save`")
}

pub(super) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}
