//! `/api/v1/single-sign-on`: OpenID Connect settings. The client secret is write-only.

use crate::api::caller::{Body, Caller};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::auth::oidc::{Oidc, OidcSettings, OidcTestResult};
use secrecy::SecretString;
use serde::Deserialize;
use utoipa::ToSchema;

/// Single sign-on settings and client secret.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = GivenOidc)]
pub struct OidcSettingsRequest {
    /// The settings.
    pub settings: OidcSettings,
    /// The client secret. Omit it to keep the stored secret (same issuer only). An empty string deletes it.
    #[schema(value_type = Option<String>, format = Password)]
    pub client_secret: Option<SecretString>,
}

/// Get single sign-on settings
#[utoipa::path(get, path = "/api/v1/single-sign-on", tag = "users", responses((status = 200, body = Oidc)))]
pub async fn get_single_sign_on(State(state): State<AppState>, caller: Caller) -> Result<Json<Oidc>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.oidc(&permit).await?))
}

/// Update single sign-on settings
///
/// Requires a token with the `destructive` scope, because control of the identity provider allows logging in as any
/// user.
#[utoipa::path(put, path = "/api/v1/single-sign-on", tag = "users", request_body = OidcSettingsRequest,
    responses((status = 204)))]
pub async fn set_single_sign_on(
    State(state): State<AppState>,
    caller: Caller,
    Body(OidcSettingsRequest { settings, client_secret }): Body<OidcSettingsRequest>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.set_oidc(&permit, settings, client_secret).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Test single sign-on settings
///
/// Checks the settings against the identity provider. Nothing is changed.
#[utoipa::path(post, path = "/api/v1/single-sign-on/try", tag = "users", request_body = OidcSettingsRequest,
    responses((status = 200, body = OidcTestResult)))]
pub async fn try_single_sign_on(
    State(state): State<AppState>,
    caller: Caller,
    Body(OidcSettingsRequest { settings, client_secret }): Body<OidcSettingsRequest>,
) -> Result<Json<OidcTestResult>, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    Ok(Json(state.console.auth.test_oidc(&permit, settings, client_secret).await?))
}
