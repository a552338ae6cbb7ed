//! `/api/v1/users`: people and service users. A token needs to be made by the command line to change them.

use crate::{
    api::{
        caller::{Body, Caller, Id},
        problem::ApiProblem,
    },
    state::AppState,
};
use axum::{Json, extract::State};
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::{
    Problem, ProblemKind, Role, RoleIn, UserId,
    users::{LoginPolicy, OneTimeCode, UserSummary},
};
use serde::Deserialize;
use utoipa::ToSchema;

/// A service user to be.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddServiceUser {
    /// Name.
    pub name: String,
    /// Role.
    pub role: Role,
}

/// A user to be.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InviteUser {
    /// Login name.
    pub name: String,
    /// Role.
    pub role: Role,
}

/// What to change; at least one of the two.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeUser {
    /// Another role; all sessions end.
    pub role: Option<Role>,
    /// True disables (all sessions and tokens are dead), false enables.
    pub disabled: Option<bool>,
}

/// All users, persons and programs.
#[utoipa::path(get, path = "/api/v1/users", tag = "users", responses((status = 200, body = Vec<UserSummary>)))]
pub async fn list_users(State(state): State<AppState>, caller: Caller) -> Result<Json<Vec<UserSummary>>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.users(&permit).await?))
}

/// Invites a user; the answer holds the one-time code for `/invite`.
#[utoipa::path(post, path = "/api/v1/users", tag = "users", request_body = InviteUser,
    responses((status = 201, body = OneTimeCode)))]
pub async fn invite_user(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<InviteUser>,
) -> Result<(StatusCode, Json<OneTimeCode>), ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    Ok((StatusCode::CREATED, Json(state.console.auth.invite_user(&permit, &request.name, request.role).await?)))
}

/// Makes a service user: a program that never logs in and works with its tokens. It is changed and deleted as users are.
#[utoipa::path(post, path = "/api/v1/service-users", tag = "users", request_body = AddServiceUser,
    responses((status = 201, body = UserSummary)))]
pub async fn add_service_user(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<AddServiceUser>,
) -> Result<(StatusCode, Json<UserSummary>), ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    let added = state.console.auth.add_service_user(&permit, &request.name, request.role).await?;
    Ok((StatusCode::CREATED, Json(added)))
}

/// Changes a user's role, or disables or enables the user.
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
    let nothing = || Problem::new(ProblemKind::Invalid, "Say what to change: role, disabled, or both");
    Ok(Json(changed.ok_or_else(nothing)?))
}

/// Takes a user's password away and answers a one-time code to choose another.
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

/// Deletes a user, or withdraws an invitation; sessions, codes and tokens go along.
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

/// The clusters in which a user has a role of its own; everywhere else it is the one in the console.
#[utoipa::path(get, path = "/api/v1/users/{id}/cluster-roles", tag = "users", params(("id" = UserId, Path)),
    responses((status = 200, body = Vec<RoleIn>)))]
pub async fn list_cluster_roles(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
) -> Result<Json<Vec<RoleIn>>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.cluster_roles(&permit, &id).await?))
}

/// Replaces them; all sessions of the user end. Where the role is `none`, the cluster is not there for the user.
#[utoipa::path(put, path = "/api/v1/users/{id}/cluster-roles", tag = "users", params(("id" = UserId, Path)),
    request_body = Vec<RoleIn>, responses((status = 204)))]
pub async fn set_cluster_roles(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<UserId>,
    Body(roles): Body<Vec<RoleIn>>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageUsers>(&state.console).await?;
    state.console.auth.set_cluster_roles(&permit, &id, &roles).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Takes a user's second factor away, for one who lost it; all sessions of the user end.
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

/// What is asked of people who log in.
#[utoipa::path(get, path = "/api/v1/login-policy", tag = "users", responses((status = 200, body = LoginPolicy)))]
pub async fn get_login_policy(State(state): State<AppState>, caller: Caller) -> Result<Json<LoginPolicy>, ApiProblem> {
    let permit = caller.permit::<act::ViewUsers>(&state.console).await?;
    Ok(Json(state.console.auth.login_policy(&permit).await?))
}

/// Changes it; whoever is logged in stays so.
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
