//! `/api/v1/clusters/{id}/etcd-auth`, `etcd-users` and `etcd-roles`: etcd's own users and roles.

use crate::api::caller::{Body, Caller, Id, Ids};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::keys::EtcdAuthChange;
use quorate_core::permit::act;
use quorate_domain::etcd::auth::{EtcdAuth, EtcdPermission};
use quorate_domain::{ClusterId, Scope};
use secrecy::SecretString;
use serde::Deserialize;
use utoipa::ToSchema;

/// The properties of an etcd user to set.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PutEtcdUser {
    /// The new password. If omitted, an existing user keeps its password and a new user gets a random password.
    #[schema(value_type = Option<String>, format = Password)]
    pub password: Option<SecretString>,
    /// The complete list of the user's roles. If omitted, the roles do not change.
    pub roles: Option<Vec<String>>,
}

/// The permissions of an etcd role.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PutEtcdRole {
    /// All permissions of the role.
    pub permissions: Vec<EtcdPermission>,
}

/// Get etcd's users, roles and authentication state
///
/// To enable or disable authentication, run the operation `set_authentication`.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/etcd-auth", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = EtcdAuth)))]
pub async fn get_etcd_auth(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<EtcdAuth>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ManageKeys>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.keys.etcd_auth(&permit).await?))
}

/// Create or change an etcd user
///
/// If this is the user that the console logs in as, the console stores the new password and refuses to revoke the role
/// `root`.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/etcd-users/{name}", tag = "clusters",
    params(("id" = ClusterId, Path), ("name" = String, Path)), request_body = PutEtcdUser, responses((status = 204)))]
pub async fn put_etcd_user(
    State(state): State<AppState>,
    caller: Caller,
    path: Ids<ClusterId, String>,
    Body(PutEtcdUser { password, roles }): Body<PutEtcdUser>,
) -> Result<StatusCode, ApiProblem> {
    apply_auth_change(&state, &caller, path, EtcdAuthChange::PutUser { password, roles }).await
}

/// Delete an etcd user
///
/// The console's own user cannot be deleted.
#[utoipa::path(delete, path = "/api/v1/clusters/{id}/etcd-users/{name}", tag = "clusters",
    params(("id" = ClusterId, Path), ("name" = String, Path)), responses((status = 204)))]
pub async fn delete_etcd_user(
    State(state): State<AppState>,
    caller: Caller,
    path: Ids<ClusterId, String>,
) -> Result<StatusCode, ApiProblem> {
    apply_auth_change(&state, &caller, path, EtcdAuthChange::DeleteUser).await
}

/// Create or change an etcd role
#[utoipa::path(put, path = "/api/v1/clusters/{id}/etcd-roles/{name}", tag = "clusters",
    params(("id" = ClusterId, Path), ("name" = String, Path)), request_body = PutEtcdRole, responses((status = 204)))]
pub async fn put_etcd_role(
    State(state): State<AppState>,
    caller: Caller,
    path: Ids<ClusterId, String>,
    Body(role): Body<PutEtcdRole>,
) -> Result<StatusCode, ApiProblem> {
    apply_auth_change(&state, &caller, path, EtcdAuthChange::PutRole(role.permissions)).await
}

/// Delete an etcd role
#[utoipa::path(delete, path = "/api/v1/clusters/{id}/etcd-roles/{name}", tag = "clusters",
    params(("id" = ClusterId, Path), ("name" = String, Path)), responses((status = 204)))]
pub async fn delete_etcd_role(
    State(state): State<AppState>,
    caller: Caller,
    path: Ids<ClusterId, String>,
) -> Result<StatusCode, ApiProblem> {
    apply_auth_change(&state, &caller, path, EtcdAuthChange::DeleteRole).await
}

async fn apply_auth_change(
    state: &AppState,
    caller: &Caller,
    Ids(id, name): Ids<ClusterId, String>,
    change: EtcdAuthChange,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    state.console.keys.change_etcd_auth(&permit, name, change).await?;
    Ok(StatusCode::NO_CONTENT)
}
