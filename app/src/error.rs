//! The error type of all server functions, a wrapper around `Problem`.
//!
//! The error message is meant for users. The underlying cause is logged where it occurs and is not included.

use leptos::server_fn::codec::JsonEncoding;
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

/// Gives a page that fails to load the HTTP status of its problem.
#[cfg(feature = "ssr")]
fn set_response_status(kind: ProblemKind) {
    let response = leptos::prelude::use_context::<leptos_axum::ResponseOptions>();
    if let (Some(response), Ok(status)) = (response, http::StatusCode::from_u16(kind.status())) {
        response.set_status(status);
    }
}

#[cfg(not(feature = "ssr"))]
fn set_response_status(_kind: ProblemKind) {}

impl FromServerFnError for AppError {
    type Encoder = JsonEncoding;

    fn from_server_fn_error(error: ServerFnErrorErr) -> Self {
        use ServerFnErrorErr as E;
        let problem = match error {
            E::Request(_) | E::Response(_) => Problem::new(ProblemKind::Unavailable, "Cannot reach the console")
                .with_detail("Check your network connection and that the console is running, then retry."),
            E::Deserialization(_) => Problem::new(ProblemKind::Internal, "Unexpected response from the console")
                .with_detail("Reload the page. It may be out of date."),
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
