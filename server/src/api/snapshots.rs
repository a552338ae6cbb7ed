//! `/api/v1/snapshots` and the snapshots of a cluster.
//!
//! Files are streamed. A download has a length and an ETag. An upload is stored completely or not at all.

use crate::api::caller::{Body, Caller, Id, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use crate::transfers::snapshots::{SnapshotDownload, SnapshotUpload, download_response, store_upload};
use axum::Json;
use axum::body::Body as RawBody;
use axum::extract::State;
use axum::response::Response;
use http::{HeaderMap, Method, StatusCode};
use quorate_core::SnapshotFilter;
use quorate_core::permit::act;
use quorate_domain::backups::snapshots::{BackupHealth, Snapshot, SnapshotBundle, SnapshotCursor, SnapshotState};
use quorate_domain::clusters::removal::CredentialLoss;
use quorate_domain::{ClusterId, Problem, Scope, SnapshotId, VaultId};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

const DEFAULT_PAGE_SIZE: u32 = 50;

/// Optional filters and pagination for listing snapshots.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SnapshotQuery {
    /// Filter by cluster.
    pub cluster: Option<ClusterId>,
    /// Filter by backup storage.
    pub vault: Option<VaultId>,
    /// Filter by state.
    pub state: Option<SnapshotState>,
    /// Pagination cursor: `{at}_{id}` of the last snapshot on the previous page. The cursor stays valid if that
    /// snapshot is deleted.
    pub after: Option<String>,
    /// Page size, at most 200.
    pub limit: Option<u32>,
}

/// Options of a new snapshot.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TakeSnapshot {
    /// Backup storage. Default: the cluster's default storage, or else the console's, or else the oldest.
    #[serde(default)]
    pub vault: Option<VaultId>,
    /// One line of at most 200 characters. It is not encrypted in backup storage.
    #[serde(default)]
    pub note: String,
}

/// Deletion protection of a snapshot.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Protection {
    /// If true, neither retention nor users can delete the snapshot.
    pub protected: bool,
}

/// The owner of a snapshot.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SnapshotOwner {
    /// The cluster whose admins may read and restore the snapshot; null for only the admins of the console.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub cluster: Option<ClusterId>,
}

/// Query parameters for deleting a snapshot.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct DeleteSnapshotQuery {
    /// Only remove the snapshot from the console, without deleting its files. Use this if the backup storage is
    /// permanently unavailable.
    #[serde(default)]
    #[param(value_type = Option<bool>)]
    pub forget: bool,
    /// `ca_key` accepts the loss of a removed cluster's CA key, which is deleted with its last snapshot.
    pub accept: Option<String>,
}

/// Backup status of a cluster.
#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterBackups {
    /// Cluster ID.
    pub cluster: ClusterId,
    /// Backup status.
    pub health: BackupHealth,
}

/// List snapshots
///
/// Sorted newest first. For the next page, set `after` to `{at}_{id}` of the last snapshot.
#[utoipa::path(get, path = "/api/v1/snapshots", tag = "snapshots", params(SnapshotQuery),
    responses((status = 200, body = Vec<Snapshot>)))]
pub async fn list_snapshots(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<SnapshotQuery>,
) -> Result<Json<Vec<Snapshot>>, ApiProblem> {
    let permit = caller.permit::<act::ViewSnapshots>(&state.console).await?;
    let SnapshotQuery { cluster, vault, state: state_filter, after, limit } = query;
    let after = after.map(|text| text.parse::<SnapshotCursor>()).transpose().map_err(|_| {
        Problem::field(
            "after",
            "Use the `at` and `id` of the last snapshot on the previous page, such as 1795000000000_sn-…",
        )
    })?;
    let filter = SnapshotFilter { cluster, vault, state: state_filter, after, ..SnapshotFilter::default() };
    Ok(Json(state.console.backups.snapshots(&permit, &filter, limit.unwrap_or(DEFAULT_PAGE_SIZE)).await?))
}

/// Upload a snapshot
///
/// The body is a file from `etcdctl snapshot save`, or a copy of a member's `db` file, which has no trailing checksum.
/// It can be inside a gzip, tar or zip file. The state becomes `good` only if the upload is complete and the database
/// is intact.
#[utoipa::path(post, path = "/api/v1/snapshots", tag = "snapshots", params(SnapshotUpload),
    request_body(content = [u8], content_type = "application/octet-stream"),
    responses((status = 201, body = Snapshot)))]
pub async fn upload_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<SnapshotUpload>,
    headers: HeaderMap,
    body: RawBody,
) -> Result<(StatusCode, Json<Snapshot>), ApiProblem> {
    Ok((StatusCode::CREATED, Json(store_upload(&state, &caller.0, query, &headers, body).await?)))
}

/// Get a snapshot
#[utoipa::path(get, path = "/api/v1/snapshots/{id}", tag = "snapshots", params(("id" = SnapshotId, Path)),
    responses((status = 200, body = Snapshot)))]
pub async fn get_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
) -> Result<Json<Snapshot>, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ViewSnapshots>(&caller.0, &id).await?;
    Ok(Json(state.console.backups.snapshot(&permit, &id).await?))
}

/// Get the bundle of a snapshot
///
/// Returns the manifest and member configurations stored with the snapshot. The configurations can contain secrets.
#[utoipa::path(get, path = "/api/v1/snapshots/{id}/bundle", tag = "snapshots", params(("id" = SnapshotId, Path)),
    responses((status = 200, body = SnapshotBundle)))]
pub async fn get_snapshot_bundle(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
) -> Result<Json<SnapshotBundle>, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ReadSnapshots>(&caller.0, &id).await?;
    Ok(Json(state.console.backups.snapshot_bundle(&permit, &id).await?))
}

/// Delete a snapshot
///
/// Also deletes the snapshot's related files, such as its manifest. If the backup storage is unavailable, the snapshot
/// is kept unless `forget` is set. Returns 409 if a CA key would be lost and `accept` does not name it.
#[utoipa::path(delete, path = "/api/v1/snapshots/{id}", tag = "snapshots", params(("id" = SnapshotId, Path), DeleteSnapshotQuery),
    responses((status = 204)))]
pub async fn delete_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
    Params(DeleteSnapshotQuery { forget, accept }): Params<DeleteSnapshotQuery>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ManageSnapshots>(&caller.0, &id).await?;
    if accept.as_deref().is_some_and(|name| name != CredentialLoss::CaKey.name()) {
        return Err(Problem::field("accept", "Use ca_key").into());
    }
    state.console.backups.delete_snapshot(&permit, &id, forget, accept.is_some()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Download a snapshot
///
/// Returns the file as stored. The `ETag` is the SHA-256 of the database. To resume a download, send `Range` with the
/// `ETag` in `If-Range`. Decrypt an encrypted snapshot with `age -d`, or set `decrypt`.
#[utoipa::path(get, path = "/api/v1/snapshots/{id}/file", tag = "snapshots", params(("id" = SnapshotId, Path), SnapshotDownload),
    responses((status = 200, body = [u8], content_type = "application/octet-stream", headers(("ETag" = String))),
        (status = 206, body = [u8], content_type = "application/octet-stream")))]
pub async fn download_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
    Params(query): Params<SnapshotDownload>,
    method: Method,
    headers: HeaderMap,
) -> Result<Response, ApiProblem> {
    download_response(&state, &caller.0, &id, query, &method, &headers).await
}

/// Set the deletion protection of a snapshot
///
/// Neither retention nor users can delete a protected snapshot.
#[utoipa::path(put, path = "/api/v1/snapshots/{id}/protection", tag = "snapshots", params(("id" = SnapshotId, Path)),
    request_body = Protection, responses((status = 200, body = Snapshot)))]
pub async fn protect_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
    Body(Protection { protected }): Body<Protection>,
) -> Result<Json<Snapshot>, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ManageSnapshots>(&caller.0, &id).await?;
    Ok(Json(state.console.backups.protect_snapshot(&permit, &id, protected).await?))
}

/// Release the retention hold of a snapshot
///
/// Retention holds a snapshot for 30 days if it has the last copy of a folder of keys. After the release, the next run
/// of retention can delete the snapshot.
#[utoipa::path(post, path = "/api/v1/snapshots/{id}/release", tag = "snapshots", params(("id" = SnapshotId, Path)),
    responses((status = 200, body = Snapshot)))]
pub async fn release_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
) -> Result<Json<Snapshot>, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ManageSnapshots>(&caller.0, &id).await?;
    Ok(Json(state.console.backups.release_snapshot(&permit, &id).await?))
}

/// Set the cluster of a snapshot
///
/// Requires the admin role in the console. If the snapshot is from a cluster that is not registered, the other snapshots
/// of that cluster are attached too.
#[utoipa::path(put, path = "/api/v1/snapshots/{id}/owner", tag = "snapshots", params(("id" = SnapshotId, Path)),
    request_body = SnapshotOwner, responses((status = 200, body = Snapshot)))]
pub async fn set_snapshot_owner(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
    Body(SnapshotOwner { cluster }): Body<SnapshotOwner>,
) -> Result<Json<Snapshot>, ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.set_snapshot_owner(&permit, &id, cluster.as_ref()).await?))
}

/// Verify a failed snapshot again
///
/// Reads the entire file from backup storage in the background. If the file is intact, the state becomes `good`. Poll
/// the snapshot until its state is `good` or its `problem` changes.
#[utoipa::path(post, path = "/api/v1/snapshots/{id}/check", tag = "snapshots", params(("id" = SnapshotId, Path)),
    responses((status = 202, body = Snapshot)))]
pub async fn check_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
) -> Result<(StatusCode, Json<Snapshot>), ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ManageSnapshots>(&caller.0, &id).await?;
    Ok((StatusCode::ACCEPTED, Json(state.console.backups.check_snapshot(&permit, &id).await?)))
}

/// Cancel a snapshot or upload in progress
#[utoipa::path(post, path = "/api/v1/snapshots/{id}/cancel", tag = "snapshots", params(("id" = SnapshotId, Path)),
    responses((status = 204)))]
pub async fn cancel_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::TakeSnapshots>(&caller.0, &id).await?;
    state.console.backups.cancel_snapshot(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Take a snapshot
///
/// The source is an up-to-date follower or, if there is none, the leader. Poll the snapshot until its state is `good`
/// or `failed`.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/snapshots", tag = "snapshots", params(("id" = ClusterId, Path)),
    request_body(content = TakeSnapshot, example = json!({})),
    responses((status = 202, body = Snapshot)))]
pub async fn take_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(TakeSnapshot { vault, note }): Body<TakeSnapshot>,
) -> Result<(StatusCode, Json<Snapshot>), ApiProblem> {
    let permit = state.console.auth.permit::<act::TakeSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok((StatusCode::ACCEPTED, Json(state.console.backups.take_snapshot(&permit, vault.as_ref(), &note).await?)))
}

/// Get the backup status of a cluster
///
/// Summarizes the most recent snapshots and restore drills.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/backups", tag = "snapshots", params(("id" = ClusterId, Path)),
    responses((status = 200, body = BackupHealth)))]
pub async fn get_cluster_backups(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<BackupHealth>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.backups.backup_health(&permit).await?))
}

/// List the backup status of all clusters
#[utoipa::path(get, path = "/api/v1/backups", tag = "snapshots", responses((status = 200, body = Vec<ClusterBackups>)))]
pub async fn list_backups(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<Vec<ClusterBackups>>, ApiProblem> {
    let permit = caller.permit::<act::ViewSnapshots>(&state.console).await?;
    let statuses = state.console.backups.backup_healths(&permit).await?;
    Ok(Json(statuses.into_iter().map(|(cluster, health)| ClusterBackups { cluster, health }).collect()))
}
