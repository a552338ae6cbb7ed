//! Plans and operations.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
#[cfg(feature = "ssr")]
use quorate_domain::operations::plan::StartOutcome;
use quorate_domain::operations::plan::{PlanRequest, PlanView, StartRequest};
use quorate_domain::operations::{OperationAction, OperationDetail, OperationSummary};
use quorate_domain::{ApprovalId, ClusterId, OperationId};
use serde::{Deserialize, Serialize};

/// The result of a start request. Exactly one field is set.
///
/// This is `StartOutcome` as a flat struct. Deserializing the tagged enum would need serde's buffering code, which adds
/// a second copy of the plan deserializer to the wasm.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Default)]
pub(crate) struct StartResult {
    /// The ID of the operation, if it was started.
    pub(crate) operation: Option<OperationId>,
    /// The ID of the approval request, if the operation needs approval before it starts.
    pub(crate) request: Option<ApprovalId>,
    /// The new plan, if the plan has changed since the review. Nothing was started in that case.
    pub(crate) changed: Option<PlanView>,
}

/// Creates a plan without changing anything.
#[server(prefix = "/rpc", endpoint = "plan", protocol = Wire)]
pub(crate) async fn plan(plan: PlanRequest) -> Result<PlanView, AppError> {
    let (console, actor) = caller()?;
    let permit = console.operations.permit_run(&actor, &plan.kind, &plan.params).await?;
    Ok(console.operations.plan(&permit, plan).await?)
}

/// Starts the reviewed plan, or returns the new plan if it has changed.
#[server(prefix = "/rpc", endpoint = "start", protocol = Wire)]
pub(crate) async fn start(start: StartRequest) -> Result<StartResult, AppError> {
    let (console, actor) = caller()?;
    let permit = console.operations.permit_run(&actor, &start.kind, &start.params).await?;
    Ok(match console.operations.start(&permit, start).await? {
        StartOutcome::Started { operation } => StartResult { operation: Some(operation), ..StartResult::default() },
        StartOutcome::Requested { request } => StartResult { request: Some(request), ..StartResult::default() },
        StartOutcome::PlanChanged { plan } => StartResult { changed: Some(*plan), ..StartResult::default() },
    })
}

/// Lists the operations of one cluster or of all clusters, newest first.
#[server(prefix = "/rpc", endpoint = "operations", protocol = Wire)]
pub(crate) async fn operations(cluster: Option<ClusterId>) -> Result<Vec<OperationSummary>, AppError> {
    let (console, permit) = authorize::<act::ViewOperations>().await?;
    Ok(console.operations.operations(&permit, cluster, None, quorate_core::operations::MAX_LISTED).await?)
}

#[server(prefix = "/rpc", endpoint = "operation", protocol = Wire)]
pub(crate) async fn operation(id: OperationId) -> Result<OperationDetail, AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_operation::<act::ViewOperations>(&actor, &id).await?;
    Ok(console.operations.operation(&permit, &id).await?)
}

/// Applies a user action such as cancel, retry, skip, roll back or finish manually.
#[server(prefix = "/rpc", endpoint = "steer", protocol = Wire)]
pub(crate) async fn apply_action(id: OperationId, choice: OperationAction) -> Result<OperationSummary, AppError> {
    let (console, actor) = caller()?;
    Ok(console.operations.apply_action(&actor, &id, choice).await?)
}
