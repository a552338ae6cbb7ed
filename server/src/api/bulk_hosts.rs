//! `/api/v1/hosts/labels` and `/api/v1/hosts/checks`: bulk actions on hosts.

use crate::api::caller::{Body, Caller};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::operations::bulk_hosts::{BulkCheckProgress, HostSelection};
use quorate_domain::{HostId, Problem};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Label changes for multiple hosts. Specify `hosts`, `filter` or both. With both, only the listed hosts that match the
/// filter are changed.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelHosts {
    /// Host IDs.
    #[serde(default)]
    pub hosts: Option<Vec<HostId>>,
    /// Host filter, as in `GET /hosts`. An empty filter matches all hosts.
    #[serde(default)]
    pub filter: Option<String>,
    /// Labels to set, as `key=value`. Replaces an existing label with the same key.
    #[serde(default)]
    pub set: Vec<String>,
    /// Keys of the labels to remove.
    #[serde(default)]
    pub drop: Vec<String>,
}

/// Result of a label change.
#[derive(Debug, Serialize, ToSchema)]
pub struct LabelledHosts {
    /// Number of hosts whose labels changed.
    pub changed: u32,
}

/// Label multiple hosts
///
/// The change is atomic: it applies to all selected hosts or to none.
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
        return Err(Problem::field("filter", "Specify hosts or a filter").into());
    }
    let changed = state.console.hosts.label_hosts(&permit, &HostSelection { hosts, filter }, &set, &drop).await?;
    Ok(Json(LabelledHosts { changed }))
}

/// Start a bulk host check
///
/// Refreshes the facts of 16 hosts at a time. Send `{}` to check all hosts. If a bulk check is already running, the
/// hosts are added to it. `GET` returns the progress, and each host shows its own result.
#[utoipa::path(post, path = "/api/v1/hosts/checks", tag = "hosts", request_body = HostSelection,
    responses((status = 202, body = BulkCheckProgress)))]
pub async fn check_hosts(
    State(state): State<AppState>,
    caller: Caller,
    Body(selection): Body<HostSelection>,
) -> Result<(StatusCode, Json<BulkCheckProgress>), ApiProblem> {
    let permit = caller.permit::<act::CheckHosts>(&state.console).await?;
    Ok((StatusCode::ACCEPTED, Json(state.console.hosts.check_many_hosts(&permit, &selection).await?)))
}

/// Get the status of the bulk host check
///
/// Returns the progress of the running check, or the result of the last check since the console started.
#[utoipa::path(get, path = "/api/v1/hosts/checks", tag = "hosts", responses((status = 200, body = BulkCheckProgress)))]
pub async fn get_host_sweep(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<BulkCheckProgress>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host_sweep(&permit)?))
}

/// Cancel the bulk host check
///
/// No further hosts are checked. Has no effect if no bulk check is running.
#[utoipa::path(delete, path = "/api/v1/hosts/checks", tag = "hosts", responses((status = 200, body = BulkCheckProgress)))]
pub async fn cancel_host_sweep(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<BulkCheckProgress>, ApiProblem> {
    let permit = caller.permit::<act::CheckHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.cancel_host_sweep(&permit).await?))
}
