//! Builds the SSH target for a host and its jump hosts: address, pinned keys and decrypted secrets. No target is
//! returned if the key of the host or of any jump host is untrusted or has changed.

use crate::error::chain;
use crate::hosts::Hosts;
use quorate_domain::HostId;
use quorate_domain::hosts::{Elevation, HostSummary, Trust};
use quorate_operations::CallError;
use quorate_remote::{Host, RemoteError, Target, authority, revoked};
use quorate_rules::hosts::jump;
use quorate_store::HostCaRow;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

fn error_message(error: impl std::error::Error) -> String {
    chain(&error)
}

/// Returns why connections to a host are blocked, or `None` if it is trusted.
pub(super) fn untrusted_reason(row: &HostSummary) -> Option<&'static str> {
    match &row.trust {
        Trust::Trusted { .. } => None,
        Trust::Waiting { .. } => Some("the host key is not trusted yet: verify and trust it on the host's page"),
        Trust::Changed { .. } => {
            Some("the host key has changed: connections are blocked until you trust the new key on the host's page")
        }
    }
}

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Returns the SSH target for a host, if the host and all its jump hosts are trusted.
    pub(crate) async fn target(&self, id: &HostId) -> Result<Target, CallError> {
        let row = self.store.host(id).await?;
        let row = row.ok_or("the host is no longer registered")?;
        let pinned = self.pinned_keys(&row).await?;
        Ok(Target { pinned, ..self.unpinned_target(row).await? })
    }

    /// Returns the known_hosts entries that the host must match.
    async fn pinned_keys(&self, row: &HostSummary) -> Result<Vec<String>, CallError> {
        if let Some(reason) = untrusted_reason(row) {
            return Err(reason.into());
        }
        match &row.trust {
            Trust::Trusted { ca: Some(ca), .. } => {
                let ca = self.store.host_ca(ca).await?;
                let ca = ca.ok_or("the certificate authority that signed the host key is no longer trusted")?;
                self.pinned_keys_for_ca(&row.id, &ca).await
            }
            Trust::Trusted { keys, ca: None } => Ok(keys.iter().map(|key| key.public_key.clone()).collect()),
            _ => Ok(Vec::new()),
        }
    }

    /// Returns the known_hosts entries for a host that is trusted through `ca`: the CA, and the keys from pasted
    /// `@revoked` lines.
    pub(super) async fn pinned_keys_for_ca(&self, host: &HostId, ca: &HostCaRow) -> Result<Vec<String>, CallError> {
        let pasted = self.store.pasted_keys(host).await?;
        let mut pinned = vec![authority(&ca.key.line)];
        pinned.extend(pasted.revoked.iter().map(|key| revoked(&key.public_key)));
        Ok(pinned)
    }

    /// Returns a target without pinned keys, which is sufficient to scan an untrusted host. Its jump hosts must be
    /// trusted.
    pub(crate) async fn unpinned_target(&self, row: HostSummary) -> Result<Target, CallError> {
        let (mut hosts, mut next) = (Vec::new(), row.jump.clone());
        // The length limit also ends a cycle of jump hosts.
        while let Some(id) = next
            && hosts.len() <= jump::MAX_JUMP_HOSTS
        {
            let Some(jump_host) = self.store.host(&id).await? else { break };
            next = jump_host.jump.clone();
            hosts.push(jump_host);
        }
        let mut via = None;
        // Start with the jump host that the console connects to directly.
        for jump_host in jump::jump_chain(&hosts, &row).into_iter().rev() {
            let pinned = self.pinned_keys(jump_host).await;
            let pinned = pinned.map_err(|reason| format!("jump host {}: {reason}", jump_host.name))?;
            let next = Target { pinned, via: via.take(), ..self.direct_target(jump_host).await? };
            via = Some(Arc::new(next));
        }
        Ok(Target { via, ..self.direct_target(&row).await? })
    }

    /// Returns a target without pinned keys or jump hosts.
    async fn direct_target(&self, row: &HostSummary) -> Result<Target, CallError> {
        let sudo_password = match row.elevation {
            Elevation::SudoPassword => self.store.host_sudo_password(&row.id).await?,
            _ => None,
        };
        Ok(Target {
            id: row.id.clone(),
            name: row.name.clone(),
            address: row.address.clone(),
            port: row.port,
            user: row.user.clone(),
            elevation: row.elevation,
            pinned: Vec::new(),
            login: self.ssh_login_for(row).await?,
            sudo_password,
            via: None,
        })
    }

    /// Fails if the console cannot log in, or if sudo refused its last command. An open connection outlives a removed
    /// key, so only `logs_in_again` shows that the next connection would work.
    pub(crate) async fn check_access(&self, id: &HostId, logs_in_again: bool) -> Result<(), CallError> {
        let (target, pool) = (self.target(id).await?, self.pool()?);
        let check = async {
            let host = pool.host(&target).await?;
            if logs_in_again {
                host.test_login().await?;
            }
            host.last_root_access().unwrap_or(Ok(()))
        };
        let after = LOGIN_TIMEOUT + pool.distance_allowance(Some(id));
        let timed_out = |_| RemoteError::Deadline { host: target.name.clone(), action: "SSH login".into(), after };
        Ok(timeout(after, check).await.map_err(timed_out)??)
    }

    /// Returns a connection to a trusted host. A changed host key triggers an inspection.
    pub(crate) async fn connected(&self, id: &HostId) -> Result<Arc<Host>, CallError> {
        let target = self.target(id).await?;
        Ok(self.pool()?.host(&target).await.map_err(|error| {
            if error.is_host_key_changed() {
                self.inspect_in_background(id);
            }
            error_message(error)
        })?)
    }
}
