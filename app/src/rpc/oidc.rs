//! Single sign-on, as admins set it up. The secret goes in and never comes out.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::{error::AppError, session::SecretInput};
use leptos::prelude::*;
// The types keep their module's name: a server function makes a type that is called as it is.
use quorate_domain::oidc;

/// The settings.
#[server(prefix = "/rpc", endpoint = "single_sign_on", protocol = Wire)]
pub(crate) async fn single_sign_on() -> Result<oidc::Oidc, AppError> {
    let (console, permit) = permitted::<act::ViewUsers>().await?;
    Ok(console.auth.oidc(&permit).await?)
}

/// Changes them; a secret that is none stays, an empty one is forgotten.
#[server(prefix = "/rpc", endpoint = "set_single_sign_on", protocol = Wire)]
pub(crate) async fn set_single_sign_on(
    settings: oidc::OidcSettings,
    client_secret: Option<SecretInput>,
) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageUsers>().await?;
    Ok(console.auth.set_oidc(&permit, settings, client_secret.map(SecretInput::into_secret)).await?)
}

/// Asks the provider whether a login could work; changes nothing.
#[server(prefix = "/rpc", endpoint = "try_single_sign_on", protocol = Wire)]
pub(crate) async fn test_single_sign_on(
    settings: oidc::OidcSettings,
    client_secret: Option<SecretInput>,
) -> Result<oidc::OidcTestResult, AppError> {
    let (console, permit) = permitted::<act::ManageUsers>().await?;
    Ok(console.auth.test_oidc(&permit, settings, client_secret.map(SecretInput::into_secret)).await?)
}
