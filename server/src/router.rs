//! The router and the order of its middleware.
//!
//! Cookies apply only to the browser routes (pages, `/rpc`, `/events`), and tokens only to `/api`. Every request passes
//! the `Host` check first, and every response passes `http::headers`.

use crate::http::{admission, csrf, headers, peer};
use crate::state::AppState;
use crate::{api, assets, events, health, manual, pages, session, sign_on, transfers};
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Router, routing};
use http::{Method, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_app::rpc::Work;
use quorate_domain::{Problem, ProblemKind};

/// The server functions that need no session.
const PUBLIC_RPC: [&str; 6] = [
    "/rpc/login",
    "/rpc/login_options",
    "/rpc/redeem_setup",
    "/rpc/invited_account",
    "/rpc/redeem_invite",
    "/rpc/current_session",
];
/// The server functions that are available while a login waits for its second factor.
const PENDING_LOGIN_RPC: [&str; 3] = ["/rpc/finish_login", "/rpc/begin_enrolment", "/rpc/finish_enrolment"];

/// The page that asks for a second-factor code.
const SECOND_FACTOR_PAGE: &str = "/login/code";
/// The second-factor enrolment page.
const ENROL_PAGE: &str = "/login/enrol";

/// Builds the router with all routes and middleware.
pub fn build(state: &AppState) -> Router {
    let https = state.peer_policy.public_url.is_https();
    let browser_routes = pages::router(state)
        .merge(sign_on::router(state))
        .merge(manual::router())
        .layer(admission::layer(&state.budget, Work::Ordinary))
        .merge(crate::rpc::router(state))
        .merge(transfers::router(state))
        .merge(Router::new().route("/events", routing::get(events::browser_tab_stream)).with_state(state.clone()))
        .layer(middleware::from_fn_with_state(state.clone(), require_login))
        .layer(middleware::from_fn_with_state(state.clone(), session::load))
        .layer(session::layer(state.console.clone(), &state.peer_policy.public_url))
        .layer(middleware::from_fn_with_state(state.peer_policy.public_url.clone(), session::jar::apply_cookies))
        .layer(middleware::from_fn(csrf::check))
        .layer(middleware::from_fn(serve_static_files));
    let cookieless_routes = Router::new()
        .route("/healthz", routing::get(health::healthz))
        .route("/readyz", routing::get(health::readyz))
        .route("/metrics", routing::get(health::metrics))
        .merge(api::router(state))
        .with_state(state.clone());
    Router::new()
        .merge(cookieless_routes)
        .route("/api/{*rest}", routing::any(api_not_found))
        .fallback_service(browser_routes)
        .layer(middleware::from_fn(convert_api_rejections))
        .layer(middleware::from_fn_with_state(state.peer_policy.clone(), peer::check))
        .layer(middleware::from_fn_with_state(https, headers::add))
        .layer(middleware::from_fn(crate::metrics::count_request))
        .layer(middleware::from_fn(log_request))
}

async fn convert_api_rejections(request: Request, next: Next) -> Response {
    if request.uri().path().starts_with("/api/") {
        api::problem::convert_rejections(request, next).await
    } else {
        next.run(request).await
    }
}

async fn api_not_found() -> api::problem::ApiProblem {
    Problem::new(ProblemKind::NotFound, "API route not found; see /api/v1/openapi.json").into()
}

async fn serve_static_files(request: Request, next: Next) -> Response {
    match assets::serve(request.method(), request.uri().path(), request.headers()) {
        Some(response) => response,
        None => next.run(request).await,
    }
}

/// Redirects unauthenticated page requests to login or setup, and rejects unauthenticated calls of server functions.
async fn require_login(State(state): State<AppState>, request: Request, next: Next) -> Response {
    let logged_in = request.extensions().get::<session::SessionActor>().is_some_and(|actor| actor.0.is_some());
    let pending = request.extensions().get::<session::SessionPendingLogin>().and_then(|pending| pending.0.as_ref());
    let pending_page = pending.map(|pending| if pending.enrol { ENROL_PAGE } else { SECOND_FACTOR_PAGE });
    let path = request.uri().path();
    if path.starts_with("/rpc/") {
        if logged_in || PUBLIC_RPC.contains(&path) || (pending_page.is_some() && PENDING_LOGIN_RPC.contains(&path)) {
            return next.run(request).await;
        }
        // Pages expect a plain `Problem`, not its RFC 9457 form.
        return (StatusCode::UNAUTHORIZED, axum::Json(session::not_logged_in())).into_response();
    }
    if path == "/events" || !matches!(*request.method(), Method::GET | Method::HEAD) {
        return next.run(request).await;
    }
    match login_redirect(&state, logged_in, pending_page, request.uri()).await {
        Some(to) => Redirect::to(&to).into_response(),
        None => next.run(request).await,
    }
}

/// Returns the login or setup redirect for `uri`, if any. `pending_page` is the second-factor page that a pending login
/// must visit next.
async fn login_redirect(
    state: &AppState,
    logged_in: bool,
    pending_page: Option<&str>,
    uri: &http::Uri,
) -> Option<String> {
    let path = uri.path();
    if !state.is_set_up().await {
        return (path != "/setup").then(|| "/setup".to_owned());
    }
    match path {
        "/setup" => Some(if logged_in { "/" } else { "/login" }.to_owned()),
        "/login" => logged_in.then(|| "/".to_owned()),
        SECOND_FACTOR_PAGE | ENROL_PAGE => {
            (pending_page != Some(path)).then(|| if logged_in { "/" } else { "/login" }.to_owned())
        }
        "/invite" | sign_on::LOGIN_START_PATH | sign_on::SSO_CALLBACK_PATH => None,
        _ if logged_in => None,
        "/" => Some("/login".to_owned()),
        _ => Some(format!("/login?next={}", percent_encoded(uri.path_and_query().map_or(path, |pq| pq.as_str())))),
    }
}

pub(crate) fn percent_encoded(text: &str) -> String {
    const CHARS_TO_ENCODE: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, CHARS_TO_ENCODE).to_string()
}

/// Logs each request. The query is omitted because it can contain user input.
async fn log_request(request: Request, next: Next) -> Response {
    let span = tracing::info_span!("request", method = %request.method(), path = request.uri().path());
    let started = tokio::time::Instant::now();
    let response = tracing::Instrument::instrument(next.run(request), span.clone()).await;
    let millis = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    tracing::debug!(parent: &span, status = response.status().as_u16(), millis, "request completed");
    response
}
