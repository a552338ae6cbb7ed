//! Decides which cluster a snapshot belongs to, whether retention may delete it, and where new ones are stored.

use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::backups::snapshots::BackupSettings;
use quorate_domain::plural::pluralize;
use quorate_domain::{ClusterId, Problem, VaultId};
use quorate_store::{SnapshotFilter, VaultRow};

#[quorate_macros::boxed_futures]
impl Backups {
    /// Attaches snapshots to a cluster that was adopted again. Names prove nothing, so only etcd's cluster ID counts.
    pub(super) async fn attach_snapshots(&self) -> Result<(), CoreError> {
        let views = self.live()?.views();
        for etcd_cluster in self.store.unattached_etcd_clusters().await? {
            let mut matching = views.iter().filter(|view| view.cluster_id_hex.as_ref() == Some(&etcd_cluster));
            // Clusters with the same URLs and token have the same ID.
            let (Some(view), None) = (matching.next(), matching.next()) else { continue };

            let mut tx = self.store.begin().await?;
            if tx.cluster(&view.id).await?.is_some()
                && let count @ 1.. = tx.attach_snapshots(&view.id, &etcd_cluster).await?
            {
                let draft = AuditDraft::by_console("cluster.attach_snapshots", &view.name);
                draft.detail(&pluralize(count, "snapshot")).write(&mut tx, self.now()).await?;
            }
            tx.commit().await?;
            self.publish_newest(&SnapshotFilter { cluster: Some(view.id.clone()), ..Default::default() }).await?;
        }
        Ok(())
    }

    pub async fn discovered_snapshot_count(&self, permit: &Permit<act::ViewSnapshots>) -> Result<u32, CoreError> {
        Ok(self.store.discovered_snapshot_count(permit.cluster()?).await?)
    }

    /// Puts the discovered snapshots of the permit's cluster under retention, from its next scheduled snapshot on.
    pub async fn take_over_snapshots(&self, permit: &Permit<act::ManageSnapshots>) -> Result<(), CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let Some(schedule) = self.store.schedules_of_cluster(&record.id).await?.pop() else {
            return Err(CoreError::conflict(format!("{} has no retention rules; add a schedule first", record.name)));
        };

        let mut tx = self.store.begin().await?;
        let count = tx.take_over_snapshots(&record.id, &schedule.id).await?;
        let draft = AuditDraft::by(permit.actor(), "cluster.take_over_snapshots", &record.name);
        draft.detail(&pluralize(count, "snapshot")).write(&mut tx, self.now()).await?;
        tx.commit().await?;
        self.publish_newest(&SnapshotFilter { cluster: Some(record.id), ..Default::default() }).await
    }

    pub async fn backup_settings(&self, permit: &Permit<act::ViewSnapshots>) -> Result<BackupSettings, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        Ok(BackupSettings { default_vault: self.store.default_vault_of(&record.id).await? })
    }

    pub async fn set_backup_settings(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        settings: &BackupSettings,
    ) -> Result<(), CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let mut tx = self.store.begin().await?;
        let name = match &settings.default_vault {
            Some(id) => {
                tx.vault(id)
                    .await?
                    .ok_or_else(|| Problem::field("default_vault", "Backup storage not found"))?
                    .vault
                    .name
            }
            None => "none".to_owned(),
        };

        tx.set_default_vault(&record.id, settings.default_vault.as_ref()).await?;
        let draft = AuditDraft::by(permit.actor(), "cluster.default_vault", &record.name);
        draft.detail(&name).write(&mut tx, self.now()).await?;
        Ok(tx.commit().await?)
    }

    /// The requested storage, or else the cluster's default, or else the oldest.
    pub(super) async fn destination(
        &self,
        requested: Option<&VaultId>,
        cluster: Option<&ClusterId>,
    ) -> Result<VaultRow, CoreError> {
        let id = match (requested, cluster) {
            (None, Some(cluster)) => self.store.default_vault_of(cluster).await?,
            _ => requested.cloned(),
        };
        match id {
            Some(id) => self.vault_row(&id).await,
            None => self.default_vault().await,
        }
    }
}
