//! Setup, login, logout, invitations, reauthentication and password changes.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use crate::session::SecretInput;
use leptos::prelude::*;
use quorate_domain::Problem;
#[cfg(feature = "ssr")]
use quorate_domain::auth::oidc::PasswordLoginPolicy;
use quorate_domain::auth::users::{LoginStep, SessionInfo};
use serde::{Deserialize, Serialize};

/// Whether the first admin has yet to be created.
#[server(prefix = "/rpc", endpoint = "setup_needed", protocol = Wire)]
pub(crate) async fn setup_needed() -> Result<bool, AppError> {
    Ok(request()?.console.auth.setup_needed().await?)
}

/// Returns the caller's session, or `None` if it has ended.
#[server(prefix = "/rpc", endpoint = "session", protocol = Wire)]
pub(crate) async fn current_session() -> Result<Option<SessionInfo>, AppError> {
    Ok(request()?.actor.map(|actor| actor.session_info()))
}

/// The single sign-on options of the login page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SsoLoginOptions {
    /// The label of the single sign-on button, if single sign-on is enabled.
    pub(crate) button: Option<String>,
    /// Whether only admins may log in with a password.
    pub(crate) admins_only: bool,
    /// The error from this browser's last single sign-on attempt.
    #[serde(rename = "refused")]
    pub(crate) sso_error: Option<Problem>,
}

#[server(prefix = "/rpc", endpoint = "login_offer", protocol = Wire)]
pub(crate) async fn login_options() -> Result<SsoLoginOptions, AppError> {
    let context = request()?;
    let offer = context.console.auth.sso_login_options().await?;
    let admins_only = offer.as_ref().is_some_and(|offer| offer.1 == PasswordLoginPolicy::Admins);
    Ok(SsoLoginOptions {
        button: offer.map(|offer| offer.0),
        admins_only,
        sso_error: context.session.sso_error().await?,
    })
}

/// Creates the first admin with the one-time setup code and logs that user in.
#[server(prefix = "/rpc", endpoint = "setup", protocol = Wire)]
pub(crate) async fn redeem_setup(code: SecretInput, name: String, password: SecretInput) -> Result<(), AppError> {
    let context = request()?;
    let code = code.into_secret();
    let user = context.console.auth.redeem_setup(&code, &name, password.into_secret(), &context.source).await?;
    context.session.log_in(user).await?;
    redirect_if_form_post(crate::routes::ADD_HOSTS);
    Ok(())
}

/// Verifies the password. Returns whether the login is complete or still needs a second factor.
#[server(prefix = "/rpc", endpoint = "login", protocol = Wire)]
pub(crate) async fn log_in(
    name: String,
    password: SecretInput,
    #[server(default)] next: String,
) -> Result<LoginStep, AppError> {
    let context = request()?;
    let known_browser = context.session.known_browser().await?;
    let outcome =
        context.console.auth.login(&name, password.into_secret(), &context.source, known_browser.as_ref()).await?;
    let step = context.apply_login(outcome).await?;
    redirect_if_form_post(&crate::routes::path_after_login(step, &next));
    Ok(step)
}

/// Sets an invited user's password. Returns whether the login is complete or still needs a second factor.
#[server(prefix = "/rpc", endpoint = "invite", protocol = Wire)]
pub(crate) async fn redeem_invite(code: SecretInput, password: SecretInput) -> Result<LoginStep, AppError> {
    let context = request()?;
    let code = code.into_secret();
    let outcome = context.console.auth.redeem_invite(&code, password.into_secret(), &context.source).await?;
    let step = context.apply_login(outcome).await?;
    redirect_if_form_post(&crate::routes::path_after_login(step, ""));
    Ok(step)
}

#[server(prefix = "/rpc", endpoint = "logout", protocol = Wire)]
pub(crate) async fn log_out() -> Result<(), AppError> {
    let context = request()?;
    if let Some(actor) = &context.actor {
        context.console.auth.logout(actor).await?;
    }
    context.session.log_out().await?;
    redirect_if_form_post(crate::routes::LOGIN);
    Ok(())
}

/// Verifies the caller's password and any second factor. Dangerous operations are then allowed for five minutes. A user
/// without a password needs only a code.
#[server(prefix = "/rpc", endpoint = "reauthenticate", protocol = Wire)]
pub(crate) async fn reauthenticate(
    #[server(default)] password: Option<SecretInput>,
    #[server(default)] code: Option<SecretInput>,
) -> Result<(), AppError> {
    let (console, actor) = caller()?;
    let until = match (password.map(SecretInput::into_secret), code.map(SecretInput::into_secret)) {
        (None, Some(code)) => console.auth.reauthenticate_by_code(&actor, &code).await?,
        (password, code) => console.auth.reauthenticate(&actor, password.unwrap_or_default(), code).await?,
    };
    request()?.session.set_reauthenticated(until).await?;
    Ok(())
}

/// Changes the caller's password and ends the user's other sessions. The current session gets a new ID, or becomes a
/// pending login if a second factor is now required.
#[server(prefix = "/rpc", endpoint = "change_password", protocol = Wire)]
pub(crate) async fn change_password(
    current: SecretInput,
    new: SecretInput,
    #[server(default)] code: Option<SecretInput>,
) -> Result<LoginStep, AppError> {
    let (console, actor) = caller()?;
    let code = code.map(SecretInput::into_secret);
    let outcome = console.auth.change_password(&actor, current.into_secret(), code, new.into_secret()).await?;
    request()?.apply_login(outcome).await
}
