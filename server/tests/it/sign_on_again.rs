//! Proving anew who one is, without a password: at the provider, or by a code.

use crate::{
    second_factor::code,
    sign_on::{keep, location, refusal, settings, sign_on, with_provider},
    support::Browser,
};
use quorate_testkit::provider::{CLIENT_SECRET, Person};
use reqwest::StatusCode;
use serde_json::{Value, json};

/// Something that wants a fresh proof.
async fn dangerous(browser: &Browser<'_>) -> StatusCode {
    browser.rpc("enrol", json!({})).await.status()
}

/// Goes to the provider as the page's link does; where that sends to.
async fn again(browser: &Browser<'_>) -> String {
    let request = browser.get("/login/oidc/again").header("sec-fetch-site", "same-origin");
    location(&request.send().await.expect("an answer"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fresh_login_at_the_provider_stands_for_the_password() {
    let (app, mut provider) = with_provider().await;
    provider.set(json!({"anna": {"groups": ["dba"]}, "otto": {"groups": ["dba"]}})).await;
    let (browser, person) = (app.browser(), Person::default());
    let sent = location(&browser.page("/login/oidc").await);
    assert_eq!(location(&browser.come_back(&person.log_in(&sent, "anna").await).await), "/");
    assert_eq!(dangerous(&browser).await, StatusCode::FORBIDDEN, "a login is not yet a proof for this");
    let session: Value = browser.rpc("session", json!({})).await.json().await.expect("json");
    assert_eq!(session["password"], false, "{session}");

    let foreign = browser.come_back(&app.url("/login/oidc/again")).await;
    assert_eq!(foreign.status(), StatusCode::FORBIDDEN, "no other site sends there");
    assert_eq!(location(&app.browser().page("/login/oidc/again").await), "/login?next=/login/oidc/again");

    // Somebody else at the provider proves nothing.
    let sent = again(&browser).await;
    assert!(sent.contains("prompt=login") && sent.contains("max_age=0"), "{sent}");
    let other = Person::default().log_in(&sent, "otto").await;
    assert_eq!(location(&browser.come_back(&other).await), "/login/again?refused=1");
    assert!(refusal(&browser).await.contains("A different user"), "{}", refusal(&browser).await);
    assert_eq!(dangerous(&browser).await, StatusCode::FORBIDDEN);
    let page = browser.page("/login/again?refused=1").await.text().await.expect("html");
    assert!(page.contains("A different user logged in at the provider"), "the page says it");

    // A request of another tab, which notes that the session is used, takes nothing away.
    let sent = again(&browser).await;
    app.clock.advance(61_000);
    assert_eq!(browser.who().await.as_deref(), Some("anna"));
    app.clock.advance(-61_000);
    let back = person.log_in(&sent, "anna").await;
    assert_eq!(location(&browser.come_back(&back).await), "/login/again");
    assert_eq!(browser.who().await.as_deref(), Some("anna"), "the session goes on");
    assert_eq!(dangerous(&browser).await, StatusCode::OK);
    assert_eq!(location(&browser.come_back(&back).await), "/login?refused=1&next=", "once");
    app.clock.advance(5 * 60 * 1000);
    assert_eq!(dangerous(&browser).await, StatusCode::FORBIDDEN, "for five minutes");
    let audit = app.audit().await;
    for row in [
        "session.reauthenticate|ok|anna|anna|by single sign-on",
        "session.reauthenticate|failed|anna|anna|by single sign-on: A different user logged in at the provider",
    ] {
        assert!(audit.iter().any(|have| have == row), "{row} in {audit:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_factor_of_the_console_is_asked_for_after_the_provider_and_proves_alone() {
    let (app, mut provider) = with_provider().await;
    provider.set(json!({"anna": {"groups": ["ops"]}})).await;
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "anna").await, "/hosts");
    let by_code = async |browser: &Browser<'_>, code: String| {
        browser.rpc("reauthenticate", json!({"password": null, "code": code})).await.status()
    };
    assert_eq!(by_code(&browser, "000000".into()).await, StatusCode::UNPROCESSABLE_ENTITY, "there is none yet");
    let back = Person::default().log_in(&again(&browser).await, "anna").await;
    assert_eq!(location(&browser.come_back(&back).await), "/login/again");
    let made: Value = browser.rpc("enrol", json!({})).await.json().await.expect("json");
    let key = made["key"].as_str().expect("a key").to_owned();
    let confirmed = browser.rpc("confirm_enrolment", json!({"code": code(&app, &key, 0)})).await;
    assert_eq!(confirmed.status(), StatusCode::OK);

    // From now on the provider is half of a login.
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "anna").await, "/login/code?next=/hosts");
    assert_eq!(browser.who().await, None);
    let wrong = browser.form("finish_login", &[("code", &code(&app, &key, 0)), ("next", "/")]).await;
    assert_eq!(wrong.status(), StatusCode::UNPROCESSABLE_ENTITY, "that one was used");
    app.clock.advance(30_000);
    let right = browser.form("finish_login", &[("code", &code(&app, &key, 0)), ("next", "/")]).await;
    assert_eq!(right.status(), StatusCode::OK);
    assert_eq!(browser.who().await.as_deref(), Some("anna"));

    assert_eq!(browser.rpc("own_sessions", json!({})).await.status(), StatusCode::OK);
    assert_eq!(browser.rpc("renew_recovery_codes", json!({})).await.status(), StatusCode::FORBIDDEN);
    app.clock.advance(30_000);
    assert_eq!(by_code(&browser, code(&app, &key, 0)).await, StatusCode::OK);
    assert_eq!(browser.rpc("renew_recovery_codes", json!({})).await.status(), StatusCode::OK);
    assert_eq!(browser.rpc("remove_second_factor", json!({})).await.status(), StatusCode::OK);

    // A password is not skipped so.
    let admin = app.logged_in("admin").await;
    assert_eq!(by_code(&admin, "000000".into()).await, StatusCode::UNPROCESSABLE_ENTITY);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_that_does_not_know_the_account_is_not_asked() {
    let (app, mut provider) = with_provider().await;
    provider.set(json!({"anna": {"groups": ["ops"]}})).await;
    let browser = app.logged_in("admin").await;
    assert_eq!(again(&browser).await, "/login/again?refused=1");
    assert!(refusal(&browser).await.contains("not linked to the provider"), "{}", refusal(&browser).await);
    let anna = app.browser();
    assert_eq!(sign_on(&anna, "anna").await, "/hosts");
    let mut moved = settings(&provider.issuer);
    moved.issuer = "https://login.example.net".to_owned();
    keep(&app, moved, CLIENT_SECRET).await;
    assert_eq!(again(&anna).await, "/login/again?refused=1");
}
