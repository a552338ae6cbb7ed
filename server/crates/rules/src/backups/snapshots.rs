//! Snapshot retention, and the choice among the survivors of a lost quorum.

mod retention;
mod retention_holds;
mod survivors;

pub use retention::{RetentionCandidate, expired_snapshots};
pub use retention_holds::{CountedSnapshot, Keep, SnapshotFolders, kept_snapshots, update_retention_holds};
pub use survivors::{ReturnedMember, SourceLog, backups_ahead, rank_survivors, recovery_options, restart_advice};
