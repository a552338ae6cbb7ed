//! The two repeatable calls with which a patch job takes and releases a host's lock. The lock is a `maintain_host`
//! operation. A call that cannot finish within one request returns `Throttled`, and the caller repeats it.

mod boot;
mod database_host;

use super::{AuthorizedStart, Operations, Redaction, StartedBy};
use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::permit::{RunPermit, scope_of};
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::host_maintenance::{HostLock, LockOwner, RebootRisk};
use quorate_domain::operations::plan::{Check, CheckKind, OperationClass, Verdict};
use quorate_domain::operations::{OperationAction, OperationKind, OperationState, OperationSummary};
use quorate_domain::{Action, ClusterId, OperationId, Problem, ProblemKind, Scope};
use quorate_operations::engine::prepare_again;
use quorate_operations::{Plan, is_host_of};
use serde_json::json;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

/// With the time for a plan, this stays below the 60 s after which common proxies end a request.
const REQUEST_TIME: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REPLAN_DELAY: Duration = Duration::from_secs(3);

/// The checks that can pass later without a change to the host.
const TEMPORARY_CHECKS: [CheckKind; 6] = [
    CheckKind::MembersConfirmed,
    CheckKind::Quorum,
    CheckKind::Patroni,
    CheckKind::Failover,
    CheckKind::Replica,
    CheckKind::Synchronous,
];

/// Lets the callers for one cluster plan one at a time, so that only the next holder inspects the hosts.
#[derive(Default)]
pub(super) struct Turns(Mutex<HashMap<Option<ClusterId>, Arc<Mutex<()>>>>);

enum Attempt {
    Ready(HostLock),
    /// The reason, and the time until another attempt is useful.
    Blocked(String, Duration),
}

struct Call<'a> {
    permit: RunPermit,
    owner: LockOwner,
    /// The actor that the lock and its log show.
    label: String,
    host: HostSummary,
    accept: &'a [RebootRisk],
    deadline: Instant,
}

#[quorate_macros::boxed_futures]
impl Operations {
    /// Returns when the host may go down. Without `wait`, refuses if it is not the host's turn.
    pub async fn begin_maintenance(
        &self,
        actor: &Actor,
        host: &str,
        job: Option<&str>,
        accept: &[RebootRisk],
        wait: bool,
    ) -> Result<HostLock, CoreError> {
        let mut call = self.authorize_call(actor, host, job, accept).await?;
        // The old console can also have added a member to a host that has none in these records.
        self.backups.ensure_only_console().await?;
        let database = self.find_database(&call, wait).await?;
        database.link(&mut call.host);
        let turn = self.host_lock_turns.0.lock().await.entry(call.host.cluster.clone()).or_default().clone();

        loop {
            let guard =
                timeout_at(call.deadline, turn.lock()).await.map_err(|_| repeat("Another host is being checked"))?;
            // The operation that this call waits for can add or remove the host's member.
            call.host = self.store.host(&call.host.id).await?.ok_or_else(|| CoreError::not_found("host", host))?;
            database.link(&mut call.host);
            let attempt = self.try_begin(&call).await?;
            drop(guard);

            match attempt {
                Attempt::Ready(lock) => {
                    if let Some(id) = &lock.operation {
                        self.record_boot(&call, id).await?;
                    }
                    return Ok(database.add_warnings(lock));
                }
                Attempt::Blocked(reason, _) if !wait => return Err(CoreError::conflict(reason)),
                Attempt::Blocked(reason, delay) if Instant::now() + delay >= call.deadline => {
                    return Err(repeat(&reason));
                }
                Attempt::Blocked(_, delay) => sleep(delay).await,
            }
        }
    }

    /// Returns when the host's members have caught up and its lock is released.
    /// `rebooted` says whether the host must first have booted since the last `begin`. By default it must if its
    /// updates require a reboot.
    pub async fn end_maintenance(
        &self,
        actor: &Actor,
        host: &str,
        job: Option<&str>,
        rebooted: Option<bool>,
    ) -> Result<HostLock, CoreError> {
        let call = self.authorize_call(actor, host, job, &[]).await?;
        let Some(mut lock) =
            self.operations_around(&call.host).await?.into_iter().find(|operation| call.is_lock(operation))
        else {
            self.audit.record(call.audit("host.end_maintenance").detail("not locked")).await?;
            return Ok(call.result(None, &[]));
        };
        let is_admin = actor.rights.allows(Action::OverrideOperations, &scope_of(lock.cluster.as_ref()));
        if !call.owner.may_end(self.operation_row(&lock.id).await?.lock_owner.as_ref(), is_admin) {
            let rule = "Only its owner, or an admin without a job name, can end it";
            return Err(CoreError::conflict(format!("{}. {rule}", describe(&lock))));
        }

        if lock.steps_done == 0 {
            lock = self.settled(&call, &lock.id).await?;
        }
        if lock.steps_done > 0 {
            match rebooted {
                Some(true) => self.wait_for_new_boot(&call, &lock.id).await?,
                None if !lock.state.is_active() => self.wait_for_required_reboot(&call, &lock.id).await?,
                _ => {}
            }
        }
        match lock.state {
            OperationState::Waiting => self.release(&call, &lock, OperationAction::Proceed).await?,
            OperationState::Stuck if lock.steps_done == 0 => self.release(&call, &lock, OperationAction::Undo).await?,
            OperationState::Stuck => self.release(&call, &lock, OperationAction::Retry).await?,
            _ => {}
        }

        let lock = self.settled(&call, &lock.id).await?;
        match lock.state {
            OperationState::Stuck => {
                let reason = call.redaction().text(&lock.reason);
                Err(CoreError::conflict(format!("{} is not ready, and stays locked: {reason}", call.host.name)))
            }
            OperationState::Waiting => Err(repeat("The maintenance has not ended yet")),
            _ => Ok(call.result(Some(lock.id), &[])),
        }
    }

    /// The caller must be an operator of each cluster on the host, or of any cluster if the host has none.
    async fn authorize_call<'a>(
        &self,
        actor: &Actor,
        name: &str,
        job: Option<&str>,
        accept: &'a [RebootRisk],
    ) -> Result<Call<'a>, CoreError> {
        let actor = &Actor { rights: actor.rights.for_host_lock(), ..actor.clone() };
        let views = self.live()?.views();
        let scope = views
            .iter()
            .map(|view| Scope::Cluster(view.id.clone()))
            .find(|scope| actor.rights.allows(Action::RunGuarded, scope));
        let permit =
            self.auth.permit_operation_class(actor, OperationClass::Guarded, scope.unwrap_or(Scope::Global)).await?;

        let owner = actor.lock_owner().in_job(job).map_err(|reason| Problem::field("job", reason))?;
        let label = job.map_or_else(|| actor.label(), |job| format!("{}, job {job}", actor.label()));
        let host = find_host(self.store.hosts().await?, name).ok_or_else(|| CoreError::not_found("host", name))?;
        for cluster in &host.clusters {
            self.authorize_targets(&permit, Some(cluster), &[]).await?;
        }
        Ok(Call { permit, owner, label, host, accept, deadline: Instant::now() + REQUEST_TIME })
    }

    async fn try_begin(&self, call: &Call<'_>) -> Result<Attempt, CoreError> {
        let mut operations = self.operations_around(&call.host).await?;
        for other in &operations {
            if !call.is_lock(other) || self.operation_row(&other.id).await?.lock_owner.as_ref() != Some(&call.owner) {
                return Ok(Attempt::Blocked(describe(other), POLL_INTERVAL));
            }
        }
        match operations.last() {
            Some(lock) if lock.steps_done == 0 => return self.prepared(call, &lock.id, &[]).await,
            Some(lock) if lock.state.is_active() => return Ok(Attempt::Blocked(describe(lock), POLL_INTERVAL)),
            _ => self.refuse_unlinked_member(&call.host)?,
        }
        let Some(cluster) = &call.host.cluster else {
            self.audit.record(call.audit("host.begin_maintenance").detail("no members")).await?;
            return Ok(Attempt::Ready(call.result(None, &[])));
        };

        let params = json!({"cluster": cluster, "host": call.host.id, "accept": call.accept});
        let plan = self.plan_lock(call, params).await?;
        if !plan.can_start() {
            return refusal(&call.host, &call.visible_checks(&plan.checks));
        }
        let Some(lock) = operations.pop() else { return self.take_lock(call, &plan).await };

        self.audit.record(call.audit("host.begin_maintenance").detail(&format!("{}, checked again", lock.id))).await?;
        Ok(match prepare_again(self.engine()?.planner(), lock.id.clone(), &plan).await {
            Ok(()) => Attempt::Ready(call.result(Some(lock.id), &plan.checks)),
            Err(error) => {
                let reason = call.redaction().text(&error.to_string());
                Attempt::Blocked(format!("Cannot prepare the host: {reason}"), REPLAN_DELAY)
            }
        })
    }

    async fn take_lock(&self, call: &Call<'_>, plan: &Plan) -> Result<Attempt, CoreError> {
        if self.needs_approval(plan).await? {
            return Err(CoreError::conflict(
                "Under the two-person rule, an outage needs approval. Request it with `quorate ctl run maintain_host`",
            ));
        }

        let actor = call.permit.actor();
        let start = async {
            self.check_start_conditions(plan, true, &actor.user).await?;
            let draft = call.audit("host.begin_maintenance");
            let start = AuthorizedStart {
                plan,
                actor: &call.label,
                draft,
                superseded: Vec::new(),
                started_by: StartedBy::User(call.owner.clone()),
            };
            self.start_authorized(start).await
        };
        match start.await {
            Err(CoreError::Problem(problem)) if problem.kind == ProblemKind::Conflict => {
                Ok(Attempt::Blocked(problem.title, REPLAN_DELAY))
            }
            started => self.prepared(call, &started?, &plan.checks).await,
        }
    }

    /// Waits for the lock's first step. If that fails, nobody was told to go ahead, so the lock is released.
    async fn prepared(&self, call: &Call<'_>, id: &OperationId, checks: &[Check]) -> Result<Attempt, CoreError> {
        let lock = self.settled(call, id).await?;
        if lock.state == OperationState::Waiting {
            return Ok(Attempt::Ready(call.result(Some(lock.id), checks)));
        }

        if lock.state == OperationState::Stuck && lock.steps_done == 0 {
            self.release(call, &lock, OperationAction::Undo).await?;
        }
        let reason = call.redaction().text(&lock.reason);
        Ok(Attempt::Blocked(format!("{} may not go down. {reason}", call.host.name), REPLAN_DELAY))
    }

    async fn release(
        &self,
        call: &Call<'_>,
        lock: &OperationSummary,
        action: OperationAction,
    ) -> Result<(), CoreError> {
        let row = self.operation_row(&lock.id).await?;
        match self.apply_action_as(&row, action, &call.label, call.audit("host.end_maintenance")).await {
            // A repair has borrowed the lock, or a parallel call came first.
            Err(CoreError::Problem(problem)) if problem.kind == ProblemKind::Conflict => Err(repeat(&problem.title)),
            result => result,
        }
    }

    /// Waits until the operation has paused or ended.
    async fn settled(&self, call: &Call<'_>, id: &OperationId) -> Result<OperationSummary, CoreError> {
        loop {
            let operation = self.operation_summary(id).await?;
            if !operation.state.is_active() {
                return Ok(operation);
            }
            if Instant::now() >= call.deadline {
                return Err(repeat(&format!("Operation {id} is at the step “{}”", operation.current)));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The unfinished operations that lock the host or one of its clusters.
    async fn operations_around(&self, host: &HostSummary) -> Result<Vec<OperationSummary>, CoreError> {
        let mut operations = self.store.unfinished_operation_summaries().await?;
        operations.retain(|operation| {
            host.operation.as_ref() == Some(&operation.id)
                || operation.maintained_host.as_ref() == Some(&host.id)
                || host.clusters.iter().any(|id| operation.locks(id))
        });
        Ok(operations)
    }

    /// A member that was added outside the console, or adopted before its host, would escape every check.
    fn refuse_unlinked_member(&self, host: &HostSummary) -> Result<(), CoreError> {
        let views = self.live()?.views();
        let mut members = views.iter().flat_map(|view| &view.members);
        match members.any(|member| member.host.is_none() && is_host_of(host, &member.peer_urls)) {
            true => Err(CoreError::conflict(format!(
                "{} has the address of a member without a registered host. Link that member to its host first",
                host.name
            ))),
            false => Ok(()),
        }
    }
}

impl Call<'_> {
    fn is_lock(&self, operation: &OperationSummary) -> bool {
        operation.is_host_lock() && operation.maintained_host.as_ref() == Some(&self.host.id)
    }

    fn audit(&self, action: &str) -> AuditDraft {
        AuditDraft::by(self.permit.actor(), action, &self.host.name)
    }

    fn redaction(&self) -> Redaction {
        Redaction::new(&self.permit.actor().rights, OperationKind::MaintainHost.name(), self.host.cluster.as_ref())
    }

    fn visible_checks(&self, checks: &[Check]) -> Vec<Check> {
        checks.iter().map(|check| self.redaction().check(check)).collect()
    }

    fn result(&self, operation: Option<OperationId>, checks: &[Check]) -> HostLock {
        HostLock {
            host: self.host.id.clone(),
            operation,
            warnings: messages(&self.visible_checks(checks), Verdict::Warn),
        }
    }
}

/// Finds a host by its name or ID, or else by an address or host name that no other host has.
fn find_host(mut hosts: Vec<HostSummary>, name: &str) -> Option<HostSummary> {
    if let Some(index) = hosts.iter().position(|host| host.name == name || host.id.as_str() == name) {
        return Some(hosts.swap_remove(index));
    }

    hosts.retain(|host| host.address == name || host.facts.as_ref().is_some_and(|facts| facts.hostname == name));
    hosts.pop().filter(|_| hosts.is_empty())
}

fn refusal(host: &HostSummary, checks: &[Check]) -> Result<Attempt, CoreError> {
    let reason = format!("{} may not go down. {}", host.name, messages(checks, Verdict::Fail).join(" "));
    let is_temporary = |check: &Check| TEMPORARY_CHECKS.iter().any(|kind| check.is(*kind));
    match checks.iter().all(|check| check.verdict != Verdict::Fail || is_temporary(check)) {
        true => Ok(Attempt::Blocked(reason, REPLAN_DELAY)),
        false => Err(CoreError::conflict(reason)),
    }
}

fn messages(checks: &[Check], verdict: Verdict) -> Vec<String> {
    let message = |check: &Check| {
        let subject = if check.subject.is_empty() { &check.name } else { &check.subject };
        format!("{subject}: {}. {}.", check.message.trim_end_matches('.'), check.advice.trim_end_matches('.'))
    };
    checks.iter().filter(|check| check.verdict == verdict).map(message).collect()
}

/// Omits the title, which can name a cluster that the caller may not see.
fn describe(holder: &OperationSummary) -> String {
    let OperationSummary { id, kind, actor, started_at, .. } = holder;
    format!("Operation {id} ({kind}) of {actor} has held the lock since {} UTC", &started_at.to_utc_text()[..16])
}

fn repeat(reason: &str) -> CoreError {
    Problem::new(ProblemKind::Throttled, reason).into()
}
