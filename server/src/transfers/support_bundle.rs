//! The support bundle download.

use crate::api::caller::Id;
use crate::api::problem::ApiProblem;
use crate::session::SessionActor;
use crate::state::AppState;
use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header;
use quorate_core::actor::Actor;
use quorate_core::permit::act;
use quorate_domain::{ClusterId, Scope};

/// Downloads a cluster's support bundle for a browser session.
pub async fn download(
    State(state): State<AppState>,
    Extension(actor): Extension<SessionActor>,
    Id(id): Id<ClusterId>,
) -> Result<Response, ApiProblem> {
    bundle_response(&state, &actor.require()?, id).await
}

/// Authorizes `actor` and returns the bundle as a file.
pub async fn bundle_response(state: &AppState, actor: &Actor, id: ClusterId) -> Result<Response, ApiProblem> {
    let permit = state.console.auth.permit::<act::CheckHosts>(actor, Scope::Cluster(id.clone())).await?;
    let view_permit = state.console.auth.permit::<act::ViewClusters>(actor, Scope::Cluster(id)).await?;
    let bundle = Box::pin(state.console.support_bundle(&permit, &view_permit)).await?;
    let headers = [
        (header::CONTENT_TYPE, "application/gzip".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{}\"", bundle.file_name)),
    ];
    Ok((headers, bundle.bytes).into_response())
}
