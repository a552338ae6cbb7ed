//! `/api/v1/serving`: the console's public URL and TLS certificate.

use crate::api::caller::Caller;
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_domain::auth::serving::ServingInfo;

/// Get the console's URL and TLS certificate
#[utoipa::path(get, path = "/api/v1/serving", tag = "console", responses((status = 200, body = ServingInfo)))]
pub async fn get_serving(State(state): State<AppState>, caller: Caller) -> Result<Json<ServingInfo>, ApiProblem> {
    let permit = caller.permit::<act::ViewClusters>(&state.console).await?;
    Ok(Json(state.console.auth.serving(&permit)))
}
