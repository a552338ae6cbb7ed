//! `/api/v1/prometheus/targets`: HTTP service discovery of etcd members.

use crate::api::caller::{Caller, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_rules::monitoring::discovery::{TargetGroup, target_groups};
use serde::Deserialize;
use utoipa::IntoParams;

/// Query parameters for listing scrape targets.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct TargetsQuery {
    /// Search terms, as for the list of clusters, such as `env=prod`. Default: all clusters.
    #[serde(default)]
    pub filter: String,
}

/// List Prometheus scrape targets
///
/// Returns the members of all visible clusters in the format of `http_sd_configs`.
#[utoipa::path(get, path = "/api/v1/prometheus/targets", tag = "clusters", params(TargetsQuery),
    responses((status = 200, body = Vec<TargetGroup>)))]
pub async fn list_prometheus_targets(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<TargetsQuery>,
) -> Result<Json<Vec<TargetGroup>>, ApiProblem> {
    let permit = caller.permit::<act::ViewClusters>(&state.console).await?;
    let views = state.console.clusters.filtered_fleet(&permit, &query.filter).await?;
    let clusters = &state.console.clusters;
    Ok(Json(views.iter().flat_map(|view| target_groups(view, &clusters.metrics_listeners(&view.id))).collect()))
}
