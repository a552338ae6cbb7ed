//! `/api/v1/plans`: creates plans without changing anything.

use crate::api::caller::{Body, Caller};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_domain::keys::PlanDifferences;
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

/// Get the differences of a copy or an import
///
/// Send the `kind` and `params` of a `copy_keys` or `import_keys` plan. The response has the differences of the values
/// that you may read, and the keys that only the target has. Nothing is changed or stored.
#[utoipa::path(post, path = "/api/v1/plans/differences", tag = "operations",
    request_body = PlanRequest, responses((status = 200, body = PlanDifferences)))]
pub async fn get_plan_differences(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<PlanRequest>,
) -> Result<Json<PlanDifferences>, ApiProblem> {
    let permit = state.console.operations.permit_run(&caller.0, &request.kind, &request.params).await?;
    Ok(Json(state.console.operations.plan_differences(&permit, request).await?))
}
