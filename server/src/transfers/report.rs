//! The audit report as a JSON file.

use crate::api::caller::Params;
use crate::api::problem::ApiProblem;
use crate::session::SessionActor;
use crate::state::AppState;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::header;
use quorate_core::permit::act;
use quorate_core::{Actor, Console, CoreError};
use quorate_domain::{ClusterId, Scope};
use quorate_rules::report::Report;
use serde::Deserialize;
use utoipa::IntoParams;

/// The scope of a report.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ReportQuery {
    /// Report only this cluster; all visible clusters by default.
    pub cluster: Option<ClusterId>,
}

/// Authorizes `actor` and creates the report.
pub async fn create(console: &Console, actor: &Actor, cluster: Option<ClusterId>) -> Result<Report, CoreError> {
    let permit = console.auth.permit::<act::ViewClusters>(actor, cluster.map_or(Scope::Global, Scope::Cluster)).await?;
    console.report(&permit).await
}

pub async fn download(
    State(state): State<AppState>,
    Extension(actor): Extension<SessionActor>,
    Params(query): Params<ReportQuery>,
) -> Result<Response, ApiProblem> {
    let report = create(&state.console, &actor.require()?, query.cluster).await?;
    let disposition = format!("attachment; filename=\"quorate-report-{}.json\"", report.created_at.to_file_name_text());
    Ok(([(header::CONTENT_DISPOSITION, disposition)], Json(report)).into_response())
}
