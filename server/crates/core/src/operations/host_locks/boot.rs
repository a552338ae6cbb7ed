//! Lets `end` wait for a reboot that the caller announces, or that the host's updates require.

use super::{Call, repeat};
use crate::error::CoreError;
use crate::operations::Operations;
use quorate_domain::OperationId;
use quorate_operations::CallError;
use quorate_remote::Command;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const READ_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[quorate_macros::boxed_futures]
impl Operations {
    /// Runs at every `begin`, so that the boot of an earlier attempt does not count for a job that starts over.
    pub(super) async fn record_boot(&self, call: &Call<'_>, lock: &OperationId) -> Result<(), CoreError> {
        let boot_id = self.read_boot_id(call).await.map_err(|error| repeat(&unreadable(call, &error)))?;

        let mut tx = self.store.begin().await?;
        tx.set_lock_boot_id(lock, &boot_id).await?;
        Ok(tx.commit().await?)
    }

    pub(super) async fn wait_for_new_boot(&self, call: &Call<'_>, lock: &OperationId) -> Result<(), CoreError> {
        let name = &call.host.name;
        let Some(previous) = self.store.lock_boot_id(lock).await? else {
            return Err(CoreError::conflict(format!(
                "No `begin` has recorded the boot ID of {name}. Check the host, and end the maintenance without `rebooted`"
            )));
        };

        loop {
            let reason = match self.read_boot_id(call).await {
                Ok(current) if current != previous => return Ok(()),
                Ok(_) => format!("{name} has not rebooted since the last `begin`, and stays locked"),
                Err(error) => unreadable(call, &error),
            };
            if Instant::now() >= call.deadline {
                return Err(repeat(&reason));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A reboot command can return long before the host goes down, and a timer leaves no trace of its purpose.
    pub(super) async fn wait_for_required_reboot(&self, call: &Call<'_>, lock: &OperationId) -> Result<(), CoreError> {
        // The lock's own step waits for a host that is down.
        let Ok(boot_id) = self.read_boot_id(call).await else { return Ok(()) };
        if self.store.lock_boot_id(lock).await?.is_some_and(|previous| previous != boot_id) {
            return Ok(());
        }

        let name = &call.host.name;
        let reason = match self.requires_reboot(call).await {
            Ok(false) => return Ok(()),
            Ok(true) => format!("{name} requires a reboot for its updates, and stays locked until it has rebooted"),
            Err(error) => format!("Cannot check whether {name} requires a reboot, so it stays locked: {error}"),
        };
        while Instant::now() < call.deadline && self.read_boot_id(call).await.is_ok_and(|current| current == boot_id) {
            sleep(POLL_INTERVAL).await;
        }
        Err(repeat(&format!("{reason}. If no reboot follows, use `--no-reboot` or `rebooted=false`")))
    }

    async fn requires_reboot(&self, call: &Call<'_>) -> Result<bool, CallError> {
        let host = self.hosts.connected(&call.host.id).await?;
        // Repeating a wrong password can lock the account.
        if host.sudo_rejected_password() {
            return Err("sudo has rejected the password".into());
        }
        Ok(self.hosts.gather_facts(&host).await?.reboot_required)
    }

    async fn read_boot_id(&self, call: &Call<'_>) -> Result<String, CallError> {
        let command = Command::new(["cat", "/proc/sys/kernel/random/boot_id"]).deadline(READ_TIMEOUT);
        let host = self.hosts.connected(&call.host.id).await?;
        let output = host.run_ok(command).await?;

        let boot_id = output.text().trim().to_owned();
        if boot_id.is_empty() { Err("the host returned no output".into()) } else { Ok(boot_id) }
    }
}

fn unreadable(call: &Call<'_>, error: &CallError) -> String {
    format!("Cannot read the boot ID of {}, which stays locked: {error}", call.host.name)
}
