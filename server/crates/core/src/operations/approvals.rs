//! Approval requests under the two-person rule. An approval plans again and starts the operation in one transaction, if
//! both people are still authorized.
//!
//! The way around it is the machine itself: `quorate cluster two-person-rule-off`, which is an audit row and on the cluster's page.

mod ask;
mod keep;
mod persons;
mod rule;

use keep::decide_in;
pub(crate) use keep::void_all;

use crate::{
    actor::Actor,
    audit::AuditDraft,
    error::{CoreError, chain},
    operations::{By, Go, Operations, redact},
    permit::{Permit, RunPermit, act},
};
use persons::Standing;
use quorate_domain::{
    ApprovalId, ClusterId, OperationId, Problem, ProblemKind, Scope,
    approval::{
        ApprovalCheck, ApprovalDetail, ApprovalOutcome, ApprovalRequest, ApprovalState, Decision, RULE_OFF, tidy_reason,
    },
    live::LiveMessage,
    plan::PlanView,
};
use quorate_operations::Plan;
use quorate_store::{ApprovalRow, Decided, Tx};
use serde_json::Value;

/// How many requests a list has at most.
pub const LIST_MAX: u32 = 200;

/// Two persons who agree.
pub(crate) struct Approving<'a> {
    /// What the first one asked for.
    pub(crate) request: &'a ApprovalRequest,
    /// The second one.
    pub(crate) approver: &'a Actor,
    /// Why.
    pub(crate) reason: &'a str,
    /// The first one, as it was seen that they still may.
    asker: &'a Standing,
    /// The second one, likewise.
    second: &'a Standing,
}

impl Operations {
    /// Requests, open ones first, then the newest; of one cluster or of all.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn approvals(
        &self,
        permit: &Permit<act::ViewOperations>,
        cluster: Option<ClusterId>,
    ) -> Result<Vec<ApprovalRequest>, CoreError> {
        let now = self.clock.now();
        let found = self.store.approvals(cluster.as_ref(), &permit.actor().rights.seen(), LIST_MAX).await?;
        Ok(found.into_iter().map(|request| request.at(now)).collect())
    }

    /// One request with the plan as it was reviewed, and what the permit's holder may do with it now.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn approval(
        &self,
        permit: &Permit<act::ViewOperations>,
        id: &ApprovalId,
    ) -> Result<ApprovalDetail, CoreError> {
        let row = self.approval_row(permit.actor(), id).await?;
        let second = self.why_not_second(permit.actor(), &row).await?.is_none();
        let request = row.request.at(self.clock.now());
        let mut plan: Option<PlanView> = if row.view.is_empty() { None } else { Some(read(&row.view)?) };
        if let Some(plan) = &mut plan {
            redact(&permit.actor().rights, plan);
        }
        let decisions = decisions(permit.actor(), &request, second);
        Ok(ApprovalDetail { request, plan, decisions })
    }

    /// What the plan of a request would be now. Changes nothing.
    ///
    /// # Errors
    /// `NotFound`; `Conflict` where it is no operation; parameters that cannot be right any more.
    pub async fn check_approval(&self, permit: &RunPermit, id: &ApprovalId) -> Result<ApprovalCheck, CoreError> {
        let row = self.approval_for(permit, id).await?;
        if row.request.kind == RULE_OFF {
            return Err(CoreError::conflict("This request is to disable the two-person rule, so it has no plan"));
        }
        let plan = self.make_plan(permit, &row.request.kind, read(&row.params)?).await?;
        Ok(ApprovalCheck { same: is_reviewed(&plan, &row)?, plan: self.plan_view(&plan).await? })
    }

    /// Approves a request, and starts what it asks for if its plan is still the one that was reviewed; otherwise starts nothing and
    /// answers the plan as it is now.
    ///
    /// # Errors
    /// `NotFound`; `Forbidden` for whoever is no second person; `Reauthenticate`; `Invalid` at `reason`; `Conflict` when it is not
    /// open (any more), or cannot start now, or when what one of both may was changed meanwhile.
    pub async fn approve(
        &self,
        permit: &RunPermit,
        id: &ApprovalId,
        reason: &str,
    ) -> Result<ApprovalOutcome, CoreError> {
        let row = self.approval_for(permit, id).await?;
        let (request, actor) = (&row.request, permit.actor());
        still_open(&request.clone().at(self.clock.now()))?;
        self.check_second(actor, &row).await?;
        let reason = tidy_reason(reason).map_err(|why| Problem::field("reason", why))?;
        self.auth.check_dangerous(actor, &request.title).await?;
        let (second, asker) = (self.approver(actor).await?, self.asker(request, row.token.as_ref()).await?);
        let approving = Approving { request, approver: actor, reason: &reason, asker: &asker, second: &second };
        if request.kind == RULE_OFF {
            self.switch_off_approved(&approving).await?;
            return Ok(ApprovalOutcome::SwitchedOff);
        }
        let plan = self.plan_for_both(&asker.actor, permit, &row).await?;
        let ready = self.ready_to_start(&plan, is_reviewed(&plan, &row)?, &request.user).await;
        if !matches!(ready, Ok(Some(_))) {
            // What another approver started meanwhile is in its way: that is the news then.
            still_open(&self.approval_row(actor, id).await?.request)?;
        }
        let Some(stuck) = ready? else {
            return Ok(ApprovalOutcome::PlanChanged { plan: Box::new(self.plan_view(&plan).await?) });
        };
        // A plan can take seconds, in which rights and tokens go.
        self.asker(request, row.token.as_ref()).await?;
        let draft = AuditDraft::of(&request.requested_by, "", "operation.start", &plan.title);
        let by = By::Two(&approving);
        let operation = self.accept_after(Go { plan: &plan, actor: &request.requested_by, draft, stuck, by }).await?;
        Ok(ApprovalOutcome::Started { operation })
    }

    /// Says no to a request.
    ///
    /// # Errors
    /// `NotFound`; `Forbidden` for whoever made it; `Invalid` at `reason`; `Conflict` when it is not open (any more).
    pub async fn reject(
        &self,
        permit: &RunPermit,
        id: &ApprovalId,
        reason: &str,
    ) -> Result<ApprovalRequest, CoreError> {
        let request = self.approval_for(permit, id).await?.request;
        if request.user == permit.actor().user {
            let why = "You made this request; withdraw it instead";
            return Err(Problem::new(ProblemKind::Forbidden, why).into());
        }
        let reason = tidy_reason(reason).map_err(|why| Problem::field("reason", why))?;
        self.end_approval(permit.actor(), &request, ApprovalState::Rejected, &reason).await
    }

    /// Takes an own request back.
    ///
    /// # Errors
    /// `NotFound`; `Forbidden` for somebody else's; `Conflict` when it is not open (any more).
    pub async fn withdraw(&self, permit: &RunPermit, id: &ApprovalId) -> Result<ApprovalRequest, CoreError> {
        let request = self.approval_for(permit, id).await?.request;
        if request.user != permit.actor().user {
            let why = format!("{} made this request; reject it instead", request.requested_by);
            return Err(Problem::new(ProblemKind::Forbidden, why).into());
        }
        self.end_approval(permit.actor(), &request, ApprovalState::Withdrawn, "").await
    }

    /// Decides a request for an approval within `tx`, with its audit row, if both still may.
    ///
    /// # Errors
    /// `Conflict` when it was decided, or expired, or rights were changed meanwhile; nothing may be committed then.
    pub(crate) async fn settle_approval(
        &self,
        tx: &mut Tx,
        approving: &Approving<'_>,
        operation: Option<&OperationId>,
    ) -> Result<(), CoreError> {
        let Approving { request, approver, reason, .. } = *approving;
        self.check_both(approving).await?;
        let (by, at) = (approver.label(), self.clock.now());
        let decided = Decided { state: ApprovalState::Approved, by: &by, reason, at, operation };
        if decide_in(tx, request, Some(approver), decided).await? {
            return Ok(());
        }
        Err(decided_meanwhile(tx, &request.id).await?)
    }

    /// Ends a request without anything following.
    async fn end_approval(
        &self,
        actor: &Actor,
        request: &ApprovalRequest,
        state: ApprovalState,
        reason: &str,
    ) -> Result<ApprovalRequest, CoreError> {
        let (by, at) = (actor.label(), self.clock.now());
        still_open(&request.clone().at(at))?;
        let decided = Decided { state, by: &by, reason, at, operation: None };
        let mut tx = self.store.begin().await?;
        if !decide_in(&mut tx, request, Some(actor), decided).await? {
            return Err(decided_meanwhile(&mut tx, &request.id).await?);
        }
        tx.commit().await?;
        self.tell_approval(&request.id).await;
        Ok(self.approval_row(actor, &request.id).await?.request)
    }

    /// The plan of a request as it is now, which both the one who asked and the one who approves may run.
    async fn plan_for_both(&self, asker: &Actor, permit: &RunPermit, row: &ApprovalRow) -> Result<Plan, CoreError> {
        let (request, params) = (&row.request, read::<Value>(&row.params)?);
        let scope = Scope::Cluster(request.cluster.clone());
        let own = RunPermit::of_another(asker, request.class, scope)
            .ok_or_else(|| CoreError::internal("the requester unexpectedly lacks permission to run the operation"))?;
        let plan = match self.make_plan(&own, &request.kind, params.clone()).await {
            Err(CoreError::Problem(problem)) if problem.kind == ProblemKind::Forbidden => {
                return Err(self.void(request, &problem.title).await?);
            }
            other => other?,
        };
        self.authorized_params(permit, &request.kind, &params).await?;
        self.check_reach(permit, plan.cluster.as_ref(), &plan.hosts).await?;
        Ok(plan)
    }

    /// A request that the permit reaches.
    async fn approval_for(&self, permit: &RunPermit, id: &ApprovalId) -> Result<ApprovalRow, CoreError> {
        let row = self.approval_row(permit.actor(), id).await?;
        if row.request.class != permit.class() {
            return Err(CoreError::internal("the permit is for another class of operation"));
        }
        permit.reaches(&Scope::Cluster(row.request.cluster.clone()))?;
        Ok(row)
    }

    /// A request that `actor` sees.
    async fn approval_row(&self, actor: &Actor, id: &ApprovalId) -> Result<ApprovalRow, CoreError> {
        let row = self.store.approval(id).await?.filter(|row| actor.rights.sees(&row.request.cluster));
        row.ok_or_else(|| CoreError::not_found("approval request", id))
    }

    /// Tells tabs of a request, and its cluster's page how many wait. Best effort: pages read again.
    pub(crate) async fn tell_approval(&self, id: &ApprovalId) {
        let told = async {
            let Some(request) = self.store.approval_request(id).await? else { return Ok(()) };
            let notes = self.store.notes_of(&request.cluster).await?;
            self.clusters.show_notes(&request.cluster, notes);
            self.publish(LiveMessage::Approval { request });
            Ok::<_, CoreError>(())
        };
        if let Err(error) = told.await {
            tracing::warn!(request = %id, error = chain(&error), "cannot publish an approval request update");
        }
    }
}

/// What `actor` may do with a request now; `second` says whether as a second person.
fn decisions(actor: &Actor, request: &ApprovalRequest, second: bool) -> Vec<Decision> {
    let may = actor.rights.allows(request.class.action(), &Scope::Cluster(request.cluster.clone()));
    match request.state {
        ApprovalState::Open if !may => Vec::new(),
        ApprovalState::Open if request.user == actor.user => vec![Decision::Withdraw],
        ApprovalState::Open if second => vec![Decision::Approve, Decision::Reject],
        ApprovalState::Open => vec![Decision::Reject],
        _ => Vec::new(),
    }
}

fn still_open(request: &ApprovalRequest) -> Result<(), CoreError> {
    let by = &request.decided_by;
    let title = match request.state {
        ApprovalState::Open => return Ok(()),
        ApprovalState::Approved => format!("{by} already approved this request"),
        ApprovalState::Rejected => format!("{by} already rejected this request"),
        ApprovalState::Withdrawn => format!("{by} withdrew this request"),
        ApprovalState::Expired => "This request has expired; plan and start the operation again".to_owned(),
        ApprovalState::Void => format!("This request is void: {}", request.decision),
    };
    Err(CoreError::conflict(title))
}

/// Why a request that was open a moment ago was not decided.
async fn decided_meanwhile(tx: &mut Tx, id: &ApprovalId) -> Result<CoreError, CoreError> {
    let row = tx.approval(id).await?.ok_or_else(|| CoreError::not_found("approval request", id))?;
    let expired = ApprovalRequest { state: ApprovalState::Expired, ..row.request.clone() };
    // Open still: its time is over.
    let now = if row.request.state == ApprovalState::Open { expired } else { row.request };
    Ok(still_open(&now).err().unwrap_or_else(|| CoreError::conflict("This request has already been decided")))
}

/// Whether `plan` is still the plan that the request shows.
fn is_reviewed(plan: &Plan, row: &ApprovalRow) -> Result<bool, CoreError> {
    let view: PlanView = read(&row.view)?;
    Ok(plan.matches_review(&row.request.digest, &view.steps))
}

fn read<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, CoreError> {
    serde_json::from_str(text).map_err(|e| CoreError::caused("cannot read a stored approval request", e))
}
