//! Streams key changes to a browser tab, and resumes the etcd watch after a failure.
//!
//! Messages are in order and complete up to their `revision`, or they report what is missing. A slow tab receives
//! messages more slowly, and memory use stays bounded. The stream ends when the tab closes or loses read permission.
//! Masked values are never sent.

use super::edit::read::{KeyReadError, REQUEST_TIMEOUT, meta_of, to_api_revision};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::live::LiveSubscription;
use crate::permit::{Permit, act};
use quorate_domain::auth::key_rules::KeySettings;
use quorate_domain::keys::{Key, KeyChange, KeyWatchEvents};
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, ClusterId, Problem, Scope};
use quorate_etcd::{KeyWatch, Range, RangeEnd, WatchBatch, WatchEnd, WatchRange, WatchedEvent};
use quorate_keys::{VisibleKeys, forms};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

const MIN_MESSAGE_INTERVAL: Duration = Duration::from_millis(200);
const MAX_CHANGES_PER_MESSAGE: usize = 200;
const PREVIEW_BYTES: usize = 512;
const RETRY_DELAY: Duration = Duration::from_secs(1);
const ACCESS_RECHECK_INTERVAL: Duration = Duration::from_secs(10);
const QUEUED_MESSAGES: usize = 4;

#[quorate_macros::boxed_futures]
impl Keys {
    /// Streams future changes under the permit's prefix to `stream`, replacing its previous key watch. If the cluster
    /// is unreachable, the stream reports that and the watch is retried.
    pub async fn watch_keys(
        &self,
        permit: &Permit<act::ReadValues>,
        stream: &mut LiveSubscription,
    ) -> Result<(), CoreError> {
        let Scope::Keys(cluster, prefix) = permit.scope().clone() else {
            return Err(CoreError::internal("the permit is not for keys"));
        };
        if self.store.cluster(&cluster).await?.is_none() {
            return Err(CoreError::not_found("cluster", &cluster));
        }
        let (sender, receiver) = mpsc::channel(QUEUED_MESSAGES);
        let watcher = KeyWatcher {
            service: self.clone(),
            permit: permit.clone(),
            pending_message: PendingMessage::new(Key(prefix)),
            cluster,
            sender,
            cursor: WatchCursor::default(),
        };
        tokio::spawn(watcher.run());
        stream.attach_channel(receiver);
        Ok(())
    }
}

struct KeyWatcher {
    service: Keys,
    permit: Permit<act::ReadValues>,
    cluster: ClusterId,
    sender: mpsc::Sender<LiveMessage>,
    cursor: WatchCursor,
    pending_message: PendingMessage,
}

enum StopReason {
    /// The tab was closed or has lost read permission.
    Closed,
    Failed(String),
}

impl KeyWatcher {
    async fn run(mut self) {
        loop {
            let reason = match self.forward_events().await {
                StopReason::Closed => return,
                StopReason::Failed(reason) => reason,
            };
            self.pending_message.set_problem(reason);
            if !self.publish().await {
                return;
            }
            tokio::select! {
                () = self.sender.closed() => return,
                () = sleep(RETRY_DELAY) => {}
            }
        }
    }

    /// Resumes the watch at the cursor and forwards its events until it fails.
    async fn forward_events(&mut self) -> StopReason {
        let mut access = match self.check_access().await {
            Ok(access) => access,
            Err(stop) => return stop,
        };
        let mut watch = match self.start_watch().await {
            Ok(watch) => watch,
            Err(stop) => return stop,
        };
        self.pending_message.set_problem(String::new());
        loop {
            if Instant::now() >= access.valid_until {
                access = match self.check_access().await {
                    Ok(access) => access,
                    Err(stop) => return stop,
                };
            }
            let (due, recheck) = (self.pending_message.due, access.valid_until);
            tokio::select! {
                () = self.sender.closed() => return StopReason::Closed,
                () = sleep_until(due), if self.pending_message.has_content() => {
                    if !self.publish().await {
                        return StopReason::Closed;
                    }
                }
                () = sleep_until(recheck) => {}
                response = watch.next() => match response {
                    Ok(response) => {
                        let new_events = self.cursor.advance(response);
                        self.pending_message.add(new_events, &access, self.cursor.last_revision());
                    }
                    Err(stop) => return self.handle_watch_end(stop),
                }
            }
        }
    }

    async fn start_watch(&mut self) -> Result<KeyWatch, StopReason> {
        let watch_failed = |error: CoreError| StopReason::Failed(Problem::from(error).title);
        let from = self.pending_message.prefix.0.clone();
        if self.cursor.next_revision == 0 {
            // Determine the start revision before watching, so that a reconnect cannot skip events.
            let single_key = Range::single(if from.is_empty() { vec![0] } else { from.clone() });
            let current = self.service.read_range(&self.cluster, &Range { keys_only: true, ..single_key }).await;
            let current = current.map_err(|error| watch_failed(error.into()))?.revision;
            self.cursor.next_revision = current + 1;
            self.pending_message.advance_to(current);
        }
        let client = self.service.key_client(&self.cluster).await.map_err(watch_failed)?;
        let end = RangeEnd::of_prefix(&from);
        let range = WatchRange { from, end, start: self.cursor.next_revision, with_prev_kv: true };
        match client.member().watch(&range, REQUEST_TIMEOUT).await {
            Ok(watch) => {
                self.cursor.mark_resumed();
                Ok(watch)
            }
            Err(end) => {
                if matches!(&end, WatchEnd::Broken(error) if error.is_unresponsive()) {
                    client.mark_unreachable();
                }
                Err(self.handle_watch_end(end))
            }
        }
    }

    fn handle_watch_end(&mut self, end: WatchEnd) -> StopReason {
        match end {
            WatchEnd::Compacted(compact_revision) => {
                let delivered = self.cursor.last_revision();
                self.pending_message.add_missed_changes_notice(format!(
                    "etcd was compacted: changes after revision {delivered} up to {compact_revision} are no longer available."
                ));
                self.cursor = WatchCursor {
                    next_revision: compact_revision.max(self.cursor.next_revision) + 1,
                    ..WatchCursor::default()
                };
                StopReason::Failed(String::new())
            }
            WatchEnd::Broken(error) => {
                StopReason::Failed(Problem::from(CoreError::from(KeyReadError::Etcd(error))).title)
            }
        }
    }

    async fn check_access(&self) -> Result<WatchAccess, StopReason> {
        let actor = self.permit.actor();
        if self.service.auth.permit::<act::ReadValues>(actor, self.permit.scope().clone()).await.is_err() {
            return Err(StopReason::Closed);
        }
        let watch_failed = |error: CoreError| StopReason::Failed(Problem::from(error).title);
        let visible =
            self.service.permitted_keys(actor, &self.cluster, Action::ReadValues).await.map_err(watch_failed)?;
        let settings = self.service.load_key_settings(&self.cluster).await.map_err(watch_failed)?;
        Ok(WatchAccess { visible, settings, valid_until: Instant::now() + ACCESS_RECHECK_INTERVAL })
    }

    /// Returns false if the subscriber has left.
    async fn publish(&mut self) -> bool {
        let Some(news) = self.pending_message.take() else { return true };
        self.sender.send(LiveMessage::Keys { cluster: self.cluster.clone(), news }).await.is_ok()
    }
}

struct WatchAccess {
    visible: VisibleKeys,
    settings: KeySettings,
    valid_until: Instant,
}

/// The position of a watch, used to resume it without duplicates or gaps.
#[derive(Default)]
struct WatchCursor {
    /// The revision to resume at, or 0 before the watch has started.
    next_revision: i64,
    /// How many events of `next_revision` were already received. etcd splits a revision across responses, always in the
    /// same order. A single range delete can produce a million events.
    received_events: usize,
    /// How many events of `next_revision` the current watch has sent, including repeats.
    events_since_resume: usize,
}

impl WatchCursor {
    fn mark_resumed(&mut self) {
        self.events_since_resume = 0;
    }

    /// Advances the cursor and returns the events that were not received before.
    fn advance(&mut self, response: WatchBatch) -> Vec<WatchedEvent> {
        let mut new_events = Vec::with_capacity(response.events.len());
        let (is_progress_notification, response_revision) = (response.events.is_empty(), response.revision);
        for event in response.events {
            let revision = event.pair.mod_revision;
            if revision > self.next_revision {
                (self.next_revision, self.received_events, self.events_since_resume) = (revision, 0, 0);
            }
            if revision < self.next_revision {
                continue;
            }
            self.events_since_resume += 1;
            if self.events_since_resume > self.received_events {
                self.received_events = self.events_since_resume;
                new_events.push(event);
            }
        }
        if is_progress_notification && response_revision >= self.next_revision {
            (self.next_revision, self.received_events, self.events_since_resume) = (response_revision + 1, 0, 0);
        }
        new_events
    }

    fn last_revision(&self) -> i64 {
        if self.received_events == 0 { self.next_revision - 1 } else { self.next_revision }
    }
}

struct PendingMessage {
    prefix: Key,
    changes: Vec<KeyChange>,
    omitted: u64,
    missed: String,
    problem: String,
    revision: i64,
    /// Whether there is a status update to send, apart from `changes`.
    status_changed: bool,
    due: Instant,
}

impl PendingMessage {
    fn new(prefix: Key) -> Self {
        let (changes, missed, problem) = (Vec::new(), String::new(), String::new());
        Self { prefix, changes, omitted: 0, missed, problem, revision: 0, status_changed: true, due: Instant::now() }
    }

    fn has_content(&self) -> bool {
        self.status_changed || self.omitted > 0 || !self.changes.is_empty()
    }

    fn add(&mut self, events: Vec<WatchedEvent>, access: &WatchAccess, revision: i64) {
        for event in events.into_iter().filter(|event| access.visible.contains(&event.pair.key)) {
            if self.changes.len() == MAX_CHANGES_PER_MESSAGE {
                self.omitted += 1;
                continue;
            }
            let masked = access.settings.masks(&event.pair.key);
            self.changes.push(key_change(&event, masked));
        }
        self.advance_to(revision);
    }

    fn advance_to(&mut self, revision: i64) {
        self.revision = self.revision.max(revision);
    }

    fn add_missed_changes_notice(&mut self, message: String) {
        self.missed = [std::mem::take(&mut self.missed), message].join(" ").trim().to_owned();
        self.status_changed = true;
    }

    fn set_problem(&mut self, message: String) {
        self.status_changed |= self.problem != message;
        self.problem = message;
    }

    /// Takes the message and resets the buffer. Returns `None` if there is nothing to send.
    fn take(&mut self) -> Option<KeyWatchEvents> {
        if !self.has_content() {
            return None;
        }
        match std::mem::take(&mut self.omitted) {
            0 => {}
            1 => self.add_missed_changes_notice("1 more change occurred at the same time and is not shown.".to_owned()),
            n => {
                self.add_missed_changes_notice(format!("{n} more changes occurred at the same time and are not shown."))
            }
        }
        self.status_changed = false;
        self.due = Instant::now() + MIN_MESSAGE_INTERVAL;
        Some(KeyWatchEvents {
            prefix: self.prefix.clone(),
            changes: std::mem::take(&mut self.changes),
            revision: super::edit::read::to_api_revision(self.revision),
            missed: std::mem::take(&mut self.missed),
            problem: self.problem.clone(),
        })
    }
}

fn key_change(event: &WatchedEvent, masked: bool) -> KeyChange {
    let text = |value: &[u8]| if masked { String::new() } else { forms::preview(value, PREVIEW_BYTES) };
    KeyChange {
        key: Key(event.pair.key.clone()),
        revision: to_api_revision(event.pair.mod_revision),
        deleted: event.deleted,
        meta: meta_of(event.previous.as_ref().filter(|_| event.deleted).unwrap_or(&event.pair)),
        text: text(&event.pair.value),
        before: event.previous.as_ref().map(|pair| text(&pair.value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_etcd::Pair;

    fn event(key: &str, mod_revision: i64) -> WatchedEvent {
        let pair = Pair { key: key.as_bytes().to_vec(), value: b"v".to_vec(), mod_revision, ..Pair::default() };
        WatchedEvent { pair, deleted: false, previous: None }
    }

    fn response(changes: &[(&str, i64)]) -> WatchBatch {
        let events: Vec<WatchedEvent> = changes.iter().map(|(key, revision)| event(key, *revision)).collect();
        WatchBatch { revision: events.last().map_or(0, |event| event.pair.mod_revision), events }
    }

    fn access() -> WatchAccess {
        let settings = KeySettings { masked: vec![Key::raw("/s/")], ..KeySettings::default() };
        WatchAccess { visible: VisibleKeys::all(), settings, valid_until: Instant::now() }
    }

    #[test]
    fn resumed_watch_has_no_duplicates_or_gaps() {
        let mut cursor = WatchCursor { next_revision: 5, ..WatchCursor::default() };
        assert_eq!(cursor.advance(response(&[("a", 5), ("b", 6)])).len(), 2);
        assert_eq!((cursor.next_revision, cursor.last_revision()), (6, 6));
        // The rest of a revision arrives in a later response. A resumed watch repeats the whole revision.
        assert_eq!(cursor.advance(response(&[("b2", 6)])), [event("b2", 6)]);
        cursor.mark_resumed();
        let new_events = cursor.advance(response(&[("b", 6), ("b2", 6), ("c", 6), ("a", 7)]));
        assert_eq!(new_events, [event("c", 6), event("a", 7)]);
        cursor.mark_resumed();
        assert_eq!(cursor.advance(response(&[("a", 7)])), []);
        cursor.advance(WatchBatch { revision: 9, events: Vec::new() });
        assert_eq!((cursor.next_revision, cursor.last_revision()), (10, 9), "revision 9 is complete");
    }

    #[tokio::test]
    async fn watch_message_caps_its_changes_and_reports_the_number_omitted() {
        let mut pending_message = PendingMessage::new(Key::default());
        assert!(pending_message.take().is_some(), "the first message reports that the watch has started");
        assert!(pending_message.take().is_none());
        pending_message.add(
            (0..i64::try_from(MAX_CHANGES_PER_MESSAGE).expect("fits in i64") + 3).map(|n| event("a", n)).collect(),
            &access(),
            202,
        );
        let message = pending_message.take().expect("a message");
        assert_eq!((message.changes.len(), message.revision.0), (MAX_CHANGES_PER_MESSAGE, 202));
        assert!(message.missed.starts_with("3 more changes"), "{}", message.missed);
        assert!(pending_message.take().is_none());
    }

    #[tokio::test]
    async fn masked_value_is_not_sent() {
        let mut pending_message = PendingMessage::new(Key::default());
        pending_message.add(vec![event("/s/a", 5), event("/t/a", 6)], &access(), 6);
        let changes = pending_message.take().expect("a message").changes;
        assert_eq!((changes[0].text.as_str(), changes[0].meta.size.map(|s| s.0)), ("", Some(1)));
        assert_eq!(changes[1].text, "v");
    }
}
