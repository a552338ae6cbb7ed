//! `/api/v1/single-sign-on`: login through an OpenID Connect provider. The client's secret goes in and never comes out.

use crate::{
    api::{
        caller::{Body, Caller},
        problem::ApiProblem,
    },
    state::AppState,
};
use axum::{Json, extract::State};
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::oidc::{Oidc, OidcSettings, OidcTried};
use secrecy::SecretString;
use serde::Deserialize;
use utoipa::ToSchema;

/// Settings with the secret. No `Debug`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GivenOidc {
    /// The settings, whole.
    pub settings: OidcSettings,
    /// The client's secret; stays as it is without it (for the same issuer only), and is forgotten if empty.
    #[schema(value_type = Option<String>, format = Password)]
    pub client_secret: Option<SecretString>,
}

/// The settings of single sign-on.
#[utoipa::path(get, path = "/api/v1/single-sign-on", tag = "users", responses((status = 200, body = Oidc)))]
pub async fn get_single_sign_on(State(state): State<AppState>, caller: Caller) -> Result<Json<Oidc>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.oidc(&permit).await?))
}

/// Changes them. It takes a token with the scope `destructive`: whoever says which provider counts could be anybody.
#[utoipa::path(put, path = "/api/v1/single-sign-on", tag = "users", request_body = GivenOidc,
    responses((status = 204)))]
pub async fn set_single_sign_on(
    State(state): State<AppState>,
    caller: Caller,
    Body(GivenOidc { settings, client_secret }): Body<GivenOidc>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.set_oidc(&permit, settings, client_secret).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Asks a provider whether a login with these settings could work; changes nothing.
#[utoipa::path(post, path = "/api/v1/single-sign-on/try", tag = "users", request_body = GivenOidc,
    responses((status = 200, body = OidcTried)))]
pub async fn try_single_sign_on(
    State(state): State<AppState>,
    caller: Caller,
    Body(GivenOidc { settings, client_secret }): Body<GivenOidc>,
) -> Result<Json<OidcTried>, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    Ok(Json(state.console.auth.try_oidc(&permit, settings, client_secret).await?))
}
