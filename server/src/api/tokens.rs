//! `/api/v1/tokens`: API tokens. A token's secret appears only in the response that creates it.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::TokenId;
use quorate_domain::auth::tokens::{CreateToken, TokenSummary};
use secrecy::ExposeSecret;
use serde::Serialize;
use utoipa::ToSchema;

/// A newly created API token.
#[derive(Serialize, ToSchema)]
pub struct NewToken {
    /// Token metadata.
    pub summary: TokenSummary,
    /// The secret to send as `Authorization: Bearer …`. Returned only once.
    pub token: String,
}

/// List API tokens
///
/// Returns your own tokens, or all tokens if you are an admin. Expired tokens are listed until they are revoked.
#[utoipa::path(get, path = "/api/v1/tokens", tag = "tokens", responses((status = 200, body = Vec<TokenSummary>)))]
pub async fn list_tokens(State(state): State<AppState>, caller: Caller) -> Result<Json<Vec<TokenSummary>>, ApiProblem> {
    let permit = caller.permit::<act::ManageOwnTokens>(&state.console).await?;
    Ok(Json(state.console.auth.tokens(&permit).await?))
}

/// Create an API token
///
/// The token belongs to the owner of the calling token. Admins can also create tokens for service accounts.
#[utoipa::path(post, path = "/api/v1/tokens", tag = "tokens",
    request_body(content = CreateToken, example = json!({"name": "ci", "role": "operator", "expires": {"days": 30}})),
    responses((status = 201, body = NewToken)))]
pub async fn create_token(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<CreateToken>,
) -> Result<(StatusCode, Json<NewToken>), ApiProblem> {
    let permit = caller.permit::<act::ManageOwnTokens>(&state.console).await?;
    let (summary, token) = state.console.auth.create_token(&permit, request).await?;
    Ok((StatusCode::CREATED, Json(NewToken { summary, token: token.expose_secret().to_owned() })))
}

/// Revoke an API token
#[utoipa::path(delete, path = "/api/v1/tokens/{id}", tag = "tokens", params(("id" = TokenId, Path)),
    responses((status = 204)))]
pub async fn revoke_token(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<TokenId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageOwnTokens>(&state.console).await?;
    state.console.auth.revoke_token(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Confirm a suspended API token
///
/// A restore from a console backup suspends all tokens, because the backup lacks later revocations.
#[utoipa::path(post, path = "/api/v1/tokens/{id}/confirm", tag = "tokens", params(("id" = TokenId, Path)),
    responses((status = 204)))]
pub async fn confirm_token(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<TokenId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.confirm_token(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}
