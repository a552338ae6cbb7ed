//! `/api/v1/users`: users and service accounts. Changes require an API token that was created on the command line.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::auth::users::{LoginPolicy, OneTimeCode, UserSummary};
use quorate_domain::{Problem, ProblemKind, Role, RoleAssignment, UserId};
use serde::Deserialize;
use utoipa::ToSchema;

/// A service account to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddServiceUser {
    /// Name of the service account.
    pub name: String,
    /// Console role of the service account.
    pub role: Role,
}

/// A user to invite.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InviteUser {
    /// Login name.
    pub name: String,
    /// Console role of the user.
    pub role: Role,
}

/// Changes to a user. At least one field is required.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeUser {
    /// New role. Changing the role ends all of the user's sessions.
    pub role: Option<Role>,
    /// True disables the user, including all sessions and tokens. False enables the user.
    pub disabled: Option<bool>,
}

/// List users and service accounts
#[utoipa::path(get, path = "/api/v1/users", tag = "users", responses((status = 200, body = Vec<UserSummary>)))]
pub async fn list_users(State(state): State<AppState>, caller: Caller) -> Result<Json<Vec<UserSummary>>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.users(&permit).await?))
}

/// Invite a user
///
/// The response contains the one-time code for `/invite`.
#[utoipa::path(post, path = "/api/v1/users", tag = "users",
    request_body(content = InviteUser, example = json!({"name": "anna", "role": "operator"})),
    responses((status = 201, body = OneTimeCode)))]
pub async fn invite_user(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<InviteUser>,
) -> Result<(StatusCode, Json<OneTimeCode>), ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    Ok((StatusCode::CREATED, Json(state.console.auth.invite_user(&permit, &request.name, request.role).await?)))
}

/// Create a service account
///
/// A service account cannot log in and uses only API tokens. Update and delete it like any other user.
#[utoipa::path(post, path = "/api/v1/service-users", tag = "users",
    request_body(content = AddServiceUser, example = json!({"name": "ci-bot", "role": "operator"})),
    responses((status = 201, body = UserSummary)))]
pub async fn add_service_user(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<AddServiceUser>,
) -> Result<(StatusCode, Json<UserSummary>), ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    let added = state.console.auth.add_service_account(&permit, &request.name, request.role).await?;
    Ok((StatusCode::CREATED, Json(added)))
}

/// Update a user
///
/// Changes the role, or disables or enables the user.
#[utoipa::path(patch, path = "/api/v1/users/{id}", tag = "users", params(("id" = UserId, Path)),
    request_body = ChangeUser, responses((status = 200, body = UserSummary)))]
pub async fn change_user(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
    Body(request): Body<ChangeUser>,
) -> Result<Json<UserSummary>, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    let mut changed = None;
    if let Some(role) = request.role {
        changed = Some(state.console.auth.set_role(&permit, &id, role).await?);
    }
    if let Some(disabled) = request.disabled {
        changed = Some(state.console.auth.set_disabled(&permit, &id, disabled).await?);
    }
    let no_changes = || Problem::new(ProblemKind::Invalid, "Specify role, disabled, or both");
    Ok(Json(changed.ok_or_else(no_changes)?))
}

/// Reset a user's password
///
/// Removes the password and returns a one-time code for setting a new password.
#[utoipa::path(post, path = "/api/v1/users/{id}/reset-password", tag = "users", params(("id" = UserId, Path)),
    responses((status = 200, body = OneTimeCode)))]
pub async fn reset_user_password(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
) -> Result<Json<OneTimeCode>, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    Ok(Json(state.console.auth.reset_password(&permit, &id).await?))
}

/// Delete a user or withdraw an invitation
///
/// Also deletes the user's sessions, one-time codes and API tokens.
#[utoipa::path(delete, path = "/api/v1/users/{id}", tag = "users", params(("id" = UserId, Path)),
    responses((status = 204)))]
pub async fn delete_user(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.delete_user(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List a user's cluster roles
///
/// In clusters that are not listed, the user's console role applies.
#[utoipa::path(get, path = "/api/v1/users/{id}/cluster-roles", tag = "users", params(("id" = UserId, Path)),
    responses((status = 200, body = Vec<RoleAssignment>)))]
pub async fn list_cluster_roles(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
) -> Result<Json<Vec<RoleAssignment>>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.cluster_roles(&permit, &id).await?))
}

/// Replace a user's cluster roles
///
/// Ends all of the user's sessions. The role `none` hides the cluster from the user.
#[utoipa::path(put, path = "/api/v1/users/{id}/cluster-roles", tag = "users", params(("id" = UserId, Path)),
    request_body = Vec<RoleAssignment>, responses((status = 204)))]
pub async fn set_cluster_roles(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
    Body(roles): Body<Vec<RoleAssignment>>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.set_cluster_roles(&permit, &id, &roles).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Reset a user's two-factor authentication
///
/// Removes a lost second factor and ends all of the user's sessions.
#[utoipa::path(delete, path = "/api/v1/users/{id}/second-factor", tag = "users", params(("id" = UserId, Path)),
    responses((status = 204)))]
pub async fn reset_second_factor(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.reset_second_factor(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get the login policy
#[utoipa::path(get, path = "/api/v1/login-policy", tag = "users", responses((status = 200, body = LoginPolicy)))]
pub async fn get_login_policy(State(state): State<AppState>, caller: Caller) -> Result<Json<LoginPolicy>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.login_policy(&permit).await?))
}

/// Update the login policy
///
/// Existing sessions are not affected.
#[utoipa::path(put, path = "/api/v1/login-policy", tag = "users", request_body = LoginPolicy,
    responses((status = 204)))]
pub async fn set_login_policy(
    State(state): State<AppState>,
    caller: Caller,
    Body(policy): Body<LoginPolicy>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.set_login_policy(&permit, policy).await?;
    Ok(StatusCode::NO_CONTENT)
}
