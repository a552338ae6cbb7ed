//! Authentication and input extractors for the API.
//!
//! Only a bearer token authenticates a request; cookies are ignored. Invalid input gets a problem response, never plain
//! text.

use crate::api::problem::ApiProblem;
use crate::http::peer::client_address;
use crate::state::AppState;
use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};
use quorate_core::Console;
use quorate_core::actor::{Actor, AuthMethod};
use quorate_core::permit::{ActionMarker, Permit};
use quorate_domain::auth::private::{KEY_RULES_NOTICE, NOTICE_HEADER};
use quorate_domain::{ClusterId, Problem, ProblemKind, Scope};
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::str::FromStr;

/// The actor that the request's token belongs to.
#[derive(Clone, Debug)]
pub struct Caller(pub Actor);

impl Caller {
    /// Returns the console-wide permit for `A`.
    pub async fn permit<A: ActionMarker>(&self, console: &Console) -> Result<Permit<A>, ApiProblem> {
        Ok(console.auth.permit(&self.0, Scope::Global).await?)
    }
}

impl Caller {
    /// Returns the ID of the caller's token. Token names are not unique, so per-token state such as idempotency keys
    /// uses this ID.
    pub fn token_id(&self) -> String {
        match &self.0.auth_method {
            AuthMethod::Token { id, .. } => id.to_string(),
            _ => self.0.label(),
        }
    }
}

/// Middleware that rejects requests without a valid token.
pub async fn require_token(State(state): State<AppState>, mut request: Request, next: Next) -> Response {
    let source = client_address(request.extensions());
    let headers = request.headers().clone();
    match authenticate_bearer(&state, &headers, &source).await {
        Ok(actor) => {
            let has_key_rules =
                cluster_in_path(request.uri().path()).is_some_and(|id| actor.rights.has_key_rules_in(&id));
            request.extensions_mut().insert(Caller(actor));
            let mut response = next.run(request).await;
            if has_key_rules && response.status().is_success() {
                response.headers_mut().entry(NOTICE_HEADER).or_insert(HeaderValue::from_static(KEY_RULES_NOTICE));
            }
            response
        }
        Err(problem) => problem.into_response(),
    }
}

fn cluster_in_path(path: &str) -> Option<ClusterId> {
    path.strip_prefix("/api/v1/clusters/")?.split('/').next()?.parse().ok()
}

/// The header that says what a response lacks, unless `notice` is empty.
pub fn notice_header(notice: String) -> Option<[(&'static str, String); 1]> {
    (!notice.is_empty()).then_some([(NOTICE_HEADER, notice)])
}

/// Resolves `Authorization: Bearer …` to an actor.
pub async fn authenticate_bearer(state: &AppState, headers: &HeaderMap, source: &str) -> Result<Actor, ApiProblem> {
    let unauthenticated = |title: &str| ApiProblem(Problem::new(ProblemKind::Unauthenticated, title));
    let value = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let (scheme, token) = value
        .and_then(|value| value.split_once(' '))
        .ok_or_else(|| unauthenticated("Send a token as `Authorization: Bearer quorate_…`"))?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(unauthenticated("Send a token as `Authorization: Bearer quorate_…`"));
    }
    Ok(state.console.auth.actor_for_token(token.trim(), source).await??)
}

impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = ApiProblem;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, ApiProblem> {
        let missing = || Problem::new(ProblemKind::Internal, "Authentication is not configured for this route").into();
        parts.extensions.get::<Self>().cloned().ok_or_else(missing)
    }
}

/// A JSON body.
pub struct Body<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = ApiProblem;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiProblem> {
        let result = Json::<T>::from_request(request, state).await;
        result.map(|Json(value)| Self(value)).map_err(|rejection| invalid_body(&rejection))
    }
}

/// A JSON body that can be empty or null, in which case it has the default value.
pub struct OptionalBody<T>(pub T);

impl<T: DeserializeOwned + Default, S: Send + Sync> FromRequest<S> for OptionalBody<T> {
    type Rejection = ApiProblem;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiProblem> {
        let bytes = Bytes::from_request(request, state).await.map_err(|rejection| invalid_body(&rejection.into()))?;
        if bytes.trim_ascii().is_empty() {
            return Ok(Self(T::default()));
        }
        let Json(value) = Json::<Option<T>>::from_bytes(&bytes).map_err(|rejection| invalid_body(&rejection))?;
        Ok(Self(value.unwrap_or_default()))
    }
}

fn invalid_body(rejection: &JsonRejection) -> ApiProblem {
    let title = match rejection {
        JsonRejection::MissingJsonContentType(_) => "Send JSON with Content-Type: application/json",
        JsonRejection::BytesRejection(_) => "The request body is too large or incomplete",
        _ => "Invalid JSON request body",
    };
    // Report only the field. serde's message quotes the value that failed to parse, which could be a secret in the
    // wrong field.
    let detail = match rejection {
        JsonRejection::JsonDataError(error) => describe_invalid_field(&error.body_text()),
        _ => String::new(),
    };
    Problem::new(ProblemKind::Invalid, title).with_detail(detail).into()
}

/// Reduces a serde error such as `hosts[0].target: invalid type: …` to a message that names the field but no value.
fn describe_invalid_field(text: &str) -> String {
    let inner = text.rsplit_once("target type: ").map_or(text, |(_, inner)| inner);
    if let Some(start) = inner.find("missing field") {
        return inner[start..].split(" at line").next().unwrap_or_default().to_owned();
    }
    match inner.split_once(": ") {
        Some((path, _)) if !path.is_empty() && !path.contains(' ') => format!("Check the field `{path}`."),
        _ => "See the OpenAPI document for the request schema.".to_owned(),
    }
}

/// Query parameters.
pub struct Params<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Params<T> {
    type Rejection = ApiProblem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiProblem> {
        let result = Query::<T>::from_request_parts(parts, state).await;
        result
            .map(|Query(value)| Self(value))
            .map_err(|_| Problem::new(ProblemKind::Invalid, "Invalid query parameter").into())
    }
}

/// The ID in the path. A malformed ID is reported as not found.
pub struct Id<T>(pub T);

impl<T: FromStr, S: Send + Sync> FromRequestParts<S> for Id<T> {
    type Rejection = ApiProblem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiProblem> {
        let text = Path::<String>::from_request_parts(parts, state).await;
        let missing = |text: &dyn Display| Problem::new(ProblemKind::NotFound, format!("{text} not found"));
        let Path(text) = text.map_err(|_| missing(&"Object"))?;
        text.parse().map(Self).map_err(|_| missing(&text.chars().take(60).collect::<String>()).into())
    }
}

/// Two IDs in the path, parsed like [`Id`].
pub struct Ids<A, B>(pub A, pub B);

impl<A: FromStr, B: FromStr, S: Send + Sync> FromRequestParts<S> for Ids<A, B> {
    type Rejection = ApiProblem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiProblem> {
        let missing = || Problem::new(ProblemKind::NotFound, "Object not found");
        let Path((first, second)) =
            Path::<(String, String)>::from_request_parts(parts, state).await.map_err(|_| missing())?;
        match (first.parse(), second.parse()) {
            (Ok(first), Ok(second)) => Ok(Self(first, second)),
            _ => Err(missing().into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_request_body_error_names_the_field_but_never_its_value() {
        let text = "Failed to deserialize the JSON body into the target type: role: unknown variant `hunter2-secret`";
        assert_eq!(describe_invalid_field(text), "Check the field `role`.");
        let text = "Failed to deserialize the JSON body into the target type: missing field `name` at line 1 column 2";
        assert_eq!(describe_invalid_field(text), "missing field `name`");
        assert!(!describe_invalid_field("something else `hunter2-secret`").contains("hunter2"));
    }
}
