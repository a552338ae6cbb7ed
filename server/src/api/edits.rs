//! Gives the route of each editable object an `ETag`, preconditions and partial updates. Its handler receives a
//! complete request, and runs while the object is locked.

use crate::api::caller::{Body, Caller};
use crate::api::problem::{ApiProblem, precondition_failed_response};
use crate::edits::Object;
use crate::state::AppState;
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{FromRequest, MatchedPath, RawPathParams, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{HeaderMap, HeaderName, Method, header};
use quorate_domain::edits::EditVersion;
use quorate_domain::{Problem, ProblemKind};
use serde_json::Value;

/// The editable fields of the object that a GET request asks for.
#[derive(Clone)]
pub(super) struct Fields(Value);

pub(super) async fn guard(
    State(state): State<AppState>,
    Caller(actor): Caller,
    route: MatchedPath,
    parameters: Result<RawPathParams, RawPathParamsRejection>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiProblem> {
    let object = parameters.ok().and_then(|all| Object::at(route.as_str(), all.iter().map(|(_, value)| value)));
    let Some(object) = object else {
        let is_conditional =
            [header::IF_MATCH, header::IF_NONE_MATCH].iter().any(|h| request.headers().contains_key(h));
        if is_conditional && !request.method().is_safe() {
            return Ok(precondition_failed_response("This route has no ETag, so it accepts no precondition"));
        }
        return Ok(next.run(request).await);
    };

    if request.method().is_safe() {
        // Read before the handler: after a concurrent change, an older ETag only causes a conflict.
        let (fields, version) = object.read(&state.console, &actor).await?;
        let etag = format!("\"{version}\"");
        request.extensions_mut().insert(Fields(fields));
        let response = next.run(request).await;
        return Ok((response.status().is_success().then_some([(header::ETAG, etag)]), response).into_response());
    }

    // Receive the body first, so that a slow client does not hold the lock.
    let (mut parts, body) = request.into_parts();
    let mut patch = None;
    if parts.method != Method::DELETE {
        let Body(value) = Body::<Value>::from_request(Request::from_parts(parts.clone(), body), &()).await?;
        patch = Some(value);
    }

    let (_lock, fields, version) = state.edits.begin(&state.console, &actor, &object).await?;
    if let Some(state) = failed_precondition(&parts.headers, version) {
        return Ok(precondition_failed_response(&format!("This {} {state}", object.noun())));
    }
    let body = patch.map(|patch| object.complete(patch, fields).to_string());
    parts.headers.remove(header::CONTENT_LENGTH);
    Ok(next.run(Request::from_parts(parts, body.unwrap_or_default().into())).await)
}

/// The GET handler of objects that have no other.
pub(super) async fn get_fields(fields: Option<Extension<Fields>>) -> Result<Json<Value>, ApiProblem> {
    match fields {
        Some(Extension(Fields(fields))) if !fields.is_null() => Ok(Json(fields)),
        _ => Err(Problem::new(ProblemKind::NotFound, "Object not found").into()),
    }
}

/// Describes the state of the object if it fails `If-Match` or `If-None-Match`.
fn failed_precondition(headers: &HeaderMap, version: EditVersion) -> Option<&'static str> {
    let (exists, version) = (version != EditVersion::absent(), version.to_string());
    // A proxy that compresses a response marks its ETag as weak.
    let is_current = |tag: &str| (tag == "*" && exists) || tag.trim_start_matches("W/").trim_matches('"') == version;
    let matches = |name: HeaderName| {
        let mut tags = headers.get_all(name).iter().flat_map(|value| value.to_str().unwrap_or_default().split(','));
        tags.any(|tag| is_current(tag.trim()))
    };

    if headers.contains_key(header::IF_MATCH) && !matches(header::IF_MATCH) {
        return Some(if exists { "was changed after it was read" } else { "does not exist" });
    }
    matches(header::IF_NONE_MATCH).then_some("exists")
}
