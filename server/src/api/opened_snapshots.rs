//! `/api/v1/opened-snapshots`: snapshots that are opened for browsing.
//!
//! Their keys are read through `/clusters/{id}/keys…`. Those routes accept an opened snapshot's ID as the cluster ID
//! and refuse all writes to it.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::backups::snapshots::{ExtractKeysRequest, OpenedSnapshot};
use quorate_domain::ids::SnapshotId;
use quorate_domain::keys::KeyFile;
use quorate_domain::{ClusterId, Scope};

/// Open a snapshot for browsing
///
/// Poll the opened snapshot until its `phase` is `open`. Then use its `id` as the cluster ID to read keys with
/// `/clusters/{id}/keys` and compare them with `/clusters/{id}/keys/compare`. The snapshot is closed ten minutes after
/// the last request for it.
#[utoipa::path(post, path = "/api/v1/snapshots/{id}/open", tag = "snapshots", params(("id" = SnapshotId, Path)),
    responses((status = 202, body = OpenedSnapshot)))]
pub async fn open_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
) -> Result<(StatusCode, Json<OpenedSnapshot>), ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ReadSnapshots>(&caller.0, &id).await?;
    Ok((StatusCode::ACCEPTED, Json(state.console.keys.open_snapshot(&permit, &id).await?)))
}

/// List opened snapshots
///
/// Includes snapshots that are still being opened.
#[utoipa::path(get, path = "/api/v1/opened-snapshots", tag = "snapshots",
    responses((status = 200, body = Vec<OpenedSnapshot>)))]
pub async fn list_opened_snapshots(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<Vec<OpenedSnapshot>>, ApiProblem> {
    let permit = caller.permit::<act::ReadSnapshots>(&state.console).await?;
    Ok(Json(state.console.keys.opened_snapshots(&permit).await?))
}

/// Get the status of an opened snapshot
///
/// The request resets the idle timeout.
#[utoipa::path(get, path = "/api/v1/opened-snapshots/{id}", tag = "snapshots", params(("id" = ClusterId, Path)),
    responses((status = 200, body = OpenedSnapshot)))]
pub async fn get_opened_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<OpenedSnapshot>, ApiProblem> {
    let permit = state.console.auth.permit_opened_snapshot::<act::ReadSnapshots>(&caller.0, &id).await?;
    Ok(Json(state.console.keys.opened_snapshot(&permit, &id).await?))
}

/// Close an opened snapshot
#[utoipa::path(delete, path = "/api/v1/opened-snapshots/{id}", tag = "snapshots", params(("id" = ClusterId, Path)),
    responses((status = 204)))]
pub async fn close_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit_opened_snapshot::<act::ReadSnapshots>(&caller.0, &id).await?;
    state.console.keys.close_snapshot(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Save keys from an opened snapshot to a key file
///
/// Saves one key, or all keys under a prefix, as a key file of a cluster. Preview the file there and import it with an
/// `import_keys` operation.
#[utoipa::path(post, path = "/api/v1/opened-snapshots/{id}/key-files", tag = "snapshots",
    params(("id" = ClusterId, Path)), request_body = ExtractKeysRequest, responses((status = 201, body = KeyFile)))]
pub async fn take_keys_of_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(request): Body<ExtractKeysRequest>,
) -> Result<(StatusCode, Json<KeyFile>), ApiProblem> {
    // Check the snapshot permission explicitly. The key permit below treats `id` as an opened snapshot only while that
    // snapshot is open.
    state.console.auth.permit_opened_snapshot::<act::ReadSnapshots>(&caller.0, &id).await?;
    let from =
        state.console.auth.permit::<act::ReadValues>(&caller.0, Scope::Keys(id, request.prefix.0.clone())).await?;
    let to = state.console.auth.permit::<act::WriteKeys>(&caller.0, Scope::Cluster(request.cluster.clone())).await?;
    Ok((StatusCode::CREATED, Json(state.console.keys.keys_from_snapshot(&from, &to, &request).await?)))
}
