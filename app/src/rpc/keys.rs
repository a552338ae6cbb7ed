//! Keys, values, edits, leases and key access rules. Values are sent only in bodies, never in a URL.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
#[cfg(feature = "ssr")]
use quorate_core::keys::MovePermit;
// Import the module instead of its types: `#[server]` generates a type per function, and the names could collide.
use quorate_domain::{ClusterId, KeyFileId, KeyUndoId, LeaseId, UserId, keys};

/// A page of keys and folders.
#[server(prefix = "/rpc", endpoint = "keys_page", protocol = Wire)]
pub(crate) async fn keys_page(cluster: ClusterId, query: keys::KeyQuery) -> Result<keys::KeyPage, AppError> {
    let (console, permit) = authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.keys_page(&permit, &query).await?)
}

/// Returns the state of a cluster's key index, and resets the index's idle timeout.
#[server(prefix = "/rpc", endpoint = "key_index", protocol = Wire)]
pub(crate) async fn key_index(cluster: ClusterId) -> Result<keys::IndexState, AppError> {
    let (console, permit) = authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.key_index(&permit).await?)
}

/// Returns the next page of search results. Searching in values requires permission to read them.
#[server(prefix = "/rpc", endpoint = "search_keys", protocol = Wire)]
pub(crate) async fn search_keys(cluster: ClusterId, search: keys::KeySearch) -> Result<keys::SearchPage, AppError> {
    if search.in_values {
        let (console, permit) = authorize_in::<act::ReadValues>(Scope::Cluster(cluster)).await?;
        return Ok(console.keys.search_values(&permit, &search).await?);
    }
    let (console, permit) = authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.search_keys(&permit, &search).await?)
}

/// Measures a batch of value sizes under a prefix. The response includes a cursor for the next batch.
#[server(prefix = "/rpc", endpoint = "scan_key_sizes", protocol = Wire)]
pub(crate) async fn scan_key_sizes(
    cluster: ClusterId,
    prefix: keys::Key,
    after: Option<keys::Key>,
) -> Result<keys::SearchPage, AppError> {
    let (console, permit) = authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.scan_key_sizes(&permit, &prefix, after.as_ref()).await?)
}

/// Returns a value at the current or an earlier revision.
#[server(prefix = "/rpc", endpoint = "value", protocol = Wire)]
pub(crate) async fn value(cluster: ClusterId, query: keys::ValueQuery) -> Result<keys::ValueView, AppError> {
    let (console, permit) = authorize_in::<act::ReadValues>(Scope::Keys(cluster, query.key.0.clone())).await?;
    Ok(console.keys.value(&permit, &query).await?)
}

/// Compares two revisions of a key.
#[server(prefix = "/rpc", endpoint = "value_diff", protocol = Wire)]
pub(crate) async fn value_diff(cluster: ClusterId, query: keys::DiffQuery) -> Result<keys::ValueDiff, AppError> {
    let (console, permit) = authorize_in::<act::ReadValues>(Scope::Keys(cluster, query.key.0.clone())).await?;
    Ok(console.keys.value_diff(&permit, &query).await?.prefer_yaml())
}

/// Merges two concurrent edits of a text value after a write conflict.
#[server(prefix = "/rpc", endpoint = "merge_values", protocol = Wire)]
pub(crate) async fn merge_values(cluster: ClusterId, query: keys::MergeQuery) -> Result<keys::MergeResult, AppError> {
    let (console, permit) = authorize_in::<act::ReadValues>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.merge_values(&permit, &query).await?)
}

/// Returns a key's earlier revisions, newest first.
#[server(prefix = "/rpc", endpoint = "key_history", protocol = Wire)]
pub(crate) async fn key_history(cluster: ClusterId, query: keys::HistoryQuery) -> Result<keys::HistoryPage, AppError> {
    let (console, permit) = authorize_in::<act::ReadValues>(Scope::Keys(cluster, query.key.0.clone())).await?;
    Ok(console.keys.key_history(&permit, &query).await?)
}

/// Reads a key from each member separately.
#[server(prefix = "/rpc", endpoint = "every_member", protocol = Wire)]
pub(crate) async fn read_from_members(cluster: ClusterId, key: keys::Key) -> Result<keys::ReplicationCheck, AppError> {
    let (console, permit) = authorize_in::<act::ReadValues>(Scope::Keys(cluster, key.0)).await?;
    Ok(console.keys.read_key_on_all_members(&permit).await?)
}

/// Writes a key unless it has changed since it was read.
#[server(prefix = "/rpc", endpoint = "put_key", protocol = Wire)]
pub(crate) async fn put_key(cluster: ClusterId, put: keys::PutKey) -> Result<keys::EditResult, AppError> {
    let (console, permit) = authorize_in::<act::WriteKeys>(Scope::Keys(cluster, put.key.0.clone())).await?;
    Ok(console.keys.put_key(&permit, &put).await?)
}

/// Renames or copies a key.
#[server(prefix = "/rpc", endpoint = "move_key", protocol = Wire)]
pub(crate) async fn move_key(cluster: ClusterId, asked: keys::MoveKey) -> Result<keys::EditResult, AppError> {
    let source_scope = Scope::Keys(cluster.clone(), asked.from.0.clone());
    let from = if asked.keep {
        MovePermit::Copy(authorize_in(source_scope).await?.1)
    } else {
        MovePermit::Rename(authorize_in(source_scope).await?.1)
    };
    let (console, to) = authorize_in::<act::WriteKeys>(Scope::Keys(cluster, asked.to.0.clone())).await?;
    Ok(console.keys.move_key(&from, &to, &asked).await?)
}

/// Deletes a key unless it has changed since it was read.
#[server(prefix = "/rpc", endpoint = "delete_key", protocol = Wire)]
pub(crate) async fn delete_key(cluster: ClusterId, delete: keys::DeleteKey) -> Result<keys::EditResult, AppError> {
    let (console, permit) = authorize_in::<act::DeleteKeys>(Scope::Keys(cluster, delete.key.0.clone())).await?;
    Ok(console.keys.delete_key(&permit, &delete).await?)
}

/// Restores an earlier value of a key.
#[server(prefix = "/rpc", endpoint = "restore_key", protocol = Wire)]
pub(crate) async fn restore_key(cluster: ClusterId, restore: keys::RestoreKey) -> Result<keys::EditResult, AppError> {
    let (console, permit) = authorize_in::<act::WriteKeys>(Scope::Keys(cluster, restore.key.0.clone())).await?;
    Ok(console.keys.restore_key(&permit, &restore).await?)
}

/// Lists the edits that can be undone, newest first.
#[server(prefix = "/rpc", endpoint = "key_undos", protocol = Wire)]
pub(crate) async fn key_undos(cluster: ClusterId) -> Result<Vec<keys::KeyUndo>, AppError> {
    let (console, permit) = authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.key_undos(&permit).await?)
}

/// Undoes an edit unless the key has changed since.
#[server(prefix = "/rpc", endpoint = "undo_edit", protocol = Wire)]
pub(crate) async fn undo_edit(cluster: ClusterId, id: KeyUndoId) -> Result<keys::EditResult, AppError> {
    let (console, permit) = authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.undo_edit(&permit, &id).await?)
}

/// Returns a page of a cluster's leases, ordered by ID.
#[server(prefix = "/rpc", endpoint = "leases", protocol = Wire)]
pub(crate) async fn leases(cluster: ClusterId, after: Option<LeaseId>) -> Result<keys::LeasePage, AppError> {
    let (console, permit) = authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.leases(&permit, after, 0).await?)
}

/// Returns a lease with its attached keys.
#[server(prefix = "/rpc", endpoint = "lease", protocol = Wire)]
pub(crate) async fn lease(cluster: ClusterId, id: LeaseId) -> Result<keys::Lease, AppError> {
    let (console, permit) = authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.lease(&permit, id).await?)
}

#[server(prefix = "/rpc", endpoint = "grant_lease", protocol = Wire)]
pub(crate) async fn grant_lease(cluster: ClusterId, grant: keys::GrantLease) -> Result<keys::Lease, AppError> {
    let (console, permit) = authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.grant_lease(&permit, &grant).await?)
}

/// Renews a lease once.
#[server(prefix = "/rpc", endpoint = "keep_lease_alive", protocol = Wire)]
pub(crate) async fn keep_lease_alive(cluster: ClusterId, id: LeaseId) -> Result<keys::Lease, AppError> {
    let (console, permit) = authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.keep_lease_alive(&permit, id).await?)
}

/// Revokes a lease, which deletes its attached keys.
#[server(prefix = "/rpc", endpoint = "revoke_lease", protocol = Wire)]
pub(crate) async fn revoke_lease(cluster: ClusterId, id: LeaseId) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::DeleteKeys>(Scope::Cluster(cluster)).await?;
    console.keys.revoke_lease(&permit, id).await?;
    Ok(())
}

/// Returns the masking rules and the undo retention.
#[server(prefix = "/rpc", endpoint = "key_settings", protocol = Wire)]
pub(crate) async fn key_settings(cluster: ClusterId) -> Result<keys::KeySettings, AppError> {
    let (console, permit) = authorize_in::<act::ViewKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.key_settings(&permit).await?)
}

#[server(prefix = "/rpc", endpoint = "set_key_settings", protocol = Wire)]
pub(crate) async fn set_key_settings(cluster: ClusterId, settings: keys::KeySettings) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::ManageKeys>(Scope::Cluster(cluster)).await?;
    console.keys.set_key_settings(&permit, &settings).await?;
    Ok(())
}

/// Returns the rules for which keys a user may read and write.
#[server(prefix = "/rpc", endpoint = "key_rules", protocol = Wire)]
pub(crate) async fn key_rules(user: UserId) -> Result<Vec<keys::KeyRule>, AppError> {
    let (console, permit) = authorize::<act::ManageKeys>().await?;
    Ok(console.keys.key_rules(&permit, &user).await?)
}

/// Replaces a user's key access rules.
#[server(prefix = "/rpc", endpoint = "set_key_rules", protocol = Wire)]
pub(crate) async fn set_key_rules(user: UserId, rules: Vec<keys::KeyRule>) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageKeys>().await?;
    console.keys.set_key_rules(&permit, &user, &rules).await?;
    Ok(())
}

/// Returns one page of the differences between two clusters, revisions or prefixes.
#[server(prefix = "/rpc", endpoint = "compare_keys", protocol = Wire)]
pub(crate) async fn compare_keys(cluster: ClusterId, query: keys::CompareQuery) -> Result<keys::ComparePage, AppError> {
    let (other, prefix) = query.other_side(&cluster);
    let (_, other_permit) = authorize_in::<act::ReadValues>(Scope::Keys(other.clone(), prefix.0.clone())).await?;
    let (console, permit) =
        authorize_in::<act::ReadValues>(Scope::Keys(cluster.clone(), query.prefix.0.clone())).await?;
    Ok(console.keys.compare_keys(&permit, &other_permit, &query).await?)
}

/// Lists the stored key exports, newest first.
#[server(prefix = "/rpc", endpoint = "key_files", protocol = Wire)]
pub(crate) async fn key_files(cluster: ClusterId) -> Result<Vec<keys::KeyFile>, AppError> {
    let (console, permit) = authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.key_files(&permit).await?)
}

/// Previews the import of one chunk of a stored file.
#[server(prefix = "/rpc", endpoint = "preview_import", protocol = Wire)]
pub(crate) async fn preview_import(
    cluster: ClusterId,
    file: KeyFileId,
    query: keys::PreviewQuery,
) -> Result<keys::ImportPreview, AppError> {
    let (console, permit) = authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.preview_import(&permit, &file, &query).await?)
}

/// Compares a key's value in a stored file with its current value.
#[server(prefix = "/rpc", endpoint = "import_diff", protocol = Wire)]
pub(crate) async fn import_diff(
    cluster: ClusterId,
    file: KeyFileId,
    key: keys::Key,
) -> Result<keys::ValueDiff, AppError> {
    let (console, permit) = authorize_in::<act::ReadValues>(Scope::Keys(cluster, key.0.clone())).await?;
    Ok(console.keys.import_diff(&permit, &file, &key).await?.prefer_yaml())
}

/// Deletes a stored file before it expires.
#[server(prefix = "/rpc", endpoint = "drop_key_file", protocol = Wire)]
pub(crate) async fn delete_key_file(cluster: ClusterId, file: KeyFileId) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::WriteKeys>(Scope::Cluster(cluster)).await?;
    console.keys.delete_key_file(&permit, &file).await?;
    Ok(())
}

/// Returns the value diff for one key of a comparison.
#[server(prefix = "/rpc", endpoint = "compare_values", protocol = Wire)]
pub(crate) async fn compare_values(
    cluster: ClusterId,
    query: keys::CompareValueQuery,
) -> Result<keys::ValueDiff, AppError> {
    let (other, key) = query.other_side(&cluster);
    let (_, other_permit) = authorize_in::<act::ReadValues>(Scope::Keys(other.clone(), key.0.clone())).await?;
    let (console, permit) = authorize_in::<act::ReadValues>(Scope::Keys(cluster.clone(), query.key.0.clone())).await?;
    Ok(console.keys.compare_values(&permit, &other_permit, &query).await?.prefer_yaml())
}

/// Returns the ID and name of each cluster that the caller may copy keys to.
#[server(prefix = "/rpc", endpoint = "copy_targets", protocol = Wire)]
pub(crate) async fn copy_targets() -> Result<Vec<(ClusterId, String)>, AppError> {
    let (console, permit) = authorize::<act::ViewClusters>().await?;
    Ok(console.keys.writable_clusters(&permit).await?)
}
