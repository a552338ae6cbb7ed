//! A single sign-on attempt. An attempt can be used once, within ten minutes, and only by the same browser and
//! provider. The browser stores the attempt's state, so an abandoned attempt uses no server memory.

use super::provider::{ExpectedLogin, Provider};
use super::{OidcError, VerifiedIdentity, enrollment};
use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::auth::Auth;
use crate::auth::sessions::{LoginMethod, LoginOutcome, PENDING_LOGIN_TTL_MILLIS, REAUTHENTICATION_TTL_MILLIS};
use crate::error::CoreError;
use quorate_domain::audit::AuditOutcome;
use quorate_domain::auth::oidc::OidcSettings;
use quorate_domain::{Problem, ProblemKind, Timestamp, UserId};
use quorate_store::IdentityRow;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

/// The state of an attempt, which the browser stores in signed form until the callback. Does not implement `Debug`,
/// because this state and an authorization code together allow a login.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcAttempt {
    state: String,
    nonce: String,
    verifier: String,
    issuer: String,
    client_id: String,
    at: Timestamp,
    pub next: String,
    /// The user who is re-authenticating. `None` for a login.
    #[serde(rename = "again")]
    reauthenticating_user: Option<UserId>,
}

impl OidcAttempt {
    pub fn matches_state(&self, state: &str) -> bool {
        self.state == state
    }

    pub fn is_reauthentication(&self) -> bool {
        self.reauthenticating_user.is_some()
    }
}

/// The actor name in audit records until the provider has identified the user.
const UNKNOWN_USER: &str = "nobody";

const MAX_USED_ATTEMPTS: usize = 10_000;

/// Attempts that have already received a callback. The browser still has their state, so this set prevents a replay
/// until they expire. The set is cleared when full, which is safe because the provider also accepts each code only
/// once.
#[derive(Debug, Default)]
pub(crate) struct UsedAttempts(Mutex<HashMap<String, Timestamp>>);

impl UsedAttempts {
    /// Marks the attempt as used. Returns false if it was already used.
    fn mark_used(&self, attempt: &OidcAttempt, now: Timestamp) -> bool {
        let mut used = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if used.len() >= MAX_USED_ATTEMPTS {
            used.retain(|_, at| now < at.plus_millis(PENDING_LOGIN_TTL_MILLIS));
        }
        if used.len() >= MAX_USED_ATTEMPTS {
            used.clear();
        }
        used.insert(attempt.state.clone(), attempt.at).is_none()
    }
}

pub struct OidcRedirect {
    pub url: String,
    /// The attempt that the callback must match.
    pub attempt: OidcAttempt,
}

/// The query parameters of the callback. It has no `Debug`, because it contains the authorization code.
#[derive(Clone, Default, Deserialize)]
pub struct OidcCallback {
    #[serde(default)]
    pub state: String,
    pub code: Option<String>,
    /// The issuer, if the provider sends it.
    pub iss: Option<String>,
    /// The OAuth error code, if the authorization failed.
    pub error: Option<String>,
}

pub enum OidcOutcome {
    /// The user is logged in, or must still enter a second factor.
    Login(LoginOutcome),
    /// The user has re-authenticated. The re-authentication is valid until this time.
    Reauthenticated(Timestamp),
}

#[quorate_macros::boxed_futures]
impl Auth {
    /// Starts a login, or a re-authentication if `reauthenticating` is set. `next` is the page to redirect to
    /// afterwards.
    pub async fn start_oidc(
        &self,
        reauthenticating: Option<&Actor>,
        next: &str,
        source: &str,
    ) -> Result<OidcRedirect, CoreError> {
        let settings = self.enabled_oidc_settings().await?;
        let reject = async |problem: Problem| {
            let audit_user_name = reauthenticating.map_or(UNKNOWN_USER, |actor| actor.name.as_str());
            self.record_oidc_failure(audit_user_name, source, reauthenticating.is_some(), &problem).await?;
            Err(CoreError::from(problem))
        };
        // Rate-limit logins, because each one sends requests to the provider.
        let _slot =
            if reauthenticating.is_none() { Some(self.login.provider_limiter.acquire(source).await?) } else { None };
        if let Some(actor) = reauthenticating
            && self.store.identity_by_user(&actor.user).await?.is_none_or(|identity| identity.issuer != settings.issuer)
        {
            return reject(Problem::new(ProblemKind::Conflict, "This account is not linked to the provider")).await;
        }
        let provider = match self.discover_provider(&settings).await? {
            Ok(provider) => provider,
            Err(problem) => return reject(problem.into_problem()).await,
        };
        let request = provider.authorization_request(&settings, reauthenticating.is_some());
        let attempt = OidcAttempt {
            state: request.state,
            nonce: request.nonce,
            verifier: request.verifier,
            issuer: settings.issuer,
            client_id: settings.client_id,
            at: self.clock.now(),
            next: next.to_owned(),
            reauthenticating_user: reauthenticating.map(|actor| actor.user.clone()),
        };
        Ok(OidcRedirect { url: request.url, attempt })
    }

    /// Completes a login or re-authentication from the provider's callback. `attempt` comes from the browser, and
    /// `actor` is the user who is logged in there, if any. Failures are audited.
    pub async fn finish_oidc(
        &self,
        attempt: Option<OidcAttempt>,
        callback: OidcCallback,
        actor: Option<&Actor>,
        source: &str,
    ) -> Result<OidcOutcome, CoreError> {
        let _slot = if actor.is_none() { Some(self.login.provider_limiter.acquire(source).await?) } else { None };
        let is_reauthentication = attempt.as_ref().is_some_and(OidcAttempt::is_reauthentication);
        let mut audit_user_name =
            actor.filter(|_| is_reauthentication).map_or_else(|| UNKNOWN_USER.to_owned(), |actor| actor.name.clone());
        match self.handle_callback(attempt, callback, actor, source, &mut audit_user_name).await {
            Err(CoreError::Problem(problem)) => {
                self.record_oidc_failure(&audit_user_name, source, is_reauthentication, &problem).await?;
                Err(problem.into())
            }
            result => result,
        }
    }

    async fn handle_callback(
        &self,
        attempt: Option<OidcAttempt>,
        callback: OidcCallback,
        actor: Option<&Actor>,
        source: &str,
        audit_user_name: &mut String,
    ) -> Result<OidcOutcome, CoreError> {
        let settings = self.enabled_oidc_settings().await?;
        let now = self.clock.now();
        let is_valid = |attempt: &OidcAttempt| {
            attempt.matches_state(&callback.state)
                && now < attempt.at.plus_millis(PENDING_LOGIN_TTL_MILLIS)
                && (&attempt.issuer, &attempt.client_id) == (&settings.issuer, &settings.client_id)
        };
        let attempt = attempt
            .filter(is_valid)
            .filter(|attempt| self.login.used_oidc_attempts.mark_used(attempt, now))
            .ok_or_else(unknown_attempt_error)?;
        let verified_identity = self.verify_callback(&settings, &attempt, &callback, now).await?;
        let login_time_unavailable = verified_identity.login_time_unavailable;
        match (&attempt.reauthenticating_user, actor) {
            (None, _) => {
                let auth_time = verified_identity.auth_time;
                let row = self.find_or_create_user(&settings, verified_identity, source, audit_user_name).await?;
                if login_time_unavailable {
                    self.login.enrollment_windows.open(&row.id, now);
                }
                let outcome = self.login_outcome(&row, LoginMethod::Provider { auth_time }).await?;
                if let LoginOutcome::Complete(_) = outcome {
                    self.record_login(&row, source, "by single sign-on").await?;
                }
                Ok(OidcOutcome::Login(outcome))
            }
            (Some(user), Some(actor)) if *user == actor.user => {
                let linked_identity = self.store.identity_by_user(user).await?;
                let is_same_identity = |linked_identity: &IdentityRow| {
                    (&linked_identity.issuer, &linked_identity.subject)
                        == (&verified_identity.issuer, &verified_identity.subject)
                };
                if !linked_identity.as_ref().is_some_and(is_same_identity) {
                    let title = "A different user logged in at the provider";
                    let detail = format!("Log in to the provider as {}.", actor.name);
                    return Err(Problem::new(ProblemKind::Forbidden, title).with_detail(detail).into());
                }
                if login_time_unavailable {
                    self.login.enrollment_windows.open(user, now);
                    return Err(enrollment::second_factor_required_error(actor).into());
                }
                self.audit
                    .record(AuditDraft::by(actor, "session.reauthenticate", &actor.name).detail("by single sign-on"))
                    .await?;
                Ok(OidcOutcome::Reauthenticated(now.plus_millis(REAUTHENTICATION_TTL_MILLIS)))
            }
            (Some(_), _) => Err(unknown_attempt_error()),
        }
    }

    /// Exchanges the callback's authorization code for a verified identity.
    async fn verify_callback(
        &self,
        settings: &OidcSettings,
        attempt: &OidcAttempt,
        callback: &OidcCallback,
        now: Timestamp,
    ) -> Result<VerifiedIdentity, CoreError> {
        if let Some(error) = &callback.error {
            return Err(authorization_problem(error).into());
        }
        let code = callback.code.as_deref().filter(|code| !code.is_empty()).ok_or_else(unknown_attempt_error)?;
        let provider = self.discover_provider(settings).await?.map_err(OidcError::into_problem)?;
        provider.check_callback_issuer(callback.iss.as_deref()).map_err(OidcError::into_problem)?;
        let not_before = attempt.reauthenticating_user.is_some().then_some(attempt.at);
        let expected = ExpectedLogin { nonce: &attempt.nonce, verifier: &attempt.verifier, not_before, now };
        Ok(provider.exchange_code_and_verify(settings, code, &expected).await.map_err(OidcError::into_problem)?)
    }

    async fn enabled_oidc_settings(&self) -> Result<OidcSettings, CoreError> {
        let settings = Some(self.oidc_settings().await?).filter(|settings| settings.enabled);
        let not_enabled = || Problem::new(ProblemKind::NotFound, "Single sign-on is not enabled");
        Ok(settings.ok_or_else(not_enabled)?)
    }

    async fn discover_provider(&self, settings: &OidcSettings) -> Result<Result<Provider, OidcError>, CoreError> {
        let secret = self.store.encrypted_setting(super::SETTING_KEY).await?;
        Ok(Provider::discover(settings, secret, &self.redirect_uri()).await)
    }

    async fn record_oidc_failure(
        &self,
        audit_user_name: &str,
        source: &str,
        is_reauthentication: bool,
        problem: &Problem,
    ) -> Result<(), CoreError> {
        let action = if is_reauthentication { "session.reauthenticate" } else { "session.login" };
        let draft = AuditDraft::by_name(audit_user_name, source, action, audit_user_name).outcome(AuditOutcome::Failed);
        let draft = draft.detail(&format!("by single sign-on: {}", problem.title));
        if audit_user_name == UNKNOWN_USER {
            self.audit.record_unauthenticated(draft).await
        } else {
            self.audit.record(draft).await
        }
    }
}

fn unknown_attempt_error() -> CoreError {
    Problem::new(ProblemKind::Forbidden, "This login has expired, was already used, or was not started in this browser")
        .with_detail("Log in again from this browser.")
        .into()
}

/// Maps an authorization error (RFC 6749, 4.1.2.1) to a problem. The error description is not shown, because an
/// attacker can set it in a link.
fn authorization_problem(error: &str) -> Problem {
    match error {
        "access_denied" => {
            Problem::new(ProblemKind::Forbidden, "The provider denied access, or the login was cancelled")
                .with_detail("Log in again, or contact the provider's administrator.")
        }
        "temporarily_unavailable" | "server_error" => {
            Problem::new(ProblemKind::Unreachable, "The provider is temporarily unavailable")
                .with_detail("Try again later. Admins can log in with a password.")
        }
        error => {
            let is_well_formed = error.chars().all(|c| c.is_ascii_lowercase() || c == '_') && error.len() <= 60;
            let code = if is_well_formed { error } else { "unrecognized error code" };
            Problem::new(ProblemKind::Unreachable, format!("The provider rejected the login: {code}")).with_detail(
                "Ask an admin to check that the single sign-on settings match the provider's configuration.",
            )
        }
    }
}
