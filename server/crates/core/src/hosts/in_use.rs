//! Refuses changes to a host that restore drills depend on.

use crate::error::CoreError;
use crate::hosts::Hosts;
use quorate_domain::HostId;
use quorate_domain::backups::snapshots::Schedule;

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Fails while a drill is running on the host.
    pub(crate) async fn ensure_no_running_drill(&self, host: &HostId, name: &str) -> Result<(), CoreError> {
        let is_running = self.store.running_drills().await?.iter().any(|drill| drill.host.as_ref() == Some(host));
        let title = || format!("A restore drill is running on {name}: wait until it ends, or cancel it");
        if is_running { Err(CoreError::conflict(title())) } else { Ok(()) }
    }

    /// Fails while a drill is running on the host, or a schedule uses the host for drills.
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
