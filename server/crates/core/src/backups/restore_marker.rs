//! Records that the database was restored from a console backup.

use crate::backups::Backups;
use crate::error::CoreError;
use quorate_domain::HostTaskId;
use quorate_domain::backups::console_backup::ConsoleRestore;
use serde::{Deserialize, Serialize};

pub(crate) const RESTORED_SETTING: &str = "restored";

#[derive(Serialize, Deserialize)]
pub(crate) struct RestoreMarker {
    pub restored: ConsoleRestore,
    /// The cleanup tasks on hosts that were pending in the backup. They do not run until a user confirms them.
    pub host_tasks: Vec<HostTaskId>,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Returns the console backup that this database was restored from, if any.
    pub(crate) async fn restored(&self) -> Result<Option<ConsoleRestore>, CoreError> {
        let marker: Option<RestoreMarker> = self.store.setting(RESTORED_SETTING).await?;
        Ok(marker.map(|marker| marker.restored))
    }

    pub(crate) async fn predates_restore(&self, task: &HostTaskId) -> Result<bool, CoreError> {
        let marker: Option<RestoreMarker> = self.store.setting(RESTORED_SETTING).await?;
        Ok(marker.is_some_and(|marker| marker.host_tasks.contains(task)))
    }
}
