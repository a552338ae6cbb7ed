//! What the engine is given by `core`: hosts to reach, somebody to tell, a place to put a new cluster. Invariant: the
//! engine never reads users, sessions or secrets by itself.

use crate::certificates::CertificateStore;
use crate::effect::{ClusterTarget, ClusterUpdate, HostCleanup, NewCluster, SshKeyWork};
use async_trait::async_trait;
use quorate_domain::{
    ClusterId, HostId, HostTaskId, KeyFileId, OperationId, SecretId, SnapshotId, SshKeyId, Timestamp,
    cluster::ClusterRecord,
    host::HostSummary,
    host_task::HostTask,
    json_u64::JsonU64,
    keys::Key,
    operation::{LogEntry, OutputLine, Progress},
    pki::ClusterPki,
    snapshots::{ContentSummary, Snapshot},
};
use quorate_etcd::Access;
use quorate_remote::Target;
use quorate_store::{StoreError, StoredKeyFile};
use secrecy::SecretString;
use std::path::{Path, PathBuf};

/// Hosts and clusters as the console knows them.
#[async_trait]
pub trait Inventory: Send + Sync {
    /// How to reach a host, with its sudo password unsealed.
    ///
    /// # Errors
    /// In words: unknown, not trusted, key changed.
    async fn target(&self, host: &HostId) -> Result<Target, String>;

    /// A host's row.
    ///
    /// # Errors
    /// The store failed.
    async fn host(&self, host: &HostId) -> Result<Option<HostSummary>, StoreError>;

    /// Whether a cluster of this name is under management (case-insensitive).
    ///
    /// # Errors
    /// The store failed.
    async fn cluster_name_exists(&self, name: &str) -> Result<bool, StoreError>;

    /// All hosts.
    ///
    /// # Errors
    /// The store failed.
    async fn all_hosts(&self) -> Result<Vec<HostSummary>, StoreError>;

    /// All clusters.
    ///
    /// # Errors
    /// The store failed.
    async fn all_clusters(&self) -> Result<Vec<ClusterRecord>, StoreError>;

    /// Patroni namespaces to search in addition to the default one.
    fn patroni_namespaces(&self) -> &[String] {
        &[]
    }

    /// Whether this console has ever changed anything on a host.
    ///
    /// # Errors
    /// The store failed.
    async fn has_modified_host(&self, host: &HostId) -> Result<bool, StoreError>;

    /// What a cluster wants from its clients, unsealed.
    ///
    /// # Errors
    /// In words: there is none of this id, or it cannot be unsealed.
    async fn credentials(&self, id: &SecretId) -> Result<Access, String>;

    /// Adds a login to the credentials `id`, which are created if necessary. A stored login of the same user keeps its password.
    ///
    /// # Errors
    /// The store failed.
    async fn store_login(
        &self,
        cluster: &ClusterId,
        id: &SecretId,
        user: &str,
        password: SecretString,
    ) -> Result<(), String>;

    /// The public parts of a cluster's CAs and certificates.
    ///
    /// # Errors
    /// The store failed.
    async fn pki(&self, _cluster: &ClusterId) -> Result<ClusterPki, String> {
        Ok(ClusterPki::default())
    }

    /// The keys that certificate effects need.
    fn certificate_store(&self) -> Option<&dyn CertificateStore> {
        None
    }

    /// A host offered another key than the pinned one: a person has to decide before anything is sent to it again.
    fn report_host_key_change(&self, host: &HostId);

    /// Takes a cluster under management; a second call for the same id changes nothing.
    ///
    /// # Errors
    /// In words.
    async fn register_cluster(&self, id: &ClusterId, new: &NewCluster) -> Result<(), String>;

    /// Takes a cluster out of management; one that is not there is fine.
    ///
    /// # Errors
    /// In words.
    async fn unregister_cluster(&self, id: &ClusterId) -> Result<(), String>;

    /// What the console keeps of a cluster.
    ///
    /// # Errors
    /// The store failed.
    async fn cluster(&self, id: &ClusterId) -> Result<Option<ClusterRecord>, StoreError>;

    /// Changes the record of a cluster. Repeating it changes nothing.
    ///
    /// # Errors
    /// The cluster is unknown, or the store failed.
    async fn update_cluster(&self, id: &ClusterId, update: &ClusterUpdate) -> Result<(), String>;

    /// Why a new snapshot schedule would have no working storage, if so.
    async fn backup_storage_problem(&self) -> Option<String> {
        None
    }

    /// Returns when the status that the console shows for a cluster reflects all changes so far.
    async fn refresh_status(&self, _id: &ClusterId) {}

    /// A snapshot as the console knows it.
    ///
    /// # Errors
    /// The store failed.
    async fn snapshot(&self, id: &SnapshotId) -> Result<Option<Snapshot>, StoreError>;

    /// Reads a snapshot out of its vault into a file of the console's machine: decrypted, its digest right. A second call
    /// for the same file changes nothing; the caller removes it.
    ///
    /// # Errors
    /// In words.
    async fn fetch_snapshot(&self, id: &SnapshotId, to: &Path) -> Result<(), String>;

    /// Takes a snapshot of one member into a vault; a second call of the same operation finds the first one's.
    ///
    /// # Errors
    /// In words.
    async fn save_snapshot(
        &self,
        operation: &OperationId,
        cluster: &ClusterId,
        member: &str,
    ) -> Result<Snapshot, String>;

    /// What a member had at `revision`, gone through now. As it is now if none, or if that is compacted away meanwhile.
    ///
    /// # Errors
    /// In words.
    async fn scan_content(
        &self,
        cluster: &ClusterTarget,
        member: &str,
        revision: Option<JsonU64>,
    ) -> Result<ContentSummary, String>;

    /// The revisions that a cluster was seen at, oldest first.
    ///
    /// # Errors
    /// The store failed.
    async fn revision_marks(&self, cluster: &ClusterId) -> Result<Vec<(Timestamp, JsonU64)>, StoreError>;

    /// The good snapshots of a cluster that a rescue may choose from, newest first; behind them those that somebody brought for it, whose age
    /// nobody knows.
    ///
    /// # Errors
    /// The store failed.
    async fn usable_snapshots(&self, cluster: &ClusterId) -> Result<Vec<Snapshot>, StoreError>;

    /// A folder of the console's machine for what comes out of a vault and goes on to a host.
    fn vault_scratch_dir(&self) -> PathBuf;

    /// A task that a removal left on a host.
    ///
    /// # Errors
    /// The store failed.
    async fn host_task(&self, id: &HostTaskId) -> Result<Option<HostTask>, StoreError>;

    /// Tokens that operations gave a cluster up to the one that left a task, which are its own members' then.
    ///
    /// # Errors
    /// The store failed.
    async fn earlier_cluster_tokens(&self, task: &HostTask) -> Result<Vec<String>, StoreError>;

    /// Leaves a task on a host that is not reached; a second call with the same changes nothing.
    ///
    /// # Errors
    /// In words.
    async fn create_host_task(
        &self,
        operation: &OperationId,
        cluster: &ClusterId,
        cleanup: &HostCleanup,
    ) -> Result<(), String>;

    /// Closes it; one that is not there is fine.
    ///
    /// # Errors
    /// In words.
    async fn close_host_task(&self, cleanup: &HostCleanup) -> Result<(), String>;

    /// A file of keys that is kept and whole.
    ///
    /// # Errors
    /// In words.
    async fn key_file(&self, id: &KeyFileId) -> Result<Option<StoredKeyFile>, String>;

    /// A part of it, unsealed; numbered from 0.
    ///
    /// # Errors
    /// In words: it was dropped meanwhile, or cannot be unsealed.
    async fn key_file_part(&self, id: &KeyFileId, number: u32) -> Result<SecretString, String>;

    /// Begins a file that an operation keeps; what an earlier try left of it goes.
    ///
    /// # Errors
    /// In words.
    async fn start_key_file(
        &self,
        id: &KeyFileId,
        cluster: &ClusterId,
        operation: &OperationId,
        purpose: &str,
    ) -> Result<(), String>;

    /// Seals a part and keeps it.
    ///
    /// # Errors
    /// In words.
    async fn add_key_file_part(&self, id: &KeyFileId, number: u32, text: SecretString) -> Result<(), String>;

    /// Ends it: from now on it is there, for some days, with so many parts, bytes and keys, which all start with `prefix`.
    ///
    /// # Errors
    /// In words: not all of its parts were kept.
    async fn finish_key_file(&self, id: &KeyFileId, parts: u32, size: (u64, u64), prefix: &Key) -> Result<(), String>;

    /// Keys that were the console's own before and that hosts may need yet.
    ///
    /// # Errors
    /// The store failed.
    async fn previous_ssh_keys(&self) -> Result<Vec<SshKeyId>, StoreError>;

    /// Does a part of the way from one SSH key of the console's own to the next, for `host` where it is about one; a second call changes
    /// nothing. What came of it, a line each: a host that is not reached or refuses is no error.
    ///
    /// # Errors
    /// In words: the console itself could not do its part.
    async fn run_ssh_key_work(
        &self,
        operation: &OperationId,
        host: Option<&HostId>,
        work: SshKeyWork,
    ) -> Result<Vec<String>, String>;

    /// The console's clock.
    fn now(&self) -> Timestamp;

    /// 80 random bits for an id or a token.
    fn random(&self) -> [u8; 10];

    /// Base of the download URL unless the parameters name one.
    fn download_url(&self) -> String;

    /// Where archives that are pushed are kept.
    fn release_cache(&self) -> PathBuf;

    /// How long a step waits for an unavailable host or member.
    fn reboot_wait(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }
}

/// Told after the log has it; must not block.
pub trait EngineEvents: Send + Sync {
    /// An operation moved on.
    fn progress_changed(&self, operation: &OperationId, entry: Option<&LogEntry>, progress: &Progress);

    /// A step printed something.
    fn output(&self, operation: &OperationId, lines: &[OutputLine]);
}

/// What a kind plans with.
#[derive(Clone)]
pub struct Planner {
    /// Hosts and clusters.
    pub inventory: std::sync::Arc<dyn Inventory>,
    /// SSH.
    pub hosts: quorate_remote::HostPool,
}
