//! `/api/v1/clusters/{id}/keys`: key listings and key settings.
//!
//! A key in a path or query always uses escaped notation (`\xNN` for non-text bytes). Values never appear in a URL.

pub mod deletions;
pub mod edits;
pub mod files;
pub mod leases;
pub mod rules;
pub mod search;
pub mod space;
pub mod values;

use crate::api::caller::{Body, Caller, Id, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::auth::key_rules::KeySettings;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{IndexState, Key, KeyPage, KeyQuery};
use quorate_domain::{ClusterId, Problem, Scope};
use serde::Deserialize;
use utoipa::IntoParams;

/// Parses a key in escaped notation. An invalid escape is reported for `field`, with its position.
pub(super) fn parse_key(field: &str, text: &str) -> Result<Key, Problem> {
    text.parse().map_err(|error| Problem::field(field, format!("Invalid key: {error}")))
}

/// Query parameters for listing keys.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ListKeysQuery {
    /// Key prefix. Default: all keys.
    #[serde(default)]
    #[param(value_type = Option<Key>)]
    pub prefix: String,
    /// Folder separator, usually `/`. Omit it for a flat list.
    #[serde(default)]
    #[param(value_type = Option<Key>)]
    pub separator: String,
    /// The `next` value of the previous page.
    #[param(value_type = Option<Key>)]
    pub after: Option<String>,
    /// The `revision` of the first page, for consistent pagination. Applies when `source` is `etcd`.
    pub revision: Option<JsonU64>,
    /// Page size, at most 1000.
    #[serde(default = "default_page_size")]
    pub limit: u32,
    /// Sort by name in descending order. Requires the key index.
    #[serde(default)]
    pub descending: bool,
}

fn default_page_size() -> u32 {
    100
}

impl ListKeysQuery {
    fn into_key_query(self) -> Result<KeyQuery, Problem> {
        let Self { prefix, separator, after, revision, limit, descending } = self;
        Ok(KeyQuery {
            prefix: parse_key("prefix", &prefix)?,
            separator: parse_key("separator", &separator)?,
            after: after.map(|after| parse_key("after", &after)).transpose()?,
            revision,
            limit,
            descending,
        })
    }
}

/// List keys and folders
///
/// Sorted by name. Values are not included.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys", tag = "keys", params(("id" = ClusterId, Path), ListKeysQuery),
    responses((status = 200, body = KeyPage)))]
pub async fn list_keys(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<ListKeysQuery>,
) -> Result<Json<KeyPage>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewKeys>(&caller.0, Scope::Cluster(id)).await?;
    let mut page = state.console.keys.keys_page(&permit, &query.into_key_query()?).await?;
    page.note = format!("{} {}", state.console.keys.closed_note(&permit).await?, page.note).trim().to_owned();
    Ok(Json(page))
}

/// Get the status of the key index
///
/// The request starts indexing if needed and resets the idle timeout of the index.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/index", tag = "keys", params(("id" = ClusterId, Path)),
    responses((status = 200, body = IndexState)))]
pub async fn get_key_index(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<IndexState>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.key_index(&permit).await?))
}

/// Get key settings
///
/// The settings control value masking, what the audit log records about keys, and how long changes can be undone.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/settings", tag = "keys", params(("id" = ClusterId, Path)),
    responses((status = 200, body = KeySettings)))]
pub async fn get_key_settings(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<KeySettings>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.key_settings(&permit).await?))
}

/// Change key settings
#[utoipa::path(put, path = "/api/v1/clusters/{id}/keys/settings", tag = "keys", params(("id" = ClusterId, Path)),
    request_body = KeySettings, responses((status = 204)))]
pub async fn set_key_settings(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(settings): Body<KeySettings>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageKeys>(&caller.0, Scope::Cluster(id)).await?;
    state.console.keys.set_key_settings(&permit, &settings).await?;
    Ok(StatusCode::NO_CONTENT)
}
