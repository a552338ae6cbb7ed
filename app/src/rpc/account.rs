//! The caller's second factor and sessions.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use crate::session::SecretInput;
use leptos::prelude::*;
// Import the module instead of its types: `#[server]` generates a type per function, and the names could collide.
use quorate_domain::SessionId;
use quorate_domain::auth::users;

/// Completes a pending login with an authenticator code or a recovery code.
#[server(prefix = "/rpc", endpoint = "finish_login", protocol = Wire)]
pub(crate) async fn finish_login(code: SecretInput, #[server(default)] next: String) -> Result<(), AppError> {
    let context = request()?;
    let user =
        context.console.auth.finish_login(&context.pending_login()?, &code.into_secret(), &context.source).await?;
    context.session.log_in(user).await?;
    redirect_if_form_post(crate::routes::safe_redirect_path(&next));
    Ok(())
}

/// Starts second-factor enrolment during a pending login.
#[server(prefix = "/rpc", endpoint = "begin_enrolment", protocol = Wire)]
pub(crate) async fn begin_enrolment() -> Result<users::TotpEnrolment, AppError> {
    let context = request()?;
    Ok(context.console.auth.enrol_during_login(&context.pending_login()?).await?)
}

/// Confirms the enrolment and completes the login.
#[server(prefix = "/rpc", endpoint = "finish_enrolment", protocol = Wire)]
pub(crate) async fn finish_enrolment(code: SecretInput) -> Result<users::RecoveryCodes, AppError> {
    let context = request()?;
    let pending_login = context.pending_login()?;
    let (user, codes) =
        context.console.auth.finish_enrolment(&pending_login, &code.into_secret(), &context.source).await?;
    context.session.log_in(user).await?;
    Ok(codes)
}

/// Returns the status of the caller's second factor.
#[server(prefix = "/rpc", endpoint = "second_factor", protocol = Wire)]
pub(crate) async fn second_factor() -> Result<users::TwoFactorStatus, AppError> {
    let (console, actor) = caller()?;
    Ok(console.auth.own_second_factor(&actor).await?)
}

/// Starts second-factor enrolment for the caller.
#[server(prefix = "/rpc", endpoint = "enrol", protocol = Wire)]
pub(crate) async fn enrol() -> Result<users::TotpEnrolment, AppError> {
    let (console, actor) = caller()?;
    Ok(console.auth.enrol_own_second_factor(&actor).await?)
}

/// Activates the second factor after verifying a code from the authenticator app.
#[server(prefix = "/rpc", endpoint = "confirm_enrolment", protocol = Wire)]
pub(crate) async fn confirm_enrolment(code: SecretInput) -> Result<users::RecoveryCodes, AppError> {
    let (console, actor) = caller()?;
    Ok(console.auth.confirm_own_second_factor(&actor, &code.into_secret()).await?)
}

/// Replaces the caller's recovery codes.
#[server(prefix = "/rpc", endpoint = "renew_recovery_codes", protocol = Wire)]
pub(crate) async fn renew_recovery_codes() -> Result<users::RecoveryCodes, AppError> {
    let (console, actor) = caller()?;
    Ok(console.auth.renew_recovery_codes(&actor).await?)
}

#[server(prefix = "/rpc", endpoint = "remove_second_factor", protocol = Wire)]
pub(crate) async fn remove_second_factor() -> Result<(), AppError> {
    let (console, actor) = caller()?;
    Ok(console.auth.remove_own_second_factor(&actor).await?)
}

#[server(prefix = "/rpc", endpoint = "own_sessions", protocol = Wire)]
pub(crate) async fn own_sessions() -> Result<Vec<users::SessionSummary>, AppError> {
    let (console, actor) = caller()?;
    Ok(console.auth.own_sessions(&actor, request()?.session.public_id().as_ref()).await?)
}

/// Ends one of the caller's sessions, or all other sessions if `id` is `None`.
#[server(prefix = "/rpc", endpoint = "end_own_session", protocol = Wire)]
pub(crate) async fn end_own_session(id: Option<SessionId>) -> Result<(), AppError> {
    let (console, actor) = caller()?;
    match id {
        Some(id) => console.auth.end_own_session(&actor, &id).await?,
        None => _ = console.auth.end_other_sessions(&actor, request()?.session.public_id().as_ref()).await?,
    }
    Ok(())
}
