//! Who is told what. Invariant: the newest view of each cluster is always at hand; a subscription is never sent a view
//! older than one it had; one that fell behind is sent the whole picture again instead of what it missed (operation
//! output is replayed from the store). A message is written as text once, however many tabs are sent it.

use super::{sampler::Sampler, serialized_message::SerializedMessage};
use async_trait::async_trait;
use quorate_domain::{
    ClusterId, HostId, OperationId, SnapshotId, cluster::ClusterView, live::LiveMessage, operation::OutputLine,
    snapshots::SnapshotState,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::{
    broadcast::{self, error::RecvError},
    mpsc, watch,
};
use tokio_util::sync::CancellationToken;

/// Messages a slow subscription may be behind before it gets the whole picture instead.
const BACKLOG: usize = 1024;
/// Ended operations, and ended snapshots, whose last word is part of the whole picture.
const MAX_FINISHED: usize = 32;

/// Reads output that was printed before somebody looked.
#[async_trait]
pub trait OutputSource: Send + Sync + 'static {
    /// Some lines of `operation` after number `after`, oldest first; none when there are no more.
    ///
    /// # Errors
    /// Why not, in words; the replay is given up and only new lines follow.
    async fn output_after(&self, operation: &OperationId, after: i64) -> Result<Vec<OutputLine>, String>;
}

pub(super) struct Hub {
    version: String,
    broadcast: broadcast::Sender<Arc<SerializedMessage>>,
    clusters: Mutex<BTreeMap<ClusterId, ClusterSlot>>,
    retained: Mutex<RetainedState>,
    watchers: watch::Sender<usize>,
    /// Each poller with a shortened tick holds a clone, so the reference count is their number.
    pub fast_pollers: Arc<()>,
}

/// A cluster as it is shown.
struct ClusterSlot {
    view: watch::Sender<Option<Arc<ClusterView>>>,
    /// The same on its way to tabs.
    message: Option<Arc<SerializedMessage>>,
    sampler: Sampler,
}

impl ClusterSlot {
    /// The newest view as a message; none before there is one.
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

/// What belongs to the whole picture beside the views.
#[derive(Default)]
struct RetainedState {
    operations: BTreeMap<OperationId, LiveMessage>,
    finished: VecDeque<OperationId>,
    hosts: BTreeSet<HostId>,
    /// The last word of the look at many hosts.
    sweep: Option<LiveMessage>,
    removed_clusters: BTreeSet<ClusterId>,
    /// Those that are being taken, and what became of the last ones: oldest word first.
    snapshots: VecDeque<(SnapshotId, LiveMessage)>,
    /// Whether there is news of copies of the console's database.
    console_backups_changed: bool,
}

impl Hub {
    pub fn new(version: &str) -> Self {
        Self {
            version: version.to_owned(),
            broadcast: broadcast::Sender::new(BACKLOG),
            clusters: Mutex::default(),
            retained: Mutex::default(),
            watchers: watch::Sender::new(0),
            fast_pollers: Arc::default(),
        }
    }

    /// Makes room for a cluster's views; keeps those it has.
    pub fn open(&self, cluster: &ClusterId) {
        self.retained().removed_clusters.remove(cluster);
        let empty_slot = || ClusterSlot { view: watch::Sender::new(None), message: None, sampler: Sampler::default() };
        self.lock_clusters().entry(cluster.clone()).or_insert_with(empty_slot);
    }

    pub fn close(&self, cluster: &ClusterId) {
        self.lock_clusters().remove(cluster);
        self.publish(LiveMessage::ClusterGone { cluster: cluster.clone() });
    }

    /// Publishes a view, unless the cluster is gone or a newer view is there already.
    pub fn publish_view(&self, view: Arc<ClusterView>) {
        let serialized = self.lock_clusters().get_mut(&view.id).and_then(|slot| {
            let newer = slot.view.borrow().as_ref().is_none_or(|old| old.seq < view.seq);
            if newer {
                slot.view.send_replace(Some(view.clone()));
                // Where nobody listens it is made for whoever comes first.
                slot.message = (self.broadcast.receiver_count() > 0).then(|| message_for_view(&view));
            }
            slot.message.clone().filter(|_| newer)
        });
        if let Some(serialized) = serialized {
            self.send(serialized);
        }
    }

    pub fn publish(&self, message: LiveMessage) {
        self.retained().remember(&message);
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

    /// How many clusters there are.
    pub fn cluster_count(&self) -> usize {
        self.lock_clusters().len()
    }

    /// How many subscriptions live.
    pub fn watchers(&self) -> watch::Receiver<usize> {
        self.watchers.subscribe()
    }

    /// The recent metrics of a cluster.
    pub fn sampler(&self, cluster: &ClusterId) -> Option<Sampler> {
        self.lock_clusters().get(cluster).map(|slot| slot.sampler.clone())
    }

    /// The unfinished operations, each with its cluster.
    pub fn unfinished(&self) -> Vec<Option<ClusterId>> {
        let unfinished = |message: &LiveMessage| match message {
            LiveMessage::Operation { summary, .. } if summary.state.is_unfinished() => Some(summary.cluster.clone()),
            _ => None,
        };
        self.retained().operations.values().filter_map(unfinished).collect()
    }

    /// Every view on its way to tabs, by name.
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
        // Fails only when nobody listens.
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
    fn remember(&mut self, message: &LiveMessage) {
        match message {
            LiveMessage::Operation { summary, steps, .. } => {
                let latest = LiveMessage::Operation { summary: summary.clone(), steps: steps.clone(), entry: None };
                self.operations.insert(summary.id.clone(), latest);
                self.finished.retain(|id| *id != summary.id);
                if !summary.state.is_unfinished() {
                    self.finished.push_back(summary.id.clone());
                }
                if self.finished.len() > MAX_FINISHED
                    && let Some(oldest) = self.finished.pop_front()
                {
                    self.operations.remove(&oldest);
                }
            }
            LiveMessage::Snapshot { snapshot } => self.remember_snapshot(&snapshot.id, message),
            LiveMessage::SnapshotGone { snapshot } => self.remember_snapshot(snapshot, message),
            LiveMessage::HostChanged { host } => _ = self.hosts.insert(host.clone()),
            LiveMessage::HostSweep { .. } => self.sweep = Some(message.clone()),
            LiveMessage::ConsoleBackups => self.console_backups_changed = true,
            LiveMessage::ClusterGone { cluster } => _ = self.removed_clusters.insert(cluster.clone()),
            _ => {}
        }
    }

    fn remember_snapshot(&mut self, id: &SnapshotId, message: &LiveMessage) {
        self.snapshots.retain(|(existing, _)| existing != id);
        self.snapshots.push_back((id.clone(), message.clone()));
        let is_finished = |message: &LiveMessage| !matches!(message, LiveMessage::Snapshot { snapshot } if snapshot.state == SnapshotState::Taking);
        if self.snapshots.iter().filter(|(_, message)| is_finished(message)).count() > MAX_FINISHED
            && let Some(oldest) = self.snapshots.iter().position(|(_, message)| is_finished(message))
        {
            self.snapshots.remove(oldest);
        }
    }
}

/// One tab's stream of messages. Dropping it is how it stops watching.
pub struct LiveSubscription {
    hub: Arc<Hub>,
    receiver: broadcast::Receiver<Arc<SerializedMessage>>,
    end: CancellationToken,
    ready: VecDeque<Arc<SerializedMessage>>,
    /// Number of the last view sent, by cluster.
    sent: BTreeMap<ClusterId, u64>,
    output: Option<OutputCursor>,
    /// What else this tab alone is told.
    private_messages: Option<mpsc::Receiver<LiveMessage>>,
}

/// The output this tab looks at.
struct OutputCursor {
    operation: OperationId,
    after: i64,
    source: Arc<dyn OutputSource>,
    /// Lines before those that arrive by themselves are still to be read.
    needs_replay: bool,
}

impl LiveSubscription {
    pub(super) fn new(hub: Arc<Hub>, end: CancellationToken) -> Self {
        hub.watchers.send_modify(|n| *n += 1);
        // First listen, then look: what happens in between comes twice rather than never.
        let receiver = hub.broadcast.subscribe();
        let ready = VecDeque::from([SerializedMessage::new(LiveMessage::Hello { version: hub.version.clone() })]);
        let mut subscription =
            Self { hub, receiver, end, ready, sent: BTreeMap::new(), output: None, private_messages: None };
        subscription.enqueue_full_state(false);
        subscription
    }

    /// From now on the stream carries the output of `operation` after line `after`, replayed from `source` first. One
    /// operation at a time: a second call replaces the first.
    pub fn watch_output(&mut self, operation: OperationId, after: i64, source: Arc<dyn OutputSource>) {
        self.output = Some(OutputCursor { operation, after, source, needs_replay: true });
    }

    /// From now on the stream carries what comes from `messages` too, in place of what it carried so before. Dropping the
    /// subscription closes the channel.
    pub fn attach_channel(&mut self, messages: mpsc::Receiver<LiveMessage>) {
        self.private_messages = Some(messages);
    }

    /// The next message, as [`Self::next_told`] says it.
    pub async fn next(&mut self) -> Option<LiveMessage> {
        Some(self.next_serialized().await?.message().clone())
    }

    /// The next message: `Hello` and the whole picture first, then changes, and the whole picture again after falling
    /// behind. None once the stream has ended, for ever. Dropping the future loses nothing.
    pub async fn next_serialized(&mut self) -> Option<Arc<SerializedMessage>> {
        let end = self.end.clone();
        loop {
            if end.is_cancelled() {
                return None;
            }
            if let Some(message) = self.ready.pop_front() {
                return Some(message);
            }
            if let Some(output) = self.output.as_mut().filter(|o| o.needs_replay) {
                tokio::select! {
                    biased;
                    () = end.cancelled() => return None,
                    page = output.replay_page() => self.ready.extend(page.map(SerializedMessage::new)),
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
                    // The rest of the backlog is in the picture too; reading it would only mean falling behind again.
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
                    self.ready.push_back(serialized);
                }
            }
            LiveMessage::Output { operation, lines } => {
                if let Some(output) = self.output.as_mut().filter(|o| o.operation == *operation) {
                    self.ready.extend(output.unsent_lines(lines.clone()).map(SerializedMessage::new));
                }
            }
            _ => self.ready.push_back(serialized),
        }
    }

    /// Puts everything that is known into line; `missed` also what may have been missed and cannot be read off a view.
    fn enqueue_full_state(&mut self, missed: bool) {
        let hub = self.hub.clone();
        let retained = hub.retained();
        if missed {
            let removed = retained.removed_clusters.iter().map(|c| LiveMessage::ClusterGone { cluster: c.clone() });
            self.ready.extend(removed.map(SerializedMessage::new));
            let hosts = retained.hosts.iter().map(|h| LiveMessage::HostChanged { host: h.clone() });
            self.ready.extend(hosts.map(SerializedMessage::new));
            self.ready.extend(retained.sweep.clone().map(SerializedMessage::new));
            self.ready
                .extend(retained.console_backups_changed.then(|| SerializedMessage::new(LiveMessage::ConsoleBackups)));
            if let Some(output) = &mut self.output {
                output.needs_replay = true;
            }
        }
        for serialized in hub.view_messages() {
            if let LiveMessage::Cluster { view } = serialized.message() {
                // The picture is whole even where nothing is new.
                self.sent.insert(view.id.clone(), view.seq.0);
            }
            self.ready.push_back(serialized);
        }
        self.ready.extend(retained.operations.values().cloned().map(SerializedMessage::new));
        // A page that was just made has read them; only progress is to be seen at once.
        let is_needed = |message: &LiveMessage| {
            missed || matches!(message, LiveMessage::Snapshot { snapshot } if snapshot.state == SnapshotState::Taking)
        };
        self.ready.extend(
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

/// Never ready without a channel; none once it is closed.
async fn recv_optional(channel: &mut Option<mpsc::Receiver<LiveMessage>>) -> Option<LiveMessage> {
    match channel {
        Some(messages) => messages.recv().await,
        None => std::future::pending().await,
    }
}

impl Drop for LiveSubscription {
    fn drop(&mut self) {
        self.hub.watchers.send_modify(|n| *n = n.saturating_sub(1));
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

    /// The lines that were not sent yet; lines come in order, so the rest is what was replayed already.
    fn unsent_lines(&mut self, mut lines: Vec<OutputLine>) -> Option<LiveMessage> {
        lines.retain(|line| line.seq > self.after);
        self.after = lines.last()?.seq;
        Some(LiveMessage::Output { operation: self.operation.clone(), lines })
    }
}

#[cfg(test)]
mod tests;
