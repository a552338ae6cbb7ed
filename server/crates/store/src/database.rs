//! The SQLite file: transactions, migrations, backup, restore and pruning.

pub(crate) mod backup;
pub(crate) mod cells;
mod columns;
mod conversion;
mod cron;
pub(crate) mod data_dir;
mod host_text;
pub(crate) mod migrations;
pub(crate) mod prune;
pub(crate) mod reserve;
pub(crate) mod restore;
mod template;
pub(crate) mod tx;
