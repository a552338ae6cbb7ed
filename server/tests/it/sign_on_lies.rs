//! A provider that lies, because a real one cannot be made to: what it says must not let anybody in.

use crate::{
    second_factor::code,
    sign_on::{keep, location, refusal, settings},
    support::{App, Browser},
};
use axum::{
    Json, Router,
    extract::State,
    http::{StatusCode as Status, header},
    response::{IntoResponse, Redirect, Response},
    routing,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hmac::{Hmac, Mac};
use quorate_domain::Role;
use quorate_testkit::provider::{CLIENT_ID, CLIENT_SECRET};
use rcgen::{KeyPair, PKCS_ED25519, PublicKeyData, SigningKey};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use sha2::Sha256;
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};
use tokio::net::TcpListener;

/// What it answers when somebody asks for its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Configuration {
    Honest,
    OtherIssuer,
    Page,
    Half,
    Error,
    Elsewhere,
    Endless,
    NoKeys,
    SharedSecretsOnly,
    NoAuthTime,
}

/// How it signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Signed {
    Honestly,
    ByAnotherKey,
    ByTheSecret,
    NotAtAll,
}

struct Lies {
    configuration: Configuration,
    signed: Signed,
    claims: Value,
    user_info: Value,
    token_answer: Option<(Status, Value)>,
}

#[derive(Clone)]
struct Liar {
    address: SocketAddr,
    key: Arc<KeyPair>,
    lies: Arc<Mutex<Lies>>,
}

impl Liar {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
        let address = listener.local_addr().expect("address");
        let key = Arc::new(KeyPair::generate_for(&PKCS_ED25519).expect("a key"));
        let lies = Lies {
            configuration: Configuration::Honest,
            signed: Signed::Honestly,
            claims: Value::Null,
            user_info: Value::Null,
            token_answer: None,
        };
        let liar = Self { address, key, lies: Arc::new(Mutex::new(lies)) };
        let site = Router::new()
            .route("/.well-known/openid-configuration", routing::get(configuration))
            .route("/jwks", routing::get(keys))
            .route("/token", routing::post(token))
            .route("/me", routing::get(user_info))
            .with_state(liar.clone());
        tokio::spawn(async move { axum::serve(listener, site).await });
        liar
    }

    fn issuer(&self) -> String {
        format!("http://{}", self.address)
    }

    fn set(&self, change: impl FnOnce(&mut Lies)) {
        change(&mut self.lies.lock().expect("lock"));
    }

    fn signed(&self, signed: Signed, claims: &Value) -> String {
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let alg = match signed {
            Signed::Honestly | Signed::ByAnotherKey => "EdDSA",
            Signed::ByTheSecret => "HS256",
            Signed::NotAtAll => "none",
        };
        let text = format!("{}.{}", part(&json!({"alg": alg, "kid": "k"})), part(claims));
        let signature = match signed {
            Signed::Honestly => self.key.sign(text.as_bytes()).expect("signed"),
            Signed::ByAnotherKey => {
                KeyPair::generate_for(&PKCS_ED25519).expect("a key").sign(text.as_bytes()).expect("signed")
            }
            Signed::ByTheSecret => {
                let mut mac = Hmac::<Sha256>::new_from_slice(CLIENT_SECRET.as_bytes()).expect("a key");
                mac.update(text.as_bytes());
                mac.finalize().into_bytes().to_vec()
            }
            Signed::NotAtAll => Vec::new(),
        };
        format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

async fn configuration(State(liar): State<Liar>) -> Response {
    let issuer = liar.issuer();
    let mut honest = json!({
        "issuer": issuer, "authorization_endpoint": format!("{issuer}/auth"), "token_endpoint": format!("{issuer}/token"),
        "userinfo_endpoint": format!("{issuer}/me"), "jwks_uri": format!("{issuer}/jwks"),
        "response_types_supported": ["code"], "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["EdDSA", "HS256", "none"],
        "authorization_response_iss_parameter_supported": true,
    });
    let configuration = liar.lies.lock().expect("lock").configuration;
    match configuration {
        Configuration::Honest => {}
        Configuration::OtherIssuer => honest["issuer"] = json!("https://login.example.net"),
        Configuration::Page => return ([(header::CONTENT_TYPE, "text/html")], "<h1>Welcome</h1>").into_response(),
        Configuration::Half => return ([(header::CONTENT_TYPE, "application/json")], "{\"issuer\":").into_response(),
        Configuration::Error => return Status::INTERNAL_SERVER_ERROR.into_response(),
        Configuration::Elsewhere => return Redirect::temporary("http://127.0.0.1:9/").into_response(),
        Configuration::Endless => honest["more"] = json!("x".repeat(2 << 20)),
        Configuration::NoKeys => honest["jwks_uri"] = json!(format!("{issuer}/nothing")),
        Configuration::SharedSecretsOnly => honest["id_token_signing_alg_values_supported"] = json!(["HS256"]),
        Configuration::NoAuthTime => honest["claims_supported"] = json!(["sub", "groups", "preferred_username"]),
    }
    Json(honest).into_response()
}

async fn keys(State(liar): State<Liar>) -> Json<Value> {
    let x = URL_SAFE_NO_PAD.encode(liar.key.der_bytes());
    Json(json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "use": "sig", "kid": "k", "x": x}]}))
}

async fn token(State(liar): State<Liar>) -> Response {
    let (claims, signed, answer) = {
        let lies = liar.lies.lock().expect("lock");
        (lies.claims.clone(), lies.signed, lies.token_answer.clone())
    };
    if let Some((status, answer)) = answer {
        return (status, Json(answer)).into_response();
    }
    let token = liar.signed(signed, &claims);
    Json(json!({"access_token": "a", "token_type": "Bearer", "expires_in": 60, "id_token": token})).into_response()
}

async fn user_info(State(liar): State<Liar>) -> Json<Value> {
    Json(liar.lies.lock().expect("lock").user_info.clone())
}

/// A console that believes the liar, and how it stands after a login.
struct Scene {
    app: App,
    liar: Liar,
}

impl Scene {
    async fn new() -> Self {
        let app = App::start().await;
        app.add_user("admin", Role::Admin).await;
        let liar = Liar::start().await;
        keep(&app, settings(&liar.issuer()), CLIENT_SECRET).await;
        Self { app, liar }
    }

    /// Claims that are right for a login with this nonce.
    fn right(&self, nonce: &str) -> Value {
        let now = self.app.console.now().0 / 1000;
        json!({
            "iss": self.liar.issuer(), "aud": CLIENT_ID, "sub": "s-1", "nonce": nonce, "iat": now, "exp": now + 300,
            "preferred_username": "anna", "groups": ["ops"],
        })
    }

    /// Begins a login; where it comes back to, with the claims that would be right.
    async fn begin(&self, browser: &Browser<'_>) -> (String, Value) {
        let sent: reqwest::Url = location(&browser.page("/login/oidc").await).parse().expect("a url");
        let part = |name: &str| sent.query_pairs().find(|(key, _)| key == name).expect("there").1.into_owned();
        let back = format!(
            "{}?code=c&state={}&iss={}",
            self.app.url("/login/oidc/callback"),
            part("state"),
            self.liar.issuer()
        );
        (back, self.right(&part("nonce")))
    }

    /// A whole login with claims that were changed; whether it led in, and else why not.
    async fn log_in(&self, change: impl FnOnce(&mut Value)) -> Result<(), String> {
        let browser = self.app.browser();
        let (back, mut claims) = self.begin(&browser).await;
        change(&mut claims);
        self.liar.set(|lies| lies.claims = claims);
        match location(&browser.come_back(&back).await).as_str() {
            "/" => {
                assert!(browser.who().await.is_some());
                Ok(())
            }
            _ => {
                assert_eq!(browser.who().await, None);
                Err(refusal(&browser).await)
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_counts_only_if_all_of_it_is_right() {
    let scene = Scene::new().await;
    assert_eq!(scene.log_in(|_| {}).await, Ok(()), "what is changed below is all that is wrong");
    type Lie = fn(&mut Value);
    let cases: [(&str, Lie); 11] = [
        ("(nonce)", |claims| claims["nonce"] = json!("another")),
        ("(nonce)", |claims| _ = claims.as_object_mut().expect("object").remove("nonce")),
        ("(aud)", |claims| claims["aud"] = json!("another")),
        ("(aud)", |claims| claims["aud"] = json!([CLIENT_ID, "another"])),
        ("(iss)", |claims| claims["iss"] = json!("https://login.example.net")),
        ("(azp)", |claims| claims["azp"] = json!("another")),
        ("(sub)", |claims| claims["sub"] = json!("")),
        ("(sub)", |claims| claims["sub"] = json!("s".repeat(256))),
        ("cannot parse", |claims| _ = claims.as_object_mut().expect("object").remove("sub")),
        ("cannot parse", |claims| *claims = json!([])),
        ("not valid yet", |claims| claims["nbf"] = json!(claims["iat"].as_i64().expect("seconds") + 120)),
    ];
    for (words, change) in cases {
        let why = scene.log_in(change).await.expect_err(words);
        assert!(why.contains(words), "{words}: {why}");
    }
    for signed in [Signed::ByAnotherKey, Signed::ByTheSecret, Signed::NotAtAll] {
        scene.liar.set(|lies| lies.signed = signed);
        let why = scene.log_in(|_| {}).await.expect_err("a signature");
        assert!(why.contains("signature"), "{signed:?}: {why}");
    }
    scene.liar.set(|lies| lies.signed = Signed::Honestly);
    assert_eq!(scene.log_in(|_| {}).await, Ok(()));
    let audit = scene.app.audit().await;
    let failed = audit.iter().filter(|row| row.starts_with("session.login|failed|nobody|nobody|by single sign-on: "));
    assert_eq!(failed.count(), cases.len() + 3, "{audit:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn clocks_may_differ_by_a_minute_and_no_more() {
    let scene = Scene::new().await;
    let now = scene.app.console.now().0 / 1000;
    for (issued, ends, good) in
        [(-300, -59, true), (-300, -61, false), (59, 360, true), (62, 360, false), (-300, -59, true)]
    {
        let ended = scene
            .log_in(|claims| {
                claims["iat"] = json!(now + issued);
                claims["exp"] = json!(now + ends);
            })
            .await;
        match ended {
            Ok(()) => assert!(good, "{issued} {ends}"),
            Err(why) => assert!(!good && why.contains("check the clocks"), "{issued} {ends}: {why}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_that_is_not_the_providers_own_is_refused() {
    let scene = Scene::new().await;
    let issuer = scene.liar.issuer();
    let mixes: [fn(&str, &str) -> String; 3] = [
        |back, issuer| back.replace(&format!("&iss={issuer}"), "&iss=https://login.example.net"),
        |back, issuer| back.replace(&format!("&iss={issuer}"), ""),
        |back, _| back.replace("code=c&", ""),
    ];
    for (mix, words) in mixes.into_iter().zip(["(iss)", "(iss)", "not started in this browser"]) {
        let browser = scene.app.browser();
        let (back, claims) = scene.begin(&browser).await;
        scene.liar.set(|lies| lies.claims = claims);
        assert_eq!(location(&browser.come_back(&mix(&back, &issuer)).await), "/login?refused=1&next=/");
        let why = refusal(&browser).await;
        assert!(why.contains(words), "{words}: {why}");
        assert_eq!(location(&browser.come_back(&back).await), "/login?refused=1&next=", "and it is spent");
        assert_eq!(browser.who().await, None);
    }
    for (error, words) in [
        ("login_required", "login_required"),
        ("temporarily_unavailable", "temporarily unavailable"),
        ("%3Cb%3Ebad%3C/b%3E", "unrecognized error code"),
    ] {
        let browser = scene.app.browser();
        let (back, _) = scene.begin(&browser).await;
        let back = back.replace("code=c&", &format!("error={error}&error_description=do+this&"));
        assert_eq!(location(&browser.come_back(&back).await), "/login?refused=1&next=/");
        let why = refusal(&browser).await;
        assert!(why.contains(words) && !why.contains("do this"), "{words}: {why}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_that_talks_nonsense_is_told_apart_from_one_that_is_down() {
    let scene = Scene::new().await;
    let token = scene.app.token(Role::Admin, true).await;
    for (configuration, words) in [
        (Configuration::OtherIssuer, "issuer mismatch"),
        (Configuration::Page, "not JSON"),
        (Configuration::Half, "cannot parse"),
        (Configuration::Error, "returned HTTP 500"),
        (Configuration::Elsewhere, "was redirected"),
        (Configuration::Endless, "too large"),
        (Configuration::NoKeys, "returned HTTP 404"),
    ] {
        scene.liar.set(|lies| lies.configuration = configuration);
        let browser = scene.app.browser();
        assert_eq!(location(&browser.page("/login/oidc").await), "/login?refused=1&next=/");
        let why = refusal(&browser).await;
        assert!(why.contains(words), "{configuration:?}: {why}");
        let body = json!({"settings": settings(&scene.liar.issuer()), "client_secret": null});
        let (status, problem) = scene.app.api(&token, Method::POST, "/single-sign-on/try", body).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY);
        assert_eq!(problem["fields"][0]["field"], "issuer", "{problem}");
        assert!(problem["fields"][0]["message"].as_str().expect("text").contains(words), "{problem}");
    }
    scene.liar.set(|lies| lies.configuration = Configuration::SharedSecretsOnly);
    let body = json!({"settings": settings(&scene.liar.issuer()), "client_secret": null});
    let (_, problem) = scene.app.api(&token, Method::POST, "/single-sign-on/try", body).await;
    assert!(problem.to_string().contains("none of the ID token signing algorithms is supported"), "{problem}");

    scene.liar.set(|lies| lies.configuration = Configuration::Honest);
    for (status, answer, words) in [
        (Status::BAD_REQUEST, json!({"error": "invalid_grant"}), "authorization code is invalid"),
        (Status::UNAUTHORIZED, json!({"error": "invalid_client"}), "rejected the client ID or client secret"),
        (Status::BAD_REQUEST, json!({"error": "made_up"}), "made_up"),
        (Status::OK, json!({"hello": "world"}), "cannot parse"),
        (Status::OK, json!({"access_token": "a", "token_type": "Bearer"}), "no ID token"),
        (Status::OK, json!({"access_token": "a", "token_type": "Bearer", "id_token": "x.y.z"}), "cannot parse"),
    ] {
        scene.liar.set(|lies| lies.token_answer = Some((status, answer)));
        let why = scene.log_in(|_| {}).await.expect_err(words);
        assert!(why.contains(words), "{words}: {why}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_of_the_user_info_are_those_of_the_same_person() {
    let scene = Scene::new().await;
    let bare = |claims: &mut Value| {
        for name in ["groups", "preferred_username"] {
            claims.as_object_mut().expect("object").remove(name);
        }
    };
    scene.liar.set(|lies| lies.user_info = json!({"sub": "s-2", "groups": ["dba"], "preferred_username": "anna"}));
    let why = scene.log_in(bare).await.expect_err("another person's");
    assert!(why.contains("belongs to a different subject"), "{why}");
    scene.liar.set(|lies| lies.user_info = json!({"sub": "s-1", "groups": ["ops"], "email": "anna@example.net"}));
    assert_eq!(scene.log_in(bare).await, Ok(()));
    assert!(scene.app.user_id("anna@example.net").await.as_str().starts_with("u-"));
    scene.liar.set(|lies| lies.user_info = json!({"sub": "s-3", "groups": ["ops"], "preferred_username": "<b>"}));
    let nameless = scene.log_in(|claims| {
        bare(claims);
        claims["sub"] = json!("s-3");
    });
    assert_eq!(nameless.await, Ok(()), "the subject is a name that can be had");
    scene.liar.set(|lies| lies.user_info = json!({"sub": "/", "groups": ["ops"], "preferred_username": "<b>"}));
    let nameless = scene.log_in(|claims| {
        bare(claims);
        claims["sub"] = json!("/");
    });
    let why = nameless.await.expect_err("no name");
    assert!(why.contains("did not return a valid user name"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_login_at_the_provider_proves_nothing_anew() {
    let scene = Scene::new().await;
    let browser = scene.app.browser();
    let (back, claims) = scene.begin(&browser).await;
    scene.liar.set(|lies| lies.claims = claims);
    assert_eq!(location(&browser.come_back(&back).await), "/");
    scene.app.clock.advance(10 * 60 * 1000);
    for (ago, words) in [(Some(600), "too old"), (Some(62), "too old"), (None, "missing (auth_time)"), (Some(0), "")] {
        let request = browser.get("/login/oidc/again").header("sec-fetch-site", "same-origin");
        let sent: reqwest::Url = location(&request.send().await.expect("an answer")).parse().expect("a url");
        let part = |name: &str| sent.query_pairs().find(|(key, _)| key == name).expect("there").1.into_owned();
        let mut claims = scene.right(&part("nonce"));
        if let Some(ago) = ago {
            claims["auth_time"] = json!(claims["iat"].as_i64().expect("seconds") - ago);
        }
        scene.liar.set(|lies| lies.claims = claims);
        let callback = scene.app.url("/login/oidc/callback");
        let back = format!("{callback}?code=c&state={}&iss={}", part("state"), scene.liar.issuer());
        let to = location(&browser.come_back(&back).await);
        let session: Value = browser.rpc("session", json!({})).await.json().await.expect("json");
        let proved = !session["reauthenticated_until"].is_null();
        assert_eq!(
            (to.as_str(), proved),
            if ago == Some(0) { ("/login/again", true) } else { ("/login/again?refused=1", false) }
        );
        assert!(refusal(&browser).await.contains(words), "{words}");
        assert_eq!(browser.rpc("enrol", json!({})).await.status().is_success(), proved, "{ago:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_to_nothing_do_not_fill_the_trail() {
    let scene = Scene::new().await;
    for _ in 0..110 {
        let to = location(&scene.app.browser().page("/login/oidc/callback?code=c&state=s").await);
        assert!(to.starts_with("/login?refused=1"), "{to}");
    }
    let audit = scene.app.audit().await;
    assert_eq!(audit.iter().filter(|row| row.contains("not started in this browser")).count(), 100);
    assert_eq!(scene.log_in(|_| {}).await, Ok(()), "and whoever comes from there comes in");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_claim_formats_of_auth0_cognito_and_zitadel_are_accepted() {
    let scene = Scene::new().await;
    let auth0 = scene.log_in(|claims| claims["updated_at"] = json!("2024-05-06T07:08:09.123Z"));
    assert_eq!(auth0.await, Ok(()));

    scene.liar.set(|lies| lies.user_info = json!({"sub": "s-1", "email_verified": "true", "groups": ["people"]}));
    let cognito = scene.log_in(|claims| _ = claims.as_object_mut().expect("object").remove("groups"));
    assert_eq!(cognito.await, Ok(()));
    assert_eq!(scene.app.user("anna").await.role, Role::Viewer);

    let zitadel = |party: &'static str| {
        scene.log_in(move |claims| {
            claims["aud"] = json!(["project-id", CLIENT_ID, "other-client"]);
            claims["azp"] = json!(party);
            claims["groups"] = json!({"dba": {"organization-id": "example.net"}});
        })
    };
    assert!(zitadel("other-client").await.expect_err("another client's token").contains("(azp)"));
    assert_eq!(zitadel(CLIENT_ID).await, Ok(()));
    assert_eq!(scene.app.user("anna").await.role, Role::Admin);
}

#[tokio::test(flavor = "multi_thread")]
async fn users_of_a_provider_without_auth_time_enroll_a_second_factor_and_reauthenticate_with_it() {
    let scene = Scene::new().await;
    let (app, browser) = (&scene.app, scene.app.browser());
    scene.liar.set(|lies| {
        lies.configuration = Configuration::NoAuthTime;
        lies.token_answer = Some((Status::BAD_REQUEST, json!({"error": "invalid_grant"})));
    });
    let body = json!({"settings": settings(&scene.liar.issuer()), "client_secret": null});
    let (_, tried) = app.api(&app.token(Role::Admin, true).await, Method::POST, "/single-sign-on/try", body).await;
    assert!(tried["notes"].to_string().contains("does not list the claim auth_time"), "{tried}");

    let (back, claims) = scene.begin(&browser).await;
    scene.liar.set(|lies| (lies.claims, lies.token_answer) = (claims, None));
    assert_eq!(location(&browser.come_back(&back).await), "/");
    let enroll = async || browser.rpc("enrol", json!({})).await;
    assert_eq!(enroll().await.status(), StatusCode::OK, "right after the login");
    app.clock.advance(10 * 60 * 1000);
    assert_eq!(enroll().await.status(), StatusCode::FORBIDDEN, "ten minutes later");

    let request = browser.get("/login/oidc/again").header("sec-fetch-site", "same-origin");
    let sent: reqwest::Url = location(&request.send().await.expect("an answer")).parse().expect("a url");
    let part = |name: &str| sent.query_pairs().find(|(key, _)| key == name).expect("there").1.into_owned();
    scene.liar.set(|lies| lies.claims = scene.right(&part("nonce")));
    let back =
        format!("{}?code=c&state={}&iss={}", app.url("/login/oidc/callback"), part("state"), scene.liar.issuer());
    assert_eq!(location(&browser.come_back(&back).await), "/login/again?refused=1");
    assert!(refusal(&browser).await.contains("Set up two-factor authentication"));

    let enrollment: Value = enroll().await.json().await.expect("json");
    let key = enrollment["key"].as_str().expect("a key");
    assert_eq!(browser.rpc("confirm_enrolment", json!({"code": code(app, key, 0)})).await.status(), StatusCode::OK);
    let reauthenticated = async || {
        let session: Value = browser.rpc("session", json!({})).await.json().await.expect("json");
        !session["reauthenticated_until"].is_null()
    };
    assert!(!reauthenticated().await, "the provider alone allows nothing dangerous");
    assert_eq!(enroll().await.status(), StatusCode::FORBIDDEN, "only the first second factor");
    assert_eq!(browser.rpc("reauthenticate", json!({"code": code(app, key, 1)})).await.status(), StatusCode::OK);
    assert!(reauthenticated().await);
}
