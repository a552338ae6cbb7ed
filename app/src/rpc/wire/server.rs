//! Passes a call to the server's [`Backend`].

use crate::rpc::{Backend, Work};
use leptos::context::use_context;
use quorate_domain::{Problem, ProblemKind};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::pin::Pin;
use std::sync::Arc;

type Reply<'a, T> = Pin<Box<dyn Future<Output = Result<T, Problem>> + Send + 'a>>;

pub enum RequestBody<'a> {
    Json(&'a [u8]),
    Form(&'a [u8]),
}

impl RequestBody<'_> {
    pub(in crate::rpc) fn decode<T: DeserializeOwned>(self) -> Option<T> {
        match self {
            Self::Json(bytes) => serde_json::from_slice(bytes).ok(),
            Self::Form(bytes) => serde_qs::Config::new().use_form_encoding(true).deserialize_bytes(bytes).ok(),
        }
    }
}

/// The HTTP side of one call.
pub struct Endpoint {
    pub path: &'static str,
    pub role: &'static str,
    pub work: Work,
    /// Names and types.
    pub arguments: &'static [(&'static str, &'static str)],
    /// Returns `None` for invalid arguments.
    pub(in crate::rpc) start: for<'a> fn(&'a dyn Backend, RequestBody<'_>) -> Option<Reply<'a, String>>,
}

impl Endpoint {
    /// Runs the call and returns its output as JSON.
    pub async fn call(&self, backend: &dyn Backend, body: RequestBody<'_>) -> Result<String, Problem> {
        (self.start)(backend, body).ok_or_else(|| Problem::new(ProblemKind::Invalid, "Invalid request"))?.await
    }
}

pub(in crate::rpc) fn encode<'a, T: Serialize + 'a>(reply: Reply<'a, T>) -> Reply<'a, String> {
    Box::pin(async { serde_json::to_string(&reply.await?).map_err(|_| internal_error("cannot encode the response")) })
}

/// The backend of the page that is being rendered.
pub(in crate::rpc) fn backend() -> Result<Arc<dyn Backend>, Problem> {
    use_context().ok_or_else(|| internal_error("missing request context"))
}

fn internal_error(reason: &str) -> Problem {
    Problem::new(ProblemKind::Internal, format!("Internal error: {reason}"))
}
