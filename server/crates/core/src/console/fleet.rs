//! The backup status for the cluster list.

use crate::console::Console;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::ClusterId;
use quorate_domain::backups::snapshots::BackupHealth;

/// The maximum number of clusters whose backup status is queried on each call. Larger fleets use the cached status,
/// because the query would be too slow.
const MAX_QUERIED_CLUSTERS: usize = 100;

#[quorate_macros::boxed_futures]
impl Console {
    /// Returns the backup status of the visible clusters. In a large fleet, it can be a few seconds old.
    pub async fn fleet_backups(
        &self,
        permit: &Permit<act::ViewSnapshots>,
    ) -> Result<Vec<(ClusterId, BackupHealth)>, CoreError> {
        let cached = self.monitoring.backup_status();
        if cached.len() <= MAX_QUERIED_CLUSTERS {
            return self.backups.backup_healths(permit).await;
        }
        let visible = cached.iter().filter(|(id, _)| permit.actor().rights.can_see(id));
        Ok(visible.map(|(id, health)| (id.clone(), health.clone())).collect())
    }
}
