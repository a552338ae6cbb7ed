//! Ends expired or obsolete approval requests, with an audit record. Approval checks the same conditions itself; this
//! job only keeps the lists current.

use crate::{
    actor::Actor,
    audit::{AuditDraft, CONSOLE},
    error::CoreError,
    jobs::Jobs,
    operations::Operations,
};
use quorate_domain::{
    ClusterId, Timestamp,
    approval::{ApprovalRequest, ApprovalState},
};
use quorate_store::{Decided, Tx};
use std::time::Duration;

/// How often it is looked for them.
const LOOK_EVERY: Duration = Duration::from_secs(2);

impl Operations {
    pub(crate) fn start_approval_expiry_job(&self, jobs: &Jobs) {
        jobs.every("approval_expiry", LOOK_EVERY, self, |service| async move { service.end_old_approvals().await });
    }

    async fn end_old_approvals(&self) -> Result<(), CoreError> {
        let (now, open) = (self.clock.now(), self.store.open_approvals().await?);
        for (request, token) in &open {
            if now >= request.expires_at {
                self.end_by_console(request, ApprovalState::Expired, "").await?;
            } else if let Err(why) = self.asker_now(request, token.as_ref()).await? {
                self.end_by_console(request, ApprovalState::Void, &why).await?;
            }
        }
        let ruled = self.store.clusters_with_two_persons().await?;
        let waiting = |cluster: &ClusterId| open.iter().filter(|(of, _)| of.cluster == *cluster).count();
        for view in self.live()?.views() {
            let shown = (view.notes.two_persons, view.notes.requests as usize);
            if shown != (ruled.contains(&view.id), waiting(&view.id)) {
                self.clusters.show_notes(&view.id, self.store.notes_of(&view.id).await?);
            }
        }
        Ok(())
    }

    /// Ends a request by the console, unless it was decided meanwhile.
    pub(super) async fn end_by_console(
        &self,
        request: &ApprovalRequest,
        state: ApprovalState,
        why: &str,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        end_in(&mut tx, request, state, why, self.clock.now()).await?;
        tx.commit().await?;
        self.tell_approval(&request.id).await;
        Ok(())
    }
}

/// Ends a request by the console within `tx`, with its audit row, unless it was decided meanwhile.
pub(super) async fn end_in(
    tx: &mut Tx,
    request: &ApprovalRequest,
    state: ApprovalState,
    why: &str,
    at: Timestamp,
) -> Result<(), CoreError> {
    decide_in(tx, request, None, Decided { state, by: CONSOLE, reason: why, at, operation: None }).await?;
    Ok(())
}

/// Decides a request within `tx`, with the audit row of whoever did, or of the console. Says whether it did: not where the request
/// was decided meanwhile.
pub(super) async fn decide_in(
    tx: &mut Tx,
    request: &ApprovalRequest,
    by: Option<&Actor>,
    decided: Decided<'_>,
) -> Result<bool, CoreError> {
    let Decided { state, reason, at, .. } = decided;
    if !tx.decide_approval(&request.id, decided).await? {
        return Ok(false);
    }
    let verb = match state {
        ApprovalState::Approved => "approval.approve",
        ApprovalState::Rejected => "approval.reject",
        ApprovalState::Withdrawn => "approval.withdraw",
        ApprovalState::Expired => "approval.expire",
        ApprovalState::Open | ApprovalState::Void => "approval.void",
    };
    let draft = match by {
        Some(actor) => AuditDraft::by(actor, verb, &request.title),
        None => AuditDraft::by_console(verb, &request.title),
    };
    let detail = format!("{}, requested by {}: {reason}", request.id, request.requested_by);
    draft.detail(&detail).write(tx, at).await?;
    Ok(true)
}

/// Voids all open requests of a cluster, or of all, within `tx`; answers them.
pub(crate) async fn void_all(
    tx: &mut Tx,
    cluster: Option<&ClusterId>,
    why: &str,
    at: Timestamp,
) -> Result<Vec<ApprovalRequest>, CoreError> {
    let open = tx.open_approvals(cluster).await?;
    for request in &open {
        end_in(tx, request, ApprovalState::Void, why, at).await?;
    }
    Ok(open)
}
