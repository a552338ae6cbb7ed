//! Continuous backup, point-in-time snapshots and recorded changes.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::continuous_backup::{Calls, ContinuousBackupPage};
use quorate_core::act;
use quorate_domain::backups::good_data::GoodData;
use quorate_domain::backups::{continuous, snapshots};
use quorate_domain::edits::EditVersion;
use quorate_domain::ids::TimelineId;
use quorate_domain::{ClusterId, Problem, Scope, Timestamp, VaultId, keys};

#[async_trait]
impl Calls for RequestContext {
    async fn recording(&self, cluster: ClusterId, since: Option<Timestamp>) -> Result<ContinuousBackupPage, Problem> {
        let permit = self.authorize_in::<act::ViewSnapshots>(Scope::Cluster(cluster)).await?;
        let at = self.console.now();
        let since = since.unwrap_or(at.plus_millis(-3_600_000));
        let activity = self.console.backups.recorded_activity(&permit, Some(since), None).await?;
        // Read the status after the activity, so that the status's restore windows cover all of the returned activity.
        Ok(ContinuousBackupPage { status: self.console.backups.continuous_backup(&permit).await?, activity, at })
    }

    async fn set_continuous_backup(
        &self,
        cluster: ClusterId,
        settings: continuous::ContinuousBackupSettings,
        version: EditVersion,
    ) -> Result<continuous::ContinuousBackup, Problem> {
        let _lock = self.begin_edit(Object::ContinuousBackup(cluster.clone()), &version).await?;
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
        Ok(self.console.backups.set_continuous_backup(&permit, settings).await?)
    }

    async fn newest_good_data(&self, cluster: ClusterId) -> Result<GoodData, Problem> {
        let permit = self.authorize_in::<act::ViewSnapshots>(Scope::Cluster(cluster)).await?;
        Ok(self.console.backups.newest_good_data(&permit).await?)
    }

    async fn build_point_in_time(
        &self,
        cluster: ClusterId,
        point: continuous::PointInTimeRequest,
    ) -> Result<snapshots::Snapshot, Problem> {
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
        Ok(self.console.backups.build_point_in_time(&permit, point).await?)
    }

    async fn summarize_changes(
        &self,
        cluster: ClusterId,
        range: continuous::ChangeRange,
    ) -> Result<continuous::ChangeSummary, Problem> {
        let permit = self.authorize_in::<act::ReadSnapshots>(Scope::Cluster(cluster)).await?;
        Ok(self.console.backups.change_summary(&permit, &range).await?)
    }

    async fn read_recorded_change(
        &self,
        cluster: ClusterId,
        range: continuous::ChangeRange,
        key: keys::Key,
        reveal: bool,
    ) -> Result<continuous::RecordedChange, Problem> {
        let permit = self.authorize_in::<act::ReadSnapshots>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.recorded_change(&permit, &range, &key, reveal).await?)
    }

    async fn kubernetes_prefixes(&self, cluster: ClusterId) -> Result<Vec<keys::Key>, Problem> {
        let permit = self.authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
        // The Backups page must open during an outage.
        Ok(self.console.keys.kubernetes_prefixes(&permit).await.unwrap_or_default())
    }

    async fn kubernetes_deletions(&self, cluster: ClusterId) -> Result<Vec<keys::kubernetes::DeletedScope>, Problem> {
        let permit = self.authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.kubernetes_deletions(&permit).await?)
    }

    async fn unattached_logs(&self) -> Result<Vec<continuous::UnattachedLog>, Problem> {
        let permit = self.authorize::<act::ViewSnapshots>().await?;
        Ok(self.console.backups.unattached_logs(&permit).await?)
    }

    async fn delete_unattached_log(&self, vault: VaultId, log: TimelineId) -> Result<(), Problem> {
        let scope = self.console.backups.unattached_log_scope(self.actor()?, &vault, &log).await?;
        let permit = self.authorize_in::<act::ManageSnapshots>(scope).await?;
        Ok(self.console.backups.delete_unattached_log(&permit, &vault, &log).await?)
    }
}
