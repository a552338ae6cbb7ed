//! Continuous backup, point-in-time snapshots and recorded changes of a cluster.

use crate::api::caller::{Body, Caller, Id, Ids, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::backups::continuous::{
    ChangeRange, ChangeSummary, ContinuousBackup, ContinuousBackupSettings, MinuteActivity, PointInTimeRequest,
    RecordedChange, UnattachedLog,
};
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::ids::TimelineId;
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, Scope, Timestamp, VaultId};
use serde::Deserialize;
use utoipa::IntoParams;

/// An optional time range.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ActivityQuery {
    /// Start time.
    pub from_time: Option<Timestamp>,
    /// End time.
    pub to_time: Option<Timestamp>,
}

/// The key whose values are requested.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ChangedKeyQuery {
    /// The key to read before and after the range of revisions.
    pub key: Key,
    /// Reveal a masked value. This is recorded in the audit log.
    pub reveal: Option<bool>,
}

/// Get the status of continuous backup
///
/// Includes the lag and the restorable windows.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/continuous-backup", tag = "snapshots",
    params(("id" = ClusterId, Path)), responses((status = 200, body = ContinuousBackup)))]
pub async fn get_continuous_backup(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<ContinuousBackup>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.backups.continuous_backup(&permit).await?))
}

/// Configure continuous backup
///
/// Point-in-time restore becomes available when the first base snapshot is complete.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/continuous-backup", tag = "snapshots",
    params(("id" = ClusterId, Path)), request_body = ContinuousBackupSettings,
    responses((status = 200, body = ContinuousBackup)))]
pub async fn set_continuous_backup(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(settings): Body<ContinuousBackupSettings>,
) -> Result<Json<ContinuousBackup>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.backups.set_continuous_backup(&permit, settings).await?))
}

/// List recorded puts and deletes per minute
///
/// Returns the last 10,080 minutes that have changes, oldest first.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/continuous-backup/activity", tag = "snapshots",
    params(("id" = ClusterId, Path), ActivityQuery), responses((status = 200, body = Vec<MinuteActivity>)))]
pub async fn list_recorded_activity(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<ActivityQuery>,
) -> Result<Json<Vec<MinuteActivity>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.backups.recorded_activity(&permit, query.from_time, query.to_time).await?))
}

/// Build a snapshot of a revision or time
///
/// The source is the continuous backup, or the history inside a snapshot. If the request times out, the build
/// continues, and the snapshot appears in the list of snapshots.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/point-in-time", tag = "snapshots",
    params(("id" = ClusterId, Path)), request_body = PointInTimeRequest, responses((status = 201, body = Snapshot)))]
pub async fn build_point_in_time_snapshot(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(request): Body<PointInTimeRequest>,
) -> Result<(StatusCode, Json<Snapshot>), ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok((StatusCode::CREATED, Json(state.console.backups.build_point_in_time(&permit, request).await?)))
}

/// List the prefixes and keys that a range of revisions changed
#[utoipa::path(get, path = "/api/v1/clusters/{id}/changes", tag = "snapshots",
    params(("id" = ClusterId, Path), ChangeRange), responses((status = 200, body = ChangeSummary)))]
pub async fn list_recorded_changes(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(range): Params<ChangeRange>,
) -> Result<Json<ChangeSummary>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ReadSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.backups.change_summary(&permit, &range).await?))
}

/// Get a key before and after a range of revisions
///
/// `prefix` is ignored.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/changes/value", tag = "snapshots",
    params(("id" = ClusterId, Path), ChangeRange, ChangedKeyQuery), responses((status = 200, body = RecordedChange)))]
pub async fn get_recorded_change(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(range): Params<ChangeRange>,
    Params(query): Params<ChangedKeyQuery>,
) -> Result<Json<RecordedChange>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ReadSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    let reveal = query.reveal.unwrap_or_default();
    Ok(Json(state.console.keys.recorded_change(&permit, &range, &query.key, reveal).await?))
}

/// List unattached logs
///
/// These are the logs of removed clusters, and the logs that a scan of backup storage has discovered. Oldest first.
#[utoipa::path(get, path = "/api/v1/unattached-logs", tag = "snapshots",
    responses((status = 200, body = Vec<UnattachedLog>)))]
pub async fn list_unattached_logs(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<Vec<UnattachedLog>>, ApiProblem> {
    let permit = caller.permit::<act::ViewSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.unattached_logs(&permit).await?))
}

/// Delete an unattached log
///
/// Also deletes the older base snapshots of a removed cluster. Its newest one stays.
#[utoipa::path(delete, path = "/api/v1/vaults/{id}/unattached-logs/{log}", tag = "snapshots",
    params(("id" = VaultId, Path), ("log" = TimelineId, Path, description = "The log's `id`.")),
    responses((status = 204)))]
pub async fn delete_unattached_log(
    State(state): State<AppState>,
    caller: Caller,
    Ids(vault, log): Ids<VaultId, TimelineId>,
) -> Result<StatusCode, ApiProblem> {
    let scope = state.console.backups.unattached_log_scope(&caller.0, &vault, &log).await?;
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, scope).await?;
    state.console.backups.delete_unattached_log(&permit, &vault, &log).await?;
    Ok(StatusCode::NO_CONTENT)
}
