//! Applies `domain::operations::capabilities` to plans and recovery options.

use crate::error::PlanError;
use crate::plan::Plan;
use crate::planner::Planner;
use quorate_domain::ClusterId;
use quorate_domain::backups::snapshots::SurvivorSummary;
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::capabilities::{Capability, capability};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

impl Planner {
    /// Returns the reason and remedy if `kind` cannot run on the cluster.
    async fn missing_capability(&self, id: &ClusterId, kind: OperationKind) -> Result<Option<Capability>, PlanError> {
        let Some(mut record) = self.clusters.cluster(id).await? else { return Ok(None) };
        // The recorded version can predate an upgrade, so do not reject it as too old here. Each planner checks the
        // running version itself.
        record.version = record.version.max(Version::OLDEST_MANAGED);
        let pki = self.secrets.pki(id).await.map_err(|reason| PlanError::field("cluster", reason))?;
        Ok(Some(capability(&record, &pki, kind)).filter(|capability| !capability.possible))
    }

    pub(crate) async fn check_capability(&self, kind: OperationKind, plan: &mut Plan) -> Result<(), PlanError> {
        let Some(id) = &plan.cluster else { return Ok(()) };
        if let Some(Capability { reason, remedy, .. }) = self.missing_capability(id, kind).await? {
            plan.checks.insert(0, Check::new(CheckKind::Capability, "", Verdict::Fail, reason, remedy));
        }
        Ok(())
    }

    /// Refuses every recovery option of a cluster that cannot be recovered.
    pub(crate) async fn refuse_unsupported_recovery_options(
        &self,
        mut survivors: SurvivorSummary,
    ) -> Result<SurvivorSummary, PlanError> {
        if let Some(missing_capability) =
            self.missing_capability(&survivors.cluster, OperationKind::RescueCluster).await?
        {
            for option in &mut survivors.options {
                option.refused = format!("{}. {}", missing_capability.reason, missing_capability.remedy);
            }
        }
        Ok(survivors)
    }
}
