//! A cluster's snapshot schedules, retention and default storage.

use crate::api::caller::{Body, Caller, Id, Ids, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::backups::snapshots::{BackupSettings, NewSchedule, NextRun, Schedule};
use quorate_domain::{ClusterId, ScheduleId, Scope};
use serde::Deserialize;
use utoipa::IntoParams;

/// A cron expression to preview.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct CronPreviewQuery {
    /// Cron expression (minute, hour, day of month, month, day of week), such as `0 */6 * * *`.
    pub cron: String,
    /// Time zone of the expression, such as `Europe/Berlin` or `UTC`.
    pub time_zone: String,
}

/// Preview the next runs of a cron expression
///
/// No schedule is created.
#[utoipa::path(get, path = "/api/v1/schedules/runs", tag = "snapshots", params(CronPreviewQuery),
    responses((status = 200, body = Vec<NextRun>)))]
pub async fn list_schedule_runs(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<CronPreviewQuery>,
) -> Result<Json<Vec<NextRun>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewSnapshots>(&caller.0, Scope::Global).await?;
    Ok(Json(state.console.backups.schedule_runs(&permit, &query.cron, &query.time_zone)?))
}

/// List snapshot schedules
///
/// Sorted oldest first.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/schedules", tag = "snapshots", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<Schedule>)))]
pub async fn list_schedules(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<Schedule>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.backups.schedules(&permit).await?))
}

/// Create a snapshot schedule
#[utoipa::path(post, path = "/api/v1/clusters/{id}/schedules", tag = "snapshots", params(("id" = ClusterId, Path)),
    request_body(content = NewSchedule, example = json!({
        "vault": "v-k7m2qx9d4hw3ta6e",
        "cron": "0 3 * * *",
        "time_zone": "UTC",
        "retention": {"daily": 14},
        "enabled": true
    })),
    responses((status = 201, body = Schedule)))]
pub async fn create_schedule(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(request): Body<NewSchedule>,
) -> Result<(StatusCode, Json<Schedule>), ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok((StatusCode::CREATED, Json(state.console.backups.create_schedule(&permit, request).await?)))
}

/// Update a snapshot schedule
///
/// The next run is recalculated.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/schedules/{schedule}", tag = "snapshots",
    params(("id" = ClusterId, Path), ("schedule" = ScheduleId, Path)), request_body = NewSchedule,
    responses((status = 200, body = Schedule)))]
pub async fn edit_schedule(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, schedule): Ids<ClusterId, ScheduleId>,
    Body(request): Body<NewSchedule>,
) -> Result<Json<Schedule>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.backups.edit_schedule(&permit, &schedule, request).await?))
}

/// Delete a snapshot schedule
///
/// Its snapshots are kept.
#[utoipa::path(delete, path = "/api/v1/clusters/{id}/schedules/{schedule}", tag = "snapshots",
    params(("id" = ClusterId, Path), ("schedule" = ScheduleId, Path)), responses((status = 204)))]
pub async fn delete_schedule(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, schedule): Ids<ClusterId, ScheduleId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    state.console.backups.delete_schedule(&permit, &schedule).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get a cluster's backup settings
#[utoipa::path(get, path = "/api/v1/clusters/{id}/backup-settings", tag = "snapshots", params(("id" = ClusterId, Path)),
    responses((status = 200, body = BackupSettings)))]
pub async fn get_backup_settings(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<BackupSettings>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.backups.backup_settings(&permit).await?))
}

/// Set a cluster's backup settings
#[utoipa::path(put, path = "/api/v1/clusters/{id}/backup-settings", tag = "snapshots", params(("id" = ClusterId, Path)),
    request_body = BackupSettings, responses((status = 200, body = BackupSettings)))]
pub async fn set_backup_settings(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(settings): Body<BackupSettings>,
) -> Result<Json<BackupSettings>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    state.console.backups.set_backup_settings(&permit, &settings).await?;
    Ok(Json(settings))
}

/// Take over discovered snapshots
///
/// Retention can then delete those that a schedule took. Make sure that no other console needs them.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/snapshots/take-over", tag = "snapshots", params(("id" = ClusterId, Path)),
    responses((status = 204)))]
pub async fn take_over_snapshots(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    state.console.backups.take_over_snapshots(&permit).await?;
    Ok(StatusCode::NO_CONTENT)
}
