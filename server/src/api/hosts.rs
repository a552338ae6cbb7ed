//! `/api/v1/hosts` and the console's public SSH key.

use crate::{
    api::{
        caller::{Body, Caller, Id, Ids, Params},
        problem::ApiProblem,
    },
    state::AppState,
};
use axum::{Json, extract::State};
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::{
    HostId, HostTaskId, SshKeyId,
    host::{ConsoleKey, Elevation, HostSummary, KeyPlaced, NewHost},
    host_ca::KnownHostsLines,
    host_history::HostEvent,
    host_task::HostTask,
    plan::Check,
};
use secrecy::SecretString;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Hosts to register.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddHosts {
    /// The hosts.
    pub hosts: Vec<NewHost>,
    /// Lines of a known_hosts file: a host that shows a key that they name for it is trusted at once.
    #[serde(default)]
    pub known_hosts: String,
    /// Whether the authorities of `@cert-authority` lines among them are trusted from now on.
    #[serde(default)]
    pub host_cas: bool,
}

/// The fingerprints a person compared.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TrustHost {
    /// `SHA256:…` of the keys to pin.
    pub fingerprints: Vec<String>,
}

/// Where and how a host is reached from now on.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EditHost {
    /// Name in the console.
    pub name: String,
    /// `user@address:port`.
    pub target: String,
    /// The registered host that it is reached through; directly if left out.
    #[serde(default)]
    pub jump: Option<HostId>,
    /// The key that its login is entered with; the console's own if left out.
    #[serde(default)]
    pub key: Option<SshKeyId>,
    /// How root is reached.
    pub elevation: Elevation,
}

/// A password for sudo. No `Debug`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SudoPassword {
    /// The password; null forgets the one that is kept.
    #[schema(value_type = Option<String>, format = Password)]
    pub password: Option<SecretString>,
}

/// The password of a host's login. No `Debug`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginPassword {
    /// Used once, and not kept.
    #[schema(value_type = String, format = Password)]
    pub password: SecretString,
}

/// What became of the console's key.
#[derive(Debug, Serialize, ToSchema)]
pub struct PlacedKey {
    /// Whether it was added or was there already.
    pub placed: KeyPlaced,
}

/// Which hosts.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct HostsQuery {
    /// Words that must all be found in name, labels, way in, system and addresses, or are `free` or `ready`; `key=value` is a label,
    /// `key=` any label of that key, `check=clock` a check that is not passed, and `-` before a word leaves out what has it. Without it
    /// all hosts.
    #[serde(default)]
    pub filter: String,
}

/// All hosts, or those that a filter lets through.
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

/// Registers hosts; their keys are fetched in the background.
#[utoipa::path(post, path = "/api/v1/hosts", tag = "hosts", request_body = AddHosts,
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

/// One host with its facts.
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

/// Changes where and how a host is reached.
#[utoipa::path(put, path = "/api/v1/hosts/{id}", tag = "hosts", params(("id" = HostId, Path)),
    request_body = EditHost, responses((status = 200, body = HostSummary)))]
pub async fn edit_host(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
    Body(request): Body<EditHost>,
) -> Result<Json<HostSummary>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    let EditHost { name, target, jump, key, elevation } = request;
    let edit = quorate_core::HostEdit { name, target, jump, key, elevation, sudo_password: None };
    state.console.hosts.edit_host(&permit, &id, edit).await?;
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host(&permit, &id).await?))
}

/// Replaces a host's labels, each as `key=value`; answers them as they are kept.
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

/// Which events.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct HistoryQuery {
    /// The `mark` of the last event of the page before.
    pub before: Option<String>,
    /// How many; at most 200.
    #[serde(default = "page")]
    pub limit: u32,
}

fn page() -> u32 {
    50
}

/// What happened to a host, and the operations that worked on it, newest first.
#[utoipa::path(get, path = "/api/v1/hosts/{id}/events", tag = "hosts", params(("id" = HostId, Path), HistoryQuery),
    responses((status = 200, body = Vec<HostEvent>)))]
pub async fn list_host_events(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
    Params(query): Params<HistoryQuery>,
) -> Result<Json<Vec<HostEvent>>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.host_events(&permit, &id, query.before.as_deref(), query.limit).await?))
}

/// Takes a host out of the console; the host is not touched.
#[utoipa::path(delete, path = "/api/v1/hosts/{id}", tag = "hosts", params(("id" = HostId, Path)),
    responses((status = 204)))]
pub async fn forget_host(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.hosts.forget_host(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Asks a host for its SSH keys again.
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

/// Pins the keys with these fingerprints; compare them with what the host itself shows first.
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

/// Gathers a host's facts anew and answers them.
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

/// The verdict on a host's facts.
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

/// What is still to be done on a host once it is back; the plan of `finish_removal` does one now.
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

/// Drops a task, so that nobody does it; the host is not touched.
#[utoipa::path(delete, path = "/api/v1/hosts/{id}/tasks/{task}", tag = "hosts",
    params(("id" = HostId, Path), ("task" = HostTaskId, Path)), responses((status = 204)))]
pub async fn forget_host_task(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, task): Ids<HostId, HostTaskId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    state.console.operations.forget_host_task(&permit, &id, &task).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Keeps (sealed) or forgets a host's sudo password.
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

/// Logs in to a trusted host with a password, once, and puts the console's public key into the login's authorized_keys.
#[utoipa::path(post, path = "/api/v1/hosts/{id}/authorized-key", tag = "hosts", params(("id" = HostId, Path)),
    request_body = LoginPassword, responses((status = 200, body = PlacedKey)))]
pub async fn place_ssh_key(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<HostId>,
    Body(request): Body<LoginPassword>,
) -> Result<Json<PlacedKey>, ApiProblem> {
    let permit = caller.permit::<act::ManageHosts>(&state.console).await?;
    let placed = state.console.hosts.place_key(&permit, &id, &request.password).await?;
    Ok(Json(PlacedKey { placed }))
}

/// The console's own public SSH key, with a shell line that installs it.
#[utoipa::path(get, path = "/api/v1/ssh-key", tag = "hosts", responses((status = 200, body = ConsoleKey)))]
pub async fn get_ssh_key(State(state): State<AppState>, caller: Caller) -> Result<Json<ConsoleKey>, ApiProblem> {
    let permit = caller.permit::<act::ViewHosts>(&state.console).await?;
    Ok(Json(state.console.hosts.console_key(&permit).await?))
}
