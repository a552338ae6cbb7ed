//! Refuses changes to a host that restore drills depend on.

use crate::{error::CoreError, hosts::Hosts};
use quorate_domain::{HostId, snapshots::Schedule};

impl Hosts {
    /// Refuses to take a host for another machine while a drill runs there.
    ///
    /// # Errors
    /// `Conflict`.
    pub(crate) async fn ensure_no_running_drill(&self, host: &HostId, name: &str) -> Result<(), CoreError> {
        let is_running = self.store.drills_running().await?.iter().any(|drill| drill.host.as_ref() == Some(host));
        let title = || format!("A restore drill is running on {name}: wait until it ends, or cancel it");
        if is_running { Err(CoreError::conflict(title())) } else { Ok(()) }
    }

    /// Refuses to let go of a host while a drill runs there, or a schedule has its drills made there.
    ///
    /// # Errors
    /// `Conflict`.
    pub(crate) async fn ensure_not_used_for_drills(&self, host: &HostId, name: &str) -> Result<(), CoreError> {
        self.ensure_no_running_drill(host, name).await?;
        let uses_host = |schedule: &Schedule| schedule.settings.drill_host.as_ref() == Some(host);
        if self.store.schedules().await?.iter().any(uses_host) {
            let title = format!(
                "A snapshot schedule runs its restore drills on {name}: choose another host in the schedule first"
            );
            return Err(CoreError::conflict(title));
        }
        Ok(())
    }
}
