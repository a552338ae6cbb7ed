//! Components for keys and opened snapshots.

pub(crate) mod key_difference;
pub(crate) mod snapshot_opener;
