//! Single sign-on with a real provider: who comes in, as what, and who does not.

use crate::support::{App, Browser, PASSWORD};
use quorate_core::{
    actor::Actor,
    clock::{Clock, SystemClock},
    permit::act,
};
use quorate_domain::{
    Problem, Role, Scope,
    oidc::{GroupRole, OidcSettings, PasswordsFor},
    users::{LoginPolicy, RequiredFor},
};
use quorate_store::DATABASE_FILE;
use quorate_testkit::provider::{CLIENT_ID, CLIENT_SECRET, Person, Provider};
use reqwest::{Method, Response, StatusCode};
use secrecy::SecretString;
use serde_json::{Value, json};
use sqlx::{ConnectOptions, sqlite::SqliteConnectOptions};

/// Where an answer leads.
pub fn location(response: &Response) -> String {
    assert_eq!(response.status(), StatusCode::SEE_OTHER);
    response.headers()["location"].to_str().expect("text").to_owned()
}

/// Why the last login by the provider failed in this browser.
pub async fn refusal(browser: &Browser<'_>) -> String {
    let offer: Value = browser.rpc("login_offer", json!({})).await.json().await.expect("json");
    let text = |key: &str| offer["refused"][key].as_str().unwrap_or_default().to_owned();
    format!("{} {}", text("title"), text("detail"))
}

pub async fn keep(app: &App, settings: OidcSettings, secret: &str) {
    let permit = app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    app.console.auth.set_oidc(&permit, settings, Some(SecretString::from(secret))).await.expect("set");
}

/// Settings for a provider: dba are admins, ops operators, people viewers.
pub fn settings(issuer: &str) -> OidcSettings {
    let role = |group: &str, role| GroupRole { group: group.to_owned(), role };
    OidcSettings {
        enabled: true,
        issuer: issuer.to_owned(),
        client_id: CLIENT_ID.to_owned(),
        roles: vec![role("people", Role::Viewer), role("ops", Role::Operator), role("dba", Role::Admin)],
        label: "Log in with the house account".to_owned(),
        ..OidcSettings::default()
    }
}

/// A console with an admin who has a password, and its provider, whose clock is the machine's.
pub async fn with_provider() -> (App, Provider) {
    let app = App::start().await;
    app.clock.advance(SystemClock.now().0 - app.console.now().0);
    app.add_user("admin", Role::Admin).await;
    let provider = Provider::start(&app.url("/login/oidc/callback")).await;
    keep(&app, settings(&provider.issuer), CLIENT_SECRET).await;
    (app, provider)
}

/// Goes through the provider as `name`; where the console leads to in the end.
pub async fn sign_on(browser: &Browser<'_>, name: &str) -> String {
    let sent = location(&browser.page("/login/oidc?next=/hosts").await);
    let back = Person::default().log_in(&sent, name).await;
    location(&browser.come_back(&back).await)
}

const REFUSED: &str = "/login?refused=1&next=/hosts";

/// How many rows there are of sessions, of anybody and nobody.
async fn sessions(app: &App) -> i64 {
    let options = SqliteConnectOptions::new().filename(app.data_dir().join(DATABASE_FILE));
    let mut conn = options.connect().await.expect("the file opens");
    sqlx::query_scalar("SELECT COUNT(*) FROM sessions").fetch_one(&mut conn).await.expect("a number")
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_leave_nothing_in_the_database_and_keep_nobody_from_coming_in() {
    let (app, mut provider) = with_provider().await;
    provider.set(json!({"anna": {"groups": ["ops"]}})).await;
    for n in 0..60 {
        let begun = location(&app.browser().page("/login/oidc").await);
        assert!(begun.starts_with(&provider.issuer), "{n}: {begun}");
        let nothing = app.browser().page("/login/oidc/callback?state=x&code=y").await;
        assert_eq!(location(&nothing), "/login?refused=1&next=");
    }
    assert_eq!(sessions(&app).await, 0);
    assert_eq!(sign_on(&app.browser(), "anna").await, "/hosts", "from the same address");

    // An attempt that the browser still has is good once all the same.
    let browser = app.browser();
    let sent = browser.page("/login/oidc").await;
    let kept = sent.headers()["set-cookie"].to_str().expect("text").split(';').next().expect("pair").to_owned();
    let back = Person::default().log_in(&location(&sent), "anna").await;
    assert_eq!(location(&browser.come_back(&back).await), "/");
    let request = app.browser().client.get(&back).header("cookie", kept).header("sec-fetch-site", "cross-site");
    assert_eq!(location(&request.send().await.expect("answer")), "/login?refused=1&next=/");
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_the_provider_vouches_for_becomes_a_user_with_the_role_of_the_groups() {
    let (app, mut provider) = with_provider().await;
    provider
        .set(json!({"anna": {"groups": ["ops", "people"], "sub": "7"}, "otto": {"groups": ["dba"], "idToken": true}}))
        .await;
    let page = app.browser().page("/login").await.text().await.expect("html");
    assert!(page.contains("Log in with the house account") && page.contains("/login/oidc?next="), "without wasm");

    let browser = app.browser();
    let sent = location(&browser.page("/login/oidc?next=/hosts").await);
    assert_eq!(sessions(&app).await, 0, "the browser keeps what is only begun");
    for part in ["code_challenge_method=S256", "response_type=code", "nonce=", "state=", "scope=openid+profile+email"] {
        assert!(sent.contains(part), "{part} in {sent}");
    }
    assert!(!sent.contains("prompt="), "somebody who is logged in there does not have to log in again");
    let back = Person::default().log_in(&sent, "anna").await;
    assert_eq!(location(&browser.come_back(&back).await), "/hosts");
    assert_eq!(sessions(&app).await, 1);
    assert_eq!(browser.who().await.as_deref(), Some("anna"));
    let anna = app.user("anna").await;
    assert_eq!((anna.role, anna.provider, anna.second_factor), (Role::Operator, true, false));
    let otto = app.browser();
    assert_eq!(sign_on(&otto, "otto").await, "/hosts", "groups of the ID token count, too");
    assert_eq!(app.user("otto").await.role, Role::Admin);

    // The subject is the person: a name that the provider changed is not followed.
    provider.set(json!({"anna": {"sub": "gone"}, "anne": {"groups": ["people"], "sub": "7"}})).await;
    assert_eq!(sign_on(&app.browser(), "anne").await, "/hosts");
    let anna = app.user("anna").await;
    assert_eq!(anna.role, Role::Viewer, "the groups are other ones now");
    assert!(browser.who().await.is_none(), "another role ends sessions");
    let audit = app.audit().await;
    for row in [
        format!("user.add|ok|anna|anna|as operator, by single sign-on with {}", provider.issuer),
        "session.login|ok|anna|anna|by single sign-on".to_owned(),
        "user.set_role|ok|anna|anna|operator to viewer, based on the provider's groups".to_owned(),
    ] {
        assert!(audit.contains(&row), "{row} in {audit:#?}");
    }
    assert!(!audit.iter().any(|row| row.contains(CLIENT_SECRET)), "{audit:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn who_may_not_come_in_hears_why_and_it_is_a_row() {
    let (app, mut provider) = with_provider().await;
    let groups = |groups: Value| json!({"anna": {"groups": groups}, "admin": {"groups": ["dba"]}, "nora": {}});
    provider.set(groups(json!(["ops"]))).await;
    let first = app.browser();
    assert_eq!(sign_on(&first, "anna").await, "/hosts");

    // Another user has that name, and is an admin: nobody becomes that user by it.
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "admin").await, REFUSED);
    assert!(refusal(&browser).await.contains("user named admin already exists"), "{}", refusal(&browser).await);
    assert!(browser.who().await.is_none() && !app.user("admin").await.provider);
    let page = browser.page(REFUSED).await.text().await.expect("html");
    assert!(page.contains("user named admin already exists"), "the page says it without wasm");

    assert_eq!(sign_on(&browser, "nora").await, REFUSED);
    assert!(refusal(&browser).await.contains("did not return the groups claim groups"), "{}", refusal(&browser).await);

    // The group is gone: no way in, and what was open ends.
    assert_eq!(first.who().await.as_deref(), Some("anna"));
    for (now, why) in [(json!(["other", "Ops"]), "returned by the provider: 2."), (json!([]), "empty list of groups")] {
        provider.set(groups(now)).await;
        assert_eq!(sign_on(&browser, "anna").await, REFUSED);
        let said = refusal(&browser).await;
        assert!(said.contains("None of your groups has access to this console") && said.contains(why), "{said}");
    }
    assert!(first.who().await.is_none(), "and sessions end");

    provider.set(groups(json!(["ops"]))).await;
    let permit = app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    let anna = app.user_id("anna").await;
    app.console.auth.set_disabled(&permit, &anna, true).await.expect("disabled");
    assert_eq!(sign_on(&browser, "anna").await, REFUSED);
    assert!(refusal(&browser).await.contains("disabled"), "{}", refusal(&browser).await);
    assert!(app.console.auth.reset_password(&permit, &anna).await.is_err(), "there is none to reset");
    app.console.auth.set_disabled(&permit, &anna, false).await.expect("enabled");
    assert_eq!(sign_on(&browser, "anna").await, "/hosts", "enabled is active: there is no invitation to redeem");

    // Whoever says no at the provider; what the provider writes about it is not shown.
    let sent = location(&app.browser().page("/login/oidc").await);
    assert!(sent.starts_with(&provider.issuer));
    let browser = app.browser();
    let sent = location(&browser.page("/login/oidc?next=/hosts").await);
    let back = Person::default().refuse(&sent).await;
    assert!(back.contains("error=access_denied"), "{back}");
    assert_eq!(location(&browser.come_back(&back).await), REFUSED);
    let said = refusal(&browser).await;
    assert!(said.contains("denied access") && !said.contains("not you"), "{said}");
    let audit = app.audit().await;
    for row in [
        "session.login|failed|nobody|nobody|by single sign-on: A user named admin already exists and is not linked to your identity",
        "session.login|failed|anna|anna|by single sign-on: None of your groups has access to this console",
        "session.login|failed|anna|anna|by single sign-on: Your account is disabled in this console",
        "session.login|failed|nobody|nobody|by single sign-on: The provider denied access, or the login was cancelled",
    ] {
        assert!(audit.iter().any(|have| have == row), "{row} in {audit:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_is_good_once_in_its_own_browser_and_for_ten_minutes() {
    let (app, mut provider) = with_provider().await;
    provider.set(json!({"anna": {"groups": ["ops"]}})).await;
    let began = async |browser: &Browser<'_>| {
        Person::default().log_in(&location(&browser.page("/login/oidc").await), "anna").await
    };
    let browser = app.browser();
    let back = began(&browser).await;
    let refused = async |other: &Browser<'_>, back: &str| {
        assert_eq!(location(&other.come_back(back).await), "/login?refused=1&next=");
        let said = refusal(other).await;
        assert!(said.contains("not started in this browser"), "{said}");
        assert!(other.who().await.is_none());
    };
    refused(&app.browser(), &back).await;
    refused(&browser, &back.replace("state=", "state=x")).await;
    assert_eq!(location(&browser.come_back(&back).await), "/", "in its own browser it is good, once");
    assert_eq!(browser.form("logout", &[]).await.status(), StatusCode::OK);
    refused(&browser, &back).await;

    let late = began(&browser).await;
    app.clock.advance(10 * 60 * 1000);
    assert_eq!(
        location(&browser.come_back(&late).await),
        "/login?refused=1&next=/",
        "it knows where it was to go on to"
    );
    assert!(refusal(&browser).await.contains("has expired") && browser.who().await.is_none());

    // Settings of another client in between.
    let back = began(&browser).await;
    keep(&app, OidcSettings { client_id: "other".into(), ..settings(&provider.issuer) }, CLIENT_SECRET).await;
    assert_eq!(location(&browser.come_back(&back).await), "/login?refused=1&next=/");
    keep(&app, OidcSettings { enabled: false, ..settings(&provider.issuer) }, CLIENT_SECRET).await;
    assert_eq!(location(&browser.page("/login/oidc").await), "/login?refused=1&next=/");
    assert!(refusal(&browser).await.contains("Single sign-on is not enabled"), "{}", refusal(&browser).await);
    let page = app.browser().page("/login").await.text().await.expect("html");
    assert!(!page.contains("house account"), "and no button");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_that_is_down_or_does_not_know_the_secret_is_named_as_that() {
    let (app, mut provider) = with_provider().await;
    provider.set(json!({"anna": {"groups": ["ops"]}})).await;
    let token = app.token(Role::Admin, true).await;
    let try_it = async |settings: &OidcSettings, secret: Option<&str>| {
        let body = json!({"settings": settings, "client_secret": secret});
        app.api(&token, Method::POST, "/single-sign-on/try", body).await
    };
    let good = settings(&provider.issuer);
    let (status, found) = try_it(&good, None).await;
    assert_eq!((status, &found["notes"]), (StatusCode::OK, &json!([])), "{found}");
    assert!(found["fine"].to_string().contains("Client ID and secret accepted"), "{found}");
    let (status, found) =
        try_it(&OidcSettings { scopes: vec!["profile".into(), "teams".into()], ..good.clone() }, None).await;
    assert_eq!((status, found["notes"].to_string().contains("scope teams")), (StatusCode::OK, true), "{found}");
    let wrong = |answer: (StatusCode, Value), field: &str| {
        assert_eq!(answer.0, StatusCode::UNPROCESSABLE_ENTITY, "{}", answer.1);
        let fields = answer.1["fields"].as_array().expect("fields").clone();
        assert!(fields.iter().any(|of| of["field"] == field), "{field} in {}", answer.1);
    };
    wrong(try_it(&good, Some("another secret")).await, "client_secret");
    wrong(try_it(&OidcSettings { client_id: "stranger".into(), ..good.clone() }, None).await, "client_secret");
    wrong(
        try_it(&OidcSettings { issuer: format!("{}/", provider.issuer), ..good.clone() }, Some(CLIENT_SECRET)).await,
        "issuer",
    );
    let elsewhere = OidcSettings { issuer: "https://login.example.net".into(), ..good.clone() };
    wrong(try_it(&elsewhere, None).await, "client_secret");

    keep(&app, good.clone(), "another secret").await;
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "anna").await, REFUSED);
    assert!(refusal(&browser).await.contains("rejected the client ID or client secret"), "{}", refusal(&browser).await);
    keep(&app, good.clone(), CLIENT_SECRET).await;
    let sent = location(&browser.page("/login/oidc?next=/hosts").await);
    let back = Person::default().log_in(&sent, "anna").await;
    provider.stop().await;
    assert_eq!(location(&browser.come_back(&back).await), REFUSED);
    assert!(refusal(&browser).await.contains("Cannot reach the provider"), "{}", refusal(&browser).await);
    assert_eq!(location(&browser.page("/login/oidc?next=/hosts").await), REFUSED);
    wrong(try_it(&good, None).await, "issuer");
    assert_eq!(browser.log_in("admin", PASSWORD).await.status(), StatusCode::OK, "a password still opens");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_admin_with_a_password_stays_one_whatever_the_groups_say() {
    let (app, mut provider) = with_provider().await;
    provider.set(json!({"anna": {"groups": ["dba"]}})).await;
    assert_eq!(sign_on(&app.browser(), "anna").await, "/hosts");
    let permit = app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    let admin = app.user_id("admin").await;
    assert!(
        app.console.auth.set_disabled(&permit, &admin, true).await.is_err(),
        "anna is one only while the provider is up"
    );
    assert!(app.console.auth.set_role(&permit, &admin, Role::Viewer).await.is_err());

    // With a password of her own she is a way in as well; the groups cannot take the last one away then.
    app.console.auth.set_password("anna", SecretString::from(PASSWORD)).await.expect("set");
    app.console.auth.set_disabled(&permit, &admin, true).await.expect("disabled");
    provider.set(json!({"anna": {"groups": ["people"]}})).await;
    assert_eq!(sign_on(&app.browser(), "anna").await, "/hosts");
    assert_eq!(app.user("anna").await.role, Role::Admin);
    app.console.auth.set_disabled(&permit, &admin, false).await.expect("enabled");
    let audit = app.audit().await;
    assert!(audit.iter().any(|row| row.starts_with("user.set_role|failed|anna|anna|remains admin: ")), "{audit:#?}");
    assert_eq!(sign_on(&app.browser(), "anna").await, "/hosts");
    assert_eq!(app.user("anna").await.role, Role::Viewer);
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_can_be_kept_for_admins_and_the_policy_of_second_factors_is_about_passwords() {
    let (app, mut provider) = with_provider().await;
    app.add_user("local", Role::Operator).await;
    let permit = app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    app.console
        .auth
        .set_login_policy(&permit, LoginPolicy { second_factor: RequiredFor::Everyone })
        .await
        .expect("set");
    provider.set(json!({"anna": {"groups": ["ops"]}})).await;
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "anna").await, "/hosts", "the provider asks for a second factor if it wants one");
    assert_eq!(browser.who().await.as_deref(), Some("anna"));
    let step: Value = app.browser().log_in("local", PASSWORD).await.json().await.expect("json");
    assert_eq!(step, "enrol", "a password does not come in so");
    app.console.auth.set_login_policy(&permit, LoginPolicy { second_factor: RequiredFor::Nobody }).await.expect("set");

    let code = app.console.auth.invite_user(&permit, "early", Role::Viewer).await.expect("invited").code;
    keep(&app, OidcSettings { passwords: PasswordsFor::Admins, ..settings(&provider.issuer) }, CLIENT_SECRET).await;
    let refused = app.browser().log_in("local", PASSWORD).await;
    assert_eq!(refused.status(), StatusCode::FORBIDDEN);

    // An invitation that would open nothing is not made; one from before says what to do, and is not spent.
    let invited = app.console.auth.invite_user(&permit, "nora", Role::Viewer).await.err().expect("refused");
    assert!(Problem::from(invited).message_for("role").is_some_and(|why| why.contains("single sign-on")));
    app.console.auth.invite_user(&permit, "olga", Role::Admin).await.expect("admins have passwords");
    let local = app.user_id("local").await;
    assert!(app.console.auth.reset_password(&permit, &local).await.is_err());
    let fields = [("code", code.as_str()), ("password", "river glass mint oak")];
    let redeemed = app.browser().form("invite", &fields).await;
    assert_eq!(redeemed.status(), StatusCode::FORBIDDEN);
    let why = redeemed.text().await.expect("text");
    assert!(why.contains("single sign-on") && why.contains("withdraw the invitation"), "{why}");
    assert_eq!(app.browser().log_in("local", "not the password").await.status(), StatusCode::UNAUTHORIZED);
    assert_eq!(app.browser().log_in("admin", PASSWORD).await.status(), StatusCode::OK);
    keep(
        &app,
        OidcSettings { enabled: false, passwords: PasswordsFor::Admins, ..settings(&provider.issuer) },
        CLIENT_SECRET,
    )
    .await;
    assert_eq!(app.browser().log_in("local", PASSWORD).await.status(), StatusCode::OK, "without it nothing is closed");
    assert_eq!(app.browser().form("invite", &fields).await.status(), StatusCode::OK, "the code is as good as it was");
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_are_changed_after_a_password_and_their_secret_never_comes_out() {
    let app = App::with_users().await;
    let admin = app.logged_in("admin").await;
    let given = settings("https://login.example.net");
    let body = json!({"settings": given, "client_secret": "sealed-at-once"});
    assert_eq!(admin.rpc("set_single_sign_on", body.clone()).await.status(), StatusCode::FORBIDDEN);
    assert_eq!(admin.rpc("reauthenticate", json!({"password": PASSWORD})).await.status(), StatusCode::OK);
    let open = json!({"settings": {"default_role": "admin"}, "client_secret": null});
    let mut nobody = serde_json::to_value(&given).expect("json");
    nobody["default_role"] = open["settings"]["default_role"].clone();
    let refused = admin.rpc("set_single_sign_on", json!({"settings": nobody, "client_secret": null})).await;
    assert_eq!(refused.status(), StatusCode::UNPROCESSABLE_ENTITY, "nobody makes everybody an admin");
    assert_eq!(admin.rpc("set_single_sign_on", body).await.status(), StatusCode::OK);
    let kept = admin.rpc("single_sign_on", json!({})).await.text().await.expect("text");
    assert!(kept.contains("\"has_secret\":true") && !kept.contains("sealed-at-once"), "{kept}");
    assert!(kept.contains(&app.url("/login/oidc/callback")), "{kept}");
    let page = admin.page("/settings/single-sign-on").await.text().await.expect("html");
    assert!(page.contains("etcd") && !page.contains("sealed-at-once"), "the page");
    let wal = std::fs::read(app.data_dir().join(format!("{DATABASE_FILE}-wal"))).expect("the newest pages");
    let has = |words: &[u8]| wal.windows(words.len()).any(|part| part == words);
    assert!(has(b"settings.single_sign_on") && !has(b"sealed-at-once"), "in clear");

    // The secret stays with its issuer.
    let moved = settings("https://evil.example.net");
    let refused = admin.rpc("set_single_sign_on", json!({"settings": moved, "client_secret": null})).await;
    let refused: Value = refused.json().await.expect("json");
    assert_eq!(refused["fields"][0]["field"], "client_secret", "{refused}");
    let off = OidcSettings { enabled: false, ..given };
    let body = json!({"settings": off, "client_secret": ""});
    assert_eq!(admin.rpc("set_single_sign_on", body).await.status(), StatusCode::OK);
    let kept: Value = admin.rpc("single_sign_on", json!({})).await.json().await.expect("json");
    assert_eq!((&kept["has_secret"], &kept["settings"]["enabled"]), (&json!(false), &json!(false)));
    let audit = app.audit().await;
    let row = |words: &str| {
        audit.iter().any(|row| row.starts_with("settings.single_sign_on|ok|admin|") && row.contains(words))
    };
    assert!(row("client ID quorate, client secret") && row("|off"), "{audit:#?}");
    for role in ["operator", "viewer"] {
        let browser = app.logged_in(role).await;
        assert_eq!(browser.rpc("single_sign_on", json!({})).await.status(), StatusCode::FORBIDDEN, "{role}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn under_another_name_of_the_console_it_begins_where_the_provider_comes_back_to() {
    let (app, provider) = with_provider().await;
    let port = app.address.port();
    let request = app.browser().get("/login/oidc?next=/hosts").header("host", format!("localhost:{port}"));
    let to = location(&request.send().await.expect("an answer"));
    assert_eq!(to, app.url("/login/oidc?moved=true&next=/hosts"));
    let to = location(&app.browser().page("/login/oidc?moved=true&next=//evil.example").await);
    assert!(to.starts_with(&provider.issuer), "{to}");
}
