//! Cluster snapshots and console backups.

pub mod console_backup;
pub mod continuous;
pub mod good_data;
pub mod snapshots;
