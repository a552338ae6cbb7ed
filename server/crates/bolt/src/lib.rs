//! etcd's database file, read without etcd: whether its head is one and how long it must be (`head`), what it says of itself when any of its
//! pages can be asked for (`tree`), and the same while it streams by once (`streamed`). Invariant: looks only, no IO of its own, any
//! bytes are survived; what does not fit together is no answer, never a guess. Nothing here opens a database as etcd does: a drill
//! does that.
//!
//! Own code, because what there is maps or opens a whole local file: bbolt-rs, the one port of bbolt to Rust that is complete
//! (1.3.10, no release since 2024), wants the file beside it and takes its lock, jammdb has a format of its own, and nut is
//! older than both. Here the file lies on another machine or is on its way, has gigabytes, and some of its pages are wanted. The
//! format is bbolt's version 2, unchanged since 2013: all of etcd 3.4 to 3.7 write it.

mod alarms;
mod head;
mod page;
mod streamed;
mod tree;

pub use alarms::Alarms;
#[cfg(any(test, feature = "sample"))]
pub use head::sample_database;
pub use head::{HEAD_BYTES, min_file_size};
pub use page::{MajorMinor, parse_revision};
pub use streamed::{StreamMetadata, StreamScanner};
pub use tree::{DatabaseMetadata, members, read_metadata};

/// Reads parts of one file.
#[async_trait::async_trait]
pub trait ReadAt: Sync {
    /// At most `bytes` from `offset`; fewer where the file ends.
    ///
    /// # Errors
    /// In words.
    async fn read_at(&self, offset: u64, len: usize) -> Result<Vec<u8>, String>;
}
