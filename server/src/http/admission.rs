//! Admits a request to its handler: applies the route's limits, reserves the request's share of the memory budget,
//! receives its body and counts its lists.
//!
//! This middleware runs after authentication, so that an unauthenticated client cannot hold any of the budget.

use super::budget::{Budget, Share};
use super::limits::{self, Limits, SMALL_BODY_BYTES};
use super::{download, lists};
use crate::api::caller::Caller;
use crate::api::problem::ApiProblem;
use crate::session::SessionActor;
use axum::body::{Body, BodyDataStream, Bytes};
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::middleware::{self, FromFnLayer, Next};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{self, Fuse};
use http::request::Parts;
use http::{HeaderName, Method, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use quorate_app::rpc::Work;
use quorate_core::{Actor, Console, act};
use quorate_domain::{ApprovalId, Problem, ProblemKind};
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
/// The largest body over its limit that is still read to its end, because a client reads the response only after it has
/// finished sending.
const MAX_DRAIN_BYTES: u64 = 32 << 20;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

type Chunks = Fuse<BodyDataStream>;
type Admit = fn(State<(Budget, Work)>, Request, Next) -> BoxFuture<'static, Response>;
type Admission = FromFnLayer<Admit, (Budget, Work), (State<(Budget, Work)>, Request)>;

/// The middleware for routes that do `work`. A route has exactly one.
pub(crate) fn layer(budget: &Budget, work: Work) -> Admission {
    let admit: Admit = |State((budget, work)), request, next| Box::pin(admit_in_time(budget, work, request, next));
    middleware::from_fn_with_state((budget.clone(), work), admit)
}

async fn admit_in_time(budget: Budget, work: Work, mut request: Request, next: Next) -> Response {
    let limits = Limits::of(work);
    DefaultBodyLimit::disable().apply(&mut request);
    let admitted = admit(&budget, limits, request, next);
    match limits.timeout {
        Some(limit) => timeout(limit, admitted).await.map_err(|_| StatusCode::GATEWAY_TIMEOUT).into_response(),
        None => admitted.await.into_response(),
    }
}

async fn admit(budget: &Budget, limits: Limits, request: Request, next: Next) -> Result<Response, ApiProblem> {
    let (parts, mut body) = request.into_parts();
    let length: Option<u64> = header_text(&parts, header::CONTENT_LENGTH).parse().ok();
    if length > Some(limits.body_bytes as u64) {
        if length <= Some(MAX_DRAIN_BYTES) {
            let _ = timeout(DRAIN_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await;
        }
        return Ok(StatusCode::PAYLOAD_TOO_LARGE.into_response());
    }

    let mut chunks = StreamExt::fuse(Body::new(Limited::new(body, limits.body_bytes)).into_data_stream());
    let mut received = Vec::new();
    receive(&mut chunks, &mut received, limits.head_bytes(length, is_authenticated(&parts))).await?;

    let max_wait = if parts.method == Method::HEAD { MAX_HEAD_WAIT } else { MAX_WAIT };
    let share = match limits.share_mib(&received, length) {
        0 => None,
        mib if is_authenticated(&parts) => match budget.reserve(mib, max_wait).await {
            None => {
                let response = ([(header::RETRY_AFTER, RETRY_AFTER_SECONDS)], ApiProblem(busy()));
                return Ok(refuse(chunks, response.into_response()));
            }
            share => share,
        },
        _ if !limits.is_upload() && received.len() > SMALL_BODY_BYTES => {
            return Ok(refuse(chunks, StatusCode::PAYLOAD_TOO_LARGE.into_response()));
        }
        // The handler refuses the request without reading its body.
        _ => None,
    };

    if limits.is_upload() {
        let body = Body::from_stream(stream::iter([Ok(Bytes::from(received))]).chain(chunks));
        return Ok(run_upload(Request::from_parts(parts, body), next, share).await);
    }

    receive(&mut chunks, &mut received, usize::MAX).await?;
    let is_form = parts.uri.path().starts_with("/rpc/")
        && header_text(&parts, header::CONTENT_TYPE).contains("x-www-form-urlencoded");
    lists::check_item_count(&received, is_form)?;

    let response = next.run(Request::from_parts(parts, received.into())).await;
    Ok(match share {
        Some(share) if limits.work == Work::Download && response.status().is_success() => {
            download::relay(response, share, download::READ_TIMEOUT)
        }
        _ => response,
    })
}

/// Reserves the share for planning an approval request again. Its handler calls this, because only the stored request
/// has the kind.
pub(crate) async fn reserve_for_approval(
    budget: &Budget,
    console: &Console,
    actor: &Actor,
    id: &ApprovalId,
) -> Result<Option<Share>, Problem> {
    let permit = console.auth.permit_approval::<act::ViewOperations>(actor, id).await?;
    let kind = console.operations.approval(&permit, id).await?.request.kind;
    match limits::plan_mib(&kind) {
        0 => Ok(None),
        mib => budget.reserve(mib, MAX_WAIT).await.ok_or_else(busy).map(Some),
    }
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

fn busy() -> Problem {
    Problem::new(ProblemKind::Throttled, "The console is busy with other uploads and downloads")
        .with_detail("Nothing was changed. Try again when they have finished.")
}
