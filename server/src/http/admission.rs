//! Admits a request to its handler: reserves its share of the memory budget, receives its body and counts its lists.
//!
//! This middleware runs after authentication, so that an unauthenticated client cannot hold any of the budget.

use super::budget::{Budget, SMALL_BODY_BYTES, Share, Work};
use super::{download, lists};
use crate::api::caller::Caller;
use crate::api::problem::ApiProblem;
use crate::session::SessionActor;
use axum::body::{Body, BodyDataStream, Bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use futures::stream::{self, Fuse};
use http::request::Parts;
use http::{HeaderName, Method, StatusCode, header};
use quorate_domain::{Problem, ProblemKind};
use std::time::Duration;
use tokio::time::timeout;
use tracing::Instrument;

/// Shorter than the default timeouts of reverse proxies.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// A page shows no progress while it checks a download.
const MAX_HEAD_WAIT: Duration = Duration::from_secs(2);
const RETRY_AFTER_SECONDS: &str = "10";
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
const DISCARD_TIMEOUT: Duration = Duration::from_secs(600);

type Chunks = Fuse<BodyDataStream>;

pub(crate) async fn admit(State(budget): State<Budget>, request: Request, next: Next) -> Response {
    let max_wait = if request.method() == Method::HEAD { MAX_HEAD_WAIT } else { MAX_WAIT };
    admit_within(&budget, max_wait, request, next).await.unwrap_or_else(IntoResponse::into_response)
}

async fn admit_within(
    budget: &Budget,
    max_wait: Duration,
    request: Request,
    next: Next,
) -> Result<Response, ApiProblem> {
    let (parts, body) = request.into_parts();
    let work = Work::of(&parts.method, parts.uri.path());
    let (mut chunks, mut received) = (body.into_data_stream().fuse(), Vec::new());
    let length = header_text(&parts, header::CONTENT_LENGTH).parse().ok();
    receive(&mut chunks, &mut received, work.head_bytes(length, is_authenticated(&parts))).await?;

    let share = match work.share_mib(&received, length) {
        0 => None,
        mib if is_authenticated(&parts) => match budget.reserve(mib, max_wait).await {
            None => return Ok(refuse(chunks, busy_response())),
            share => share,
        },
        _ if !work.is_upload() && received.len() > SMALL_BODY_BYTES => {
            return Ok(refuse(chunks, StatusCode::PAYLOAD_TOO_LARGE.into_response()));
        }
        // The handler refuses the request without reading its body.
        _ => None,
    };

    if work.is_upload() {
        let body = Body::from_stream(stream::iter([Ok(Bytes::from(received))]).chain(chunks));
        return Ok(run_upload(Request::from_parts(parts, body), next, share).await);
    }

    receive(&mut chunks, &mut received, usize::MAX).await?;
    let is_form = parts.uri.path().starts_with("/rpc/")
        && header_text(&parts, header::CONTENT_TYPE).contains("x-www-form-urlencoded");
    lists::check_item_count(&received, is_form)?;

    let response = next.run(Request::from_parts(parts, received.into())).await;
    Ok(match share {
        Some(share) if work == Work::Download && response.status().is_success() => {
            download::relay(response, share, download::READ_TIMEOUT)
        }
        _ => response,
    })
}

fn header_text(parts: &Parts, name: HeaderName) -> &str {
    parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn is_authenticated(parts: &Parts) -> bool {
    parts.extensions.get::<Caller>().is_some()
        || parts.extensions.get::<SessionActor>().is_some_and(|actor| actor.0.is_some())
}

/// Appends chunks until `received` has at least `length` bytes, or the body ends.
async fn receive(chunks: &mut Chunks, received: &mut Vec<u8>, length: usize) -> Result<(), Problem> {
    while received.len() < length {
        match timeout(CHUNK_TIMEOUT, chunks.next()).await {
            Ok(Some(Ok(chunk))) => received.extend_from_slice(&chunk),
            Ok(None) => break,
            _ => return Err(Problem::new(ProblemKind::Invalid, "The request body is too large or incomplete")),
        }
    }
    Ok(())
}

/// Uses a task, because a disconnect drops the request but does not stop the thread that parses the file.
async fn run_upload(request: Request, next: Next, share: Option<Share>) -> Response {
    let upload = async move {
        let _share = share;
        next.run(request).await
    };
    tokio::spawn(upload.in_current_span()).await.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

/// Discards the rest of the body in the background, because a browser reads the response only after it has finished
/// sending.
fn refuse(mut chunks: Chunks, response: Response) -> Response {
    let discard = async move { while let Ok(Some(Ok(_))) = timeout(CHUNK_TIMEOUT, chunks.next()).await {} };
    tokio::spawn(timeout(DISCARD_TIMEOUT, discard));
    response
}

fn busy_response() -> Response {
    let problem = Problem::new(ProblemKind::Throttled, "The console is busy with other uploads and downloads")
        .with_detail("Nothing was changed. Try again when they have finished.");
    ([(header::RETRY_AFTER, RETRY_AFTER_SECONDS)], ApiProblem(problem)).into_response()
}
