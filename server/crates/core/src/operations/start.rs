//! How a plan becomes an operation. Invariant: a start is accepted only with the digest of the plan as it is now; operation, claims,
//! the decision of a second person where the cluster's rule asks for one, and audit rows are one transaction, so that nothing is
//! approved and not started. What becomes of a request is in `approvals`.

use crate::{
    audit::AuditDraft,
    error::CoreError,
    operations::{Operations, approvals::Approving},
    permit::RunPermit,
};
use quorate_domain::{
    ClusterId, OperationId, Problem, ProblemKind, UserId, approval,
    operation::{Choice, OperationKind, OperationState},
    plan::{PlanView, StartOutcome, StartRequest},
};
use quorate_operations::{Plan, render};
use quorate_store::{OperationRow, StoreError};

/// By whom a plan becomes an operation.
pub(crate) enum By<'a> {
    /// By the console, which goes on with what a person started.
    Console,
    /// By one person: refused where the two-person rule covers it.
    One,
    /// By two; the request is decided in the same transaction.
    Two(&'a Approving<'a>),
}

/// A plan that may start.
pub(crate) struct Go<'a> {
    /// It.
    pub(crate) plan: &'a Plan,
    /// Whose operation it will be.
    pub(crate) actor: &'a str,
    /// The audit row of the start.
    pub(crate) draft: AuditDraft,
    /// Operations that are handed over first, each with an audit row of its own.
    pub(crate) stuck: Vec<OperationRow>,
    /// By whom.
    pub(crate) by: By<'a>,
}

impl Operations {
    /// Starts what was reviewed; when the facts have moved since, starts nothing and answers the plan as it is now. Where the
    /// cluster's two-person rule covers it, only a request is made.
    ///
    /// # Errors
    /// `Reauthenticate`, a wrong typed name, failed checks, or a cluster or host that another operation claims, or a cluster that
    /// another user has under maintenance; `Invalid` at `reason` where a second person is asked and nothing is said.
    pub async fn start(&self, permit: &RunPermit, request: StartRequest) -> Result<StartOutcome, CoreError> {
        let StartRequest { kind, params, digest, confirm, reason } = request;
        let (plan, actor) = (self.make_plan(permit, &kind, params.clone()).await?, permit.actor());
        self.auth.check_start(permit, &plan.title, plan.confirm.as_deref(), confirm.as_deref()).await?;
        let Some(stuck) = self.ready_to_start(&plan, plan.digest() == digest, &actor.user).await? else {
            return Ok(StartOutcome::PlanChanged { plan: Box::new(self.plan_view(&plan).await?) });
        };
        if self.takes_two(&plan).await? {
            let request = self.ask_approval(actor, &plan, &params, reason.as_deref().unwrap_or_default()).await?;
            return Ok(StartOutcome::Requested { request });
        }
        let draft = AuditDraft::by(actor, "operation.start", &plan.title);
        let go = Go { plan: &plan, actor: &actor.label(), draft, stuck, by: By::One };
        Ok(StartOutcome::Started { operation: self.accept_after(go).await? })
    }

    /// The plan as it is shown, with what the cluster's rule says of its start.
    pub(crate) async fn plan_view(&self, plan: &Plan) -> Result<PlanView, CoreError> {
        Ok(PlanView { second_person: self.takes_two(plan).await?, ..render::view(plan) })
    }

    /// Whether the start of `plan` takes a second person.
    async fn takes_two(&self, plan: &Plan) -> Result<bool, CoreError> {
        match &plan.cluster {
            Some(cluster) if covered(plan) => Ok(self.store.notes_of(cluster).await?.two_persons),
            _ => Ok(false),
        }
    }

    /// What has to be so right before a start of `user`, whoever approved it: the operations that it takes over; none when the
    /// plan is not the `reviewed` one any more.
    ///
    /// # Errors
    /// Failed checks, another operation's claims, somebody else's maintenance.
    pub(crate) async fn ready_to_start(
        &self,
        plan: &Plan,
        reviewed: bool,
        user: &UserId,
    ) -> Result<Option<Vec<OperationRow>>, CoreError> {
        let stuck = self.taken_over(plan).await?;
        if let Some(by) = self.claimed(plan, &stuck).await? {
            return Err(busy(&by, "the cluster name or a required host"));
        }
        if !reviewed {
            return Ok(None);
        }
        if !plan.startable() {
            return Err(CoreError::conflict("Cannot start the operation: a check failed. See the plan for details"));
        }
        if let Some(cluster) = &plan.cluster {
            self.clusters.check_maintenance(cluster, &plan.cluster_name, user).await?;
        }
        Ok(Some(stuck))
    }

    /// Operations of the plan's own cluster that rest stuck, where its kind takes them over: they end with its start.
    async fn taken_over(&self, plan: &Plan) -> Result<Vec<OperationRow>, CoreError> {
        if !OperationKind::parse(&plan.kind).is_some_and(|kind| kind.traits().takes_over) {
            return Ok(Vec::new());
        }
        let mut stuck = self.store.unfinished_operations().await?;
        stuck.retain(|row| {
            row.state == OperationState::Stuck
                && (row.cluster.is_some() && row.cluster == plan.cluster
                    || row.cluster_name.eq_ignore_ascii_case(&plan.cluster_name))
        });
        Ok(stuck)
    }

    /// Makes `plan` an operation of the console's own: what a person began is gone on with.
    ///
    /// # Errors
    /// A cluster or host that another operation claims.
    pub(crate) async fn accept(&self, plan: &Plan, actor: &str, draft: AuditDraft) -> Result<OperationId, CoreError> {
        self.accept_after(Go { plan, actor, draft, stuck: Vec::new(), by: By::Console }).await
    }

    /// Makes a plan an operation: the row, its claims and the audit rows in one transaction; then the engine takes it up. Whether
    /// it may start was asked before.
    ///
    /// # Errors
    /// A cluster or host that another operation claims; `Conflict` for a request that was decided meanwhile, or a rule that was
    /// switched on.
    pub(crate) async fn accept_after(&self, go: Go<'_>) -> Result<OperationId, CoreError> {
        let Go { plan, actor, draft, stuck, by } = go;
        let (engine, now) = (self.engine()?, self.clock.now());
        let cluster = plan.cluster.clone().unwrap_or_else(|| ClusterId::from_random(self.random()));
        let forebears = self.auth.forebears(plan).await?;
        let mut row = engine.row(plan, actor, cluster.clone())?;
        let id = row.id.clone();
        let keys = self.keys.key_work_row(plan, &id, &draft).await?;
        let mut detail = format!("{id}, plan {}", &plan.digest()[..12]);
        let mut tx = self.store.begin().await?;
        for (forebear, handed) in &forebears {
            tx.hand_roles_on(&cluster, forebear, *handed).await?;
        }
        let mut ended = Vec::new();
        for other in stuck {
            let (entry, progress) = engine.steer(&mut tx, &other, Choice::HandOver, actor).await?;
            let why = format!("{}, taken over by {id}", other.id);
            draft.same_actor("operation.hand_over", &other.title).detail(&why).write(&mut tx, now).await?;
            ended.push((other.id, entry, progress));
        }
        let request = match by {
            By::Console => None,
            By::One => {
                if let Some(cluster) = plan.cluster.as_ref().filter(|_| covered(plan))
                    && tx.notes_of(cluster).await?.two_persons
                {
                    let title = format!(
                        "The two-person rule is now enabled for {}; plan the operation again",
                        plan.cluster_name
                    );
                    return Err(CoreError::conflict(title));
                }
                None
            }
            By::Two(approving) => {
                self.settle_approval(&mut tx, approving, Some(&id)).await?;
                row.approved_by = approving.approver.label();
                detail = format!("{detail}, approved by {}", row.approved_by);
                Some(approving.request.id.clone())
            }
        };
        tx.insert_operation(&row).await.map_err(|error| match error {
            StoreError::Claimed { by, what } => busy(&by, &what),
            other => other.into(),
        })?;
        draft.detail(&detail).write(&mut tx, now).await?;
        if let Some(row) = keys {
            row.write(&mut tx, now).await?;
        }
        let (service, engine, started) = (self.clone(), engine.clone(), id.clone());
        whatever_the_caller_does(async move {
            tx.commit().await?;
            for (other, entry, progress) in &ended {
                engine.told(other, entry, progress);
            }
            engine.resume(started);
            if let Some(request) = request {
                service.tell_approval(&request).await;
            }
            Ok(())
        })
        .await?;
        Ok(id)
    }

    /// The unfinished operation that holds a host or the name of `plan`, if any: said before the digest, because a
    /// claimed host also fails a check and so moves the digest. `ending` do not count.
    async fn claimed(&self, plan: &Plan, ending: &[OperationRow]) -> Result<Option<OperationId>, CoreError> {
        let ends = |id: &OperationId| ending.iter().any(|row| row.id == *id);
        let held = self.store.claims_of_hosts().await?;
        let by_host = held.into_iter().find(|(host, by)| plan.hosts.contains(host) && !ends(by)).map(|(_, by)| by);
        if by_host.is_some() {
            return Ok(by_host);
        }
        if plan.cluster_name.is_empty() {
            return Ok(None);
        }
        let unfinished = self.store.unfinished_operations().await?;
        let of_its_name = |o: &OperationRow| o.cluster_name.eq_ignore_ascii_case(&plan.cluster_name) && !ends(&o.id);
        Ok(unfinished.into_iter().find(of_its_name).map(|o| o.id))
    }
}

/// Carries `work` to its end although the request that wants it may be dropped: what was committed must also be worked on.
pub(crate) async fn whatever_the_caller_does(
    work: impl Future<Output = Result<(), CoreError>> + Send + 'static,
) -> Result<(), CoreError> {
    tokio::spawn(work).await.map_err(|error| CoreError::caused("cannot start the operation's task", error))?
}

/// Whether a cluster's two-person rule covers the start of `plan`.
fn covered(plan: &Plan) -> bool {
    let deletes = OperationKind::parse(&plan.kind).is_some_and(|kind| match kind.params(&plan.params) {
        Ok(params) => params.destroys_keys(),
        Err(_) => kind.traits().changes_keys,
    });
    approval::covers(plan.class, plan.confirm.is_some(), deletes)
}

fn busy(by: &OperationId, what: &str) -> CoreError {
    Problem::new(ProblemKind::Conflict, format!("Operation {by} has locked {what}"))
        .with_detail("Wait for that operation to finish, or open it and choose an action.")
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::a_console;
    use quorate_domain::{Timestamp, fleet::NewMaintenance, operation::LogKind, plan::OperationClass};
    use quorate_operations::plan::{Lane, Step};

    fn plan(kind: &str, cluster: &ClusterId) -> Plan {
        Plan {
            kind: kind.into(),
            kind_version: 1,
            title: format!("{kind} of demo"),
            params: serde_json::json!({}),
            cluster: Some(cluster.clone()),
            cluster_name: "demo".into(),
            hosts: Vec::new(),
            steps: vec![Step::of("nothing", "Nothing", Vec::<Lane>::new())],
            checks: Vec::new(),
            warnings: Vec::new(),
            notes: Vec::new(),
            point_of_no_return: None,
            expected_seconds: 1,
            class: OperationClass::Dangerous,
            confirm: None,
            logins: Vec::new(),
        }
    }

    #[tokio::test]
    async fn a_rescue_takes_over_what_rests_stuck_in_one_transaction_and_nothing_else_does() {
        let (_dir, console) = a_console().await;
        let store = &console.store;
        console.bring_up().await.expect("up");
        let cluster = ClusterId::from_random([7; 10]);
        let engine = console.operations.engine().expect("up");
        let other = engine.row(&plan("restore_in_place", &cluster), "ada", cluster.clone()).expect("a row");
        let mut tx = store.begin().await.expect("begins");
        tx.insert_operation(&other).await.expect("accepted");
        tx.append_log(&other.id, 0, LogKind::Started, "", Timestamp(1)).await.expect("legal");
        tx.commit().await.expect("commits");
        let rescue = plan("rescue_cluster", &cluster);
        assert_eq!(console.operations.taken_over(&rescue).await.expect("read"), [], "it runs");
        assert_eq!(console.operations.claimed(&rescue, &[]).await.expect("read"), Some(other.id.clone()));
        let mut tx = store.begin().await.expect("begins");
        tx.append_log(&other.id, 0, LogKind::Failed, "why", Timestamp(2)).await.expect("legal");
        tx.commit().await.expect("commits");
        assert_eq!(console.operations.taken_over(&plan("rolling_restart", &cluster)).await.expect("read"), []);
        let stuck = console.operations.taken_over(&rescue).await.expect("read");
        assert_eq!(stuck.iter().map(|row| &row.id).collect::<Vec<_>>(), [&other.id]);
        assert_eq!(console.operations.claimed(&rescue, &stuck).await.expect("read"), None);
        let draft = AuditDraft::of("bea", "", "operation.start", &rescue.title);
        let go = Go { plan: &rescue, actor: "bea", draft, stuck, by: By::One };
        let id = console.operations.accept_after(go).await.expect("accepted");
        let state = async |id: &OperationId| store.operation(id).await.expect("read").expect("there").state;
        assert_eq!(state(&other.id).await, OperationState::HandedOver);
        let rows = store.audit_page(None, 20).await.expect("rows");
        let handed = rows.iter().find(|row| row.action == "operation.hand_over").expect("a row");
        assert_eq!(handed.actor, "bea");
        assert!(handed.detail.contains(id.as_str()) && handed.object == other.title, "{handed:?}");
    }

    #[tokio::test]
    async fn under_somebody_elses_maintenance_what_rests_is_only_ended() {
        let (_dir, console) = a_console().await;
        let store = &console.store;
        console.bring_up().await.expect("up");
        let (cluster, now) = (ClusterId::from_random([5; 10]), console.now());
        let row =
            console.operations.engine().expect("up").row(&plan("rolling_restart", &cluster), "ada", cluster.clone());
        let row = row.expect("a row");
        let bea = UserId::from_random([9; 10]);
        let new = NewMaintenance { from: None, until: now.plus_millis(3_600_000), reason: "new disks".into() };
        let mut tx = store.begin().await.expect("begins");
        tx.set_maintenance(&cluster, Some(&new.set_by("bea".into(), bea.clone(), now).expect("fine")))
            .await
            .expect("set");
        tx.insert_operation(&row).await.expect("accepted");
        tx.append_log(&row.id, 0, LogKind::Started, "", Timestamp(1)).await.expect("legal");
        tx.append_log(&row.id, 0, LogKind::Failed, "why", Timestamp(2)).await.expect("legal");
        tx.commit().await.expect("commits");
        let ada = crate::actor::Actor::cli();
        for choice in [Choice::Retry, Choice::Skip, Choice::Undo, Choice::Proceed] {
            let refused = Problem::from(console.operations.steer(&ada, &row.id, choice).await.expect_err("kept off"));
            assert!(refused.title.contains("bea has a maintenance window on demo"), "{choice:?}: {refused:?}");
        }
        console.operations.steer(&ada, &row.id, Choice::HandOver).await.expect("that lets go of the cluster");
        assert!(console.clusters.check_maintenance(&cluster, "demo", &bea).await.is_ok(), "whoever has it goes on");
    }

    #[tokio::test]
    async fn what_runs_or_rests_is_steered_by_one_person_although_its_start_took_two() {
        let (_dir, console) = a_console().await;
        let store = &console.store;
        console.bring_up().await.expect("up");
        let engine = console.operations.engine().expect("up");
        for (n, choice) in [(1, Choice::Retry), (2, Choice::Undo), (3, Choice::HandOver)] {
            let cluster = ClusterId::from_random([n; 10]);
            let plan = Plan { cluster_name: format!("demo{n}"), ..plan("rolling_restart", &cluster) };
            let row = engine.row(&plan, "ada", cluster.clone()).expect("a row");
            let mut tx = store.begin().await.expect("begins");
            tx.set_two_persons(&cluster, true).await.expect("on");
            tx.insert_operation(&row).await.expect("accepted");
            tx.append_log(&row.id, 0, LogKind::Started, "", Timestamp(1)).await.expect("legal");
            tx.append_log(&row.id, 0, LogKind::Failed, "why", Timestamp(2)).await.expect("legal");
            tx.commit().await.expect("commits");
            let ada = crate::actor::Actor::cli();
            console.operations.steer(&ada, &row.id, choice).await.unwrap_or_else(|error| panic!("{choice:?}: {error}"));
            assert!(store.open_approvals().await.expect("read").is_empty(), "{choice:?} asks nobody");
        }
        let cluster = ClusterId::from_random([4; 10]);
        let mut tx = store.begin().await.expect("begins");
        tx.set_two_persons(&cluster, true).await.expect("on");
        tx.commit().await.expect("commits");
        let plan = Plan { cluster_name: "demo4".into(), ..plan("rolling_restart", &cluster) };
        assert!(console.operations.plan_view(&plan).await.expect("a view").second_person);
        let draft = AuditDraft::of("ada", "", "operation.start", &plan.title);
        let go = Go { plan: &plan, actor: "ada", draft: draft.clone(), stuck: Vec::new(), by: By::One };
        let late =
            console.operations.accept_after(go).await.expect_err("a rule that was switched on since the plan was made");
        assert!(late.to_string().contains("two-person rule"), "{late}");
        console.operations.accept(&plan, "console", draft).await.expect("the console goes on with what two began");
    }
}
