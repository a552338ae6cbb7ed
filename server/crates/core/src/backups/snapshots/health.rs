//! Backup health for all clusters, using a fixed number of queries. The result is the same as querying each cluster.

use crate::backups::Backups;
use crate::error::CoreError;
use quorate_domain::ClusterId;
use quorate_domain::backups::snapshots::{BackupHealth, Drill, Schedule, Snapshot};
use quorate_store::BackupStatusRows;
use std::collections::HashMap;

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) async fn all_backup_healths(&self) -> Result<Vec<(ClusterId, BackupHealth)>, CoreError> {
        let rows = self.store.backup_status_rows().await?;
        let (good, newest) =
            (snapshots_by_cluster(&rows.newest_good_snapshots), snapshots_by_cluster(&rows.newest_snapshots));
        let (good_drills, drills) =
            (drills_by_cluster(&rows.newest_successful_drills), drills_by_cluster(&rows.drills));
        let schedules = schedules_by_cluster(&rows);
        let now = self.clock.now();
        let health_of = |id: ClusterId| {
            let schedules = schedules.get(&id).map_or(&[][..], Vec::as_slice);
            let (good, newest) = (good.get(&id).copied(), newest.get(&id).copied());
            let (good_drills, drill) = (good_drills.get(&id).copied(), drills.get(&id).copied());
            let health = BackupHealth::new(schedules, good, newest, good_drills, drill, now);
            (id, health)
        };
        Ok(self.live()?.views().iter().map(|view| health_of(view.id.clone())).collect())
    }
}

fn snapshots_by_cluster(rows: &[Snapshot]) -> HashMap<&ClusterId, &Snapshot> {
    rows.iter().filter_map(|row| Some((row.cluster.as_ref()?, row))).collect()
}

fn drills_by_cluster(rows: &[Drill]) -> HashMap<&ClusterId, &Drill> {
    rows.iter().filter_map(|row| Some((row.cluster.as_ref()?, row))).collect()
}

fn schedules_by_cluster(rows: &BackupStatusRows) -> HashMap<&ClusterId, Vec<Schedule>> {
    let mut by_cluster: HashMap<&ClusterId, Vec<Schedule>> = HashMap::new();
    for row in &rows.schedules {
        by_cluster.entry(&row.cluster).or_default().push(row.clone());
    }
    by_cluster
}
