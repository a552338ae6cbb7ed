//! The post-operation health check (soak), and the audit record of a paused or finished operation.
//!
//! A soak changes nothing on hosts. Its result is informational and blocks nothing.

use super::{Engine, parse_plan};
use crate::engine::executor::{StepContext, StepExecutor};
use crate::error::OperationError;
use futures::FutureExt;
use futures::future::ready;
use quorate_domain::OperationId;
use quorate_domain::audit::AuditOutcome;
use quorate_domain::operations::{OperationState, Progress};
use quorate_store::{NewAuditEntry, OperationRow, Tx};
use std::sync::Arc;
use std::time::Duration;

const SOAK_DURATION: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(3);

impl Engine {
    pub(super) fn start_soak(&self, id: OperationId) {
        let engine = self.clone();
        self.spawn(async move {
            let Some(healthy) = engine.stays_healthy(&id).await else { return };
            if let Err(error) = engine.store_soak_result(&id, healthy).await {
                tracing::warn!(operation = %id, %error, "cannot save the post-operation health check result");
            }
        });
    }

    /// Returns `None` if the plan has no health check to repeat, or a later operation has interrupted the check.
    async fn stays_healthy(&self, id: &OperationId) -> Option<bool> {
        let row = self.0.store.operation(id).await.ok()??;
        if !row.reason.is_empty() {
            return Some(false);
        }
        let plan = parse_plan(&row).ok()?;
        let (cluster, down) = crate::plan::final_health_check_target(&plan)?;
        let task = StepContext {
            operation: row.id.clone(),
            cluster: row.cluster.clone(),
            step: plan.steps.len(),
            output: Arc::new(|_, _, _| {}),
            // A finished operation cannot be cancelled.
            cancelled: Arc::new(|| ready(false).boxed()),
        };
        let executor = StepExecutor { planner: self.0.planner.clone(), task };
        let deadline = tokio::time::Instant::now() + SOAK_DURATION;
        while tokio::time::Instant::now() < deadline {
            if let Err(reason) = executor.check_members_agree(cluster, down).await {
                if self.is_superseded(&row).await {
                    return None;
                }
                tracing::warn!(operation = %row.id, why = %reason, "post-operation health check failed");
                return Some(false);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Some(true)
    }

    /// Whether a later operation has started on the cluster. An unhealthy member then does not count against `row`.
    async fn is_superseded(&self, row: &OperationRow) -> bool {
        let newest = self.0.store.operations(1, None, row.cluster.as_ref()).await;
        newest.is_ok_and(|rows| rows.iter().any(|newest| newest.id != row.id))
    }

    async fn store_soak_result(&self, id: &OperationId, healthy: bool) -> Result<(), OperationError> {
        let mut tx = self.0.store.begin().await?;
        tx.set_soak_result(id, healthy).await?;
        tx.commit().await?;
        if let Some(row) = self.0.store.operation(id).await? {
            self.0.events.progress_changed(id, None, &self.progress(&row).await?);
        }
        Ok(())
    }

    /// Restarts the soaks that a console restart interrupted, for recently finished operations.
    pub(super) async fn resume_soaks(&self) -> Result<(), OperationError> {
        let cutoff = self.now().plus_millis(-10 * 60 * 1000);
        for row in self.0.store.operations(20, None, None).await? {
            if row.state == OperationState::Done && row.recheck_passed.is_none() && row.updated_at >= cutoff {
                self.start_soak(row.id);
            }
        }
        Ok(())
    }

    pub(super) async fn audit_outcome(
        &self,
        tx: &mut Tx,
        id: &OperationId,
        progress: &Progress,
        detail: &str,
    ) -> Result<(), OperationError> {
        let row = tx.operation(id).await?.ok_or_else(|| OperationError::NotFound(id.clone()))?;
        let has_failed =
            progress.state == OperationState::Stuck || !(progress.state.is_unfinished() || row.reason.is_empty());
        let audit = NewAuditEntry {
            at: self.now(),
            actor: row.actor.clone(),
            source: String::new(),
            action: format!("operation.{}", progress.state.as_str()),
            object: row.title.clone(),
            outcome: if has_failed { AuditOutcome::Failed } else { AuditOutcome::Ok },
            detail: shorten_to_one_line(&if detail.is_empty() { id.to_string() } else { format!("{id}: {detail}") }),
        };
        tx.insert_audit(&audit).await?;
        Ok(())
    }
}

/// Shortens text to one line for the audit log. The operation's page shows the full reason.
fn shorten_to_one_line(text: &str) -> String {
    text.chars().take(400).map(|c| if c == '\n' { ';' } else { c }).filter(|c| !c.is_control()).collect()
}
