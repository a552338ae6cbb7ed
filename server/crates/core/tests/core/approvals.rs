//! The two-person rule by a whole console over a real etcd process: who may approve what when, and what follows in the same moment.

use crate::orders;
use quorate_core::{
    Actor, Console, CoreError, Via, act,
    clock::{Clock, TestClock},
    config::Config,
};
use quorate_domain::{
    ApprovalId, ClusterId, OperationId, Problem, ProblemKind, Role, Scope, Timestamp,
    approval::{
        ApprovalDetail, ApprovalOutcome, ApprovalRequest, ApprovalState, Decision, TwoPersonRule, WAITS_MILLIS,
    },
    operation::{OperationDetail, OperationState},
    plan::{PlanRequest, PlanView, StartOutcome, StartRequest},
    tokens::CreateToken,
};
use quorate_store::{MasterKey, Store};
use quorate_testkit::{
    etcd::{CALL, EtcdCluster, PATIENCE},
    until::{until, until_some},
};
use secrecy::SecretString;
use serde_json::json;
use std::sync::Arc;
use tempfile::TempDir;

const PASSWORD: &str = "tide lamp orbit fig";

/// A console with three admins and a cluster that has the rule.
pub struct Two {
    pub etcd: EtcdCluster,
    pub console: Console,
    pub store: Store,
    pub clock: TestClock,
    pub id: ClusterId,
    pub anna: Actor,
    pub bea: Actor,
    dir: TempDir,
}

impl Two {
    pub async fn raise() -> Self {
        let (etcd, clock) = (EtcdCluster::start(1).await, TestClock::default());
        let (console, store, dir) = orders::console(&etcd, Arc::new(clock.clone())).await;
        let id = orders::record(&etcd).id;
        let (anna, bea) = (Actor::cli(), Actor::cli());
        let mut two = Self { etcd, console, store, clock, id, anna, bea, dir };
        two.anna = two.person("anna", Role::Admin).await;
        two.bea = two.person("bea", Role::Admin).await;
        for n in 0..5 {
            two.etcd.client(0).canary_put(format!("/app/{n}").as_bytes(), b"x", CALL).await.expect("put");
        }
        let on = TwoPersonRule { on: true, reason: "it is prod".into() };
        two.rule(&two.anna, on).await.expect("switched on");
        two
    }

    /// Somebody new who gave the password a moment ago.
    pub async fn person(&self, name: &str, role: Role) -> Actor {
        let user = self.console.auth.add_user(name, role, SecretString::from(PASSWORD)).await.expect("a user");
        let rights = quorate_domain::Rights::of(role);
        let reauthenticated_until = Some(Timestamp(i64::MAX));
        Actor { user, name: name.into(), rights, via: Via::Session, reauthenticated_until, ..Actor::cli() }
    }

    /// The actor behind a new token of a user.
    pub async fn token(&self, owner: &str, destructive: bool) -> Actor {
        let wanted = CreateToken { destructive, ..CreateToken::new("ci", Role::Operator) };
        let made = self.console.auth.create_token_for(Some(owner), wanted).await.expect("a token");
        let token = secrecy::ExposeSecret::expose_secret(&made.1).to_owned();
        self.console.auth.actor_for_token(&token, "").await.expect("read").expect("known")
    }

    pub async fn rule(&self, actor: &Actor, rule: TwoPersonRule) -> Result<Option<ApprovalId>, CoreError> {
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

    /// A new request of `actor`.
    pub async fn asked(&self, actor: &Actor) -> ApprovalId {
        let plan = self.plan(actor).await;
        assert!(plan.startable(), "{:?}", plan.checks);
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

    pub async fn kept(&self, id: &ApprovalId) -> ApprovalRequest {
        self.store.approval(id).await.expect("read").expect("kept").request
    }

    async fn operations(&self) -> usize {
        self.store.operations(50, None, None).await.expect("operations").len()
    }

    async fn ended(&self, id: &OperationId) -> OperationDetail {
        let permit =
            self.console.auth.permit::<act::ViewOperations>(&Actor::cli(), Scope::Global).await.expect("a permit");
        until_some(PATIENCE, "the operation ends", async || {
            let detail = self.console.operations.operation(&permit, id).await.expect("the operation");
            assert_ne!(detail.summary.state, OperationState::Stuck, "{}", detail.summary.reason);
            (!detail.summary.state.unfinished()).then_some(detail)
        })
        .await
    }

    /// Rows of the trail as `actor action outcome detail`, oldest first.
    pub async fn trail(&self) -> Vec<String> {
        let rows = self.store.audit_page(None, 200).await.expect("the trail");
        let word = |row: &quorate_domain::audit::AuditEvent| {
            format!("{} {} {} {}", row.actor, row.action, row.outcome.as_str(), row.detail)
        };
        rows.iter().rev().map(word).collect()
    }
}

fn refused(answer: Result<ApprovalOutcome, Problem>, kind: ProblemKind, words: &str) {
    let problem = answer.expect_err("refused");
    assert_eq!(problem.kind, kind, "{problem:?}");
    assert!(problem.title.contains(words), "{problem:?}");
}

#[tokio::test]
async fn one_asks_another_approves_and_it_runs_as_theirs() {
    let two = Two::raise().await;
    let plan = two.plan(&two.anna).await;
    assert!(plan.second_person, "the review says so before the click");
    let silent = Problem::from(two.start(&two.anna, &plan, "").await.expect_err("no reason"));
    assert!(silent.message_for("reason").is_some_and(|why| why.contains("two-person rule")), "{silent:?}");
    let id = two.asked(&two.anna).await;
    assert_eq!(two.asked(&two.anna).await, id, "the same again is the same request");
    assert_eq!(two.operations().await, 0, "nothing runs");
    let seen = two.detail(&two.bea, &id).await;
    assert_eq!(
        (seen.plan.expect("the plan").digest, seen.decisions),
        (plan.digest.clone(), vec![Decision::Approve, Decision::Reject])
    );
    assert_eq!(two.detail(&two.anna, &id).await.decisions, [Decision::Withdraw]);
    assert_eq!(two.store.notes_of(&two.id).await.expect("notes").requests, 1);

    refused(two.approve(&two.anna, &id).await, ProblemKind::Forbidden, "another user must approve");
    let own = two.token("anna", true).await;
    refused(two.approve(&own, &id).await, ProblemKind::Forbidden, "another user must approve");
    let asleep = Actor { reauthenticated_until: None, ..two.bea.clone() };
    refused(two.approve(&asleep, &id).await, ProblemKind::Reauthenticate, "password");
    let meek = two.token("bea", false).await;
    refused(two.approve(&meek, &id).await, ProblemKind::Forbidden, "destructive");
    assert_eq!(two.state(&id).await, ApprovalState::Open);

    let operation = match two.approve(&two.bea, &id).await.expect("approved") {
        ApprovalOutcome::Started { operation } => operation,
        other => panic!("{other:?}"),
    };
    let detail = two.ended(&operation).await;
    assert_eq!(detail.summary.state, OperationState::Done, "{}", detail.summary.reason);
    assert_eq!((detail.summary.actor.as_str(), detail.summary.approved_by.as_str()), ("anna", "bea"));
    assert_eq!(detail.approval, Some(id.clone()));
    let request = two.kept(&id).await;
    assert_eq!(
        (request.state, request.operation, request.decided_by.as_str()),
        (ApprovalState::Approved, Some(operation), "bea")
    );
    let trail = two.trail().await;
    let at = |row: &str| trail.iter().position(|is| is.starts_with(row)).unwrap_or_else(|| panic!("{row}: {trail:#?}"));
    assert!(at("anna approval.request ok") < at("bea approval.approve ok"));
    assert!(trail[at("anna operation.start ok")].ends_with("approved by bea"), "{trail:#?}");
    assert!(trail[at("bea approval.approve ok")].contains("requested by anna: looks right"));
    assert!(at("anna approval.approve denied") < at("bea approval.approve ok"));
    refused(two.approve(&two.bea, &id).await, ProblemKind::Conflict, "bea already approved this request");
    assert_eq!(two.operations().await, 1);
}

#[tokio::test]
async fn a_program_is_no_second_person_and_neither_is_whoever_made_its_token() {
    let two = Two::raise().await;
    let manage = two.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("a permit");
    let bot = two.console.auth.add_service_user(&manage, "bot", Role::Admin).await.expect("a program").id;
    let permit = two.console.auth.permit::<act::ManageOwnTokens>(&two.anna, Scope::Global).await.expect("a permit");
    let wanted = CreateToken { destructive: true, owner: Some(bot), ..CreateToken::new("works", Role::Admin) };
    let token = two.console.auth.create_token(&permit, wanted).await.expect("a token").1;
    let token = secrecy::ExposeSecret::expose_secret(&token).to_owned();
    let program = two.console.auth.actor_for_token(&token, "").await.expect("read").expect("known");

    let id = two.asked(&two.bea).await;
    refused(two.approve(&program, &id).await, ProblemKind::Forbidden, "bot is a service account");
    assert_eq!(
        two.detail(&program, &id).await.decisions,
        [Decision::Reject],
        "it may only keep something from happening"
    );

    let id = two.asked(&program).await;
    refused(two.approve(&two.anna, &id).await, ProblemKind::Forbidden, "You created the API token");
    assert_eq!(two.detail(&two.anna, &id).await.decisions, [Decision::Reject]);
    assert_eq!(two.operations().await, 0, "one person alone starts nothing");
    assert!(matches!(two.approve(&two.bea, &id).await, Ok(ApprovalOutcome::Started { .. })));
}

#[tokio::test]
async fn of_two_approvers_one_is_first_and_it_runs_once() {
    let two = Two::raise().await;
    let carl = two.person("carl", Role::Admin).await;
    let id = two.asked(&two.anna).await;
    let answers = tokio::join!(two.approve(&two.bea, &id), two.approve(&carl, &id));
    let answers = [answers.0, answers.1];
    let started = answers.iter().filter(|answer| matches!(answer, Ok(ApprovalOutcome::Started { .. }))).count();
    assert_eq!(started, 1, "{answers:?}");
    let second = answers.iter().find_map(|answer| answer.as_ref().err()).expect("refused");
    assert_eq!(second.kind, ProblemKind::Conflict, "{second:?}");
    assert_eq!(two.operations().await, 1);
}

#[tokio::test]
async fn a_plan_that_moved_is_not_approved_and_says_to_plan_anew() {
    let mut two = Two::raise().await;
    let id = two.asked(&two.anna).await;
    let permit = two.console.auth.permit_decision(&two.bea, &id).await.expect("a permit");
    assert!(two.console.operations.check_approval(&permit, &id).await.expect("checked").same);
    two.etcd.member_mut(0).kill();
    assert!(!two.console.operations.check_approval(&permit, &id).await.expect("checked").same);
    let answer = two.approve(&two.bea, &id).await.expect("answered");
    assert!(matches!(answer, ApprovalOutcome::PlanChanged { .. }), "{answer:?}");
    assert_eq!((two.state(&id).await, two.operations().await), (ApprovalState::Open, 0));
}

#[tokio::test]
async fn whoever_asked_must_still_be_allowed_to() {
    let two = Two::raise().await;
    let manage = two.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("a permit");
    let dora = two.person("dora", Role::Operator).await;
    let (of_role, of_token) = (two.asked(&dora).await, two.token("dora", true).await);
    two.console.auth.set_role(&manage, &dora.user, Role::Viewer).await.expect("set");
    refused(two.approve(&two.bea, &of_role).await, ProblemKind::Conflict, "dora no longer has permission");
    assert_eq!(two.kept(&of_role).await.state, ApprovalState::Void);

    two.console.auth.set_role(&manage, &dora.user, Role::Operator).await.expect("set");
    let by_token = two.asked(&of_token).await;
    let Via::Token { id: token, .. } = &of_token.via else { panic!("a token") };
    let tokens = two.console.auth.permit::<act::ManageOwnTokens>(&Actor::cli(), Scope::Global).await.expect("a permit");
    two.console.auth.revoke_token(&tokens, token).await.expect("revoked");
    refused(two.approve(&two.bea, &by_token).await, ProblemKind::Conflict, "revoked");

    let of_gone = two.asked(&dora).await;
    two.console.auth.set_disabled(&manage, &dora.user, true).await.expect("disabled");
    // Nobody has to press for lists to say so.
    until(PATIENCE, "it is void", async || two.kept(&of_gone).await.state == ApprovalState::Void).await;
    let trail = two.trail().await;
    assert!(
        trail.iter().any(|row| row.starts_with("console approval.void ok") && row.contains("can no longer log in")),
        "{trail:#?}"
    );
    assert_eq!(two.operations().await, 0);
}

#[tokio::test]
async fn a_request_waits_a_day_and_an_account_made_for_it_does_not_count() {
    let two = Two::raise().await;
    let id = two.asked(&two.anna).await;
    two.clock.advance(1000);
    let young = two.person("young", Role::Admin).await;
    refused(two.approve(&young, &id).await, ProblemKind::Forbidden, "created after this request");
    two.clock.advance(WAITS_MILLIS);
    assert_eq!(two.state(&id).await, ApprovalState::Expired, "at once, whatever the row says");
    refused(two.approve(&two.bea, &id).await, ProblemKind::Conflict, "has expired");
    let again = two.asked(&two.anna).await;
    assert_ne!(again, id, "the old one is no request any more");
    until(PATIENCE, "it is noted", async || two.kept(&id).await.state == ApprovalState::Expired).await;
    assert_eq!(two.kept(&again).await.expires_at.0, two.clock.now().0 + WAITS_MILLIS);
    assert!(matches!(two.approve(&young, &again).await, Ok(ApprovalOutcome::Started { .. })), "for this one it does");
}

#[tokio::test]
async fn a_request_is_rejected_by_another_and_withdrawn_by_its_maker() {
    let two = Two::raise().await;
    let (console, id) = (&two.console, two.asked(&two.anna).await);
    let (annas, beas) = (
        console.auth.permit_decision(&two.anna, &id).await.expect("a permit"),
        console.auth.permit_decision(&two.bea, &id).await.expect("a permit"),
    );
    let kind = |answer: Result<ApprovalRequest, CoreError>| Problem::from(answer.expect_err("refused")).kind;
    assert_eq!(kind(console.operations.reject(&annas, &id, "no").await), ProblemKind::Forbidden);
    assert_eq!(kind(console.operations.withdraw(&beas, &id).await), ProblemKind::Forbidden);
    assert_eq!(kind(console.operations.reject(&beas, &id, " ").await), ProblemKind::Invalid);
    let rejected = console.operations.reject(&beas, &id, "wrong prefix").await.expect("rejected");
    assert_eq!((rejected.state, rejected.decision.as_str()), (ApprovalState::Rejected, "wrong prefix"));
    assert_eq!(kind(console.operations.withdraw(&annas, &id).await), ProblemKind::Conflict);
    refused(two.approve(&two.bea, &id).await, ProblemKind::Conflict, "bea already rejected this request");
    let second = two.asked(&two.anna).await;
    assert_eq!(console.operations.withdraw(&annas, &second).await.expect("withdrawn").state, ApprovalState::Withdrawn);
    let viewer = two.person("vera", Role::Viewer).await;
    assert!(two.detail(&viewer, &id).await.decisions.is_empty());
    assert!(console.auth.permit_decision(&viewer, &id).await.is_err());
    assert_eq!(two.operations().await, 0);
}

#[tokio::test]
async fn a_request_outlives_the_console_and_what_the_rule_does_not_cover_starts_at_once() {
    let mut two = Two::raise().await;
    let id = two.asked(&two.anna).await;
    two.console.stop().await;
    two.store.close().await;
    let key = MasterKey::load_or_create(two.dir.path(), None).expect("a key");
    two.store = Store::open(two.dir.path(), key).await.expect("a store");
    two.console = Console::new(two.store.clone(), Arc::new(two.clock.clone()), Config::new(two.dir.path().to_owned()));
    two.console.bring_up().await.expect("up");
    assert_eq!(two.state(&id).await, ApprovalState::Open);
    let answer = two.approve(&two.bea, &id).await.expect("answered");
    let ApprovalOutcome::Started { operation } = answer else { panic!("{answer:?}") };
    two.ended(&operation).await;

    two.etcd.client(0).canary_put(b"/b/x", b"x", CALL).await.expect("put");
    let copy = async |mode: &str| {
        let params = json!({"cluster": two.id, "from": two.id, "prefix": "/b/", "to_prefix": "/c/", "mode": mode});
        let permit = two.console.operations.permit_run(&two.anna, "copy_keys", &params).await.expect("a permit");
        two.console.operations.plan(&permit, PlanRequest { kind: "copy_keys".into(), params }).await.expect("a plan")
    };
    assert!(copy("overwrite").await.second_person, "it may replace all that is there");
    let plan = copy("skip").await;
    assert!(!plan.second_person, "that destroys nothing");
    let started = two.start(&two.anna, &plan, "").await.expect("started");
    assert!(matches!(started, StartOutcome::Started { .. }), "{started:?}");
}
