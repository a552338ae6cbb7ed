//! The two-person rule against a real etcd process: who may approve a request, and the effects of each decision.

use crate::orders;
use quorate_core::clock::{Clock, TestClock};
use quorate_core::config::Config;
use quorate_core::{Actor, AuthMethod, Console, CoreError, act};
use quorate_domain::auth::tokens::CreateToken;
use quorate_domain::operations::approval::{
    ApprovalDetail, ApprovalOutcome, ApprovalRequest, ApprovalState, Decision, REQUEST_TTL_MILLIS, TwoPersonRule,
};
use quorate_domain::operations::plan::{PlanRequest, PlanView, StartOutcome, StartRequest};
use quorate_domain::operations::{OperationDetail, OperationState};
use quorate_domain::{ApprovalId, ClusterId, OperationId, Problem, ProblemKind, Role, Scope, Timestamp};
use quorate_store::{MasterKey, Store};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::{until, until_some};
use secrecy::SecretString;
use serde_json::json;
use std::sync::Arc;
use tempfile::TempDir;

const PASSWORD: &str = "tide lamp orbit fig";

/// A console with two admins and a cluster that has the two-person rule enabled.
pub struct ApprovalFixture {
    pub etcd: EtcdCluster,
    pub console: Console,
    pub store: Store,
    pub clock: TestClock,
    pub id: ClusterId,
    pub anna: Actor,
    pub bea: Actor,
    dir: TempDir,
}

impl ApprovalFixture {
    pub async fn new() -> Self {
        let (etcd, clock) = (EtcdCluster::start(1).await, TestClock::default());
        let (console, store, dir) = orders::console(&etcd, Arc::new(clock.clone())).await;
        let id = orders::record(&etcd).id;
        let (anna, bea) = (Actor::cli(), Actor::cli());
        let mut fixture = Self { etcd, console, store, clock, id, anna, bea, dir };
        fixture.anna = fixture.add_user("anna", Role::Admin).await;
        fixture.bea = fixture.add_user("bea", Role::Admin).await;
        for n in 0..5 {
            fixture.etcd.client(0).canary_put(format!("/app/{n}").as_bytes(), b"x", CALL_TIMEOUT).await.expect("put");
        }
        let on = TwoPersonRule { on: true, reason: "it is prod".into() };
        fixture.set_rule(&fixture.anna, on).await.expect("switched on");
        fixture
    }

    /// Creates a user and returns a session actor that has just re-authenticated.
    pub async fn add_user(&self, name: &str, role: Role) -> Actor {
        let user = self.console.auth.add_user(name, role, SecretString::from(PASSWORD)).await.expect("a user");
        let rights = quorate_domain::Rights::from_role(role);
        let reauthenticated_until = Some(Timestamp(i64::MAX));
        Actor {
            user,
            name: name.into(),
            rights,
            auth_method: AuthMethod::Session,
            reauthenticated_until,
            ..Actor::cli()
        }
    }

    /// Creates an API token for the user `owner` and returns its actor.
    pub async fn token_actor(&self, owner: &str, destructive: bool) -> Actor {
        let new_token = CreateToken { destructive, ..CreateToken::new("ci", Role::Operator) };
        let created = self.console.auth.create_token_for(Some(owner), new_token).await.expect("a token");
        let token = secrecy::ExposeSecret::expose_secret(&created.1).to_owned();
        self.console.auth.actor_for_token(&token, "").await.expect("read").expect("known")
    }

    pub async fn set_rule(&self, actor: &Actor, rule: TwoPersonRule) -> Result<Option<ApprovalId>, CoreError> {
        let permit = self.console.auth.permit::<act::RunDangerous>(actor, Scope::Cluster(self.id.clone())).await?;
        Ok(self.console.operations.set_two_person_rule(&permit, rule).await?.request)
    }

    pub async fn plan(&self, actor: &Actor) -> PlanView {
        let params = json!({"cluster": self.id, "prefix": "/app/"});
        let permit = self.console.operations.permit_run(actor, "delete_keys", &params).await.expect("a permit");
        self.console.operations.plan(&permit, PlanRequest { kind: "delete_keys".into(), params }).await.expect("a plan")
    }

    pub async fn start(&self, actor: &Actor, plan: &PlanView, reason: &str) -> Result<StartOutcome, CoreError> {
        let permit = self.console.operations.permit_run(actor, &plan.kind, &plan.params).await?;
        let reason = Some(reason.to_owned()).filter(|reason| !reason.is_empty());
        let (kind, params, digest) = (plan.kind.clone(), plan.params.clone(), plan.digest.clone());
        self.console
            .operations
            .start(&permit, StartRequest { kind, params, digest, confirm: plan.confirm.clone(), reason })
            .await
    }

    /// Submits an approval request as `actor`.
    pub async fn request_approval(&self, actor: &Actor) -> ApprovalId {
        let plan = self.plan(actor).await;
        assert!(plan.can_start(), "{:?}", plan.checks);
        match self.start(actor, &plan, "old keys").await.expect("asked") {
            StartOutcome::Requested { request } => request,
            other => panic!("nobody was asked: {other:?}"),
        }
    }

    pub async fn approve(&self, actor: &Actor, id: &ApprovalId) -> Result<ApprovalOutcome, Problem> {
        let permit = self.console.auth.permit_decision(actor, id).await.map_err(Problem::from)?;
        self.console.operations.approve(&permit, id, "looks right").await.map_err(Problem::from)
    }

    pub async fn detail(&self, actor: &Actor, id: &ApprovalId) -> ApprovalDetail {
        let permit = self.console.auth.permit_approval::<act::ViewOperations>(actor, id).await.expect("a permit");
        self.console.operations.approval(&permit, id).await.expect("a request")
    }

    pub async fn state(&self, id: &ApprovalId) -> ApprovalState {
        self.detail(&Actor::cli(), id).await.request.state
    }

    pub async fn stored_request(&self, id: &ApprovalId) -> ApprovalRequest {
        self.store.approval(id).await.expect("read").expect("kept").request
    }

    async fn operation_count(&self) -> usize {
        self.store.operations(50, None, None).await.expect("operations").len()
    }

    async fn wait_until_finished(&self, id: &OperationId) -> OperationDetail {
        let permit =
            self.console.auth.permit::<act::ViewOperations>(&Actor::cli(), Scope::Global).await.expect("a permit");
        until_some(SETTLE_TIMEOUT, "the operation ends", async || {
            let detail = self.console.operations.operation(&permit, id).await.expect("the operation");
            assert_ne!(detail.summary.state, OperationState::Stuck, "{}", detail.summary.reason);
            (!detail.summary.state.is_unfinished()).then_some(detail)
        })
        .await
    }

    /// Returns the audit records as `actor action outcome detail`, oldest first.
    pub async fn audit_log(&self) -> Vec<String> {
        let rows = self.store.audit_page(None, 200).await.expect("the trail");
        let format_row = |row: &quorate_domain::audit::AuditEvent| {
            format!("{} {} {} {}", row.actor, row.action, row.outcome.as_str(), row.detail)
        };
        rows.iter().rev().map(format_row).collect()
    }
}

fn assert_refused(result: Result<ApprovalOutcome, Problem>, kind: ProblemKind, expected_title: &str) {
    let problem = result.expect_err("refused");
    assert_eq!(problem.kind, kind, "{problem:?}");
    assert!(problem.title.contains(expected_title), "{problem:?}");
}

#[tokio::test]
async fn approved_request_runs_as_the_requester() {
    let fixture = ApprovalFixture::new().await;
    let plan = fixture.plan(&fixture.anna).await;
    assert!(plan.needs_approval, "the review says so before the click");
    let no_reason = Problem::from(fixture.start(&fixture.anna, &plan, "").await.expect_err("no reason"));
    assert!(
        no_reason.message_for("reason").is_some_and(|message| message.contains("two-person rule")),
        "{no_reason:?}"
    );
    let id = fixture.request_approval(&fixture.anna).await;
    assert_eq!(fixture.request_approval(&fixture.anna).await, id, "the same again is the same request");
    assert_eq!(fixture.operation_count().await, 0, "nothing runs");
    let approval = fixture.detail(&fixture.bea, &id).await;
    assert_eq!(
        (approval.plan.expect("the plan").digest, approval.decisions),
        (plan.digest.clone(), vec![Decision::Approve, Decision::Reject])
    );
    assert_eq!(fixture.detail(&fixture.anna, &id).await.decisions, [Decision::Withdraw]);
    assert_eq!(fixture.store.notes_of(&fixture.id).await.expect("notes").requests, 1);

    assert_refused(fixture.approve(&fixture.anna, &id).await, ProblemKind::Forbidden, "another user must approve");
    let own_token = fixture.token_actor("anna", true).await;
    assert_refused(fixture.approve(&own_token, &id).await, ProblemKind::Forbidden, "another user must approve");
    let not_reauthenticated = Actor { reauthenticated_until: None, ..fixture.bea.clone() };
    assert_refused(fixture.approve(&not_reauthenticated, &id).await, ProblemKind::Reauthenticate, "password");
    let non_destructive_token = fixture.token_actor("bea", false).await;
    assert_refused(fixture.approve(&non_destructive_token, &id).await, ProblemKind::Forbidden, "destructive");
    assert_eq!(fixture.state(&id).await, ApprovalState::Open);

    let operation = match fixture.approve(&fixture.bea, &id).await.expect("approved") {
        ApprovalOutcome::Started { operation } => operation,
        other => panic!("{other:?}"),
    };
    let detail = fixture.wait_until_finished(&operation).await;
    assert_eq!(detail.summary.state, OperationState::Done, "{}", detail.summary.reason);
    assert_eq!((detail.summary.actor.as_str(), detail.summary.approved_by.as_str()), ("anna", "bea"));
    assert_eq!(detail.approval, Some(id.clone()));
    let request = fixture.stored_request(&id).await;
    assert_eq!(
        (request.state, request.operation, request.decided_by.as_str()),
        (ApprovalState::Approved, Some(operation), "bea")
    );
    let audit_log = fixture.audit_log().await;
    let position = |row: &str| {
        audit_log.iter().position(|entry| entry.starts_with(row)).unwrap_or_else(|| panic!("{row}: {audit_log:#?}"))
    };
    assert!(position("anna approval.request ok") < position("bea approval.approve ok"));
    assert!(audit_log[position("anna operation.start ok")].ends_with("approved by bea"), "{audit_log:#?}");
    assert!(audit_log[position("bea approval.approve ok")].contains("requested by anna: looks right"));
    assert!(position("anna approval.approve denied") < position("bea approval.approve ok"));
    assert_refused(
        fixture.approve(&fixture.bea, &id).await,
        ProblemKind::Conflict,
        "bea already approved this request",
    );
    assert_eq!(fixture.operation_count().await, 1);
}

#[tokio::test]
async fn service_account_and_its_token_creator_cannot_approve() {
    let fixture = ApprovalFixture::new().await;
    let manage = fixture.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("a permit");
    let bot = fixture.console.auth.add_service_account(&manage, "bot", Role::Admin).await.expect("a program").id;
    let permit =
        fixture.console.auth.permit::<act::ManageOwnTokens>(&fixture.anna, Scope::Global).await.expect("a permit");
    let new_token = CreateToken { destructive: true, owner: Some(bot), ..CreateToken::new("works", Role::Admin) };
    let token = fixture.console.auth.create_token(&permit, new_token).await.expect("a token").1;
    let token = secrecy::ExposeSecret::expose_secret(&token).to_owned();
    let service_account = fixture.console.auth.actor_for_token(&token, "").await.expect("read").expect("known");

    let id = fixture.request_approval(&fixture.bea).await;
    assert_refused(fixture.approve(&service_account, &id).await, ProblemKind::Forbidden, "bot is a service account");
    assert_eq!(
        fixture.detail(&service_account, &id).await.decisions,
        [Decision::Reject],
        "it may only keep something from happening"
    );

    let id = fixture.request_approval(&service_account).await;
    assert_refused(fixture.approve(&fixture.anna, &id).await, ProblemKind::Forbidden, "You created the API token");
    assert_eq!(fixture.detail(&fixture.anna, &id).await.decisions, [Decision::Reject]);
    assert_eq!(fixture.operation_count().await, 0, "one person alone starts nothing");
    assert!(matches!(fixture.approve(&fixture.bea, &id).await, Ok(ApprovalOutcome::Started { .. })));
}

#[tokio::test]
async fn concurrent_approvals_start_the_operation_once() {
    let fixture = ApprovalFixture::new().await;
    let carl = fixture.add_user("carl", Role::Admin).await;
    let id = fixture.request_approval(&fixture.anna).await;
    let results = tokio::join!(fixture.approve(&fixture.bea, &id), fixture.approve(&carl, &id));
    let results = [results.0, results.1];
    let started = results.iter().filter(|result| matches!(result, Ok(ApprovalOutcome::Started { .. }))).count();
    assert_eq!(started, 1, "{results:?}");
    let second = results.iter().find_map(|result| result.as_ref().err()).expect("refused");
    assert_eq!(second.kind, ProblemKind::Conflict, "{second:?}");
    assert_eq!(fixture.operation_count().await, 1);
}

#[tokio::test]
async fn changed_plan_is_not_approved() {
    let mut fixture = ApprovalFixture::new().await;
    let id = fixture.request_approval(&fixture.anna).await;
    let permit = fixture.console.auth.permit_decision(&fixture.bea, &id).await.expect("a permit");
    assert!(fixture.console.operations.check_approval(&permit, &id).await.expect("checked").same);
    fixture.etcd.member_mut(0).kill();
    assert!(!fixture.console.operations.check_approval(&permit, &id).await.expect("checked").same);
    let outcome = fixture.approve(&fixture.bea, &id).await.expect("answered");
    assert!(matches!(outcome, ApprovalOutcome::PlanChanged { .. }), "{outcome:?}");
    assert_eq!((fixture.state(&id).await, fixture.operation_count().await), (ApprovalState::Open, 0));
}

#[tokio::test]
async fn request_is_void_when_the_requester_loses_access() {
    let fixture = ApprovalFixture::new().await;
    let manage = fixture.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("a permit");
    let dora = fixture.add_user("dora", Role::Operator).await;
    let (demoted_request, token_actor) =
        (fixture.request_approval(&dora).await, fixture.token_actor("dora", true).await);
    fixture.console.auth.set_role(&manage, &dora.user, Role::Viewer).await.expect("set");
    assert_refused(
        fixture.approve(&fixture.bea, &demoted_request).await,
        ProblemKind::Conflict,
        "dora no longer has permission",
    );
    assert_eq!(fixture.stored_request(&demoted_request).await.state, ApprovalState::Void);

    fixture.console.auth.set_role(&manage, &dora.user, Role::Operator).await.expect("set");
    let token_request = fixture.request_approval(&token_actor).await;
    let AuthMethod::Token { id: token, .. } = &token_actor.auth_method else { panic!("a token") };
    let tokens =
        fixture.console.auth.permit::<act::ManageOwnTokens>(&Actor::cli(), Scope::Global).await.expect("a permit");
    fixture.console.auth.revoke_token(&tokens, token).await.expect("revoked");
    assert_refused(fixture.approve(&fixture.bea, &token_request).await, ProblemKind::Conflict, "revoked");

    let disabled_request = fixture.request_approval(&dora).await;
    fixture.console.auth.set_disabled(&manage, &dora.user, true).await.expect("disabled");
    // The request becomes void without an approval attempt.
    until(SETTLE_TIMEOUT, "it is void", async || {
        fixture.stored_request(&disabled_request).await.state == ApprovalState::Void
    })
    .await;
    let audit_log = fixture.audit_log().await;
    assert!(
        audit_log.iter().any(|row| row.starts_with("console approval.void ok") && row.contains("can no longer log in")),
        "{audit_log:#?}"
    );
    assert_eq!(fixture.operation_count().await, 0);
}

#[tokio::test]
async fn request_expires_after_a_day_and_newer_accounts_cannot_approve() {
    let fixture = ApprovalFixture::new().await;
    let id = fixture.request_approval(&fixture.anna).await;
    fixture.clock.advance(1000);
    let newer_user = fixture.add_user("young", Role::Admin).await;
    assert_refused(fixture.approve(&newer_user, &id).await, ProblemKind::Forbidden, "created after this request");
    fixture.clock.advance(REQUEST_TTL_MILLIS);
    assert_eq!(fixture.state(&id).await, ApprovalState::Expired, "at once, whatever the row says");
    assert_refused(fixture.approve(&fixture.bea, &id).await, ProblemKind::Conflict, "has expired");
    let second_request = fixture.request_approval(&fixture.anna).await;
    assert_ne!(second_request, id, "the old one is no request any more");
    until(SETTLE_TIMEOUT, "it is noted", async || fixture.stored_request(&id).await.state == ApprovalState::Expired)
        .await;
    assert_eq!(fixture.stored_request(&second_request).await.expires_at.0, fixture.clock.now().0 + REQUEST_TTL_MILLIS);
    assert!(
        matches!(fixture.approve(&newer_user, &second_request).await, Ok(ApprovalOutcome::Started { .. })),
        "for this one it does"
    );
}

#[tokio::test]
async fn only_approvers_reject_and_only_the_requester_withdraws() {
    let fixture = ApprovalFixture::new().await;
    let (console, id) = (&fixture.console, fixture.request_approval(&fixture.anna).await);
    let (anna_permit, bea_permit) = (
        console.auth.permit_decision(&fixture.anna, &id).await.expect("a permit"),
        console.auth.permit_decision(&fixture.bea, &id).await.expect("a permit"),
    );
    let kind = |result: Result<ApprovalRequest, CoreError>| Problem::from(result.expect_err("refused")).kind;
    assert_eq!(kind(console.operations.reject(&anna_permit, &id, "no").await), ProblemKind::Forbidden);
    assert_eq!(kind(console.operations.withdraw(&bea_permit, &id).await), ProblemKind::Forbidden);
    assert_eq!(kind(console.operations.reject(&bea_permit, &id, " ").await), ProblemKind::Invalid);
    let rejected = console.operations.reject(&bea_permit, &id, "wrong prefix").await.expect("rejected");
    assert_eq!((rejected.state, rejected.decision.as_str()), (ApprovalState::Rejected, "wrong prefix"));
    assert_eq!(kind(console.operations.withdraw(&anna_permit, &id).await), ProblemKind::Conflict);
    assert_refused(
        fixture.approve(&fixture.bea, &id).await,
        ProblemKind::Conflict,
        "bea already rejected this request",
    );
    let second = fixture.request_approval(&fixture.anna).await;
    assert_eq!(
        console.operations.withdraw(&anna_permit, &second).await.expect("withdrawn").state,
        ApprovalState::Withdrawn
    );
    let viewer = fixture.add_user("vera", Role::Viewer).await;
    assert!(fixture.detail(&viewer, &id).await.decisions.is_empty());
    assert!(console.auth.permit_decision(&viewer, &id).await.is_err());
    assert_eq!(fixture.operation_count().await, 0);
}

#[tokio::test]
async fn request_survives_a_restart_and_harmless_plans_need_no_approval() {
    let mut fixture = ApprovalFixture::new().await;
    let id = fixture.request_approval(&fixture.anna).await;
    fixture.console.stop().await;
    fixture.store.close().await;
    let key = MasterKey::load_or_create(fixture.dir.path(), None).expect("a key");
    fixture.store = Store::open(fixture.dir.path(), key).await.expect("a store");
    fixture.console = Console::new(
        fixture.store.clone(),
        Arc::new(fixture.clock.clone()),
        Config::new(fixture.dir.path().to_owned()),
    );
    fixture.console.start().await.expect("up");
    assert_eq!(fixture.state(&id).await, ApprovalState::Open);
    let outcome = fixture.approve(&fixture.bea, &id).await.expect("answered");
    let ApprovalOutcome::Started { operation } = outcome else { panic!("{outcome:?}") };
    fixture.wait_until_finished(&operation).await;

    fixture.etcd.client(0).canary_put(b"/b/x", b"x", CALL_TIMEOUT).await.expect("put");
    let plan_copy = async |mode: &str| {
        let params =
            json!({"cluster": fixture.id, "from": fixture.id, "prefix": "/b/", "to_prefix": "/c/", "mode": mode});
        let permit =
            fixture.console.operations.permit_run(&fixture.anna, "copy_keys", &params).await.expect("a permit");
        fixture
            .console
            .operations
            .plan(&permit, PlanRequest { kind: "copy_keys".into(), params })
            .await
            .expect("a plan")
    };
    assert!(plan_copy("overwrite").await.needs_approval, "it may replace all that is there");
    let plan = plan_copy("skip").await;
    assert!(!plan.needs_approval, "that destroys nothing");
    let started = fixture.start(&fixture.anna, &plan, "").await.expect("started");
    assert!(matches!(started, StartOutcome::Started { .. }), "{started:?}");
}
