//! The audit log and the audit report.

use super::wire::calls;
use quorate_domain::audit::{AuditFilter, AuditPage, AuditVerdict};
use quorate_domain::report::ReportTables;

calls! {
    /// Returns one page of matching records, newest first.
    operator fn audit(filter: AuditFilter, before: Option<i64>) -> AuditPage;

    /// Verifies the audit log's hash chain. If `anchor` (a previously saved hash) is not empty, the chain must contain it.
    operator fn verify_audit(anchor: String) -> AuditVerdict;

    /// Creates the audit report for the cluster with this ID, or for all visible clusters.
    viewer fn report(cluster: Option<String>) -> ReportTables;
}
