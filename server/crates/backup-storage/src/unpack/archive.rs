//! Finds the database in an archive, and limits how much is decompressed. Of several databases, the only one with
//! etcd's checksum is the snapshot; the others are copies of a data directory.

use super::{Unpacked, zip};
use crate::checksums::has_etcd_checksum;
use flate2::bufread::MultiGzDecoder;
use quorate_bolt as bolt;
use quorate_domain::Problem;
use quorate_domain::reading::Reading;
use std::io::{self, BufRead, Read};

pub(super) const CHUNK_BYTES: usize = 256 * 1024;
const MAX_DATABASES: usize = 50;
const MAX_NAME_BYTES: usize = 200;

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
    /// The total size of all databases.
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

struct Database {
    name: String,
    has_checksum: bool,
}

/// Sends the database to `send`, and reads `source` to its end to verify the checksums.
pub(super) fn extract(
    format: Format,
    mut source: impl BufRead,
    limits: Limits,
    selected: Option<usize>,
    send: &mut dyn FnMut(Unpacked) -> io::Result<()>,
) -> io::Result<()> {
    let mut extractor =
        Extractor { limits, send, selected, databases: Vec::new(), database_bytes: 0, skipped_bytes: 0 };
    match format {
        Format::Tar => extractor.tar(source),
        Format::Zip => {
            zip::for_each_file(&mut source, |name, file| extractor.file(name, file))?;
            extractor.skip_file(source)
        }
        Format::Gzip => {
            let mut content = MultiGzDecoder::new(source);
            let head = read_up_to(&mut content, bolt::HEAD_BYTES)?;
            match Format::detect(&head) {
                Ok(Some(Format::Tar)) => extractor.tar(head.as_slice().chain(content)),
                _ if bolt::min_file_size(&head).is_some() => extractor.file(b"", &mut head.as_slice().chain(content)),
                _ => Err(no_database_error()),
            }
        }
    }?;
    extractor.finish()
}

struct Extractor<'a> {
    limits: Limits,
    send: &'a mut dyn FnMut(Unpacked) -> io::Result<()>,
    selected: Option<usize>,
    databases: Vec<Database>,
    database_bytes: u64,
    skipped_bytes: u64,
}

impl Extractor<'_> {
    fn tar(&mut self, source: impl Read) -> io::Result<()> {
        let mut archive = tar::Archive::new(source);
        // Use raw entries, because the `tar` crate would otherwise read long names and PAX headers of any size into
        // memory.
        for entry in archive.entries()?.raw(true) {
            self.skipped_bytes += 512;
            let mut entry = entry?;
            let name = entry.header().path_bytes().into_owned();
            self.file(&name, &mut entry)?;
        }
        self.skip_file(archive.into_inner())
    }

    fn file(&mut self, name: &[u8], content: &mut dyn Read) -> io::Result<()> {
        let mut chunk = read_up_to(content, bolt::HEAD_BYTES)?;
        let Some(size) = bolt::min_file_size(&chunk) else { return self.skip_file(chunk.as_slice().chain(content)) };
        if self.databases.len() == MAX_DATABASES {
            return Err(invalid(format!(
                "the archive has more than {MAX_DATABASES} databases; upload only the snapshot"
            )));
        }
        self.database_bytes = self.database_bytes.saturating_add(size);
        if self.database_bytes > self.limits.database {
            let (bytes, limit) = (self.database_bytes, self.limits.database >> 30);
            return Err(invalid(format!(
                "the databases have {bytes} bytes, and the limit for archives is {limit} GiB"
            )));
        }
        // The checksum is at the end, so each database is sent until one turns out to have it.
        let is_wanted = match self.selected {
            Some(number) => number == self.databases.len() + 1,
            None => !self.databases.iter().any(|database| database.has_checksum),
        };
        if is_wanted {
            (self.send)(Unpacked::Begin { size })?;
        }
        let mut total = 0;
        while !chunk.is_empty() {
            total += chunk.len() as u64;
            if total > size + self.limits.max_padding_bytes {
                return Err(invalid(format!(
                    "the database expands far beyond the {size} bytes in its header; upload it uncompressed"
                )));
            }
            if is_wanted {
                (self.send)(Unpacked::Data(chunk.into()))?;
            }
            chunk = read_up_to(content, CHUNK_BYTES)?;
        }
        let name = String::from_utf8_lossy(&name[..name.len().min(MAX_NAME_BYTES)]).into_owned();
        self.databases.push(Database { name, has_checksum: has_etcd_checksum(total) });
        Ok(())
    }

    /// Fails unless the database that was sent last is the right one.
    fn finish(self) -> io::Result<()> {
        let (count, snapshots) = (self.databases.len(), self.databases.iter().filter(|db| db.has_checksum).count());
        let cause = match self.selected {
            _ if count == 0 => return Err(no_database_error()),
            Some(number) if !(1..=count).contains(&number) => format!("The archive has no database number {number}."),
            None if count > 1 && snapshots != 1 => "The archive contains more than one database.".to_owned(),
            _ => return Ok(()),
        };
        let readings = self.databases.into_iter().zip(1..).map(|(Database { name, has_checksum }, number)| {
            let note = if has_checksum { "" } else { " (no checksum)" };
            Reading::new("database", number, format!("{number}. {name}{note}"))
        });
        Err(io::Error::other(Problem::field("file", cause).with_readings(readings.collect())))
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
