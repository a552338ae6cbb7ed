//! Sends queued notifications. Each channel has its own task, so a slow destination does not delay other channels. A
//! notification stays queued until the destination accepts or permanently rejects it, so delivery is in order and at
//! least once. Each email recipient has its own position in the queue, so a full mailbox does not delay the others.

use super::message::{self, Message};
use super::outcome::{Failure, Outcome, error_text};
use super::settings::{Secrets, parse_url};
use super::{Notifications, email};
use crate::audit::AuditDraft;
use crate::config::audit_sinks::delivery_problem;
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::retry_delays::RetryDelays;
use crate::webhook;
use quorate_domain::Problem;
use quorate_domain::Timestamp;
use quorate_domain::ids::ChannelId;
use quorate_domain::notifications::{Channel, ChannelKind};
use quorate_store::StoreError;
use reqwest::Response;
use reqwest::{Client, StatusCode};
use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;
use std::time::UNIX_EPOCH;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::Instrument;
use url::Url;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_DELAYS: RetryDelays = RetryDelays::new(Duration::from_secs(1), Duration::from_secs(60));
/// How often firing alerts are resent to Alertmanager, which resolves alerts that it does not receive again and loses
/// them when it restarts.
const RESEND_INTERVAL: Duration = Duration::from_secs(60);
/// How long an undelivered notification is kept. This bounds the queue of a channel that keeps failing.
const UNDELIVERED_TTL_MILLIS: i64 = 24 * 3_600_000;
/// The statuses that reject a request's content. Others, such as 401 and 404, apply to every request until the channel
/// is corrected.
const CONTENT_REJECTED_STATUSES: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE, StatusCode::UNPROCESSABLE_ENTITY];
/// The maximum number of notifications that are tried one by one while the destination rejects their content.
const MAX_REJECTED_CONTENT_ATTEMPTS: usize = 10;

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

/// Returns the recipients, each of which has its own position in the queue. An HTTP channel has a single recipient,
/// whose name is empty.
pub(super) fn recipients(channel: &Channel) -> Vec<String> {
    if channel.kind == ChannelKind::Smtp { channel.settings.to.clone() } else { vec![String::new()] }
}

#[quorate_macros::boxed_futures]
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
        self.report_invalid_addresses(&channels).await?;
        let mut workers = self.workers.lock().unwrap_or_else(PoisonError::into_inner);
        workers.tasks.retain(|_, task| !task.is_finished());
        workers.resent.retain(|_, at| at.elapsed() < RESEND_INTERVAL);
        for Channel { id, name, kind, pending, .. } in &channels {
            // The backoff for one recipient must not delay a new notification for the others.
            if *kind == ChannelKind::Smtp && workers.channels.iter().any(|old| old.id == *id && old.pending < *pending)
            {
                self.retry_now.notify_waiters();
            }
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

    /// An earlier release can have accepted an address that the mail library now rejects. That must not first show in
    /// an outage.
    async fn report_invalid_addresses(&self, channels: &[Channel]) -> Result<(), CoreError> {
        for channel in channels {
            if channel.kind == ChannelKind::Smtp
                && channel.failing_since.is_none()
                && let Err(problem) = email::parse_addresses(&channel.settings)
            {
                let mut tx = self.store.begin().await?;
                tx.record_delivery(&channel.id, Some(&problem.title), self.now()).await?;
                tx.commit().await?;
            }
        }
        Ok(())
    }

    /// Runs until the queue is empty or the channel is deleted.
    async fn drain_queue(&self, id: &ChannelId, resend: bool) {
        let mut backoff = Duration::ZERO;
        loop {
            // Subscribe before the attempt, so that an edit during the attempt also skips the backoff.
            let retry_now = self.retry_now.notified();
            match self.deliver_next_batch(id, resend).await {
                Ok(true) => backoff = Duration::ZERO,
                Ok(false) | Err(CoreError::Store(StoreError::NotFound { .. })) => return,
                Err(error) => {
                    tracing::warn!(error = chain(&error), "cannot deliver notifications; retrying");
                    backoff = RETRY_DELAYS.after(backoff);
                    let _ = tokio::time::timeout(backoff, retry_now).await;
                }
            }
        }
    }

    /// Sends each recipient's oldest batch, and returns true if any recipient advanced. With an empty queue, sends the
    /// firing alerts if `resend` is set, and returns false. Both happen in one task, so a repeated alert never
    /// overtakes its resolution.
    async fn deliver_next_batch(&self, id: &ChannelId, resend: bool) -> Result<bool, CoreError> {
        let (channel, secrets) = self.channel(id).await?;
        if channel.pending == 0 {
            if resend && channel.kind == ChannelKind::Alertmanager {
                self.resend_firing_alerts(&channel, &secrets).await?;
            }
            return Ok(false);
        }
        let stored = self.store.delivery_progress(id).await?;
        let mut progress: BTreeMap<String, i64> = BTreeMap::new();
        // Recipients at the same position share one email.
        let mut groups: BTreeMap<i64, Vec<String>> = BTreeMap::new();
        for recipient in recipients(&channel) {
            let position = stored.get(&recipient).copied().unwrap_or_default();
            progress.insert(recipient.clone(), position);
            groups.entry(position).or_default().push(recipient);
        }
        let (mut advanced, mut errors, mut dropped) = (false, Vec::new(), Vec::new());
        for (position, mut group) in groups.into_iter().rev() {
            let limit = batch_size(channel.kind).max(MAX_REJECTED_CONTENT_ATTEMPTS);
            let queued = self.store.pending_notifications(id, position, limit).await?;
            if queued.is_empty() {
                continue;
            }
            let (seqs, messages): (Vec<i64>, Vec<Message>) =
                queued.into_iter().map(|(seq, alert)| (seq, Message::new(alert, &self.config.public_url))).unzip();
            let batch = &messages[..messages.len().min(batch_size(channel.kind))];
            let (mut count, mut outcome) = self.send_as_many_as_fit(&channel, &secrets, &group, batch).await;
            // A misconfigured destination can reject everything. The content is at fault only if a later notification
            // is accepted, so nothing is dropped before that.
            let mut rejected = Vec::new();
            while count < messages.len().min(MAX_REJECTED_CONTENT_ATTEMPTS) {
                let Err(Failure::Content(error)) = &outcome else { break };
                rejected.push(format!("{}: {error}", messages[count - 1].title));
                outcome = self.send(&channel, &secrets, &group, &messages[count..=count]).await;
                count += 1;
            }
            errors.extend(error_text(&outcome));
            let Ok(refusals) = outcome else { continue };
            group.retain(|to| !refusals.iter().any(|r| r.recipient == *to && !r.permanent));
            dropped.extend(rejected);
            advanced = true;
            progress.extend(group.into_iter().map(|recipient| (recipient, seqs[count - 1])));
        }

        let (now, error) = (self.now(), (!errors.is_empty()).then(|| errors.join("; ")));
        let mut tx = self.store.begin().await?;
        tx.dequeue_notifications(id, progress).await?;
        if advanced || error.is_some() {
            tx.record_delivery(id, error.as_deref(), now).await?;
        }
        // Audit each dropped notification. A successful delivery clears the channel's error, so the loss would
        // otherwise leave no trace.
        for detail in &dropped {
            AuditDraft::by_console("notification.drop", &channel.name).detail(detail).write(&mut tx, now).await?;
        }
        if error.is_some() && !advanced {
            let expired = tx.expire_notifications(id, now.plus_millis(-UNDELIVERED_TTL_MILLIS)).await?;
            if expired > 0 {
                tracing::error!(expired, "dropped notifications that could not be delivered for 24 hours");
            }
        }
        tx.commit().await?;
        match error {
            Some(error) if !advanced => return Err(delivery_problem(error).into()),
            Some(error) => tracing::warn!(error = error.as_str(), "some notifications were not delivered"),
            None => {}
        }
        Ok(advanced)
    }

    async fn resend_firing_alerts(&self, channel: &Channel, secrets: &Secrets) -> Result<(), CoreError> {
        let mut alerts = self.store.firing_alerts().await?;
        let silences = self.store.silences(self.now()).await?;
        alerts.retain(|alert| channel.settings.accepts(alert) && alert.silenced_by(&silences).is_none());
        if alerts.is_empty() {
            return Ok(());
        }
        let messages: Vec<Message> = alerts.into_iter().map(|a| Message::new(a, &self.config.public_url)).collect();
        let error = error_text(&self.send(channel, secrets, &[], &messages).await);
        let mut tx = self.store.begin().await?;
        tx.record_delivery(&channel.id, error.as_deref(), self.now()).await?;
        tx.commit().await?;
        error.map_or(Ok(()), |error| Err(delivery_problem(error).into()))
    }

    /// Sends as many of the first messages as fit in one request, and returns their number. A rejected batch is halved,
    /// so [`Failure::Content`] always concerns the first message alone.
    async fn send_as_many_as_fit(
        &self,
        channel: &Channel,
        secrets: &Secrets,
        recipients: &[String],
        messages: &[Message],
    ) -> (usize, Outcome) {
        let mut count = if channel.kind == ChannelKind::Slack {
            message::count_fitting_chat_message(messages)
        } else {
            messages.len()
        };
        loop {
            match self.send(channel, secrets, recipients, &messages[..count]).await {
                Err(Failure::Content(_)) if count > 1 => count /= 2,
                outcome => return (count, outcome),
            }
        }
    }

    /// Sends the messages in one request. Only email uses `recipients`.
    pub(super) async fn send(
        &self,
        channel: &Channel,
        secrets: &Secrets,
        recipients: &[String],
        messages: &[Message],
    ) -> Outcome {
        let url = parse_url(channel.kind, &secrets.url)?;
        let (url, body) = match channel.kind {
            ChannelKind::Webhook => (url, messages.first().map(message::webhook).unwrap_or_default()),
            ChannelKind::Slack => (url, message::slack(messages)),
            ChannelKind::Alertmanager => (alertmanager_endpoint_url(url), message::alertmanager(messages, 0)),
            ChannelKind::Smtp => {
                let public_url = &self.config.public_url;
                return Box::pin(email::send(channel, &url, &secrets.password, public_url, recipients, messages)).await;
            }
        };
        let mut response = self.post(channel, secrets, url.clone(), body.to_string()).await?;

        // Alertmanager rejects an alert from its future, and keeps an alert firing until its end.
        if channel.kind == ChannelKind::Alertmanager
            && let Some(offset) = clock_offset_millis(&response, self.now())
        {
            response = self.post(channel, secrets, url, message::alertmanager(messages, offset).to_string()).await?;
        }

        let status = response.status();
        match webhook::check_status(status) {
            Ok(()) => Ok(Vec::new()),
            Err(problem) if CONTENT_REJECTED_STATUSES.contains(&status) => Err(Failure::Content(problem.title)),
            Err(problem) => Err(problem.into()),
        }
    }

    async fn post(&self, channel: &Channel, secrets: &Secrets, url: Url, body: String) -> Result<Response, Problem> {
        let settings = &channel.settings;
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
        request.body(body).send().await.map_err(webhook::request_problem)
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

/// By how much the server's clock is ahead of `now`, if the difference exceeds a minute.
fn clock_offset_millis(response: &Response, now: Timestamp) -> Option<i64> {
    let date = httpdate::parse_http_date(response.headers().get("date")?.to_str().ok()?).ok()?;
    let offset = i64::try_from(date.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()? - now.0;
    (offset.abs() > 60_000).then_some(offset)
}

/// Accepts Alertmanager's base URL or the full URL of the endpoint.
fn alertmanager_endpoint_url(mut url: Url) -> Url {
    const PATH: &str = "/api/v2/alerts";
    let path = format!("{}{PATH}", url.path().trim_end_matches('/').trim_end_matches(PATH));
    url.set_path(&path);
    url
}
