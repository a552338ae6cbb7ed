//! Runs `Effect::Auth`. Each call reads the current state first, so it can be repeated after a crash or a lost
//! response.

use super::StepExecutor;
use super::start_watch::StartWatch;
use crate::error::{CallError, OperationError};
use crate::plan::effect::{AuthCall, ClusterTarget, LaneLocation};
use quorate_domain::SecretId;
use quorate_domain::etcd::auth::{EtcdUser, ROOT};
use quorate_etcd::{EtcdError, MemberClient};
use secrecy::SecretString;
use std::time::Duration;

/// How long a call is retried, which covers the election after a member fails.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for members that have just started, and must load their database.
const START_TIMEOUT: Duration = Duration::from_secs(180);
const RETRY_DELAY: Duration = Duration::from_millis(500);

enum AttemptError {
    Temporary(CallError),
    Final(CallError),
}

impl From<EtcdError> for AttemptError {
    fn from(error: EtcdError) -> Self {
        match error {
            EtcdError::Refused { .. } => Self::Final(error.into()),
            _ => Self::Temporary(error.into()),
        }
    }
}

impl StepExecutor {
    pub(super) async fn run_auth_call(
        &self,
        location: &LaneLocation,
        cluster: &ClusterTarget,
        call: &AuthCall,
        watch: &StartWatch<'_>,
    ) -> Result<(), OperationError> {
        let timeout = if matches!(call, AuthCall::RenewLogin { .. }) { START_TIMEOUT } else { RETRY_TIMEOUT };
        loop {
            match self.attempt_auth_call(cluster, call).await {
                Ok(outcome) => {
                    self.print(location, outcome.to_owned());
                    return Ok(());
                }
                Err(AttemptError::Temporary(reason)) if !watch.has_timed_out(timeout) => {
                    self.print(location, format!("{reason}; retrying"));
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(AttemptError::Temporary(reason) | AttemptError::Final(reason)) => {
                    return Err(CallError::context(&cluster.name, reason).into());
                }
            }
        }
    }

    async fn attempt_auth_call(&self, cluster: &ClusterTarget, call: &AuthCall) -> Result<&'static str, AttemptError> {
        match call {
            AuthCall::StoreLogin { access, user } => {
                return self.store_login(access, user, self.random_password()).await;
            }
            AuthCall::RemoveLogin { access } => {
                return self.store_login(access, "", "".into()).await.map(|_| "removed the console's login");
            }
            AuthCall::CopyLogin { from, to } => {
                let source = self.planner.secrets.credentials(from).await.map_err(AttemptError::Final)?;
                let Some((user, password)) = source.login() else { return Ok("the source cluster has no login") };
                return self.store_login(to, user, password.clone()).await;
            }
            AuthCall::RenewLogin { restore_token } => return Box::pin(self.renew_login(cluster, restore_token)).await,
            AuthCall::EnsureRoot | AuthCall::RegisterLogin | AuthCall::Enable | AuthCall::Disable => {}
        }
        let observation = self.planner.observe(cluster).await.map_err(AttemptError::Temporary)?;
        let client = self.planner.leader_client(cluster, &observation).await.map_err(AttemptError::Temporary)?;
        Ok(match (call, client.auth_enabled().await?) {
            (AuthCall::Disable, true) => {
                client.set_auth_enabled(false).await?;
                "disabled authentication"
            }
            (_, true) => "skipped, because authentication is enabled",
            (AuthCall::EnsureRoot, false) => {
                client.add_role(ROOT).await?;
                let added = client.add_user(ROOT, &self.random_password()).await?;
                client.grant_role(ROOT, ROOT).await?;
                if added { "added the user root with a random password" } else { "the user root keeps its password" }
            }
            (AuthCall::RegisterLogin, false) => {
                client.create_login_as_root_user().await?;
                "added the console's user with the role root"
            }
            (AuthCall::Enable, false) => enable_auth(&client).await?,
            (_, false) => "skipped, because authentication is disabled",
        })
    }

    async fn renew_login(&self, cluster: &ClusterTarget, restore_token: &str) -> Result<&'static str, AttemptError> {
        let (Some(id), Some(member)) = (&self.task.cluster, cluster.members.first()) else {
            return Err(AttemptError::Final("the operation has no cluster".into()));
        };
        let earlier =
            self.planner.secrets.login_before_restore(id, restore_token).await.map_err(AttemptError::Final)?;
        let current = self.planner.client(cluster, member).await.map_err(AttemptError::Temporary)?;
        let access = &current.endpoint().access;
        let (Some(earlier), Some((user, password))) = (earlier, access.login()) else {
            return Ok("skipped, because the console had no login");
        };

        match current.check_root_access().await {
            Ok(()) => return Ok("skipped, because the console's login works"),
            Err(error) if error.is_auth_error() => {}
            Err(error) => return Err(AttemptError::Temporary(error.into())),
        }

        // The password comes last, because its change ends the earlier login.
        let client =
            MemberClient::connect(&current.endpoint().clone().with_access(access.clone().with_login_of(&earlier)))?;
        client.add_user(user, password).await?;
        client.grant_role(user, ROOT).await?;
        client.set_password(user, password).await?;
        Ok("set the console's current password")
    }

    async fn store_login(
        &self,
        access: &SecretId,
        user: &str,
        password: SecretString,
    ) -> Result<&'static str, AttemptError> {
        let id =
            self.task.cluster.as_ref().ok_or_else(|| AttemptError::Final("the operation has no cluster ID".into()))?;
        self.planner.secrets.store_login(id, access, user, password).await.map_err(AttemptError::Final)?;
        Ok("stored the console's login")
    }

    fn random_password(&self) -> SecretString {
        let environment = &self.planner.environment;
        hex::encode([environment.random(), environment.random()].concat()).into()
    }
}

async fn enable_auth(client: &MemberClient) -> Result<&'static str, AttemptError> {
    let auth = client.auth_state().await?;
    if !auth.console_user.as_deref().and_then(|name| auth.user(name)).is_some_and(EtcdUser::is_root) {
        let message = "authentication was not enabled, because the console has no etcd user with the role root";
        return Err(AttemptError::Final(message.into()));
    }
    client.set_auth_enabled(true).await?;
    Ok("enabled authentication")
}
