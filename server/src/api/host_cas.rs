//! `/api/v1/host-cas`: authorities that sign host keys; and known_hosts lines for hosts that wait for trust.

use crate::{
    api::{
        caller::{Body, Caller, Id, Params},
        problem::ApiProblem,
    },
    state::AppState,
};
use axum::{Json, extract::State};
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::{
    HostCaId,
    host_ca::{HostCa, KnownHostsLines, LinesTaken, NewHostCa},
};
use serde::Deserialize;
use utoipa::IntoParams;

/// All authorities, with the hosts that are trusted by them.
#[utoipa::path(get, path = "/api/v1/host-cas", tag = "hosts", responses((status = 200, body = Vec<HostCa>)))]
pub async fn list_host_cas(State(state): State<AppState>, caller: Caller) -> Result<Json<Vec<HostCa>>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host_cas(&permit).await?))
}

/// Trusts an authority: hosts whose certificate it signed are trusted from then on, without anybody comparing keys.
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

/// What becomes of the hosts that are trusted by an authority.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RemoveHostCa {
    /// They wait for a person again, and nothing is sent to them until then. Without it an authority that hosts are trusted by stays.
    #[serde(default)]
    pub distrust: bool,
}

/// Trusts an authority no more.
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

/// Holds the hosts that wait for trust against lines of a known_hosts file: those that show a key that the lines name for them are trusted.
#[utoipa::path(post, path = "/api/v1/hosts/known-hosts", tag = "hosts", request_body = KnownHostsLines,
    responses((status = 200, body = LinesTaken)))]
pub async fn paste_known_hosts(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<KnownHostsLines>,
) -> Result<Json<LinesTaken>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.paste_known_hosts(&permit, &request).await?))
}
