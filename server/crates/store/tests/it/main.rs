//! Integration tests of the store against real SQLite files, in one binary. Each test has its own directory
//! (`support`).

// Applies `allow-unwrap-in-tests` (clippy.toml) to helper functions too.
#![cfg(test)]

mod approvals;
mod audit_chain;
mod certificates;
mod clusters;
mod conversion;
mod crash;
mod database_backup;
mod encryption;
mod fleet;
mod host_history;
mod host_tasks;
mod host_trust;
mod identities;
mod key_files;
mod key_rules;
mod key_undo;
mod locks;
mod log;
mod log_segments;
mod master_key;
mod migrations;
mod output;
mod pruning;
mod roles_and_logins;
mod rotation;
mod shared_hosts;
mod snapshots;
mod support;
mod users;
