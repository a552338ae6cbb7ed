//! API handlers for a cluster's connection settings, member hosts and capabilities (the operations that can run on it).

use crate::api::caller::{Body, Caller, Id, Ids};
use crate::api::credentials::Credentials;
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::RawCredentials;
use quorate_core::permit::act;
use quorate_domain::clusters::{ClusterMemberRecord, ConnectionMode};
use quorate_domain::operations::capabilities::Capability;
use quorate_domain::{ClusterId, HostId, Scope};
use serde::Deserialize;
use utoipa::ToSchema;

/// List the capabilities of a cluster
///
/// Reports for each operation kind whether it can run on this cluster and, if not, what would enable it.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/capabilities", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<Capability>)))]
pub async fn list_cluster_capabilities(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<Capability>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.capabilities(&permit).await?))
}

/// New connection settings for a cluster. An omitted field keeps its current value.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ConnectionChange {
    /// Connection mode.
    pub reach: Option<ConnectionMode>,
    /// New credentials. They have three parts: the CA, the client certificate and key, and the user and password. An
    /// omitted part keeps its stored value.
    pub credentials: Option<Credentials>,
}

/// Change the connection mode or the credentials
///
/// The console first tests the new settings against the members, and saves nothing if the test fails.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/connection", tag = "clusters", params(("id" = ClusterId, Path)),
    request_body = ConnectionChange, responses((status = 204)))]
pub async fn set_cluster_connection(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(change): Body<ConnectionChange>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    let raw_credentials = change.credentials.map(RawCredentials::from).unwrap_or_default();
    state.console.operations.set_connection(&permit, change.reach, raw_credentials).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The host of a member.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MemberHost {
    /// A registered host, or null to unlink the member from its host.
    pub host: Option<HostId>,
}

/// Set the host of a member
///
/// Verifies that the host has this member, running or stopped, and discovers its unit and data directory.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/members/{member}/host", tag = "clusters",
    params(("id" = ClusterId, Path), ("member" = String, Path, description = "Member name or ID.")),
    request_body = MemberHost, responses((status = 200, body = ClusterMemberRecord)))]
pub async fn set_member_host(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, member): Ids<ClusterId, String>,
    Body(request): Body<MemberHost>,
) -> Result<Json<ClusterMemberRecord>, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.set_member_host(&permit, &member, request.host).await?))
}
