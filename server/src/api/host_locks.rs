//! `/api/v1/hosts/{id}/maintenance`. Only a 200 response lets a patch job continue, so that `curl --fail` is a gate.

use crate::api::caller::{Caller, Id, Params};
use crate::api::problem::{ApiProblem, ProblemBody};
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_domain::Problem;
use quorate_domain::operations::host_maintenance::{HostLock, RebootRisk};
use serde::Deserialize;
use utoipa::IntoParams;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct BeginOptions {
    /// Wait for other operations, for quorum and for a Patroni switchover, instead of refusing.
    #[serde(default)]
    wait: bool,
    /// The risks to accept, separated by commas. See `RebootRisk`.
    #[serde(default)]
    accept: String,
    /// A name for this run of the job. Jobs with different names exclude each other, even if they share a token.
    job: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct EndOptions {
    /// Keep the lock until the host has booted since the last `begin`. By default, only if its updates require a reboot.
    rebooted: Option<bool>,
    /// The job name with which the lock was taken.
    job: Option<String>,
}

/// Lock a host for maintenance
///
/// Succeeds when the host may go down. A repeated call keeps the lock and runs the checks again.
#[utoipa::path(post, path = "/api/v1/hosts/{id}/maintenance/begin", tag = "hosts",
    params(("id" = String, Path, description = "ID, name or address of the host."), BeginOptions),
    responses((status = 200, body = HostLock),
        (status = 429, description = "Not yet. Repeat the call.", body = ProblemBody, content_type = "application/problem+json")))]
pub async fn begin_host_maintenance(
    State(state): State<AppState>,
    caller: Caller,
    Id(host): Id<String>,
    Params(options): Params<BeginOptions>,
) -> Result<Json<HostLock>, ApiProblem> {
    let accept: Result<Vec<_>, _> = options.accept.split_terminator(',').map(RebootRisk::parse).collect();
    let accept = accept.map_err(|message| Problem::field("accept", message))?;
    let operations = &state.console.operations;
    Ok(Json(operations.begin_maintenance(&caller.0, &host, options.job.as_deref(), &accept, options.wait).await?))
}

/// End the maintenance of a host
///
/// Succeeds when the host's members have caught up and the lock is released, or if the host is not locked.
#[utoipa::path(post, path = "/api/v1/hosts/{id}/maintenance/end", tag = "hosts",
    params(("id" = String, Path, description = "ID, name or address of the host."), EndOptions),
    responses((status = 200, body = HostLock),
        (status = 429, description = "Not yet. Repeat the call.", body = ProblemBody, content_type = "application/problem+json")))]
pub async fn end_host_maintenance(
    State(state): State<AppState>,
    caller: Caller,
    Id(host): Id<String>,
    Params(options): Params<EndOptions>,
) -> Result<Json<HostLock>, ApiProblem> {
    let operations = &state.console.operations;
    Ok(Json(operations.end_maintenance(&caller.0, &host, options.job.as_deref(), options.rebooted).await?))
}
