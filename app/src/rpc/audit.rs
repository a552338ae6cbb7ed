//! The audit trail.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::audit::{AuditFilter, AuditPage, AuditVerdict};

/// One page of what a filter finds, newest first.
#[server(prefix = "/rpc", endpoint = "audit", protocol = Wire)]
pub(crate) async fn audit(filter: AuditFilter, before: Option<i64>) -> Result<AuditPage, AppError> {
    let (console, permit) = permitted::<act::ViewAudit>().await?;
    Ok(console.audit.search_audit(&permit, &filter, before, 100).await?)
}

/// Whether the whole trail fits together, and an anchor that was kept elsewhere (empty for none) is still in it.
#[server(prefix = "/rpc", endpoint = "verify_audit", protocol = Wire)]
pub(crate) async fn verify_audit(anchor: String) -> Result<AuditVerdict, AppError> {
    let (console, permit) = permitted::<act::ViewAudit>().await?;
    Ok(console.audit.verify_audit(&permit, &anchor).await?)
}
