//! The audit log download. An error before the first byte is a problem response; a later error aborts the transfer.

use crate::api::caller::{Params, notice_header};
use crate::api::problem::ApiProblem;
use crate::session::SessionActor;
use crate::state::AppState;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header;
use quorate_core::actor::Actor;
use quorate_core::audit::AuditFormat;
use quorate_core::permit::act;
use quorate_domain::audit::AuditFilter;
use quorate_domain::{Problem, Scope};
use serde::Deserialize;
use utoipa::IntoParams;

/// The format of an audit log export.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AuditFileQuery {
    /// `ndjson` (default) or `csv`.
    pub format: Option<String>,
}

/// Downloads the audit log for a browser session.
pub async fn export(
    State(state): State<AppState>,
    Extension(actor): Extension<SessionActor>,
    Params(filter): Params<AuditFilter>,
    Params(query): Params<AuditFileQuery>,
) -> Result<Response, ApiProblem> {
    export_response(&state, &actor.require()?, &filter, &query).await
}

/// Authorizes `actor` and streams the audit log as a file.
pub async fn export_response(
    state: &AppState,
    actor: &Actor,
    filter: &AuditFilter,
    query: &AuditFileQuery,
) -> Result<Response, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewAudit>(actor, Scope::Global).await?;
    let format = query.format.as_deref().unwrap_or("ndjson").parse::<AuditFormat>();
    let format = format.map_err(|message| Problem::field("format", message))?;
    let export = state.console.audit.export_audit(&permit, filter, format).await?;
    let name = if export.notice.is_empty() { "audit" } else { "audit-partial" };
    let headers = [
        (header::CONTENT_TYPE, format.content_type().to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}.{}\"", format.extension())),
    ];
    Ok((headers, notice_header(export.notice), Body::from_stream(export.parts)).into_response())
}
