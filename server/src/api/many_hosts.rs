//! `/api/v1/hosts/labels` and `/api/v1/hosts/checks`: what is done with many hosts at once.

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
use quorate_domain::{
    HostId, Problem,
    fleet::{HostSweep, HostsWanted},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Which hosts get which labels. At least one of `hosts` and `filter` says which; with both, it is those of `hosts` that pass.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelHosts {
    /// These hosts.
    #[serde(default)]
    pub hosts: Option<Vec<HostId>>,
    /// Those that this filter lets through, as at `GET /hosts`; all of them where it is empty.
    #[serde(default)]
    pub filter: Option<String>,
    /// Labels as `key=value`, in place of what a host has for that key.
    #[serde(default)]
    pub set: Vec<String>,
    /// Keys whose labels are taken away.
    #[serde(default)]
    pub drop: Vec<String>,
}

/// What became of it.
#[derive(Debug, Serialize, ToSchema)]
pub struct LabelledHosts {
    /// How many hosts have other labels than before.
    pub changed: u32,
}

/// Labels many hosts; all of those that are meant, or none.
#[utoipa::path(post, path = "/api/v1/hosts/labels", tag = "hosts", request_body = LabelHosts,
    responses((status = 200, body = LabelledHosts)))]
pub async fn label_hosts(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<LabelHosts>,
) -> Result<Json<LabelledHosts>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    let LabelHosts { hosts, filter, set, drop } = request;
    if hosts.is_none() && filter.is_none() {
        return Err(Problem::field("filter", "Say which hosts: give hosts, or a filter").into());
    }
    let changed = state.console.hosts.label_hosts(&permit, &HostsWanted { hosts, filter }, &set, &drop).await?;
    Ok(Json(LabelledHosts { changed }))
}

/// Begins to gather facts of many hosts anew, sixteen at a time: all of them for `{}`. A look that goes on takes in what is wanted.
/// `GET` says how far it is, and each host's row what it came to.
#[utoipa::path(post, path = "/api/v1/hosts/checks", tag = "hosts", request_body = HostsWanted,
    responses((status = 202, body = HostSweep)))]
pub async fn check_hosts(
    State(state): State<AppState>,
    caller: Caller,
    Body(wanted): Body<HostsWanted>,
) -> Result<(StatusCode, Json<HostSweep>), ApiProblem> {
    let permit = caller.permit::<act::CheckHosts>(&state.console).await?;
    Ok((StatusCode::ACCEPTED, Json(state.console.hosts.check_many_hosts(&permit, &wanted).await?)))
}

/// How far the look at many hosts is, or what the last one since the console started came to.
#[utoipa::path(get, path = "/api/v1/hosts/checks", tag = "hosts", responses((status = 200, body = HostSweep)))]
pub async fn get_host_sweep(State(state): State<AppState>, caller: Caller) -> Result<Json<HostSweep>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host_sweep(&permit)?))
}

/// Ends the look at many hosts: no other host is asked. Nothing happens where none goes on.
#[utoipa::path(delete, path = "/api/v1/hosts/checks", tag = "hosts", responses((status = 200, body = HostSweep)))]
pub async fn cancel_host_sweep(State(state): State<AppState>, caller: Caller) -> Result<Json<HostSweep>, ApiProblem> {
    let permit = caller.permit::<act::CheckHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.cancel_host_sweep(&permit).await?))
}
