//! Creates approval requests. A request stores the reviewed plan and a reason. A repeated request is not duplicated,
//! and the number of open requests in a cluster is limited.

use super::keep::end_in;
use crate::{
    actor::{Actor, Via},
    audit::AuditDraft,
    error::CoreError,
    operations::Operations,
};
use quorate_domain::{
    ApprovalId, ClusterId, Problem, ProblemKind,
    approval::{ApprovalRequest, ApprovalState, OPEN_MAX, WAITS_MILLIS, tidy_reason},
    plan::OperationClass,
};
use quorate_operations::Plan;
use quorate_store::ApprovalRow;
use serde_json::Value;

/// What a request asks for, before it is one.
pub(super) struct Wanted<'a> {
    pub(super) cluster: &'a ClusterId,
    pub(super) cluster_name: &'a str,
    pub(super) kind: &'a str,
    pub(super) class: OperationClass,
    pub(super) title: &'a str,
    pub(super) digest: String,
    pub(super) params: String,
    pub(super) view: String,
}

impl Operations {
    /// Makes a request to start `plan`; asking again for the same is the same request.
    pub(crate) async fn ask_approval(
        &self,
        actor: &Actor,
        plan: &Plan,
        params: &Value,
        reason: &str,
    ) -> Result<ApprovalId, CoreError> {
        let cluster = plan
            .cluster
            .as_ref()
            .ok_or_else(|| CoreError::internal("the two-person rule applies to a plan without a cluster"))?;
        let wanted = Wanted {
            cluster,
            cluster_name: &plan.cluster_name,
            kind: &plan.kind,
            class: plan.class,
            title: &plan.title,
            digest: plan.digest(),
            params: params.to_string(),
            view: write(&self.plan_view(plan).await?)?,
        };
        self.ask(actor, wanted, reason).await
    }

    /// Makes a request; asking again for the same is the same request.
    pub(super) async fn ask(&self, actor: &Actor, wanted: Wanted<'_>, reason: &str) -> Result<ApprovalId, CoreError> {
        let said = if reason.is_empty() {
            Err(format!("The two-person rule is enabled for {}: enter a reason for the approver", wanted.cluster_name))
        } else {
            tidy_reason(reason)
        };
        let (reason, now) = (said.map_err(|why| Problem::field("reason", why))?, self.clock.now());
        let Wanted { cluster, cluster_name, kind, class, title, digest, params, view } = wanted;
        let mut tx = self.store.begin().await?;
        if !tx.notes_of(cluster).await?.two_persons {
            return Err(CoreError::conflict(format!(
                "The two-person rule is no longer enabled for {cluster_name}; plan the operation again"
            )));
        }
        let open: Vec<ApprovalRequest> =
            tx.open_approvals(Some(cluster)).await?.into_iter().map(|of| of.at(now)).collect();
        let same = open.iter().find(|of| of.user == actor.user && of.kind == kind && of.digest == digest);
        if let Some(same) = same {
            if same.state == ApprovalState::Open {
                return Ok(same.id.clone());
            }
            end_in(&mut tx, same, same.state, "", now).await?;
        }
        if open.len() >= OPEN_MAX {
            let full = format!("{cluster_name} has reached the limit of {OPEN_MAX} open approval requests");
            return Err(Problem::new(ProblemKind::Conflict, full)
                .with_detail("Approve, reject or withdraw some requests first.")
                .into());
        }
        let id = ApprovalId::from_random(self.random());
        let token = match &actor.via {
            Via::Token { id, .. } => Some(id.clone()),
            Via::Session | Via::Cli => None,
        };
        let plan = if digest.is_empty() { String::new() } else { format!(", plan {}", &digest[..12]) };
        let request = ApprovalRequest {
            id: id.clone(),
            cluster: cluster.clone(),
            cluster_name: cluster_name.to_owned(),
            kind: kind.to_owned(),
            class,
            title: title.to_owned(),
            digest,
            state: ApprovalState::Open,
            requested_by: actor.label(),
            user: actor.user.clone(),
            reason,
            requested_at: now,
            expires_at: now.plus_millis(WAITS_MILLIS),
            decided_by: String::new(),
            decided_at: None,
            decision: String::new(),
            operation: None,
        };
        let detail = format!("{id}{plan}: {}", request.reason);
        tx.insert_approval(&ApprovalRow { request, params, view, token }).await?;
        AuditDraft::by(actor, "approval.request", title).detail(&detail).write(&mut tx, now).await?;
        tx.commit().await?;
        self.tell_approval(&id).await;
        Ok(id)
    }
}

fn write(value: &impl serde::Serialize) -> Result<String, CoreError> {
    serde_json::to_string(value).map_err(|e| CoreError::caused("cannot serialize an approval request", e))
}
