//! A cluster's readiness list, and the steps that need no form.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::readiness::Calls;
use quorate_core::act;
use quorate_domain::monitoring::readiness::{Readiness, StepCode};
use quorate_domain::{ClusterId, Problem, ProblemKind, Scope, VaultId};

#[async_trait]
impl Calls for RequestContext {
    async fn readiness(&self, id: ClusterId) -> Result<Option<Readiness>, Problem> {
        let permit = self.authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
        match self.console.monitoring.readiness(&permit).await.map_err(Problem::from) {
            Err(problem) if problem.kind == ProblemKind::NotFound => Ok(None),
            result => result.map(Some),
        }
    }

    async fn set_step_needed(&self, id: ClusterId, step: StepCode, is_needed: bool) -> Result<(), Problem> {
        let permit = self.authorize_in::<act::ConfigureClusters>(Scope::Cluster(id.clone())).await?;
        let _lock = self.edits.lock(&Object::FindingSettings(id)).await;
        self.console.monitoring.change_settings(&permit, |settings| settings.set_needed(step, is_needed)).await?;
        Ok(())
    }

    async fn back_up_to(&self, id: ClusterId, vault: VaultId) -> Result<(), Problem> {
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(id)).await?;
        Ok(self.console.backups.back_up_to(&permit, &vault).await?)
    }

    async fn test_restore(&self, id: ClusterId) -> Result<(), Problem> {
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(id.clone())).await?;
        let drill_permit = self.authorize_in::<act::TakeSnapshots>(Scope::Cluster(id)).await?;
        Ok(self.console.backups.test_restore(&permit, &drill_permit).await?)
    }
}
