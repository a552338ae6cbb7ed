//! HTTP requests to the provider: no redirects, limited size and time, and the system's trusted certificates.

use super::provider::Refusal;
use crate::error::innermost;
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::{Client, redirect::Policy};
use std::{future::Future, pin::Pin, time::Duration};

/// How long a provider may take for an answer.
const PATIENCE: Duration = Duration::from_secs(10);
/// The longest answer: sets of keys are some KiB.
const ANSWER_MAX: usize = 1 << 20;

/// A client.
pub(super) struct Http(Client);

/// Why there was no answer, in words.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoAnswer(String);

impl Http {
    /// One without cookies and redirects.
    pub(super) fn new() -> Result<Self, Refusal> {
        // reqwest comes without a provider of its own; whoever installed one before installed this one.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let builder = Client::builder().redirect(Policy::none()).timeout(PATIENCE).user_agent("quorate");
        Ok(Self(builder.build().map_err(|error| Refusal::unreachable(&error.to_string()))?))
    }

    async fn answer(&self, request: HttpRequest) -> Result<HttpResponse, NoAnswer> {
        let request: reqwest::Request = request.try_into().map_err(|_| NoAnswer("invalid endpoint URL".to_owned()))?;
        let mut answer = self.0.execute(request).await.map_err(|error| NoAnswer(words(&error)))?;
        let mut body = Vec::new();
        while let Some(part) = answer.chunk().await.map_err(|error| NoAnswer(words(&error)))? {
            if body.len() + part.len() > ANSWER_MAX {
                return Err(NoAnswer("the response is too large".to_owned()));
            }
            body.extend_from_slice(&part);
        }
        let mut response = HttpResponse::new(body);
        *response.status_mut() = answer.status();
        *response.headers_mut() = answer.headers().clone();
        Ok(response)
    }
}

impl<'c> AsyncHttpClient<'c> for Http {
    type Error = NoAnswer;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, NoAnswer>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.answer(request))
    }
}

fn words(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("timed out after {} s", PATIENCE.as_secs());
    }
    let cause = innermost(error);
    if error.is_connect() { format!("connecting failed: {cause}") } else { cause.to_string() }
}
