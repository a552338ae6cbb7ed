//! `/api/v1/sessions` and `/api/v1/users/{id}/sessions`: browser sessions. No response contains a value that works as a
//! cookie.

use crate::api::caller::{Caller, Id, Ids};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::auth::users::SessionSummary;
use quorate_domain::{SessionId, UserId};

/// List all sessions
///
/// Sorted by last use, most recent first.
#[utoipa::path(get, path = "/api/v1/sessions", tag = "users", responses((status = 200, body = Vec<SessionSummary>)))]
pub async fn list_sessions(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<Vec<SessionSummary>>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.sessions(&permit, None, None).await?))
}

/// List a user's sessions
#[utoipa::path(get, path = "/api/v1/users/{id}/sessions", tag = "users", params(("id" = UserId, Path)),
    responses((status = 200, body = Vec<SessionSummary>)))]
pub async fn list_user_sessions(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
) -> Result<Json<Vec<SessionSummary>>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.sessions(&permit, Some(&id), None).await?))
}

/// End all sessions of a user
#[utoipa::path(delete, path = "/api/v1/users/{id}/sessions", tag = "users", params(("id" = UserId, Path)),
    responses((status = 204)))]
pub async fn end_user_sessions(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.end_sessions(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// End a session
#[utoipa::path(delete, path = "/api/v1/users/{id}/sessions/{session}", tag = "users",
    params(("id" = UserId, Path), ("session" = SessionId, Path)), responses((status = 204)))]
pub async fn end_session(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, session): Ids<UserId, SessionId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.end_session(&permit, &id, &session).await?;
    Ok(StatusCode::NO_CONTENT)
}
