//! Plans and operations.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
#[cfg(feature = "ssr")]
use quorate_domain::plan::StartOutcome;
use quorate_domain::{
    ApprovalId, ClusterId, OperationId,
    operation::{OperationAction, OperationDetail, OperationSummary},
    plan::{PlanRequest, PlanView, StartRequest},
};
use serde::{Deserialize, Serialize};

/// What came of a start: one of the three. The API's `StartOutcome` is a tagged enum, whose reader buffers and so would
/// compile the reader of a whole plan once more.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Default)]
pub(crate) struct StartResult {
    /// It runs.
    pub(crate) operation: Option<OperationId>,
    /// Nothing runs: somebody else has to approve it first.
    pub(crate) request: Option<ApprovalId>,
    /// The facts moved: nothing was started, and this is the plan now.
    pub(crate) changed: Option<PlanView>,
}

/// Makes a plan; nothing changes.
#[server(prefix = "/rpc", endpoint = "plan", protocol = Wire)]
pub(crate) async fn plan(plan: PlanRequest) -> Result<PlanView, AppError> {
    let (console, actor) = caller()?;
    let permit = console.operations.permit_run(&actor, &plan.kind, &plan.params).await?;
    Ok(console.operations.plan(&permit, plan).await?)
}

/// Starts what was reviewed, or answers the plan as it is now.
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

/// Operations, newest first; of one cluster or of all.
#[server(prefix = "/rpc", endpoint = "operations", protocol = Wire)]
pub(crate) async fn operations(cluster: Option<ClusterId>) -> Result<Vec<OperationSummary>, AppError> {
    let (console, permit) = permitted::<act::ViewOperations>().await?;
    Ok(console.operations.operations(&permit, cluster, None, quorate_core::operations::MAX_LISTED).await?)
}

/// One operation in full.
#[server(prefix = "/rpc", endpoint = "operation", protocol = Wire)]
pub(crate) async fn operation(id: OperationId) -> Result<OperationDetail, AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_operation::<act::ViewOperations>(&actor, &id).await?;
    Ok(console.operations.operation(&permit, &id).await?)
}

/// Cancels, retries, skips, undoes or hands over.
#[server(prefix = "/rpc", endpoint = "steer", protocol = Wire)]
pub(crate) async fn apply_action(id: OperationId, choice: OperationAction) -> Result<OperationSummary, AppError> {
    let (console, actor) = caller()?;
    Ok(console.operations.apply_action(&actor, &id, choice).await?)
}
