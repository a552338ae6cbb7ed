//! A restore or a downgrade makes snapshots obsolete. This module records that, and takes a new snapshot.

use super::next_run;
use super::take::SnapshotRequest;
use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::backups::Backups;
use crate::error::{CoreError, chain};
use quorate_domain::backups::snapshots::{BackupFacts, Snapshot, SnapshotOrigin, SnapshotState, StoragePurpose};
use quorate_domain::clusters::{ClusterRecord, ClusterView};
use quorate_domain::etcd::version::Version;
use quorate_domain::{ClusterId, SecretId};
use quorate_etcd::RawCredentials;
use quorate_operations::plan::effect::RestoredData;
use quorate_store::SnapshotFilter;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a downgrade or a manual snapshot waits for the new snapshot, which then continues in the background.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(45);

/// The version of a cluster whose members all respond and run the same minor version.
pub(crate) fn running_version(view: &ClusterView) -> Option<Version> {
    let statuses = view.members.iter().map(|member| member.status.as_ref().filter(|_| !member.poll_failed()));
    let versions: Vec<Version> = statuses.map(|status| status?.version.parse().ok()).collect::<Option<_>>()?;
    let oldest = *versions.iter().min()?;
    versions.iter().all(|version| version.major_minor() == oldest.major_minor()).then_some(oldest)
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Marks the snapshots whose data a restore discarded, and keeps the console's login for a revert. Idempotent.
    pub(crate) async fn record_restore(&self, record: &ClusterRecord, data: &RestoredData) -> Result<(), CoreError> {
        let filter = SnapshotFilter { cluster: Some(record.id.clone()), ..Default::default() };
        let before = self.store.snapshots(&filter, u32::MAX).await?;
        let login =
            self.current_login(record).await.map(|login| (SecretId::from_random(self.random()), login.to_text()));

        let mut tx = self.store.begin().await?;
        if !tx.insert_restore(&record.id, &data.token, login, self.now()).await? {
            return Ok(tx.rollback().await?);
        }
        if let Some(reverted) = &data.reverted {
            tx.revert_discarded(&record.id, reverted, &data.token).await?;
        }
        if let Some(id) = &data.snapshot
            && let Some(source) = tx.snapshot(id).await?
        {
            for row in &before {
                if row.id == source.id {
                    tx.set_discarded_by(&row.id, None).await?;
                } else if !row.discarded && row.is_discarded_by(&source) {
                    tx.set_discarded_by(&row.id, Some(&data.token)).await?;
                }
            }
        }
        tx.set_backups_superseded(&record.id, self.now()).await?;
        tx.delete_cluster_analysis(&record.id).await?;
        if data.is_recovery {
            tx.set_recovered(&record.id, self.now()).await?;
        }
        tx.commit().await?;

        let after = self.store.snapshots(&filter, u32::MAX).await?;
        let has_changed = |row: &Snapshot| before.iter().any(|old| old.id == row.id && old.discarded != row.discarded);
        self.rewrite_manifests(
            after.into_iter().filter(|row| row.is_good() && has_changed(row)).map(|row| row.id).collect(),
        );
        Ok(())
    }

    async fn current_login(&self, record: &ClusterRecord) -> Option<RawCredentials> {
        let access = self.clusters.load_credentials(record.access.as_ref()?).await.ok()?;
        let (user, password) = access.login()?;
        Some(RawCredentials { user: user.to_owned(), password: password.clone(), ..Default::default() })
    }

    /// Takes a snapshot and a base snapshot, so that every moment after a downgrade can be restored.
    pub(crate) async fn back_up_after_downgrade(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        self.live()?.synchronize(cluster).await;
        let (service, facts, cluster) = (self.clone(), self.backup_facts(cluster).await?, cluster.clone());
        let task = tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            if facts.latest_attempt.is_some() {
                service.replace_backup(&cluster, &facts).await;
            }
            service.take_base_snapshot_now(&cluster).await;
        }));
        let _ = timeout(WAIT_TIMEOUT, task).await;
        Ok(())
    }

    /// Starts the snapshots that are still needed. This also covers a crash, and a downgrade by another tool.
    pub(crate) async fn replace_superseded_backups(&self, all: Vec<(ClusterId, BackupFacts)>) -> Result<(), CoreError> {
        let recorded = self.store.running_versions().await?;
        for (cluster, facts) in all {
            let view = self.clusters.latest_view(&cluster).ok().filter(|view| view.operation.is_none());
            let (Some(running), Some(recorded)) =
                (view.and_then(|view| running_version(&view)), recorded.get(&cluster))
            else {
                continue;
            };

            if running.major_minor() != recorded.major_minor() {
                let mut tx = self.store.begin().await?;
                tx.set_running_version(&cluster, running).await?;
                if running < *recorded {
                    tx.set_backups_superseded(&cluster, self.now()).await?;
                }
                tx.commit().await?;
            } else if facts.needs_replacement(next_run, self.now()) {
                let service = self.clone();
                tokio::spawn(async move { service.replace_backup(&cluster, &facts).await });
            }
        }
        Ok(())
    }

    async fn replace_backup(&self, cluster: &ClusterId, facts: &BackupFacts) {
        // As a snapshot of the schedule, it gets that storage and retention.
        let schedule = facts.schedules.iter().find(|schedule| schedule.settings.enabled);
        let origin =
            schedule.map_or(SnapshotOrigin::Manual, |own| SnapshotOrigin::Schedule { schedule: own.id.clone() });
        let start = async {
            let requested = schedule.map(|schedule| &schedule.settings.vault);
            let vault = self.destination(requested, Some(cluster), StoragePurpose::NewSchedule).await?;
            let (cluster, actor) = (cluster.clone(), CONSOLE_ACTOR.into());
            let request =
                SnapshotRequest { cluster, vault, origin, actor, note: String::new(), member: None, run: None };
            let draft = |name: &str| AuditDraft::by_console("snapshot.take", name);
            self.start_snapshot(request, draft).await.map_err(CoreError::from)
        };

        match start.await {
            Ok((_, task)) => drop(task.await),
            Err(error) => tracing::debug!(%cluster, error = chain(&error), "cannot replace obsolete snapshots yet"),
        }
    }

    /// Waits for a snapshot that the console started by itself, which a script cannot foresee. Returns whether no
    /// snapshot is in progress.
    pub(super) async fn wait_for_automatic_snapshot(&self, cluster: &ClusterId, deadline: Instant) -> bool {
        let mut ended = self.snapshots.ended.subscribe();
        let is_automatic =
            |row: Snapshot| row.actor == CONSOLE_ACTOR || matches!(row.origin, SnapshotOrigin::Continuous { .. });
        let wait = async {
            while let Some(row) = self.store.newest_snapshot(cluster, Some(SnapshotState::Taking)).await.ok()? {
                if !is_automatic(row) {
                    return None;
                }
                ended.changed().await.ok()?;
            }
            Some(())
        };
        timeout_at(deadline, wait).await == Ok(Some(()))
    }
}
