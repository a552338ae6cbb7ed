//! `/api/v1/vaults`: backup storage for snapshots. Secrets are write-only.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_core::permit::act;
use quorate_domain::VaultId;
use quorate_domain::backups::snapshots::{DefaultVault, Encryption, NewVault, StorageScan, Vault, VaultLocation};
use quorate_domain::json_u64::JsonU64;
use secrecy::SecretString;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Backup storage settings and secrets.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = GivenVault)]
pub struct StorageRequest {
    /// Name in the console.
    pub name: String,
    /// Storage location.
    pub place: VaultLocation,
    /// Maximum total size of all snapshots, in bytes. Default: unlimited.
    pub budget: Option<JsonU64>,
    /// The age recipient (`age1…`) to encrypt new snapshots for.
    pub recipient: Option<String>,
    /// Required instead of `recipient` for new storage, and to turn encryption off.
    pub encryption: Option<Encryption>,
    /// Secret access key for S3-compatible storage. Omit it to keep the stored key, unless the endpoint changes.
    #[schema(value_type = Option<String>, format = Password)]
    pub secret_access_key: Option<SecretString>,
    /// The session token of a temporary access key. Send it together with `secret_access_key`; a new secret without it
    /// deletes the stored token.
    #[schema(value_type = Option<String>, format = Password)]
    pub session_token: Option<SecretString>,
    /// The age identity (`AGE-SECRET-KEY-1…`) that decrypts snapshots. It is added to the stored identities, which
    /// older files need. An empty string deletes all of them.
    #[schema(value_type = Option<String>, format = Password)]
    pub identity: Option<SecretString>,
}

impl StorageRequest {
    fn split(self) -> (NewVault, NewVaultSecrets) {
        let Self { name, place, budget, recipient, encryption, secret_access_key, session_token, identity } = self;
        (
            NewVault { name, location: place, budget, recipient, encryption },
            NewVaultSecrets { secret_access_key, session_token, identity },
        )
    }
}

/// Saved backup storage.
#[derive(Serialize, ToSchema)]
pub struct SavedVault {
    #[serde(flatten)]
    vault: Vault,
    /// The age identity, only after `"encryption": "generate"`. Keep it on another machine: without it, the backups
    /// are lost with the console.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = Password)]
    identity: Option<String>,
}

impl SavedVault {
    async fn new(state: &AppState, caller: &Caller, vault: Vault, generated: bool) -> Result<Self, ApiProblem> {
        if !generated {
            return Ok(Self { vault, identity: None });
        }
        let permit = caller.permit::<act::ReadSnapshots>(&state.console).await?;
        let file = state.console.backups.unsaved_vault_identity(&permit, &vault.id).await?;
        Ok(Self { vault, identity: Some(file.trim_end().to_owned()) })
    }
}

/// List backup storage locations
///
/// Sorted oldest first. Unless an entry has `is_default`, the first entry is the default.
#[utoipa::path(get, path = "/api/v1/vaults", tag = "snapshots", responses((status = 200, body = Vec<Vault>)))]
pub async fn list_vaults(State(state): State<AppState>, caller: Caller) -> Result<Json<Vec<Vault>>, ApiProblem> {
    let permit = caller.permit::<act::ViewSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.vaults(&permit).await?))
}

/// Add backup storage
///
/// The location is tested before it is saved. The request needs either `recipient` or `encryption`.
#[utoipa::path(post, path = "/api/v1/vaults", tag = "snapshots", request_body = StorageRequest,
    responses((status = 201, body = SavedVault)))]
pub async fn create_vault(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<StorageRequest>,
) -> Result<(StatusCode, Json<SavedVault>), ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    let (vault, secrets) = request.split();
    let generated = vault.encryption == Some(Encryption::Generate);
    let vault = state.console.backups.create_vault(&permit, vault, secrets).await?;
    Ok((StatusCode::CREATED, Json(SavedVault::new(&state, &caller, vault, generated).await?)))
}

/// Get a backup storage location
#[utoipa::path(get, path = "/api/v1/vaults/{id}", tag = "snapshots", params(("id" = VaultId, Path)),
    responses((status = 200, body = Vault)))]
pub async fn get_vault(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<VaultId>,
) -> Result<Json<Vault>, ApiProblem> {
    let permit = caller.permit::<act::ViewSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.vault(&permit, &id).await?))
}

/// Update backup storage
///
/// The new settings are tested before they are saved.
#[utoipa::path(put, path = "/api/v1/vaults/{id}", tag = "snapshots", params(("id" = VaultId, Path)),
    request_body = StorageRequest, responses((status = 200, body = SavedVault)))]
pub async fn edit_vault(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<VaultId>,
    Body(request): Body<StorageRequest>,
) -> Result<Json<SavedVault>, ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    let (vault, secrets) = request.split();
    let generated = vault.encryption == Some(Encryption::Generate);
    let vault = state.console.backups.edit_vault(&permit, &id, vault, secrets).await?;
    Ok(Json(SavedVault::new(&state, &caller, vault, generated).await?))
}

/// Remove backup storage from the console
///
/// The storage must have no snapshots or schedules. Files in it are not deleted.
#[utoipa::path(delete, path = "/api/v1/vaults/{id}", tag = "snapshots", params(("id" = VaultId, Path)),
    responses((status = 204)))]
pub async fn delete_vault(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<VaultId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    state.console.backups.delete_vault(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Choose the default backup storage
///
/// New schedules, snapshots, uploads, continuous backups and console backups go there unless they name other storage.
#[utoipa::path(put, path = "/api/v1/console/default-vault", tag = "snapshots", request_body = DefaultVault,
    responses((status = 204)))]
pub async fn set_default_vault(
    State(state): State<AppState>,
    caller: Caller,
    Body(choice): Body<DefaultVault>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    state.console.backups.set_default_vault(&permit, &choice).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Test backup storage
///
/// Writes, reads and deletes a test file. `problem` in the response reports a failure.
#[utoipa::path(post, path = "/api/v1/vaults/{id}/try", tag = "snapshots", params(("id" = VaultId, Path)),
    responses((status = 200, body = Vault)))]
pub async fn try_vault(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<VaultId>,
) -> Result<Json<Vault>, ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.test_vault(&permit, &id).await?))
}

/// Scan backup storage
///
/// Adds the snapshots that have a manifest to the catalog, and marks those without a file as failed.
#[utoipa::path(post, path = "/api/v1/vaults/{id}/scan", tag = "snapshots", params(("id" = VaultId, Path)),
    responses((status = 200, body = StorageScan)))]
pub async fn scan_vault(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<VaultId>,
) -> Result<Json<StorageScan>, ApiProblem> {
    let permit = caller.permit::<act::ManageSnapshots>(&state.console).await?;
    Ok(Json(state.console.backups.scan_vault(&permit, &id).await?))
}
