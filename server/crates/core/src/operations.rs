//! Operations: planning, starting, steering and approvals. Planning changes nothing, and each choice commits with its
//! audit record.

pub mod approvals;
mod certificate_store;
mod clusters;
mod connection;
mod consistency;
mod defrag_schedule;
mod host_tasks;
mod inventory;
mod reach;
mod redaction;
mod renewal;
mod start;

use crate::{
    audit::Audit,
    auth::Auth,
    backups::Backups,
    clusters::Clusters,
    context::{area, start_once, started},
    hosts::Hosts,
    keys::Keys,
    pki::Pki,
};
use quorate_operations::{Engine, Planner};
use reach::named_cluster;
pub(crate) use redaction::redact;
pub(crate) use start::{By, Go, whatever_the_caller_does};
use std::sync::{Arc, OnceLock};

use crate::{
    actor::Actor,
    audit::AuditDraft,
    error::CoreError,
    permit::{Act, Permit, RunPermit, act, scope_of},
};
use quorate_domain::{
    ClusterId, OperationId, Problem,
    operation::{Choice, OperationDetail, OperationKind, OperationSummary, OutputLine, Progress, choices},
    plan::{PlanRequest, PlanView},
};
use quorate_operations::{OperationError, Plan, PlanError, runbook};
use quorate_store::OperationRow;

/// How many operations a list has at most.
pub const LIST_MAX: u32 = 200;
/// How many lines of output a page starts with; the rest is asked for by sequence.
const OUTPUT_MAX: u32 = 5000;

impl From<PlanError> for CoreError {
    fn from(error: PlanError) -> Self {
        match error {
            PlanError::Invalid(fields) => Problem::invalid(fields).into(),
            PlanError::Shape(why) => Problem::field("params", format!("Invalid parameters: {why}")).into(),
            PlanError::Store(error) => error.into(),
        }
    }
}

impl From<OperationError> for CoreError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Store(error) => error.into(),
            OperationError::NotNow(why) => CoreError::conflict(why),
            OperationError::NotFound(id) => CoreError::not_found("operation", id),
            other => CoreError::caused("the operation is in an unexpected state", other),
        }
    }
}

area! {
    /// Plans, operations and approvals.
    Operations { audit: Audit, auth: Auth, hosts: Hosts, clusters: Clusters, pki: Pki, backups: Backups, keys: Keys }
    state { engine: OnceLock<Engine>, host_task_pauses: host_tasks::Pauses }
}

impl Operations {
    /// Creates the engine. It resumes no operation until its `recover` is called.
    pub(crate) fn start_engine(&self) -> Result<(), CoreError> {
        let inventory = Arc::new(inventory::ConsoleInventory::new(self.clone()));
        let planner = Planner { inventory, hosts: self.hosts.pool()?.clone() };
        let events = Arc::new(inventory::Broadcast::new(self.clone()));
        start_once(&self.engine, Engine::new(self.store.clone(), planner, events, self.config.abort_after_log_entries))
    }

    pub(crate) fn engine(&self) -> Result<&Engine, CoreError> {
        started(&self.engine)
    }

    /// Asks whether `actor` may plan and start operations of this kind with these parameters: in the cluster that they name, or
    /// in the console. What a plan turns out to be about is asked once there is one.
    ///
    /// # Errors
    /// `Invalid` for an unknown kind, else as `Auth::permit`.
    pub async fn permit_run(
        &self,
        actor: &Actor,
        kind: &str,
        params: &serde_json::Value,
    ) -> Result<RunPermit, CoreError> {
        self.auth.permit_class(actor, kind_named(kind)?.traits().class, scope_of(named_cluster(params).as_ref())).await
    }

    /// Looks at the facts and answers the plan. Changes nothing.
    ///
    /// # Errors
    /// Parameters that cannot be right.
    pub async fn plan(&self, permit: &RunPermit, request: PlanRequest) -> Result<PlanView, CoreError> {
        let plan = self.make_plan(permit, &request.kind, request.params).await?;
        self.plan_view(&plan).await
    }

    /// Parses the parameters and checks that the caller may use the keys, hosts and snapshot they refer to.
    async fn authorized_params(
        &self,
        permit: &RunPermit,
        kind: &str,
        params: &serde_json::Value,
    ) -> Result<quorate_domain::operation::OperationParams, CoreError> {
        let cluster = named_cluster(params);
        let params = kind_named(kind)?.params(params).map_err(|error| PlanError::Shape(error.to_string()))?;
        self.keys.check_keys(permit.actor(), &params).await?;
        self.check_references(permit, cluster.as_ref(), params.references()).await?;
        Ok(params)
    }

    pub(crate) async fn make_plan(
        &self,
        permit: &RunPermit,
        kind: &str,
        params: serde_json::Value,
    ) -> Result<Plan, CoreError> {
        let params = self.authorized_params(permit, kind, &params).await?;
        let plan = self.engine()?.plan(params).await?;
        if plan.class != permit.class() {
            return Err(CoreError::internal("the permit is for another class of operation"));
        }
        self.check_reach(permit, plan.cluster.as_ref(), &plan.hosts).await?;
        Ok(plan)
    }

    /// Operations, newest first; of one cluster or of all. `before` is the last one of the page before.
    ///
    /// # Errors
    /// `NotFound` for a `before` that is none, or the storage failed.
    pub async fn operations(
        &self,
        permit: &Permit<act::ViewOperations>,
        cluster: Option<ClusterId>,
        before: Option<OperationId>,
        limit: u32,
    ) -> Result<Vec<OperationSummary>, CoreError> {
        let before = match before {
            Some(id) => Some(self.operation_row(&id).await?.seq),
            None => None,
        };
        let limit = limit.clamp(1, LIST_MAX);
        let seen = permit.actor().rights.seen();
        Ok(self.store.operation_summaries(limit, before, cluster.as_ref(), &seen).await?)
    }

    /// One operation in full; the choices are those open to the permit's holder, and keys that they do not see are not named.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn operation(
        &self,
        permit: &Permit<act::ViewOperations>,
        id: &OperationId,
    ) -> Result<OperationDetail, CoreError> {
        let row = self.operation_for(permit, id).await?;
        let mut plan: PlanView = stored(&row.view_json)?;
        let whole = self.store.operation_with_log(id).await?;
        let (summary, log) = whole.ok_or_else(|| CoreError::not_found("operation", id))?;
        // After the state, so that a finished operation has all its output.
        let output = self.store.output(id, 0, OUTPUT_MAX).await?;
        let (class, soaked) = (row.class, summary.soaked);
        let progress = Progress::replay(row.step_count as usize, &log).map_err(CoreError::internal)?;
        // Whoever takes it over gets what is left: what is done would stop members that serve.
        plan.runbook = runbook::left(&row, &progress, &plan.runbook);
        redact(&permit.actor().rights, &mut plan);
        let skippable: Vec<bool> = plan.steps.iter().map(|s| s.skippable).collect();
        let choices = choices(&progress, &skippable, plan.point_of_no_return)
            .into_iter()
            .filter(|&choice| permit.actor().rights.allows(choice_action(choice), &scope_of(row.cluster.as_ref())))
            .collect();
        let approval = self.store.approval_of(id).await?;
        let steps = progress.steps;
        Ok(OperationDetail { summary, plan, steps, log, output, choices, class, soaked, approval })
    }

    /// Lines of output after a sequence number.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn output(
        &self,
        permit: &Permit<act::ViewOperations>,
        id: &OperationId,
        after: i64,
    ) -> Result<Vec<OutputLine>, CoreError> {
        self.operation_for(permit, id).await?;
        Ok(self.store.output(id, after, OUTPUT_MAX).await?)
    }

    /// Proceed, retry, skip, undo, cancel or hand over, by the role in the operation's cluster. While another user has the cluster
    /// under maintenance only what ends the operation is open: nothing of it runs on then.
    ///
    /// # Errors
    /// `Forbidden`, `NotFound`, `Reauthenticate` to proceed and for an undo, `Conflict` when the choice is not open now.
    pub async fn steer(&self, actor: &Actor, id: &OperationId, choice: Choice) -> Result<OperationSummary, CoreError> {
        let row = match choice_action(choice) {
            quorate_domain::Action::SteerOperations => {
                self.operation_for(&self.auth.permit_operation::<act::SteerOperations>(actor, id).await?, id).await?
            }
            _ => {
                self.operation_for(&self.auth.permit_operation::<act::OverrideOperations>(actor, id).await?, id).await?
            }
        };
        if matches!(choice, Choice::Undo | Choice::Proceed) {
            self.auth.check_dangerous(actor, &row.title).await?;
        }
        if let Some(cluster) = row.cluster.as_ref().filter(|_| !matches!(choice, Choice::Cancel | Choice::HandOver)) {
            self.clusters.check_maintenance(cluster, &row.cluster_name, &actor.user).await?;
        }
        let action = format!("operation.{}", choice.as_str().replace('-', "_"));
        self.steer_by(&row, choice, &actor.label(), AuditDraft::by(actor, &action, &row.title)).await?;
        self.operation_summary(id).await
    }

    /// Writes a choice of `who` with its audit row, and lets the engine go on.
    ///
    /// # Errors
    /// `Conflict` when the choice is not open now.
    pub(crate) async fn steer_by(
        &self,
        row: &OperationRow,
        choice: Choice,
        who: &str,
        draft: AuditDraft,
    ) -> Result<(), CoreError> {
        let engine = self.engine()?;
        let mut tx = self.store.begin().await?;
        let (entry, progress) = engine.steer(&mut tx, row, choice, who).await?;
        draft.detail(row.id.as_str()).write(&mut tx, self.clock.now()).await?;
        let (engine, steered) = (engine.clone(), row.id.clone());
        whatever_the_caller_does(async move {
            tx.commit().await?;
            engine.told(&steered, &entry, &progress);
            if progress.state.active() {
                engine.resume(steered);
            }
            Ok(())
        })
        .await
    }

    /// An operation that the permit reaches.
    async fn operation_for<A: Act>(&self, permit: &Permit<A>, id: &OperationId) -> Result<OperationRow, CoreError> {
        let row = self.operation_row(id).await?;
        permit.reaches(row.cluster.as_ref(), || CoreError::not_found("operation", id))?;
        Ok(row)
    }

    async fn operation_row(&self, id: &OperationId) -> Result<OperationRow, CoreError> {
        self.store.operation(id).await?.ok_or_else(|| CoreError::not_found("operation", id))
    }

    pub(crate) async fn operation_summary(&self, id: &OperationId) -> Result<OperationSummary, CoreError> {
        self.store.operation_summary(id).await?.ok_or_else(|| CoreError::not_found("operation", id))
    }
}

fn kind_named(name: &str) -> Result<OperationKind, Problem> {
    OperationKind::parse(name).ok_or_else(|| Problem::field("kind", format!("Unknown operation kind “{name}”")))
}

fn stored(json: &str) -> Result<PlanView, CoreError> {
    serde_json::from_str(json).map_err(|e| CoreError::caused("cannot read a stored plan", e))
}

/// Cancelling and retrying only go on with what an admin accepted; the rest changes its course.
fn choice_action(choice: Choice) -> quorate_domain::Action {
    match choice {
        Choice::Cancel | Choice::Retry => quorate_domain::Action::SteerOperations,
        Choice::Proceed | Choice::Skip | Choice::Undo | Choice::HandOver => quorate_domain::Action::OverrideOperations,
    }
}
