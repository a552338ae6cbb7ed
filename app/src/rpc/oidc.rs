//! Single sign-on settings. The client secret is write-only.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use crate::session::SecretInput;
use leptos::prelude::*;
// Import the module instead of its types: `#[server]` generates a type per function, and the names could collide.
use quorate_domain::auth::oidc;

#[server(prefix = "/rpc", endpoint = "single_sign_on", protocol = Wire)]
pub(crate) async fn single_sign_on() -> Result<oidc::Oidc, AppError> {
    let (console, permit) = authorize::<act::ViewUsers>().await?;
    Ok(console.auth.oidc(&permit).await?)
}

/// Updates the settings. A `client_secret` of `None` keeps the stored secret, and an empty one deletes it.
#[server(prefix = "/rpc", endpoint = "set_single_sign_on", protocol = Wire)]
pub(crate) async fn set_single_sign_on(
    settings: oidc::OidcSettings,
    client_secret: Option<SecretInput>,
) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    Ok(console.auth.set_oidc(&permit, settings, client_secret.map(SecretInput::into_secret)).await?)
}

/// Tests the settings against the identity provider without saving them.
#[server(prefix = "/rpc", endpoint = "try_single_sign_on", protocol = Wire)]
pub(crate) async fn test_single_sign_on(
    settings: oidc::OidcSettings,
    client_secret: Option<SecretInput>,
) -> Result<oidc::OidcTestResult, AppError> {
    let (console, permit) = authorize::<act::ManageUsers>().await?;
    Ok(console.auth.test_oidc(&permit, settings, client_secret.map(SecretInput::into_secret)).await?)
}
