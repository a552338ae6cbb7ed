//! Ends expired or obsolete approval requests, with an audit record. The same conditions are checked when a user
//! approves a request, so this job only keeps the lists of requests current.

use crate::actor::Actor;
use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::error::CoreError;
use crate::jobs::Jobs;
use crate::operations::Operations;
use quorate_domain::operations::approval::{ApprovalRequest, ApprovalState};
use quorate_domain::{ClusterId, Timestamp};
use quorate_store::{ApprovalDecision, Tx};
use std::time::Duration;

const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[quorate_macros::boxed_futures]
impl Operations {
    pub(crate) fn start_approval_expiry_job(&self, jobs: &Jobs) {
        jobs.every("approval_expiry", EXPIRY_CHECK_INTERVAL, self, |service| async move {
            service.close_stale_requests().await
        });
    }

    async fn close_stale_requests(&self) -> Result<(), CoreError> {
        let (now, open) = (self.clock.now(), self.store.open_approvals().await?);
        for (request, token) in &open {
            if now >= request.expires_at {
                self.close_request_as_console(request, ApprovalState::Expired, "").await?;
            } else if let Err(reason) = self.requester_access(request, token.as_ref()).await? {
                self.close_request_as_console(request, ApprovalState::Void, &reason).await?;
            }
        }
        let with_rule = self.store.clusters_with_two_person_rule().await?;
        let open_count = |cluster: &ClusterId| open.iter().filter(|(request, _)| request.cluster == *cluster).count();
        for view in self.live()?.views() {
            let published = (view.notes.two_person_rule, view.notes.requests as usize);
            if published != (with_rule.contains(&view.id), open_count(&view.id)) {
                self.clusters.publish_notes(&view.id, self.store.cluster_notes(&view.id).await?);
            }
        }
        Ok(())
    }

    /// Closes a request on behalf of the console, unless it has already been decided.
    pub(super) async fn close_request_as_console(
        &self,
        request: &ApprovalRequest,
        state: ApprovalState,
        reason: &str,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        close_request(&mut tx, request, state, reason, self.clock.now()).await?;
        tx.commit().await?;
        self.publish_approval(&request.id).await;
        Ok(())
    }
}

/// Closes a request on behalf of the console in `tx`, with an audit record, unless it has already been decided.
pub(super) async fn close_request(
    tx: &mut Tx,
    request: &ApprovalRequest,
    state: ApprovalState,
    reason: &str,
    at: Timestamp,
) -> Result<(), CoreError> {
    store_decision(
        tx,
        request,
        None,
        ApprovalDecision { state, decided_by: CONSOLE_ACTOR, reason, at, operation: None },
    )
    .await?;
    Ok(())
}

/// Stores a decision and its audit record in `tx`. `decided_by` is `None` for the console. Returns false if the request
/// has already been decided.
pub(super) async fn store_decision(
    tx: &mut Tx,
    request: &ApprovalRequest,
    decided_by: Option<&Actor>,
    decision: ApprovalDecision<'_>,
) -> Result<bool, CoreError> {
    let ApprovalDecision { state, reason, at, .. } = decision;
    if !tx.decide_approval(&request.id, decision).await? {
        return Ok(false);
    }
    let action = match state {
        ApprovalState::Approved => "approval.approve",
        ApprovalState::Rejected => "approval.reject",
        ApprovalState::Withdrawn => "approval.withdraw",
        ApprovalState::Expired => "approval.expire",
        ApprovalState::Open | ApprovalState::Void => "approval.void",
    };
    let draft = match decided_by {
        Some(actor) => AuditDraft::by(actor, action, &request.title),
        None => AuditDraft::by_console(action, &request.title),
    };
    let detail = format!("{}, requested by {}: {reason}", request.id, request.requested_by);
    draft.detail(&detail).write(tx, at).await?;
    Ok(true)
}

/// Voids all open requests of one cluster or of all clusters in `tx`, and returns them.
pub(crate) async fn void_open_requests(
    tx: &mut Tx,
    cluster: Option<&ClusterId>,
    reason: &str,
    at: Timestamp,
) -> Result<Vec<ApprovalRequest>, CoreError> {
    let open = tx.open_approvals(cluster).await?;
    for request in &open {
        close_request(tx, request, ApprovalState::Void, reason, at).await?;
    }
    Ok(open)
}
