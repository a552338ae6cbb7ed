//! Coming in and going out: set-up, login, invite, re-authentication, own password.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::{error::AppError, session::SecretInput};
use leptos::prelude::*;
#[cfg(feature = "ssr")]
use quorate_domain::oidc::PasswordLoginPolicy;
use quorate_domain::{
    Problem,
    users::{LoginStep, SessionInfo},
};
use serde::{Deserialize, Serialize};

/// Whether the console waits for its first admin.
#[server(prefix = "/rpc", endpoint = "setup_needed", protocol = Wire)]
pub(crate) async fn setup_needed() -> Result<bool, AppError> {
    Ok(request()?.console.auth.setup_needed().await?)
}

/// Who is logged in; none when the session ended.
#[server(prefix = "/rpc", endpoint = "session", protocol = Wire)]
pub(crate) async fn current_session() -> Result<Option<SessionInfo>, AppError> {
    Ok(request()?.actor.map(|actor| actor.session_info()))
}

/// What the page of the login shows beside the fields for a password.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LoginOffer {
    /// The words of the button for single sign-on, where there is one.
    pub(crate) button: Option<String>,
    /// Only admins log in with a password.
    pub(crate) admins_only: bool,
    /// Why the last login by it failed in this browser.
    #[serde(rename = "refused")]
    pub(crate) sso_error: Option<Problem>,
}

/// What there is besides a password.
#[server(prefix = "/rpc", endpoint = "login_offer", protocol = Wire)]
pub(crate) async fn login_options() -> Result<LoginOffer, AppError> {
    let context = request()?;
    let offer = context.console.auth.sso_login_options().await?;
    let admins_only = offer.as_ref().is_some_and(|offer| offer.1 == PasswordLoginPolicy::Admins);
    Ok(LoginOffer { button: offer.map(|offer| offer.0), admins_only, sso_error: context.session.sso_error().await? })
}

/// Makes the first admin with the one-time code and logs it in.
#[server(prefix = "/rpc", endpoint = "setup", protocol = Wire)]
pub(crate) async fn redeem_setup(code: SecretInput, name: String, password: SecretInput) -> Result<(), AppError> {
    let context = request()?;
    let code = code.into_secret();
    let user = context.console.auth.redeem_setup(&code, &name, password.into_secret(), &context.source).await?;
    context.session.log_in(user).await?;
    redirect_form(crate::routes::ADD_HOSTS);
    Ok(())
}

/// Logs in, or goes on to the second factor.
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
    redirect_form(&crate::routes::after_login(step, &next));
    Ok(step)
}

/// Gives an invited user its password and logs it in, or goes on to the second factor.
#[server(prefix = "/rpc", endpoint = "invite", protocol = Wire)]
pub(crate) async fn redeem_invite(code: SecretInput, password: SecretInput) -> Result<LoginStep, AppError> {
    let context = request()?;
    let code = code.into_secret();
    let outcome = context.console.auth.redeem_invite(&code, password.into_secret(), &context.source).await?;
    let step = context.apply_login(outcome).await?;
    redirect_form(&crate::routes::after_login(step, ""));
    Ok(step)
}

/// Ends this session.
#[server(prefix = "/rpc", endpoint = "logout", protocol = Wire)]
pub(crate) async fn log_out() -> Result<(), AppError> {
    let context = request()?;
    if let Some(actor) = &context.actor {
        context.console.auth.logout(actor).await?;
    }
    context.session.log_out().await?;
    redirect_form(crate::routes::LOGIN);
    Ok(())
}

/// Checks the password again, and a code where there is a second factor, so that dangerous operations may be started for five
/// minutes. Of whoever has no password a code is enough.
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

/// Changes the own password; all other sessions of the user end, this one goes on under a new id, or goes on to the second factor
/// that the console asks for by now.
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
