//! TOTP and recovery codes. Each code works once. Attempts are rate-limited per user across all addresses, and a
//! correct password does not reset that limit.

mod totp;

use crate::actor::{Actor, AuthMethod};
use crate::audit::AuditDraft;
use crate::auth::Auth;
use crate::auth::sessions::{AuthenticatedUser, PENDING_LOGIN_TTL_MILLIS, PendingLogin};
use crate::auth::users::load_user;
use crate::auth::users::throttle::Attempt;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use crate::random;
use quorate_domain::audit::AuditOutcome;
use quorate_domain::auth::users::{LoginPolicy, RecoveryCodes, TotpEnrolment, TwoFactorStatus};
use quorate_domain::{Problem, ProblemKind, UserId};
use quorate_store::{SecondFactorRow, Tx, UserRow};
use secrecy::{ExposeSecret, SecretString};

const RECOVERY_CODE_COUNT: usize = 10;
const POLICY_SETTING: &str = "login_policy";
const WRONG_CODE_MESSAGE: &str = "The code is incorrect or was already used; wait for the next code";

#[quorate_macros::boxed_futures]
impl Auth {
    /// Completes a pending login with a TOTP code or a recovery code. Returns `Unauthenticated` if the user must enter
    /// the password again.
    pub async fn finish_login(
        &self,
        pending: &PendingLogin,
        code: &SecretString,
        source: &str,
    ) -> Result<AuthenticatedUser, CoreError> {
        let row = self.load_pending_login_user(pending, false).await?;
        let failure_record = AuditDraft::by_name(&row.name, source, "session.login", &row.name);
        let code_kind = self.verify_code((&row.id, &row.name), code, failure_record).await?;
        self.record_login(&row, source, &format!("with a {code_kind}")).await?;
        Ok(self.freshly_authenticated(row.id, row.auth_epoch))
    }

    /// Starts the enrollment that a pending login requires. The second factor stays inactive until a code confirms it.
    pub async fn enrol_during_login(&self, pending: &PendingLogin) -> Result<TotpEnrolment, CoreError> {
        let row = self.load_pending_login_user(pending, true).await?;
        self.start_enrollment(&row.id, &row.name).await
    }

    /// Confirms the enrollment with its first code and completes the login.
    pub async fn finish_enrolment(
        &self,
        pending: &PendingLogin,
        code: &SecretString,
        source: &str,
    ) -> Result<(AuthenticatedUser, RecoveryCodes), CoreError> {
        let row = self.load_pending_login_user(pending, true).await?;
        let draft = |action: &str| AuditDraft::by_name(&row.name, source, action, &row.name);
        let codes = self.confirm_enrollment((&row.id, &row.name), code, draft("second_factor.enrol")).await?;
        self.record_login(&row, source, "with newly set up two-factor authentication").await?;
        Ok((self.freshly_authenticated(row.id, row.auth_epoch), codes))
    }

    pub async fn own_second_factor(&self, actor: &Actor) -> Result<TwoFactorStatus, CoreError> {
        let row = self.store.second_factor(&actor.user).await?;
        let since = row.as_ref().and_then(|row| row.confirmed_at);
        let recovery_codes = row.filter(|row| row.confirmed_at.is_some()).map_or(0, |row| row.recovery_codes);
        let required = self.is_second_factor_required(actor).await?;
        Ok(TwoFactorStatus { since, recovery_codes, required })
    }

    pub async fn enrol_own_second_factor(&self, actor: &Actor) -> Result<TotpEnrolment, CoreError> {
        self.check_enrollment_allowed(actor)?;
        self.start_enrollment(&actor.user, &actor.name).await
    }

    pub async fn confirm_own_second_factor(
        &self,
        actor: &Actor,
        code: &SecretString,
    ) -> Result<RecoveryCodes, CoreError> {
        self.check_enrollment_allowed(actor)?;
        let draft = AuditDraft::by(actor, "second_factor.enrol", &actor.name);
        self.confirm_enrollment((&actor.user, &actor.name), code, draft).await
    }

    pub async fn renew_recovery_codes(&self, actor: &Actor) -> Result<RecoveryCodes, CoreError> {
        self.require_reauthenticated_session(actor)?;
        if !self.has_second_factor(&actor.user).await? {
            return Err(CoreError::conflict("Recovery codes require two-factor authentication; set it up first"));
        }
        let mut tx = self.store.begin().await?;
        let codes = replace_recovery_codes(&mut tx, &actor.user).await?;
        let draft = AuditDraft::by(actor, "second_factor.renew_codes", &actor.name);
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(codes)
    }

    /// Removes the actor's second factor, unless the login policy requires one.
    pub async fn remove_own_second_factor(&self, actor: &Actor) -> Result<(), CoreError> {
        self.require_reauthenticated_session(actor)?;
        if self.is_second_factor_required(actor).await? {
            let problem = Problem::new(
                ProblemKind::Conflict,
                "Two-factor authentication is required for your account and cannot be removed",
            );
            let advice = "To switch devices, ask an admin to reset two-factor authentication. You then set it up again at \
             your next login.";
            return Err(problem.with_detail(advice).into());
        }
        let mut tx = self.store.begin().await?;
        if !tx.delete_second_factor(&actor.user).await? {
            return Err(CoreError::conflict("Two-factor authentication is not set up"));
        }
        let draft = AuditDraft::by(actor, "second_factor.remove", &actor.name);
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Removes another user's second factor, for example after the loss of a device, and ends all of that user's
    /// sessions.
    pub async fn reset_second_factor(&self, permit: &Permit<act::ManageUsers>, user: &UserId) -> Result<(), CoreError> {
        if *user == permit.actor().user {
            return Err(CoreError::conflict("Remove your own two-factor authentication under Settings instead"));
        }
        self.require_reauthentication(permit.actor())?;
        let mut tx = self.store.begin().await?;
        let row = load_user(&mut tx, user).await?;
        if !tx.delete_second_factor(user).await? {
            return Err(CoreError::conflict(format!("{} has not set up two-factor authentication", row.name)));
        }
        tx.increment_auth_epoch(user).await?;
        tx.delete_user_sessions(user).await?;
        let draft = AuditDraft::by(permit.actor(), "second_factor.reset", &row.name);
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    pub async fn login_policy(&self, _permit: &Permit<act::ViewUsers>) -> Result<LoginPolicy, CoreError> {
        self.load_login_policy().await
    }

    /// Updates the login policy. Existing sessions are not affected.
    pub async fn set_login_policy(
        &self,
        permit: &Permit<act::ManageUsers>,
        policy: LoginPolicy,
    ) -> Result<(), CoreError> {
        self.require_reauthentication(permit.actor())?;
        let mut tx = self.store.begin().await?;
        tx.set_setting(POLICY_SETTING, &policy).await?;
        let detail = format!("two-factor authentication required for {:?}", policy.second_factor).to_lowercase();
        let draft = AuditDraft::by(permit.actor(), "settings.login_policy", "login").detail(&detail);
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Returns whether the login policy requires a second factor for the actor. The policy applies only to users with a
    /// password; the single sign-on provider sets the requirements for all other users.
    async fn is_second_factor_required(&self, actor: &Actor) -> Result<bool, CoreError> {
        Ok(actor.has_password && self.load_login_policy().await?.second_factor.applies_to(&actor.rights))
    }

    pub(crate) async fn load_login_policy(&self) -> Result<LoginPolicy, CoreError> {
        Ok(self.store.setting(POLICY_SETTING).await?.unwrap_or_default())
    }

    pub(crate) async fn has_second_factor(&self, user: &UserId) -> Result<bool, CoreError> {
        Ok(self.store.has_second_factor(user).await?)
    }

    /// Verifies and consumes a TOTP code or a recovery code, and returns which kind it was. Writes `failure_record` to
    /// the audit log if the code is wrong.
    pub(crate) async fn verify_code(
        &self,
        (user, name): (&UserId, &str),
        code: &SecretString,
        failure_record: AuditDraft,
    ) -> Result<&'static str, CoreError> {
        let attempt = Attempt::Code { name };
        self.count_attempt_for_user(attempt, Some(user)).await?;
        let factor = self.confirmed_second_factor(user).await?;
        let mut tx = self.store.begin().await?;
        let code_kind = match factor {
            None => None,
            Some(row) => match totp::matching_step(&row.key, code.expose_secret(), self.clock.now())? {
                Some(step) => tx.consume_totp_step(user, step).await?.then_some("code"),
                None => {
                    let hash = random::code_hash(code.expose_secret());
                    tx.consume_recovery_code(user, &hash).await?.then_some("recovery code")
                }
            },
        };
        let Some(code_kind) = code_kind else {
            tx.rollback().await?;
            self.audit.record(failure_record.outcome(AuditOutcome::Failed).detail("wrong code")).await?;
            return Err(Problem::field("code", WRONG_CODE_MESSAGE).into());
        };
        tx.commit().await?;
        self.login.throttle.record_success(attempt);
        Ok(code_kind)
    }

    async fn confirmed_second_factor(&self, user: &UserId) -> Result<Option<SecondFactorRow>, CoreError> {
        Ok(self.store.second_factor(user).await?.filter(|row| row.confirmed_at.is_some()))
    }

    async fn start_enrollment(&self, user: &UserId, name: &str) -> Result<TotpEnrolment, CoreError> {
        let key = totp::new_key();
        let enrolment = totp::enrolment(&key, name)?;
        let mut tx = self.store.begin().await?;
        if !tx.put_unconfirmed_second_factor(user, &key).await? {
            return Err(CoreError::conflict("Two-factor authentication is already set up; remove it first"));
        }
        tx.commit().await?;
        Ok(enrolment)
    }

    async fn confirm_enrollment(
        &self,
        (user, name): (&UserId, &str),
        code: &SecretString,
        draft: AuditDraft,
    ) -> Result<RecoveryCodes, CoreError> {
        let attempt = Attempt::Code { name };
        self.count_attempt_for_user(attempt, Some(user)).await?;
        let now = self.clock.now();
        // Read the key inside the transaction, because another tab can start a new enrollment at any time.
        let mut tx = self.store.begin().await?;
        let unconfirmed_factor = tx.second_factor(user).await?.filter(|row| row.confirmed_at.is_none());
        let Some(unconfirmed_factor) = unconfirmed_factor else {
            tx.rollback().await?;
            return Err(CoreError::conflict("No two-factor authentication setup is in progress; start again"));
        };
        let Some(step) = totp::matching_step(&unconfirmed_factor.key, code.expose_secret(), now)? else {
            tx.rollback().await?;
            self.audit.record(draft.outcome(AuditOutcome::Failed).detail("wrong code")).await?;
            let reason = "The code is incorrect: scan the QR code on this page, check your device's clock, and enter the \
             current code";
            return Err(Problem::field("code", reason).into());
        };
        tx.confirm_second_factor(user, now, step).await?;
        let codes = replace_recovery_codes(&mut tx, user).await?;
        draft.write(&mut tx, now).await?;
        tx.commit().await?;
        self.login.throttle.record_success(attempt);
        Ok(codes)
    }

    /// Returns the user of a pending login if that login is still valid. `enrol` selects the expected step: enrollment
    /// or code entry.
    async fn load_pending_login_user(&self, pending: &PendingLogin, enrol: bool) -> Result<UserRow, CoreError> {
        let expired = self.clock.now() >= pending.at.plus_millis(PENDING_LOGIN_TTL_MILLIS);
        let row = self.store.user(&pending.user).await?;
        let is_valid = |row: &UserRow| row.may_log_in() && row.auth_epoch == pending.auth_epoch;
        let row = row.filter(|row| !expired && pending.enrol == enrol && is_valid(row));
        row.ok_or_else(|| Problem::new(ProblemKind::Unauthenticated, "The login timed out; log in again").into())
    }

    fn check_enrollment_allowed(&self, actor: &Actor) -> Result<(), CoreError> {
        if matches!(actor.auth_method, AuthMethod::Session)
            && self.login.enrollment_windows.is_open(actor, self.clock.now())
        {
            return Ok(());
        }
        self.require_reauthenticated_session(actor)
    }

    /// Requires a recently re-authenticated browser session. Tokens cannot change account settings.
    fn require_reauthenticated_session(&self, actor: &Actor) -> Result<(), CoreError> {
        match actor.auth_method {
            AuthMethod::Session => self.require_reauthentication(actor),
            _ => {
                Err(Problem::new(ProblemKind::Forbidden, "Account settings can only be changed in the browser").into())
            }
        }
    }
}

async fn replace_recovery_codes(tx: &mut Tx, user: &UserId) -> Result<RecoveryCodes, CoreError> {
    let codes: Vec<String> = (0..RECOVERY_CODE_COUNT).map(|_| random::code()).collect();
    let hashes: Vec<String> = codes.iter().map(|code| random::code_hash(code)).collect();
    tx.set_recovery_codes(user, &hashes).await?;
    Ok(RecoveryCodes { codes })
}
