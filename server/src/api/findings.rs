//! Findings, their settings, and alerts.

use crate::api::caller::{Body, Caller, Id, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::activity::Activity;
use quorate_domain::monitoring::findings::{AcceptLoss, Alert, AlertState, FindingSettings, FindingStatus, Queue};
use quorate_domain::{ClusterId, Scope};
use quorate_rules::monitoring::diagnosis::Diagnosis;
use serde::Deserialize;
use utoipa::IntoParams;

/// List findings
///
/// Returns the current findings of the console and of all clusters, worst first.
#[utoipa::path(get, path = "/api/v1/findings", tag = "monitoring", responses((status = 200, body = Vec<FindingStatus>)))]
pub async fn list_findings(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<Vec<FindingStatus>>, ApiProblem> {
    let permit = caller.permit::<act::ViewClusters>(&state.console).await?;
    Ok(Json(state.console.monitoring.findings(&permit)))
}

/// List a cluster's findings
///
/// Sorted worst first.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/findings", tag = "monitoring", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<FindingStatus>)))]
pub async fn list_cluster_findings(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<FindingStatus>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.monitoring.cluster_findings(&permit)?))
}

/// Diagnose a cluster
///
/// Inspects the members' hosts over SSH now, and returns the causes of failures and of unsafe restarts. The cluster's
/// findings reflect the result when this returns. Changes nothing.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/diagnosis", tag = "monitoring", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Diagnosis)))]
pub async fn diagnose_cluster(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Diagnosis>, ApiProblem> {
    let permit = state.console.auth.permit::<act::CheckHosts>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.monitoring.diagnose(&permit).await?))
}

/// Accept a loss
///
/// Declares the cluster's present state intended, and so resolves the matching findings. After a loss of data, retention
/// can then delete the backups from before it. Returns 409 if the cluster has no matching finding.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/accept-loss", tag = "monitoring", params(("id" = ClusterId, Path)),
    request_body = AcceptLoss, responses((status = 204)))]
pub async fn accept_loss(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(request): Body<AcceptLoss>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    state.console.monitoring.accept_loss(&permit, &request).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List a cluster's queues
///
/// Returns the prefixes whose deleted keys are never reported as a loss. The list follows the caller's key rules.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/queues", tag = "monitoring", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<Queue>)))]
pub async fn list_queues(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<Queue>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.monitoring.queues(&permit)?))
}

/// Mark a folder as a queue
///
/// Deletions under the prefix are no longer reported as a loss. An open loss of exactly this folder is accepted.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/queues", tag = "monitoring", params(("id" = ClusterId, Path)),
    request_body = Queue, responses((status = 204)))]
pub async fn mark_queue(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(queue): Body<Queue>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    state.console.monitoring.set_queue(&permit, &queue, true).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Query parameters that name a queue.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct QueueQuery {
    /// The queue's key prefix.
    pub prefix: Key,
}

/// Unmark a queue
///
/// Deletions under the prefix are reported again. Returns 404 if the prefix is not marked.
#[utoipa::path(delete, path = "/api/v1/clusters/{id}/queues", tag = "monitoring",
    params(("id" = ClusterId, Path), QueueQuery), responses((status = 204)))]
pub async fn unmark_queue(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<QueueQuery>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageSnapshots>(&caller.0, Scope::Cluster(id)).await?;
    state.console.monitoring.set_queue(&permit, &Queue { prefix: query.prefix }, false).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get a cluster's activity
///
/// Returns a sample of the clients, writes, slow requests and resources. The first request waits a few seconds for it.
/// While requests continue, a new sample is taken about every four seconds. Key names follow the caller's key rules.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/activity", tag = "monitoring", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Activity)))]
pub async fn get_cluster_activity(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Activity>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.monitoring.activity(&permit).await?))
}

/// Get a cluster's thresholds and dismissed findings
#[utoipa::path(get, path = "/api/v1/clusters/{id}/finding-settings", tag = "monitoring", params(("id" = ClusterId, Path)),
    responses((status = 200, body = FindingSettings)))]
pub async fn get_finding_settings(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<FindingSettings>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.monitoring.settings(&permit).await?))
}

/// Change a cluster's thresholds and dismissed findings
///
/// An omitted field keeps its value, and null restores its default.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/finding-settings", tag = "monitoring", params(("id" = ClusterId, Path)),
    request_body = FindingSettings, responses((status = 200, body = FindingSettings)))]
pub async fn set_finding_settings(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(new_settings): Body<FindingSettings>,
) -> Result<Json<FindingSettings>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ConfigureClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.monitoring.change_settings(&permit, |settings| *settings = new_settings).await?))
}

/// Query parameters for listing alerts.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AlertQuery {
    /// Which alerts to return; `firing` by default.
    #[serde(default)]
    #[param(inline)]
    pub state: AlertState,
    /// Return only alerts of this cluster.
    pub cluster: Option<ClusterId>,
    /// ID of the last alert on the previous page.
    pub before: Option<i64>,
    /// Page size: 100 by default, at most 1000.
    pub limit: Option<u32>,
}

/// List alerts
///
/// Sorted newest first. Resolved alerts are kept for 90 days.
#[utoipa::path(get, path = "/api/v1/alerts", tag = "monitoring", params(AlertQuery),
    responses((status = 200, body = Vec<Alert>)))]
pub async fn list_alerts(
    State(app): State<AppState>,
    caller: Caller,
    Params(query): Params<AlertQuery>,
) -> Result<Json<Vec<Alert>>, ApiProblem> {
    let permit = caller.permit::<act::ViewClusters>(&app.console).await?;
    let AlertQuery { state, cluster, before, limit } = query;
    Ok(Json(app.console.monitoring.alerts(&permit, state, cluster.as_ref(), before, limit.unwrap_or(100)).await?))
}
