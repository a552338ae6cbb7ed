//! `/api/v1/clusters/{id}/keys/value`: values and their history.
//!
//! The caller needs read permission for the specific key. A masked value is returned only with `reveal`, which is
//! recorded in the audit log.

use super::parse_key;
use crate::api::caller::{Caller, Id, Params};
use crate::api::problem::ApiProblem;
use crate::events;
use crate::state::AppState;
use crate::transfers::keys::{attachment, value_etag};
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use quorate_core::permit::{Permit, act};
use quorate_domain::ids::TimelineId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    DiffQuery, HistoryPage, HistoryQuery, Key, ReplicationCheck, ValueDiff, ValueFormat, ValueQuery, ValueView,
};
use quorate_domain::{ClusterId, Problem, Scope};
use serde::Deserialize;
use utoipa::IntoParams;

/// Query parameters for reading a formatted value.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct FormattedValueQuery {
    /// The key to read.
    #[param(value_type = Key)]
    pub key: String,
    /// Revision to read. Default: the current revision.
    pub revision: Option<JsonU64>,
    /// Display format. Default: detected automatically.
    pub form: Option<ValueFormat>,
    /// Return the full value without truncation.
    #[serde(default)]
    pub all: bool,
    /// Reveal a masked value. Recorded in the audit log.
    #[serde(default)]
    pub reveal: bool,
}

/// Query parameters for reading a raw value.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RawValueQuery {
    /// The key to read.
    #[param(value_type = Key)]
    pub key: String,
    /// Revision to read. Default: the current revision.
    pub revision: Option<JsonU64>,
    /// Reveal a masked value. Recorded in the audit log.
    #[serde(default)]
    pub reveal: bool,
}

/// Query parameters for reading a key's history.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct KeyHistoryParams {
    /// The key whose history is returned.
    #[param(value_type = Key)]
    pub key: String,
    /// Return changes before this revision. Default: the most recent changes.
    pub before: Option<JsonU64>,
    /// The `earlier_timeline` of an earlier page. Default: the cluster's current history.
    pub timeline: Option<TimelineId>,
    /// Page size, at most 200.
    #[serde(default = "default_page_size")]
    pub limit: u32,
    /// Reveal masked values. Recorded in the audit log.
    #[serde(default)]
    pub reveal: bool,
    /// Search for up to one minute, instead of a few seconds.
    #[serde(default)]
    pub patient: bool,
    /// Return only the changes that are found at once. If the page is incomplete, `untold` is set.
    #[serde(default)]
    pub quick: bool,
}

fn default_page_size() -> u32 {
    50
}

/// Query parameters for comparing two revisions of a key.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RevisionPairQuery {
    /// The key to compare.
    #[param(value_type = Key)]
    pub key: String,
    /// Revision to compare from.
    pub from: JsonU64,
    /// The `timeline` of that revision in the key's history.
    pub timeline: Option<TimelineId>,
    /// Revision to compare to. Default: the current revision.
    pub to: Option<JsonU64>,
    /// Compare masked values. Recorded in the audit log.
    #[serde(default)]
    pub reveal: bool,
}

/// Identifies a key.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SingleKeyQuery {
    /// The key to read from each member.
    #[param(value_type = Key)]
    pub key: String,
}

async fn read_permit(
    state: &AppState,
    caller: &Caller,
    cluster: ClusterId,
    key: &Key,
) -> Result<Permit<act::ReadValues>, ApiProblem> {
    Ok(state.console.auth.permit(&caller.0, Scope::Keys(cluster, key.0.clone())).await?)
}

/// Get a formatted value
///
/// Includes the key's metadata. For the raw bytes, use `/keys/value/raw`.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/value", tag = "keys",
    params(("id" = ClusterId, Path), FormattedValueQuery), responses((status = 200, body = ValueView)))]
pub async fn get_key_value(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<FormattedValueQuery>,
) -> Result<Json<ValueView>, ApiProblem> {
    let FormattedValueQuery { key, revision, form, all, reveal } = query;
    let query = ValueQuery { key: parse_key("key", &key)?, revision, form, all, reveal };
    let permit = read_permit(&state, &caller, id, &query.key).await?;
    Ok(Json(state.console.keys.value(&permit, &query).await?))
}

/// Get a raw value
///
/// The `ETag` is the key's `mod_revision`.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/value/raw", tag = "keys",
    params(
        ("id" = ClusterId, Path), RawValueQuery,
        ("If-None-Match" = Option<String>, Header, description = "The `ETag` of an earlier response."),
    ),
    responses(
        (status = 200, body = [u8], content_type = "application/octet-stream",
            headers(("ETag" = String, description = "The `mod_revision` in quotes."))),
        (status = 304, description = "Not modified."),
    ))]
pub async fn get_key_value_raw(
    State(state): State<AppState>,
    caller: Caller,
    headers: HeaderMap,
    Id(id): Id<ClusterId>,
    Params(query): Params<RawValueQuery>,
) -> Result<Response, ApiProblem> {
    let RawValueQuery { key, revision, reveal } = query;
    let mut query = ValueQuery { key: parse_key("key", &key)?, revision, form: None, all: false, reveal: false };
    let permit = read_permit(&state, &caller, id, &query.key).await?;
    let (mod_revision, read_revision) = state.console.keys.value_revisions(&permit, &query).await?;
    let tag = value_etag(mod_revision);
    if headers.get(header::IF_NONE_MATCH).is_some_and(|client_tag| client_tag.as_bytes() == tag.as_bytes()) {
        return Ok((StatusCode::NOT_MODIFIED, [(header::ETAG, tag)]).into_response());
    }
    // Read at the same revision as the ETag, even if the key was written since.
    query = ValueQuery { revision: Some(read_revision), reveal, ..query };
    let bytes = state.console.keys.value_bytes(&permit, &query).await?;
    Ok(([(header::ETAG, tag)], attachment(&query.key, bytes)).into_response())
}

/// Get the history of a key
///
/// Joins etcd's revisions, the log of the continuous backup and the values that the console saved. Sorted newest first.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/history", tag = "keys",
    params(("id" = ClusterId, Path), KeyHistoryParams), responses((status = 200, body = HistoryPage)))]
pub async fn get_key_history(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<KeyHistoryParams>,
) -> Result<Json<HistoryPage>, ApiProblem> {
    let KeyHistoryParams { key, before, timeline, limit, reveal, patient, quick } = query;
    let query =
        HistoryQuery { key: parse_key("key", &key)?, before, timeline, limit, reveal, long_timeout: patient, quick };
    let permit = read_permit(&state, &caller, id, &query.key).await?;
    Ok(Json(state.console.keys.key_history(&permit, &query).await?))
}

/// Compare two revisions of a key
///
/// Returns a line-based diff. A compacted revision must be one that the key's history lists.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/diff", tag = "keys",
    params(("id" = ClusterId, Path), RevisionPairQuery), responses((status = 200, body = ValueDiff)))]
pub async fn get_key_diff(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<RevisionPairQuery>,
) -> Result<Json<ValueDiff>, ApiProblem> {
    let RevisionPairQuery { key, from, timeline, to, reveal } = query;
    let query = DiffQuery { key: parse_key("key", &key)?, from, timeline, to, reveal };
    let permit = read_permit(&state, &caller, id, &query.key).await?;
    Ok(Json(state.console.keys.value_diff(&permit, &query).await?))
}

/// Compare a key across members
///
/// Reads the key from each member separately. Returns each member's revision, size and checksum, and whether the
/// members agree.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/every-member", tag = "keys",
    params(("id" = ClusterId, Path), SingleKeyQuery), responses((status = 200, body = ReplicationCheck)))]
pub async fn get_key_on_every_member(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<SingleKeyQuery>,
) -> Result<Json<ReplicationCheck>, ApiProblem> {
    let key = parse_key("key", &query.key)?;
    if key.is_empty() {
        return Err(Problem::field("key", "A key is required").into());
    }
    let permit = read_permit(&state, &caller, id, &key).await?;
    Ok(Json(state.console.keys.read_key_on_all_members(&permit).await?))
}

/// Query parameters for watching keys.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct WatchQuery {
    /// Key prefix. Default: all keys.
    #[serde(default)]
    #[param(value_type = Option<Key>)]
    pub prefix: String,
}

/// Watch keys
///
/// Streams new changes as server-sent events. The data of each event is a `LiveMessage`. The stream reports missed
/// changes and resumes automatically after a member failure or a compaction.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/watch", tag = "keys", params(("id" = ClusterId, Path), WatchQuery),
    responses((status = 200, content_type = "text/event-stream", body = String)))]
pub async fn watch_keys(
    State(state): State<AppState>,
    caller: Caller,
    headers: HeaderMap,
    Id(id): Id<ClusterId>,
    Params(query): Params<WatchQuery>,
) -> Result<Response, ApiProblem> {
    events::key_stream(&state, &caller, &headers, id, parse_key("prefix", &query.prefix)?).await
}
