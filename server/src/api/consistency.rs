//! API handler that checks whether the members of a cluster have the same data.

use crate::api::caller::{Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_domain::clusters::consistency::ConsistencyReport;
use quorate_domain::{ClusterId, Scope};

/// Check the consistency of a cluster
///
/// Compares the key-value hashes of all voting members at one revision. Changes nothing. Every member reads its whole
/// database.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/consistency-check", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = ConsistencyReport)))]
pub async fn check_cluster_consistency(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<ConsistencyReport>, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunGuarded>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.consistency_check(&permit).await?))
}
