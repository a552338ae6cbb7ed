//! Approval requests and the two-person rule.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::operations::approval::{ApprovalDetail, ApprovalRequest};
#[cfg(feature = "ssr")]
use quorate_domain::operations::approval::{ApprovalOutcome, TwoPersonRule};
use quorate_domain::{ApprovalId, ClusterId, OperationId};
use serde::{Deserialize, Serialize};

/// The result of an approval: `ApprovalOutcome` as a flat struct. Deserializing the tagged enum would need serde's
/// buffering code, which enlarges the wasm.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ApprovalResult {
    /// The operation that was started, if any.
    pub(crate) operation: Option<OperationId>,
    /// The plan has changed since the request, so nothing was started.
    #[serde(rename = "moved")]
    pub(crate) plan_changed: bool,
}

/// Lists the approval requests of one cluster or of all clusters, open requests first.
#[server(prefix = "/rpc", endpoint = "approvals", protocol = Wire)]
pub(crate) async fn approvals(cluster: Option<ClusterId>) -> Result<Vec<ApprovalRequest>, AppError> {
    let (console, permit) = authorize::<act::ViewOperations>().await?;
    Ok(console.operations.approvals(&permit, cluster).await?)
}

#[server(prefix = "/rpc", endpoint = "approval", protocol = Wire)]
pub(crate) async fn approval(id: ApprovalId) -> Result<ApprovalDetail, AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_approval::<act::ViewOperations>(&actor, &id).await?;
    Ok(console.operations.approval(&permit, &id).await?)
}

/// Whether the plan of an approval request is unchanged since its review.
#[server(prefix = "/rpc", endpoint = "check_approval", protocol = Wire)]
pub(crate) async fn check_approval(id: ApprovalId) -> Result<bool, AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_approval_decision(&actor, &id).await?;
    Ok(console.operations.check_approval(&permit, &id).await?.same)
}

/// Approves another user's request.
#[server(prefix = "/rpc", endpoint = "approve", protocol = Wire)]
pub(crate) async fn approve(id: ApprovalId, reason: String) -> Result<ApprovalResult, AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_approval_decision(&actor, &id).await?;
    Ok(match console.operations.approve(&permit, &id, &reason).await? {
        ApprovalOutcome::Started { operation } => ApprovalResult { operation: Some(operation), plan_changed: false },
        ApprovalOutcome::SwitchedOff => ApprovalResult { operation: None, plan_changed: false },
        ApprovalOutcome::PlanChanged { .. } => ApprovalResult { operation: None, plan_changed: true },
    })
}

/// Rejects another user's request.
#[server(prefix = "/rpc", endpoint = "reject", protocol = Wire)]
pub(crate) async fn reject(id: ApprovalId, reason: String) -> Result<(), AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_approval_decision(&actor, &id).await?;
    console.operations.reject(&permit, &id, &reason).await?;
    Ok(())
}

/// Withdraws the caller's own request.
#[server(prefix = "/rpc", endpoint = "withdraw", protocol = Wire)]
pub(crate) async fn withdraw(id: ApprovalId) -> Result<(), AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_approval_decision(&actor, &id).await?;
    console.operations.withdraw(&permit, &id).await?;
    Ok(())
}

/// Enables the two-person rule for a cluster, or requests approval to disable it. Returns the ID of that request.
#[server(prefix = "/rpc", endpoint = "two_person_rule", protocol = Wire)]
pub(crate) async fn set_two_person_rule(
    cluster: ClusterId,
    on: bool,
    reason: String,
) -> Result<Option<ApprovalId>, AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(cluster)).await?;
    Ok(console.operations.set_two_person_rule(&permit, TwoPersonRule { on, reason }).await?.request)
}
