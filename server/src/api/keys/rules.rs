//! `/api/v1/users/{id}/key-rules`: per-user key access rules. See `KeyRule` for their meaning.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::UserId;
use quorate_domain::auth::key_rules::KeyRule;

/// List a user's key rules
///
/// The rules define which keys the user can read and write. Without rules, the user's role applies.
#[utoipa::path(get, path = "/api/v1/users/{id}/key-rules", tag = "users", params(("id" = UserId, Path)),
    responses((status = 200, body = Vec<KeyRule>)))]
pub async fn list_key_rules(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
) -> Result<Json<Vec<KeyRule>>, ApiProblem> {
    let permit = caller.permit::<act::ManageKeys>(&state.console).await?;
    Ok(Json(state.console.keys.key_rules(&permit, &id).await?))
}

/// Replace a user's key rules
#[utoipa::path(put, path = "/api/v1/users/{id}/key-rules", tag = "users", params(("id" = UserId, Path)),
    request_body = Vec<KeyRule>, responses((status = 204)))]
pub async fn set_key_rules(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
    Body(rules): Body<Vec<KeyRule>>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageKeys>(&state.console).await?;
    state.console.keys.set_key_rules(&permit, &id, &rules).await?;
    Ok(StatusCode::NO_CONTENT)
}
