//! Uploads and downloads of key exports.
//!
//! An error before the first byte is returned as a problem response. A later error aborts the transfer, so that a
//! partial file is never mistaken for a complete file.

use crate::api::caller::{Id, Ids, Params, notice_header};
use crate::api::keys::files::ExportParams;
use crate::api::problem::ApiProblem;
use crate::session::SessionActor;
use crate::state::AppState;
use crate::transfers::keys::file_name;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{HeaderName, Method, StatusCode, header};
use quorate_core::actor::Actor;
use quorate_core::keys::{ExportQuery, FileFormat};
use quorate_core::permit::act;
use quorate_domain::keys::{ImportDecoding, ImportFormat, ImportOptions, ImportSwitch, Key, KeyFile};
use quorate_domain::{ClusterId, KeyFileId, Problem, Scope};
use serde::Deserialize;
use utoipa::IntoParams;

/// The response header with the revision at which the keys were read.
const REVISION_HEADER: HeaderName = HeaderName::from_static("quorate-revision");
/// The response header with the number of keys in the file.
const KEY_COUNT_HEADER: HeaderName = HeaderName::from_static("quorate-keys");
/// The response header with the number of keys that were omitted because their values are masked.
const OMITTED_KEY_COUNT_HEADER: HeaderName = HeaderName::from_static("quorate-left-out");

/// The name and parsing options of an uploaded file.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct UploadQuery {
    /// File name.
    #[serde(default)]
    #[param(value_type = Option<String>)]
    pub name: String,
    /// `ndjson`, `json`, `json-map`, `yaml`, `etcdctl`, `etcdctl-simple`, `consul`, `csv`, `tsv`, `env` or
    /// `properties`. Detected if absent.
    pub format: Option<String>,
    /// The encoding to remove: `base64` or `hex` from keys and values, or `base64-values` from values only. `none`
    /// imports text that looks encoded as it is.
    pub decode: Option<String>,
    /// The character encoding of a file without a byte order mark, such as `windows-1251`. Default: UTF-8.
    pub encoding: Option<String>,
    /// Whether backslashes are ordinary characters, or begin escape sequences.
    pub literal_backslashes: Option<bool>,
    /// Whether quotes in a table or within an unquoted `.env` value are ordinary characters.
    pub literal_quotes: Option<bool>,
    /// Whether backticks and backslashes in a Markdown table are ordinary characters.
    pub literal_markup: Option<bool>,
    /// Whether a table has a header.
    pub header: Option<bool>,
    /// Whether the rows of a table that begin with `#` are comments.
    pub comments: Option<bool>,
    /// Whether to remove the spaces around the cells of a table, or after the keys of plain `etcdctl` output.
    pub trim_spaces: Option<bool>,
    /// Whether a list, or a structure below an absolute path, becomes one key per item, or one JSON value.
    pub flatten: Option<bool>,
    /// Whether to import v2 keys that have a TTL, without their TTL, or to skip them.
    pub expiring_keys: Option<bool>,
    /// Confirms that columns or fields other than the key and the value are ignored.
    pub ignore_fields: Option<bool>,
    /// Confirms that the lines of plain `etcdctl` output are alternating keys and values, so that no value has a line break.
    pub line_pairs: Option<bool>,
    /// Confirms a file in which every value is empty.
    pub empty_values: Option<bool>,
    /// Confirms a response that may lack some keys of its range.
    pub partial: Option<bool>,
}

impl UploadQuery {
    fn options(&self) -> Result<ImportOptions, Problem> {
        let switches = [
            (ImportSwitch::LiteralBackslashes, self.literal_backslashes),
            (ImportSwitch::LiteralQuotes, self.literal_quotes),
            (ImportSwitch::LiteralMarkup, self.literal_markup),
            (ImportSwitch::Header, self.header),
            (ImportSwitch::Comments, self.comments),
            (ImportSwitch::TrimSpaces, self.trim_spaces),
            (ImportSwitch::Flatten, self.flatten),
            (ImportSwitch::ExpiringKeys, self.expiring_keys),
            (ImportSwitch::IgnoreFields, self.ignore_fields),
            (ImportSwitch::LinePairs, self.line_pairs),
            (ImportSwitch::EmptyValues, self.empty_values),
            (ImportSwitch::Partial, self.partial),
        ];
        Ok(ImportOptions {
            format: parse_choice("format", self.format.as_deref(), &ImportFormat::ALL, ImportFormat::as_str)?,
            decode: parse_choice("decode", self.decode.as_deref(), &ImportDecoding::ALL, ImportDecoding::as_str)?,
            encoding: self.encoding.clone(),
            switches: switches.into_iter().filter_map(|(switch, answer)| Some((switch, answer?))).collect(),
        })
    }
}

/// Looks up an optional query parameter among its allowed values.
fn parse_choice<T: Copy>(
    field: &str,
    input: Option<&str>,
    allowed: &[T],
    name: fn(T) -> &'static str,
) -> Result<Option<T>, Problem> {
    let unknown = || {
        let names: Vec<&str> = allowed.iter().copied().map(name).collect();
        Problem::field(field, format!("Unknown value for {field}. Use one of: {}", names.join(", ")))
    };
    input.map(|input| allowed.iter().copied().find(|value| name(*value) == input).ok_or_else(unknown)).transpose()
}

/// Query parameters for downloading a stored key export.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct DownloadQuery {
    /// `true` includes masked keys, which is recorded in the audit log, and `false` omits them. Required if there are any.
    pub reveal: Option<bool>,
}

/// Uploads a key export for a browser session.
pub async fn upload(
    State(state): State<AppState>,
    Extension(actor): Extension<SessionActor>,
    Id(id): Id<ClusterId>,
    Params(query): Params<UploadQuery>,
    body: Body,
) -> Result<(StatusCode, Json<KeyFile>), ApiProblem> {
    Ok((StatusCode::CREATED, Json(store_upload(&state, &actor.require()?, id, &query, body).await?)))
}

/// Authorizes `actor` and stores an uploaded key export.
pub async fn store_upload(
    state: &AppState,
    actor: &Actor,
    cluster: ClusterId,
    query: &UploadQuery,
    body: Body,
) -> Result<KeyFile, ApiProblem> {
    let permit = state.console.auth.permit::<act::WriteKeys>(actor, Scope::Cluster(cluster)).await?;
    Ok(state.console.keys.store_key_file(&permit, &query.name, query.options()?, body.into_data_stream()).await?)
}

/// Exports the keys under a prefix for a browser session. `HEAD` only checks that the export can start.
pub async fn export(
    State(state): State<AppState>,
    Extension(actor): Extension<SessionActor>,
    Id(id): Id<ClusterId>,
    Params(query): Params<ExportParams>,
    method: Method,
) -> Result<Response, ApiProblem> {
    let (actor, query) = (actor.require()?, query.into_export_query()?);
    if method == Method::HEAD {
        let scope = Scope::Keys(id, query.prefix.0.clone());
        let permit = state.console.auth.permit::<act::ReadValues>(&actor, scope).await?;
        let notice = state.console.keys.check_export(&permit, &query).await?;
        return Ok((notice_header(notice), ()).into_response());
    }
    export_response(&state, &actor, id, &query).await
}

/// Authorizes `actor` and streams a key export.
pub async fn export_response(
    state: &AppState,
    actor: &Actor,
    cluster: ClusterId,
    query: &ExportQuery,
) -> Result<Response, ApiProblem> {
    let scope = Scope::Keys(cluster, query.prefix.0.clone());
    let permit = state.console.auth.permit::<act::ReadValues>(actor, scope).await?;
    let export = state.console.keys.export_keys(&permit, query).await?;
    let headers = [
        (header::CONTENT_TYPE, query.format.content_type().to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{}\"", export.file_name)),
        (REVISION_HEADER, export.revision.to_string()),
        (KEY_COUNT_HEADER, export.keys.to_string()),
        (OMITTED_KEY_COUNT_HEADER, export.omitted.to_string()),
    ];
    Ok((headers, notice_header(export.notice), Body::from_stream(export.parts)).into_response())
}

/// Downloads a stored key export for a browser session.
pub async fn download(
    State(state): State<AppState>,
    Extension(actor): Extension<SessionActor>,
    Ids(id, file): Ids<ClusterId, KeyFileId>,
    Params(query): Params<DownloadQuery>,
) -> Result<Response, ApiProblem> {
    download_response(&state, &actor.require()?, id, &file, &query).await
}

/// Authorizes `actor` and streams a stored key export.
pub async fn download_response(
    state: &AppState,
    actor: &Actor,
    cluster: ClusterId,
    file: &KeyFileId,
    query: &DownloadQuery,
) -> Result<Response, ApiProblem> {
    let permit = state.console.auth.permit::<act::ReadValues>(actor, Scope::Cluster(cluster)).await?;
    let download = state.console.keys.download_key_file(&permit, file, query.reveal).await?;
    let format = FileFormat::Ndjson;
    let headers = [
        (header::CONTENT_TYPE, format.content_type().to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{}\"", download_name(&download.file.name))),
        (KEY_COUNT_HEADER, download.keys.to_string()),
        (OMITTED_KEY_COUNT_HEADER, download.omitted.to_string()),
    ];
    Ok((headers, Body::from_stream(download.parts)).into_response())
}

/// Returns the download name of a stored file, which is always NDJSON: `back.json` becomes `back.ndjson`.
fn download_name(name: &str) -> String {
    let name = file_name(&Key::raw(name));
    let stem = name.rsplit_once('.').map_or(name.as_str(), |(stem, _)| stem);
    format!("{}.{}", if stem.is_empty() { "keys" } else { stem }, FileFormat::Ndjson.extension())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn download_name_is_sanitized_and_ends_in_ndjson() {
        assert_eq!(download_name("back.json"), "back.ndjson");
        assert_eq!(download_name("keys"), "keys.ndjson");
        assert_eq!(download_name("..\\..\"\r\n/x.y.yaml"), "x.y.ndjson");
    }
}
