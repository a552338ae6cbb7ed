//! Operations: planning, starting, steering and approvals. Planning changes nothing, and each choice commits with its
//! audit record.

pub mod approvals;
mod authorize;
mod certificate_store;
mod clusters;
mod connection;
mod consistency;
mod defrag_schedule;
mod host_tasks;
mod inventory;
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
use authorize::named_cluster;
use quorate_operations::{Engine, Planner};
pub(crate) use redaction::redact;
pub(crate) use start::{AuthorizedStart, StartedBy, run_detached};
use std::sync::{Arc, OnceLock};

use crate::{
    actor::Actor,
    audit::AuditDraft,
    error::CoreError,
    permit::{Act, Permit, RunPermit, act, scope_of},
};
use quorate_domain::{
    ClusterId, OperationId, Problem,
    operation::{
        OperationAction, OperationDetail, OperationKind, OperationSummary, OutputLine, Progress, available_actions,
    },
    plan::{PlanRequest, PlanView},
};
use quorate_operations::{OperationError, Plan, PlanError, runbook};
use quorate_store::OperationRow;

/// How many operations a list has at most.
pub const MAX_LISTED: u32 = 200;
/// How many lines of output a page starts with; the rest is asked for by sequence.
const MAX_OUTPUT_LINES: u32 = 5000;

impl From<PlanError> for CoreError {
    fn from(error: PlanError) -> Self {
        match error {
            PlanError::Invalid(fields) => Problem::invalid(fields).into(),
            PlanError::Malformed(reason) => Problem::field("params", format!("Invalid parameters: {reason}")).into(),
            PlanError::Store(error) => error.into(),
        }
    }
}

impl From<OperationError> for CoreError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Store(error) => error.into(),
            OperationError::InvalidState(reason) => CoreError::conflict(reason),
            OperationError::NotFound(id) => CoreError::not_found("operation", id),
            other => CoreError::caused("the operation is in an unexpected state", other),
        }
    }
}

area! {
    /// Plans, operations and approvals.
    Operations { audit: Audit, auth: Auth, hosts: Hosts, clusters: Clusters, pki: Pki, backups: Backups, keys: Keys }
    state { engine: OnceLock<Engine>, host_task_backoffs: host_tasks::Backoffs }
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
        self.auth.permit_class(actor, parse_kind(kind)?.traits().class, scope_of(named_cluster(params).as_ref())).await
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
        let params = parse_kind(kind)?.params(params).map_err(|error| PlanError::Malformed(error.to_string()))?;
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
        self.authorize_targets(permit, plan.cluster.as_ref(), &plan.hosts).await?;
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
        let limit = limit.clamp(1, MAX_LISTED);
        let visibility = permit.actor().rights.visible_clusters();
        Ok(self.store.operation_summaries(limit, before, cluster.as_ref(), &visibility).await?)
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
        let mut plan: PlanView = parse_stored_plan(&row.view_json)?;
        let with_log = self.store.operation_with_log(id).await?;
        let (summary, log) = with_log.ok_or_else(|| CoreError::not_found("operation", id))?;
        // After the state, so that a finished operation has all its output.
        let output = self.store.output(id, 0, MAX_OUTPUT_LINES).await?;
        let (class, soaked) = (row.class, summary.recheck_passed);
        let progress = Progress::replay(row.step_count as usize, &log).map_err(CoreError::internal)?;
        // Whoever takes it over gets what is left: what is done would stop members that serve.
        plan.runbook = runbook::remaining_runbook(&row, &progress, &plan.runbook);
        redact(&permit.actor().rights, &mut plan);
        let skippable: Vec<bool> = plan.steps.iter().map(|s| s.skippable).collect();
        let choices = available_actions(&progress, &skippable, plan.point_of_no_return)
            .into_iter()
            .filter(|&choice| {
                permit.actor().rights.allows(required_permission(choice), &scope_of(row.cluster.as_ref()))
            })
            .collect();
        let approval = self.store.approval_of_operation(id).await?;
        let steps = progress.steps;
        Ok(OperationDetail { summary, plan, steps, log, output, choices, class, recheck_passed: soaked, approval })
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
        Ok(self.store.output(id, after, MAX_OUTPUT_LINES).await?)
    }

    /// Proceed, retry, skip, undo, cancel or hand over, by the role in the operation's cluster. While another user has the cluster
    /// under maintenance only what ends the operation is open: nothing of it runs on then.
    ///
    /// # Errors
    /// `Forbidden`, `NotFound`, `Reauthenticate` to proceed and for an undo, `Conflict` when the choice is not open now.
    pub async fn apply_action(
        &self,
        actor: &Actor,
        id: &OperationId,
        choice: OperationAction,
    ) -> Result<OperationSummary, CoreError> {
        let row = match required_permission(choice) {
            quorate_domain::Action::ControlOperations => {
                self.operation_for(&self.auth.permit_operation::<act::ControlOperations>(actor, id).await?, id).await?
            }
            _ => {
                self.operation_for(&self.auth.permit_operation::<act::OverrideOperations>(actor, id).await?, id).await?
            }
        };
        if matches!(choice, OperationAction::Undo | OperationAction::Proceed) {
            self.auth.check_dangerous(actor, &row.title).await?;
        }
        if let Some(cluster) = row
            .cluster
            .as_ref()
            .filter(|_| !matches!(choice, OperationAction::Cancel | OperationAction::FinishManually))
        {
            self.clusters.check_maintenance(cluster, &row.cluster_name, &actor.user).await?;
        }
        let action = format!("operation.{}", choice.as_str().replace('-', "_"));
        self.apply_action_as(&row, choice, &actor.label(), AuditDraft::by(actor, &action, &row.title)).await?;
        self.operation_summary(id).await
    }

    /// Writes a choice of `who` with its audit row, and lets the engine go on.
    ///
    /// # Errors
    /// `Conflict` when the choice is not open now.
    pub(crate) async fn apply_action_as(
        &self,
        row: &OperationRow,
        choice: OperationAction,
        actor: &str,
        draft: AuditDraft,
    ) -> Result<(), CoreError> {
        let engine = self.engine()?;
        let mut tx = self.store.begin().await?;
        let (entry, progress) = engine.apply_action(&mut tx, row, choice, actor).await?;
        draft.detail(row.id.as_str()).write(&mut tx, self.clock.now()).await?;
        let (engine, id) = (engine.clone(), row.id.clone());
        run_detached(async move {
            tx.commit().await?;
            engine.publish_action(&id, &entry, &progress);
            if progress.state.is_active() {
                engine.resume(id);
            }
            Ok(())
        })
        .await
    }

    /// An operation that the permit reaches.
    async fn operation_for<A: Act>(&self, permit: &Permit<A>, id: &OperationId) -> Result<OperationRow, CoreError> {
        let row = self.operation_row(id).await?;
        permit.ensure_covers(row.cluster.as_ref(), || CoreError::not_found("operation", id))?;
        Ok(row)
    }

    async fn operation_row(&self, id: &OperationId) -> Result<OperationRow, CoreError> {
        self.store.operation(id).await?.ok_or_else(|| CoreError::not_found("operation", id))
    }

    pub(crate) async fn operation_summary(&self, id: &OperationId) -> Result<OperationSummary, CoreError> {
        self.store.operation_summary(id).await?.ok_or_else(|| CoreError::not_found("operation", id))
    }
}

fn parse_kind(name: &str) -> Result<OperationKind, Problem> {
    OperationKind::parse(name).ok_or_else(|| Problem::field("kind", format!("Unknown operation kind “{name}”")))
}

fn parse_stored_plan(json: &str) -> Result<PlanView, CoreError> {
    serde_json::from_str(json).map_err(|e| CoreError::caused("cannot read a stored plan", e))
}

/// Cancelling and retrying only go on with what an admin accepted; the rest changes its course.
fn required_permission(choice: OperationAction) -> quorate_domain::Action {
    match choice {
        OperationAction::Cancel | OperationAction::Retry => quorate_domain::Action::ControlOperations,
        OperationAction::Proceed | OperationAction::Skip | OperationAction::Undo | OperationAction::FinishManually => {
            quorate_domain::Action::OverrideOperations
        }
    }
}
