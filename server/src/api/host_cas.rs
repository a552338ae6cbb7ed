//! `/api/v1/host-cas`: SSH host certificate authorities, and known_hosts entries for hosts that are not trusted yet.

use crate::api::caller::{Body, Caller, Id, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::HostCaId;
use quorate_domain::hosts::ca::{HostCa, KnownHostsImportResult, KnownHostsLines, NewHostCa};
use serde::Deserialize;
use utoipa::IntoParams;

/// List SSH host CAs
///
/// Includes the hosts that are trusted through each certificate authority (CA).
#[utoipa::path(get, path = "/api/v1/host-cas", tag = "hosts", responses((status = 200, body = Vec<HostCa>)))]
pub async fn list_host_cas(State(state): State<AppState>, caller: Caller) -> Result<Json<Vec<HostCa>>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host_cas(&permit).await?))
}

/// Add an SSH host CA
///
/// Hosts with a certificate signed by this CA are trusted without manual host key verification.
#[utoipa::path(post, path = "/api/v1/host-cas", tag = "hosts", request_body = NewHostCa,
    responses((status = 201, body = HostCa)))]
pub async fn add_host_ca(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<NewHostCa>,
) -> Result<(StatusCode, Json<HostCa>), ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    Ok((StatusCode::CREATED, Json(state.console.hosts.add_host_ca(&permit, request).await?)))
}

/// Query parameters for removing a host CA.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RemoveHostCa {
    /// Also revoke trust in the hosts that are trusted through this CA. Nothing is sent to those hosts until a user
    /// trusts them again. Without this parameter, a CA that is in use is not removed.
    #[serde(default)]
    pub distrust: bool,
}

/// Remove an SSH host CA
#[utoipa::path(delete, path = "/api/v1/host-cas/{id}", tag = "hosts", params(("id" = HostCaId, Path), RemoveHostCa),
    responses((status = 204)))]
pub async fn remove_host_ca(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostCaId>,
    Params(query): Params<RemoveHostCa>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.hosts.remove_host_ca(&permit, &id, query.distrust).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Trust hosts from known_hosts lines
///
/// Trusts each untrusted host whose host key matches its entry in the submitted `known_hosts` lines.
#[utoipa::path(post, path = "/api/v1/hosts/known-hosts", tag = "hosts", request_body = KnownHostsLines,
    responses((status = 200, body = KnownHostsImportResult)))]
pub async fn paste_known_hosts(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<KnownHostsLines>,
) -> Result<Json<KnownHostsImportResult>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.paste_known_hosts(&permit, &request).await?))
}
