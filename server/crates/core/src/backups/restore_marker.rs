//! Records that the database was restored from a console backup.

use crate::{backups::Backups, error::CoreError};
use quorate_domain::{HostTaskId, console_backup::Restored};
use serde::{Deserialize, Serialize};

/// The name of the setting.
pub(crate) const RESTORED: &str = "restored";

/// The value of the setting.
#[derive(Serialize, Deserialize)]
pub(crate) struct Remembered {
    pub restored: Restored,
    /// Host tasks from before the restore, which wait for a user.
    pub host_tasks: Vec<HostTaskId>,
}

impl Backups {
    /// From which copy this database was brought back, if it was.
    pub(crate) async fn restored(&self) -> Result<Option<Restored>, CoreError> {
        let remembered: Option<Remembered> = self.store.setting(RESTORED).await?;
        Ok(remembered.map(|remembered| remembered.restored))
    }

    /// Whether something to be done on a host is of before the database was brought back.
    pub(crate) async fn waits_since_restore(&self, task: &HostTaskId) -> Result<bool, CoreError> {
        let remembered: Option<Remembered> = self.store.setting(RESTORED).await?;
        Ok(remembered.is_some_and(|remembered| remembered.host_tasks.contains(task)))
    }
}
