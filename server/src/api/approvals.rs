//! `/api/v1/approvals`: approval requests and the two-person rule. Starting a plan that has `second_person` set creates
//! a request.

use crate::api::caller::{Body, Caller, Id, Params};
use crate::api::problem::{self, ApiProblem, ProblemBody};
use crate::http::admission::reserve_for_approval;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use quorate_core::permit::act;
use quorate_domain::operations::approval::{
    ApprovalCheck, ApprovalDetail, ApprovalOutcome, ApprovalRequest, DecisionReason, TwoPersonRule, TwoPersonRuleStatus,
};
use quorate_domain::{ApprovalId, ClusterId, Scope};
use serde::Deserialize;
use utoipa::IntoParams;

/// Query parameters for listing approval requests.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ApprovalsQuery {
    /// Return only requests for this cluster.
    pub cluster: Option<ClusterId>,
}

/// List approval requests
///
/// Returns at most 200 requests: open requests first, then newest first.
#[utoipa::path(get, path = "/api/v1/approvals", tag = "approvals", params(ApprovalsQuery),
    responses((status = 200, body = Vec<ApprovalRequest>)))]
pub async fn list_approvals(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<ApprovalsQuery>,
) -> Result<Json<Vec<ApprovalRequest>>, ApiProblem> {
    let permit = caller.permit::<act::ViewOperations>(&state.console).await?;
    Ok(Json(state.console.operations.approvals(&permit, query.cluster).await?))
}

/// Get an approval request
///
/// Includes the plan as it was reviewed and the actions available to the caller.
#[utoipa::path(get, path = "/api/v1/approvals/{id}", tag = "approvals", params(("id" = ApprovalId, Path)),
    responses((status = 200, body = ApprovalDetail)))]
pub async fn get_approval(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ApprovalId>,
) -> Result<Json<ApprovalDetail>, ApiProblem> {
    let permit = state.console.auth.permit_approval::<act::ViewOperations>(&caller.0, &id).await?;
    Ok(Json(state.console.operations.approval(&permit, &id).await?))
}

/// Get the current plan of an approval request
///
/// The request can be approved only if `same` is true.
#[utoipa::path(get, path = "/api/v1/approvals/{id}/plan", tag = "approvals", params(("id" = ApprovalId, Path)),
    responses((status = 200, body = ApprovalCheck)))]
pub async fn check_approval(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ApprovalId>,
) -> Result<Json<ApprovalCheck>, ApiProblem> {
    let permit = state.console.auth.permit_approval_decision(&caller.0, &id).await?;
    let _share = reserve_for_approval(&state.budget, &state.console, &caller.0, &id).await?;
    Ok(Json(state.console.operations.check_approval(&permit, &id).await?))
}

/// Approve another user's request
///
/// Returns 202 when the operation has started or, without a `Location` header, when the two-person rule has been
/// disabled. Returns 409 with the current plan if the plan has changed. Such a request cannot be approved.
#[utoipa::path(post, path = "/api/v1/approvals/{id}/approve", tag = "approvals", params(("id" = ApprovalId, Path)),
    request_body = DecisionReason,
    responses(
        (status = 202, body = ApprovalOutcome, headers(("Location" = String, description = "URL of the operation."))),
        (status = 409, body = ProblemBody, content_type = "application/problem+json"),
    ))]
pub async fn approve_request(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ApprovalId>,
    Body(decision): Body<DecisionReason>,
) -> Result<Response, ApiProblem> {
    let permit = state.console.auth.permit_approval_decision(&caller.0, &id).await?;
    let _share = reserve_for_approval(&state.budget, &state.console, &caller.0, &id).await?;
    Ok(match state.console.operations.approve(&permit, &id, &decision.reason).await? {
        ApprovalOutcome::PlanChanged { plan } => problem::approval_outdated_response(plan),
        outcome @ ApprovalOutcome::SwitchedOff => (StatusCode::ACCEPTED, Json(outcome)).into_response(),
        ApprovalOutcome::Started { operation } => {
            let location = [(header::LOCATION, format!("/api/v1/operations/{operation}"))];
            (StatusCode::ACCEPTED, location, Json(ApprovalOutcome::Started { operation })).into_response()
        }
    })
}

/// Reject another user's request
#[utoipa::path(post, path = "/api/v1/approvals/{id}/reject", tag = "approvals", params(("id" = ApprovalId, Path)),
    request_body = DecisionReason, responses((status = 200, body = ApprovalRequest)))]
pub async fn reject_request(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ApprovalId>,
    Body(decision): Body<DecisionReason>,
) -> Result<Json<ApprovalRequest>, ApiProblem> {
    let permit = state.console.auth.permit_approval_decision(&caller.0, &id).await?;
    Ok(Json(state.console.operations.reject(&permit, &id, &decision.reason).await?))
}

/// Withdraw your own approval request
#[utoipa::path(post, path = "/api/v1/approvals/{id}/withdraw", tag = "approvals", params(("id" = ApprovalId, Path)),
    responses((status = 200, body = ApprovalRequest)))]
pub async fn withdraw_request(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ApprovalId>,
) -> Result<Json<ApprovalRequest>, ApiProblem> {
    let permit = state.console.auth.permit_approval_decision(&caller.0, &id).await?;
    Ok(Json(state.console.operations.withdraw(&permit, &id).await?))
}

/// Enable or disable the two-person rule
///
/// Disabling the rule creates an approval request. The current setting is in the cluster's `notes`.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/two-person-rule", tag = "approvals", params(("id" = ClusterId, Path)),
    request_body = TwoPersonRule, responses((status = 200, body = TwoPersonRuleStatus)))]
pub async fn set_two_person_rule(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(rule): Body<TwoPersonRule>,
) -> Result<Json<TwoPersonRuleStatus>, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.operations.set_two_person_rule(&permit, rule).await?))
}
