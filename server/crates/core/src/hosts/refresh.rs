//! Refreshes the facts of an operation's hosts when it ends, and those of members' hosts every hour.

use super::history;
use crate::error::{CoreError, chain};
use crate::hosts::Hosts;
use crate::jobs::Jobs;
use quorate_domain::hosts::HostFacts;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::OperationSummary;
use quorate_domain::{HostId, Timestamp};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// An update can require a reboot at any time.
const MAX_AGE_MILLIS: i64 = 3_600_000;

#[quorate_macros::boxed_futures]
impl Hosts {
    pub(crate) fn start_facts_job(&self, jobs: &Jobs) {
        jobs.every("host_facts", CHECK_INTERVAL, self, |service| async move {
            let cutoff = service.clock.now().plus_millis(-MAX_AGE_MILLIS);
            let hosts = service.store.hosts().await?;
            let idle = hosts.into_iter().filter(|host| host.cluster.is_some() && host.operation.is_none());
            service.refresh_facts_older_than(idle.map(|host| host.id), cutoff);
            Ok(())
        });
    }

    /// Probes the operation's hosts in the background. Unlike a host check, this writes nothing to the hosts, because
    /// the next operation may already be running. A failure is only logged: operations often end with a host that is
    /// known to be down.
    pub(crate) async fn refresh_facts_after_operation(&self, operation: &OperationSummary) {
        let ids = self.store.hosts_of_operation(&operation.id).await;
        let ids = ids.inspect_err(|error| tracing::warn!(error = chain(error), "cannot list an operation's hosts"));
        self.refresh_facts_older_than(ids.unwrap_or_default(), operation.updated_at);
    }

    fn refresh_facts_older_than(&self, ids: impl IntoIterator<Item = HostId>, cutoff: Timestamp) {
        for id in ids {
            let hosts = self.clone();
            tokio::spawn(async move {
                let _slot = hosts.tasks.acquire_slot().await;
                if let Err(error) = hosts.refresh_facts(&id, cutoff).await {
                    tracing::info!(host = %id, error = chain(&error), "cannot refresh the host's facts");
                }
            });
        }
    }

    async fn refresh_facts(&self, id: &HostId, cutoff: Timestamp) -> Result<(), CoreError> {
        let lock = self.tasks.host_lock(id);
        let _guard = lock.lock().await;
        let Some(old) =
            self.host_summary(id).await?.facts.filter(|old| old.taken_at <= cutoff || old.taken_at > self.now())
        else {
            return Ok(());
        };
        let host = self.connected(id).await.map_err(CoreError::conflict)?;
        // Repeating a wrong password can lock the account.
        if host.sudo_rejected_password() {
            return Ok(());
        }
        let fresh = self.gather_facts(&host).await;
        let fresh = fresh.map_err(|error| CoreError::internal_with_source("the host probe failed", error))?;
        let mut tx = self.store.begin().await?;
        let before = history::load_host(&mut tx, id).await?;
        // The facts are missing if the host's address changed during the probe. Discard the probe's result, which
        // describes the machine at the old address.
        if before.facts.is_none() {
            return Ok(tx.rollback().await?);
        }
        tx.set_host_facts(id, Some(&HostFacts { disk: old.disk, packages: old.packages, ..fresh })).await?;
        history::record_host_changes(&mut tx, &before, "", self.clock.now()).await?;
        tx.commit().await?;
        self.publish(LiveMessage::HostChanged { host: id.clone() });
        Ok(())
    }
}
