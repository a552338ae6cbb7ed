//! Integration tests of the store against real SQLite files, in one binary. Each test has its own directory
//! (`support`).

#[cfg(test)]
#[path = "it/approvals.rs"]
mod approvals;
#[cfg(test)]
#[path = "it/audit_chain.rs"]
mod audit_chain;
#[cfg(test)]
#[path = "it/certificates.rs"]
mod certificates;
#[cfg(test)]
#[path = "it/claims.rs"]
mod claims;
#[cfg(test)]
#[path = "it/clusters.rs"]
mod clusters;
#[cfg(test)]
#[path = "it/crash.rs"]
mod crash;
#[cfg(test)]
#[path = "it/database_backup.rs"]
mod database_backup;
#[cfg(test)]
#[path = "it/encryption.rs"]
mod encryption;
#[cfg(test)]
#[path = "it/fleet.rs"]
mod fleet;
#[cfg(test)]
#[path = "it/host_tasks.rs"]
mod host_tasks;
#[cfg(test)]
#[path = "it/host_trust.rs"]
mod host_trust;
#[cfg(test)]
#[path = "it/identities.rs"]
mod identities;
#[cfg(test)]
#[path = "it/key_files.rs"]
mod key_files;
#[cfg(test)]
#[path = "it/key_rules.rs"]
mod key_rules;
#[cfg(test)]
#[path = "it/key_undo.rs"]
mod key_undo;
#[cfg(test)]
#[path = "it/log.rs"]
mod log;
#[cfg(test)]
#[path = "it/master_key.rs"]
mod master_key;
#[cfg(test)]
#[path = "it/migrations.rs"]
mod migrations;
#[cfg(test)]
#[path = "it/output.rs"]
mod output;
#[cfg(test)]
#[path = "it/pruning.rs"]
mod pruning;
#[cfg(test)]
#[path = "it/roles_and_logins.rs"]
mod roles_and_logins;
#[cfg(test)]
#[path = "it/rotation.rs"]
mod rotation;
#[cfg(test)]
#[path = "it/snapshots.rs"]
mod snapshots;
#[cfg(test)]
#[path = "it/support.rs"]
mod support;
#[cfg(test)]
#[path = "it/users.rs"]
mod users;
