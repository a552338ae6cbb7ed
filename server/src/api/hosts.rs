//! `/api/v1/hosts` and the console's public SSH key.

use crate::api::caller::{Body, Caller, Id, Ids, Params};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::hosts::ca::KnownHostsLines;
use quorate_domain::hosts::{ConsoleKey, Elevation, HostSummary, KeyInstallResult, NewHost};
use quorate_domain::operations::host_history::HostEvent;
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::operations::plan::Check;
use quorate_domain::{HostId, HostTaskId, SshKeyId};
use secrecy::SecretString;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Hosts to register.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddHosts {
    /// The hosts to add.
    pub hosts: Vec<NewHost>,
    /// Lines from a known_hosts file. A host whose key matches its entry is trusted immediately.
    #[serde(default)]
    pub known_hosts: String,
    /// Whether to also trust the CAs in `@cert-authority` lines.
    #[serde(default)]
    pub host_cas: bool,
}

/// Host key fingerprints that you have verified.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TrustHost {
    /// Fingerprints (`SHA256:…`) of the host keys to pin.
    pub fingerprints: Vec<String>,
}

/// New connection settings for a host.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EditHost {
    /// Name in the console.
    pub name: String,
    /// `user@address:port`.
    pub target: String,
    /// Registered host to use as the jump host, or null to connect directly.
    #[serde(default)]
    pub jump: Option<HostId>,
    /// SSH key to log in with, or null for the console's key.
    #[serde(default)]
    pub key: Option<SshKeyId>,
    /// Privilege escalation method.
    pub elevation: Elevation,
    /// A new sudo password. Required if a host that uses a password gets the address of another machine.
    #[schema(value_type = Option<String>, format = Password)]
    pub sudo_password: Option<SecretString>,
}

/// The sudo password of a host.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SudoPassword {
    /// The password, or null to delete the stored password.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(value_type = Option<String>, format = Password, required)]
    pub password: Option<SecretString>,
}

/// The password of a host's SSH user.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginPassword {
    /// The password. It is used for one login and is not stored.
    #[schema(value_type = String, format = Password)]
    pub password: SecretString,
}

/// Result of installing the console's SSH key.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = PlacedKey)]
pub struct InstalledKey {
    /// Whether the key was added or already present.
    pub placed: KeyInstallResult,
}

/// Query parameters for listing hosts.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct HostsQuery {
    /// Search terms. Each term must match the name, labels, SSH connection, operating system or addresses, or be `free`
    /// or `ready`. `key=value` matches a label, `key=` matches any label with that key, `check=clock` matches hosts
    /// that do not pass that check, and a leading `-` excludes matches. Default: all hosts.
    #[serde(default)]
    pub filter: String,
}

/// List hosts
#[utoipa::path(get, path = "/api/v1/hosts", tag = "hosts", params(HostsQuery),
    responses((status = 200, body = Vec<HostSummary>)))]
pub async fn list_hosts(
    State(state): State<AppState>,
    caller: Caller,
    Params(query): Params<HostsQuery>,
) -> Result<Json<Vec<HostSummary>>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.filtered_hosts(&permit, &query.filter).await?))
}

/// Add hosts
///
/// Host keys are fetched in the background.
#[utoipa::path(post, path = "/api/v1/hosts", tag = "hosts",
    request_body(content = AddHosts, example = json!({"hosts": [{"target": "ops@10.0.0.11:22", "name": "db1"}]})),
    responses((status = 201, body = Vec<HostSummary>)))]
pub async fn add_hosts(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<AddHosts>,
) -> Result<(StatusCode, Json<Vec<HostSummary>>), ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    let lines = KnownHostsLines { known_hosts: request.known_hosts, host_cas: request.host_cas };
    Ok((StatusCode::CREATED, Json(state.console.hosts.add_hosts(&permit, request.hosts, None, &lines).await?)))
}

/// Get a host and its facts
#[utoipa::path(get, path = "/api/v1/hosts/{id}", tag = "hosts", params(("id" = HostId, Path)),
    responses((status = 200, body = HostSummary)))]
pub async fn get_host(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
) -> Result<Json<HostSummary>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host(&permit, &id).await?))
}

/// Update the connection settings of a host
#[utoipa::path(put, path = "/api/v1/hosts/{id}", tag = "hosts", params(("id" = HostId, Path)),
    request_body = EditHost, responses((status = 200, body = HostSummary)))]
pub async fn edit_host(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
    Body(request): Body<EditHost>,
) -> Result<Json<HostSummary>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    let EditHost { name, target, jump, key, elevation, sudo_password } = request;
    let edit = quorate_core::HostEdit { name, target, jump, key, elevation, sudo_password };
    state.console.hosts.edit_host(&permit, &id, edit).await?;
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host(&permit, &id).await?))
}

/// Replace host labels
///
/// Each label has the form `key=value`. Returns the stored labels.
#[utoipa::path(put, path = "/api/v1/hosts/{id}/labels", tag = "hosts", params(("id" = HostId, Path)),
    request_body = Vec<String>, responses((status = 200, body = Vec<String>)))]
pub async fn set_host_labels(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
    Body(labels): Body<Vec<String>>,
) -> Result<Json<Vec<String>>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.set_host_labels(&permit, &id, &labels).await?))
}

/// Pagination of host events.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct HostEventsQuery {
    /// The `mark` of the last event on the previous page.
    pub before: Option<String>,
    /// Page size, at most 200.
    #[serde(default = "default_page_size")]
    pub limit: u32,
}

fn default_page_size() -> u32 {
    50
}

/// List host events
///
/// Includes the operations that ran on the host. Sorted newest first.
#[utoipa::path(get, path = "/api/v1/hosts/{id}/events", tag = "hosts", params(("id" = HostId, Path), HostEventsQuery),
    responses((status = 200, body = Vec<HostEvent>)))]
pub async fn list_host_events(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
    Params(query): Params<HostEventsQuery>,
) -> Result<Json<Vec<HostEvent>>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host_events(&permit, &id, query.before.as_deref(), query.limit).await?))
}

/// Remove a host from the console
///
/// Nothing is changed on the host.
#[utoipa::path(delete, path = "/api/v1/hosts/{id}", tag = "hosts", params(("id" = HostId, Path)),
    responses((status = 204)))]
pub async fn forget_host(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.hosts.remove_host(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Fetch the host keys again
#[utoipa::path(post, path = "/api/v1/hosts/{id}/keys", tag = "hosts", params(("id" = HostId, Path)),
    responses((status = 200, body = HostSummary)))]
pub async fn fetch_host_keys(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
) -> Result<Json<HostSummary>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.hosts.fetch_host_keys(&permit, &id).await?;
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host(&permit, &id).await?))
}

/// Trust a host
///
/// Pins the host keys with the given fingerprints. Verify the fingerprints on the host first.
#[utoipa::path(post, path = "/api/v1/hosts/{id}/trust", tag = "hosts", params(("id" = HostId, Path)),
    request_body = TrustHost, responses((status = 200, body = HostSummary)))]
pub async fn trust_host(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
    Body(request): Body<TrustHost>,
) -> Result<Json<HostSummary>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.hosts.trust_host(&permit, &id, request.fingerprints).await?;
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host(&permit, &id).await?))
}

/// Refresh host facts
///
/// Returns the host with its new facts.
#[utoipa::path(post, path = "/api/v1/hosts/{id}/facts", tag = "hosts", params(("id" = HostId, Path)),
    responses((status = 200, body = HostSummary)))]
pub async fn check_host(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
) -> Result<Json<HostSummary>, ApiProblem> {
    let permit = caller.permit::<act::CheckHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.check_host(&permit, &id).await?))
}

/// List host check results
#[utoipa::path(get, path = "/api/v1/hosts/{id}/checks", tag = "hosts", params(("id" = HostId, Path)),
    responses((status = 200, body = Vec<Check>)))]
pub async fn list_host_checks(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
) -> Result<Json<Vec<Check>>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host_checks(&permit, &id).await?))
}

/// List pending host tasks
///
/// These tasks are waiting for the host to become reachable again. To run a task now, plan a `finish_removal`
/// operation.
#[utoipa::path(get, path = "/api/v1/hosts/{id}/tasks", tag = "hosts", params(("id" = HostId, Path)),
    responses((status = 200, body = Vec<HostTask>)))]
pub async fn list_host_tasks(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
) -> Result<Json<Vec<HostTask>>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.operations.host_tasks(&permit, &id).await?))
}

/// Discard a pending host task
///
/// The task will not run. Nothing is changed on the host.
#[utoipa::path(delete, path = "/api/v1/hosts/{id}/tasks/{task}", tag = "hosts",
    params(("id" = HostId, Path), ("task" = HostTaskId, Path)), responses((status = 204)))]
pub async fn forget_host_task(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, task): Ids<HostId, HostTaskId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.operations.discard_host_task(&permit, &id, &task).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Set or delete the sudo password of a host
///
/// The password is stored encrypted.
#[utoipa::path(put, path = "/api/v1/hosts/{id}/sudo-password", tag = "hosts", params(("id" = HostId, Path)),
    request_body = SudoPassword, responses((status = 204)))]
pub async fn set_sudo_password(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
    Body(request): Body<SudoPassword>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.hosts.set_sudo_password(&permit, &id, request.password).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Install the console's SSH key on a host
///
/// Logs in to a trusted host once with a password and adds the console's public key to the user's authorized_keys.
#[utoipa::path(post, path = "/api/v1/hosts/{id}/authorized-key", tag = "hosts", params(("id" = HostId, Path)),
    request_body = LoginPassword, responses((status = 200, body = InstalledKey)))]
pub async fn place_ssh_key(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
    Body(request): Body<LoginPassword>,
) -> Result<Json<InstalledKey>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    let placed = state.console.hosts.install_console_key(&permit, &id, &request.password).await?;
    Ok(Json(InstalledKey { placed }))
}

/// Get the console's public SSH key
///
/// Includes a shell command that installs the key.
#[utoipa::path(get, path = "/api/v1/ssh-key", tag = "hosts", responses((status = 200, body = ConsoleKey)))]
pub async fn get_ssh_key(State(state): State<AppState>, caller: Caller) -> Result<Json<ConsoleKey>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.console_key(&permit).await?))
}
