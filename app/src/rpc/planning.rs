//! The progress of a plan that is being created.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::operations::planning::PendingPlanningHosts;

/// Returns the hosts that the caller's latest plan request is waiting for.
#[server(prefix = "/rpc", endpoint = "planning_progress", protocol = Wire)]
pub(crate) async fn planning_progress() -> Result<PendingPlanningHosts, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    Ok(console.operations.planning_waits(&permit))
}
