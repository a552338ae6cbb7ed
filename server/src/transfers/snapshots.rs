//! Snapshot uploads and downloads.
//!
//! A download has a length and a content-based ETag, so it can be resumed. Files are streamed, never buffered. A HEAD
//! request does not read the file.

use crate::api::caller::{Id, Params};
use crate::api::problem::ApiProblem;
use crate::session::SessionActor;
use crate::state::AppState;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use http_range_header::parse_range_header;
use quorate_core::actor::Actor;
use quorate_core::backups::snapshots::{DownloadRange, NewUpload};
use quorate_core::permit::act;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::{ClusterId, Scope, SnapshotId, VaultId};
use serde::Deserialize;
use std::ops::Range;
use utoipa::IntoParams;

/// The owner and destination of an uploaded snapshot.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SnapshotUpload {
    /// The cluster that the snapshot belongs to, if it is registered in the console.
    pub cluster: Option<ClusterId>,
    /// Backup storage. Default: the cluster's default storage, or else the console's, or else the oldest.
    pub vault: Option<VaultId>,
    /// Name for a snapshot that belongs to no registered cluster.
    #[serde(default)]
    #[param(value_type = Option<String>)]
    pub name: String,
    /// The number of the database to take from an archive with several, from 1. The error for such an archive lists
    /// them in `readings`.
    pub database: Option<usize>,
}

/// The form of a downloaded snapshot.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SnapshotDownload {
    /// Decrypt an encrypted snapshot. Such a download cannot be resumed.
    #[serde(default)]
    pub decrypt: bool,
}

/// Downloads a snapshot for a browser session.
pub async fn download(
    State(state): State<AppState>,
    Extension(actor): Extension<SessionActor>,
    Id(id): Id<SnapshotId>,
    Params(query): Params<SnapshotDownload>,
    method: Method,
    headers: HeaderMap,
) -> Result<Response, ApiProblem> {
    download_response(&state, &actor.require()?, &id, query, &method, &headers).await
}

/// Uploads a snapshot for a browser session.
pub async fn upload(
    State(state): State<AppState>,
    Extension(actor): Extension<SessionActor>,
    Params(query): Params<SnapshotUpload>,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Snapshot>), ApiProblem> {
    Ok((StatusCode::CREATED, Json(store_upload(&state, &actor.require()?, query, &headers, body).await?)))
}

/// Authorizes `actor` and stores an uploaded snapshot.
pub async fn store_upload(
    state: &AppState,
    actor: &Actor,
    query: SnapshotUpload,
    headers: &HeaderMap,
    body: Body,
) -> Result<Snapshot, ApiProblem> {
    let scope = query.cluster.clone().map_or(Scope::Global, Scope::Cluster);
    let permit = state.console.auth.permit::<act::ManageSnapshots>(actor, scope).await?;
    let length = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let SnapshotUpload { cluster, vault, name, database } = query;
    let upload = NewUpload { cluster, vault, name, bytes: length, database };
    Ok(state.console.backups.upload_snapshot(&permit, upload, body.into_data_stream()).await?)
}

/// Authorizes `actor` and streams a snapshot, with support for range and conditional requests.
pub async fn download_response(
    state: &AppState,
    actor: &Actor,
    id: &SnapshotId,
    query: SnapshotDownload,
    method: &Method,
    headers: &HeaderMap,
) -> Result<Response, ApiProblem> {
    let permit = state.console.auth.permit_snapshot::<act::ReadSnapshots>(actor, id).await?;
    let download = state.console.backups.download_snapshot(&permit, id).await?;
    let download = if query.decrypt { download.decrypted()? } else { download };
    let (etag_value, bytes) = (download.etag(), download.bytes());
    let mut response_headers = HeaderMap::new();
    let mut set = |name, value: &str| {
        if let Ok(value) = HeaderValue::from_str(value) {
            response_headers.insert(name, value);
        }
    };
    set(header::CONTENT_TYPE, "application/octet-stream");
    set(header::CONTENT_DISPOSITION, &format!("attachment; filename=\"{}\"", download.name()));
    set(header::ACCEPT_RANGES, if download.supports_ranges() { "bytes" } else { "none" });
    set(header::ETAG, &etag_value);
    if has_etag(headers, header::IF_NONE_MATCH, &etag_value) {
        return Ok((StatusCode::NOT_MODIFIED, response_headers).into_response());
    }
    let is_full = *method == Method::HEAD || !download.supports_ranges();
    let requested = if is_full { RangeRequest::Full } else { requested_range(headers, &etag_value, bytes) };
    let (status, read_range) = match requested {
        RangeRequest::Unsatisfiable => {
            set(header::CONTENT_RANGE, &format!("bytes */{bytes}"));
            return Ok((StatusCode::RANGE_NOT_SATISFIABLE, response_headers).into_response());
        }
        RangeRequest::Full => {
            set(header::CONTENT_LENGTH, &bytes.to_string());
            (StatusCode::OK, DownloadRange::All)
        }
        RangeRequest::Partial(range) => {
            set(header::CONTENT_LENGTH, &(range.end - range.start).to_string());
            set(header::CONTENT_RANGE, &format!("bytes {}-{}/{bytes}", range.start, range.end - 1));
            (StatusCode::PARTIAL_CONTENT, DownloadRange::Part(range))
        }
    };
    if *method == Method::HEAD {
        return Ok((status, response_headers).into_response());
    }
    Ok((status, response_headers, Body::from_stream(download.read(read_range).await?)).into_response())
}

/// The part of a file that a request asks for.
#[derive(Debug, PartialEq, Eq)]
enum RangeRequest {
    Full,
    Partial(Range<u64>),
    /// The range is outside the file.
    Unsatisfiable,
}

/// Evaluates `Range` and `If-Range`. Multiple ranges, an invalid header or a changed file result in the full file.
fn requested_range(headers: &HeaderMap, etag_value: &str, bytes: u64) -> RangeRequest {
    let Some(range) = headers.get(header::RANGE).and_then(|range| range.to_str().ok()) else {
        return RangeRequest::Full;
    };
    if headers.contains_key(header::IF_RANGE) && !has_etag(headers, header::IF_RANGE, etag_value) {
        return RangeRequest::Full;
    }
    let Ok(parsed) = parse_range_header(range) else { return RangeRequest::Full };
    match parsed.validate(bytes) {
        Err(_) => RangeRequest::Unsatisfiable,
        Ok(ranges) => match ranges.as_slice() {
            [single] => RangeRequest::Partial(*single.start()..single.end() + 1),
            _ => RangeRequest::Full,
        },
    }
}

fn has_etag(headers: &HeaderMap, name: header::HeaderName, etag_value: &str) -> bool {
    let value = headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    value.split(',').any(|candidate| candidate.trim() == etag_value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluate_range(range: &str, if_range: Option<&str>) -> RangeRequest {
        let mut headers = HeaderMap::new();
        headers.insert(header::RANGE, range.parse().expect("a header"));
        if let Some(etag_value) = if_range {
            headers.insert(header::IF_RANGE, etag_value.parse().expect("a header"));
        }
        requested_range(&headers, "\"abc\"", 100)
    }

    #[test]
    fn serves_a_single_range_of_an_unchanged_file() {
        assert_eq!(evaluate_range("bytes=0-9", None), RangeRequest::Partial(0..10));
        assert_eq!(evaluate_range("bytes=40-", Some("\"abc\"")), RangeRequest::Partial(40..100));
        assert_eq!(evaluate_range("bytes=-32", None), RangeRequest::Partial(68..100));
        assert_eq!(evaluate_range("bytes=90-1000", None), RangeRequest::Partial(90..100));
    }

    #[test]
    fn serves_the_full_file_for_stale_multiple_or_invalid_ranges() {
        assert_eq!(evaluate_range("bytes=40-", Some("\"other\"")), RangeRequest::Full);
        assert_eq!(evaluate_range("bytes=0-1,5-6", None), RangeRequest::Full);
        assert_eq!(evaluate_range("lines=1-2", None), RangeRequest::Full);
        assert_eq!(requested_range(&HeaderMap::new(), "\"abc\"", 100), RangeRequest::Full);
    }

    #[test]
    fn rejects_a_range_beyond_the_end() {
        assert_eq!(evaluate_range("bytes=100-", None), RangeRequest::Unsatisfiable);
    }
}
