//! Who may decide an approval request. It takes two people, both authorized in the approving transaction. A service
//! account never approves, and a token's request counts as that of the token's creator.

use super::Approving;
use crate::{
    actor::{Actor, Via},
    auth::tokens::Dead,
    error::CoreError,
    operations::Operations,
};
use quorate_domain::{
    Problem, ProblemKind, Rights, Scope, TokenId, UserId,
    approval::{ApprovalRequest, ApprovalState},
    users::UserState,
};
use quorate_store::ApprovalRow;

/// Somebody as the database has them: whatever takes rights or a token away, or ends all sessions, makes this another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    /// As rows name them.
    who: String,
    token: Option<TokenId>,
    epoch: i64,
    /// What they may do, and nothing of how they came.
    pub(super) actor: Actor,
}

impl Operations {
    /// Refuses whoever is no second person for a request; that is a row.
    pub(super) async fn check_second(&self, actor: &Actor, row: &ApprovalRow) -> Result<(), CoreError> {
        let Some(why) = self.why_not_second(actor, row).await? else { return Ok(()) };
        self.audit.record_denial(actor, "approval.approve", &row.request.title, &why).await;
        Err(Problem::new(ProblemKind::Forbidden, why).into())
    }

    /// Why `actor` is no second person for a request: the one who asked, also through a program; a program; an account that was made
    /// for it. None for whoever is one.
    pub(super) async fn why_not_second(&self, actor: &Actor, row: &ApprovalRow) -> Result<Option<String>, CoreError> {
        let (name, request) = (&actor.name, &row.request);
        if actor.user == request.user {
            return Ok(Some("You made this request; another user must approve it".to_owned()));
        }
        let Some(user) = self.store.user(&actor.user).await?.filter(|user| user.kind.logs_in()) else {
            return Ok(Some(format!("{name} is a service account and cannot approve requests")));
        };
        if user.created_at > request.requested_at {
            let why = format!("Account {name} was created after this request and cannot approve it");
            return Ok(Some(why));
        }
        let asked = match &row.token {
            Some(token) => self.auth.person_of(token).await?,
            None => None,
        };
        let own = "You created the API token that made this request; another user must approve it";
        Ok((asked.as_ref() == Some(&actor.user)).then(|| own.to_owned()))
    }

    /// Whoever approves, as of now, who has to be what the permit was given for.
    pub(super) async fn approver(&self, actor: &Actor) -> Result<Standing, CoreError> {
        let token = match &actor.via {
            Via::Token { id, .. } => Some(id),
            Via::Session | Via::Cli => None,
        };
        let now = self.standing(&actor.label(), &actor.user, token).await?.map_err(CoreError::conflict)?;
        if now.actor.rights == actor.rights { Ok(now) } else { Err(changed(&now)) }
    }

    /// Whoever made a request, as of now. One who may not any more voids it.
    pub(super) async fn asker(
        &self,
        request: &ApprovalRequest,
        token: Option<&TokenId>,
    ) -> Result<Standing, CoreError> {
        match self.asker_now(request, token).await? {
            Ok(asker) => Ok(asker),
            Err(why) => Err(self.void(request, &why).await?),
        }
    }

    /// The same, or why they may not any more.
    pub(super) async fn asker_now(
        &self,
        request: &ApprovalRequest,
        token: Option<&TokenId>,
    ) -> Result<Result<Standing, String>, CoreError> {
        let who = &request.requested_by;
        let scope = Scope::Cluster(request.cluster.clone());
        let may = |asker: &Standing| asker.actor.rights.allows(request.class.action(), &scope);
        Ok(match self.standing(who, &request.user, token).await? {
            Ok(asker) if !may(&asker) => {
                Err(format!("{who} no longer has permission to do this in {}", request.cluster_name))
            }
            asker => asker,
        })
    }

    /// Somebody as the database has them now, by a token or in person; or why they are nobody any more.
    async fn standing(
        &self,
        who: &str,
        user: &UserId,
        token: Option<&TokenId>,
    ) -> Result<Result<Standing, String>, CoreError> {
        let Some(user) = self.store.user(user).await? else {
            return Ok(Err(format!("The account of {who} was deleted")));
        };
        if user.state != UserState::Active {
            return Ok(Err(format!("{who} can no longer log in")));
        }
        let mut rights = self.auth.rights_of(&user).await?;
        if let Some(token) = token {
            let now = self.clock.now();
            let row = self.store.token(token).await?.filter(|row| Dead::of(row, &user, now).is_none());
            let Some(row) = row else {
                return Ok(Err(format!("The API token of {who} was revoked or has expired")));
            };
            rights = Rights { token: Some(row.scope()), ..rights };
        }
        let (who, token, epoch) = (who.to_owned(), token.cloned(), user.auth_epoch);
        let actor = Actor { user: user.id, name: user.name, rights, via: Via::Session, ..Actor::cli() };
        Ok(Ok(Standing { who, token, epoch, actor }))
    }

    /// Whether both are still what they were when it was seen that they may. To be asked while a change is open: nobody else changes
    /// anything then until it has landed.
    pub(super) async fn check_both(&self, approving: &Approving<'_>) -> Result<(), CoreError> {
        for then in [approving.asker, approving.second] {
            let now = self.standing(&then.who, &then.actor.user, then.token.as_ref()).await?;
            if now.as_ref() != Ok(then) {
                return Err(changed(then));
            }
        }
        Ok(())
    }

    /// Voids a request by the console, and answers what to say of it.
    pub(super) async fn void(&self, request: &ApprovalRequest, why: &str) -> Result<CoreError, CoreError> {
        self.end_by_console(request, ApprovalState::Void, why).await?;
        let title = format!("This request is void: {why}");
        Ok(Problem::new(ProblemKind::Conflict, title)
            .with_detail("Plan and start the operation again to create a new request.")
            .into())
    }
}

fn changed(of: &Standing) -> CoreError {
    CoreError::conflict(format!("The permissions of {} just changed; review the request again", of.who))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{permit::act, testing::a_console};
    use quorate_domain::{ClusterId, Role, Timestamp, tokens::CreateToken, users::UserSummary};
    use secrecy::{ExposeSecret, SecretString};

    fn request(of: &UserId) -> ApprovalRequest {
        ApprovalRequest {
            cluster: ClusterId::from_random([2; 10]),
            title: "demo: restart".into(),
            digest: "d".into(),
            user: of.clone(),
            reason: "why".into(),
            requested_at: Timestamp(i64::MAX - 1),
            ..quorate_domain::fixtures::approval_request()
        }
    }

    /// What is taken away after the plan was made and before it lands.
    #[derive(Clone, Copy, Debug)]
    enum Taken {
        Nothing,
        RoleOfAsker,
        RoleOfApprover,
        SessionsOfApprover,
        TokenOfApprover,
    }

    #[tokio::test]
    async fn what_one_of_both_loses_while_the_plan_is_made_counts() {
        let (_dir, console) = a_console().await;
        let store = &console.store;
        let manage = console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("a permit");
        let tokens = console.auth.permit::<act::ManageOwnTokens>(&Actor::cli(), Scope::Global).await.expect("a permit");
        let password = || SecretString::from("tide lamp orbit fig");
        for taken in [
            Taken::RoleOfAsker,
            Taken::RoleOfApprover,
            Taken::SessionsOfApprover,
            Taken::TokenOfApprover,
            Taken::Nothing,
        ] {
            let name = |who: &str| format!("{who}-{taken:?}").to_lowercase();
            let anna = console.auth.add_user(&name("anna"), Role::Admin, password()).await.expect("a user");
            let bea = console.auth.add_user(&name("bea"), Role::Admin, password()).await.expect("a user");
            let made = console.auth.create_token_for(Some(&name("bea")), CreateToken::new("ci", Role::Admin)).await;
            let (token, secret) = made.expect("a token");
            let actor = console.auth.actor_for_token(secret.expose_secret(), "").await.expect("read").expect("known");
            let request = request(&anna);
            let (asker, second) = (
                console.operations.asker_now(&request, None).await.expect("read").expect("may"),
                console.operations.approver(&actor).await.expect("may"),
            );
            let lower = async |user: &UserId| console.auth.set_role(&manage, user, Role::Operator).await;
            match taken {
                Taken::Nothing => {}
                Taken::RoleOfAsker => _ = lower(&anna).await.map(|user: UserSummary| user.id).expect("lowered"),
                Taken::RoleOfApprover => _ = lower(&bea).await.expect("lowered"),
                Taken::SessionsOfApprover => _ = console.auth.end_sessions(&manage, &bea).await.expect("ended"),
                Taken::TokenOfApprover => console.auth.revoke_token(&tokens, &token.id).await.expect("revoked"),
            }
            let approving =
                Approving { request: &request, approver: &actor, reason: "fine", asker: &asker, second: &second };
            let tx = store.begin().await.expect("begins");
            let both = console.operations.check_both(&approving).await;
            tx.rollback().await.expect("taken back");
            assert_eq!(both.is_ok(), matches!(taken, Taken::Nothing), "{taken:?}: {both:?}");
        }
    }
}
