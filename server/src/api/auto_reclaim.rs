//! The setting that lets the console reclaim a cluster's space by itself.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_domain::unattended::{AutoReclaim, AutoReclaimSetting};
use quorate_domain::{ClusterId, Scope};

/// Get the state of automatic space reclamation
#[utoipa::path(get, path = "/api/v1/clusters/{id}/auto-reclaim", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = AutoReclaim)))]
pub async fn get_auto_reclaim(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<AutoReclaim>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.auto_reclaim(&permit).await?))
}

/// Switch automatic space reclamation on or off
///
/// While it is on, a NOSPACE alarm starts `reclaim_space`, at most once in 24 hours. If defragmentation is not enough,
/// the operation takes a snapshot and then deletes the history.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/auto-reclaim", tag = "clusters", params(("id" = ClusterId, Path)),
    request_body = AutoReclaimSetting, responses((status = 200, body = AutoReclaim)))]
pub async fn set_auto_reclaim(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(setting): Body<AutoReclaimSetting>,
) -> Result<Json<AutoReclaim>, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.set_auto_reclaim(&permit, setting.enabled).await?))
}
