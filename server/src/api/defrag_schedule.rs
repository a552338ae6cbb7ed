//! A cluster's defragmentation schedule.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::operations::defrag_schedule::{DefragSchedule, DefragSettings};
use quorate_domain::{ClusterId, Scope};

/// Get the defragmentation schedule
///
/// Returns null if the cluster has no schedule.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/defrag-schedule", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Option<DefragSchedule>)))]
pub async fn get_defrag_schedule(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Option<DefragSchedule>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.defrag_schedule(&permit).await?))
}

/// Set the defragmentation schedule
///
/// Each run defragments only the members that reach both `min_bytes` and `min_percent`. Omitted fields keep their
/// values, or get their defaults in a new schedule.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/defrag-schedule", tag = "clusters", params(("id" = ClusterId, Path)),
    request_body = DefragSettings, responses((status = 200, body = DefragSchedule)))]
pub async fn set_defrag_schedule(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(settings): Body<DefragSettings>,
) -> Result<Json<DefragSchedule>, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunGuarded>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.set_defrag_schedule(&permit, settings).await?))
}

/// Delete the defragmentation schedule
#[utoipa::path(delete, path = "/api/v1/clusters/{id}/defrag-schedule", tag = "clusters",
    params(("id" = ClusterId, Path)), responses((status = 204, description = "Deleted")))]
pub async fn delete_defrag_schedule(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunGuarded>(&caller.0, Scope::Cluster(id)).await?;
    state.console.operations.delete_defrag_schedule(&permit).await?;
    Ok(StatusCode::NO_CONTENT)
}
