//! The setup checklist of a new console.

use serde::{Deserialize, Serialize};

/// Which setup steps are done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checklist {
    pub hosts: bool,
    pub cluster: bool,
    /// Whether a good snapshot exists.
    pub snapshot: bool,
    /// Whether a second person has an account or an invitation. A console is complete without one.
    pub colleague: bool,
    /// Whether an enabled snapshot schedule writes to S3 storage.
    pub remote_backups: bool,
    /// Whether all data that could not be recreated has a copy outside the data directory.
    pub console_backups: bool,
    pub channel: bool,
    /// Whether an admin has confirmed that a copy of the current master key exists.
    pub master_key: bool,
}

impl Checklist {
    pub fn is_complete(self) -> bool {
        self.hosts
            && self.cluster
            && self.snapshot
            && self.remote_backups
            && self.console_backups
            && self.channel
            && self.master_key
    }
}
