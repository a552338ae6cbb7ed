//! Refreshes a host's facts after an operation has changed the host.

use super::history;
use crate::{
    error::{CoreError, chain},
    hosts::Hosts,
};
use quorate_domain::{HostId, host::HostFacts, live::LiveMessage};

impl Hosts {
    /// Probes the host in the background. Unlike a check, this writes nothing to the host, because the next operation may
    /// already be running. A failure changes nothing: operations often end with a host that is known to be down.
    pub(crate) fn refresh_facts(&self, id: &HostId) {
        let (hosts, id) = (self.clone(), id.clone());
        tokio::spawn(async move {
            let _turn = hosts.tasks.turn().await;
            if let Err(error) = hosts.store_fresh_facts(&id).await {
                tracing::info!(host = %id, error = chain(&error), "cannot refresh the host's facts");
            }
        });
    }

    async fn store_fresh_facts(&self, id: &HostId) -> Result<(), CoreError> {
        let host = self.connected(id).await.map_err(CoreError::conflict)?;
        let fresh = self.gather(&host).await.map_err(|error| CoreError::caused("the host probe failed", error))?;
        let mut tx = self.store.begin().await?;
        let before = history::row(&mut tx, id).await?;
        // A check may have overtaken this probe, or a new address may have cleared the facts.
        let Some(old) = before.facts.clone().filter(|old| old.taken_at <= fresh.taken_at) else {
            return Ok(tx.rollback().await?);
        };
        tx.set_host_facts(id, Some(&HostFacts { disk: old.disk, packages: old.packages, ..fresh })).await?;
        history::tell(&mut tx, &before, "", self.clock.now()).await?;
        tx.commit().await?;
        self.publish(LiveMessage::HostChanged { host: id.clone() });
        Ok(())
    }
}
