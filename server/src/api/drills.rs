//! `/api/v1/drills`: restore drills. A drill runs in the background and leaves nothing behind except its own record.

use crate::api::caller::{Body, Caller, Id, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::ClusterId;
use quorate_domain::backups::snapshots::{Drill, NewDrill};
use quorate_domain::ids::{DrillId, SnapshotId};
use serde::Deserialize;
use utoipa::IntoParams;

/// Query parameters for listing drills.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct DrillsQuery {
    /// Return only drills of this cluster's snapshots.
    pub cluster: Option<ClusterId>,
}

/// Start a restore drill
///
/// Restores the snapshot into a temporary etcd and compares the restored keys with the originals. The drill runs on the
/// console's machine or on a host. The host must be trusted and reachable, have no running operation, and have free
/// disk space of 2.5 times the database size.
#[utoipa::path(post, path = "/api/v1/snapshots/{id}/drills", tag = "snapshots", params(("id" = SnapshotId, Path)),
    request_body = NewDrill, responses((status = 202, body = Drill)))]
pub async fn start_drill(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
    Body(request): Body<NewDrill>,
) -> Result<(StatusCode, Json<Drill>), ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::TakeSnapshots>(&caller.0, &id).await?;
    Ok((StatusCode::ACCEPTED, Json(state.console.backups.start_drill(&permit, &id, &request).await?)))
}

/// List restore drills
///
/// Returns the 200 most recent drills, newest first.
#[utoipa::path(get, path = "/api/v1/drills", tag = "snapshots", params(DrillsQuery),
    responses((status = 200, body = Vec<Drill>)))]
pub async fn list_drills(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<DrillsQuery>,
) -> Result<Json<Vec<Drill>>, ApiProblem> {
    let permit = caller.permit::<act::ViewSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.drills(&permit, query.cluster.as_ref()).await?))
}

/// Get a restore drill
///
/// `ended_at` is set when the drill has ended. `problem` reports a failure.
#[utoipa::path(get, path = "/api/v1/drills/{id}", tag = "snapshots", params(("id" = DrillId, Path)),
    responses((status = 200, body = Drill)))]
pub async fn get_drill(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<DrillId>,
) -> Result<Json<Drill>, ApiProblem> {
    let permit = state.console.auth.permit_drill::<act::ViewSnapshots>(&caller.0, &id).await?;
    Ok(Json(state.console.backups.get_drill(&permit, &id).await?))
}

/// Cancel a restore drill
///
/// Stops a running or queued drill and removes its temporary data. The drill record is kept but does not affect the
/// snapshot's status.
#[utoipa::path(post, path = "/api/v1/drills/{id}/cancel", tag = "snapshots", params(("id" = DrillId, Path)),
    responses((status = 204)))]
pub async fn cancel_drill(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<DrillId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit_drill::<act::TakeSnapshots>(&caller.0, &id).await?;
    state.console.backups.cancel_drill(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}
