//! Reads a member's data directory while etcd may be down: the end of its WAL (`wal`) and the state of its database
//! (the `bolt` crate), fetched from the host in chunks (`read`). Never starts etcd, changes a file or holds a whole
//! file in memory. `domain::snapshots` evaluates the result.

mod read;
mod wal;

pub(crate) use read::RemoteFile;
pub(crate) use wal::snapshot_records;

pub use read::{
    DataDirState, inspect_data_dir, stored_members, stored_revision, stored_users, stored_version, wal_dir_of,
};

#[cfg(test)]
mod tests;
