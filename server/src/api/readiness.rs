//! A cluster's readiness list.

use crate::api::caller::{Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_domain::monitoring::readiness::Readiness;
use quorate_domain::{ClusterId, Scope};

/// Get a cluster's readiness for production
///
/// Returns the steps in the order in which to take them, without contacting a host or a member. To mark a step as not
/// needed, add its code to `not_needed` in the cluster's finding settings.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/readiness", tag = "monitoring", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Readiness)))]
pub async fn get_readiness(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Readiness>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.monitoring.readiness(&permit).await?))
}
