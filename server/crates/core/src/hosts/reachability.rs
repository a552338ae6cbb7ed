//! Keeps a host's stored contact state equal to the result of its last SSH login and root command, whoever made them.
//! The state is only displayed: no plan, retry or connection reads it.

use super::history;
use crate::error::{CoreError, chain};
use crate::hosts::Hosts;
use quorate_domain::HostId;
use quorate_domain::hosts::{Contact, Trust};
use quorate_domain::live::LiveMessage;
use quorate_remote::{Command, ContactEvent, Host, HostPool, RemoteError};

#[quorate_macros::boxed_futures]
impl Hosts {
    pub(super) fn follow_contact_events(&self, pool: &HostPool) {
        let (hosts, mut events) = (self.clone(), pool.contact_events());
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            while let Some(event) = events.recv().await {
                let (hosts, stop) = (hosts.clone(), hosts.stop.clone());
                tokio::spawn(stop.run_until_cancelled_owned(async move {
                    if let Err(error) = hosts.on_contact_event(&event).await {
                        tracing::info!(?event, error = chain(&error), "cannot update the host's state");
                    }
                }));
            }
        }));
    }

    async fn on_contact_event(&self, event: &ContactEvent) -> Result<(), CoreError> {
        match event {
            ContactEvent::Changed(id) => self.store_login_change(id).await?,
            ContactEvent::Unanswered(id) => {
                if let Some(host) = self.pool()?.known_host(id) {
                    host.probe().await;
                }
            }
        }
        Ok(())
    }

    async fn store_login_change(&self, id: &HostId) -> Result<(), CoreError> {
        let lock = self.tasks.host_lock(id);
        let _guard = lock.lock().await;
        let Some(host) = self.pool()?.known_host(id) else { return Ok(()) };
        let Some(login) = host.take_login_change() else { return Ok(()) };
        let row = self.host_summary(id).await?;
        let has_failed =
            matches!(row.contact, Contact::Failed { .. }) || matches!(host.last_root_access(), Some(Err(_)));
        let failure = match login {
            Err(error) => Some(error),
            Ok(()) if !has_failed => return Ok(()),
            Ok(()) => self.root_access_failure(&host).await?,
        };
        if failure.is_none() && row.facts.is_none() {
            self.inspect_in_background(id);
            return Ok(());
        }

        let at = self.clock.now();
        let contact = match failure {
            Some(error) => Contact::Failed { at, reason: error.message_without_host(&row.name) },
            None => Contact::Ok { at },
        };
        let mut tx = self.store.begin().await?;
        let before = history::load_host(&mut tx, id).await?;
        // An untrusted host's state explains its key, and an edit starts a check of its own.
        if !matches!(before.trust, Trust::Trusted { .. }) || before.target() != row.target() {
            return Ok(tx.rollback().await?);
        }
        tx.set_host_contact(id, &contact).await?;
        history::record_host_changes(&mut tx, &before, "", at).await?;
        tx.commit().await?;
        self.publish(LiveMessage::HostChanged { host: id.clone() });
        Ok(())
    }

    /// The stored failure may be one of sudo or of the login shell, which a login does not disprove.
    async fn root_access_failure(&self, host: &Host) -> Result<Option<RemoteError>, CoreError> {
        let error = match host.last_root_access() {
            // The test below reports a change too, and must not run again for it.
            Some(result) => result.err(),
            // Repeating a wrong password can lock the account.
            None if host.sudo_rejected_password() => {
                Some(RemoteError::SudoPasswordWrong { host: host.name().into(), user: host.login().into() })
            }
            None => host.run(Command::new(["true"]).root()).await.err(),
        };
        Ok(match error {
            Some(error) if error.is_sudo_failure() => (!self.is_jump_host(host.id()).await?).then_some(error),
            error => error.filter(|error| matches!(error, RemoteError::NoShell { .. })),
        })
    }
}
