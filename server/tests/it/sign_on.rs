//! Single sign-on with a real OpenID Connect provider: accepted logins, role mapping and rejected logins.

use crate::second_factor::require_second_factor;
use crate::support::{App, Browser, PASSWORD, assert_contains_all, cookie_pair};
use quorate_core::clock::{Clock, SystemClock};
use quorate_domain::auth::oidc::{GroupRole, OidcSettings, PasswordLoginPolicy};
use quorate_domain::auth::users::TwoFactorRequirement;
use quorate_domain::edits::EditVersion;
use quorate_domain::{Problem, Role};
use quorate_store::DATABASE_FILE;
use quorate_testkit::oidc_provider::{CLIENT_ID, CLIENT_SECRET, Provider, UserAgent};
use reqwest::{Method, Response, StatusCode};
use secrecy::SecretString;
use serde_json::{Value, json};
use sqlx::ConnectOptions;
use sqlx::sqlite::SqliteConnectOptions;

/// Asserts a redirect and returns its target.
pub fn location(response: &Response) -> String {
    assert_eq!(response.status(), StatusCode::SEE_OTHER);
    response.headers()["location"].to_str().expect("text").to_owned()
}

/// Returns the reason why the last single sign-on failed in this browser.
pub async fn sign_on_error(browser: &Browser<'_>) -> String {
    let offer = browser.rpc_json("login_options", json!({})).await;
    let text = |key: &str| offer["sso_error"][key].as_str().unwrap_or_default().to_owned();
    format!("{} {}", text("title"), text("detail"))
}

pub async fn assert_sign_on_error(browser: &Browser<'_>, expected: &str) {
    let error = sign_on_error(browser).await;
    assert!(error.contains(expected), "{expected}: {error}");
}

pub async fn save_oidc_settings(app: &App, settings: OidcSettings) {
    save_oidc_settings_with_secret(app, settings, CLIENT_SECRET).await;
}

async fn save_oidc_settings_with_secret(app: &App, settings: OidcSettings, secret: &str) {
    let permit = app.manage_users_permit().await;
    app.console.auth.set_oidc(&permit, settings, Some(SecretString::from(secret))).await.expect("set");
}

/// Returns provider settings that map the groups `dba` to admin, `ops` to operator and `people` to viewer.
pub fn oidc_settings(issuer: &str) -> OidcSettings {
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

/// Starts a provider, and a console with an admin who logs in by password. The console's clock is set to the real time,
/// which the provider uses.
pub async fn app_with_provider() -> (App, Provider) {
    let app = App::start().await;
    app.clock.advance(SystemClock.now().0 - app.console.now().0);
    app.add_user("admin", Role::Admin).await;
    let provider = Provider::start(&app.url("/login/oidc/callback")).await;
    save_oidc_settings(&app, oidc_settings(&provider.issuer)).await;
    (app, provider)
}

/// Signs on as `name` through the provider, and returns the console's final redirect target.
pub async fn sign_on(browser: &Browser<'_>, name: &str) -> String {
    let auth_url = location(&browser.page("/login/oidc?next=/hosts").await);
    let callback_url = UserAgent::default().log_in(&auth_url, name).await;
    location(&browser.cross_site_get(&callback_url).await)
}

const REJECTED_LOGIN_URL: &str = "/login?refused=1&next=/hosts";

/// Returns the number of session rows, including anonymous ones.
async fn session_count(app: &App) -> i64 {
    let options = SqliteConnectOptions::new().filename(app.data_dir().join(DATABASE_FILE));
    let mut conn = options.connect().await.expect("database");
    sqlx::query_scalar("SELECT COUNT(*) FROM sessions").fetch_one(&mut conn).await.expect("number")
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_unfinished_sign_ons_create_no_sessions_and_do_not_block_logins() {
    let (app, mut provider) = app_with_provider().await;
    provider.set_users(json!({"anna": {"groups": ["ops"]}})).await;
    for n in 0..60 {
        let auth_url = location(&app.browser().page("/login/oidc").await);
        assert!(auth_url.starts_with(&provider.issuer), "{n}: {auth_url}");
        let bogus_callback = app.browser().page("/login/oidc/callback?state=x&code=y").await;
        assert_eq!(location(&bogus_callback), "/login?refused=1&next=");
    }
    assert_eq!(session_count(&app).await, 0);
    assert_eq!(sign_on(&app.browser(), "anna").await, "/hosts");

    // A login attempt is single-use, even if the browser keeps its cookie.
    let browser = app.browser();
    let redirect = browser.page("/login/oidc").await;
    let attempt_cookie = cookie_pair(&redirect);
    let callback_url = UserAgent::default().log_in(&location(&redirect), "anna").await;
    assert_eq!(location(&browser.cross_site_get(&callback_url).await), "/");
    let request =
        app.browser().client.get(&callback_url).header("cookie", attempt_cookie).header("sec-fetch-site", "cross-site");
    assert_eq!(location(&request.send().await.expect("response")), "/login?refused=1&next=/");
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_on_creates_a_user_with_the_role_of_their_groups() {
    let (app, mut provider) = app_with_provider().await;
    let users =
        json!({"anna": {"groups": ["ops", "people"], "sub": "7"}, "otto": {"groups": ["dba"], "idToken": true}});
    provider.set_users(users).await;
    let page = app.browser().html("/login").await;
    assert!(page.contains("Log in with the house account") && page.contains("/login/oidc?next="));

    let browser = app.browser();
    let auth_url = location(&browser.page("/login/oidc?next=/hosts").await);
    assert_eq!(session_count(&app).await, 0, "a pending sign-on is stored only in the browser");
    for param in ["code_challenge_method=S256", "response_type=code", "nonce=", "state=", "scope=openid+profile+email"]
    {
        assert!(auth_url.contains(param), "{param} in {auth_url}");
    }
    assert!(!auth_url.contains("prompt="), "an existing provider session is reused");
    let callback_url = UserAgent::default().log_in(&auth_url, "anna").await;
    assert_eq!(location(&browser.cross_site_get(&callback_url).await), "/hosts");
    assert_eq!(session_count(&app).await, 1);
    assert_eq!(browser.user_name().await.as_deref(), Some("anna"));
    let anna = app.user("anna").await;
    assert_eq!((anna.role, anna.provider, anna.second_factor), (Role::Operator, true, false));
    let otto = app.browser();
    assert_eq!(sign_on(&otto, "otto").await, "/hosts", "groups from the ID token");
    assert_eq!(app.user("otto").await.role, Role::Admin);

    // The subject identifies the user. A name change at the provider is ignored.
    provider.set_users(json!({"anna": {"sub": "gone"}, "anne": {"groups": ["people"], "sub": "7"}})).await;
    assert_eq!(sign_on(&app.browser(), "anne").await, "/hosts");
    let anna = app.user("anna").await;
    assert_eq!(anna.role, Role::Viewer);
    assert!(browser.user_name().await.is_none(), "a role change ends sessions");
    let audit = app.audit_log().await;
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
async fn rejected_sign_on_shows_the_reason_and_is_audited() {
    let (app, mut provider) = app_with_provider().await;
    let groups = |groups: Value| json!({"anna": {"groups": groups}, "admin": {"groups": ["dba"]}, "nora": {}});
    provider.set_users(groups(json!(["ops"]))).await;
    let first = app.browser();
    assert_eq!(sign_on(&first, "anna").await, "/hosts");

    // A local admin has the same name. Signing on must not take over that account.
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "admin").await, REJECTED_LOGIN_URL);
    assert_sign_on_error(&browser, "user named admin already exists").await;
    assert!(browser.user_name().await.is_none() && !app.user("admin").await.provider);
    let page = browser.html(REJECTED_LOGIN_URL).await;
    assert!(page.contains("user named admin already exists"));

    assert_eq!(sign_on(&browser, "nora").await, REJECTED_LOGIN_URL);
    assert_sign_on_error(&browser, "did not return the groups claim groups").await;

    // Without a mapped group, sign-on fails and existing sessions end.
    assert_eq!(first.user_name().await.as_deref(), Some("anna"));
    for (user_groups, expected) in
        [(json!(["other", "Ops"]), "returned by the provider: 2."), (json!([]), "empty list of groups")]
    {
        provider.set_users(groups(user_groups)).await;
        assert_eq!(sign_on(&browser, "anna").await, REJECTED_LOGIN_URL);
        let message = sign_on_error(&browser).await;
        assert_contains_all(&message, &["None of your groups has access to this console", expected]);
    }
    assert!(first.user_name().await.is_none());

    provider.set_users(groups(json!(["ops"]))).await;
    let permit = app.manage_users_permit().await;
    let anna = app.user_id("anna").await;
    app.console.auth.set_disabled(&permit, &anna, true).await.expect("disabled");
    assert_eq!(sign_on(&browser, "anna").await, REJECTED_LOGIN_URL);
    assert_sign_on_error(&browser, "disabled").await;
    assert!(app.console.auth.reset_password(&permit, &anna).await.is_err(), "the user has no password");
    app.console.auth.set_disabled(&permit, &anna, false).await.expect("enabled");
    assert_eq!(sign_on(&browser, "anna").await, "/hosts", "enabling needs no invitation");

    // The user declines at the provider. The provider's own description is not shown.
    let auth_url = location(&app.browser().page("/login/oidc").await);
    assert!(auth_url.starts_with(&provider.issuer));
    let browser = app.browser();
    let auth_url = location(&browser.page("/login/oidc?next=/hosts").await);
    let callback_url = UserAgent::default().deny(&auth_url).await;
    assert!(callback_url.contains("error=access_denied"), "{callback_url}");
    assert_eq!(location(&browser.cross_site_get(&callback_url).await), REJECTED_LOGIN_URL);
    let message = sign_on_error(&browser).await;
    assert!(message.contains("denied access") && !message.contains("not you"), "{message}");
    let audit = app.audit_log().await;
    for row in [
        "session.login|failed|nobody|nobody|by single sign-on: A user named admin already exists and is not linked to your identity",
        "session.login|failed|anna|anna|by single sign-on: None of your groups has access to this console",
        "session.login|failed|anna|anna|by single sign-on: Your account is disabled in this console",
        "session.login|failed|nobody|nobody|by single sign-on: The provider denied access, or the login was cancelled",
    ] {
        assert!(audit.iter().any(|entry| entry == row), "{row} in {audit:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn callback_is_single_use_bound_to_its_browser_and_expires() {
    let (app, mut provider) = app_with_provider().await;
    provider.set_users(json!({"anna": {"groups": ["ops"]}})).await;
    let start_sign_on = async |browser: &Browser<'_>| {
        UserAgent::default().log_in(&location(&browser.page("/login/oidc").await), "anna").await
    };
    let browser = app.browser();
    let callback_url = start_sign_on(&browser).await;
    let assert_rejected = async |client: &Browser<'_>, callback_url: &str| {
        assert_eq!(location(&client.cross_site_get(callback_url).await), "/login?refused=1&next=");
        let message = sign_on_error(client).await;
        assert!(message.contains("not started in this browser"), "{message}");
        assert!(client.user_name().await.is_none());
    };
    assert_rejected(&app.browser(), &callback_url).await;
    assert_rejected(&browser, &callback_url.replace("state=", "state=x")).await;
    assert_eq!(location(&browser.cross_site_get(&callback_url).await), "/", "valid once, in its own browser");
    assert_eq!(browser.form("logout", &[]).await.status(), StatusCode::OK);
    assert_rejected(&browser, &callback_url).await;

    let late = start_sign_on(&browser).await;
    app.clock.advance(10 * 60 * 1000);
    assert_eq!(location(&browser.cross_site_get(&late).await), "/login?refused=1&next=/");
    assert!(sign_on_error(&browser).await.contains("has expired") && browser.user_name().await.is_none());

    // The client ID changes between the start and the callback.
    let callback_url = start_sign_on(&browser).await;
    save_oidc_settings(&app, OidcSettings { client_id: "other".into(), ..oidc_settings(&provider.issuer) }).await;
    assert_eq!(location(&browser.cross_site_get(&callback_url).await), "/login?refused=1&next=/");
    save_oidc_settings(&app, OidcSettings { enabled: false, ..oidc_settings(&provider.issuer) }).await;
    assert_eq!(location(&browser.page("/login/oidc").await), "/login?refused=1&next=/");
    assert_sign_on_error(&browser, "Single sign-on is not enabled").await;
    let page = app.browser().html("/login").await;
    assert!(!page.contains("house account"));
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_provider_and_wrong_client_secret_are_reported() {
    let (app, mut provider) = app_with_provider().await;
    provider.set_users(json!({"anna": {"groups": ["ops"]}})).await;
    let token = app.token(Role::Admin, true).await;
    let test_settings = async |settings: &OidcSettings, secret: Option<&str>| {
        let body = json!({"settings": settings, "client_secret": secret});
        app.api(&token, Method::POST, "/single-sign-on/try", body).await
    };
    let good = oidc_settings(&provider.issuer);
    let (status, report) = test_settings(&good, None).await;
    assert_eq!((status, &report["notes"]), (StatusCode::OK, &json!([])), "{report}");
    assert!(report["fine"].to_string().contains("Client ID and secret accepted"), "{report}");
    let (status, report) =
        test_settings(&OidcSettings { scopes: vec!["profile".into(), "teams".into()], ..good.clone() }, None).await;
    assert_eq!((status, report["notes"].to_string().contains("scope teams")), (StatusCode::OK, true), "{report}");
    let assert_field_error = |response: (StatusCode, Value), field: &str| {
        assert_eq!(response.0, StatusCode::UNPROCESSABLE_ENTITY, "{}", response.1);
        let fields = response.1["fields"].as_array().expect("fields").clone();
        assert!(fields.iter().any(|error| error["field"] == field), "{field} in {}", response.1);
    };
    assert_field_error(test_settings(&good, Some("another secret")).await, "client_secret");
    let other_client = OidcSettings { client_id: "stranger".into(), ..good.clone() };
    assert_field_error(test_settings(&other_client, None).await, "client_secret");
    let trailing_slash = OidcSettings { issuer: format!("{}/", provider.issuer), ..good.clone() };
    assert_field_error(test_settings(&trailing_slash, Some(CLIENT_SECRET)).await, "issuer");
    let other_issuer = OidcSettings { issuer: "https://login.example.net".into(), ..good.clone() };
    assert_field_error(test_settings(&other_issuer, None).await, "client_secret");

    save_oidc_settings_with_secret(&app, good.clone(), "another secret").await;
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "anna").await, REJECTED_LOGIN_URL);
    assert_sign_on_error(&browser, "rejected the client ID or client secret").await;
    save_oidc_settings(&app, good.clone()).await;
    let auth_url = location(&browser.page("/login/oidc?next=/hosts").await);
    let callback_url = UserAgent::default().log_in(&auth_url, "anna").await;
    provider.stop().await;
    assert_eq!(location(&browser.cross_site_get(&callback_url).await), REJECTED_LOGIN_URL);
    assert_sign_on_error(&browser, "Cannot reach the provider").await;
    assert_eq!(location(&browser.page("/login/oidc?next=/hosts").await), REJECTED_LOGIN_URL);
    assert_field_error(test_settings(&good, None).await, "issuer");
    assert_eq!(browser.log_in("admin", PASSWORD).await.status(), StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn provider_groups_cannot_demote_the_last_admin_with_a_password() {
    let (app, mut provider) = app_with_provider().await;
    provider.set_users(json!({"anna": {"groups": ["dba"]}})).await;
    assert_eq!(sign_on(&app.browser(), "anna").await, "/hosts");
    let permit = app.manage_users_permit().await;
    let admin = app.user_id("admin").await;
    assert!(app.console.auth.set_disabled(&permit, &admin, true).await.is_err(), "anna has no password");
    assert!(app.console.auth.set_role(&permit, &admin, Role::Viewer).await.is_err());

    // Once anna has a password and the other admin is disabled, she is the last admin with a password, so her groups
    // cannot demote her.
    app.console.auth.set_password("anna", SecretString::from(PASSWORD)).await.expect("set");
    app.console.auth.set_disabled(&permit, &admin, true).await.expect("disabled");
    provider.set_users(json!({"anna": {"groups": ["people"]}})).await;
    assert_eq!(sign_on(&app.browser(), "anna").await, "/hosts");
    assert_eq!(app.user("anna").await.role, Role::Admin);
    app.console.auth.set_disabled(&permit, &admin, false).await.expect("enabled");
    let audit = app.audit_log().await;
    assert!(audit.iter().any(|row| row.starts_with("user.set_role|failed|anna|anna|remains admin: ")), "{audit:#?}");
    assert_eq!(sign_on(&app.browser(), "anna").await, "/hosts");
    assert_eq!(app.user("anna").await.role, Role::Viewer);
}

#[tokio::test(flavor = "multi_thread")]
async fn password_login_can_be_limited_to_admins_and_sso_skips_the_2fa_policy() {
    let (app, mut provider) = app_with_provider().await;
    app.add_user("local", Role::Operator).await;
    let permit = app.manage_users_permit().await;
    require_second_factor(&app, TwoFactorRequirement::Everyone).await;
    provider.set_users(json!({"anna": {"groups": ["ops"]}})).await;
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "anna").await, "/hosts", "the 2FA policy does not apply to SSO");
    assert_eq!(browser.user_name().await.as_deref(), Some("anna"));
    let step: Value = app.browser().log_in("local", PASSWORD).await.json().await.expect("json");
    assert_eq!(step, "enrol", "the 2FA policy applies to passwords");
    require_second_factor(&app, TwoFactorRequirement::Nobody).await;

    let code = app.console.auth.invite_user(&permit, "early", Role::Viewer).await.expect("invited").code;
    let settings = OidcSettings { passwords: PasswordLoginPolicy::Admins, ..oidc_settings(&provider.issuer) };
    save_oidc_settings(&app, settings).await;
    assert_eq!(app.browser().log_in("local", PASSWORD).await.status(), StatusCode::FORBIDDEN);

    // With passwords limited to admins, a viewer cannot be invited. Redeeming an earlier invitation fails with advice
    // and does not consume the code.
    let invited = app.console.auth.invite_user(&permit, "nora", Role::Viewer).await.err().expect("an error");
    assert!(Problem::from(invited).message_for("role").is_some_and(|reason| reason.contains("single sign-on")));
    app.console.auth.invite_user(&permit, "olga", Role::Admin).await.expect("admins have passwords");
    let local = app.user_id("local").await;
    assert!(app.console.auth.reset_password(&permit, &local).await.is_err());
    let fields = [("code", code.as_str()), ("password", "river glass mint oak")];
    let redeemed = app.browser().form("redeem_invite", &fields).await;
    assert_eq!(redeemed.status(), StatusCode::FORBIDDEN);
    let reason = redeemed.text().await.expect("text");
    assert!(reason.contains("single sign-on") && reason.contains("withdraw the invitation"), "{reason}");
    assert_eq!(app.browser().log_in("local", "not the password").await.status(), StatusCode::UNAUTHORIZED);
    assert_eq!(app.browser().log_in("admin", PASSWORD).await.status(), StatusCode::OK);
    let settings =
        OidcSettings { enabled: false, passwords: PasswordLoginPolicy::Admins, ..oidc_settings(&provider.issuer) };
    save_oidc_settings(&app, settings).await;
    assert_eq!(app.browser().log_in("local", PASSWORD).await.status(), StatusCode::OK, "SSO is disabled");
    assert_eq!(
        app.browser().form("redeem_invite", &fields).await.status(),
        StatusCode::OK,
        "the code was not consumed"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn sso_settings_need_reauthentication_and_never_return_the_secret() {
    let app = App::with_users().await;
    let admin = app.logged_in("admin").await;
    let oidc = oidc_settings("https://login.example.net");
    let version =
        async || EditVersion::of(&json!({"settings": admin.rpc_json("single_sign_on", json!({})).await["settings"]}));
    let body = json!({"settings": oidc, "client_secret": "sealed-at-once", "version": version().await});
    app.expire_reauthentication();
    assert_eq!(admin.call("set_single_sign_on", body.clone()).await, StatusCode::FORBIDDEN);
    admin.reauthenticate().await;
    let admin_by_default = json!({"settings": {"default_role": "admin"}, "client_secret": null});
    let mut invalid = serde_json::to_value(&oidc).expect("json");
    invalid["default_role"] = admin_by_default["settings"]["default_role"].clone();
    let rejected = admin
        .rpc("set_single_sign_on", json!({"settings": invalid, "client_secret": null, "version": version().await}))
        .await;
    assert_eq!(rejected.status(), StatusCode::UNPROCESSABLE_ENTITY, "admin cannot be the default role");
    assert_eq!(admin.call("set_single_sign_on", body).await, StatusCode::OK);
    let stored = admin.rpc("single_sign_on", json!({})).await.text().await.expect("text");
    assert!(stored.contains("\"has_secret\":true") && !stored.contains("sealed-at-once"), "{stored}");
    assert!(stored.contains(&app.url("/login/oidc/callback")), "{stored}");
    let page = admin.html("/settings/single-sign-on").await;
    assert!(page.contains("etcd") && !page.contains("sealed-at-once"));
    let wal = std::fs::read(app.data_dir().join(format!("{DATABASE_FILE}-wal"))).expect("WAL");
    let wal_contains = |needle: &[u8]| wal.windows(needle.len()).any(|window| window == needle);
    assert!(wal_contains(b"settings.single_sign_on") && !wal_contains(b"sealed-at-once"));

    // The stored secret is not reused for another issuer.
    let other_issuer = oidc_settings("https://evil.example.net");
    let rejected = admin
        .rpc("set_single_sign_on", json!({"settings": other_issuer, "client_secret": null, "version": version().await}))
        .await;
    let rejected: Value = rejected.json().await.expect("json");
    assert_eq!(rejected["fields"][0]["field"], "client_secret", "{rejected}");
    let disabled = OidcSettings { enabled: false, ..oidc };
    let body = json!({"settings": disabled, "client_secret": "", "version": version().await});
    assert_eq!(admin.call("set_single_sign_on", body).await, StatusCode::OK);
    let stored = admin.rpc_json("single_sign_on", json!({})).await;
    assert_eq!((&stored["has_secret"], &stored["settings"]["enabled"]), (&json!(false), &json!(false)));
    let audit = app.audit_log().await;
    let row = |needle: &str| {
        audit.iter().any(|row| row.starts_with("settings.single_sign_on|ok|admin|") && row.contains(needle))
    };
    assert!(row("client ID quorate, client secret") && row("|off"), "{audit:#?}");
    for role in ["operator", "viewer"] {
        let browser = app.logged_in(role).await;
        assert_eq!(browser.call("single_sign_on", json!({})).await, StatusCode::FORBIDDEN, "{role}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_on_from_another_host_name_redirects_to_the_public_url_first() {
    let (app, provider) = app_with_provider().await;
    let port = app.address.port();
    let request = app.browser().get("/login/oidc?next=/hosts").header("host", format!("localhost:{port}"));
    let target = location(&request.send().await.expect("response"));
    assert_eq!(target, app.url("/login/oidc?moved=true&next=/hosts"));
    let target = location(&app.browser().page("/login/oidc?moved=true&next=//evil.example").await);
    assert!(target.starts_with(&provider.issuer), "{target}");
}
