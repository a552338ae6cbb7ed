//! The audit report and the daily check.

use crate::api::caller::{Caller, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use crate::transfers::report::{ReportQuery, create};
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_rules::report::Report;
use quorate_rules::report::check::DailyCheck;
use serde::Deserialize;
use utoipa::IntoParams;

/// Get the audit report
///
/// Contains only what the caller may see. `omitted` names each part that is missing, with the reason. Reads the
/// certificates and etcd users from the members, for at most 15 seconds.
#[utoipa::path(get, path = "/api/v1/report", tag = "audit", params(ReportQuery),
    responses((status = 200, body = Report)))]
pub async fn get_report(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<ReportQuery>,
) -> Result<Json<Report>, ApiProblem> {
    Ok(Json(create(&state.console, &caller.0, query.cluster).await?))
}

/// Query parameters of the daily check.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct CheckQuery {
    /// Names or IDs of clusters, separated by commas; all visible clusters by default.
    pub clusters: Option<String>,
    /// Whether open readiness steps are a warning; false by default.
    pub strict: Option<bool>,
}

/// Run the daily check
///
/// Returns one status for the console and the clusters, with their problems. Contacts no member and no host.
#[utoipa::path(get, path = "/api/v1/check", tag = "monitoring", params(CheckQuery),
    responses((status = 200, body = DailyCheck)))]
pub async fn get_daily_check(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<CheckQuery>,
) -> Result<Json<DailyCheck>, ApiProblem> {
    let permit = caller.permit::<act::ViewClusters>(&state.console).await?;
    let names = query.clusters.iter().flat_map(|names| names.split(','));
    let names: Vec<String> = names.map(|name| name.trim().to_owned()).collect();
    Ok(Json(state.console.daily_check(&permit, &names, query.strict.unwrap_or(false)).await?))
}
