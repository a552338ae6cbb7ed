//! How the backups of all clusters stand. Invariant: the same as asking for each of them, in a few statements however many they are.

use crate::{backups::Backups, error::CoreError};
use quorate_domain::{
    ClusterId,
    snapshots::{BackupHealth, Drill, Schedule, Snapshot},
};
use quorate_store::BackupRows;
use std::collections::HashMap;

impl Backups {
    /// How the backups of all clusters stand.
    pub(crate) async fn all_backup_healths(&self) -> Result<Vec<(ClusterId, BackupHealth)>, CoreError> {
        let rows = self.store.backup_rows().await?;
        let (good, newest) = (snapshots(&rows.good), snapshots(&rows.newest));
        let (drilled, drills) = (drills(&rows.drilled), drills(&rows.drills));
        let schedules = schedules(&rows);
        let now = self.clock.now();
        let of = |id: ClusterId| {
            let schedules = schedules.get(&id).map_or(&[][..], Vec::as_slice);
            let (good, newest) = (good.get(&id).copied(), newest.get(&id).copied());
            let (drilled, drill) = (drilled.get(&id).copied(), drills.get(&id).copied());
            let health = BackupHealth::of(schedules, good, newest, drilled, drill, now);
            (id, health)
        };
        Ok(self.live()?.views().iter().map(|view| of(view.id.clone())).collect())
    }
}

fn snapshots(rows: &[Snapshot]) -> HashMap<&ClusterId, &Snapshot> {
    rows.iter().filter_map(|row| Some((row.cluster.as_ref()?, row))).collect()
}

fn drills(rows: &[Drill]) -> HashMap<&ClusterId, &Drill> {
    rows.iter().filter_map(|row| Some((row.cluster.as_ref()?, row))).collect()
}

fn schedules(rows: &BackupRows) -> HashMap<&ClusterId, Vec<Schedule>> {
    let mut all: HashMap<&ClusterId, Vec<Schedule>> = HashMap::new();
    for row in &rows.schedules {
        all.entry(&row.cluster).or_default().push(row.clone());
    }
    all
}
