//! Snapshot retention, and the choice among the survivors of a lost quorum.

mod holds;
mod retention;
mod survivors;

pub use holds::{CountedSnapshot, Keep, SnapshotFolders, kept_snapshots, update_holds};
pub use retention::{RetentionCandidate, expired_snapshots};
pub use survivors::{ReturnedMember, SourceLog, backups_ahead, rank_survivors, recovery_options, restart_advice};
