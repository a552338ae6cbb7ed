//! Key searches and scans.
//!
//! Each request does a bounded amount of work and returns a cursor. A client cancels by not requesting the next page.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use quorate_core::permit::act;
use quorate_domain::keys::{Key, KeySearch, KeyUsage, SearchPage};
use quorate_domain::{ClusterId, Scope};
use serde::Deserialize;
use utoipa::ToSchema;

/// Range of keys whose value sizes are measured.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ScanSizes {
    /// Key prefix. Default: all keys.
    pub prefix: Key,
    /// The `next` value of the previous response.
    pub after: Option<Key>,
}

/// Search keys
///
/// Set `in_values` to search values too, which requires permission to read them. Repeat the request with `after` until
/// there is no `next`.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/search", tag = "keys", params(("id" = ClusterId, Path)),
    request_body = KeySearch, responses((status = 200, body = SearchPage)))]
pub async fn search_keys(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(search): Body<KeySearch>,
) -> Result<Json<SearchPage>, ApiProblem> {
    if search.in_values {
        let permit = state.console.auth.permit::<act::ReadValues>(&caller.0, Scope::Cluster(id)).await?;
        return Ok(Json(state.console.keys.search_values(&permit, &search).await?));
    }
    let permit = state.console.auth.permit::<act::ViewKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.search_keys(&permit, &search).await?))
}

/// Measure value sizes
///
/// Each request reads up to 16 MiB of values. Key lists and searches then include the sizes. Repeat the request with
/// `after` until there is no `next`.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/sizes", tag = "keys", params(("id" = ClusterId, Path)),
    request_body = ScanSizes, responses((status = 200, body = SearchPage)))]
pub async fn scan_key_sizes(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(scan): Body<ScanSizes>,
) -> Result<Json<SearchPage>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.scan_key_sizes(&permit, &scan.prefix, scan.after.as_ref()).await?))
}

/// List the largest and most written prefixes
///
/// Reads the keys and values from etcd for up to 30 seconds, and returns only totals.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/usage", tag = "keys", params(("id" = ClusterId, Path)),
    responses((status = 200, body = KeyUsage)))]
pub async fn get_key_usage(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<KeyUsage>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.key_usage(&permit).await?))
}
