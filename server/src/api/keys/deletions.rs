//! The deleted namespaces and CRDs of Kubernetes.

use crate::api::caller::{Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_domain::keys::kubernetes::DeletedScope;
use quorate_domain::{ClusterId, Scope};

/// List deleted Kubernetes namespaces and CRDs
///
/// Returns the deletions of the last 7 days that `undo_changes` can restore, newest first. The caller's key rules apply.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/kubernetes/deletions", tag = "keys",
    params(("id" = ClusterId, Path)), responses((status = 200, body = Vec<DeletedScope>)))]
pub async fn list_kubernetes_deletions(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<DeletedScope>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.kubernetes_deletions(&permit).await?))
}
