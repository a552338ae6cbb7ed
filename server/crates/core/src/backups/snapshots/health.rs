//! Reads the records from which backup health follows. All clusters together need a fixed number of queries.

use super::next_run;
use crate::backups::Backups;
use crate::error::CoreError;
use quorate_domain::ClusterId;
use quorate_domain::backups::snapshots::{BackupFacts, BackupHealth, Drill, Schedule, Snapshot};
use std::collections::HashMap;

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) async fn all_backup_healths(&self) -> Result<Vec<(ClusterId, BackupHealth)>, CoreError> {
        Ok(self.healths_of(&self.all_backup_facts().await?))
    }

    pub(crate) fn healths_of(&self, all: &[(ClusterId, BackupFacts)]) -> Vec<(ClusterId, BackupHealth)> {
        all.iter().map(|(id, facts)| (id.clone(), BackupHealth::new(facts, next_run, self.now()))).collect()
    }

    pub(crate) async fn all_backup_facts(&self) -> Result<Vec<(ClusterId, BackupFacts)>, CoreError> {
        let rows = self.store.backup_status_rows().await?;
        let superseded_at = self.store.backups_superseded_at().await?;
        let recovered_at = self.store.recovered_at().await?;
        let [mut good, mut newest, external] =
            [rows.newest_good_snapshots, rows.newest_snapshots, self.external_backups(None).await?]
                .map(snapshots_by_cluster);
        let [mut good_drills, mut drills] = [rows.newest_successful_drills, rows.drills].map(drills_by_cluster);

        let mut schedules: HashMap<ClusterId, Vec<Schedule>> = HashMap::new();
        for schedule in rows.schedules {
            schedules.entry(schedule.cluster.clone()).or_default().push(schedule);
        }

        let mut facts_of = |id: &ClusterId| BackupFacts {
            schedules: schedules.remove(id).unwrap_or_default(),
            good: good.remove(id),
            has_external_backup: external.contains_key(id),
            latest_attempt: newest.remove(id),
            successful_drill: good_drills.remove(id),
            drill: drills.remove(id),
            superseded_at: superseded_at.get(id).copied(),
            recovered_at: recovered_at.get(id).copied(),
        };
        Ok(self.live()?.views().iter().map(|view| (view.id.clone(), facts_of(&view.id))).collect())
    }

    pub(super) async fn backup_facts(&self, cluster: &ClusterId) -> Result<BackupFacts, CoreError> {
        let store = &self.store;
        Ok(BackupFacts {
            schedules: store.schedules_of_cluster(cluster).await?,
            latest_attempt: store.newest_snapshot(cluster, None).await?,
            good: store.newest_backups(Some(cluster), &[]).await?.pop(),
            has_external_backup: !self.external_backups(Some(cluster)).await?.is_empty(),
            successful_drill: store.newest_drill(cluster, true).await?,
            drill: store.newest_drill(cluster, false).await?,
            superseded_at: store.backups_superseded_at().await?.remove(cluster),
            recovered_at: store.recovered_at().await?.remove(cluster),
        })
    }

    async fn external_backups(&self, cluster: Option<&ClusterId>) -> Result<Vec<Snapshot>, CoreError> {
        let vaults = self.store.vault_statuses().await?;
        let mut local = Vec::new();
        for vault in &vaults {
            if self.is_on_console_disk(&vault.location).await {
                local.push(vault.id.clone());
            }
        }
        if local.len() == vaults.len() {
            return Ok(Vec::new());
        }
        Ok(self.store.newest_backups(cluster, &local).await?)
    }
}

fn snapshots_by_cluster(rows: Vec<Snapshot>) -> HashMap<ClusterId, Snapshot> {
    rows.into_iter().filter_map(|row| Some((row.cluster.clone()?, row))).collect()
}

fn drills_by_cluster(rows: Vec<Drill>) -> HashMap<ClusterId, Drill> {
    rows.into_iter().filter_map(|row| Some((row.cluster.clone()?, row))).collect()
}
