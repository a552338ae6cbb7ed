//! Enables or disables etcd's authentication. The console stores its login first and creates the matching user in the
//! same step that enables authentication, so no crash or retry can enable it without a working login.

mod clients;

use crate::error::{CallError, PlanError};
use crate::plan::effect::{Action, AuthCall, ClusterTarget, ClusterUpdate, Effect, LaneLocation};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning};
use crate::planner::Planner;
use crate::planner::observe::Observation;
use crate::shared::certificates::credentials_id;
use crate::shared::membership::{self, PlanningContext};
use clients::DetectedClients;
use quorate_domain::etcd::auth::{AuthenticationParams, CONSOLE_USER, EtcdAuth, EtcdUser, ROOT};
use quorate_domain::etcd::restored_auth::AuthState;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::acceptance::BROKEN_CLIENTS;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_etcd::MemberClient;

const KIND: OperationKind = OperationKind::SetAuthentication;

#[derive(Default)]
struct AuthFacts {
    auth: EtcdAuth,
    clients: DetectedClients,
    /// The user for which the console has a password.
    login: Option<String>,
    /// The console has certificates for the cluster, and therefore sends no password to its `http` URLs.
    withholds_password: bool,
}

pub(super) async fn plan(planner: &Planner, mut params: AuthenticationParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    super::ensure_token(planner, &mut params.token)?;
    let facts = read_auth_facts(planner, &context, params.enabled).await;
    build_plan(&context, facts, &params)
}

impl Planner {
    pub(crate) async fn leader_client(
        &self,
        cluster: &ClusterTarget,
        observation: &Observation,
    ) -> Result<MemberClient, CallError> {
        let leader = observation
            .roster
            .leader
            .and_then(|id| observation.targets.get(&id))
            .ok_or("the leader is not reachable")?;
        self.client(cluster, leader).await
    }
}

async fn read_auth_facts(planner: &Planner, context: &PlanningContext, enabling: bool) -> Result<AuthFacts, CallError> {
    let target = context.target();
    let client = planner.leader_client(&target, context.observation.as_ref().map_err(Clone::clone)?).await?;
    let auth = client.auth_state().await?;
    if !enabling {
        return Ok(AuthFacts { auth, ..AuthFacts::default() });
    }
    let clients = DetectedClients::read(planner, context, &client, &auth).await;
    let has_http_members = target.members.iter().any(|member| !member.client_url.starts_with("https:"));
    let withholds_password = has_http_members && client.endpoint().access.has_tls();
    let login = client.login_user().map(str::to_owned);
    Ok(AuthFacts { auth, clients: clients?, login, withholds_password })
}

fn build_plan(
    context: &PlanningContext,
    facts: Result<AuthFacts, CallError>,
    params: &AuthenticationParams,
) -> Result<Plan, PlanError> {
    let verb = if params.enabled { "enable" } else { "disable" };
    let mut plan = super::base_plan(KIND, context, format!("{}: {verb} authentication", context.record.name), params)?;
    let failed_check =
        |message: String, advice: &str| Check::new(CheckKind::Authentication, "", Verdict::Fail, message, advice);
    match facts {
        // The `members_confirmed` check already reports the reason.
        Err(_) if context.observation.is_err() => {}
        Err(reason) => plan.checks.push(failed_check(
            format!("cannot read the users and roles: {reason}"),
            "While authentication is enabled, the console needs an etcd user with the role root",
        )),
        Ok(facts) if facts.auth.enabled == params.enabled => {
            plan.checks.push(failed_check(format!("authentication is already {verb}d"), "No change is needed"));
        }
        Ok(facts) if facts.withholds_password => plan.checks.push(failed_check(
            "the console has certificates for this cluster, so it sends no password to members that use http".into(),
            "Enable TLS on all members first",
        )),
        Ok(facts) if params.enabled => add_enable_steps(&mut plan, context, &facts, params),
        Ok(_) => add_disable_steps(&mut plan, context, &params.token),
    }

    if let Some(last) = plan.steps.last_mut().and_then(|step| step.lanes.last_mut()) {
        last.actions.push(ClusterUpdate::auth_state(if params.enabled {
            AuthState::Enabled
        } else {
            AuthState::Disabled
        }));
    }
    Ok(plan)
}

fn add_enable_steps(plan: &mut Plan, context: &PlanningContext, facts: &AuthFacts, params: &AuthenticationParams) {
    let token = params.token.as_str();
    let AuthFacts { auth, clients, login, .. } = facts;
    // Keep a stored login that has the root role, so that the cluster needs no further user.
    let root_login = login.as_deref().and_then(|name| auth.user(name)).filter(|user| user.is_root());
    let user = root_login.map_or(CONSOLE_USER, |EtcdUser { name, .. }| name.as_str());
    let access = context.record.access.clone().unwrap_or_else(|| credentials_id(&context.record.name, token));
    let target = ClusterTarget { access: Some(access.clone()), ..context.target() };

    let store = vec![
        call(&target, AuthCall::StoreLogin { access: access.clone(), user: user.to_owned() }),
        Effect::UpdateCluster(ClusterUpdate { access: Some(access), ..ClusterUpdate::default() }).into(),
    ];
    let toggle_auth = ReversibleActions {
        actions: [AuthCall::EnsureRoot, AuthCall::RegisterLogin, AuthCall::Enable].map(|c| call(&target, c)).into(),
        undo: vec![call(&target, AuthCall::Disable)],
    };
    plan.steps = vec![
        Step::new(
            "store_login",
            "Store the console's login",
            vec![Lane::new(LaneLocation::Console, ReversibleActions { actions: store, undo: Vec::new() })],
        ),
        Step::new(
            "enable",
            "Create the users and enable authentication",
            vec![Lane::new(target.location(), toggle_auth)],
        ),
        membership::verify_step(&target, &context.down_member_names(), &context.learner_names(), token),
    ];
    plan.confirm = Some(context.record.name.clone());
    plan.notes.push(root_user_note(auth));
    if root_login.is_none() && auth.user(user).is_some() {
        let message = format!("the etcd user {user} exists and will be replaced by the console's user");
        plan.checks.push(Check::new(
            CheckKind::ConsoleUser,
            "",
            Verdict::Warn,
            message,
            "Move its clients to another user first",
        ));
    }
    let uses_tls = target.members.iter().any(|member| member.client_url.starts_with("https:"));
    let client_checks = clients.checks(auth, context.version(), uses_tls).into_iter();
    plan.checks.extend(client_checks.map(|check| BROKEN_CLIENTS.apply(check, params.ignore_client_checks)));
    plan.checks.extend(clients.open_v2_check());
    plan.warnings.push(Warning::Declared(clients.access_warning(auth, uses_tls)));
    if uses_tls {
        plan.notes.push(
            "etcd's JSON gateway then refuses every client certificate that has a Common Name, even with a password. \
             Add application issues its clients a certificate without one."
                .into(),
        );
    } else {
        plan.warnings
            .push(Warning::Risk("The cluster does not use TLS, so passwords cross the network unencrypted.".into()));
    }
    plan.notes.push(format!(
        "The console authenticates as {user}, with a password that it stores encrypted. A rollback disables \
         authentication and keeps the users."
    ));
}

fn root_user_note(auth: &EtcdAuth) -> String {
    match auth.user(ROOT) {
        Some(_) => "The user root exists and keeps its password.",
        None => {
            "The user root gets a random password, which is not stored. To manage etcd without the console, set the \
             password of root on the Security tab afterwards."
        }
    }
    .to_owned()
}

fn add_disable_steps(plan: &mut Plan, context: &PlanningContext, token: &str) {
    let target = context.target();
    let toggle_auth = ReversibleActions {
        actions: vec![call(&target, AuthCall::Disable)],
        undo: vec![call(&target, AuthCall::Enable)],
    };
    plan.steps = vec![
        Step::new("disable", "Disable authentication", vec![Lane::new(target.location(), toggle_auth)]),
        membership::verify_step(&target, &context.down_member_names(), &context.learner_names(), token),
    ];
    plan.warnings.push(Warning::Declared(
        "Every client that can connect to the cluster gets full access to all keys and users.".into(),
    ));
    plan.notes
        .push("Users, roles and the console's login are kept, and apply again if you enable authentication.".into());
}

fn call(cluster: &ClusterTarget, call: AuthCall) -> Action {
    Effect::Auth { cluster: cluster.clone(), call }.into()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::sample;

    fn plan_for(enabled: bool, facts: Result<AuthFacts, CallError>) -> Plan {
        let context = sample::context(3, &[]);
        let params = AuthenticationParams {
            cluster: context.record.id.clone(),
            enabled,
            ignore_client_checks: false,
            token: "t-1".into(),
        };
        build_plan(&context, facts, &params).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(true, Ok(AuthFacts::default()))
    }

    fn calls(plan: &Plan) -> Vec<&AuthCall> {
        let calls = plan.effects().filter_map(|effect| match effect {
            Effect::Auth { call, .. } => Some(call),
            _ => None,
        });
        calls.collect()
    }

    fn stored_user(console_user: &str, role: &str) -> String {
        let users = vec![EtcdUser { name: console_user.into(), roles: vec![role.into()] }];
        let (auth, login) = (EtcdAuth { users, ..EtcdAuth::default() }, Some(console_user.into()));
        match calls(&plan_for(true, Ok(AuthFacts { auth, login, ..AuthFacts::default() })))[0] {
            AuthCall::StoreLogin { user, .. } => user.clone(),
            other => other.summary(),
        }
    }

    #[test]
    fn console_credentials_are_stored_and_registered_before_auth_is_enabled() {
        let plan = sample_plan();
        assert!(plan.can_start() && plan.confirm.is_some());
        assert!(matches!(
            calls(&plan)[..],
            [AuthCall::StoreLogin { .. }, AuthCall::EnsureRoot, AuthCall::RegisterLogin, AuthCall::Enable]
        ));
        assert_eq!(plan.digest(), sample_plan().digest());
    }

    #[test]
    fn prepared_cluster_gets_one_warning() {
        use quorate_domain::clusters::patroni::{PatroniCluster, PatroniNode};
        let mut context = sample::context(3, &[]);
        for member in &mut context.members {
            let recorded = member.record.iter_mut().map(|record| &mut record.client_url);
            for url in member.listed.client_urls.iter_mut().chain(recorded) {
                *url = url.replace("http:", "https:");
            }
        }
        let nodes = vec![PatroniNode { name: "pg1".into(), version: "4.1.5".parse().ok(), ..PatroniNode::default() }];
        let mut facts = AuthFacts::default();
        facts.auth.users.push(EtcdUser { name: "patroni".into(), roles: vec![ROOT.into()] });
        facts
            .clients
            .applications
            .patroni
            .push(PatroniCluster { scope: crate::shared::patroni::sample_scope(), nodes });
        let (cluster, token) = (context.record.id.clone(), "t-1".into());
        let params = AuthenticationParams { cluster, enabled: true, ignore_client_checks: false, token };

        let plan = build_plan(&context, Ok(facts), &params).expect("a plan");
        assert!(plan.checks.iter().all(|check| check.verdict == Verdict::Pass), "{:?}", plan.checks);
        let [Warning::Declared(warning)] = &plan.warnings[..] else { panic!("{:?}", plan.warnings) };
        assert!(warning.contains("pg1") && warning.contains("demotes the primary"), "{warning}");
    }

    #[test]
    fn existing_console_login_is_kept_only_if_it_has_the_root_role() {
        assert_eq!(stored_user("admin", ROOT), "admin");
        assert_eq!(stored_user("monitoring", "reader"), CONSOLE_USER);
    }

    #[test]
    fn auth_change_is_refused_if_it_changes_nothing_or_would_lock_out_the_console() {
        assert!(!plan_for(false, Ok(AuthFacts::default())).can_start());
        assert!(!plan_for(false, Err("permission denied".into())).can_start());
        assert!(!plan_for(true, Ok(AuthFacts { withholds_password: true, ..AuthFacts::default() })).can_start());
    }
}
