//! Service accounts. They have roles and tokens, cannot log in, and do not count as the last admin.

use crate::audit::AuditDraft;
use crate::auth::Auth;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::auth::users::{UserKind, UserState, UserSummary, check_user_name};
use quorate_domain::{Problem, Role};
use quorate_store::UserRow;

#[quorate_macros::boxed_futures]
impl Auth {
    /// Creates a service account. Creating an admin requires re-authentication.
    pub async fn add_service_account(
        &self,
        permit: &Permit<act::ManageUsers>,
        name: &str,
        role: Role,
    ) -> Result<UserSummary, CoreError> {
        check_user_name(name).map_err(|reason| Problem::field("name", reason))?;
        if role == Role::Admin {
            self.require_reauthentication(permit.actor())?;
        }
        let row = UserRow { kind: UserKind::Service, ..self.new_user(name, role, UserState::Active, None) };
        let mut tx = self.store.begin().await?;
        tx.insert_user(&row).await?;
        let draft = AuditDraft::by(permit.actor(), "user.add_service", name).detail(&format!("as {role}"));
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(super::summary(row))
    }
}

pub(super) fn reject_service_account(row: &UserRow) -> Result<(), CoreError> {
    if row.kind.can_log_in() {
        return Ok(());
    }
    let reason = format!("{} is a service account: it has no password and authenticates with API tokens", row.name);
    Err(CoreError::conflict(reason))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Console;
    use crate::actor::{Actor, AuthMethod};
    use crate::auth::sessions::{LoginMethod, PendingLogin};
    use crate::permit::act;
    use crate::testing::test_console;
    use quorate_domain::{ClusterId, ClusterRole, ProblemKind, RoleAssignment, Scope, UserId};
    use secrecy::SecretString;

    const PASSWORD: &str = "tide lamp orbit fig";

    /// Inserts a service account that has a valid password, so that a login fails because of the account kind and not
    /// because of missing credentials.
    async fn service_account_with_password(console: &Console, state: UserState) -> (UserId, i64) {
        let hash = console.auth.login.passwords.hash(&SecretString::from(PASSWORD), None).await.expect("a hash");
        let name = format!("bot-{state:?}").to_lowercase();
        let row = UserRow { kind: UserKind::Service, ..console.auth.new_user(&name, Role::Admin, state, Some(hash)) };
        let mut tx = console.store.begin().await.expect("begins");
        tx.insert_user(&row).await.expect("inserted");
        tx.commit().await.expect("commits");
        (row.id, row.auth_epoch)
    }

    #[tokio::test]
    async fn granting_admin_requires_reauthentication() {
        let (_dir, console) = test_console().await;
        let anna = Actor { auth_method: AuthMethod::Session, reauthenticated_until: None, ..Actor::cli() };
        let permit = console.auth.permit::<act::ManageUsers>(&anna, Scope::Global).await.expect("a permit");
        let denied = console
            .auth
            .add_service_account(&permit, "bot", Role::Admin)
            .await
            .expect_err("admin requires re-authentication");
        assert_eq!(Problem::from(denied).kind, ProblemKind::Reauthenticate);
        let bot = console.auth.add_service_account(&permit, "bot", Role::Operator).await.expect("an operator").id;
        let cluster_role = |role| [RoleAssignment { cluster: ClusterId::from_random([1; 10]), role }];
        let denied = console.auth.set_cluster_roles(&permit, &bot, &cluster_role(ClusterRole::Admin)).await;
        assert_eq!(Problem::from(denied.expect_err("cluster admin is denied")).kind, ProblemKind::Reauthenticate);
        let other = console.auth.set_cluster_roles(&permit, &bot, &cluster_role(ClusterRole::Viewer)).await;
        assert_eq!(
            Problem::from(other.expect_err("no such cluster")).kind,
            ProblemKind::Invalid,
            "viewer needs no re-authentication"
        );
    }

    #[tokio::test]
    async fn service_account_cannot_log_in_by_any_method() {
        let (_dir, console) = test_console().await;
        let permit = console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("a permit");
        let (bot, auth_epoch) = service_account_with_password(&console, UserState::Active).await;
        let password = || SecretString::from(PASSWORD);

        let login =
            console.auth.login("bot-active", password(), "", None).await.expect_err("password login is rejected");
        assert_eq!(Problem::from(login).kind, ProblemKind::Unauthenticated);
        assert_eq!(console.auth.actor_for_session(&bot, auth_epoch, None, "").await.expect("read"), None, "no session");
        let at = console.now();
        for enrol in [true, false] {
            let pending = PendingLogin { user: bot.clone(), auth_epoch, at, enrol };
            assert!(console.auth.enrol_during_login(&pending).await.is_err(), "enrollment is rejected");
            let code = console
                .auth
                .finish_login(&pending, &SecretString::from("000000"), "")
                .await
                .expect_err("code is rejected");
            assert_eq!(Problem::from(code).kind, ProblemKind::Unauthenticated, "rejected before the code is checked");
        }
        assert!(console.auth.reset_password(&permit, &bot).await.is_err(), "password reset is rejected");
        let row = console.store.user(&bot).await.expect("read").expect("user exists");
        for method in [LoginMethod::Password, LoginMethod::Provider { auth_time: None }] {
            assert!(console.auth.login_outcome(&row, method).await.is_err(), "{method:?} login is rejected");
        }

        let (invited, _) = service_account_with_password(&console, UserState::Invited).await;
        let mut tx = console.store.begin().await.expect("begins");
        let code = console.auth.issue_invite_code(&mut tx, &invited).await.expect("a code");
        tx.commit().await.expect("commits");
        let redeemed = console.auth.redeem_invite(&SecretString::from(code.code), password(), "").await;
        assert!(redeemed.is_err(), "the invitation is rejected");
    }
}
