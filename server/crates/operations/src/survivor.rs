//! What the data directory of a member knows, read while etcd may be down: how far its log goes (`wal`), how far its database
//! (the crate `bolt`), fetched from its host in slices (`read`). Invariant: looks only; nothing here starts etcd or holds a whole file.
//! What follows from it is `domain::snapshots`' to say.

mod read;
mod wal;

pub use read::{DataDirState, inspect_data_dir, stored_members, wal_dir_of};

#[cfg(test)]
mod tests;
