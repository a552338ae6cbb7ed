//! Reads an etcd database file without etcd: its meta pages (`head`), its metadata by random access (`tree`), and its
//! metadata in a single pass over a stream (`streamed`). `reader` reads all entries, `rows` reads the keys without their
//! values, and `writer` writes a new database or replaces a bucket.
//!
//! The crate opens no files and accepts arbitrary bytes. Inconsistent data yields no result, never a guess.
//! Only a restore drill shows that etcd can open a database.
//!
//! Existing crates map or open a complete local file. bbolt-rs, the only complete Rust port of bbolt (1.3.10, no
//! release since 2024), needs a local file and locks it. jammdb has its own format, and nut is older than both. Here
//! the file is remote or in transit, can be gigabytes long, and only a few pages are needed.
//!
//! The format is bbolt version 2, unchanged since 2013 and written by etcd 3.4 to 3.7.

mod alarms;
mod checksum;
mod head;
mod page;
mod reader;
mod rows;
mod streamed;
mod tree;
mod writer;

pub use alarms::Alarms;
pub use checksum::{Sha256, append_checksum};
#[cfg(any(test, feature = "sample"))]
pub use head::sample_database;
pub use head::{HEAD_BYTES, min_file_size};
pub use page::{MajorMinor, parse_revision};
pub use reader::Reader;
pub use rows::{Layout, Row, RowReader};
pub use streamed::{StreamMetadata, StreamScanner};
pub use tree::{DatabaseMetadata, cluster_version, consistent_index_offset, entries, members, read_metadata};
pub use writer::Writer;

/// Random access to a file.
#[async_trait::async_trait]
pub trait ReadAt: Sync {
    /// Reads `len` bytes at `offset`, or fewer at the end of the file.
    async fn read_at(&self, offset: u64, len: usize) -> Result<Vec<u8>, String>;
}
