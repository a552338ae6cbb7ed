//! The second factor: what a password alone still opens (nothing), codes that are good once, and the ways back in.

use crate::support::{App, Browser, PASSWORD};
use quorate_core::{actor::Actor, permit::act};
use quorate_domain::{
    Role, Scope,
    users::{LoginPolicy, RequiredFor},
};
use reqwest::StatusCode;
use serde_json::{Value, json};
use totp_rs::{Algorithm, Secret, TOTP};

const STEP_MILLIS: i64 = 30_000;

/// The code that an app with this key shows, so many steps from now.
pub fn code(app: &App, key: &str, steps: i64) -> String {
    let secret = Secret::Encoded(key.replace(' ', "")).to_bytes().expect("base32");
    let totp = TOTP::new(Algorithm::SHA1, 6, 0, 30, secret).expect("a key");
    let at = (app.console.now().0 + steps * STEP_MILLIS) / 1000;
    totp.generate(u64::try_from(at).expect("after 1970"))
}

fn codes(answer: &Value) -> Vec<String> {
    let codes = answer["codes"].as_array().expect("codes");
    codes.iter().map(|code| code.as_str().expect("text").to_owned()).collect()
}

/// Sets up a second factor for `name`, who has none: its key and recovery codes, and the browser that did it.
async fn enrol<'a>(app: &'a App, name: &str) -> (String, Vec<String>, Browser<'a>) {
    let browser = app.logged_in(name).await;
    assert_eq!(browser.rpc("enrol", json!({})).await.status(), StatusCode::FORBIDDEN, "the password comes first");
    assert_eq!(browser.rpc("reauthenticate", json!({"password": PASSWORD})).await.status(), StatusCode::OK);
    let made: Value = browser.rpc("enrol", json!({})).await.json().await.expect("json");
    let key = made["key"].as_str().expect("a key").to_owned();
    let wrong = browser.rpc("confirm_enrolment", json!({"code": "000000"})).await;
    assert_eq!(wrong.status(), StatusCode::UNPROCESSABLE_ENTITY);
    let confirmed = browser.rpc("confirm_enrolment", json!({"code": code(app, &key, 0)})).await;
    assert_eq!(confirmed.status(), StatusCode::OK);
    let recovery = codes(&confirmed.json().await.expect("json"));
    assert_eq!(recovery.len(), 10);
    (key, recovery, browser)
}

/// A browser that has given the right password and nothing else; `step` is what the console wants next.
async fn halfway<'a>(app: &'a App, name: &str, step: &str) -> Browser<'a> {
    let browser = app.browser();
    let answer: Value = browser.log_in(name, PASSWORD).await.json().await.expect("json");
    assert_eq!(answer, step);
    browser
}

async fn finish(browser: &Browser<'_>, code: &str) -> StatusCode {
    browser.form("finish_login", &[("code", code), ("next", "/")]).await.status()
}

async fn require(app: &App, of: RequiredFor) {
    let permit = app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    app.console.auth.set_login_policy(&permit, LoginPolicy { second_factor: of }).await.expect("set");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_alone_opens_nothing_and_each_code_is_good_once() {
    let app = App::with_users().await;
    let (key, _, first) = enrol(&app, "operator").await;
    assert!(first.who().await.is_some(), "whoever sets it up stays logged in");
    let browser = halfway(&app, "operator", "code").await;
    assert_eq!(browser.who().await, None);
    assert_eq!(browser.page("/login/code").await.status(), StatusCode::OK);
    for path in ["/", "/hosts", "/settings", "/login/enrol"] {
        let to = browser.page(path).await;
        let to = to.headers().get("location").expect(path).to_str().expect("text").to_owned();
        assert!(to.starts_with("/login"), "{path} leads to {to}");
    }
    assert_eq!(browser.page("/events").await.status(), StatusCode::UNAUTHORIZED);
    for name in ["hosts", "fleet", "change_password", "enrol", "own_sessions", "reauthenticate", "tokens"] {
        assert_eq!(browser.rpc(name, json!({})).await.status(), StatusCode::UNAUTHORIZED, "{name}");
    }
    assert_eq!(browser.rpc("begin_enrolment", json!({})).await.status(), StatusCode::UNAUTHORIZED, "there is one");

    assert_eq!(
        finish(&browser, &code(&app, &key, 0)).await,
        StatusCode::UNPROCESSABLE_ENTITY,
        "it confirmed the factor"
    );
    app.clock.advance(STEP_MILLIS);
    let now = code(&app, &key, 0);
    assert_eq!(finish(&browser, &now).await, StatusCode::OK);
    assert_eq!(browser.who().await.as_deref(), Some("operator"));
    let other = halfway(&app, "operator", "code").await;
    assert_eq!(finish(&other, &now).await, StatusCode::UNPROCESSABLE_ENTITY, "replayed");
    assert_eq!(
        finish(&other, &code(&app, &key, -1)).await,
        StatusCode::UNPROCESSABLE_ENTITY,
        "older than the last one"
    );
    assert_eq!(finish(&other, &code(&app, &key, 2)).await, StatusCode::UNPROCESSABLE_ENTITY, "two steps off");
    assert_eq!(finish(&other, &code(&app, &key, 1)).await, StatusCode::OK, "a clock that is fast");
    app.clock.advance(10 * STEP_MILLIS);
    let slow = halfway(&app, "operator", "code").await;
    assert_eq!(finish(&slow, &code(&app, &key, -2)).await, StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(finish(&slow, &code(&app, &key, -1)).await, StatusCode::OK, "a clock that is slow");
    let audit = app.audit().await;
    assert!(audit.iter().any(|row| row.starts_with("session.login|ok|operator|operator|with a code")), "{audit:?}");
    assert!(audit.iter().any(|row| row.starts_with("session.login|failed|operator|operator|wrong code")), "{audit:?}");
    assert!(!audit.iter().any(|row| row.contains(&key) || row.contains(&now)), "{audit:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_code_is_good_once_and_new_ones_end_the_old() {
    let app = App::with_users().await;
    let (key, recovery, first) = enrol(&app, "operator").await;
    let browser = halfway(&app, "operator", "code").await;
    assert_eq!(finish(&browser, &recovery[0].to_uppercase().replace('-', "+")).await, StatusCode::OK, "as it is typed");
    let other = halfway(&app, "operator", "code").await;
    assert_eq!(finish(&other, &recovery[0]).await, StatusCode::UNPROCESSABLE_ENTITY, "replayed");
    let state: Value = first.rpc("second_factor", json!({})).await.json().await.expect("json");
    assert_eq!((&state["recovery_codes"], &state["required"]), (&json!(9), &json!(false)));
    let renewed = codes(&first.rpc("renew_recovery_codes", json!({})).await.json().await.expect("json"));
    assert_eq!(renewed.len(), 10);
    assert_eq!(finish(&other, &recovery[1]).await, StatusCode::UNPROCESSABLE_ENTITY, "of the old ones");
    assert_eq!(finish(&other, &renewed[1]).await, StatusCode::OK);
    app.clock.advance(STEP_MILLIS);
    let again = halfway(&app, "operator", "code").await;
    assert_eq!(finish(&again, &code(&app, &key, 0)).await, StatusCode::OK, "codes by time go on");
    assert_eq!(first.rpc("remove_second_factor", json!({})).await.status(), StatusCode::OK);
    app.logged_in("operator").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn guessing_codes_is_slowed_and_a_right_password_forgives_none() {
    let app = App::with_users().await;
    let (key, _, _first) = enrol(&app, "operator").await;
    app.clock.advance(STEP_MILLIS);
    let browser = halfway(&app, "operator", "code").await;
    for _ in 0..5 {
        assert_eq!(finish(&browser, "000000").await, StatusCode::UNPROCESSABLE_ENTITY);
    }
    assert_eq!(finish(&browser, &code(&app, &key, 0)).await, StatusCode::TOO_MANY_REQUESTS);
    let again = halfway(&app, "operator", "code").await;
    assert_eq!(finish(&again, &code(&app, &key, 0)).await, StatusCode::TOO_MANY_REQUESTS);
    app.clock.advance(1000);
    assert_eq!(finish(&again, &code(&app, &key, 0)).await, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn halfway_ends_soon_and_with_what_it_was_proved_for() {
    let app = App::with_users().await;
    let (key, _, _first) = enrol(&app, "operator").await;
    let late = halfway(&app, "operator", "code").await;
    app.clock.advance(10 * 60 * 1000);
    assert_eq!(finish(&late, &code(&app, &key, 0)).await, StatusCode::UNAUTHORIZED, "too late");
    let permit = app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    let user = app.user_id("operator").await;
    let changed = halfway(&app, "operator", "code").await;
    app.console.auth.end_sessions(&permit, &user).await.expect("ended");
    assert_eq!(finish(&changed, &code(&app, &key, 0)).await, StatusCode::UNAUTHORIZED, "its sessions were ended");
    let disabled = halfway(&app, "operator", "code").await;
    app.console.auth.set_disabled(&permit, &user, true).await.expect("disabled");
    assert_eq!(finish(&disabled, &code(&app, &key, 0)).await, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_step_of_a_login_takes_a_new_id() {
    let app = App::with_users().await;
    let (key, _, _first) = enrol(&app, "operator").await;
    app.clock.advance(STEP_MILLIS);
    let cookie = |response: &reqwest::Response| {
        response.headers()["set-cookie"].to_str().expect("text").split(';').next().expect("a pair").to_owned()
    };
    let browser = app.browser();
    let half = cookie(&browser.log_in("operator", PASSWORD).await);
    let done = browser.form("finish_login", &[("code", &code(&app, &key, 0)), ("next", "/")]).await;
    assert_eq!(done.status(), StatusCode::OK);
    assert_ne!(half, cookie(&done));
    let with_half = app.browser().client.post(app.url("/rpc/session")).json(&json!({})).header("cookie", half);
    let session: Value = with_half.send().await.expect("answer").json().await.expect("json");
    assert_eq!(session, Value::Null, "whoever has the cookie of the first step has nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_has_to_have_one_makes_it_at_the_next_login_and_can_do_nothing_else() {
    let app = App::with_users().await;
    let before = app.logged_in("operator").await;
    require(&app, RequiredFor::Admins).await;
    app.logged_in("operator").await;
    halfway(&app, "admin", "enrol").await;
    require(&app, RequiredFor::Everyone).await;
    assert!(before.who().await.is_some(), "whoever is logged in stays so");
    let browser = halfway(&app, "operator", "enrol").await;
    assert_eq!(browser.page("/login/enrol").await.status(), StatusCode::OK);
    assert_eq!(browser.rpc("hosts", json!({})).await.status(), StatusCode::UNAUTHORIZED);
    assert_eq!(finish(&browser, "000000").await, StatusCode::UNAUTHORIZED, "there is nothing to show yet");
    let early = browser.rpc("finish_enrolment", json!({"code": "000000"})).await;
    assert_eq!(early.status(), StatusCode::CONFLICT, "it was not begun");
    let made: Value = browser.rpc("begin_enrolment", json!({})).await.json().await.expect("json");
    let key = made["key"].as_str().expect("a key");
    let page = browser.page("/login/enrol").await.text().await.expect("html");
    assert!(!page.contains(key) && !page.contains(&key.replace(' ', "")), "no page's source holds a key");
    let wrong = browser.rpc("finish_enrolment", json!({"code": "000000"})).await;
    assert_eq!(wrong.status(), StatusCode::UNPROCESSABLE_ENTITY);
    let done = browser.rpc("finish_enrolment", json!({"code": code(&app, key, 0)})).await;
    assert_eq!(done.status(), StatusCode::OK);
    assert_eq!(codes(&done.json().await.expect("json")).len(), 10);
    assert_eq!(browser.who().await.as_deref(), Some("operator"));
    assert_eq!(
        browser.rpc("reauthenticate", json!({"password": PASSWORD})).await.status(),
        StatusCode::UNPROCESSABLE_ENTITY
    );
    app.clock.advance(STEP_MILLIS);
    let both = json!({"password": PASSWORD, "code": code(&app, key, 0)});
    assert_eq!(browser.rpc("reauthenticate", both.clone()).await.status(), StatusCode::OK);
    assert_eq!(browser.rpc("reauthenticate", both).await.status(), StatusCode::UNPROCESSABLE_ENTITY, "replayed");
    assert_eq!(browser.rpc("remove_second_factor", json!({})).await.status(), StatusCode::CONFLICT, "it is asked for");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_resets_it_and_no_invitation_gets_around_it() {
    let app = App::with_users().await;
    let (key, _, first) = enrol(&app, "operator").await;
    app.clock.advance(STEP_MILLIS);
    let admin = app.logged_in("admin").await;
    let user = app.user_id("operator").await;
    let reset = async || admin.rpc("reset_password", json!({"user": user})).await;
    assert_eq!(
        reset().await.status(),
        StatusCode::FORBIDDEN,
        "whoever has the link is that user: the own password first"
    );
    assert!(first.who().await.is_some(), "nothing happened");
    assert_eq!(admin.rpc("reauthenticate", json!({"password": PASSWORD})).await.status(), StatusCode::OK);
    let link: Value = reset().await.json().await.expect("json");
    app.clock.advance(5 * 60 * 1000);
    let fields = [("code", link["code"].as_str().expect("a code")), ("password", "river glass mint oak")];
    let browser = app.browser();
    let step: Value = browser.form("invite", &fields).await.json().await.expect("json");
    assert_eq!((step, browser.who().await), (json!("code"), None), "the second factor is asked for all the same");
    assert_eq!(finish(&browser, &code(&app, &key, 0)).await, StatusCode::OK);
    assert!(first.who().await.is_none());
    let users: Value = admin.rpc("users", json!({})).await.json().await.expect("json");
    let has = |users: &Value| {
        let users = users["users"].as_array().expect("users").clone();
        users.iter().find(|row| row["name"] == "operator").expect("a row")["second_factor"].clone()
    };
    assert_eq!(has(&users), true);
    let reset = async |of: &_| admin.rpc("reset_second_factor", json!({"user": of})).await.status();
    assert_eq!(reset(&user).await, StatusCode::FORBIDDEN, "the own password comes first");
    assert_eq!(admin.rpc("reauthenticate", json!({"password": PASSWORD})).await.status(), StatusCode::OK);
    assert_eq!(reset(&app.user_id("admin").await).await, StatusCode::CONFLICT, "not the own one");
    assert_eq!(reset(&user).await, StatusCode::OK);
    assert!(browser.who().await.is_none(), "its sessions end");
    assert_eq!(reset(&user).await, StatusCode::CONFLICT, "there is none any more");
    let alone = app.browser();
    let step: Value = alone.log_in("operator", "river glass mint oak").await.json().await.expect("json");
    assert_eq!((step, alone.who().await.as_deref()), (json!("done"), Some("operator")));
    let audit = app.audit().await;
    assert!(audit.iter().any(|row| row.starts_with("second_factor.reset|ok|admin|operator|")), "{audit:?}");
    let operator = alone.rpc("reset_second_factor", json!({"user": app.user_id("admin").await})).await;
    assert_eq!(operator.status(), StatusCode::FORBIDDEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_of_a_user_with_a_second_factor_goes_on_and_changes_no_account() {
    let app = App::with_users().await;
    let (_, _, _first) = enrol(&app, "admin").await;
    let token = app.token(Role::Admin, true).await;
    let actor = app.console.auth.actor_for_token(&token, "").await.expect("read").expect("an actor");
    assert!(app.console.auth.enrol_own(&actor).await.is_err());
    assert!(app.console.auth.renew_recovery_codes(&actor).await.is_err());
    assert!(app.console.auth.remove_own_second_factor(&actor).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_password_takes_a_code_as_well_and_is_no_way_around_the_policy() {
    let app = App::with_users().await;
    let (key, _, browser) = enrol(&app, "operator").await;
    app.clock.advance(STEP_MILLIS);
    let new = "river glass mint oak";
    let without = browser.rpc("change_password", json!({"current": PASSWORD, "new": new})).await;
    assert_eq!(without.status(), StatusCode::UNPROCESSABLE_ENTITY, "a stolen session and the password are not enough");
    let wrong = browser.rpc("change_password", json!({"current": PASSWORD, "new": new, "code": "000000"})).await;
    assert_eq!(wrong.status(), StatusCode::UNPROCESSABLE_ENTITY);
    let given = json!({"current": PASSWORD, "new": new, "code": code(&app, &key, 0)});
    let step: Value = browser.rpc("change_password", given).await.json().await.expect("json");
    assert_eq!((step, browser.who().await.as_deref()), (json!("done"), Some("operator")));

    let viewer = app.logged_in("viewer").await;
    require(&app, RequiredFor::Everyone).await;
    let given = json!({"current": PASSWORD, "new": new});
    let step: Value = viewer.rpc("change_password", given).await.json().await.expect("json");
    assert_eq!((step, viewer.who().await), (json!("enrol"), None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_right_password_without_its_code_shows_in_the_trail() {
    let app = App::with_users().await;
    let (_key, _, _first) = enrol(&app, "operator").await;
    halfway(&app, "operator", "code").await;
    let audit = app.audit().await;
    let row = "session.password|ok|operator|operator|password correct; two-factor authentication required";
    assert_eq!(audit.iter().filter(|told| told.starts_with(row)).count(), 1, "{audit:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_makes_an_admin_or_loosens_the_policy_takes_the_password_again() {
    let app = App::with_users().await;
    let admin = app.logged_in("admin").await;
    for name in ["second", "gone"] {
        app.add_user(name, Role::Admin).await;
    }
    let (operator, second, gone) =
        (app.user_id("operator").await, app.user_id("second").await, app.user_id("gone").await);
    assert_eq!(admin.rpc("set_disabled", json!({"user": gone, "disabled": true})).await.status(), StatusCode::OK);
    let asks = [
        ("invite_user", json!({"name": "nora", "role": "admin"})),
        ("set_role", json!({"user": operator, "role": "admin"})),
        ("reset_password", json!({"user": second})),
        ("set_disabled", json!({"user": gone, "disabled": false})),
        ("set_login_policy", json!({"policy": {"second_factor": "everyone"}})),
    ];
    for (name, body) in &asks {
        let answer = admin.rpc(name, body.clone()).await;
        assert_eq!(answer.status(), StatusCode::FORBIDDEN, "{name}");
        assert!(answer.text().await.expect("text").contains("reauthenticate"), "{name}");
    }
    assert_eq!(admin.rpc("invite_user", json!({"name": "otto", "role": "viewer"})).await.status(), StatusCode::OK);
    assert_eq!(admin.rpc("reauthenticate", json!({"password": PASSWORD})).await.status(), StatusCode::OK);
    for (name, body) in asks {
        assert_eq!(admin.rpc(name, body).await.status(), StatusCode::OK, "{name}");
    }
    let audit = app.audit().await;
    for (action, object) in
        [("user.invite", "nora"), ("user.set_role", operator.as_str()), ("user.reset_password", second.as_str())]
    {
        let row = format!("{action}|denied|admin|{object}|");
        assert!(audit.iter().any(|told| told.starts_with(&row)), "{row} of {audit:?}");
    }
}
