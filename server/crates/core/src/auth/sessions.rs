//! Login and sessions. A session is valid while its user is active and has the same `auth_epoch`. An unknown name and a
//! wrong password take the same time and give the same response. `entered` decides for every login method whether a
//! session starts.

mod list;

pub use list::describe_user_agent;

use crate::{
    actor::{Actor, AuthMethod},
    audit::AuditDraft,
    auth::{
        Auth,
        users::{KnownBrowser, throttle::Attempt},
    },
    error::CoreError,
    jobs::Jobs,
};
use quorate_domain::{Problem, ProblemKind, SessionId, Timestamp, UserId, audit::AuditOutcome, users::LoginStep};
use quorate_store::{SessionRow, UserRow};
use secrecy::SecretString;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long a password given again counts.
pub const REAUTHENTICATION_MILLIS: i64 = 5 * 60 * 1000;

/// How often sessions that have run out are dropped.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// Who just proved to be whom; the server puts it into a fresh session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedIn {
    /// The user.
    pub user: UserId,
    /// The session ends when the user's epoch moves on from this.
    pub auth_epoch: i64,
}

/// Who proved the password, and still has to show a second factor or to make one. The server keeps it apart from sessions: it
/// is good for that one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingLogin {
    /// The user.
    pub user: UserId,
    /// It ends when the user's epoch moves on from this.
    pub auth_epoch: i64,
    /// When the password was right.
    pub at: Timestamp,
    /// Whether a second factor has to be made.
    pub enrol: bool,
}

/// How long somebody may take for the second step.
pub const PENDING_LOGIN_TTL_MILLIS: i64 = 10 * 60 * 1000;

/// Where a login stands once the password was right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginOutcome {
    /// All was proved.
    Complete(LoggedIn),
    /// The second factor is missing.
    Pending(PendingLogin),
}

/// How somebody proved who they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoginMethod {
    /// By a password, or a code in its place.
    Password,
    /// By a provider, which asks for what it wants: a second factor that was set up here is asked for, none has to be made.
    Provider,
}

impl LoginOutcome {
    /// What the page does next.
    pub fn step(&self) -> LoginStep {
        match self {
            LoginOutcome::Complete(_) => LoginStep::Done,
            LoginOutcome::Pending(PendingLogin { enrol: true, .. }) => LoginStep::Enrol,
            LoginOutcome::Pending(_) => LoginStep::Code,
        }
    }
}

impl Auth {
    pub(crate) fn start_session_expiry_job(&self, jobs: &Jobs) {
        jobs.every("session_expiry", SWEEP_INTERVAL, self, |service| async move { service.sweep_sessions().await });
    }

    /// Checks a name and a password. Both outcomes are audit rows. Tries out of a browser that this user was logged in with before are
    /// counted apart, so that strangers who guess at a name do not keep its owner out; other browsers take turns with all others of
    /// their network, whose limit is told in `users::doors`.
    ///
    /// # Errors
    /// `Throttled` with the seconds to wait, or when too many log in from there at once; `Unauthenticated`, the same for an unknown,
    /// invited or disabled user and for a wrong password; `Forbidden` with the right one where passwords are for admins only.
    pub async fn login(
        &self,
        name: &str,
        password: SecretString,
        source: &str,
        browser: Option<&KnownBrowser>,
    ) -> Result<LoginOutcome, CoreError> {
        let row = self.store.user_by_name(name).await?;
        let browser = browser.filter(|known| row.as_ref().is_some_and(|row| known.belongs_to(row)));
        let attempt = match browser {
            Some(known) => Attempt::KnownBrowser { browser: &known.id },
            None => Attempt::Unauthenticated { name, source },
        };
        self.count_attempt_for_user(attempt, row.as_ref().map(|row| &row.id)).await?;
        let slot = if browser.is_none() {
            // Who is sent away before the password was looked at has not tried.
            let slot = self.login.limiter.acquire(source).await;
            Some(slot.inspect_err(|_| self.login.throttle.refund(attempt))?)
        } else {
            None
        };
        let hash = row.as_ref().and_then(|row| row.password_hash.as_deref());
        let is_correct = self.login.passwords.verify(hash, &password, slot).await?;
        let row = match row {
            Some(row) if is_correct && row.may_log_in() => row,
            known => {
                let failure_record = |user_name| {
                    AuditDraft::by_name(user_name, source, "session.login", user_name).outcome(AuditOutcome::Failed)
                };
                match known {
                    Some(row) => self.audit.record(failure_record(&row.name)).await?,
                    // The name typed is not written: people type their password into the wrong field.
                    None => self.audit.record_unauthenticated(failure_record("an unknown name")).await?,
                }
                return Err(Problem::new(ProblemKind::Unauthenticated, "Incorrect user name or password").into());
            }
        };
        self.login.throttle.succeeded(attempt);
        if !self.is_password_login_allowed(row.role).await? {
            let draft =
                AuditDraft::by_name(&row.name, source, "session.login", &row.name).outcome(AuditOutcome::Failed);
            self.audit.record(draft.detail("password login is restricted to admins")).await?;
            let title = "Only admins can log in with a password";
            return Err(Problem::new(ProblemKind::Forbidden, title).with_detail("Log in with single sign-on.").into());
        }
        let outcome = self.login_outcome(&row, LoginMethod::Password).await?;
        match outcome {
            LoginOutcome::Complete(_) => self.record_login(&row, source, "").await?,
            // Also when nothing follows: whoever has somebody's password shows here.
            LoginOutcome::Pending(_) => {
                let draft = AuditDraft::by_name(&row.name, source, "session.password", &row.name);
                self.audit.record(draft.detail("password correct; two-factor authentication required")).await?;
            }
        }
        Ok(outcome)
    }

    /// Where a login stands of `row`, who just proved to be that user. All ways to log in lead through here.
    ///
    /// # Errors
    /// `Unauthenticated` for whoever may not log in.
    pub(crate) async fn login_outcome(&self, row: &UserRow, method: LoginMethod) -> Result<LoginOutcome, CoreError> {
        if !row.may_log_in() {
            return Err(Problem::new(ProblemKind::Unauthenticated, "This user cannot log in").into());
        }
        let (user, auth_epoch) = (row.id.clone(), row.auth_epoch);
        let is_enrolled = self.has_second_factor(&row.id).await?;
        let enrol = !is_enrolled
            && method == LoginMethod::Password
            && self.load_login_policy().await?.second_factor.applies_to(&self.rights_of(row).await?);
        if is_enrolled || enrol {
            return Ok(LoginOutcome::Pending(PendingLogin { user, auth_epoch, at: self.clock.now(), enrol }));
        }
        Ok(LoginOutcome::Complete(LoggedIn { user, auth_epoch }))
    }

    /// Writes that somebody is in; `how` says what was shown beside the password.
    pub(crate) async fn record_login(&self, row: &UserRow, source: &str, detail: &str) -> Result<(), CoreError> {
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        tx.set_last_login(&row.id, now).await?;
        AuditDraft::by_name(&row.name, source, "session.login", &row.name).detail(detail).write(&mut tx, now).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Writes that the actor logged out; the server deletes the session.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn logout(&self, actor: &Actor) -> Result<(), CoreError> {
        self.audit.record(AuditDraft::by(actor, "session.logout", &actor.name)).await
    }

    /// The actor behind a session; none when the user is gone, disabled, or was changed since the login.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn actor_for_session(
        &self,
        user: &UserId,
        auth_epoch: i64,
        reauthenticated_until: Option<Timestamp>,
        source: &str,
    ) -> Result<Option<Actor>, CoreError> {
        let row = self.store.user(user).await?;
        let row = row.filter(|row| row.may_log_in() && row.auth_epoch == auth_epoch);
        let Some(row) = row else { return Ok(None) };
        Ok(Some(Actor {
            rights: self.rights_of(&row).await?,
            has_second_factor: self.has_second_factor(&row.id).await?,
            has_password: row.password_hash.is_some(),
            user: row.id,
            name: row.name,
            auth_method: AuthMethod::Session,
            source: source.to_owned(),
            reauthenticated_until: reauthenticated_until.filter(|until| *until > self.clock.now()),
        }))
    }

    /// Takes the password again, and a code of whoever has a second factor, and says until when they count. The server keeps the
    /// answer in the session.
    ///
    /// # Errors
    /// `Throttled`, or `Invalid` at the field `password` or `code`.
    pub async fn reauthenticate(
        &self,
        actor: &Actor,
        password: SecretString,
        code: Option<SecretString>,
    ) -> Result<Timestamp, CoreError> {
        let (_, code_kind) =
            self.verify_credentials(actor, &password, code, "session.reauthenticate", "password").await?;
        self.audit.record(AuditDraft::by(actor, "session.reauthenticate", &actor.name).detail(code_kind)).await?;
        Ok(self.clock.now().plus_millis(REAUTHENTICATION_MILLIS))
    }

    /// The same for whoever has no password: a code of the second factor alone. Without one, the provider proves it
    /// ([`Auth::begin_oidc`]).
    ///
    /// # Errors
    /// `Throttled`, or `Invalid` at `password` or `code`.
    pub async fn reauthenticate_by_code(&self, actor: &Actor, code: &SecretString) -> Result<Timestamp, CoreError> {
        if actor.has_password {
            return Err(Problem::field("password", "Enter your password as well").into());
        }
        let draft = || AuditDraft::by(actor, "session.reauthenticate", &actor.name);
        self.verify_code((&actor.user, &actor.name), code, draft()).await?;
        self.audit.record(draft().detail("with a code")).await?;
        Ok(self.clock.now().plus_millis(REAUTHENTICATION_MILLIS))
    }

    /// Takes the actor's password and, of whoever has a second factor, a code of it. Answers the row as it was when the password
    /// was right, and what was shown beside it. What is wrong is an audit row `action`.
    ///
    /// # Errors
    /// `Throttled`, or `Invalid` at `field` or `code`.
    pub(crate) async fn verify_credentials(
        &self,
        actor: &Actor,
        password: &SecretString,
        code: Option<SecretString>,
        action: &str,
        field: &str,
    ) -> Result<(UserRow, &'static str), CoreError> {
        let row = self.verify_password(actor, password, action, field).await?;
        if !self.has_second_factor(&actor.user).await? {
            return Ok((row, ""));
        }
        let code = code.ok_or_else(|| Problem::field("code", "Enter a two-factor authentication code as well"))?;
        let failure_record = AuditDraft::by(actor, action, &actor.name);
        Ok((row, self.verify_code((&actor.user, &actor.name), &code, failure_record).await?))
    }

    /// Counts a try.
    pub(crate) fn count_attempt(&self, attempt: Attempt<'_>) -> Result<(), CoreError> {
        self.login.throttle.count(attempt, self.clock.now()).map_err(|seconds| {
            Problem::new(
                ProblemKind::Throttled,
                format!("Too many attempts; try again in {seconds} second{}", if seconds == 1 { "" } else { "s" }),
            )
            .with_detail(seconds.to_string())
            .into()
        })
    }

    /// A kept session that has not run out.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn session(&self, id: &str) -> Result<Option<SessionRow>, CoreError> {
        let row = self.store.session(id).await?;
        Ok(row.filter(|row| row.expires_at > self.clock.now()))
    }

    /// What is kept in the session that lists call `id`, whatever its cookie is by now; none once it ended.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn listed_session(&self, id: &SessionId) -> Result<Option<Vec<u8>>, CoreError> {
        Ok(self.store.session_data_by_public_id(id, self.clock.now()).await?)
    }

    /// Keeps a new session.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn create_session(&self, row: &SessionRow) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.insert_session(row).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Updates a session; one that was deleted meanwhile stays deleted.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn update_session(&self, row: &SessionRow) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.update_session(row).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Goes on with a session under another id, so that the one before is worth nothing; false when it was ended meanwhile.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn renew_session(&self, old_id: &str, row: &SessionRow) -> Result<bool, CoreError> {
        let mut tx = self.store.begin().await?;
        let renewed = tx.renew_session(old_id, row).await?;
        tx.commit().await?;
        Ok(renewed)
    }

    /// Ends a session.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn delete_session(&self, id: &str) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.delete_session(id).await?;
        tx.commit().await?;
        Ok(())
    }

    async fn sweep_sessions(&self) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.delete_expired_sessions(self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }
}
