//! The pure rules that only the server uses: findings, diagnosis, retention, the comparison with a cluster's expected
//! state, and the gate for unattended work.
//!
//! The browser does not include this crate, so an edit here rebuilds no WebAssembly. Like `quorate_domain`, it has no
//! I/O, clock or randomness.

pub mod audit;
pub mod backups;
pub mod clusters;
pub mod etcd;
pub mod hosts;
pub mod keys;
pub mod monitoring;
pub mod operations;
pub mod report;
#[cfg(test)]
mod tests;
pub mod unattended;
