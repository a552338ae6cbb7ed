//! Single sign-on with OpenID Connect (authorization code with PKCE). A user is identified by issuer and subject, never
//! by name or email. Groups set the role at each login, and a refused login is audited.
//!
//! What applies to whoever comes this way:
//! - There is no password here. Where one is asked for again, the provider proves the person anew (`prompt=login`, and the moment
//!   of that login is checked), or a code does, of whoever has a second factor here.
//! - A second factor is the provider's to ask for: the console's policy (`login_policy`) is about passwords. Who has set one up in
//!   the console gives a code of it all the same.
//! - Whose groups match no more loses all sessions at the next try to log in; API tokens end when the user is disabled or deleted.
//!
//! The provider is asked anew at each login, so that a key that was changed there is known: `provider` speaks to it, over `http`;
//! `attempt` is a login from the button to the way back, `arrive` finds or makes the user, `check` judges settings (pure). State,
//! nonce and verifier of an attempt are the browser's to keep, signed (`users::browsers`).

mod attempt;
mod enrollment;
mod http;
mod provider;
mod provision;
mod validate;

pub(crate) use attempt::UsedAttempts;
pub use attempt::{OidcAttempt, OidcCallback, OidcOutcome, OidcRedirect};
pub(crate) use enrollment::EnrollmentWindows;

use crate::{
    audit::AuditDraft,
    auth::Auth,
    error::CoreError,
    permit::{Permit, act},
};
use provider::{OidcError, Provider, VerifiedIdentity};
use quorate_domain::{
    Problem, Role,
    oidc::{Oidc, OidcSettings, OidcTestResult, PasswordLoginPolicy},
};
use secrecy::{ExposeSecret, SecretString};
use std::sync::PoisonError;

/// The name of the settings, and of the sealed client secret.
const SETTING_KEY: &str = "oidc";
/// Where the provider sends people back to, below the console's URL.
pub const CALLBACK_PATH: &str = "/login/oidc/callback";

impl Auth {
    /// The settings of single sign-on.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn oidc(&self, _permit: &Permit<act::ViewUsers>) -> Result<Oidc, CoreError> {
        let has_secret = self.store.encrypted_setting(SETTING_KEY).await?.is_some();
        Ok(Oidc { settings: self.oidc_settings().await?, has_secret, redirect_uri: self.redirect_uri() })
    }

    /// Changes them. A secret that is none stays as it is, an empty one is forgotten; one that is kept is never sent to another
    /// issuer than the one it was given for. Who decides who is an admin could let anybody in, so it takes a password given lately.
    ///
    /// # Errors
    /// `Invalid` at fields; `Reauthenticate`.
    pub async fn set_oidc(
        &self,
        permit: &Permit<act::ManageUsers>,
        settings: OidcSettings,
        secret: Option<SecretString>,
    ) -> Result<(), CoreError> {
        validate::validate(&settings)?;
        self.check_dangerous(permit.actor(), "single sign-on").await?;
        let before = self.oidc_settings().await?;
        self.secret_for(&before, &settings, secret.as_ref()).await?;
        let mut tx = self.store.begin().await?;
        match &secret {
            None => {}
            Some(secret) if secret.expose_secret().is_empty() => _ = tx.delete_setting(SETTING_KEY).await?,
            Some(secret) => tx.set_encrypted_setting(SETTING_KEY, secret).await?,
        }
        tx.set_setting(SETTING_KEY, &settings).await?;
        let draft = AuditDraft::by(permit.actor(), "settings.single_sign_on", &settings.issuer);
        draft
            .detail(&validate::describe_changes(&before, &settings, secret.is_some()))
            .write(&mut tx, self.clock.now())
            .await?;
        tx.commit().await?;
        Ok(())
    }

    /// Asks a provider whether a login with these settings could work: its configuration, its keys, and whether it knows the
    /// client. Changes nothing.
    ///
    /// # Errors
    /// `Invalid` at the field that is wrong.
    pub async fn test_oidc(
        &self,
        _permit: &Permit<act::ManageUsers>,
        settings: OidcSettings,
        secret: Option<SecretString>,
    ) -> Result<OidcTestResult, CoreError> {
        validate::validate(&OidcSettings { enabled: true, ..settings.clone() })?;
        let secret = self.secret_for(&self.oidc_settings().await?, &settings, secret.as_ref()).await?;
        let provider = Provider::discover(&settings, secret, &self.redirect_uri())
            .await
            .map_err(|error| error.into_field_problem())?;
        Ok(provider.test_configuration(&settings).await.map_err(|error| error.into_field_problem())?)
    }

    /// What the page of the login offers besides a password: the button's words, if there is one, and for whom passwords are.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn sso_login_options(&self) -> Result<Option<(String, PasswordLoginPolicy)>, CoreError> {
        let settings = self.oidc_settings().await?;
        Ok(settings.enabled.then_some((settings.label, settings.passwords)))
    }

    /// Whether a password opens anything to somebody of this role: passwords can be kept for admins.
    pub(crate) async fn is_password_login_allowed(&self, role: Role) -> Result<bool, CoreError> {
        let settings = self.oidc_settings().await?;
        Ok(!settings.enabled || settings.passwords == PasswordLoginPolicy::Everyone || role == Role::Admin)
    }

    pub(crate) async fn oidc_settings(&self) -> Result<OidcSettings, CoreError> {
        Ok(self.store.setting(SETTING_KEY).await?.unwrap_or_default())
    }

    /// Where the provider sends people back to.
    fn redirect_uri(&self) -> String {
        let serving = self.serving.read().unwrap_or_else(PoisonError::into_inner);
        format!("{}{CALLBACK_PATH}", serving.url)
    }

    /// The secret that goes with `settings`: the given one, or the kept one if that was for the same issuer.
    async fn secret_for(
        &self,
        before: &OidcSettings,
        settings: &OidcSettings,
        supplied: Option<&SecretString>,
    ) -> Result<Option<SecretString>, CoreError> {
        if let Some(supplied) = supplied {
            return Ok(Some(supplied.clone()).filter(|supplied| !supplied.expose_secret().is_empty()));
        }
        let stored = self.store.encrypted_setting(SETTING_KEY).await?;
        if stored.is_some() && before.issuer != settings.issuer {
            let reason = "The stored client secret belongs to a different issuer; enter the secret for this provider";
            return Err(Problem::field("client_secret", reason).into());
        }
        Ok(stored)
    }
}
