//! HTTP requests to the provider: no redirects, limited size and time, and the system's trusted certificates.

use super::provider::OidcError;
use crate::error::root_cause;
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::Client;
use reqwest::redirect::Policy;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The size limit for a response. The largest expected response, a key set, is a few KiB.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

pub(super) struct ProviderHttpClient(Client);

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct RequestError(String);

impl ProviderHttpClient {
    /// Creates a client that stores no cookies and follows no redirects.
    pub(super) fn new() -> Result<Self, OidcError> {
        // reqwest has no built-in crypto provider. An error means that one is already installed.
        let _ = quorate_pki::provider().install_default();
        let builder = Client::builder().redirect(Policy::none()).timeout(TIMEOUT).user_agent("quorate");
        Ok(Self(builder.build().map_err(|error| OidcError::unreachable(&error.to_string()))?))
    }

    async fn execute(&self, request: HttpRequest) -> Result<HttpResponse, RequestError> {
        let request: reqwest::Request =
            request.try_into().map_err(|_| RequestError("invalid endpoint URL".to_owned()))?;
        let mut incoming = self.0.execute(request).await.map_err(|error| RequestError(error_message(&error)))?;
        let mut body = Vec::new();
        while let Some(chunk) = incoming.chunk().await.map_err(|error| RequestError(error_message(&error)))? {
            if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(RequestError("the response is too large".to_owned()));
            }
            body.extend_from_slice(&chunk);
        }
        let mut response = HttpResponse::new(body);
        *response.status_mut() = incoming.status();
        *response.headers_mut() = incoming.headers().clone();
        Ok(response)
    }
}

impl<'c> AsyncHttpClient<'c> for ProviderHttpClient {
    type Error = RequestError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, RequestError>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.execute(request))
    }
}

fn error_message(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("timed out after {} s", TIMEOUT.as_secs());
    }
    let cause = root_cause(error);
    if error.is_connect() { format!("connecting failed: {cause}") } else { cause.to_string() }
}
