//! Finds or creates the user for a verified identity, in one transaction. A local user with the same name is never
//! matched, and the last admin with a password is never demoted.

use super::VerifiedIdentity;
use crate::audit::AuditDraft;
use crate::auth::Auth;
use crate::error::CoreError;
use quorate_domain::audit::AuditOutcome;
use quorate_domain::auth::oidc::OidcSettings;
use quorate_domain::auth::users::{UserState, check_user_name};
use quorate_domain::{Problem, ProblemKind, Role};
use quorate_store::{IdentityRow, Tx, UserRow};

#[quorate_macros::boxed_futures]
impl Auth {
    /// Finds or creates the user for this identity and applies the role from its groups. Sets `user_name` once an
    /// existing user is found, so that the caller can audit a failure.
    ///
    /// Returns `Forbidden` if the user is disabled or has no mapped group, and `Conflict` if another user has the name.
    pub(super) async fn find_or_create_user(
        &self,
        settings: &OidcSettings,
        verified_identity: VerifiedIdentity,
        source: &str,
        user_name: &mut String,
    ) -> Result<UserRow, CoreError> {
        let role = settings.role_for(verified_identity.groups.as_deref().unwrap_or_default());
        let mut tx = self.store.begin().await?;
        let existing = match tx.identity(&verified_identity.issuer, &verified_identity.subject).await? {
            Some(identity) => tx.user(&identity.user).await?,
            None => None,
        };
        let row = match existing {
            Some(row) => {
                row.name.clone_into(user_name);
                self.update_returning_user(&mut tx, row, role, source).await?
            }
            None => {
                let Some(role) = role else { return Err(no_mapped_group_error(settings, &verified_identity)) };
                Ok(self.create_sso_user(&mut tx, &verified_identity, role, source).await?)
            }
        };
        tx.commit().await?;
        row.map_err(
            |is_disabled| {
                if is_disabled { disabled_error() } else { no_mapped_group_error(settings, &verified_identity) }
            },
        )
    }

    /// Updates the role of a returning user. The caller must commit `tx` even if the login is rejected. The inner `Err`
    /// is true if the user is disabled, and false if no role applies.
    async fn update_returning_user(
        &self,
        tx: &mut Tx,
        row: UserRow,
        role: Option<Role>,
        source: &str,
    ) -> Result<Result<UserRow, bool>, CoreError> {
        if row.state != UserState::Active {
            return Ok(Err(true));
        }
        let Some(role) = role else {
            // A user who may no longer log in also loses all existing sessions.
            tx.increment_auth_epoch(&row.id).await?;
            tx.delete_user_sessions(&row.id).await?;
            return Ok(Err(false));
        };
        if row.role == role {
            return Ok(Ok(row));
        }
        let draft = AuditDraft::by_name(&row.name, source, "user.set_role", &row.name);
        let now = self.clock.now();
        match self.ensure_not_last_admin(tx, &row).await {
            Err(CoreError::Problem(problem)) => {
                let detail = format!("remains {}: {}", row.role, problem.title);
                draft.outcome(AuditOutcome::Failed).detail(&detail).write(tx, now).await?;
                Ok(Ok(row))
            }
            Err(error) => Err(error),
            Ok(()) => {
                let auth_epoch = tx.set_user_role(&row.id, role).await?;
                tx.delete_user_sessions(&row.id).await?;
                draft.detail(&format!("{} to {role}, based on the provider's groups", row.role)).write(tx, now).await?;
                Ok(Ok(UserRow { role, auth_epoch, ..row }))
            }
        }
    }

    async fn create_sso_user(
        &self,
        tx: &mut Tx,
        verified_identity: &VerifiedIdentity,
        role: Role,
        source: &str,
    ) -> Result<UserRow, CoreError> {
        let subject = Some(&verified_identity.subject).filter(|subject| check_user_name(subject).is_ok());
        let name = verified_identity.names.first().or(subject).ok_or_else(|| {
            Problem::new(ProblemKind::Forbidden, "The provider did not return a valid user name")
                .with_detail("Ask an admin to choose a different name claim in the single sign-on settings.")
        })?;
        if let Some(existing) = tx.user_by_name(name).await? {
            let title = format!("A user named {} already exists and is not linked to your identity", existing.name);
            let detail = "Accounts are never linked by name. Ask an admin to delete the existing user first.";
            return Err(Problem::new(ProblemKind::Conflict, title).with_detail(detail).into());
        }
        let (row, now) = (self.new_user(name, role, UserState::Active, None), self.clock.now());
        tx.insert_user(&row).await?;
        let VerifiedIdentity { issuer, subject, .. } = verified_identity.clone();
        tx.insert_identity(&IdentityRow { issuer, subject, user: row.id.clone(), at: now }).await?;
        let detail = format!("as {role}, by single sign-on with {}", verified_identity.issuer);
        AuditDraft::by_name(name, source, "user.add", name).detail(&detail).write(tx, now).await?;
        Ok(row)
    }
}

fn disabled_error() -> CoreError {
    Problem::new(ProblemKind::Forbidden, "Your account is disabled in this console")
        .with_detail("Ask an admin to enable your account.")
        .into()
}

/// The error for a user without a mapped group. The detail describes the groups claim, to help with diagnosis.
fn no_mapped_group_error(settings: &OidcSettings, verified_identity: &VerifiedIdentity) -> CoreError {
    let title = "None of your groups has access to this console";
    let detail = match &verified_identity.groups {
        None => format!("The provider did not return the groups claim {}.", settings.groups_claim),
        Some(groups) if groups.is_empty() => "The provider returned an empty list of groups.".to_owned(),
        Some(groups) => format!("Groups returned by the provider: {}. None is mapped to a role.", groups.len()),
    };
    Problem::new(ProblemKind::Forbidden, title).with_detail(detail).into()
}
