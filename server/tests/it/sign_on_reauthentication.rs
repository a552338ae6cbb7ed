//! Re-authentication without a password: at the provider, or with a TOTP code.

use crate::second_factor::totp_code;
use crate::sign_on::{app_with_provider, assert_sign_on_error, location, oidc_settings, save_oidc_settings, sign_on};
use crate::support::Browser;
use quorate_testkit::json::ValueExt;
use quorate_testkit::oidc_provider::UserAgent;
use reqwest::StatusCode;
use serde_json::json;

/// Calls a function that requires re-authentication.
async fn try_protected_action(browser: &Browser<'_>) -> StatusCode {
    browser.call("enrol", json!({})).await
}

/// Starts re-authentication as the page's link does, and returns the redirect target.
pub async fn start_reauthentication(browser: &Browser<'_>) -> String {
    let request = browser.get("/login/oidc/again").header("sec-fetch-site", "same-origin");
    location(&request.send().await.expect("response"))
}

#[tokio::test(flavor = "multi_thread")]
async fn fresh_login_at_the_provider_counts_as_reauthentication() {
    let (app, mut provider) = app_with_provider().await;
    provider.set_users(json!({"anna": {"groups": ["dba"]}, "otto": {"groups": ["dba"]}})).await;
    let (browser, provider_user_agent) = (app.browser(), UserAgent::default());
    let auth_url = location(&browser.page("/login/oidc").await);
    assert_eq!(location(&browser.cross_site_get(&provider_user_agent.log_in(&auth_url, "anna").await).await), "/");
    assert_eq!(try_protected_action(&browser).await, StatusCode::FORBIDDEN, "the login has no auth_time");
    let session = browser.rpc_json("current_session", json!({})).await;
    assert_eq!(session["password"], false, "{session}");

    let cross_site = browser.cross_site_get(&app.url("/login/oidc/again")).await;
    assert_eq!(cross_site.status(), StatusCode::FORBIDDEN, "cross-site navigation");
    assert_eq!(location(&app.browser().page("/login/oidc/again").await), "/login?next=/login/oidc/again");

    // Logging in at the provider as another user does not re-authenticate.
    let auth_url = start_reauthentication(&browser).await;
    assert!(auth_url.contains("prompt=login") && auth_url.contains("max_age=0"), "{auth_url}");
    let other_callback = UserAgent::default().log_in(&auth_url, "otto").await;
    assert_eq!(location(&browser.cross_site_get(&other_callback).await), "/login/again?refused=1");
    assert_sign_on_error(&browser, "A different user").await;
    assert_eq!(try_protected_action(&browser).await, StatusCode::FORBIDDEN);
    let page = browser.html("/login/again?refused=1").await;
    assert!(page.contains("A different user logged in at the provider"));

    // A request from another tab updates the session's activity, and must not discard the pending attempt.
    let auth_url = start_reauthentication(&browser).await;
    app.clock.advance(61_000);
    assert_eq!(browser.user_name().await.as_deref(), Some("anna"));
    app.clock.advance(-61_000);
    let callback_url = provider_user_agent.log_in(&auth_url, "anna").await;
    assert_eq!(location(&browser.cross_site_get(&callback_url).await), "/login/again");
    assert_eq!(browser.user_name().await.as_deref(), Some("anna"));
    assert_eq!(try_protected_action(&browser).await, StatusCode::OK);
    assert_eq!(location(&browser.cross_site_get(&callback_url).await), "/login?refused=1&next=", "single use");
    app.clock.advance(5 * 60 * 1000);
    assert_eq!(try_protected_action(&browser).await, StatusCode::FORBIDDEN, "expired after five minutes");
    let audit = app.audit_log().await;
    for row in [
        "session.reauthenticate|ok|anna|anna|by single sign-on",
        "session.reauthenticate|failed|anna|anna|by single sign-on: A different user logged in at the provider",
    ] {
        assert!(audit.iter().any(|entry| entry == row), "{row} in {audit:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn enrolled_sso_user_needs_a_totp_code_to_log_in_and_can_reauthenticate_with_a_code_alone() {
    let (app, mut provider) = app_with_provider().await;
    provider.set_users(json!({"anna": {"groups": ["ops"]}})).await;
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "anna").await, "/hosts");
    let reauthenticate_with_code = async |browser: &Browser<'_>, code: String| {
        browser.call("reauthenticate", json!({"password": null, "code": code})).await
    };
    assert_eq!(reauthenticate_with_code(&browser, "000000".into()).await, StatusCode::UNPROCESSABLE_ENTITY);
    let callback_url = UserAgent::default().log_in(&start_reauthentication(&browser).await, "anna").await;
    assert_eq!(location(&browser.cross_site_get(&callback_url).await), "/login/again");
    let enrollment = browser.rpc_json("enrol", json!({})).await;
    let key = enrollment["key"].expect_str().to_owned();
    assert_eq!(browser.call("confirm_enrolment", json!({"code": totp_code(&app, &key, 0)})).await, StatusCode::OK);

    // From now on, a login needs both the provider and a code.
    let browser = app.browser();
    assert_eq!(sign_on(&browser, "anna").await, "/login/code?next=/hosts");
    assert_eq!(browser.user_name().await, None);
    let replayed = browser.form("finish_login", &[("code", &totp_code(&app, &key, 0)), ("next", "/")]).await;
    assert_eq!(replayed.status(), StatusCode::UNPROCESSABLE_ENTITY, "replayed");
    app.clock.advance(30_000);
    let accepted = browser.form("finish_login", &[("code", &totp_code(&app, &key, 0)), ("next", "/")]).await;
    assert_eq!(accepted.status(), StatusCode::OK);
    assert_eq!(browser.user_name().await.as_deref(), Some("anna"));

    assert_eq!(browser.call("own_sessions", json!({})).await, StatusCode::OK);
    assert_eq!(browser.call("renew_recovery_codes", json!({})).await, StatusCode::OK, "the code is fresh");
    app.expire_reauthentication();
    assert_eq!(browser.call("renew_recovery_codes", json!({})).await, StatusCode::FORBIDDEN);
    app.clock.advance(30_000);
    assert_eq!(reauthenticate_with_code(&browser, totp_code(&app, &key, 0)).await, StatusCode::OK);
    assert_eq!(browser.call("renew_recovery_codes", json!({})).await, StatusCode::OK);
    assert_eq!(browser.call("remove_second_factor", json!({})).await, StatusCode::OK);

    // A user who has a password cannot re-authenticate with a code alone.
    let admin = app.logged_in("admin").await;
    assert_eq!(reauthenticate_with_code(&admin, "000000".into()).await, StatusCode::UNPROCESSABLE_ENTITY);
}

#[tokio::test(flavor = "multi_thread")]
async fn reauthentication_is_rejected_for_an_account_not_linked_to_the_provider() {
    let (app, mut provider) = app_with_provider().await;
    provider.set_users(json!({"anna": {"groups": ["ops"]}})).await;
    let browser = app.logged_in("admin").await;
    assert_eq!(start_reauthentication(&browser).await, "/login/again?refused=1");
    assert_sign_on_error(&browser, "not linked to the provider").await;
    let anna = app.browser();
    assert_eq!(sign_on(&anna, "anna").await, "/hosts");
    let mut other_issuer = oidc_settings(&provider.issuer);
    other_issuer.issuer = "https://login.example.net".to_owned();
    save_oidc_settings(&app, other_issuer).await;
    assert_eq!(start_reauthentication(&anna).await, "/login/again?refused=1");
}
