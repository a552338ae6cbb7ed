//! Findings and their settings.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::findings::{ALERTS_PER_PAGE, AlertsPage, Calls};
use quorate_core::act;
use quorate_domain::edits::EditVersion;
use quorate_domain::ids::SilenceId;
use quorate_domain::monitoring::activity::Activity;
use quorate_domain::monitoring::findings::{
    AcceptLoss, AlertState, FindingCode, FindingSettings, FindingStatus, FleetFindings, NewSilence, Queue,
    RevertPreview, Thresholds,
};
use quorate_domain::{ClusterId, Problem, Scope};

#[async_trait]
impl Calls for RequestContext {
    async fn alerts(&self, before: Option<i64>) -> Result<AlertsPage, Problem> {
        let (permit, monitoring) = (self.authorize::<act::ViewClusters>().await?, &self.console.monitoring);
        let firing = monitoring.alerts(&permit, AlertState::Firing, None, None, u32::MAX).await?;
        let mut findings = monitoring.findings(&permit);
        findings.retain(|status| status.needs_attention() && firing.iter().any(|alert| alert.is_about(status)));

        Ok(AlertsPage {
            firing,
            findings,
            silences: monitoring.silences(&permit).await?,
            resolved: monitoring.alerts(&permit, AlertState::Resolved, None, before, ALERTS_PER_PAGE).await?,
        })
    }

    async fn create_silence(&self, silence: NewSilence) -> Result<(), Problem> {
        let scope = silence.cluster.clone().map_or(Scope::Global, Scope::Cluster);
        let permit = self.authorize_in::<act::ConfigureClusters>(scope).await?;
        self.console.monitoring.create_silence(&permit, silence).await?;
        Ok(())
    }

    async fn end_silence(&self, id: SilenceId) -> Result<(), Problem> {
        let permit = self.console.auth.permit_silence::<act::ConfigureClusters>(self.actor()?, &id).await?;
        Ok(self.console.monitoring.end_silence(&permit, &id).await?)
    }

    async fn fleet_findings(&self) -> Result<FleetFindings, Problem> {
        let permit = self.authorize::<act::ViewClusters>().await?;
        Ok(self.console.monitoring.fleet_findings(&permit))
    }

    async fn cluster_findings(&self, id: ClusterId) -> Result<Vec<FindingStatus>, Problem> {
        let permit = self.authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
        Ok(self.console.monitoring.cluster_findings(&permit).unwrap_or_default())
    }

    async fn dismiss_finding(&self, id: ClusterId, code: FindingCode, dismissed: bool) -> Result<(), Problem> {
        let permit = self.authorize_in::<act::ConfigureClusters>(Scope::Cluster(id.clone())).await?;
        let _lock = self.edits.lock(&Object::FindingSettings(id)).await;
        let changed = self.console.monitoring.change_settings(&permit, |settings| {
            settings.dismissed.retain(|existing| *existing != code);
            settings.dismissed.extend(dismissed.then_some(code));
        });
        changed.await?;
        Ok(())
    }

    async fn accept_loss(
        &self,
        id: ClusterId,
        code: FindingCode,
        subject: String,
    ) -> Result<Vec<FindingStatus>, Problem> {
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(id.clone())).await?;
        self.console.monitoring.accept_loss(&permit, &AcceptLoss { code, subject: Some(subject) }).await?;
        self.cluster_findings(id).await
    }

    async fn cluster_queues(&self, id: ClusterId) -> Result<Vec<Queue>, Problem> {
        let permit = self.authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
        Ok(self.console.monitoring.queues(&permit)?)
    }

    async fn set_queue(&self, id: ClusterId, queue: Queue, is_queue: bool) -> Result<Vec<FindingStatus>, Problem> {
        let permit = self.authorize_in::<act::ManageSnapshots>(Scope::Cluster(id.clone())).await?;
        self.console.monitoring.set_queue(&permit, &queue, is_queue).await?;
        self.cluster_findings(id).await
    }

    async fn cluster_thresholds(&self, id: ClusterId) -> Result<FindingSettings, Problem> {
        let permit = self.authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
        Ok(self.console.monitoring.settings(&permit).await?)
    }

    async fn set_thresholds(
        &self,
        id: ClusterId,
        values: Thresholds,
        metrics_url: String,
        version: EditVersion,
    ) -> Result<(), Problem> {
        let _lock = self.begin_edit(Object::FindingSettings(id.clone()), &version).await?;
        let permit = self.authorize_in::<act::ConfigureClusters>(Scope::Cluster(id)).await?;
        self.console
            .monitoring
            .change_settings(&permit, |settings| (settings.thresholds, settings.metrics_url) = (values, metrics_url))
            .await?;
        Ok(())
    }

    async fn activity_sample(&self, id: ClusterId) -> Result<Activity, Problem> {
        let permit = self.authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
        Ok(self.console.monitoring.activity(&permit).await?)
    }

    async fn revert_previews(&self, id: ClusterId, inspect: bool) -> Result<Vec<RevertPreview>, Problem> {
        let permit = self.authorize_in::<act::CheckHosts>(Scope::Cluster(id)).await?;
        Ok(self.console.monitoring.revert_previews(&permit, inspect).await?)
    }

    async fn diagnose_cluster(&self, id: ClusterId) -> Result<Vec<FindingStatus>, Problem> {
        let permit = self.authorize_in::<act::CheckHosts>(Scope::Cluster(id.clone())).await?;
        self.console.monitoring.diagnose(&permit).await?;
        self.cluster_findings(id).await
    }
}
