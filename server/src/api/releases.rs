//! `/api/v1/releases`: the installable etcd releases.

use crate::api::caller::{Caller, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_domain::etcd::version::VersionOffer;
use serde::Deserialize;
use utoipa::IntoParams;

/// Query parameters for listing etcd releases.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ReleaseQuery {
    /// Base URL for downloads. Default: the console's configured URL.
    #[serde(default)]
    pub download_url: String,
}

/// List etcd releases
///
/// Returns the installable versions, their known issues, and whether the download source has them.
#[utoipa::path(get, path = "/api/v1/releases", tag = "clusters", params(ReleaseQuery),
    responses((status = 200, body = Vec<VersionOffer>)))]
pub async fn list_releases(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<ReleaseQuery>,
) -> Result<Json<Vec<VersionOffer>>, ApiProblem> {
    let permit = caller.permit::<act::RunDangerous>(&state.console).await?;
    Ok(Json(state.console.hosts.offered_versions(&permit, &query.download_url, None).await?))
}
