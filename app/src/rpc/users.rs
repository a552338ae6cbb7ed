//! User administration.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::auth::users::{LoginPolicy, OneTimeCode, SessionSummary, UserSummary};
use quorate_domain::{Role, RoleAssignment, SessionId, UserId};
use serde::{Deserialize, Serialize};

/// All data for the users page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct UsersPage {
    pub(crate) users: Vec<UserSummary>,
    pub(crate) policy: LoginPolicy,
    /// The active sessions of all users.
    pub(crate) sessions: Vec<SessionSummary>,
}

#[server(prefix = "/rpc", endpoint = "users", protocol = Wire)]
pub(crate) async fn users() -> Result<UsersPage, AppError> {
    let (console, permit) = authorize::<act::ViewUsers>().await?;
    let (users, policy) = (console.auth.users(&permit).await?, console.auth.login_policy(&permit).await?);
    let sessions = console.auth.sessions(&permit, None, request()?.session.public_id().as_ref()).await?;
    Ok(UsersPage { users, policy, sessions })
}

#[server(prefix = "/rpc", endpoint = "set_login_policy", protocol = Wire)]
pub(crate) async fn set_login_policy(policy: LoginPolicy) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    Ok(console.auth.set_login_policy(&permit, policy).await?)
}

/// Sets a user's per-cluster roles and ends that user's sessions.
#[server(prefix = "/rpc", endpoint = "set_cluster_roles", protocol = Wire)]
pub(crate) async fn set_cluster_roles(user: UserId, roles: Vec<RoleAssignment>) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    Ok(console.auth.set_cluster_roles(&permit, &user, &roles).await?)
}

/// Deletes a user, or withdraws an invitation.
#[server(prefix = "/rpc", endpoint = "delete_user", protocol = Wire)]
pub(crate) async fn delete_user(user: UserId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    Ok(console.auth.delete_user(&permit, &user).await?)
}

#[server(prefix = "/rpc", endpoint = "reset_second_factor", protocol = Wire)]
pub(crate) async fn reset_second_factor(user: UserId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    Ok(console.auth.reset_second_factor(&permit, &user).await?)
}

#[server(prefix = "/rpc", endpoint = "sessions", protocol = Wire)]
pub(crate) async fn sessions(user: UserId) -> Result<Vec<SessionSummary>, AppError> {
    let (console, permit) = authorize::<act::ViewUsers>().await?;
    Ok(console.auth.sessions(&permit, Some(&user), request()?.session.public_id().as_ref()).await?)
}

/// Ends one of a user's sessions, or all of them if `id` is `None`.
#[server(prefix = "/rpc", endpoint = "end_session", protocol = Wire)]
pub(crate) async fn end_session(user: UserId, id: Option<SessionId>) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    match id {
        Some(id) => console.auth.end_session(&permit, &user, &id).await?,
        None => _ = console.auth.end_sessions(&permit, &user).await?,
    }
    Ok(())
}

/// Creates a user and returns the one-time code for setting a password.
#[server(prefix = "/rpc", endpoint = "invite_user", protocol = Wire)]
pub(crate) async fn invite_user(name: String, role: Role) -> Result<OneTimeCode, AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    Ok(console.auth.invite_user(&permit, &name, role).await?)
}

/// Creates a service account.
#[server(prefix = "/rpc", endpoint = "add_service_user", protocol = Wire)]
pub(crate) async fn add_service_user(name: String, role: Role) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    console.auth.add_service_account(&permit, &name, role).await?;
    Ok(())
}

/// Changes a user's role and ends that user's sessions.
#[server(prefix = "/rpc", endpoint = "set_role", protocol = Wire)]
pub(crate) async fn set_role(user: UserId, role: Role) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    console.auth.set_role(&permit, &user, role).await?;
    Ok(())
}

/// Disables or enables a user.
#[server(prefix = "/rpc", endpoint = "set_disabled", protocol = Wire)]
pub(crate) async fn set_disabled(user: UserId, disabled: bool) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    console.auth.set_disabled(&permit, &user, disabled).await?;
    Ok(())
}

/// Invalidates a user's password and returns the one-time code for setting a new one.
#[server(prefix = "/rpc", endpoint = "reset_password", protocol = Wire)]
pub(crate) async fn reset_password(user: UserId) -> Result<OneTimeCode, AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    Ok(console.auth.reset_password(&permit, &user).await?)
}
