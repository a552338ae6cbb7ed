//! Notification channels and the delivery of alerts to them. URLs and credentials are never returned, logged or
//! audited.

mod delivery;
mod email;
mod message;
mod outcome;
mod settings;

use crate::audit::AuditDraft;
use crate::config::audit_sinks::delivery_problem;
use crate::context::area;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::SecretId;
use quorate_domain::audit::AuditOutcome;
use quorate_domain::ids::ChannelId;
use quorate_domain::notifications::{Channel, ChannelRequest};
use settings::Secrets;
use std::sync::{Mutex, OnceLock};
use tokio::sync::Notify;

area! {
    Notifications {}
    state { workers: Mutex<delivery::Workers>, retry_now: Notify, http: OnceLock<reqwest::Client> }
}

#[quorate_macros::boxed_futures]
impl Notifications {
    /// Lists all notification channels, sorted by name.
    pub async fn channels(&self, _permit: &Permit<act::ManageNotifications>) -> Result<Vec<Channel>, CoreError> {
        Ok(self.store.channels().await?)
    }

    /// Creates a channel, or updates the channel `id`. It only queues alerts, so a destination that is down can be saved.
    pub async fn save_channel(
        &self,
        permit: &Permit<act::ManageNotifications>,
        id: Option<ChannelId>,
        request: ChannelRequest,
    ) -> Result<Channel, CoreError> {
        let now = self.now();
        // Begin the transaction first, so that no other request changes or deletes the channel after it is read.
        let mut tx = self.store.begin().await?;
        let (id, before, stored, action) = match id {
            Some(id) => {
                let (channel, stored) = self.channel(&id).await?;
                (id, Some(channel.settings), Some(stored), "notification_channel.edit")
            }
            None => (ChannelId::from_random(self.random()), None, None, "notification_channel.create"),
        };
        let (name, kind) = (request.name.trim().to_owned(), request.kind);
        let (settings, secrets) = settings::validate(request, stored)?;
        let secret = (&SecretId::from_random(self.random()), &secrets.encode()?);
        tx.put_channel(&id, &name, kind, &settings, secret, now).await?;

        // Without this, a channel that is added during an outage would only receive its resolution.
        let silences = self.store.silences(now).await?;
        for alert in self.store.firing_alerts().await? {
            let is_new = settings.accepts(&alert) && !before.as_ref().is_some_and(|before| before.accepts(&alert));
            if is_new && alert.silenced_by(&silences).is_none() {
                tx.enqueue_notification(&id, &alert, now).await?;
            }
        }

        let severity = settings.min_severity.map_or("all", |severity| severity.name());
        let labels = if settings.labels.is_empty() { "all".to_owned() } else { settings.labels.join(" ") };
        let detail = format!("{} at {}; severity: {severity}; clusters: {labels}", kind.label(), settings.target);
        AuditDraft::by(permit.actor(), action, &name).detail(&detail).write(&mut tx, now).await?;
        tx.commit().await?;
        self.retry_now.notify_waiters();
        Ok(self.channel(&id).await?.0)
    }

    /// Deletes a channel and its pending notifications.
    pub async fn delete_channel(
        &self,
        permit: &Permit<act::ManageNotifications>,
        id: &ChannelId,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        let name = tx.delete_channel(id).await?;
        AuditDraft::by(permit.actor(), "notification_channel.delete", &name).write(&mut tx, self.now()).await?;
        Ok(tx.commit().await?)
    }

    /// Sends a test message and records the result as the channel's state.
    pub async fn test_channel(
        &self,
        permit: &Permit<act::ManageNotifications>,
        id: &ChannelId,
    ) -> Result<(), CoreError> {
        let (channel, secrets) = self.channel(id).await?;
        let message = message::Message::test(&channel.name, &self.config.public_url, self.now());
        let sent = self.send(&channel, &secrets, &delivery::recipients(&channel), &[message]).await;
        let error = outcome::error_text(&sent);
        let error = error.as_deref();
        let outcome = if error.is_none() { AuditOutcome::Ok } else { AuditOutcome::Failed };
        let mut tx = self.store.begin().await?;
        tx.record_delivery(id, error, self.now()).await?;
        let draft = AuditDraft::by(permit.actor(), "notification_channel.test", &channel.name).outcome(outcome);
        draft.detail(error.unwrap_or_default()).write(&mut tx, self.now()).await?;
        tx.commit().await?;
        if let Some(error) = error {
            return Err(delivery_problem(error).into());
        }
        self.retry_now.notify_waiters();
        Ok(())
    }

    async fn channel(&self, id: &ChannelId) -> Result<(Channel, Secrets), CoreError> {
        let (channel, secrets) = self.store.channel(id).await?;
        Ok((channel, Secrets::decode(&secrets)?))
    }
}
