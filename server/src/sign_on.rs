//! `/login/oidc`: the browser redirects to and from the identity provider. `core` implements the OpenID Connect
//! protocol.
//!
//! The callback accepts only the login attempt in this browser's signed cookie, and deletes that cookie first. A
//! successful login creates a session. A failed login creates no session and shows its error on the login page.

use crate::http::peer::client_address;
use crate::router::percent_encoded;
use crate::session::{SessionActor, SessionHandle};
use crate::state::AppState;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Router, routing};
use http::request::Parts;
use http::{StatusCode, header};
use quorate_app::routes::{path_after_login, safe_redirect_path};
use quorate_core::{Actor, LoginOutcome, OidcAttempt, OidcCallback, OidcOutcome};
use quorate_domain::Problem;
use serde::Deserialize;

/// The path that starts a single sign-on login.
pub const LOGIN_START_PATH: &str = "/login/oidc";
/// The path that starts reauthentication for a logged-in user. `http::csrf` blocks cross-site requests to this path.
pub const REAUTH_PATH: &str = "/login/oidc/again";
/// The redirect URI that the provider returns to.
pub const SSO_CALLBACK_PATH: &str = quorate_core::auth::oidc::CALLBACK_PATH;

/// The page that shows the result of a reauthentication.
const REAUTH_RESULT_PATH: &str = "/login/again";

#[derive(Default, Deserialize)]
struct StartQuery {
    /// The path to open after login.
    #[serde(default)]
    next: String,
    /// Whether the request was already redirected to the public URL.
    #[serde(default, rename = "moved")]
    redirected: bool,
}

pub fn router(state: &AppState) -> Router {
    Router::new()
        .route(LOGIN_START_PATH, routing::get(start))
        .route(REAUTH_PATH, routing::get(reauthenticate))
        .route(SSO_CALLBACK_PATH, routing::get(callback))
        .with_state(state.clone())
}

async fn start(State(state): State<AppState>, Query(query): Query<StartQuery>, parts: Parts) -> Response {
    let next = safe_redirect_path(&query.next);
    if actor(&parts).is_some() {
        return Redirect::to(next).into_response();
    }
    // The provider returns only to the public URL, so the cookie must be set on that host.
    let host = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let url = &state.peer_policy.public_url;
    if !query.redirected && !url.matches_host_header(host) {
        return Redirect::to(&format!("{url}{LOGIN_START_PATH}?moved=true&next={}", percent_encoded(next)))
            .into_response();
    }
    redirect_to_provider(&state, &parts, None, next).await
}

async fn reauthenticate(State(state): State<AppState>, parts: Parts) -> Response {
    let actor = actor(&parts);
    redirect_to_provider(&state, &parts, actor.as_ref(), REAUTH_RESULT_PATH).await
}

async fn redirect_to_provider(state: &AppState, parts: &Parts, reauth_actor: Option<&Actor>, next: &str) -> Response {
    let Some(session) = SessionHandle::from_parts(parts, state.console.clone()) else {
        return missing_session_response();
    };
    let login = async {
        let login = state.console.auth.start_oidc(reauth_actor, next, &client_address(&parts.extensions)).await?;
        session.store_sso_attempt(&login.attempt).await?;
        Ok::<_, Problem>(login.url)
    };
    match login.await {
        Ok(url) => Redirect::to(&url).into_response(),
        Err(problem) => redirect_with_error(&session, &problem, reauth_actor.is_some(), next).await,
    }
}

async fn callback(State(state): State<AppState>, Query(response): Query<OidcCallback>, parts: Parts) -> Response {
    let Some(session) = SessionHandle::from_parts(&parts, state.console.clone()) else {
        return missing_session_response();
    };
    let attempt = match session.take_sso_attempt(&response.state).await {
        Ok(attempt) => attempt,
        Err(problem) => return redirect_with_error(&session, &problem, false, "").await,
    };
    let next = attempt.as_ref().map(|attempt| attempt.next.clone()).unwrap_or_default();
    let is_reauth = attempt.as_ref().is_some_and(OidcAttempt::is_reauthentication);
    let actor = actor(&parts);
    let completion = async {
        let source = client_address(&parts.extensions);
        let outcome = state.console.auth.finish_oidc(attempt, response, actor.as_ref(), &source).await?;
        Ok::<_, Problem>(match outcome {
            OidcOutcome::Login(login) => {
                let to = path_after_login(login.step(), &next);
                match login {
                    LoginOutcome::Complete(user) => session.start(user).await?,
                    LoginOutcome::Pending(pending) => session.start_pending_login(pending).await?,
                }
                to
            }
            OidcOutcome::Reauthenticated(until) => {
                session.record_reauthentication(until).await?;
                next.clone()
            }
        })
    };
    match completion.await {
        Ok(to) => Redirect::to(&to).into_response(),
        Err(problem) => redirect_with_error(&session, &problem, is_reauth, &next).await,
    }
}

/// Stores the error and redirects to the page that shows it.
async fn redirect_with_error(session: &SessionHandle, problem: &Problem, is_reauth: bool, next: &str) -> Response {
    if let Err(problem) = session.store_sso_error(problem).await {
        return crate::api::problem::ApiProblem(problem).into_response();
    }
    let page = if is_reauth {
        format!("{REAUTH_RESULT_PATH}?refused=1")
    } else {
        format!("/login?refused=1&next={}", percent_encoded(next))
    };
    Redirect::to(&page).into_response()
}

fn actor(parts: &Parts) -> Option<Actor> {
    parts.extensions.get::<SessionActor>().and_then(|actor| actor.0.clone())
}

fn missing_session_response() -> Response {
    StatusCode::INTERNAL_SERVER_ERROR.into_response()
}
