//! Lets `end` wait for a reboot that the caller announces, or that the host's updates require.

use super::{Call, repeat};
use crate::error::CoreError;
use crate::operations::Operations;
use quorate_domain::hosts::HostSummary;
use quorate_domain::{OperationId, Problem, ProblemKind};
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
        let boot_id = self.read_boot_id(&call.host).await.map_err(|error| repeat(&unreadable(call, &error)))?;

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
            let reason = match self.read_boot_id(&call.host).await {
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
        let Some((boot_id, reason)) = self.pending_reboot(&call.host, lock).await? else { return Ok(()) };
        while Instant::now() < call.deadline
            && self.read_boot_id(&call.host).await.is_ok_and(|current| current == boot_id)
        {
            sleep(POLL_INTERVAL).await;
        }
        Err(repeat(&format!("{reason}. If no reboot follows, use `--no-reboot` or `rebooted=false`")))
    }

    /// The same rule for the confirmation of a lock's operation. The field lets the page offer to end it anyway.
    pub(in crate::operations) async fn refuse_before_required_reboot(&self, id: &OperationId) -> Result<(), CoreError> {
        let lock = self.operation_summary(id).await?;
        let Some(host) = lock.maintained_host.as_ref().filter(|_| lock.is_host_lock()) else { return Ok(()) };
        let Some(host) = self.store.host(host).await? else { return Ok(()) };
        let Some((_, reason)) = self.pending_reboot(&host, id).await? else { return Ok(()) };

        let problem = Problem { kind: ProblemKind::Conflict, ..Problem::field("rebooted", reason) };
        Err(problem
            .with_detail("If no reboot follows, end the maintenance without a reboot (`rebooted=false`).")
            .into())
    }

    /// The host's boot ID, and the reason why the host must still reboot.
    async fn pending_reboot(
        &self,
        host: &HostSummary,
        lock: &OperationId,
    ) -> Result<Option<(String, String)>, CoreError> {
        // The lock's own step waits for a host that is down.
        let Ok(boot_id) = self.read_boot_id(host).await else { return Ok(None) };
        if self.store.lock_boot_id(lock).await?.is_some_and(|previous| previous != boot_id) {
            return Ok(None);
        }

        let name = &host.name;
        let reason = match self.requires_reboot(host).await {
            Ok(false) => return Ok(None),
            Ok(true) => format!("{name} requires a reboot for its updates, and stays locked until it has rebooted"),
            Err(error) => format!("Cannot check whether {name} requires a reboot, so it stays locked: {error}"),
        };
        Ok(Some((boot_id, reason)))
    }

    async fn requires_reboot(&self, host: &HostSummary) -> Result<bool, CallError> {
        let host = self.hosts.connected(&host.id).await?;
        // Repeating a wrong password can lock the account.
        if host.sudo_rejected_password() {
            return Err("sudo has rejected the password".into());
        }
        Ok(self.hosts.gather_facts(&host).await?.reboot_required)
    }

    async fn read_boot_id(&self, host: &HostSummary) -> Result<String, CallError> {
        let command = Command::new(["cat", "/proc/sys/kernel/random/boot_id"]).deadline(READ_TIMEOUT);
        let host = self.hosts.connected(&host.id).await?;
        let output = host.run_ok(command).await?;

        let boot_id = output.text().trim().to_owned();
        if boot_id.is_empty() { Err("the host returned no output".into()) } else { Ok(boot_id) }
    }
}

fn unreadable(call: &Call<'_>, error: &CallError) -> String {
    format!("Cannot read the boot ID of {}, which stays locked: {error}", call.host.name)
}
