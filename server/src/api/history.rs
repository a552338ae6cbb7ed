//! Metric history.

use crate::api::caller::{Caller, Id, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_domain::monitoring::history::{MetricHistory, MetricRange};
use quorate_domain::{ClusterId, Scope};
use serde::Deserialize;
use utoipa::IntoParams;

/// Query parameters for reading metric history.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct MetricRangeQuery {
    /// Time range that ends now. The default is `1h`.
    #[serde(default)]
    #[param(inline)]
    pub range: MetricRange,
}

/// Get the metric history of a cluster
///
/// Returns one series per member and metric, and the elections and operations in the range.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/metrics", tag = "clusters", params(("id" = ClusterId, Path), MetricRangeQuery),
    responses((status = 200, body = MetricHistory)))]
pub async fn get_cluster_metrics(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<MetricRangeQuery>,
) -> Result<Json<MetricHistory>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.history.metrics(&permit, query.range).await?))
}
