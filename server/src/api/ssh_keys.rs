//! `/api/v1/ssh-keys`: SSH keys and agents for logging in to hosts, other than the console's own key.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::hosts::ssh_keys::NewSshKey;
use quorate_core::permit::act;
use quorate_domain::SshKeyId;
use quorate_domain::hosts::ssh_key::SshKey;
use secrecy::SecretString;
use serde::Deserialize;
use utoipa::ToSchema;

/// An SSH private key to import.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportSshKey {
    /// Name in the console.
    pub name: String,
    /// Contents of the key file, in any format that OpenSSH reads. Stored encrypted and never returned.
    #[schema(value_type = String, format = Password)]
    pub private_key: SecretString,
    /// Passphrase of the key. Used once and not stored.
    #[schema(value_type = Option<String>, format = Password)]
    #[serde(default)]
    pub passphrase: Option<SecretString>,
}

/// An SSH agent on the console's machine.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddSshAgent {
    /// Name in the console.
    pub name: String,
    /// Absolute path of the agent's socket.
    pub socket: String,
}

/// List SSH keys and agents
///
/// Includes the keys that each agent currently offers.
#[utoipa::path(get, path = "/api/v1/ssh-keys", tag = "hosts", responses((status = 200, body = Vec<SshKey>)))]
pub async fn list_ssh_keys(State(state): State<AppState>, caller: Caller) -> Result<Json<Vec<SshKey>>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.ssh_keys(&permit).await?))
}

/// Import an SSH private key
///
/// The key is stored encrypted.
#[utoipa::path(post, path = "/api/v1/ssh-keys", tag = "hosts", request_body = ImportSshKey,
    responses((status = 201, body = SshKey)))]
pub async fn import_ssh_key(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<ImportSshKey>,
) -> Result<(StatusCode, Json<SshKey>), ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    let ImportSshKey { name, private_key, passphrase } = request;
    let key = state.console.hosts.import_ssh_key(&permit, NewSshKey { name, private_key, passphrase }).await?;
    Ok((StatusCode::CREATED, Json(key)))
}

/// Add an SSH agent
///
/// The agent must be reachable.
#[utoipa::path(post, path = "/api/v1/ssh-keys/agents", tag = "hosts", request_body = AddSshAgent,
    responses((status = 201, body = SshKey)))]
pub async fn add_ssh_agent(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<AddSshAgent>,
) -> Result<(StatusCode, Json<SshKey>), ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    let key = state.console.hosts.add_ssh_agent(&permit, request.name, request.socket).await?;
    Ok((StatusCode::CREATED, Json(key)))
}

/// Remove an SSH key or agent
///
/// Fails if a host uses the key or agent. Nothing is changed on any host.
#[utoipa::path(delete, path = "/api/v1/ssh-keys/{id}", tag = "hosts", params(("id" = SshKeyId, Path)),
    responses((status = 204)))]
pub async fn delete_ssh_key(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<SshKeyId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.hosts.delete_ssh_key(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}
