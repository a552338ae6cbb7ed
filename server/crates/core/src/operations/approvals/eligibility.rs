//! Rules for who may decide an approval request. The requester and the approver must be different users, and both must
//! still be authorized in the approving transaction. A service account never approves, and a request made with a token
//! counts as made by the token's creator.

use super::ApprovalContext;
use crate::actor::{Actor, AuthMethod};
use crate::auth::tokens::InactiveReason;
use crate::error::CoreError;
use crate::operations::Operations;
use quorate_domain::auth::users::UserState;
use quorate_domain::operations::approval::{ApprovalRequest, ApprovalState};
use quorate_domain::{Problem, ProblemKind, Rights, Scope, TokenId, UserId};
use quorate_store::ApprovalRow;

/// A user's access as stored in the database. A value loaded later differs if the rights have changed, the token was
/// revoked or all of the user's sessions were ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UserAccess {
    /// The actor's name in audit records.
    label: String,
    token: Option<TokenId>,
    pub(super) token_name: Option<String>,
    epoch: i64,
    /// Only the identity and rights are meaningful, not the authentication method.
    pub(super) actor: Actor,
}

#[quorate_macros::boxed_futures]
impl Operations {
    /// Fails, and audits the denial, if `actor` may not approve the request.
    pub(super) async fn check_approver(&self, actor: &Actor, row: &ApprovalRow) -> Result<(), CoreError> {
        let Some(reason) = self.approver_denial_reason(actor, row).await? else { return Ok(()) };
        self.audit.record_denial(actor, "approval.approve", &row.request.title, &reason).await;
        Err(Problem::new(ProblemKind::Forbidden, reason).into())
    }

    /// Returns why `actor` may not approve the request, or `None` if it may. Excluded are the requester (also through a
    /// token), service accounts, and accounts that were created after the request.
    pub(super) async fn approver_denial_reason(
        &self,
        actor: &Actor,
        row: &ApprovalRow,
    ) -> Result<Option<String>, CoreError> {
        let (name, request) = (&actor.name, &row.request);
        if actor.user == request.user {
            return Ok(Some("You made this request; another user must approve it".to_owned()));
        }
        let Some(user) = self.store.user(&actor.user).await?.filter(|user| user.kind.can_log_in()) else {
            return Ok(Some(format!("{name} is a service account and cannot approve requests")));
        };
        if user.created_at > request.requested_at {
            let reason = format!("Account {name} was created after this request and cannot approve it");
            return Ok(Some(reason));
        }
        let token_creator = match &row.token {
            Some(token) => self.auth.responsible_user_of_token(token).await?,
            None => None,
        };
        let message = "You created the API token that made this request; another user must approve it";
        Ok((token_creator.as_ref() == Some(&actor.user)).then(|| message.to_owned()))
    }

    /// Loads the approver's current access, which must match the rights that the permit was issued for.
    pub(super) async fn approver_access(&self, actor: &Actor) -> Result<UserAccess, CoreError> {
        let token = match &actor.auth_method {
            AuthMethod::Token { id, .. } => Some(id),
            AuthMethod::Session | AuthMethod::Cli => None,
        };
        let current = self.load_access(&actor.label(), &actor.user, token).await?.map_err(CoreError::conflict)?;
        if current.actor.rights == actor.rights { Ok(current) } else { Err(access_changed_error(&current)) }
    }

    /// Loads the requester's current access. Voids the request if the requester is no longer authorized.
    pub(super) async fn requester_access_or_void_request(
        &self,
        request: &ApprovalRequest,
        token: Option<&TokenId>,
    ) -> Result<UserAccess, CoreError> {
        match self.requester_access(request, token).await? {
            Ok(requester) => Ok(requester),
            Err(reason) => Err(self.void_request(request, &reason).await?),
        }
    }

    /// Loads the requester's current access, or the reason why the requester is no longer authorized.
    pub(super) async fn requester_access(
        &self,
        request: &ApprovalRequest,
        token: Option<&TokenId>,
    ) -> Result<Result<UserAccess, String>, CoreError> {
        let label = &request.requested_by;
        let scope = Scope::Cluster(request.cluster.clone());
        let is_allowed = |requester: &UserAccess| requester.actor.rights.allows(request.class.action(), &scope);
        Ok(match self.load_access(label, &request.user, token).await? {
            Ok(requester) if !is_allowed(&requester) => {
                Err(format!("{label} no longer has permission to do this in {}", request.cluster_name))
            }
            requester => requester,
        })
    }

    /// Loads the current access of a user or token, or the reason why it has none.
    async fn load_access(
        &self,
        label: &str,
        user: &UserId,
        token: Option<&TokenId>,
    ) -> Result<Result<UserAccess, String>, CoreError> {
        let Some(user) = self.store.user(user).await? else {
            return Ok(Err(format!("The account of {label} was deleted")));
        };
        if user.state != UserState::Active {
            return Ok(Err(format!("{label} can no longer log in")));
        }
        let (mut rights, mut token_name) = (self.auth.rights_of(&user).await?, None);
        if let Some(token) = token {
            let now = self.clock.now();
            let row = self.store.token(token).await?.filter(|row| InactiveReason::of(row, &user, now).is_none());
            let Some(row) = row else {
                return Ok(Err(format!("The API token of {label} was revoked or has expired")));
            };
            rights = Rights { token: Some(row.scope()), ..rights };
            token_name = Some(row.name);
        }
        let (label, token, epoch) = (label.to_owned(), token.cloned(), user.auth_epoch);
        let actor = Actor { user: user.id, name: user.name, rights, auth_method: AuthMethod::Session, ..Actor::cli() };
        Ok(Ok(UserAccess { label, token, token_name, epoch, actor }))
    }

    /// Fails if the access of either user has changed since it was checked. Call it inside a write transaction, which
    /// blocks other changes until the commit.
    pub(super) async fn ensure_access_unchanged(&self, approval: &ApprovalContext<'_>) -> Result<(), CoreError> {
        for checked in [approval.requester_access, approval.approver_access] {
            let current = self.load_access(&checked.label, &checked.actor.user, checked.token.as_ref()).await?;
            if current.as_ref() != Ok(checked) {
                return Err(access_changed_error(checked));
            }
        }
        Ok(())
    }

    /// Voids a request on behalf of the console, and returns the error for the caller.
    pub(super) async fn void_request(&self, request: &ApprovalRequest, reason: &str) -> Result<CoreError, CoreError> {
        self.close_request_as_console(request, ApprovalState::Void, reason).await?;
        let title = format!("This request is void: {reason}");
        Ok(Problem::new(ProblemKind::Conflict, title)
            .with_detail("Plan and start the operation again to create a new request.")
            .into())
    }
}

fn access_changed_error(access: &UserAccess) -> CoreError {
    CoreError::conflict(format!("The permissions of {} just changed; review the request again", access.label))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permit::act;
    use crate::testing::test_console;
    use quorate_domain::auth::tokens::CreateToken;
    use quorate_domain::auth::users::UserSummary;
    use quorate_domain::{ClusterId, Role, Timestamp};
    use secrecy::{ExposeSecret, SecretString};

    fn request(requester: &UserId) -> ApprovalRequest {
        ApprovalRequest {
            cluster: ClusterId::from_random([2; 10]),
            title: "demo: restart".into(),
            digest: "d".into(),
            user: requester.clone(),
            reason: "why".into(),
            requested_at: Timestamp(i64::MAX - 1),
            ..quorate_domain::fixtures::approval_request()
        }
    }

    /// The access that is revoked between planning and the commit.
    #[derive(Clone, Copy, Debug)]
    enum RevokedAccess {
        Nothing,
        RoleOfRequester,
        RoleOfApprover,
        SessionsOfApprover,
        TokenOfApprover,
    }

    #[tokio::test]
    async fn approval_fails_if_either_user_loses_access_during_planning() {
        let (_dir, console) = test_console().await;
        let store = &console.store;
        let manage = console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("a permit");
        let tokens = console.auth.permit::<act::ManageOwnTokens>(&Actor::cli(), Scope::Global).await.expect("a permit");
        let password = || SecretString::from("tide lamp orbit fig");
        for revoked in [
            RevokedAccess::RoleOfRequester,
            RevokedAccess::RoleOfApprover,
            RevokedAccess::SessionsOfApprover,
            RevokedAccess::TokenOfApprover,
            RevokedAccess::Nothing,
        ] {
            let name = |label: &str| format!("{label}-{revoked:?}").to_lowercase();
            let anna = console.auth.add_user(&name("anna"), Role::Admin, password()).await.expect("a user");
            let bea = console.auth.add_user(&name("bea"), Role::Admin, password()).await.expect("a user");
            let created = console.auth.create_cli_token(Some(&name("bea")), CreateToken::new("ci", Role::Admin)).await;
            let (token, secret) = created.expect("a token");
            let actor = console.auth.actor_for_token(secret.expose_secret(), "").await.expect("read").expect("known");
            let request = request(&anna);
            let (requester_access, approver_access) = (
                console.operations.requester_access(&request, None).await.expect("read").expect("authorized"),
                console.operations.approver_access(&actor).await.expect("authorized"),
            );
            let demote = async |user: &UserId| console.auth.set_role(&manage, user, Role::Operator).await;
            match revoked {
                RevokedAccess::Nothing => {}
                RevokedAccess::RoleOfRequester => {
                    _ = demote(&anna).await.map(|user: UserSummary| user.id).expect("demoted")
                }
                RevokedAccess::RoleOfApprover => _ = demote(&bea).await.expect("demoted"),
                RevokedAccess::SessionsOfApprover => _ = console.auth.end_sessions(&manage, &bea).await.expect("ended"),
                RevokedAccess::TokenOfApprover => console.auth.revoke_token(&tokens, &token.id).await.expect("revoked"),
            }
            let approval = ApprovalContext {
                request: &request,
                approver: &actor,
                reason: "fine",
                requester_access: &requester_access,
                approver_access: &approver_access,
            };
            let tx = store.begin().await.expect("begins");
            let result = console.operations.ensure_access_unchanged(&approval).await;
            tx.rollback().await.expect("rolled back");
            assert_eq!(result.is_ok(), matches!(revoked, RevokedAccess::Nothing), "{revoked:?}: {result:?}");
        }
    }
}
