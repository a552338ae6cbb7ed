//! What `quorate serve` was told. Invariant: read once at start; nothing here changes while the console runs.

pub(crate) mod audit_sinks;

use audit_sinks::AuditSink;
use std::{path::PathBuf, time::Duration};

/// Where upstream keeps its releases, unless an install or the settings name another place.
pub use quorate_remote::releases::OFFICIAL_BASE as UPSTREAM_RELEASES;

pub use quorate_backup_storage::AwsChain;

/// The default of the setting `reboot_wait_seconds`.
pub const REBOOT_WAIT_SECONDS: u32 = 60;

/// The console's settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// The database, keys and caches of this console.
    pub data_dir: PathBuf,
    /// The URL at which users reach the console, for links in notifications.
    pub public_url: String,
    /// Base of the download URL unless an install names another.
    pub etcd_download_url: String,
    /// How long a step waits for an unavailable host or member.
    pub reboot_wait: Duration,
    /// Patroni namespaces to search in addition to the default one.
    pub patroni_namespaces: Vec<String>,
    /// The console's version, shown and compared by open tabs.
    pub version: String,
    /// Ends the process right after this many log entries of operations: the crash tests' way to die at an exact
    /// place. Only debug builds can set it.
    pub abort_after_log_entries: Option<u32>,
    /// Bytes of memory that the index of one cluster's keys may take.
    pub key_index_bytes: usize,
    /// Bytes that the indexes of all clusters may take together.
    pub key_indexes_bytes: usize,
    /// Bytes of files of keys that are kept for one cluster. An operation's own file may go beyond; no other is taken then.
    pub key_files_bytes: u64,
    /// How long etcd may look for what a key was before it was made last, for somebody who did not ask for patience.
    pub key_history_wait: Duration,
    /// Where audit rows are sent to.
    pub audit_sinks: Vec<AuditSink>,
    /// The process's AWS credentials, and the buckets that may use them.
    pub aws_chain: AwsChain,
}

impl Config {
    /// Defaults for a data directory.
    pub fn new(data_dir: PathBuf) -> Self {
        Self {
            data_dir,
            public_url: String::new(),
            etcd_download_url: UPSTREAM_RELEASES.into(),
            reboot_wait: Duration::from_secs(REBOOT_WAIT_SECONDS.into()),
            patroni_namespaces: Vec::new(),
            version: env!("CARGO_PKG_VERSION").into(),
            abort_after_log_entries: None,
            key_index_bytes: 256 << 20,
            key_indexes_bytes: 1 << 30,
            key_files_bytes: 1 << 30,
            key_history_wait: Duration::from_secs(3),
            audit_sinks: Vec::new(),
            aws_chain: AwsChain::default(),
        }
    }

    /// Where archives for pushing are kept.
    pub fn release_cache(&self) -> PathBuf {
        self.data_dir.join("releases")
    }
}
