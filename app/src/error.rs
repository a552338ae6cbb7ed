//! The error type of all server functions, a wrapper around `Problem`.
//!
//! The error message is meant for users. The underlying cause is logged where it occurs and is not included.

use crate::json;
use leptos::server_fn::error::{FromServerFnError, ServerFnErrorErr};
use quorate_domain::{Problem, ProblemKind};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The error response of a server function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AppError(pub Problem);

impl fmt::Display for AppError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for AppError {}

impl From<Problem> for AppError {
    fn from(problem: Problem) -> Self {
        set_response_status(problem.kind);
        Self(problem)
    }
}

#[cfg(feature = "ssr")]
impl From<quorate_core::error::CoreError> for AppError {
    fn from(error: quorate_core::error::CoreError) -> Self {
        Problem::from(error).into()
    }
}

/// Sets the HTTP status from the problem instead of a generic 500, also for pages that fail to load. A form posted
/// without wasm is exempt, because it is redirected to its page with the problem in the URL.
#[cfg(feature = "ssr")]
fn set_response_status(kind: ProblemKind) {
    let response = leptos::prelude::use_context::<leptos_axum::ResponseOptions>();
    if crate::session::is_native_form_post() {
        return;
    }
    if let (Some(response), Ok(status)) = (response, http::StatusCode::from_u16(kind.status())) {
        response.set_status(status);
    }
}

#[cfg(not(feature = "ssr"))]
fn set_response_status(_kind: ProblemKind) {}

impl FromServerFnError for AppError {
    type Encoder = json::CompactJsonEncoding;

    fn from_server_fn_error(error: ServerFnErrorErr) -> Self {
        use ServerFnErrorErr as E;
        let problem = match error {
            E::Request(_) | E::Response(_) => Problem::new(ProblemKind::Unavailable, "Cannot reach the console")
                .with_detail("Check your network connection and that the console is running, then retry."),
            E::Deserialization(_) => Problem::new(ProblemKind::Internal, "Unexpected response from the console")
                .with_detail("Reload the page. It may be out of date."),
            E::Args(_) | E::MissingArg(_) => Problem::new(ProblemKind::Invalid, "Invalid request"),
            _ => Problem::new(ProblemKind::Internal, "Internal error").with_detail("See the console log for details."),
        };
        problem.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn app_error_round_trips_and_an_invalid_body_suggests_a_reload() {
        let error = AppError(Problem::field("name", "Give it a name"));
        assert_eq!(AppError::de(error.ser()), error);
        assert!(AppError::de(b"<html>".to_vec().into()).0.detail.contains("Reload"));
    }
}
