//! Changes a cluster's credentials in place, so that stored plans, which refer to them by ID, keep working.

use crate::clusters::Clusters;
use crate::error::CoreError;
use quorate_domain::{ClusterId, SecretId};
use quorate_etcd::RawCredentials;
use quorate_store::CLUSTER_ACCESS_PURPOSE;

#[quorate_macros::boxed_futures]
impl Clusters {
    /// Changes or creates the credentials `id` of `cluster`, and reconnects its poller. Other clusters that were
    /// adopted with the same credentials keep an unchanged copy.
    pub(crate) async fn update_access(
        &self,
        cluster: &ClusterId,
        id: &SecretId,
        change: impl FnOnce(&mut RawCredentials) -> Result<(), CoreError> + Send,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        let before = tx.secret(id, CLUSTER_ACCESS_PURPOSE).await?;
        let before = before
            .as_ref()
            .map(RawCredentials::from_text)
            .transpose()
            .map_err(CoreError::internal)?
            .unwrap_or_default();
        let mut after = before.clone();
        change(&mut after)?;
        after.access().map_err(|invalid| CoreError::conflict(invalid.message))?;

        let mut others = tx.clusters().await?;
        others.retain(|other| other.id != *cluster && other.access.as_ref() == Some(id));
        for other in &mut others {
            let copy = SecretId::from_random(self.random());
            tx.put_secret(&copy, CLUSTER_ACCESS_PURPOSE, &before.to_text(), self.now()).await?;
            tx.set_cluster_tls(&other.id, None, Some(&copy)).await?;
            other.access = Some(copy);
        }
        tx.put_secret(id, CLUSTER_ACCESS_PURPOSE, &after.to_text(), self.now()).await?;
        tx.commit().await?;

        let live = self.live()?;
        for other in others {
            live.set_record(other.clone());
            live.reconnect(&other.id);
        }
        live.reconnect(cluster);
        Ok(())
    }
}
