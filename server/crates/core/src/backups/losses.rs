//! Keeps the backups aware of losses: compares the clusters with their records, and finds the backups from before a loss.

use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use futures::{StreamExt, stream};
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::Finding;
use quorate_domain::{ClusterId, SnapshotId, Timestamp};
use quorate_rules::clusters::expected::{BackupsBeforeLoss, DataLoss, Expected};
use std::time::Duration;
use tokio::time::timeout;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_CONCURRENT_COMPARISONS: usize = 16;
/// How long a snapshot or retention waits for a comparison.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(10);

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn start_expected_state_job(&self, jobs: &Jobs) {
        jobs.every("expected_state", CHECK_INTERVAL, self, |service| async move { service.compare_due().await });
    }

    async fn compare_due(&self) -> Result<(), CoreError> {
        let due = self.clusters.clusters_due_for_comparison()?;
        let runs: Vec<_> = due.iter().map(|id| self.compare(id, true)).collect();
        let results: Vec<_> = stream::iter(runs).buffer_unordered(MAX_CONCURRENT_COMPARISONS).collect().await;
        results.into_iter().collect()
    }

    async fn compare(&self, cluster: &ClusterId, is_routine: bool) -> Result<(), CoreError> {
        self.rewrite_manifests(self.clusters.compare_with_expected(cluster, is_routine).await?);
        Ok(())
    }

    /// Compares the cluster now, and returns up to when its backups are known to be intact. If the comparison fails,
    /// that is the time of an earlier one.
    pub async fn intact_until(&self, cluster: &ClusterId) -> Option<Timestamp> {
        if let Ok(Err(error)) = timeout(COMPARISON_TIMEOUT, self.compare(cluster, false)).await {
            tracing::warn!(%cluster, error = chain(&error), "cannot compare a cluster with its record");
        }
        self.clusters.expected(cluster, Expected::intact_until)
    }

    /// Like [`Self::intact_until`], but also with the time before each later loss.
    pub(super) async fn intact_times(&self, cluster: &ClusterId) -> Vec<Timestamp> {
        self.intact_until(cluster).await;
        self.clusters.expected(cluster, Expected::intact_times)
    }

    /// The cluster's open losses of data, each with the backups that have that data.
    pub(crate) async fn data_losses(&self, id: &ClusterId) -> Result<Vec<(DataLoss, BackupsBeforeLoss)>, CoreError> {
        let mut losses = self.clusters.expected(id, Expected::losses).data_losses;
        if losses.is_empty() {
            return Ok(losses);
        }

        let catalog = self.catalog(id).await?;
        for (loss, backups) in &mut losses {
            let vault = match BackupsBeforeLoss::new(loss, &catalog, &[]).snapshot {
                Some(snapshot) => Some(self.vault_row(&snapshot.vault).await?.vault),
                None => None,
            };
            *backups = BackupsBeforeLoss::new(loss, &catalog, vault.as_slice());
        }
        Ok(losses)
    }

    pub(crate) async fn set_queue(
        &self,
        cluster: &ClusterId,
        prefix: &Key,
        is_queue: bool,
        draft: AuditDraft,
    ) -> Result<(), CoreError> {
        self.rewrite_manifests(self.clusters.set_queue(cluster, prefix, is_queue, draft).await?);
        Ok(())
    }

    pub(crate) async fn accept_losses(
        &self,
        cluster: &ClusterId,
        findings: &[Finding],
        draft: AuditDraft,
    ) -> Result<(), CoreError> {
        self.rewrite_manifests(self.clusters.accept_losses(cluster, findings, draft).await?);
        Ok(())
    }

    /// A new console learns from the manifests which snapshots to avoid. Unreachable storage must delay nothing.
    pub(super) fn rewrite_manifests(&self, snapshots: Vec<SnapshotId>) {
        if snapshots.is_empty() {
            return;
        }

        let service = self.clone();
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            for snapshot in snapshots {
                if let Err(error) = service.publish_and_rewrite_manifest(&snapshot).await {
                    tracing::warn!(%snapshot, error = chain(&error), "cannot update the manifest of a snapshot");
                }
            }
        }));
    }
}
