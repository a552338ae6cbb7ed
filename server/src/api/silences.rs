//! Silences of alerts.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::Scope;
use quorate_domain::ids::SilenceId;
use quorate_domain::monitoring::findings::{NewSilence, Silence};

/// List silences
///
/// Returns the silences that have not ended. The audit log has the earlier ones.
#[utoipa::path(get, path = "/api/v1/silences", tag = "monitoring", responses((status = 200, body = Vec<Silence>)))]
pub async fn list_silences(State(state): State<AppState>, caller: Caller) -> Result<Json<Vec<Silence>>, ApiProblem> {
    let permit = caller.permit::<act::ViewClusters>(&state.console).await?;
    Ok(Json(state.console.monitoring.silences(&permit).await?))
}

/// Silence an alert
///
/// A finding with a higher severity, a worse code or another subject still fires an alert.
#[utoipa::path(post, path = "/api/v1/silences", tag = "monitoring", request_body = NewSilence,
    responses((status = 201, body = Silence)))]
pub async fn create_silence(
    State(state): State<AppState>,
    caller: Caller,
    Body(new): Body<NewSilence>,
) -> Result<(StatusCode, Json<Silence>), ApiProblem> {
    let scope = new.cluster.clone().map_or(Scope::Global, Scope::Cluster);
    let permit = state.console.auth.permit::<act::ConfigureClusters>(&caller.0, scope).await?;
    Ok((StatusCode::CREATED, Json(state.console.monitoring.create_silence(&permit, new).await?)))
}

/// End a silence
#[utoipa::path(delete, path = "/api/v1/silences/{id}", tag = "monitoring", params(("id" = SilenceId, Path)),
    responses((status = 204)))]
pub async fn end_silence(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SilenceId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit_silence::<act::ConfigureClusters>(&caller.0, &id).await?;
    state.console.monitoring.end_silence(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}
