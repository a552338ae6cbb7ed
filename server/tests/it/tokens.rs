//! What a token may, and when it dies.

use crate::{
    keys::Keys,
    streams::reads,
    support::{App, PASSWORD, outcome},
};
use quorate_core::{Entered, actor::Actor, permit::act};
use quorate_domain::{
    Problem, ProblemKind, Role, Scope,
    keys::{Key, KeyRule},
    tokens::{CreateToken, TokenExpiry},
};
use quorate_testkit::etcd::EtcdCluster;
use reqwest::{Client, Method, StatusCode};
use secrecy::{ExposeSecret, SecretString};
use serde_json::{Value, json};

async fn status(app: &App, token: &str, path: &str) -> StatusCode {
    Client::new().get(app.url(&format!("/api/v1{path}"))).bearer_auth(token).send().await.expect(path).status()
}

const DAY: i64 = 86_400_000;

fn destructive(name: &str) -> CreateToken {
    CreateToken { destructive: true, ..CreateToken::new(name, Role::Admin) }
}

/// What the API answers to a token: the status and the title of the problem.
async fn told(app: &App, token: &str) -> (StatusCode, String) {
    let response = Client::new().get(app.url("/api/v1/hosts")).bearer_auth(token).send().await.expect("answer");
    let status = response.status();
    let body: Value = response.json().await.expect("json");
    (status, body["title"].as_str().unwrap_or_default().to_owned())
}

/// Writes a key as admin.
async fn put(keys: &Keys, key: &str) -> StatusCode {
    let body = json!({"key": key, "seen": "0", "value": "x"});
    outcome(keys.request(Role::Admin, Method::PUT, &format!("/clusters/{}/keys/value", keys.cluster)).json(&body))
        .await
        .0
}

async fn uses_refused(app: &App) -> Vec<String> {
    app.audit().await.into_iter().filter(|row| row.starts_with("token.use|")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_dies_with_its_owner_and_shrinks_with_its_role() {
    let app = App::with_users().await;
    app.add_user("second", Role::Admin).await;
    let token = app.token(Role::Admin, false).await;
    assert_eq!(status(&app, &token, "/users").await, StatusCode::OK);
    let permit = app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    let view = app.console.auth.permit::<act::ViewUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    let users = app.console.auth.users(&view).await.expect("users");
    let owner = users.into_iter().find(|user| user.name == "admin").expect("owner").id;
    app.console.auth.set_role(&permit, &owner, Role::Viewer).await.expect("role");
    assert_eq!(status(&app, &token, "/users").await, StatusCode::FORBIDDEN);
    assert_eq!(status(&app, &token, "/hosts").await, StatusCode::OK);
    app.console.auth.set_disabled(&permit, &owner, true).await.expect("disabled");
    assert_eq!(status(&app, &token, "/hosts").await, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_made_in_the_browser_manages_no_accounts() {
    let app = App::with_users().await;
    let entered = app.console.auth.login("admin", SecretString::from(PASSWORD), "", None).await.expect("login");
    let Entered::In(who) = entered else { panic!("no second factor") };
    let actor =
        app.console.auth.actor_for_session(&who.user, who.auth_epoch, None, "").await.expect("read").expect("actor");
    let permit = app.console.auth.permit::<act::ManageOwnTokens>(&actor, Scope::Global).await.expect("permit");
    // A token outlives the session: whoever finds an unlocked browser must not take one along.
    let viewer = CreateToken::new("reads", Role::Viewer);
    let endless = CreateToken { expires: TokenExpiry::Never, ..viewer.clone() };
    for wanted in [destructive("ci"), endless, CreateToken::new("ci", Role::Operator)] {
        let refused = Problem::from(app.console.auth.create_token(&permit, wanted).await.expect_err("no password"));
        assert_eq!(refused.kind, ProblemKind::Reauthenticate, "{refused:?}");
    }
    app.console.auth.create_token(&permit, viewer).await.expect("one that only looks, and ends");
    let until = app.console.auth.reauthenticate(&actor, SecretString::from(PASSWORD), None).await.expect("until");
    let actor = Actor { reauthenticated_until: Some(until), ..actor };
    let permit = app.console.auth.permit::<act::ManageOwnTokens>(&actor, Scope::Global).await.expect("permit");
    let (summary, token) =
        app.console.auth.create_token(&permit, CreateToken::new("ci", Role::Admin)).await.expect("token");
    let token = token.expose_secret();
    assert!(token.starts_with("quorate_") && token.len() == 51, "{}", token.len());
    assert_eq!(status(&app, token, "/hosts").await, StatusCode::OK);
    assert_eq!(status(&app, token, "/users").await, StatusCode::OK, "reading is allowed");
    assert_eq!(status(&app, token, "/tokens").await, StatusCode::FORBIDDEN);
    let invite = Client::new().post(app.url("/api/v1/users")).bearer_auth(token);
    let invite = invite.json(&json!({"name": "eve", "role": "admin"})).send().await.expect("invite");
    assert_eq!(invite.status(), StatusCode::FORBIDDEN);
    app.console.auth.revoke_token(&permit, &summary.id).await.expect("revoked");
    assert_eq!(status(&app, token, "/hosts").await, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_who_may_write_some_keys_gives_the_password_for_a_token_that_may_too() {
    let app = App::with_users().await;
    let permit = app.console.auth.permit::<act::ManageKeys>(&Actor::cli(), Scope::Global).await.expect("permit");
    let rule = |write| KeyRule { cluster: None, prefix: Key::raw("/app/"), read: true, write, delete: false };
    for writes in [false, true] {
        let user = app.user_id("viewer").await;
        app.console.keys.set_key_rules(&permit, &user, &[rule(writes)]).await.expect("rules");
        let entered = app.console.auth.login("viewer", SecretString::from(PASSWORD), "", None).await.expect("login");
        let Entered::In(who) = entered else { panic!("no second factor") };
        let actor = app.console.auth.actor_for_session(&who.user, who.auth_epoch, None, "").await.expect("read");
        let actor = actor.expect("actor");
        let permit = app.console.auth.permit::<act::ManageOwnTokens>(&actor, Scope::Global).await.expect("permit");
        let made = app.console.auth.create_token(&permit, CreateToken::new("reads", Role::Viewer)).await;
        let refused = made.err().map(|error| Problem::from(error).kind);
        assert_eq!(refused, writes.then_some(ProblemKind::Reauthenticate));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_hands_on_at_most_what_it_has() {
    let app = App::with_users().await;
    let weak = app
        .console
        .auth
        .create_token_for(Some("admin"), CreateToken::new("weak", Role::Viewer))
        .await
        .expect("token")
        .1;
    let make = async |role: &str, destructive: bool| {
        let request = Client::new().post(app.url("/api/v1/tokens")).bearer_auth(weak.expose_secret());
        request.json(&json!({"name": "x", "role": role, "destructive": destructive})).send().await.expect("answer")
    };
    assert_eq!(make("admin", false).await.status(), StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(make("viewer", true).await.status(), StatusCode::FORBIDDEN);
    let made = make("viewer", false).await;
    assert_eq!(made.status(), StatusCode::CREATED);
    let made: Value = made.json().await.expect("json");
    let child = made["token"].as_str().expect("token");
    assert_eq!(status(&app, child, "/tokens").await, StatusCode::FORBIDDEN, "only the command line makes such tokens");
    assert!(app.console.auth.create_token_for(Some("viewer"), CreateToken::new("x", Role::Admin)).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_destructive_start_needs_the_scope() {
    let app = App::with_users().await;
    for (destructive, allowed) in [(false, false), (true, true)] {
        let token = app.token(Role::Admin, destructive).await;
        let actor = app.console.auth.actor_for_token(&token, "").await.expect("read").expect("actor");
        assert_eq!(app.console.auth.check_dangerous(&actor, "x").await.is_ok(), allowed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_like_a_token_is_one() {
    let app = App::with_users().await;
    for bad in ["", "quorate_", "quorate_' OR 1=1 --", &format!("quorate_{}", "A".repeat(43)), &"x".repeat(5000)] {
        assert_eq!(status(&app, bad, "/hosts").await, StatusCode::UNAUTHORIZED, "{bad}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_ends_at_its_end_and_its_use_after_that_is_one_row_of_the_trail() {
    let app = App::with_users().await;
    let wanted = CreateToken { expires: TokenExpiry::Days(30), ..CreateToken::new("ci", Role::Viewer) };
    let (summary, token) = app.console.auth.create_token_for(Some("viewer"), wanted).await.expect("token");
    let token = token.expose_secret();
    let end = summary.expires_at.expect("an end");
    assert_eq!(end, app.console.now().plus_millis(30 * DAY));
    assert_eq!(summary.made_by, "cli");
    app.clock.advance(30 * DAY - 1);
    assert_eq!(told(&app, token).await.0, StatusCode::OK);
    app.clock.advance(1);
    let expired = format!("The token ci expired on {}; create a new token", end.to_utc_text());
    for _ in 0..3 {
        assert_eq!(told(&app, token).await, (StatusCode::UNAUTHORIZED, expired.clone()));
    }
    assert_eq!(uses_refused(&app).await, [format!("token.use|denied|token:ci (viewer)|ci|{expired}")]);

    // It stays in the list until somebody has seen that it ended.
    let permit = app.console.auth.permit::<act::ManageOwnTokens>(&Actor::cli(), Scope::Global).await.expect("permit");
    let listed = app.console.auth.tokens(&permit).await.expect("tokens").into_iter().find(|row| row.id == summary.id);
    let listed = listed.expect("listed");
    assert_eq!((listed.owner.as_str(), listed.last_source.as_str()), ("viewer", "127.0.0.1"));
    app.console.auth.revoke_token(&permit, &summary.id).await.expect("revoked");
    let revoked = (StatusCode::UNAUTHORIZED, "The token ci was revoked; create a new token".to_owned());
    assert_eq!(told(&app, token).await, revoked);
    assert_eq!(told(&app, token).await, revoked);
    assert_eq!(uses_refused(&app).await.len(), 2, "another reason is another row");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_disabled_owner_s_token_does_is_noted_anew_after_it_was_good_again() {
    let app = App::with_users().await;
    let token = app.token(Role::Viewer, false).await;
    let permit = app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    let owner = app.user_id("viewer").await;
    for times in 1..=2 {
        assert_eq!(told(&app, &token).await.0, StatusCode::OK);
        app.console.auth.set_disabled(&permit, &owner, true).await.expect("disabled");
        for _ in 0..2 {
            let (status, title) = told(&app, &token).await;
            assert_eq!(
                (status, title.as_str()),
                (StatusCode::UNAUTHORIZED, "The owner of the token viewer is disabled")
            );
        }
        assert_eq!(uses_refused(&app).await.len(), times);
        app.console.auth.set_disabled(&permit, &owner, false).await.expect("enabled");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_end_is_asked_for_and_one_that_cannot_be_is_refused_at_the_field() {
    let app = App::with_users().await;
    let cli = app.token(Role::Admin, true).await;
    let make = async |expires: Value| {
        let body = json!({"name": "x", "role": "viewer", "expires": expires});
        app.api(&cli, Method::POST, "/tokens", body).await
    };
    let now = app.console.now();
    for (expires, field) in [
        (json!({"days": 0}), "expires"),
        (json!({"days": 4000}), "expires"),
        (json!({"at": now.0}), "expires"),
        // The token that asks ends in 90 days itself.
        (json!("never"), "expires"),
        (json!({"days": 91}), "expires"),
    ] {
        let (status, answer) = make(expires.clone()).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{expires}: {answer}");
        assert_eq!(answer["fields"][0]["field"], field, "{expires}");
    }
    let (status, answer) = make(json!({"days": 30})).await;
    assert_eq!(status, StatusCode::CREATED, "{answer}");
    assert_eq!(answer["summary"]["expires_at"], json!(now.plus_millis(30 * DAY)));
    let created = app.audit().await.into_iter().find(|row| row.starts_with("token.create|ok|token:")).expect("a row");
    assert!(created.contains("viewer for admin, until "), "{created}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_for_one_cluster_reaches_no_other_one_and_changes_nothing_of_the_console() {
    let keys = Keys::of(1).await;
    let other_etcd = EtcdCluster::start(1).await;
    let other = keys.adopted("payments", &other_etcd, Value::Null).await;
    assert_eq!(put(&keys, "/a").await, StatusCode::OK);
    let (app, here) = (&keys.app, &keys.cluster);
    let clusters = vec![here.parse().expect("an id")];
    let wanted = CreateToken { clusters, ..destructive("one") };
    let (summary, token) = app.console.auth.create_token_for(Some("admin"), wanted).await.expect("token");
    assert_eq!(summary.clusters.len(), 1);
    let token = token.expose_secret();
    let ask = async |method: Method, path: &str, body: Value| app.api(token, method, path, body).await;
    let get = async |path: &str| ask(Method::GET, path, Value::Null).await;

    // What it is for.
    assert_eq!(get(&format!("/clusters/{here}/keys/value?key=/a")).await.0, StatusCode::OK);
    let (_, seen) = get("/clusters").await;
    assert_eq!(seen.as_array().map(Vec::len), Some(1), "{seen}");
    assert_eq!(seen[0]["id"], json!(here));
    let (_, backups) = get("/backups").await;
    assert_eq!((backups.as_array().map(Vec::len), &backups[0]["cluster"]), (Some(1), &json!(here)), "{backups}");

    // Another cluster, and one that is not there: the same words.
    for path in ["", "/status", "/keys/value?key=/a", "/events"] {
        for id in [other.as_str(), "c-none"] {
            let (status, answer) = get(&format!("/clusters/{id}{path}")).await;
            assert_eq!(status, StatusCode::FORBIDDEN, "{id}{path}");
            assert_eq!(
                answer["title"],
                "The token one is limited to specific clusters, and this cluster is not one of them"
            );
        }
    }
    let body = json!({"key": "/b", "seen": "0", "value": "x"});
    assert_eq!(ask(Method::PUT, &format!("/clusters/{other}/keys/value"), body).await.0, StatusCode::FORBIDDEN);
    let plan = json!({"kind": "move_leader", "params": {"cluster": other, "member": "m0"}});
    assert_eq!(ask(Method::POST, "/plans", plan).await.0, StatusCode::FORBIDDEN);

    // The console itself: it looks, at most.
    assert_eq!(get("/hosts").await.0, StatusCode::OK);
    for (method, path, body) in [
        (Method::GET, "/users", Value::Null),
        (Method::GET, "/tokens", Value::Null),
        (Method::GET, "/audit", Value::Null),
        (Method::POST, "/hosts", json!({"hosts": []})),
        (Method::POST, "/tokens", json!({"name": "x", "role": "viewer"})),
        (Method::POST, "/plans", json!({"kind": "install_cluster", "params": {"name": "x", "members": []}})),
    ] {
        let (status, answer) = ask(method, path, body).await;
        assert_eq!(status, StatusCode::FORBIDDEN, "{path}: {answer}");
        assert!(answer["title"].as_str().expect("title").contains("limited to specific clusters"), "{path}: {answer}");
    }
    let audit = app.audit().await;
    // By its id: whoever does not see a cluster is told no name of it, in the trail neither.
    assert!(audit.iter().any(|row| row.contains(&format!("|denied|token:one (admin)|{other}|"))), "{audit:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_s_role_is_at_most_its_owner_s_in_the_clusters_that_were_chosen() {
    let keys = Keys::of(1).await;
    let other_etcd = EtcdCluster::start(1).await;
    let other = keys.adopted("payments", &other_etcd, Value::Null).await;
    let user = keys.app.user_id("viewer").await;
    let roles = json!([{"cluster": keys.cluster, "role": "operator"}, {"cluster": other, "role": "none"}]);
    let set = keys.request(Role::Admin, Method::PUT, &format!("/users/{user}/cluster-roles")).json(&roles);
    assert_eq!(outcome(set).await.0, StatusCode::NO_CONTENT);
    let make = async |role: Role, clusters: &[&str]| {
        let clusters = clusters.iter().map(|id| id.parse().expect("an id")).collect();
        let wanted = CreateToken { clusters, ..CreateToken::new("ci", role) };
        keys.app.console.auth.create_token_for(Some("viewer"), wanted).await
    };
    let here = keys.cluster.as_str();
    assert!(make(Role::Admin, &[here]).await.is_err(), "an operator at most there");
    for bad in [vec![other.as_str()], vec!["c-none"], vec![here, here]] {
        let error = make(Role::Viewer, &bad).await.expect_err("refused").to_string();
        assert!(error.to_lowercase().contains("cluster"), "{error}");
    }
    let token = make(Role::Operator, &[here]).await.expect("token").1;
    let put_with = async |token: &str| {
        let path = keys.app.url(&format!("/api/v1/clusters/{here}/keys/value"));
        let body = json!({"key": format!("/{}", keys.app.console.now().0), "seen": "0", "value": "x"});
        keys.http.put(path).bearer_auth(token).json(&body).send().await.expect("answer").status()
    };
    assert_eq!(put_with(token.expose_secret()).await, StatusCode::OK);
    // What is taken from the owner is taken from the token.
    let none = json!([{"cluster": keys.cluster, "role": "viewer"}]);
    let set = keys.request(Role::Admin, Method::PUT, &format!("/users/{user}/cluster-roles")).json(&none);
    assert_eq!(outcome(set).await.0, StatusCode::NO_CONTENT);
    assert_eq!(put_with(token.expose_secret()).await, StatusCode::FORBIDDEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_ends_with_the_token_that_it_was_opened_with() {
    let keys = Keys::of(1).await;
    let (app, path) = (&keys.app, format!("/api/v1/clusters/{}/keys/watch?prefix=/", keys.cluster));
    let permit = app.console.auth.permit::<act::ManageOwnTokens>(&Actor::cli(), Scope::Global).await.expect("permit");
    let open = async |name: &str| {
        let wanted = CreateToken { expires: TokenExpiry::Days(1), ..CreateToken::new(name, Role::Operator) };
        let (summary, token) = app.console.auth.create_token_for(Some("admin"), wanted).await.expect("token");
        let request = keys.http.get(app.url(&path)).bearer_auth(token.expose_secret());
        let mut stream = request.send().await.expect("a stream");
        assert!(reads(&mut stream, "event: hello").await);
        (summary, stream)
    };
    let (summary, mut stream) = open("revoked").await;
    app.console.auth.revoke_token(&permit, &summary.id).await.expect("revoked");
    assert!(reads(&mut stream, "The token revoked was revoked; create a new token").await);
    let (_, mut stream) = open("over").await;
    app.clock.advance(DAY);
    // What happens after the end is not told any more, however soon it happens.
    assert_eq!(put(&keys, "/too-late").await, StatusCode::OK);
    let mut text = String::new();
    while let Ok(Some(chunk)) = stream.chunk().await {
        text.push_str(&String::from_utf8_lossy(&chunk));
    }
    assert!(text.contains("event: goodbye") && text.contains("The token over expired on "), "{text}");
    assert!(!text.contains("too-late"), "{text}");
}
