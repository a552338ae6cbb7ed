//! Distributes views and other messages to subscriptions.
//!
//! The latest view of each cluster is always available, and a subscription never receives an older view than it already
//! has. A lagging subscription receives the full state instead of the messages that it missed; operation output is
//! replayed from the store. Each message is serialized once for all tabs.

use super::sampler::Sampler;
use super::serialized_message::SerializedMessage;
use async_trait::async_trait;
use quorate_domain::backups::snapshots::SnapshotState;
use quorate_domain::clusters::ClusterView;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::OutputLine;
use quorate_domain::{ClusterId, HostId, OperationId, SnapshotId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::broadcast::{self};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

/// How many messages a subscription may lag before it receives the full state instead.
const MAX_BACKLOG_MESSAGES: usize = 1024;
/// How many finished operations, and finished snapshots, remain in the full state.
const MAX_RETAINED_FINISHED: usize = 32;

/// Reads operation output that was written before a tab subscribed.
#[async_trait]
pub trait OutputSource: Send + Sync + 'static {
    /// Returns a page of the lines after sequence number `after`, oldest first, or an empty page at the end. After an
    /// error, the replay stops and only new lines are sent.
    async fn output_after(&self, operation: &OperationId, after: i64) -> Result<Vec<OutputLine>, String>;
}

pub(super) struct Hub {
    version: String,
    broadcast: broadcast::Sender<Arc<SerializedMessage>>,
    clusters: Mutex<BTreeMap<ClusterId, ClusterSlot>>,
    retained: Mutex<RetainedState>,
    subscriber_count: watch::Sender<usize>,
    /// Counts the pollers with a shortened poll interval: each holds a clone of this `Arc`.
    pub fast_poller_counter: Arc<()>,
}

/// The published state of one cluster.
struct ClusterSlot {
    view: watch::Sender<Option<Arc<ClusterView>>>,
    /// The latest view as a message. Created on demand.
    message: Option<Arc<SerializedMessage>>,
    sampler: Sampler,
}

impl ClusterSlot {
    /// Returns the latest view as a message, or `None` before the first view.
    fn view_message(&mut self) -> Option<Arc<SerializedMessage>> {
        if self.message.is_none() {
            self.message = self.view.borrow().as_ref().map(message_for_view);
        }
        self.message.clone()
    }
}

fn message_for_view(view: &Arc<ClusterView>) -> Arc<SerializedMessage> {
    SerializedMessage::new(LiveMessage::Cluster { view: Box::new(ClusterView::clone(view)) })
}

/// The part of the full state that is not in the views.
#[derive(Default)]
struct RetainedState {
    operations: BTreeMap<OperationId, LiveMessage>,
    finished: VecDeque<OperationId>,
    changed_hosts: BTreeSet<HostId>,
    /// The latest progress message of the scan of all hosts.
    sweep: Option<LiveMessage>,
    removed_clusters: BTreeSet<ClusterId>,
    /// Snapshots in progress and recently finished ones, ordered by their latest message.
    snapshots: VecDeque<(SnapshotId, LiveMessage)>,
    /// Whether the console backups have changed.
    console_backups_changed: bool,
}

impl Hub {
    pub fn new(version: &str) -> Self {
        Self {
            version: version.to_owned(),
            broadcast: broadcast::Sender::new(MAX_BACKLOG_MESSAGES),
            clusters: Mutex::default(),
            retained: Mutex::default(),
            subscriber_count: watch::Sender::new(0),
            fast_poller_counter: Arc::default(),
        }
    }

    /// Registers a cluster. An existing view is kept.
    pub fn open(&self, cluster: &ClusterId) {
        self.retained().removed_clusters.remove(cluster);
        let empty_slot = || ClusterSlot { view: watch::Sender::new(None), message: None, sampler: Sampler::default() };
        self.lock_clusters().entry(cluster.clone()).or_insert_with(empty_slot);
    }

    pub fn close(&self, cluster: &ClusterId) {
        self.lock_clusters().remove(cluster);
        self.publish(LiveMessage::ClusterGone { cluster: cluster.clone() });
    }

    /// Publishes a view, unless the cluster was removed or a newer view exists.
    pub fn publish_view(&self, view: Arc<ClusterView>) {
        let serialized = self.lock_clusters().get_mut(&view.id).and_then(|slot| {
            let newer = slot.view.borrow().as_ref().is_none_or(|old| old.seq < view.seq);
            if newer {
                slot.view.send_replace(Some(view.clone()));
                // Without subscribers, the message is not created until the first tab subscribes.
                slot.message = (self.broadcast.receiver_count() > 0).then(|| message_for_view(&view));
            }
            slot.message.clone().filter(|_| newer)
        });
        if let Some(serialized) = serialized {
            self.send(serialized);
        }
    }

    pub fn publish(&self, message: LiveMessage) {
        self.retained().retain_message(&message);
        self.send(SerializedMessage::new(message));
    }

    pub fn view(&self, cluster: &ClusterId) -> Option<Arc<ClusterView>> {
        self.lock_clusters().get(cluster)?.view.borrow().clone()
    }

    pub fn views(&self) -> Vec<Arc<ClusterView>> {
        let mut views: Vec<_> = self.lock_clusters().values().filter_map(|slot| slot.view.borrow().clone()).collect();
        views.sort_by(|a, b| a.name.cmp(&b.name));
        views
    }

    pub fn watch_view(&self, cluster: &ClusterId) -> Option<watch::Receiver<Option<Arc<ClusterView>>>> {
        self.lock_clusters().get(cluster).map(|slot| slot.view.subscribe())
    }

    pub fn cluster_count(&self) -> usize {
        self.lock_clusters().len()
    }

    /// Returns a receiver for the number of open subscriptions.
    pub fn subscriber_count(&self) -> watch::Receiver<usize> {
        self.subscriber_count.subscribe()
    }

    /// The recent metrics of a cluster.
    pub fn sampler(&self, cluster: &ClusterId) -> Option<Sampler> {
        self.lock_clusters().get(cluster).map(|slot| slot.sampler.clone())
    }

    /// Returns the cluster of each unfinished operation.
    pub fn unfinished(&self) -> Vec<Option<ClusterId>> {
        let unfinished = |message: &LiveMessage| match message {
            LiveMessage::Operation { summary, .. } if summary.state.is_unfinished() => Some(summary.cluster.clone()),
            _ => None,
        };
        self.retained().operations.values().filter_map(unfinished).collect()
    }

    /// Returns every view as a message, sorted by cluster name.
    fn view_messages(&self) -> Vec<Arc<SerializedMessage>> {
        let name = |serialized: &Arc<SerializedMessage>| match serialized.message() {
            LiveMessage::Cluster { view } => view.name.clone(),
            _ => String::new(),
        };
        let mut messages: Vec<_> = self.lock_clusters().values_mut().filter_map(ClusterSlot::view_message).collect();
        messages.sort_by_cached_key(name);
        messages
    }

    fn send(&self, serialized: Arc<SerializedMessage>) {
        // Fails only if there are no subscribers.
        let _ = self.broadcast.send(serialized);
    }

    fn lock_clusters(&self) -> MutexGuard<'_, BTreeMap<ClusterId, ClusterSlot>> {
        self.clusters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn retained(&self) -> MutexGuard<'_, RetainedState> {
        self.retained.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RetainedState {
    fn retain_message(&mut self, message: &LiveMessage) {
        match message {
            LiveMessage::Operation { summary, steps, .. } => {
                let latest = LiveMessage::Operation { summary: summary.clone(), steps: steps.clone(), entry: None };
                self.operations.insert(summary.id.clone(), latest);
                self.finished.retain(|id| *id != summary.id);
                if !summary.state.is_unfinished() {
                    self.finished.push_back(summary.id.clone());
                }
                if self.finished.len() > MAX_RETAINED_FINISHED
                    && let Some(oldest) = self.finished.pop_front()
                {
                    self.operations.remove(&oldest);
                }
            }
            LiveMessage::Snapshot { snapshot } => self.retain_snapshot_message(&snapshot.id, message),
            LiveMessage::SnapshotGone { snapshot } => self.retain_snapshot_message(snapshot, message),
            LiveMessage::HostChanged { host } => _ = self.changed_hosts.insert(host.clone()),
            LiveMessage::HostSweep { .. } => self.sweep = Some(message.clone()),
            LiveMessage::ConsoleBackups => self.console_backups_changed = true,
            LiveMessage::ClusterGone { cluster } => _ = self.removed_clusters.insert(cluster.clone()),
            _ => {}
        }
    }

    fn retain_snapshot_message(&mut self, id: &SnapshotId, message: &LiveMessage) {
        self.snapshots.retain(|(existing, _)| existing != id);
        self.snapshots.push_back((id.clone(), message.clone()));
        let is_finished = |message: &LiveMessage| !matches!(message, LiveMessage::Snapshot { snapshot } if snapshot.state == SnapshotState::Taking);
        if self.snapshots.iter().filter(|(_, message)| is_finished(message)).count() > MAX_RETAINED_FINISHED
            && let Some(oldest) = self.snapshots.iter().position(|(_, message)| is_finished(message))
        {
            self.snapshots.remove(oldest);
        }
    }
}

/// One tab's stream of messages. Dropping it unsubscribes.
pub struct LiveSubscription {
    hub: Arc<Hub>,
    receiver: broadcast::Receiver<Arc<SerializedMessage>>,
    end: CancellationToken,
    outbox: VecDeque<Arc<SerializedMessage>>,
    /// The sequence number of the last view sent for each cluster.
    sent: BTreeMap<ClusterId, u64>,
    output: Option<OutputCursor>,
    /// Additional messages for this tab only.
    private_messages: Option<mpsc::Receiver<LiveMessage>>,
}

/// The operation output that a tab follows.
struct OutputCursor {
    operation: OperationId,
    after: i64,
    source: Arc<dyn OutputSource>,
    /// Whether stored lines must still be replayed before live lines.
    needs_replay: bool,
}

#[quorate_macros::boxed_futures]
impl LiveSubscription {
    pub(super) fn new(hub: Arc<Hub>, end: CancellationToken) -> Self {
        hub.subscriber_count.send_modify(|n| *n += 1);
        // Subscribe before reading the state, so that a concurrent change is duplicated and not lost.
        let receiver = hub.broadcast.subscribe();
        let outbox = VecDeque::from([SerializedMessage::new(LiveMessage::Hello { version: hub.version.clone() })]);
        let mut subscription =
            Self { hub, receiver, end, outbox, sent: BTreeMap::new(), output: None, private_messages: None };
        subscription.enqueue_full_state(false);
        subscription
    }

    /// Adds the output of `operation` after line `after` to the stream, starting with a replay from `source`. Replaces
    /// any operation that was watched before.
    pub fn watch_output(&mut self, operation: OperationId, after: i64, source: Arc<dyn OutputSource>) {
        self.output = Some(OutputCursor { operation, after, source, needs_replay: true });
    }

    /// Merges `messages` into the stream, replacing any previously attached channel. Dropping the subscription closes
    /// the channel.
    pub fn attach_channel(&mut self, messages: mpsc::Receiver<LiveMessage>) {
        self.private_messages = Some(messages);
    }

    /// Like [`Self::next_serialized`], but returns a copy of the message.
    pub async fn next(&mut self) -> Option<LiveMessage> {
        Some(self.next_serialized().await?.message().clone())
    }

    /// Returns the next message: `Hello` and the full state first, then changes, and the full state again after
    /// lagging. Always returns `None` once the stream has ended. Cancel-safe.
    pub async fn next_serialized(&mut self) -> Option<Arc<SerializedMessage>> {
        let end = self.end.clone();
        loop {
            if end.is_cancelled() {
                return None;
            }
            if let Some(message) = self.outbox.pop_front() {
                return Some(message);
            }
            if let Some(output) = self.output.as_mut().filter(|o| o.needs_replay) {
                tokio::select! {
                    biased;
                    () = end.cancelled() => return None,
                    page = output.replay_page() => self.outbox.extend(page.map(SerializedMessage::new)),
                }
                continue;
            }
            let received = tokio::select! {
                biased;
                () = end.cancelled() => return None,
                received = self.receiver.recv() => received,
                Some(message) = recv_optional(&mut self.private_messages) => return Some(SerializedMessage::new(message)),
            };
            match received {
                Ok(serialized) => self.enqueue(serialized),
                Err(RecvError::Lagged(_)) => {
                    // The full state covers the rest of the backlog. Reading the backlog would only cause more lag.
                    self.receiver = self.receiver.resubscribe();
                    self.enqueue_full_state(true);
                }
                Err(RecvError::Closed) => return None,
            }
        }
    }

    fn enqueue(&mut self, serialized: Arc<SerializedMessage>) {
        match serialized.message() {
            LiveMessage::Cluster { view } => {
                let sent = self.sent.entry(view.id.clone()).or_default();
                if *sent < view.seq.0 {
                    *sent = view.seq.0;
                    self.outbox.push_back(serialized);
                }
            }
            LiveMessage::Output { operation, lines } => {
                if let Some(output) = self.output.as_mut().filter(|o| o.operation == *operation) {
                    self.outbox.extend(output.unsent_lines(lines.clone()).map(SerializedMessage::new));
                }
            }
            _ => self.outbox.push_back(serialized),
        }
    }

    /// Queues the full state. With `after_lag`, also queues the notifications that may have been missed and that no view
    /// contains.
    fn enqueue_full_state(&mut self, after_lag: bool) {
        let hub = self.hub.clone();
        let retained = hub.retained();
        if after_lag {
            let removed = retained.removed_clusters.iter().map(|c| LiveMessage::ClusterGone { cluster: c.clone() });
            self.outbox.extend(removed.map(SerializedMessage::new));
            let changed_hosts = retained.changed_hosts.iter().map(|h| LiveMessage::HostChanged { host: h.clone() });
            self.outbox.extend(changed_hosts.map(SerializedMessage::new));
            self.outbox.extend(retained.sweep.clone().map(SerializedMessage::new));
            self.outbox
                .extend(retained.console_backups_changed.then(|| SerializedMessage::new(LiveMessage::ConsoleBackups)));
            if let Some(output) = &mut self.output {
                output.needs_replay = true;
            }
        }
        for serialized in hub.view_messages() {
            if let LiveMessage::Cluster { view } = serialized.message() {
                // The full state includes views that have not changed.
                self.sent.insert(view.id.clone(), view.seq.0);
            }
            self.outbox.push_back(serialized);
        }
        self.outbox.extend(retained.operations.values().cloned().map(SerializedMessage::new));
        // A freshly rendered page already has the finished snapshots, so it needs only those in progress.
        let is_needed = |message: &LiveMessage| {
            after_lag
                || matches!(message, LiveMessage::Snapshot { snapshot } if snapshot.state == SnapshotState::Taking)
        };
        self.outbox.extend(
            retained
                .snapshots
                .iter()
                .map(|(_, message)| message)
                .filter(|m| is_needed(m))
                .cloned()
                .map(SerializedMessage::new),
        );
    }
}

/// Receives from the channel, or stays pending forever if there is none. Returns `None` once it is closed.
async fn recv_optional(channel: &mut Option<mpsc::Receiver<LiveMessage>>) -> Option<LiveMessage> {
    match channel {
        Some(messages) => messages.recv().await,
        None => std::future::pending().await,
    }
}

impl Drop for LiveSubscription {
    fn drop(&mut self) {
        self.hub.subscriber_count.send_modify(|n| *n = n.saturating_sub(1));
    }
}

impl OutputCursor {
    async fn replay_page(&mut self) -> Option<LiveMessage> {
        match self.source.output_after(&self.operation, self.after).await {
            Ok(lines) => {
                let message = self.unsent_lines(lines);
                self.needs_replay = message.is_some();
                message
            }
            Err(reason) => {
                tracing::warn!(operation = %self.operation, %reason, "cannot replay operation output");
                self.needs_replay = false;
                None
            }
        }
    }

    /// Returns the lines that have not been sent yet. Lines arrive in order, so all lines up to `self.after` were
    /// already sent.
    fn unsent_lines(&mut self, mut lines: Vec<OutputLine>) -> Option<LiveMessage> {
        lines.retain(|line| line.seq > self.after);
        self.after = lines.last()?.seq;
        Some(LiveMessage::Output { operation: self.operation.clone(), lines })
    }
}

#[cfg(test)]
mod tests;
