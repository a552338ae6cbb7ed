//! The audit log and the audit report.

use super::RequestContext;
use async_trait::async_trait;
use quorate_app::rpc::audit::Calls;
use quorate_core::act;
use quorate_domain::audit::{AuditFilter, AuditPage, AuditVerdict};
use quorate_domain::report::ReportTables;
use quorate_domain::{Problem, ProblemKind};

#[async_trait]
impl Calls for RequestContext {
    async fn audit(&self, filter: AuditFilter, before: Option<i64>) -> Result<AuditPage, Problem> {
        let permit = self.authorize::<act::ViewAudit>().await?;
        Ok(self.console.audit.search_audit(&permit, &filter, before, 100).await?)
    }

    async fn verify_audit(&self, anchor: String) -> Result<AuditVerdict, Problem> {
        let permit = self.authorize::<act::ViewAudit>().await?;
        Ok(self.console.audit.verify_audit(&permit, &anchor).await?)
    }

    async fn report(&self, cluster: Option<String>) -> Result<ReportTables, Problem> {
        let id = cluster.map(|text| text.parse()).transpose();
        let id = id.map_err(|_| Problem::new(ProblemKind::NotFound, "Cluster not found"))?;
        Ok(crate::transfers::report::create(&self.console, self.actor()?, id).await?.tables())
    }
}
