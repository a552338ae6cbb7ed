//! `/api/v1/console/backups`: backups of the console's own database. `quorate restore` restores them.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::backups::console_backup::{
    ConsoleBackup, ConsoleBackups, ConsoleRestore, ConsoleSchedule, NewConsoleSchedule,
};
use quorate_domain::{ClusterId, Scope, VaultId};
use serde::Deserialize;
use utoipa::ToSchema;

/// Destination of a console backup.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewConsoleBackup {
    /// Backup storage. Default: the storage of the schedule, or else the default storage, or else the oldest.
    pub vault: Option<VaultId>,
}

/// List console backups
///
/// Returns the backup schedule, the backup status and the most recent backups.
#[utoipa::path(get, path = "/api/v1/console/backups", tag = "console", responses((status = 200, body = ConsoleBackups)))]
pub async fn get_console_backups(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<ConsoleBackups>, ApiProblem> {
    let permit = caller.permit::<act::ViewSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.console_backups(&permit).await?))
}

/// Back up the console
///
/// Responds when the backup of the console's database has ended. Check `state` for the result.
#[utoipa::path(post, path = "/api/v1/console/backups", tag = "console", request_body = NewConsoleBackup,
    responses((status = 201, body = ConsoleBackup)))]
pub async fn back_up_console(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<NewConsoleBackup>,
) -> Result<(StatusCode, Json<ConsoleBackup>), ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    Ok((StatusCode::CREATED, Json(state.console.backups.back_up_console(&permit, request.vault.as_ref()).await?)))
}

/// Set the console backup schedule
///
/// An enabled schedule also takes a backup now, and after each change that could not be recreated.
#[utoipa::path(put, path = "/api/v1/console/backups/schedule", tag = "console", request_body = NewConsoleSchedule,
    responses((status = 200, body = ConsoleSchedule)))]
pub async fn set_console_schedule(
    State(state): State<AppState>,
    caller: Caller,
    Body(schedule): Body<NewConsoleSchedule>,
) -> Result<Json<ConsoleSchedule>, ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.set_console_schedule(&permit, schedule).await?))
}

/// Enable console backups
///
/// Fixes the finding `console_unprotected`: schedules backups to storage outside the data directory, and takes one now.
#[utoipa::path(post, path = "/api/v1/console/backups/enable", tag = "console", responses((status = 200, body = ConsoleSchedule)))]
pub async fn enable_console_backups(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<ConsoleSchedule>, ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.protect_console(&permit, None).await?))
}

/// Download the recovery sheet
///
/// Lists the keys to keep, the storage locations and the commands that restore the console. It contains no secret.
#[utoipa::path(get, path = "/api/v1/console/recovery-sheet", tag = "console",
    responses((status = 200, body = String, content_type = "text/plain")))]
pub async fn get_recovery_sheet(State(state): State<AppState>, caller: Caller) -> Result<String, ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    Ok(state.console.backups.recovery_sheet(&permit).await?)
}

/// Accept a cluster's changes since the console backup
///
/// Resolves the finding `console_behind`. Scheduled jobs resume, and members that have left are removed from the inventory.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/accept-changes", tag = "console", params(("id" = ClusterId, Path)),
    responses((status = 204)))]
pub async fn accept_cluster_changes(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    state.console.backups.accept_changes(&permit).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Confirm a copy of the master key
///
/// Ends the finding `backup_key_unsaved` for the master key. Returns 409 while a generated age identity is not saved.
#[utoipa::path(post, path = "/api/v1/console/confirm-master-key", tag = "console", responses((status = 204)))]
pub async fn confirm_master_key_saved(State(state): State<AppState>, caller: Caller) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.confirm_master_key_saved(&permit).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Confirm that the old console is gone
///
/// A restored console locks and reboots no host before this call, because it cannot see the old console's locks.
#[utoipa::path(post, path = "/api/v1/console/confirm-restore", tag = "console", responses((status = 200, body = ConsoleRestore)))]
pub async fn confirm_console_restore(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<ConsoleRestore>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    Ok(Json(state.console.backups.confirm_restore(&permit).await?))
}
