//! Implements the calls that `quorate_app::rpc` declares, and serves them under `/rpc`.
//!
//! Each call authorizes the caller, calls a service method and returns its result. It has no logic of its own.

mod access;
mod account;
mod approvals;
mod audit;
mod bulk_hosts;
mod checklist;
mod clusters;
mod console;
mod context;
mod continuous_backup;
mod findings;
mod fleet;
mod hosts;
mod keys;
mod maintenance;
mod notifications;
mod oidc;
mod opened_snapshots;
mod operations;
mod overview;
mod planning;
mod readiness;
mod releases;
mod security;
mod serving;
mod snapshots;
mod space;
mod tokens;
mod users;
mod vaults;

pub(crate) use context::RequestContext;

use crate::http::admission;
use crate::state::AppState;
use axum::body::Bytes;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router, routing};
use http::request::Parts;
use http::{HeaderName, StatusCode, header};
use leptos::server_fn::error::ServerFnUrlError;
use quorate_app::error::AppError;
use quorate_app::rpc::{Endpoint, RequestBody, endpoints};
use quorate_domain::Problem;

pub(crate) fn router(state: &AppState) -> Router {
    let mut router = Router::new();
    for endpoint in endpoints() {
        let route = routing::post(move |state, parts, body| serve(endpoint, state, parts, body));
        router = router.route(endpoint.path, route.layer(admission::layer(&state.budget, endpoint.work)));
    }
    router.with_state(state.clone())
}

async fn serve(endpoint: &'static Endpoint, State(state): State<AppState>, parts: Parts, body: Bytes) -> Response {
    let Some(context) = RequestContext::new(&state, &parts) else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };

    let is_form = header_text(&parts, header::CONTENT_TYPE).contains("x-www-form-urlencoded");
    let body = if is_form { RequestBody::Form(&body) } else { RequestBody::Json(&body) };
    let result = endpoint.call(&context, body).await;

    let problem = result.as_ref().err().cloned();
    let mut response = match result {
        Ok(json) => ([(header::CONTENT_TYPE, "application/json")], json).into_response(),
        Err(problem) => {
            let status = StatusCode::from_u16(problem.kind.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            (status, Json(problem)).into_response()
        }
    };

    // A browser without wasm would show the JSON, so it is sent to a page.
    if header_text(&parts, header::ACCEPT).contains("text/html") {
        let form_page = || form_page(header_text(&parts, header::REFERER), endpoint.path, problem);
        let location = context.next_page.into_inner().unwrap_or_else(form_page);
        response = (StatusCode::FOUND, [(header::LOCATION, location)], response).into_response();
    }
    response
}

fn header_text(parts: &Parts, name: HeaderName) -> &str {
    parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// The URL of the page that posted a form. A problem goes into the query, where the page reads it.
fn form_page(referer: &str, path: &str, problem: Option<Problem>) -> String {
    let mut page = if referer.is_empty() { "/" } else { referer }.to_owned();
    ServerFnUrlError::<AppError>::strip_error_info(&mut page);

    let with_problem = problem.and_then(|problem| ServerFnUrlError::new(path, AppError(problem)).to_url(&page).ok());
    with_problem.map_or(page, String::from)
}
