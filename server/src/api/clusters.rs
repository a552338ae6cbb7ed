//! `/api/v1/clusters`: cluster status, events, configuration and logs. Status responses come from memory and do not
//! query etcd.

use crate::api::caller::{Caller, Id, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use crate::transfers::support_bundle::bundle_response;
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::backups::snapshots::SurvivorSummary;
use quorate_domain::clusters::config::MemberConfig;
use quorate_domain::clusters::journal::MemberJournal;
use quorate_domain::clusters::links::ClusterLinks;
use quorate_domain::clusters::patroni::PatroniCluster;
use quorate_domain::clusters::quorum::Tolerance;
use quorate_domain::clusters::removal::CredentialLoss;
use quorate_domain::clusters::{ClusterEvent, ClusterView, Health, MemberView};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::moves::MoveStatus;
use quorate_domain::{ClusterId, MemberId, Problem, Scope, SnapshotId, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::{IntoParams, ToSchema};

/// Query parameters for listing clusters.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ClustersQuery {
    /// Search terms. Each term must match the name, health, labels, versions, or a member's name, URL or host.
    /// `key=value` matches a label, `key=` matches any label with that key, and a leading `-` excludes matches.
    /// Default: all clusters.
    #[serde(default)]
    pub filter: String,
}

/// List clusters
#[utoipa::path(get, path = "/api/v1/clusters", tag = "clusters", params(ClustersQuery),
    responses((status = 200, body = Vec<ClusterView>)))]
pub async fn list_clusters(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<ClustersQuery>,
) -> Result<Json<Vec<ClusterView>>, ApiProblem> {
    let permit = caller.permit::<act::ViewClusters>(&state.console).await?;
    Ok(Json(state.console.clusters.filtered_fleet(&permit, &query.filter).await?))
}

async fn cluster_view(state: &AppState, caller: &Caller, id: ClusterId) -> Result<ClusterView, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(state.console.clusters.cluster(&permit).await?)
}

/// Get a cluster
#[utoipa::path(get, path = "/api/v1/clusters/{id}", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = ClusterView)))]
pub async fn get_cluster(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<ClusterView>, ApiProblem> {
    Ok(Json(cluster_view(&state, &caller, id).await?))
}

/// A summary of a cluster's health, for monitoring systems.
#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterStatus {
    /// Health description and severity level.
    pub health: Health,
    /// Time at which the console last polled the cluster.
    pub taken_at: Timestamp,
    /// ID of the leader.
    pub leader: Option<MemberId>,
    /// Voting members and failure tolerance.
    pub tolerance: Tolerance,
    /// Active alarms, as named by etcd.
    pub alarms: Vec<String>,
}

/// Get the status of a cluster
#[utoipa::path(get, path = "/api/v1/clusters/{id}/status", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = ClusterStatus)))]
pub async fn get_cluster_status(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<ClusterStatus>, ApiProblem> {
    let view = cluster_view(&state, &caller, id).await?;
    let health = view.health();
    let ClusterView { taken_at, leader, tolerance, alarms, .. } = view;
    Ok(Json(ClusterStatus { health, taken_at, leader, tolerance, alarms }))
}

/// List cluster members
///
/// Includes unreachable members.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/members", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<MemberView>)))]
pub async fn list_cluster_members(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<MemberView>>, ApiProblem> {
    Ok(Json(cluster_view(&state, &caller, id).await?.members))
}

/// Get the peer links of a cluster
///
/// Reads the metrics of the reachable members, and returns the state and round-trip time of each link and the zone of
/// each member. The result can be four seconds old.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/links", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = ClusterLinks)))]
pub async fn get_cluster_links(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<ClusterLinks>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.clusters.links(&permit).await?))
}

/// Pagination of cluster events.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ClusterEventsQuery {
    /// The `seq` of the last event on the previous page.
    pub before: Option<i64>,
    /// Page size, at most 200.
    #[serde(default = "default_page_size")]
    pub limit: u32,
}

fn default_page_size() -> u32 {
    50
}

/// List cluster events
///
/// Sorted newest first.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/events", tag = "clusters",
    params(("id" = ClusterId, Path), ClusterEventsQuery), responses((status = 200, body = Vec<ClusterEvent>)))]
pub async fn list_cluster_events(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<ClusterEventsQuery>,
) -> Result<Json<Vec<ClusterEvent>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    let limit = query.limit.clamp(1, 200);
    Ok(Json(state.console.clusters.cluster_events(&permit, query.before, limit).await?))
}

/// Get member configurations
///
/// Reads each member's files from its host and reports drift from the expected configuration.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/configurations", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<MemberConfig>)))]
pub async fn list_cluster_configurations(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<MemberConfig>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::CheckHosts>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.configurations(&permit).await?))
}

/// Query parameters for listing quorum recovery options.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SurvivorsQuery {
    /// An additional snapshot to consider as a recovery source. It can belong to another cluster or to no cluster.
    pub snapshot: Option<SnapshotId>,
}

/// List quorum recovery options
///
/// Inspects the data of each reachable member of a cluster that has lost quorum, and reports the data loss of each
/// recovery option. The cluster's valid snapshots are included as options. Requires permission to run a quorum
/// recovery.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/survivors", tag = "clusters",
    params(("id" = ClusterId, Path), SurvivorsQuery), responses((status = 200, body = SurvivorSummary)))]
pub async fn list_cluster_survivors(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<SurvivorsQuery>,
) -> Result<Json<SurvivorSummary>, ApiProblem> {
    let params = json!({"cluster": id});
    let permit = state.console.operations.permit_run(&caller.0, OperationKind::RescueCluster.name(), &params).await?;
    Ok(Json(state.console.operations.survivors(&permit, &id, query.snapshot.as_ref()).await?))
}

/// Get the status of a move
///
/// Reports the final endpoints of the cluster's unfinished `move_members`, which of them already work, and the clients
/// of the members that leave. Returns 404 if there is no such operation.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/move", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = MoveStatus)))]
pub async fn get_cluster_move(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<MoveStatus>, ApiProblem> {
    let permit = state.console.auth.permit::<act::CheckHosts>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.move_status(&permit).await?))
}

/// List Patroni scopes
///
/// Queries the cluster for the Patroni scopes that store their state in it, with each node's role, state, lag and
/// version. Without quorum, the response shows the state from before the outage.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/patroni", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<PatroniCluster>)))]
pub async fn list_cluster_patroni_scopes(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<PatroniCluster>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.patroni(&permit).await?))
}

/// Query parameters for reading member logs.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct JournalQuery {
    /// Member name. Default: all members.
    pub member: Option<String>,
    /// The member's `cursor` from an earlier response. Returns the lines after the cursor instead of the most recent
    /// lines.
    pub after: Option<String>,
    /// Number of most recent lines per member, at most 5000.
    #[serde(default = "default_line_count")]
    pub lines: u32,
}

fn default_line_count() -> u32 {
    200
}

/// Get member logs
///
/// Reads the systemd journal on each member's host.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/journals", tag = "clusters",
    params(("id" = ClusterId, Path), JournalQuery), responses((status = 200, body = Vec<MemberJournal>)))]
pub async fn list_cluster_journals(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<JournalQuery>,
) -> Result<Json<Vec<MemberJournal>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::CheckHosts>(&caller.0, Scope::Cluster(id)).await?;
    let journals = state.console.clusters.journals(&permit, query.member.as_deref(), query.after, query.lines).await?;
    Ok(Json(journals))
}

/// Download a support bundle
///
/// Returns a `.tar.gz` archive with the status, findings, events, metrics, logs and configuration files, without keys,
/// values or credentials. It needs no quorum. `README.txt` lists the parts that could not be read.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/support-bundle", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = [u8], content_type = "application/gzip")))]
pub async fn download_support_bundle(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Response, ApiProblem> {
    bundle_response(&state, &caller.0, id).await
}

/// Query parameters for removing a cluster.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RemovalQuery {
    /// The losses to accept, separated by commas: `ca_key` if the cluster has no snapshot that keeps its CA key, and
    /// `root_login` if the console's etcd login may be the only one with the role root.
    #[serde(default)]
    pub accept: String,
}

/// Remove a cluster from the console
///
/// The members keep running. Returns 409 if credentials would be lost and `accept` does not name them.
#[utoipa::path(delete, path = "/api/v1/clusters/{id}", tag = "clusters",
    params(("id" = ClusterId, Path), RemovalQuery), responses((status = 204)))]
pub async fn forget_cluster(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<RemovalQuery>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::ForgetClusters>(&caller.0, Scope::Cluster(id)).await?;
    let parse = |name: &str| CredentialLoss::ALL.into_iter().find(|loss| loss.name() == name);
    let accepted: Option<Vec<CredentialLoss>> = query.accept.split_terminator(',').map(parse).collect();
    let accepted = accepted.ok_or_else(|| Problem::field("accept", "Use ca_key, root_login or both"))?;
    state.console.operations.remove_cluster(&permit, &accepted).await?;
    Ok(StatusCode::NO_CONTENT)
}
