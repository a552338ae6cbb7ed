//! Finds or creates the user for a verified identity, in one transaction. A local user with the same name is never
//! matched, and the last admin with a password is never demoted.

use super::Proved;
use crate::{audit::AuditDraft, auth::Auth, error::CoreError};
use quorate_domain::{
    Problem, ProblemKind, Role,
    audit::AuditOutcome,
    oidc::OidcSettings,
    users::{UserState, check_user_name},
};
use quorate_store::{IdentityRow, Tx, UserRow};

impl Auth {
    /// The user of this identity, with the role that its groups give now. `who` becomes the user's name once it is known.
    ///
    /// # Errors
    /// `Forbidden` for whoever is in no group that may come in, or is disabled; `Conflict` for a name that another user has.
    pub(super) async fn arrive(
        &self,
        settings: &OidcSettings,
        proved: Proved,
        source: &str,
        who: &mut String,
    ) -> Result<UserRow, CoreError> {
        let role = settings.role_for(proved.groups.as_deref().unwrap_or_default());
        let mut tx = self.store.begin().await?;
        let known = match tx.identity(&proved.issuer, &proved.subject).await? {
            Some(identity) => tx.user(&identity.user).await?,
            None => None,
        };
        let row = match known {
            Some(row) => {
                row.name.clone_into(who);
                self.welcome_back(&mut tx, row, role, source).await?
            }
            None => {
                let Some(role) = role else { return Err(stranger(settings, &proved)) };
                Ok(self.newcomer(&mut tx, &proved, role, source).await?)
            }
        };
        tx.commit().await?;
        row.map_err(|no| if no { disabled() } else { stranger(settings, &proved) })
    }

    /// Somebody who was here before. What is to be kept is in `tx` also when nobody comes in: `Err` says whether that is because
    /// the user is disabled.
    async fn welcome_back(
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
            // Whoever may not come in any more is not to stay in either.
            tx.raise_epoch(&row.id).await?;
            tx.delete_sessions_of(&row.id).await?;
            return Ok(Err(false));
        };
        if row.role == role {
            return Ok(Ok(row));
        }
        let draft = AuditDraft::of(&row.name, source, "user.set_role", &row.name);
        let now = self.clock.now();
        match self.keep_an_admin(tx, &row).await {
            Err(CoreError::Problem(kept)) => {
                let detail = format!("remains {}: {}", row.role, kept.title);
                draft.outcome(AuditOutcome::Failed).detail(&detail).write(tx, now).await?;
                Ok(Ok(row))
            }
            Err(error) => Err(error),
            Ok(()) => {
                let auth_epoch = tx.set_user_role(&row.id, role).await?;
                tx.delete_sessions_of(&row.id).await?;
                draft.detail(&format!("{} to {role}, based on the provider's groups", row.role)).write(tx, now).await?;
                Ok(Ok(UserRow { role, auth_epoch, ..row }))
            }
        }
    }

    async fn newcomer(&self, tx: &mut Tx, proved: &Proved, role: Role, source: &str) -> Result<UserRow, CoreError> {
        let subject = Some(&proved.subject).filter(|subject| check_user_name(subject).is_ok());
        let name = proved.names.first().or(subject).ok_or_else(|| {
            Problem::new(ProblemKind::Forbidden, "The provider did not return a valid user name")
                .with_detail("Ask an admin to choose a different name claim in the single sign-on settings.")
        })?;
        if let Some(taken) = tx.user_by_name(name).await? {
            let title = format!("A user named {} already exists and is not linked to your identity", taken.name);
            let detail = "Accounts are never linked by name. Ask an admin to delete the existing user first.";
            return Err(Problem::new(ProblemKind::Conflict, title).with_detail(detail).into());
        }
        let (row, now) = (self.new_user(name, role, UserState::Active, None), self.clock.now());
        tx.insert_user(&row).await?;
        let Proved { issuer, subject, .. } = proved.clone();
        tx.insert_identity(&IdentityRow { issuer, subject, user: row.id.clone(), at: now }).await?;
        let detail = format!("as {role}, by single sign-on with {}", proved.issuer);
        AuditDraft::of(name, source, "user.add", name).detail(&detail).write(tx, now).await?;
        Ok(row)
    }
}

fn disabled() -> CoreError {
    Problem::new(ProblemKind::Forbidden, "Your account is disabled in this console")
        .with_detail("Ask an admin to enable your account.")
        .into()
}

/// Nobody may come in who is in none of the groups; what the provider said of them helps to find out why.
fn stranger(settings: &OidcSettings, proved: &Proved) -> CoreError {
    let title = "None of your groups has access to this console";
    let detail = match &proved.groups {
        None => format!("The provider did not return the groups claim {}.", settings.groups_claim),
        Some(groups) if groups.is_empty() => "The provider returned an empty list of groups.".to_owned(),
        Some(groups) => format!("Groups returned by the provider: {}. None is mapped to a role.", groups.len()),
    };
    Problem::new(ProblemKind::Forbidden, title).with_detail(detail).into()
}
