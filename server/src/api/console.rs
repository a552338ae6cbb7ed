//! `/api/v1/console/backups`: backups of the console's own database. `quorate restore` restores them.

use crate::api::caller::{Body, Caller};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::VaultId;
use quorate_domain::backups::console_backup::{ConsoleBackup, ConsoleBackups, ConsoleSchedule, NewConsoleSchedule};
use serde::Deserialize;
use utoipa::ToSchema;

/// Destination of a console backup.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewConsoleBackup {
    /// Backup storage. Default: the storage of the schedule or, if there is none, the oldest storage.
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
