//! Key exports, stored key exports, import previews and comparisons. The import itself is an operation.
//!
//! Files are streamed. An export is read at one revision, which a header reports. An upload is stored completely or not
//! at all. Masked values are omitted unless `reveal` is set, which is recorded in the audit log.

use super::parse_key;
use crate::api::caller::{Body, Caller, Id, Ids, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use crate::transfers::files::{DownloadQuery, UploadQuery, download_response, export_response, store_upload};
use axum::Json;
use axum::body::Body as RawBody;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use quorate_core::keys::{ExportQuery, FileFormat};
use quorate_core::permit::act;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    ComparePage, CompareQuery, CompareValueQuery, ImportPreview, Key, KeyFile, PreviewQuery, ValueDiff,
};
use quorate_domain::{ClusterId, KeyFileId, Problem, Scope};
use serde::Deserialize;
use utoipa::IntoParams;

/// Query parameters for exporting keys.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ExportParams {
    /// Key prefix. Default: all keys.
    #[serde(default)]
    #[param(value_type = Option<Key>)]
    pub prefix: String,
    /// `ndjson`, `json`, `yaml`, or `etcdctl` (the output format of `etcdctl get -w json`).
    #[param(value_type = Option<String>)]
    pub format: Option<String>,
    /// Revision to export. Default: the current revision.
    pub revision: Option<JsonU64>,
    /// `true` includes masked keys, which is recorded in the audit log, and `false` omits them. Required if there are any.
    pub reveal: Option<bool>,
    /// Return an empty file instead of an error if no key has the prefix.
    #[serde(default)]
    #[param(required = false)]
    pub allow_empty: bool,
}

impl ExportParams {
    /// Validates `prefix` and `format`.
    pub fn into_export_query(self) -> Result<ExportQuery, Problem> {
        let Self { prefix, format, revision, reveal, allow_empty } = self;
        let format = format.as_deref().unwrap_or("ndjson").parse::<FileFormat>();
        let format = format.map_err(|error| Problem::field("format", error.to_string()))?;
        Ok(ExportQuery { prefix: parse_key("prefix", &prefix)?, exact: false, revision, format, reveal, allow_empty })
    }
}

/// Export keys
///
/// Streams the keys and values under a prefix at a single revision. `Quorate-Revision` is that revision, `Quorate-Keys`
/// is the number of exported keys, and `Quorate-Left-Out` is the number of keys omitted because their values are
/// masked. If the file lacks keys, `Quorate-Notice` says which.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/export", tag = "keys",
    params(("id" = ClusterId, Path), ExportParams),
    responses((status = 200, body = [u8], content_type = "application/x-ndjson",
        headers(("Quorate-Revision" = String), ("Quorate-Keys" = String), ("Quorate-Left-Out" = String),
            ("Quorate-Notice" = String)))))]
pub async fn export_keys(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<ExportParams>,
) -> Result<Response, ApiProblem> {
    export_response(&state, &caller.0, id, &query.into_export_query()?).await
}

/// Identifies a key in a stored file.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct FileKeyQuery {
    /// The key to compare.
    key: Key,
}

/// Upload a key file
///
/// Stores a file for preview and import. The body is the file, optionally compressed with gzip: at most 512 MiB and ten
/// million keys, or 64 MiB for YAML, JSON maps, `.env` and properties. `parsed` in the response has the format and any
/// warnings. An unrecognized or invalid file is rejected with an error for the field `file`. If the file is
/// ambiguous, the error has `readings`: repeat the upload with the parameter of the intended reading.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/files", tag = "keys",
    params(("id" = ClusterId, Path), UploadQuery),
    request_body(content = [u8], content_type = "application/octet-stream"),
    responses((status = 201, body = KeyFile)))]
pub async fn upload_key_file(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<UploadQuery>,
    body: RawBody,
) -> Result<(StatusCode, Json<KeyFile>), ApiProblem> {
    Ok((StatusCode::CREATED, Json(store_upload(&state, &caller.0, id, &query, body).await?)))
}

/// List stored key files
///
/// Includes uploaded files and the values saved before an operation changed keys or a lease was revoked.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/files", tag = "keys", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<KeyFile>)))]
pub async fn list_key_files(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<KeyFile>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::WriteKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.key_files(&permit).await?))
}

/// Download a key file
///
/// Streams the file as NDJSON. `Quorate-Keys` is the number of keys included. `Quorate-Left-Out` is the number of keys
/// omitted because their values are masked or the caller cannot read them.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/files/{file}", tag = "keys",
    params(("id" = ClusterId, Path), ("file" = KeyFileId, Path), DownloadQuery),
    responses((status = 200, body = [u8], content_type = "application/x-ndjson",
        headers(("Quorate-Keys" = String), ("Quorate-Left-Out" = String)))))]
pub async fn get_key_file(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, file): Ids<ClusterId, KeyFileId>,
    Params(query): Params<DownloadQuery>,
) -> Result<Response, ApiProblem> {
    download_response(&state, &caller.0, id, &file, &query).await
}

/// Delete a key file
///
/// Deletes the file before it expires. Fails while an operation needs the file.
#[utoipa::path(delete, path = "/api/v1/clusters/{id}/keys/files/{file}", tag = "keys",
    params(("id" = ClusterId, Path), ("file" = KeyFileId, Path)), responses((status = 204)))]
pub async fn drop_key_file(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, file): Ids<ClusterId, KeyFileId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::WriteKeys>(&caller.0, Scope::Cluster(id)).await?;
    state.console.keys.delete_key_file(&permit, &file).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Compare a value in a key file with the current value
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/files/{file}/diff", tag = "keys",
    params(("id" = ClusterId, Path), ("file" = KeyFileId, Path), FileKeyQuery),
    responses((status = 200, body = ValueDiff)))]
pub async fn get_key_file_diff(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, file): Ids<ClusterId, KeyFileId>,
    Params(FileKeyQuery { key }): Params<FileKeyQuery>,
) -> Result<Json<ValueDiff>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ReadValues>(&caller.0, Scope::Keys(id, key.0.clone())).await?;
    Ok(Json(state.console.keys.import_diff(&permit, &file, &key).await?))
}

/// Preview a key import
///
/// Each response covers part of the file. Repeat the request with `from` until there is no `next`, and add up the
/// counts. Nothing is changed.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/files/{file}/preview", tag = "keys",
    params(("id" = ClusterId, Path), ("file" = KeyFileId, Path)),
    request_body = PreviewQuery, responses((status = 200, body = ImportPreview)))]
pub async fn preview_key_import(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, file): Ids<ClusterId, KeyFileId>,
    Body(query): Body<PreviewQuery>,
) -> Result<Json<ImportPreview>, ApiProblem> {
    let permit = state.console.auth.permit::<act::WriteKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.preview_import(&permit, &file, &query).await?))
}

/// Compare keys
///
/// Compares two clusters, revisions or prefixes. Each response covers a range of keys. Repeat the request with `after`,
/// `revision` and `other_revision` from the response until there is no `next`.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/compare", tag = "keys", params(("id" = ClusterId, Path)),
    request_body = CompareQuery, responses((status = 200, body = ComparePage)))]
pub async fn compare_keys(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(query): Body<CompareQuery>,
) -> Result<Json<ComparePage>, ApiProblem> {
    let (other, prefix) = query.other_side(&id);
    let other_side = Scope::Keys(other.clone(), prefix.0.clone());
    let other_side = state.console.auth.permit::<act::ReadValues>(&caller.0, other_side).await?;
    let this_side = Scope::Keys(id.clone(), query.prefix.0.clone());
    let this_side = state.console.auth.permit::<act::ReadValues>(&caller.0, this_side).await?;
    Ok(Json(state.console.keys.compare_keys(&this_side, &other_side, &query).await?))
}

/// Compare two values
///
/// Compares a key's value across two clusters, revisions or key names.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/compare/value", tag = "keys", params(("id" = ClusterId, Path)),
    request_body = CompareValueQuery, responses((status = 200, body = ValueDiff)))]
pub async fn compare_key_values(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(query): Body<CompareValueQuery>,
) -> Result<Json<ValueDiff>, ApiProblem> {
    let (other, key) = query.other_side(&id);
    let other_side = Scope::Keys(other.clone(), key.0.clone());
    let other_side = state.console.auth.permit::<act::ReadValues>(&caller.0, other_side).await?;
    let this_side = Scope::Keys(id.clone(), query.key.0.clone());
    let this_side = state.console.auth.permit::<act::ReadValues>(&caller.0, this_side).await?;
    Ok(Json(state.console.keys.compare_values(&this_side, &other_side, &query).await?))
}
