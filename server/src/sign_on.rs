//! `/login/oidc`: to the provider of single sign-on and back. Invariant: these are page loads of a browser; the only thing that
//! the way back believes is the attempt that this browser keeps, signed, which it takes back first; whoever comes in gets a session;
//! whoever does not leaves none, and reads why on the page of the login. What is asked of the provider is `core::oidc`'s.

use crate::{
    http::peer::source_in,
    router::percent_encoded,
    session::{Port, SessionActor},
    state::AppState,
};
use axum::{
    Router,
    extract::{Query, State},
    response::{IntoResponse, Redirect, Response},
    routing,
};
use http::{StatusCode, header, request::Parts};
use quorate_app::{after_login, safe_next};
use quorate_core::{Actor, Arrived, Entered, OidcAnswer, OidcAttempt};
use quorate_domain::Problem;
use serde::Deserialize;

/// Where a login through the provider begins.
pub const START: &str = "/login/oidc";
/// Where somebody who is logged in begins to prove it anew. Other sites cannot send there (`http::csrf`).
pub const AGAIN: &str = "/login/oidc/again";
/// Where the provider sends people back to.
pub const CALLBACK: &str = quorate_core::auth::oidc::CALLBACK;

/// The page that says that somebody was proved anew, or why not.
const PROVED: &str = "/login/again";

#[derive(Default, Deserialize)]
struct Asked {
    /// Where it goes on to.
    #[serde(default)]
    next: String,
    /// It was begun under another name of the console already.
    #[serde(default)]
    moved: bool,
}

/// The three routes.
pub fn router(state: &AppState) -> Router {
    Router::new()
        .route(START, routing::get(start))
        .route(AGAIN, routing::get(again))
        .route(CALLBACK, routing::get(callback))
        .with_state(state.clone())
}

async fn start(State(state): State<AppState>, Query(asked): Query<Asked>, parts: Parts) -> Response {
    let next = safe_next(&asked.next);
    if actor(&parts).is_some() {
        return Redirect::to(next).into_response();
    }
    // The provider sends back to the one URL that it knows, and only there is the cookie.
    let host = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let url = &state.site.public_url;
    if !asked.moved && !url.is_host(host) {
        return Redirect::to(&format!("{url}{START}?moved=true&next={}", percent_encoded(next))).into_response();
    }
    begin(&state, &parts, None, next).await
}

async fn again(State(state): State<AppState>, parts: Parts) -> Response {
    let actor = actor(&parts);
    begin(&state, &parts, actor.as_ref(), PROVED).await
}

async fn begin(state: &AppState, parts: &Parts, again: Option<&Actor>, next: &str) -> Response {
    let Some(port) = Port::of(parts, state.console.clone()) else { return no_session() };
    let begun = async {
        let begun = state.console.auth.begin_oidc(again, next, &source_in(&parts.extensions)).await?;
        port.begin_attempt(&begun.attempt).await?;
        Ok::<_, Problem>(begun.url)
    };
    match begun.await {
        Ok(url) => Redirect::to(&url).into_response(),
        Err(problem) => refused(&port, &problem, again.is_some(), next).await,
    }
}

async fn callback(State(state): State<AppState>, Query(answer): Query<OidcAnswer>, parts: Parts) -> Response {
    let Some(port) = Port::of(&parts, state.console.clone()) else { return no_session() };
    let attempt = match port.take_attempt(&answer.state).await {
        Ok(attempt) => attempt,
        Err(problem) => return refused(&port, &problem, false, "").await,
    };
    let next = attempt.as_ref().map(|attempt| attempt.next.clone()).unwrap_or_default();
    let again = attempt.as_ref().is_some_and(OidcAttempt::is_again);
    let actor = actor(&parts);
    let ended = async {
        let arrived =
            state.console.auth.finish_oidc(attempt, answer, actor.as_ref(), &source_in(&parts.extensions)).await?;
        Ok::<_, Problem>(match arrived {
            Arrived::Entered(entered) => {
                let to = after_login(entered.step(), &next);
                match entered {
                    Entered::In(who) => port.begin(who).await?,
                    Entered::Halfway(halfway) => port.begin_halfway(halfway).await?,
                }
                to
            }
            Arrived::Again(until) => {
                port.note_reauthenticated(until).await?;
                next.clone()
            }
        })
    };
    match ended.await {
        Ok(to) => Redirect::to(&to).into_response(),
        Err(problem) => refused(&port, &problem, again, &next).await,
    }
}

/// To the page that says why not.
async fn refused(port: &Port, problem: &Problem, again: bool, next: &str) -> Response {
    if let Err(problem) = port.refuse(problem).await {
        return crate::api::problem::ApiProblem(problem).into_response();
    }
    let page =
        if again { format!("{PROVED}?refused=1") } else { format!("/login?refused=1&next={}", percent_encoded(next)) };
    Redirect::to(&page).into_response()
}

fn actor(parts: &Parts) -> Option<Actor> {
    parts.extensions.get::<SessionActor>().and_then(|actor| actor.0.clone())
}

fn no_session() -> Response {
    StatusCode::INTERNAL_SERVER_ERROR.into_response()
}
