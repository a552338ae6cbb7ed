//! `/api/v1/snapshots`, and those of a cluster. A file is streamed, out with its length and a tag, and in to its end or not at all.

use crate::{
    api::{
        caller::{Body, Caller, Id, Params},
        problem::ApiProblem,
    },
    state::AppState,
    transfers::snapshots::{SnapshotUpload, downloaded, uploaded},
};
use axum::{Json, body::Body as RawBody, extract::State, response::Response};
use http::{HeaderMap, Method, StatusCode};
use quorate_core::{SnapshotFilter, permit::act};
use quorate_domain::{
    ClusterId, Problem, Scope, SnapshotId, VaultId,
    snapshots::{BackupHealth, Bundle, Snapshot, SnapshotCursor, SnapshotState},
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// How many a page has where nobody says.
const LIMIT: u32 = 50;

/// Which snapshots; all without anything.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SnapshotQuery {
    /// Of this cluster.
    pub cluster: Option<ClusterId>,
    /// In this vault.
    pub vault: Option<VaultId>,
    /// In this state.
    pub state: Option<SnapshotState>,
    /// After a snapshot, in the order of the list: the `at` and the `id` of the last one of a page, with an underscore between. It may
    /// be gone by then.
    pub after: Option<String>,
    /// At most so many, 200 at the most.
    pub limit: Option<u32>,
}

/// Where a snapshot goes.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TakeSnapshot {
    /// The vault; the oldest one without it.
    #[serde(default)]
    pub vault: Option<VaultId>,
}

/// Whether retention and everybody leaves a snapshot alone.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Protection {
    /// Whether it does.
    pub protected: bool,
}

/// What becomes of a snapshot's bytes.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Deletion {
    /// Only the console forgets it: its vault is gone for good. What may lie there stays.
    #[serde(default)]
    #[param(value_type = Option<bool>)]
    pub forget: bool,
}

/// How the backups of a cluster stand.
#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterBackups {
    /// The cluster.
    pub cluster: ClusterId,
    /// How they stand.
    pub health: BackupHealth,
}

/// Snapshots, newest first. The next page is asked for with `{at}_{id}` of the last one as `after`.
#[utoipa::path(get, path = "/api/v1/snapshots", tag = "snapshots", params(SnapshotQuery),
    responses((status = 200, body = Vec<Snapshot>)))]
pub async fn list_snapshots(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<SnapshotQuery>,
) -> Result<Json<Vec<Snapshot>>, ApiProblem> {
    let permit = caller.permit::<act::ViewSnapshots>(&state.console).await?;
    let SnapshotQuery { cluster, vault, state: wanted, after, limit } = query;
    let after = after.map(|text| text.parse::<SnapshotCursor>()).transpose().map_err(|_| {
        Problem::field("after", "Give the `at` and the `id` of a page's last snapshot, as 1795000000000_sn-…")
    })?;
    let filter = SnapshotFilter { cluster, vault, state: wanted, after, ..SnapshotFilter::default() };
    Ok(Json(state.console.backups.snapshots(&permit, &filter, limit.unwrap_or(LIMIT)).await?))
}

/// Takes a snapshot in. The body is the database as `etcdctl snapshot save` writes it, or a member's copied `db` without etcd's digest
/// at its end; it is good only when all of it came and is whole. It can be inside a gzip, tar or zip file.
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
    Ok((StatusCode::CREATED, Json(uploaded(&state, &caller.0, query, &headers, body).await?)))
}

/// One snapshot.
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

/// What lies beside a snapshot in its vault: its manifest, and the members' configurations, which may hold secrets.
#[utoipa::path(get, path = "/api/v1/snapshots/{id}/bundle", tag = "snapshots", params(("id" = SnapshotId, Path)),
    responses((status = 200, body = Bundle)))]
pub async fn get_snapshot_bundle(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
) -> Result<Json<Bundle>, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ReadSnapshots>(&caller.0, &id).await?;
    Ok(Json(state.console.backups.snapshot_bundle(&permit, &id).await?))
}

/// Deletes a snapshot with everything that lies beside it. One whose vault is not there stays, unless it is to be forgotten.
#[utoipa::path(delete, path = "/api/v1/snapshots/{id}", tag = "snapshots", params(("id" = SnapshotId, Path), Deletion),
    responses((status = 204)))]
pub async fn delete_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
    Params(Deletion { forget }): Params<Deletion>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ManageSnapshots>(&caller.0, &id).await?;
    state.console.backups.delete_snapshot(&permit, &id, forget).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The file, as it lies in the vault. `ETag` is the database's SHA-256, and with it as `If-Range` a download that broke off goes on by
/// `Range`. An encrypted one is decrypted by `age -d`.
#[utoipa::path(get, path = "/api/v1/snapshots/{id}/file", tag = "snapshots", params(("id" = SnapshotId, Path)),
    responses((status = 200, body = [u8], content_type = "application/octet-stream", headers(("ETag" = String))),
        (status = 206, body = [u8], content_type = "application/octet-stream")))]
pub async fn download_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
    method: Method,
    headers: HeaderMap,
) -> Result<Response, ApiProblem> {
    downloaded(&state, &caller.0, &id, &method, &headers).await
}

/// Says whether retention and everybody leaves it alone.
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

/// Begins to read a failed one from its vault again, to its end; if it is whole it is good from then on. Ask for it again until its
/// problem is another one or it is good.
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

/// Ends one that is being taken, or brought.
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

/// Begins a snapshot of a cluster, from a follower that is caught up, or else the leader. Ask for it again until it is good or failed.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/snapshots", tag = "snapshots", params(("id" = ClusterId, Path)),
    request_body = TakeSnapshot, responses((status = 202, body = Snapshot)))]
pub async fn take_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(TakeSnapshot { vault }): Body<TakeSnapshot>,
) -> Result<(StatusCode, Json<Snapshot>), ApiProblem> {
    let permit = state.console.auth.permit::<act::TakeSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok((StatusCode::ACCEPTED, Json(state.console.backups.take_snapshot(&permit, vault.as_ref()).await?)))
}

/// How the newest snapshots and drills of a cluster stand.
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

/// The same of all clusters.
#[utoipa::path(get, path = "/api/v1/backups", tag = "snapshots", responses((status = 200, body = Vec<ClusterBackups>)))]
pub async fn list_backups(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<Vec<ClusterBackups>>, ApiProblem> {
    let permit = caller.permit::<act::ViewSnapshots>(&state.console).await?;
    let all = state.console.backups.backup_healths(&permit).await?;
    Ok(Json(all.into_iter().map(|(cluster, health)| ClusterBackups { cluster, health }).collect()))
}
