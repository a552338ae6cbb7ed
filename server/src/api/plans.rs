//! `/api/v1/plans`: creates plans without changing anything.

use crate::api::caller::{Body, Caller};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_domain::operations::plan::{PlanRequest, PlanView};

/// Create a plan
///
/// Nothing is changed. To start the operation, send the plan's `kind`, `params` and `digest` to `POST /operations`.
#[utoipa::path(post, path = "/api/v1/plans", tag = "operations",
    request_body(content = PlanRequest, example = json!({
        "kind": "adopt_cluster",
        "params": {"name": "billing", "endpoint": "http://10.0.0.11:2379"}
    })),
    responses((status = 200, body = PlanView)))]
pub async fn make_plan(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<PlanRequest>,
) -> Result<Json<PlanView>, ApiProblem> {
    let permit = state.console.operations.permit_run(&caller.0, &request.kind, &request.params).await?;
    Ok(Json(state.console.operations.plan(&permit, request).await?))
}
