//! The progress of a plan that is being created.

use super::RequestContext;
use async_trait::async_trait;
use quorate_app::rpc::planning::Calls;
use quorate_core::act;
use quorate_domain::Problem;
use quorate_domain::operations::planning::PendingPlanningHosts;

#[async_trait]
impl Calls for RequestContext {
    async fn planning_progress(&self) -> Result<PendingPlanningHosts, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        Ok(self.console.operations.planning_waits(&permit))
    }
}
