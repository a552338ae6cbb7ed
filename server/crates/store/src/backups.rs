//! Snapshots, their schedules and storage, drills and console backups.

mod assets;
pub(crate) mod catalog;
pub(crate) mod console_backups;
pub(crate) mod continuous;
pub(crate) mod drills;
pub(crate) mod folders;
mod future_dates;
mod restores;
pub(crate) mod schedules;
pub(crate) mod snapshots;
pub(crate) mod space_results;
mod unattached_logs;
pub(crate) mod vaults;
