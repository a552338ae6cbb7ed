//! The audit log.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::audit::{AuditFilter, AuditPage, AuditVerdict};

/// Returns one page of matching records, newest first.
#[server(prefix = "/rpc", endpoint = "audit", protocol = Wire)]
pub(crate) async fn audit(filter: AuditFilter, before: Option<i64>) -> Result<AuditPage, AppError> {
    let (console, permit) = authorize::<act::ViewAudit>().await?;
    Ok(console.audit.search_audit(&permit, &filter, before, 100).await?)
}

/// Verifies the audit log's hash chain. If `anchor` (a previously saved hash) is not empty, the chain must contain it.
#[server(prefix = "/rpc", endpoint = "verify_audit", protocol = Wire)]
pub(crate) async fn verify_audit(anchor: String) -> Result<AuditVerdict, AppError> {
    let (console, permit) = authorize::<act::ViewAudit>().await?;
    Ok(console.audit.verify_audit(&permit, &anchor).await?)
}
