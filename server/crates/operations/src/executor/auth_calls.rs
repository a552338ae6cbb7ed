//! Runs `Effect::Auth`. Each call reads the current state first, so it can be repeated after a crash or a lost response.

use super::StepExecutor;
use crate::{
    effect::{AuthCall, ClusterTarget, Place},
    error::OperationError,
};
use quorate_domain::{
    SecretId,
    etcd_auth::{EtcdUser, ROOT},
};
use quorate_etcd::{EtcdError, MemberClient};
use secrecy::SecretString;
use std::time::{Duration, Instant};

/// How long a call is retried, which covers the election after a member fails.
const RETRY_FOR: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(500);

/// Why an attempt failed.
enum Failure {
    Temporary(String),
    Final(String),
}

impl From<EtcdError> for Failure {
    fn from(error: EtcdError) -> Self {
        match error {
            EtcdError::Refused { .. } => Self::Final(error.to_string()),
            _ => Self::Temporary(error.to_string()),
        }
    }
}

impl StepExecutor {
    pub(super) async fn auth_call(
        &self,
        place: &Place,
        cluster: &ClusterTarget,
        call: &AuthCall,
    ) -> Result<(), OperationError> {
        let begun = Instant::now();
        loop {
            match self.attempt_auth_call(cluster, call).await {
                Ok(outcome) => {
                    self.say(place, outcome.to_owned());
                    return Ok(());
                }
                Err(Failure::Temporary(why)) if begun.elapsed() < RETRY_FOR => {
                    self.say(place, format!("{why}; retrying"));
                    tokio::time::sleep(PAUSE).await;
                }
                Err(Failure::Temporary(why) | Failure::Final(why)) => {
                    return Err(OperationError::Verify(format!("{}: {why}", cluster.name)));
                }
            }
        }
    }

    async fn attempt_auth_call(&self, cluster: &ClusterTarget, call: &AuthCall) -> Result<&'static str, Failure> {
        match call {
            AuthCall::StoreLogin { access, user } => {
                return self.store_login(access, user, self.random_password()).await;
            }
            AuthCall::CopyLogin { from, to } => {
                let source = self.planner.inventory.access(from).await.map_err(Failure::Final)?;
                let Some((user, password)) = source.login() else { return Ok("the source cluster has no login") };
                return self.store_login(to, user, password.clone()).await;
            }
            AuthCall::EnsureRoot | AuthCall::RegisterLogin | AuthCall::Enable | AuthCall::Disable => {}
        }
        let seen = self.planner.observe(cluster).await.map_err(Failure::Temporary)?;
        let client = self.planner.leader_client(cluster, &seen).await.map_err(Failure::Temporary)?;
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
                client.register_login().await?;
                "added the console's user with the role root"
            }
            (AuthCall::Enable, false) => enable(&client).await?,
            (_, false) => "skipped, because authentication is disabled",
        })
    }

    async fn store_login(
        &self,
        access: &SecretId,
        user: &str,
        password: SecretString,
    ) -> Result<&'static str, Failure> {
        let id = self.task.cluster.as_ref().ok_or_else(|| Failure::Final("the operation has no cluster ID".into()))?;
        self.planner.inventory.store_login(id, access, user, password).await.map_err(Failure::Final)?;
        Ok("stored the console's login")
    }

    fn random_password(&self) -> SecretString {
        let inventory = &self.planner.inventory;
        hex::encode([inventory.random(), inventory.random()].concat()).into()
    }
}

async fn enable(client: &MemberClient) -> Result<&'static str, Failure> {
    let auth = client.auth_state().await?;
    if !auth.console_user.as_deref().and_then(|name| auth.user(name)).is_some_and(EtcdUser::is_root) {
        let why = "authentication was not enabled, because the console has no etcd user with the role root";
        return Err(Failure::Final(why.into()));
    }
    client.set_auth_enabled(true).await?;
    Ok("enabled authentication")
}
