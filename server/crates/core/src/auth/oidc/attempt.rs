//! One single sign-on attempt. It is valid once, for ten minutes, for one browser and provider. The browser stores its
//! state, so an abandoned attempt costs nothing.

use super::{
    Proved, Refusal, enrollment,
    provider::{Expected, Provider},
};
use crate::{
    actor::Actor,
    audit::AuditDraft,
    auth::{
        Auth,
        sessions::{Entered, HALFWAY_MILLIS, ProvedBy, REAUTHENTICATION_MILLIS},
    },
    error::CoreError,
};
use quorate_domain::{Problem, ProblemKind, Timestamp, UserId, audit::AuditOutcome, oidc::OidcSettings};
use quorate_store::IdentityRow;
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

/// What the browser keeps until the way back, signed. No `Debug`: with it and a code somebody could log in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcAttempt {
    state: String,
    nonce: String,
    verifier: String,
    issuer: String,
    client_id: String,
    at: Timestamp,
    /// Where it goes on to.
    pub next: String,
    /// Who has to prove anew who it is; none for a login.
    again: Option<UserId>,
}

impl OidcAttempt {
    /// Whether an answer with this state is this attempt's.
    pub fn is_of(&self, state: &str) -> bool {
        self.state == state
    }

    /// Whether it is about somebody who is logged in.
    pub fn is_again(&self) -> bool {
        self.again.is_some()
    }
}

/// Who tries to log in, before the provider has said who that is.
const NOBODY: &str = "nobody";

/// The most answers that are remembered.
const ANSWERS_MAX: usize = 10_000;

/// What is known of the attempts that were answered, until they are too old anyway: the browser still has them, and they are good
/// once. Beyond so many they are forgotten; a provider takes each of its codes once, too.
#[derive(Debug, Default)]
pub(crate) struct Answers(Mutex<HashMap<String, Timestamp>>);

impl Answers {
    /// Whether this is the first one to an attempt.
    fn first(&self, attempt: &OidcAttempt, now: Timestamp) -> bool {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= ANSWERS_MAX {
            known.retain(|_, at| now < at.plus_millis(HALFWAY_MILLIS));
        }
        if known.len() >= ANSWERS_MAX {
            known.clear();
        }
        known.insert(attempt.state.clone(), attempt.at).is_none()
    }
}

/// A login that was begun.
pub struct Begun {
    /// The page of the provider to go to.
    pub url: String,
    /// What the way back has to fit.
    pub attempt: OidcAttempt,
}

/// What the way back carries. No `Debug`: a code is in it.
#[derive(Clone, Default, Deserialize)]
pub struct OidcAnswer {
    /// What the attempt is known by.
    #[serde(default)]
    pub state: String,
    /// What is traded for the claims.
    pub code: Option<String>,
    /// Who answers, where the provider says so.
    pub iss: Option<String>,
    /// Why there is no code.
    pub error: Option<String>,
}

/// How it ended.
pub enum Arrived {
    /// In, or before the second factor.
    Entered(Entered),
    /// Proved anew; counts until then.
    Again(Timestamp),
}

impl Auth {
    /// Begins a login, or with `again` another proof of who that is. Where it goes on to is `next`.
    ///
    /// # Errors
    /// `NotFound` without single sign-on; `Unreachable` when the provider does not answer as one.
    pub async fn begin_oidc(&self, again: Option<&Actor>, next: &str, source: &str) -> Result<Begun, CoreError> {
        let settings = self.enabled().await?;
        let refused = async |no: Problem| {
            let who = again.map_or(NOBODY, |actor| actor.name.as_str());
            self.note_no_login(who, source, again.is_some(), &no).await?;
            Err(CoreError::from(no))
        };
        // Each one asks the provider.
        let _turn = if again.is_none() { Some(self.login.provider_limiter.pass(source).await?) } else { None };
        if let Some(actor) = again
            && self.store.identity_of(&actor.user).await?.is_none_or(|known| known.issuer != settings.issuer)
        {
            return refused(Problem::new(ProblemKind::Conflict, "This account is not linked to the provider")).await;
        }
        let provider = match self.provider(&settings).await? {
            Ok(provider) => provider,
            Err(no) => return refused(no.general()).await,
        };
        let sent = provider.send(&settings, again.is_some());
        let attempt = OidcAttempt {
            state: sent.state,
            nonce: sent.nonce,
            verifier: sent.verifier,
            issuer: settings.issuer,
            client_id: settings.client_id,
            at: self.clock.now(),
            next: next.to_owned(),
            again: again.map(|actor| actor.user.clone()),
        };
        Ok(Begun { url: sent.url, attempt })
    }

    /// Ends a login with what the provider sent back. `attempt` is what the browser kept; `actor` is who is logged in there.
    ///
    /// # Errors
    /// `Forbidden` or `Unreachable` in words for whoever tried.
    pub async fn finish_oidc(
        &self,
        attempt: Option<OidcAttempt>,
        answer: OidcAnswer,
        actor: Option<&Actor>,
        source: &str,
    ) -> Result<Arrived, CoreError> {
        let _turn = if actor.is_none() { Some(self.login.provider_limiter.pass(source).await?) } else { None };
        let again = attempt.as_ref().is_some_and(OidcAttempt::is_again);
        let mut who = actor.filter(|_| again).map_or_else(|| NOBODY.to_owned(), |actor| actor.name.clone());
        match self.arrival(attempt, answer, actor, source, &mut who).await {
            Err(CoreError::Problem(problem)) => {
                self.note_no_login(&who, source, again, &problem).await?;
                Err(problem.into())
            }
            ended => ended,
        }
    }

    async fn arrival(
        &self,
        attempt: Option<OidcAttempt>,
        answer: OidcAnswer,
        actor: Option<&Actor>,
        source: &str,
        who: &mut String,
    ) -> Result<Arrived, CoreError> {
        let settings = self.enabled().await?;
        let now = self.clock.now();
        let good = |attempt: &OidcAttempt| {
            attempt.is_of(&answer.state)
                && now < attempt.at.plus_millis(HALFWAY_MILLIS)
                && (&attempt.issuer, &attempt.client_id) == (&settings.issuer, &settings.client_id)
        };
        let attempt = attempt.filter(good).filter(|attempt| self.login.answers.first(attempt, now)).ok_or_else(lost)?;
        let proved = self.proved(&settings, &attempt, &answer, now).await?;
        let login_time_unavailable = proved.login_time_unavailable;
        match (&attempt.again, actor) {
            (None, _) => {
                let row = self.arrive(&settings, proved, source, who).await?;
                if login_time_unavailable {
                    self.login.enrollment_windows.open(&row.id, now);
                }
                let entered = self.entered(&row, ProvedBy::Provider).await?;
                if let Entered::In(_) = entered {
                    self.note_login(&row, source, "by single sign-on").await?;
                }
                Ok(Arrived::Entered(entered))
            }
            (Some(user), Some(actor)) if *user == actor.user => {
                let known = self.store.identity_of(user).await?;
                let same = |known: &IdentityRow| (&known.issuer, &known.subject) == (&proved.issuer, &proved.subject);
                if !known.as_ref().is_some_and(same) {
                    let title = "A different user logged in at the provider";
                    let detail = format!("Log in to the provider as {}.", actor.name);
                    return Err(Problem::new(ProblemKind::Forbidden, title).with_detail(detail).into());
                }
                if login_time_unavailable {
                    self.login.enrollment_windows.open(user, now);
                    return Err(enrollment::second_factor_required(actor).into());
                }
                self.audit
                    .record(AuditDraft::by(actor, "session.reauthenticate", &actor.name).detail("by single sign-on"))
                    .await?;
                Ok(Arrived::Again(now.plus_millis(REAUTHENTICATION_MILLIS)))
            }
            (Some(_), _) => Err(lost()),
        }
    }

    /// Whom the answer to an attempt is about.
    async fn proved(
        &self,
        settings: &OidcSettings,
        attempt: &OidcAttempt,
        answer: &OidcAnswer,
        now: Timestamp,
    ) -> Result<Proved, CoreError> {
        if let Some(error) = &answer.error {
            return Err(declined(error).into());
        }
        let code = answer.code.as_deref().filter(|code| !code.is_empty()).ok_or_else(lost)?;
        let provider = self.provider(settings).await?.map_err(Refusal::general)?;
        provider.check_answer(answer.iss.as_deref()).map_err(Refusal::general)?;
        let not_before = attempt.again.is_some().then_some(attempt.at);
        let expected = Expected { nonce: &attempt.nonce, verifier: &attempt.verifier, not_before, now };
        Ok(provider.redeem(settings, code, &expected).await.map_err(Refusal::general)?)
    }

    async fn enabled(&self) -> Result<OidcSettings, CoreError> {
        let settings = Some(self.oidc_settings().await?).filter(|settings| settings.enabled);
        let off = || Problem::new(ProblemKind::NotFound, "Single sign-on is not enabled");
        Ok(settings.ok_or_else(off)?)
    }

    async fn provider(&self, settings: &OidcSettings) -> Result<Result<Provider, Refusal>, CoreError> {
        let secret = self.store.sealed_setting(super::SETTING).await?;
        Ok(Provider::discover(settings, secret, &self.redirect_uri()).await)
    }

    async fn note_no_login(&self, who: &str, source: &str, again: bool, problem: &Problem) -> Result<(), CoreError> {
        let action = if again { "session.reauthenticate" } else { "session.login" };
        let draft = AuditDraft::of(who, source, action, who).outcome(AuditOutcome::Failed);
        let draft = draft.detail(&format!("by single sign-on: {}", problem.title));
        if who == NOBODY { self.audit.record_of_nobody(draft).await } else { self.audit.record(draft).await }
    }
}

/// What an answer is told that no attempt of this browser fits.
fn lost() -> CoreError {
    Problem::new(ProblemKind::Forbidden, "This login has expired, was already used, or was not started in this browser")
        .with_detail("Log in again from this browser.")
        .into()
}

/// The provider did not let somebody in (RFC 6749, 4.1.2.1). Its own text is not shown: whoever makes the link writes it.
fn declined(error: &str) -> Problem {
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
            let known = error.chars().all(|c| c.is_ascii_lowercase() || c == '_') && error.len() <= 60;
            let word = if known { error } else { "unrecognized error code" };
            Problem::new(ProblemKind::Unreachable, format!("The provider rejected the login: {word}")).with_detail(
                "Ask an admin to check that the single sign-on settings match the provider's configuration.",
            )
        }
    }
}
