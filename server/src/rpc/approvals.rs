//! Approval requests and the two-person rule.

use super::RequestContext;
use crate::http::admission::reserve_for_approval;
use async_trait::async_trait;
use quorate_app::rpc::approvals::{ApprovalResult, Calls};
use quorate_core::act;
use quorate_domain::operations::approval::{ApprovalDetail, ApprovalOutcome, ApprovalRequest, TwoPersonRule};
use quorate_domain::{ApprovalId, ClusterId, Problem, Scope};

#[async_trait]
impl Calls for RequestContext {
    async fn approvals(&self, cluster: Option<ClusterId>) -> Result<Vec<ApprovalRequest>, Problem> {
        let permit = self.authorize::<act::ViewOperations>().await?;
        Ok(self.console.operations.approvals(&permit, cluster).await?)
    }

    async fn approval(&self, id: ApprovalId) -> Result<ApprovalDetail, Problem> {
        let actor = self.actor()?;
        let permit = self.console.auth.permit_approval::<act::ViewOperations>(actor, &id).await?;
        Ok(self.console.operations.approval(&permit, &id).await?)
    }

    async fn check_approval(&self, id: ApprovalId) -> Result<bool, Problem> {
        let actor = self.actor()?;
        let permit = self.console.auth.permit_approval_decision(actor, &id).await?;
        let _share = reserve_for_approval(&self.budget, &self.console, actor, &id).await?;
        Ok(self.console.operations.check_approval(&permit, &id).await?.same)
    }

    async fn approve(&self, id: ApprovalId, reason: String) -> Result<ApprovalResult, Problem> {
        let actor = self.actor()?;
        let permit = self.console.auth.permit_approval_decision(actor, &id).await?;
        let _share = reserve_for_approval(&self.budget, &self.console, actor, &id).await?;
        Ok(match self.console.operations.approve(&permit, &id, &reason).await? {
            ApprovalOutcome::Started { operation } => {
                ApprovalResult { operation: Some(operation), plan_changed: false }
            }
            ApprovalOutcome::SwitchedOff => ApprovalResult { operation: None, plan_changed: false },
            ApprovalOutcome::PlanChanged { .. } => ApprovalResult { operation: None, plan_changed: true },
        })
    }

    async fn reject(&self, id: ApprovalId, reason: String) -> Result<(), Problem> {
        let actor = self.actor()?;
        let permit = self.console.auth.permit_approval_decision(actor, &id).await?;
        self.console.operations.reject(&permit, &id, &reason).await?;
        Ok(())
    }

    async fn withdraw(&self, id: ApprovalId) -> Result<(), Problem> {
        let actor = self.actor()?;
        let permit = self.console.auth.permit_approval_decision(actor, &id).await?;
        self.console.operations.withdraw(&permit, &id).await?;
        Ok(())
    }

    async fn set_two_person_rule(
        &self,
        cluster: ClusterId,
        on: bool,
        reason: String,
    ) -> Result<Option<ApprovalId>, Problem> {
        let permit = self.authorize_in::<act::RunDangerous>(Scope::Cluster(cluster)).await?;
        Ok(self.console.operations.set_two_person_rule(&permit, TwoPersonRule { on, reason }).await?.request)
    }
}
