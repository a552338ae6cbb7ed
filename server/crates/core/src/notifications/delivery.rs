//! Sends queued notifications. Each channel has its own task, so a slow destination does not delay other channels. A
//! notification is removed only after the destination accepted it, so delivery is in order and at least once.

use super::message::{self, Message};
use super::settings::{Secrets, parse_url};
use super::{Notifications, email};
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::webhook;
use quorate_domain::Problem;
use quorate_domain::ids::ChannelId;
use quorate_domain::monitoring::findings::Alert;
use quorate_domain::notifications::{Channel, ChannelKind};
use quorate_store::StoreError;
use reqwest::Client;
use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::Instrument;
use url::Url;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// How often firing alerts are resent to Alertmanager, which resolves alerts that it does not receive again and loses
/// them when it restarts.
const RESEND_INTERVAL: Duration = Duration::from_secs(60);
/// How long an undelivered notification is kept. This bounds the queue of a channel that keeps failing.
const EXPIRY_MILLIS: i64 = 24 * 3_600_000;

/// The delivery task of each channel, and the channel list from the last poll.
#[derive(Default)]
pub(super) struct Workers {
    tasks: BTreeMap<ChannelId, JoinHandle<()>>,
    resent: BTreeMap<ChannelId, Instant>,
    channels: Vec<Channel>,
}

/// The maximum number of notifications per request. Chat and email channels receive a burst as one message.
fn batch_size(kind: ChannelKind) -> usize {
    match kind {
        ChannelKind::Webhook => 1,
        ChannelKind::Slack => 10,
        ChannelKind::Smtp | ChannelKind::Alertmanager => 100,
    }
}

impl Notifications {
    pub(crate) fn start_delivery_job(&self, jobs: &Jobs) {
        jobs.every("notifications", POLL_INTERVAL, self, |service| async move { service.start_workers().await });
    }

    /// The channels as of the last poll, for `/metrics`.
    pub(crate) fn channel_states(&self) -> Vec<Channel> {
        self.workers.lock().unwrap_or_else(PoisonError::into_inner).channels.clone()
    }

    /// Starts a task for each channel that has work and no task.
    async fn start_workers(&self) -> Result<(), CoreError> {
        let channels = self.store.channels().await?;
        let mut workers = self.workers.lock().unwrap_or_else(PoisonError::into_inner);
        workers.tasks.retain(|_, task| !task.is_finished());
        workers.resent.retain(|_, at| at.elapsed() < RESEND_INTERVAL);
        for Channel { id, name, kind, pending, .. } in &channels {
            let resend = *kind == ChannelKind::Alertmanager && !workers.resent.contains_key(id);
            if workers.tasks.contains_key(id) || (*pending == 0 && !resend) {
                continue;
            }
            if resend {
                workers.resent.insert(id.clone(), Instant::now());
            }
            let (service, channel) = (self.clone(), id.clone());
            let work = async move {
                service.stop.run_until_cancelled(service.drain_queue(&channel, resend)).await;
            };
            let span = tracing::info_span!("channel", name = name.as_str());
            workers.tasks.insert(id.clone(), tokio::spawn(work.instrument(span)));
        }
        workers.channels = channels;
        Ok(())
    }

    /// Runs until the queue is empty or the channel is deleted.
    async fn drain_queue(&self, id: &ChannelId, resend: bool) {
        let mut backoff = FIRST_BACKOFF;
        loop {
            // Subscribe before the attempt, so that an edit during the attempt also skips the backoff.
            let retry_now = self.retry_now.notified();
            match self.deliver_next_batch(id, resend).await {
                Ok(true) => backoff = FIRST_BACKOFF,
                Ok(false) | Err(CoreError::Store(StoreError::NotFound { .. })) => return,
                Err(error) => {
                    tracing::warn!(error = chain(&error), "cannot deliver notifications; retrying");
                    let _ = tokio::time::timeout(backoff, retry_now).await;
                    backoff = (backoff * 2).min(MAX_BACKOFF);
                }
            }
        }
    }

    /// Sends the oldest batch and returns true. With an empty queue, sends the firing alerts if `resend` is set, and
    /// returns false. Both happen in one task, so a repeated alert never overtakes its resolution.
    async fn deliver_next_batch(&self, id: &ChannelId, resend: bool) -> Result<bool, CoreError> {
        let (channel, secrets) = self.channel(id).await?;
        let queued = self.store.pending_notifications(id, batch_size(channel.kind)).await?;
        let last = queued.last().map(|(seq, _)| *seq);
        let mut alerts: Vec<Alert> = queued.into_iter().map(|(_, alert)| alert).collect();
        if alerts.is_empty() && resend && channel.kind == ChannelKind::Alertmanager {
            alerts = self.store.firing_alerts().await?;
            alerts.retain(|alert| channel.settings.accepts(alert));
        }
        if alerts.is_empty() {
            return Ok(false);
        }
        let messages: Vec<Message> = alerts.into_iter().map(|a| Message::new(a, &self.config.public_url)).collect();
        let result = self.send(&channel, &secrets, &messages).await;
        let now = self.now();
        let mut tx = self.store.begin().await?;
        tx.record_delivery(id, result.as_ref().err().map(|problem| problem.title.as_str()), now).await?;
        if result.is_err() {
            let expired = tx.expire_notifications(id, now.plus_millis(-EXPIRY_MILLIS)).await?;
            if expired > 0 {
                tracing::error!(expired, "dropped notifications that could not be delivered for 24 hours");
            }
        } else if let Some(last) = last {
            tx.dequeue_notifications(id, last).await?;
        }
        tx.commit().await?;
        result?;
        Ok(last.is_some())
    }

    /// Sends at most [`batch_size`] messages in one request.
    pub(super) async fn send(&self, channel: &Channel, secrets: &Secrets, messages: &[Message]) -> Result<(), Problem> {
        let (settings, url) = (&channel.settings, parse_url(channel.kind, &secrets.url)?);
        let (url, body) = match channel.kind {
            ChannelKind::Webhook => (url, messages.first().map(message::webhook).unwrap_or_default()),
            ChannelKind::Slack => (url, message::slack(messages)),
            ChannelKind::Alertmanager => (alerts_url(url), message::alertmanager(messages)),
            ChannelKind::Smtp => {
                return email::send(settings, &url, &secrets.password, &self.config.public_url, messages).await;
            }
        };
        let body = body.to_string();
        let mut request = self.client(&settings.ca_certificate)?.post(url).header("content-type", "application/json");
        if !settings.user.is_empty() {
            request = request.basic_auth(&settings.user, Some(&secrets.password));
        } else if settings.has_password {
            request = request.bearer_auth(&secrets.password);
        }
        if settings.has_signing_secret {
            let signature = webhook::signature(&secrets.signing_secret.as_str().into(), self.now(), body.as_bytes());
            request = request.header(webhook::SIGNATURE_HEADER, signature);
        }
        webhook::deliver(request.body(body)).await
    }

    /// Returns an HTTP client that trusts `ca_certificate`, or the system's CAs if it is empty. The client for the
    /// system's CAs is cached, because loading them is slow.
    fn client(&self, ca_certificate: &str) -> Result<Client, Problem> {
        if !ca_certificate.is_empty() {
            return webhook::client(Some(ca_certificate));
        }
        match self.http.get() {
            Some(client) => Ok(client.clone()),
            None => webhook::client(None).map(|client| self.http.get_or_init(|| client).clone()),
        }
    }
}

/// Accepts Alertmanager's base URL or the full URL of the endpoint.
fn alerts_url(mut url: Url) -> Url {
    const PATH: &str = "/api/v2/alerts";
    let path = format!("{}{PATH}", url.path().trim_end_matches('/').trim_end_matches(PATH));
    url.set_path(&path);
    url
}
