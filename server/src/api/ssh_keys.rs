//! `/api/v1/ssh-keys`: keys that hosts are entered with, beside the console's own.

use crate::{
    api::{
        caller::{Body, Caller, Id},
        problem::ApiProblem,
    },
    state::AppState,
};
use axum::{Json, extract::State};
use http::StatusCode;
use quorate_core::{hosts::ssh_keys::NewSshKey, permit::act};
use quorate_domain::{SshKeyId, ssh_key::SshKey};
use secrecy::SecretString;
use serde::Deserialize;
use utoipa::ToSchema;

/// A private key. No `Debug`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportSshKey {
    /// What it is called here.
    pub name: String,
    /// The file's text, in any form that OpenSSH reads. Kept sealed, never shown again.
    #[schema(value_type = String, format = Password)]
    pub private_key: SecretString,
    /// What protects it; used once, and not kept.
    #[schema(value_type = Option<String>, format = Password)]
    #[serde(default)]
    pub passphrase: Option<SecretString>,
}

/// An ssh agent on the console's machine.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddSshAgent {
    /// What it is called here.
    pub name: String,
    /// The absolute path of its socket.
    pub socket: String,
}

/// All keys and agents, with what the agents offer now.
#[utoipa::path(get, path = "/api/v1/ssh-keys", tag = "hosts", responses((status = 200, body = Vec<SshKey>)))]
pub async fn list_ssh_keys(State(state): State<AppState>, caller: Caller) -> Result<Json<Vec<SshKey>>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.ssh_keys(&permit).await?))
}

/// Opens a private key and keeps it sealed.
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

/// Notes an ssh agent, which has to answer.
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

/// Forgets a key or an agent that no host is entered with; hosts are not touched.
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
