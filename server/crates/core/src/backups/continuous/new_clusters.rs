//! Starts the continuous backup of a cluster that was just installed, adopted or restored.

use super::SharedStorageListing;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::snapshots::free_bytes;
use crate::error::CoreError;
use quorate_domain::ClusterId;
use quorate_domain::backups::continuous::DEFAULT_RETENTION_HOURS;
use quorate_domain::backups::snapshots::{Snapshot, StoragePurpose};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::clusters::applications::outline::kubernetes_prefix;
use quorate_domain::operations::OperationKind;
use quorate_rules::backups::continuous::{
    DEFAULT_MAX_LOG_MIB, LogStorage, RecorderState, RecordingObstacle, log_size_limit,
};
use quorate_store::ContinuousBackupRow;
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[quorate_macros::boxed_futures]
impl Backups {
    /// The obstacles that the console's own records show. `adopted` is the name of a cluster that is being adopted, and
    /// `source` the snapshot from which a new one is restored.
    pub(crate) async fn recording_obstacle(
        &self,
        adopted: Option<&str>,
        source: Option<&Snapshot>,
    ) -> Result<Option<RecordingObstacle>, CoreError> {
        if let Some(source) = source
            && self.has_kubernetes(source).await?
        {
            return Ok(Some(RecordingObstacle::UnknownWriteRate));
        }

        let vault = self.destination(None, None, StoragePurpose::ContinuousBackup).await?.vault.id;
        if self.store.vault_denies_deletion(&vault).await? {
            return Ok(Some(RecordingObstacle::DeletionDenied));
        }

        // The recorder would take that log over, although it may have had a longer retention, or have another owner.
        let Some(name) = adopted else { return Ok(None) };
        let cutoff = self.now().plus_millis(-i64::from(DEFAULT_RETENTION_HOURS) * super::upkeep::HOUR_MILLIS);
        Ok(self.store.has_earlier_log(&vault, name, cutoff).await?.then_some(RecordingObstacle::EarlierLog))
    }

    pub(crate) async fn log_storage(&self) -> Result<LogStorage, CoreError> {
        let vault = self.destination(None, None, StoragePurpose::ContinuousBackup).await?.vault;
        let left_of_budget = vault.budget.map_or(u64::MAX, |budget| budget.0.saturating_sub(vault.used.0));
        let size_limit = log_size_limit(DEFAULT_MAX_LOG_MIB, 0, free_bytes(&vault).await).min(left_of_budget);
        Ok(LogStorage { is_encrypted: vault.recipient.is_some(), size_limit })
    }

    /// Without its cluster, only the folders of a snapshot are known. One of them must be able to hold `kube-system`.
    pub(crate) async fn has_kubernetes(&self, snapshot: &Snapshot) -> Result<bool, CoreError> {
        if !snapshot.required_keys.is_empty() {
            return Ok(true);
        }
        let known = snapshot.cluster.as_ref().and_then(|id| self.clusters.known_keys(id));
        if let Some(known) = known.filter(|known| !known.keys.is_empty()) {
            return Ok(!known.kubernetes().is_empty());
        }

        let folders = self.store.snapshot_folders(&snapshot.id).await?.unwrap_or_default();
        let mut keys = folders.counts().listed().map(|(folder, _)| [folder.as_bytes(), b"kube-system"].concat());
        Ok(keys.any(|key| kubernetes_prefix(&key).is_some()))
    }

    /// The default settings with their audit entry. The caller stores both with the cluster.
    pub(crate) async fn default_continuous_backup(
        &self,
        cluster: &ClusterRecord,
    ) -> Result<(ContinuousBackupRow, AuditDraft), CoreError> {
        let vault = self.destination(None, Some(&cluster.id), StoragePurpose::ContinuousBackup).await?.vault;
        let row = ContinuousBackupRow {
            cluster: cluster.id.clone(),
            vault: vault.id,
            enabled: true,
            retention_hours: DEFAULT_RETENTION_HOURS,
            max_log_mib: DEFAULT_MAX_LOG_MIB,
            state: RecorderState::default(),
        };
        let detail = super::describe_settings(&row, &vault.name);
        Ok((row, AuditDraft::by_console("continuous_backup.enable", &cluster.name).detail(&detail)))
    }

    /// Starts the cluster's task from its stored settings, unless it is running.
    pub(crate) async fn start_recorder(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        let shared = self.shared(cluster);
        let mut task = shared.task.lock().await;
        if task.as_ref().is_none_or(|task| task.is_finished()) {
            let row = self.store.continuous_backup(cluster).await?;
            *task = row.map(|row| self.spawn_recorder(row, SharedStorageListing::default()));
        }
        Ok(())
    }

    /// The operation that creates a cluster can still roll back, and its members may not serve clients yet.
    pub(super) async fn wait_until_created(&self, cluster: &ClusterId) {
        let creates = |kind: &str| {
            matches!(
                OperationKind::parse(kind),
                Some(OperationKind::InstallCluster | OperationKind::AdoptCluster | OperationKind::RestoreNew)
            )
        };
        while let Ok(operations) = self.store.unfinished_operation_summaries().await
            && operations.iter().any(|own| own.cluster.as_ref() == Some(cluster) && creates(&own.kind))
        {
            sleep(POLL_INTERVAL).await;
        }
    }
}
