//! Records that the database was restored from a console backup.

use crate::{backups::Backups, error::CoreError};
use quorate_domain::{HostTaskId, console_backup::ConsoleRestore};
use serde::{Deserialize, Serialize};

/// The name of the setting.
pub(crate) const RESTORED_SETTING: &str = "restored";

/// The value of the setting.
#[derive(Serialize, Deserialize)]
pub(crate) struct RestoreMarker {
    pub restored: ConsoleRestore,
    /// Host tasks from before the restore, which wait for a user.
    pub host_tasks: Vec<HostTaskId>,
}

impl Backups {
    /// From which copy this database was brought back, if it was.
    pub(crate) async fn restored(&self) -> Result<Option<ConsoleRestore>, CoreError> {
        let marker: Option<RestoreMarker> = self.store.setting(RESTORED_SETTING).await?;
        Ok(marker.map(|marker| marker.restored))
    }

    /// Whether something to be done on a host is of before the database was brought back.
    pub(crate) async fn predates_restore(&self, task: &HostTaskId) -> Result<bool, CoreError> {
        let marker: Option<RestoreMarker> = self.store.setting(RESTORED_SETTING).await?;
        Ok(marker.is_some_and(|marker| marker.host_tasks.contains(task)))
    }
}
