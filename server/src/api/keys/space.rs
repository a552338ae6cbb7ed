//! What fills a cluster or a snapshot.

use super::parse_key;
use crate::api::caller::{Caller, Id, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{SpaceGrouping, SpaceQuery, SpaceRequest, SpaceView};
use quorate_domain::{ClusterId, Problem, Scope, SnapshotId};
use serde::Deserialize;
use utoipa::IntoParams;

/// Query parameter that selects a result of a cluster.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SourceQuery {
    /// A snapshot of the cluster. Default: the newest result, or the running cluster for a new analysis.
    pub snapshot: Option<SnapshotId>,
}

/// Query parameters that select a table.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct TableQuery {
    /// The analyzed snapshot to compare with. Default: the one from about seven days earlier. The response has no
    /// growth unless the snapshot is an earlier state of the same data.
    pub since: Option<SnapshotId>,
    /// The grouping. Default: `resource` for Kubernetes, and otherwise `folder`.
    pub by: Option<SpaceGrouping>,
    /// The folder whose parts are listed. Default: the top level.
    #[serde(default)]
    #[param(value_type = Option<Key>)]
    pub prefix: String,
    /// With `by=namespace`, the namespace whose resources are listed.
    pub namespace: Option<String>,
}

impl TableQuery {
    fn into_request(self, cluster: Option<ClusterId>, snapshot: Option<SnapshotId>) -> Result<SpaceRequest, Problem> {
        let Self { since, by, prefix, namespace } = self;
        let query = SpaceQuery { by, prefix: parse_key("prefix", &prefix)?, namespace: namespace.unwrap_or_default() };
        Ok(SpaceRequest { cluster, snapshot, since, query })
    }
}

/// Get the space usage of a cluster
///
/// Returns one table of the newest stored analysis, and its growth. `report` is null until a snapshot or the running
/// cluster has been analyzed. Parts that the caller's key rules hide count as `other`.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/space", tag = "keys",
    params(("id" = ClusterId, Path), SourceQuery, TableQuery), responses((status = 200, body = SpaceView)))]
pub async fn get_cluster_space(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(source): Params<SourceQuery>,
    Params(table): Params<TableQuery>,
) -> Result<Json<SpaceView>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewKeys>(&caller.0, Scope::Cluster(id.clone())).await?;
    Ok(Json(state.console.keys.space(&permit, &table.into_request(Some(id), source.snapshot)?).await?))
}

/// Analyze the space usage of a cluster
///
/// Reads the database from a follower, also during `NOSPACE`, and stores no snapshot. Poll the same path with `GET`
/// while `progress` is set, and then check `problem`. Requires permission to list all keys.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/space", tag = "keys",
    params(("id" = ClusterId, Path), SourceQuery, TableQuery), responses((status = 202, body = SpaceView)))]
pub async fn analyze_cluster_space(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(source): Params<SourceQuery>,
    Params(table): Params<TableQuery>,
) -> Result<(StatusCode, Json<SpaceView>), ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewKeys>(&caller.0, Scope::Cluster(id.clone())).await?;
    let request = table.into_request(Some(id), source.snapshot)?;
    Ok((StatusCode::ACCEPTED, Json(state.console.keys.analyze_space(&permit, &request).await?)))
}

/// Get the space usage of a snapshot
///
/// `report` is null until the snapshot has been analyzed. A snapshot without a registered cluster requires the admin
/// role.
#[utoipa::path(get, path = "/api/v1/snapshots/{id}/space", tag = "snapshots",
    params(("id" = SnapshotId, Path), TableQuery), responses((status = 200, body = SpaceView)))]
pub async fn get_snapshot_space(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
    Params(table): Params<TableQuery>,
) -> Result<Json<SpaceView>, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ViewKeys>(&caller.0, &id).await?;
    Ok(Json(state.console.keys.space(&permit, &table.into_request(None, Some(id))?).await?))
}

/// Analyze the space usage of a snapshot
///
/// Reads the snapshot from backup storage, unless it already has a result. Poll the same path with `GET` while
/// `progress` is set, and then check `problem`. Requires permission to list all keys.
#[utoipa::path(post, path = "/api/v1/snapshots/{id}/space", tag = "snapshots",
    params(("id" = SnapshotId, Path), TableQuery), responses((status = 202, body = SpaceView)))]
pub async fn analyze_snapshot_space(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SnapshotId>,
    Params(table): Params<TableQuery>,
) -> Result<(StatusCode, Json<SpaceView>), ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ViewKeys>(&caller.0, &id).await?;
    let request = table.into_request(None, Some(id))?;
    Ok((StatusCode::ACCEPTED, Json(state.console.keys.analyze_space(&permit, &request).await?)))
}
