//! The backup health of each cluster, shown in the header of every cluster page.
//!
//! Pages seed the store with their initial data. The store is reloaded when a snapshot starts, ends or is deleted, and
//! after a reconnection. It is also reloaded every few minutes, because a snapshot can become overdue without any
//! event.

use crate::rpc;
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::ClusterId;
use quorate_domain::backups::snapshots::{BackupHealth, Snapshot, SnapshotState};
use quorate_domain::live::LiveMessage;
use std::time::Duration;

pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Clone, Copy)]
pub(crate) struct BackupHealthStore(RwSignal<Vec<(ClusterId, BackupHealth)>>);

impl BackupHealthStore {
    pub(super) fn new() -> Self {
        Self(RwSignal::new(Vec::new()))
    }

    /// Seeds the store with a page's data.
    pub(crate) fn seed(self, updates: Vec<(ClusterId, BackupHealth)>) {
        let is_unchanged = |(id, health): &(ClusterId, BackupHealth)| {
            self.0
                .with_untracked(|healths| healths.iter().any(|(stored_id, stored)| stored_id == id && stored == health))
        };
        if updates.iter().all(is_unchanged) {
            return;
        }
        self.0.update(|healths| {
            for (id, health) in updates {
                match healths.iter_mut().find(|(stored_id, _)| *stored_id == id) {
                    Some(entry) => entry.1 = health,
                    None => healths.push((id, health)),
                }
            }
        });
    }

    pub(crate) fn get(self, id: &ClusterId) -> Option<BackupHealth> {
        self.0.with(|healths| healths.iter().find(|(stored_id, _)| stored_id == id).map(|(_, health)| health.clone()))
    }

    /// Reloads the health of all clusters, unless no page has used the store yet.
    pub(crate) fn refresh(self) {
        if self.0.try_with_untracked(Vec::is_empty) != Some(false) {
            return;
        }
        spawn_local(async move {
            if let Ok(healths) = rpc::snapshots::backup_healths().await {
                self.seed(healths);
            }
        });
    }

    pub(super) fn on_message(self, message: &LiveMessage) {
        let needs_refresh = match message {
            LiveMessage::Snapshot { snapshot } => affects_health(snapshot),
            LiveMessage::SnapshotGone { .. } | LiveMessage::Hello { .. } => true,
            _ => false,
        };
        if needs_refresh {
            self.refresh();
        }
    }
}

/// Progress updates of a running snapshot do not affect backup health.
fn affects_health(snapshot: &Snapshot) -> bool {
    snapshot.state != SnapshotState::Taking || snapshot.bytes.0 == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn progress_update_of_a_running_snapshot_does_not_affect_backup_health() {
        let mut snapshot = sample::snapshot();
        assert!(affects_health(&snapshot));
        snapshot.state = SnapshotState::Taking;
        assert!(!affects_health(&snapshot));
        snapshot.bytes = JsonU64(0);
        assert!(affects_health(&snapshot));
    }
}
