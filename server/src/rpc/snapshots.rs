//! Snapshots and backup schedules. Files are transferred through `/transfers/snapshots`.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::snapshots::{BackupPage, Calls, PAGE_SIZE};
use quorate_core::act;
use quorate_domain::backups::snapshots;
use quorate_domain::edits::EditVersion;
use quorate_domain::{ClusterId, Problem, ScheduleId, Scope, SnapshotId, VaultId};

#[async_trait]
impl Calls for RequestContext {
    async fn accept_cluster_changes(&self, cluster: ClusterId) -> Result<(), Problem> {
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
        Ok(self.console.backups.accept_changes(&permit).await?)
    }

    async fn set_backup_settings(
        &self,
        cluster: ClusterId,
        settings: snapshots::BackupSettings,
        version: EditVersion,
    ) -> Result<(), Problem> {
        let _lock = self.begin_edit(Object::BackupSettings(cluster.clone()), &version).await?;
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
        Ok(self.console.backups.set_backup_settings(&permit, &settings).await?)
    }

    async fn take_over_snapshots(&self, cluster: ClusterId) -> Result<(), Problem> {
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
        Ok(self.console.backups.take_over_snapshots(&permit).await?)
    }

    async fn attach_snapshots(&self, id: SnapshotId, cluster: ClusterId) -> Result<snapshots::Snapshot, Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        Ok(self.console.backups.set_snapshot_owner(&permit, &id, Some(&cluster)).await?)
    }

    async fn backups(&self, cluster: ClusterId) -> Result<BackupPage, Problem> {
        let permit = self.authorize_in::<act::ViewSnapshots>(Scope::Cluster(cluster.clone())).await?;
        let filter = quorate_core::SnapshotFilter { cluster: Some(cluster), ..Default::default() };
        Ok(BackupPage {
            health: self.console.backups.backup_health(&permit).await?,
            schedules: self.console.backups.schedules(&permit).await?,
            snapshots: self.console.backups.snapshots(&permit, &filter, PAGE_SIZE).await?,
            default_vault: self.console.backups.backup_settings(&permit).await?.default_vault,
            attachable: self.console.backups.attachable_snapshots(&permit).await?,
            discovered: self.console.backups.discovered_snapshot_count(&permit).await?,
            vaults: self.console.backups.vaults(&permit).await?,
        })
    }

    async fn backup_healths(&self) -> Result<Vec<(ClusterId, snapshots::BackupHealth)>, Problem> {
        let permit = self.authorize::<act::ViewSnapshots>().await?;
        Ok(self.console.backups.backup_healths(&permit).await?)
    }

    async fn list_snapshots(
        &self,
        cluster: Option<ClusterId>,
        state: Option<snapshots::SnapshotState>,
        after: Option<snapshots::SnapshotCursor>,
    ) -> Result<Vec<snapshots::Snapshot>, Problem> {
        let permit = self.authorize::<act::ViewSnapshots>().await?;
        let filter = quorate_core::SnapshotFilter { cluster, state, after, ..Default::default() };
        Ok(self.console.backups.snapshots(&permit, &filter, PAGE_SIZE).await?)
    }

    async fn snapshot(&self, id: SnapshotId) -> Result<snapshots::Snapshot, Problem> {
        let permit = self.authorize_snapshot::<act::ViewSnapshots>(&id).await?;
        Ok(self.console.backups.snapshot(&permit, &id).await?)
    }

    async fn snapshot_bundle(&self, id: SnapshotId) -> Result<snapshots::SnapshotBundle, Problem> {
        let permit = self.authorize_snapshot::<act::ReadSnapshots>(&id).await?;
        Ok(self.console.backups.snapshot_bundle(&permit, &id).await?)
    }

    async fn take_snapshot(&self, cluster: ClusterId, vault: Option<VaultId>) -> Result<snapshots::Snapshot, Problem> {
        let permit = self.authorize_in::<act::TakeSnapshots>(Scope::Cluster(cluster)).await?;
        Ok(self.console.backups.take_snapshot(&permit, vault.as_ref(), "").await?)
    }

    async fn cancel_snapshot(&self, id: SnapshotId) -> Result<(), Problem> {
        let permit = self.authorize_snapshot::<act::TakeSnapshots>(&id).await?;
        self.console.backups.cancel_snapshot(&permit, &id).await?;
        Ok(())
    }

    async fn protect_snapshot(&self, id: SnapshotId, protected: bool) -> Result<snapshots::Snapshot, Problem> {
        let permit = self.authorize_snapshot::<act::ManageSnapshots>(&id).await?;
        Ok(self.console.backups.protect_snapshot(&permit, &id, protected).await?)
    }

    async fn release_snapshot(&self, id: SnapshotId) -> Result<snapshots::Snapshot, Problem> {
        let permit = self.authorize_snapshot::<act::ManageSnapshots>(&id).await?;
        Ok(self.console.backups.release_snapshot(&permit, &id).await?)
    }

    async fn check_snapshot(&self, id: SnapshotId) -> Result<snapshots::Snapshot, Problem> {
        let permit = self.authorize_snapshot::<act::ManageSnapshots>(&id).await?;
        Ok(self.console.backups.check_snapshot(&permit, &id).await?)
    }

    async fn delete_snapshot(&self, id: SnapshotId, forget: bool, accepts_ca_loss: bool) -> Result<(), Problem> {
        let permit = self.authorize_snapshot::<act::ManageSnapshots>(&id).await?;
        self.console.backups.delete_snapshot(&permit, &id, forget, accepts_ca_loss).await?;
        Ok(())
    }

    async fn save_schedule(
        &self,
        cluster: ClusterId,
        id: Option<ScheduleId>,
        given: snapshots::NewSchedule,
        version: EditVersion,
    ) -> Result<snapshots::Schedule, Problem> {
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster.clone())).await?;
        match id {
            Some(id) => {
                let _lock = self.begin_edit(Object::Schedule(cluster, id.clone()), &version).await?;
                Ok(self.console.backups.edit_schedule(&permit, &id, given).await?)
            }
            None => Ok(self.console.backups.create_schedule(&permit, given).await?),
        }
    }

    async fn schedule_runs(&self, cron: String, time_zone: String) -> Result<Vec<snapshots::NextRun>, Problem> {
        let permit = self.authorize::<act::ViewSnapshots>().await?;
        Ok(self.console.backups.schedule_runs(&permit, &cron, &time_zone)?)
    }

    async fn delete_schedule(&self, cluster: ClusterId, id: ScheduleId) -> Result<(), Problem> {
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
        self.console.backups.delete_schedule(&permit, &id).await?;
        Ok(())
    }
}
