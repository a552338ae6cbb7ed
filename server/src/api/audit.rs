//! `/api/v1/audit`: listing, exporting and verifying the audit log.

use crate::api::caller::{Caller, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use crate::transfers::audit::{AuditFileQuery, export_response};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use quorate_core::permit::act;
use quorate_domain::audit::{AuditEvent, AuditFilter, AuditPage, AuditVerdict};
use serde::Deserialize;
use utoipa::IntoParams;

/// Pagination of the audit log.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AuditQuery {
    /// The `next` value of the previous page.
    pub before: Option<i64>,
    /// Page size, at most 10000. More entries exist if `next` is not null.
    #[serde(default = "default_page_size")]
    pub limit: u32,
}

fn default_page_size() -> u32 {
    100
}

/// Query parameters for verifying the audit log.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AnchorQuery {
    /// A previously saved audit log head (`v1:<row>:<hash>`) or entry hash.
    #[serde(default)]
    #[param(required = false)]
    pub anchor: String,
}

/// List audit log entries
///
/// Sorted newest first.
#[utoipa::path(get, path = "/api/v1/audit", tag = "audit", params(AuditFilter, AuditQuery),
    responses((status = 200, body = AuditPage)))]
pub async fn list_audit_events(
    State(state): State<AppState>,
    caller: Caller,
    Params(filter): Params<AuditFilter>,
    Params(query): Params<AuditQuery>,
) -> Result<Json<AuditPage>, ApiProblem> {
    let permit = caller.permit::<act::ViewAudit>(&state.console).await?;
    Ok(Json(state.console.audit.search_audit(&permit, &filter, query.before, query.limit).await?))
}

/// Export the audit log
///
/// Returns the matching entries as a file, oldest first. If the caller's permissions hide a part of the log,
/// `Quorate-Notice` says so.
#[utoipa::path(get, path = "/api/v1/audit/export", tag = "audit", params(AuditFilter, AuditFileQuery),
    responses((status = 200, body = AuditEvent, content_type = "application/x-ndjson",
        headers(("Quorate-Notice" = String)))))]
pub async fn export_audit_events(
    State(state): State<AppState>,
    caller: Caller,
    Params(filter): Params<AuditFilter>,
    Params(query): Params<AuditFileQuery>,
) -> Result<Response, ApiProblem> {
    export_response(&state, &caller.0, &filter, &query).await
}

/// Verify audit log integrity
///
/// Checks the hash chain and that the anchor entry still exists. Reads the entire log.
#[utoipa::path(get, path = "/api/v1/audit/verify", tag = "audit", params(AnchorQuery),
    responses((status = 200, body = AuditVerdict)))]
pub async fn verify_audit_trail(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<AnchorQuery>,
) -> Result<Json<AuditVerdict>, ApiProblem> {
    let permit = caller.permit::<act::ViewAudit>(&state.console).await?;
    Ok(Json(state.console.audit.verify_audit(&permit, &query.anchor).await?))
}
