//! Keys, values, edits, leases and key access rules. Values are sent only in bodies, never in a URL.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::keys::Calls;
use quorate_core::act;
use quorate_core::keys::MovePermit;
use quorate_domain::auth::key_rules::{KeyRule, KeySettings};
use quorate_domain::edits::EditVersion;
use quorate_domain::{ClusterId, KeyFileId, KeyUndoId, LeaseId, Problem, Scope, UserId, keys};

#[async_trait]
impl Calls for RequestContext {
    async fn keys_page(&self, cluster: ClusterId, query: keys::KeyQuery) -> Result<keys::KeyPage, Problem> {
        let permit = self.authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.keys_page(&permit, &query).await?)
    }

    async fn key_index(&self, cluster: ClusterId) -> Result<keys::IndexState, Problem> {
        let permit = self.authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.key_index(&permit).await?)
    }

    async fn search_keys(&self, cluster: ClusterId, search: keys::KeySearch) -> Result<keys::SearchPage, Problem> {
        if search.in_values {
            let permit = self.authorize_in::<act::ReadValues>(Scope::Cluster(cluster)).await?;
            return Ok(self.console.keys.search_values(&permit, &search).await?);
        }
        let permit = self.authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.search_keys(&permit, &search).await?)
    }

    async fn scan_key_sizes(
        &self,
        cluster: ClusterId,
        prefix: keys::Key,
        after: Option<keys::Key>,
    ) -> Result<keys::SearchPage, Problem> {
        let permit = self.authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.scan_key_sizes(&permit, &prefix, after.as_ref()).await?)
    }

    async fn value(&self, cluster: ClusterId, query: keys::ValueQuery) -> Result<keys::ValueView, Problem> {
        let permit = self.authorize_in::<act::ReadValues>(Scope::Keys(cluster, query.key.0.clone())).await?;
        Ok(self.console.keys.value(&permit, &query).await?)
    }

    async fn value_diff(&self, cluster: ClusterId, query: keys::DiffQuery) -> Result<keys::ValueDiff, Problem> {
        let permit = self.authorize_in::<act::ReadValues>(Scope::Keys(cluster, query.key.0.clone())).await?;
        Ok(self.console.keys.value_diff(&permit, &query).await?.prefer_yaml())
    }

    async fn diff_texts(&self, cluster: ClusterId, from: String, to: String) -> Result<keys::ValueDiff, Problem> {
        let permit = self.authorize_in::<act::ReadValues>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.diff_texts(&permit, from, to).await?)
    }

    async fn merge_values(&self, cluster: ClusterId, query: keys::MergeQuery) -> Result<keys::MergeResult, Problem> {
        let permit = self.authorize_in::<act::ReadValues>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.merge_values(&permit, &query).await?)
    }

    async fn key_history(&self, cluster: ClusterId, query: keys::HistoryQuery) -> Result<keys::HistoryPage, Problem> {
        let permit = self.authorize_in::<act::ReadValues>(Scope::Keys(cluster, query.key.0.clone())).await?;
        Ok(self.console.keys.key_history(&permit, &query).await?)
    }

    async fn read_from_members(&self, cluster: ClusterId, key: keys::Key) -> Result<keys::ReplicationCheck, Problem> {
        let permit = self.authorize_in::<act::ReadValues>(Scope::Keys(cluster, key.0)).await?;
        Ok(self.console.keys.read_key_on_all_members(&permit).await?)
    }

    async fn put_key(&self, cluster: ClusterId, put: keys::PutKey) -> Result<keys::EditResult, Problem> {
        let permit = self.authorize_in::<act::WriteKeys>(Scope::Keys(cluster, put.key.0.clone())).await?;
        Ok(self.console.keys.put_key(&permit, &put).await?)
    }

    async fn move_key(&self, cluster: ClusterId, asked: keys::MoveKey) -> Result<keys::EditResult, Problem> {
        let source_scope = Scope::Keys(cluster.clone(), asked.from.0.clone());
        let from = if asked.keep {
            MovePermit::Copy(self.authorize_in(source_scope).await?)
        } else {
            MovePermit::Rename(self.authorize_in(source_scope).await?)
        };
        let to = self.authorize_in::<act::WriteKeys>(Scope::Keys(cluster, asked.to.0.clone())).await?;
        Ok(self.console.keys.move_key(&from, &to, &asked).await?)
    }

    async fn delete_key(&self, cluster: ClusterId, delete: keys::DeleteKey) -> Result<keys::EditResult, Problem> {
        let permit = self.authorize_in::<act::DeleteKeys>(Scope::Keys(cluster, delete.key.0.clone())).await?;
        Ok(self.console.keys.delete_key(&permit, &delete).await?)
    }

    async fn restore_key(&self, cluster: ClusterId, restore: keys::RestoreKey) -> Result<keys::EditResult, Problem> {
        let permit = self.authorize_in::<act::WriteKeys>(Scope::Keys(cluster, restore.key.0.clone())).await?;
        Ok(self.console.keys.restore_key(&permit, &restore).await?)
    }

    async fn key_undos(&self, cluster: ClusterId) -> Result<Vec<keys::KeyUndo>, Problem> {
        let permit = self.authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.key_undos(&permit).await?)
    }

    async fn undo_edit(
        &self,
        cluster: ClusterId,
        id: KeyUndoId,
        accept_unknown_history: bool,
        allow_permanent: bool,
    ) -> Result<keys::EditResult, Problem> {
        let permit = self.authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.undo_edit(&permit, &id, accept_unknown_history, allow_permanent).await?)
    }

    async fn leases(&self, cluster: ClusterId, after: Option<LeaseId>) -> Result<keys::LeasePage, Problem> {
        let permit = self.authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.leases(&permit, after, 0).await?)
    }

    async fn lease(&self, cluster: ClusterId, id: LeaseId) -> Result<keys::Lease, Problem> {
        let permit = self.authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.lease(&permit, id).await?)
    }

    async fn grant_lease(&self, cluster: ClusterId, grant: keys::GrantLease) -> Result<keys::Lease, Problem> {
        let permit = self.authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.grant_lease(&permit, &grant).await?)
    }

    async fn keep_lease_alive(&self, cluster: ClusterId, id: LeaseId) -> Result<keys::Lease, Problem> {
        let permit = self.authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.keep_lease_alive(&permit, id).await?)
    }

    async fn revoke_lease(&self, cluster: ClusterId, id: LeaseId, confirm: Option<String>) -> Result<(), Problem> {
        let permit = self.authorize_in::<act::DeleteKeys>(Scope::Cluster(cluster)).await?;
        self.console.keys.revoke_lease(&permit, id, confirm.as_deref()).await?;
        Ok(())
    }

    async fn key_settings(&self, cluster: ClusterId) -> Result<KeySettings, Problem> {
        let permit = self.authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.key_settings(&permit).await?)
    }

    async fn set_key_settings(
        &self,
        cluster: ClusterId,
        settings: KeySettings,
        version: EditVersion,
    ) -> Result<(), Problem> {
        let _lock = self.begin_edit(Object::KeySettings(cluster.clone()), &version).await?;
        let permit = self.authorize_in::<act::ManageKeys>(Scope::Cluster(cluster)).await?;
        self.console.keys.set_key_settings(&permit, &settings).await?;
        Ok(())
    }

    async fn key_rules(&self, user: UserId) -> Result<Vec<KeyRule>, Problem> {
        let permit = self.authorize::<act::ManageKeys>().await?;
        Ok(self.console.keys.key_rules(&permit, &user).await?)
    }

    async fn set_key_rules(&self, user: UserId, rules: Vec<KeyRule>, version: EditVersion) -> Result<(), Problem> {
        let _lock = self.begin_edit(Object::KeyRules(user.clone()), &version).await?;
        let permit = self.authorize::<act::ManageKeys>().await?;
        self.console.keys.set_key_rules(&permit, &user, &rules).await?;
        Ok(())
    }

    async fn compare_keys(&self, cluster: ClusterId, query: keys::CompareQuery) -> Result<keys::ComparePage, Problem> {
        let (other, prefix) = query.other_side(&cluster);
        let other_permit = self.authorize_in::<act::ReadValues>(Scope::Keys(other.clone(), prefix.0.clone())).await?;
        let permit = self.authorize_in::<act::ReadValues>(Scope::Keys(cluster.clone(), query.prefix.0.clone())).await?;
        Ok(self.console.keys.compare_keys(&permit, &other_permit, &query).await?)
    }

    async fn key_files(&self, cluster: ClusterId) -> Result<Vec<keys::KeyFile>, Problem> {
        let permit = self.authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.key_files(&permit).await?)
    }

    async fn preview_import(
        &self,
        cluster: ClusterId,
        file: KeyFileId,
        query: keys::PreviewQuery,
    ) -> Result<keys::ImportPreview, Problem> {
        let permit = self.authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
        Ok(self.console.keys.preview_import(&permit, &file, &query).await?)
    }

    async fn import_diff(
        &self,
        cluster: ClusterId,
        file: KeyFileId,
        key: keys::Key,
    ) -> Result<keys::ValueDiff, Problem> {
        let permit = self.authorize_in::<act::ReadValues>(Scope::Keys(cluster, key.0.clone())).await?;
        Ok(self.console.keys.import_diff(&permit, &file, &key).await?.prefer_yaml())
    }

    async fn delete_key_file(&self, cluster: ClusterId, file: KeyFileId) -> Result<(), Problem> {
        let permit = self.authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
        self.console.keys.delete_key_file(&permit, &file).await?;
        Ok(())
    }

    async fn compare_values(
        &self,
        cluster: ClusterId,
        query: keys::CompareValueQuery,
    ) -> Result<keys::ValueDiff, Problem> {
        let (other, key) = query.other_side(&cluster);
        let other_permit = self.authorize_in::<act::ReadValues>(Scope::Keys(other.clone(), key.0.clone())).await?;
        let permit = self.authorize_in::<act::ReadValues>(Scope::Keys(cluster.clone(), query.key.0.clone())).await?;
        Ok(self.console.keys.compare_values(&permit, &other_permit, &query).await?.prefer_yaml())
    }

    async fn copy_targets(&self) -> Result<Vec<(ClusterId, String)>, Problem> {
        let permit = self.authorize::<act::ViewClusters>().await?;
        Ok(self.console.keys.writable_clusters(&permit).await?)
    }
}
