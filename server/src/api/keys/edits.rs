//! Key edits.
//!
//! Each edit includes the revision that its author saw, so a repeated request is harmless and needs no
//! `Idempotency-Key`. A conflict returns 409 with the current value.

use super::parse_key;
use crate::api::caller::{Body, Caller, Id, Ids, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use quorate_core::keys::MovePermit;
use quorate_core::permit::act;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    DeleteKey, EditOutcome, EditResult, Key, KeyUndo, MergeQuery, MergeResult, MoveKey, PutKey, RestoreKey,
};
use quorate_domain::{ClusterId, KeyUndoId, Scope};
use serde::Deserialize;
use utoipa::IntoParams;

/// Query parameters for deleting a key.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct DeleteQuery {
    /// The key to delete.
    #[param(value_type = Key)]
    pub key: String,
    /// The expected `mod_revision` of the key.
    pub seen: JsonU64,
}

fn edit_response(result: EditResult) -> Response {
    let status = match result.outcome {
        EditOutcome::Done => StatusCode::OK,
        EditOutcome::Conflict => StatusCode::CONFLICT,
    };
    (status, Json(result)).into_response()
}

/// Write a key
///
/// The write succeeds only if the key's `mod_revision` equals `seen`. To create a key, set `seen` to 0.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/keys/value", tag = "keys", params(("id" = ClusterId, Path)),
    request_body(content = PutKey, example = json!({"key": "/app/mode", "value": "active", "seen": "0"})),
    responses(
        (status = 200, body = EditResult),
        (status = 409, body = EditResult,
            description = "Compare-and-swap conflict. Nothing was changed. `theirs` contains the current value."),
    ))]
pub async fn put_key(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(put): Body<PutKey>,
) -> Result<Response, ApiProblem> {
    let permit = state.console.auth.permit::<act::WriteKeys>(&caller.0, Scope::Keys(id, put.key.0.clone())).await?;
    Ok(edit_response(state.console.keys.put_key(&permit, &put).await?))
}

/// Delete a key
///
/// The key is deleted only if its `mod_revision` equals `seen`.
#[utoipa::path(delete, path = "/api/v1/clusters/{id}/keys/value", tag = "keys",
    params(("id" = ClusterId, Path), DeleteQuery), responses(
        (status = 200, body = EditResult),
        (status = 409, body = EditResult,
            description = "Compare-and-swap conflict. Nothing was changed. `theirs` contains the current value."),
    ))]
pub async fn delete_key(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Params(query): Params<DeleteQuery>,
) -> Result<Response, ApiProblem> {
    let delete = DeleteKey { key: parse_key("key", &query.key)?, expected_revision: query.seen };
    let permit = state.console.auth.permit::<act::DeleteKeys>(&caller.0, Scope::Keys(id, delete.key.0.clone())).await?;
    Ok(edit_response(state.console.keys.delete_key(&permit, &delete).await?))
}

/// Merge two edits of a value
///
/// Performs a line-based three-way merge, for example after a write conflict. No key is read or written. Use the result
/// in your next write.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/merge", tag = "keys", params(("id" = ClusterId, Path)),
    request_body = MergeQuery, responses((status = 200, body = MergeResult)))]
pub async fn merge_key_values(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(query): Body<MergeQuery>,
) -> Result<Json<MergeResult>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ReadValues>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.merge_values(&permit, &query).await?))
}

/// Rename or copy a key
///
/// Runs in one transaction. Set `keep` to copy the key. The new key is attached to the same lease.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/move", tag = "keys", params(("id" = ClusterId, Path)),
    request_body = MoveKey, responses(
        (status = 200, body = EditResult),
        (status = 409, body = EditResult,
            description = "Compare-and-swap conflict. Nothing was changed. `theirs` contains the current value."),
    ))]
pub async fn move_key(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(request): Body<MoveKey>,
) -> Result<Response, ApiProblem> {
    let console = &state.console;
    let source_scope = Scope::Keys(id.clone(), request.from.0.clone());
    let from = if request.keep {
        MovePermit::Copy(console.auth.permit(&caller.0, source_scope).await?)
    } else {
        MovePermit::Rename(console.auth.permit(&caller.0, source_scope).await?)
    };
    let to = console.auth.permit::<act::WriteKeys>(&caller.0, Scope::Keys(id, request.to.0.clone())).await?;
    Ok(edit_response(console.keys.move_key(&from, &to, &request).await?))
}

/// Restore a key to an earlier revision
///
/// Send the `revision` and the `timeline` of a change in the key's history, and the history's `mod_revision` as `seen`.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/restore", tag = "keys", params(("id" = ClusterId, Path)),
    request_body = RestoreKey, responses(
        (status = 200, body = EditResult),
        (status = 409, body = EditResult,
            description = "Compare-and-swap conflict. Nothing was changed. `theirs` contains the current value."),
    ))]
pub async fn restore_key(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(restore): Body<RestoreKey>,
) -> Result<Response, ApiProblem> {
    let permit = state.console.auth.permit::<act::WriteKeys>(&caller.0, Scope::Keys(id, restore.key.0.clone())).await?;
    Ok(edit_response(state.console.keys.restore_key(&permit, &restore).await?))
}

/// List key changes that can be undone
///
/// Sorted newest first.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/keys/undos", tag = "keys", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<KeyUndo>)))]
pub async fn list_key_undos(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<KeyUndo>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::WriteKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.key_undos(&permit).await?))
}

/// Query parameters for undoing a key change.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct UndoQuery {
    /// Recreate a deleted key even if etcd's history no longer shows whether another client wrote it in the meantime.
    #[serde(default)]
    pub accept_unknown_history: bool,
    /// Recreate a deleted key without a lease if its lease has expired. The key then never expires.
    #[serde(default)]
    pub allow_permanent: bool,
}

/// Undo a key change
///
/// Succeeds only if the key has not been modified since the change. After etcd has compacted a deletion, the request
/// fails with status 409 and an error for the field `accept_unknown_history`, unless that parameter is set.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/keys/undos/{undo}", tag = "keys",
    params(("id" = ClusterId, Path), ("undo" = KeyUndoId, Path), UndoQuery), responses(
        (status = 200, body = EditResult),
        (status = 409, body = EditResult,
            description = "The key was modified after this change. Nothing was changed. `theirs` contains the current value."),
    ))]
pub async fn undo_key_edit(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, undo): Ids<ClusterId, KeyUndoId>,
    Params(query): Params<UndoQuery>,
) -> Result<Response, ApiProblem> {
    let permit = state.console.auth.permit::<act::WriteKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(edit_response(
        state.console.keys.undo_edit(&permit, &undo, query.accept_unknown_history, query.allow_permanent).await?,
    ))
}
