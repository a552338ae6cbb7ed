//! The browser tab's store of live data. It is initialized from the server-rendered page and updated by one event
//! stream.
//!
//! Each tab has one EventSource (`live::stream`), which is closed while the tab is hidden. An update replaces a
//! cluster's entire view, and each table cell is a memo, so only changed cells are rendered again. The rules for
//! ordering and staleness are plain functions that are tested without a browser.

mod backups;
mod message;
mod recovery;
mod stream;

use crate::clock::Clock;
use crate::session::Session;
use backups::BackupHealthStore;
use leptos::prelude::*;
use quorate_domain::clusters::ClusterView;
use quorate_domain::keys::Key;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::{OperationKind, OperationState, OperationSummary};
use quorate_domain::{ClusterId, OperationId, Timestamp};
use send_wrapper::SendWrapper;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of missed polls after which a cluster view is stale.
const MAX_MISSED_POLLS: u64 = 3;
/// The minimum poll interval used to detect a stale view. With a 250 ms interval, a brief network delay would already
/// count as three missed polls.
const MIN_POLL_INTERVAL_MILLIS: u64 = 1000;

/// Cluster views are applied in batches at this interval, because rendering each update of hundreds of clusters is
/// wasted work. The first view after an idle period is applied immediately.
const BATCH_INTERVAL: Duration = Duration::from_millis(200);

/// How long the stream keeps an unused journal subscription. Dropping the subscription reopens the stream, which is
/// unnecessary if the next page subscribes to another topic within this time.
const JOURNAL_RELEASE_DELAY: Duration = Duration::from_secs(2);

/// An additional topic that a page requests from the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Subscription {
    /// The output of an operation, after the line with this sequence number.
    Output(OperationId, i64),
    /// The systemd journals of a cluster's members.
    Journals(ClusterId),
    /// Changes to a cluster's keys under a prefix.
    Keys(ClusterId, Key),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamState {
    /// Not started: the page shows the server-rendered data.
    Off,
    Connecting,
    Live,
    /// Disconnected. The stream reconnects automatically.
    Lost,
    /// The tab is hidden.
    Paused,
    /// The session has ended.
    Ended,
    /// The console's version differs from this page's.
    Outdated,
}

/// Returns the time since which a view has been stale, or `None` if it is fresh.
pub(crate) fn stale_since(taken_at: Timestamp, now: Timestamp, poll_interval_millis: u32) -> Option<Timestamp> {
    let poll_interval = u64::from(poll_interval_millis).max(MIN_POLL_INTERVAL_MILLIS);
    // Allow an extra half poll interval for network latency.
    (now.since(taken_at) > MAX_MISSED_POLLS * poll_interval + poll_interval / 2).then_some(taken_at)
}

/// Whether `new` replaces `old`. Compares timestamps, because `seq` resets when the console restarts.
fn supersedes(new: &ClusterView, old: &ClusterView) -> bool {
    // No response is a minute late, so a view that is much older means that the console's clock was set back.
    !(1..60_000).contains(&old.taken_at.since(new.taken_at)) && new != old
}

pub(crate) type ClusterSignal = ArcRwSignal<ClusterView>;
/// A listener's ID and the callback that receives every message.
type Listener = (u32, Callback<LiveMessage>);

/// The trait bounds that a closure needs to be stored in a `Callback`.
pub(crate) trait CallbackBounds: Send + Sync + 'static {}
impl<T: Send + Sync + 'static> CallbackBounds for T {}

#[derive(Clone, Copy)]
pub(crate) struct LiveStore {
    clusters: RwSignal<BTreeMap<ClusterId, ClusterSignal>>,
    operations: RwSignal<Vec<OperationSummary>>,
    alert_count: RwSignal<usize>,
    backups: BackupHealthStore,
    state: RwSignal<StreamState>,
    recovery: Trigger,
    listeners: StoredValue<(u32, Vec<Listener>)>,
    subscription: StoredValue<Option<Subscription>>,
    /// The subscription that the current stream was opened with.
    active_subscription: StoredValue<Option<Subscription>>,
    stream: StoredValue<Option<SendWrapper<stream::Stream>>>,
    /// Whether an earlier stream has connected.
    connected_before: StoredValue<bool>,
    /// Whether listeners still have to be notified of a disconnection.
    interrupted: StoredValue<bool>,
    /// The latest view of each cluster for the next batch. `None` while no batch timer is running.
    pending_views: StoredValue<Option<Vec<ClusterView>>>,
    clock: Clock,
    session: Session,
}

impl LiveStore {
    /// Provides the store. In a browser with a session, opens the stream after hydration.
    pub(crate) fn provide(clock: Clock, session: Session) -> Self {
        let live = Self {
            clusters: RwSignal::new(BTreeMap::new()),
            operations: RwSignal::new(Vec::new()),
            alert_count: RwSignal::new(0),
            backups: BackupHealthStore::new(),
            state: RwSignal::new(StreamState::Off),
            recovery: Trigger::new(),
            listeners: StoredValue::new((0, Vec::new())),
            subscription: StoredValue::new(None),
            active_subscription: StoredValue::new(None),
            stream: StoredValue::new(None),
            connected_before: StoredValue::new(false),
            interrupted: StoredValue::new(false),
            pending_views: StoredValue::new(None),
            clock,
            session,
        };
        provide_context(live);
        Effect::new(move |_| {
            if session.is_active() {
                stream::start(live);
                let refresh_backups = move || {
                    if live.state.get_untracked() == StreamState::Live {
                        live.backups.refresh();
                    }
                };
                set_interval(refresh_backups, backups::REFRESH_INTERVAL);
            }
        });
        live
    }

    pub(crate) fn get() -> Self {
        expect_context()
    }

    pub(crate) fn state(self) -> StreamState {
        self.state.get()
    }

    /// Notifies the current effect after each return of the page's cluster or of the console.
    pub(crate) fn track_recovery(self) {
        self.recovery.track();
    }

    /// Whether the stream is not delivering updates. This read is untracked.
    pub(crate) fn is_offline(self) -> bool {
        self.state.get_untracked() != StreamState::Live
    }

    /// Like `is_offline`, but returns `None` if the store was disposed.
    pub(crate) fn try_is_offline(self) -> Option<bool> {
        self.state.try_get_untracked().map(|state| state != StreamState::Live)
    }

    /// Returns all clusters in arbitrary order.
    pub(crate) fn clusters(self) -> Vec<ClusterView> {
        let signals = self.clusters.get();
        signals.values().map(|view| view.get()).collect()
    }

    /// Returns the ID and name of every cluster in arbitrary order.
    pub(crate) fn cluster_names(self) -> Vec<(ClusterId, String)> {
        let id_and_name = |(id, view): (&ClusterId, &ClusterSignal)| (id.clone(), view.with(|view| view.name.clone()));
        self.clusters.with(|clusters| clusters.iter().map(id_and_name).collect())
    }

    pub(crate) fn cluster(self, id: &ClusterId) -> Option<ClusterSignal> {
        self.clusters.with(|clusters| clusters.get(id).cloned())
    }

    pub(crate) fn backups(self) -> BackupHealthStore {
        self.backups
    }

    /// Whether a restore or a quorum recovery keeps the cluster closed to clients as planned.
    pub(crate) fn is_closed_for_restore(self, view: &ClusterView) -> bool {
        let is_restoring = |operation: &OperationSummary| {
            view.operation.as_ref() == Some(&operation.id)
                && matches!(operation.state, OperationState::Running | OperationState::Waiting)
                && OperationKind::parse(&operation.kind).is_some_and(|kind| kind.properties().blocks_snapshots)
        };
        view.reachable_voter_count() == 0 && self.operations.with(|operations| operations.iter().any(is_restoring))
    }

    pub(crate) fn unfinished_operations(self) -> Vec<OperationSummary> {
        self.operations.with(|operations| operations.iter().filter(|o| o.state.is_unfinished()).cloned().collect())
    }

    pub(crate) fn alert_count(self) -> usize {
        self.alert_count.get()
    }

    pub(crate) fn unfinished_operation_count(self) -> usize {
        self.operations.with(|operations| operations.iter().filter(|o| o.state.is_unfinished()).count())
    }

    /// Counts the requests that are waiting for approval.
    pub(crate) fn pending_approval_count(self) -> usize {
        self.clusters.get().values().map(|view| view.with(|view| view.notes.requests as usize)).sum()
    }

    /// Seeds the store with a page's data. If `is_full_list` is true, clusters that are not in `views` are removed.
    pub(crate) fn seed(self, views: Vec<ClusterView>, is_full_list: bool) {
        if is_full_list {
            let present: BTreeSet<&ClusterId> = views.iter().map(|view| &view.id).collect();
            if self.clusters.with_untracked(|clusters| clusters.keys().any(|id| !present.contains(id))) {
                self.clusters.update(|clusters| clusters.retain(|id, _| present.contains(id)));
            }
        }
        for view in views {
            self.upsert_view(view);
        }
    }

    fn upsert_view(self, view: ClusterView) {
        match self.clusters.with_untracked(|clusters| clusters.get(&view.id).cloned()) {
            Some(signal) => {
                if signal.with_untracked(|old| supersedes(&view, old)) {
                    signal.set(view);
                }
            }
            None => self.clusters.update(|clusters| {
                clusters.insert(view.id.clone(), ArcRwSignal::new(view));
            }),
        }
    }

    /// Applies a view now, or queues it if a batch timer is running.
    fn upsert_view_batched(self, view: ClusterView) {
        let immediate = self.pending_views.try_update_value(|pending| match pending {
            Some(pending) => {
                pending.retain(|existing| existing.id != view.id);
                pending.push(view);
                None
            }
            None => {
                *pending = Some(Vec::new());
                Some(view)
            }
        });
        if let Some(view) = immediate.flatten() {
            self.upsert_view(view);
            set_timeout(move || self.flush_pending_views(), BATCH_INTERVAL);
        }
    }

    fn flush_pending_views(self) {
        let pending = self.pending_views.try_update_value(|pending| {
            let views = pending.take().unwrap_or_default();
            // Keep batching if this batch was not empty.
            *pending = (!views.is_empty()).then(Vec::new);
            views
        });
        let pending = pending.unwrap_or_default();
        if !pending.is_empty() {
            pending.into_iter().for_each(|view| self.upsert_view(view));
            set_timeout(move || self.flush_pending_views(), BATCH_INTERVAL);
        }
    }

    /// Keeps a page's loaded data up to date until the current owner is dropped.
    ///
    /// `apply` receives every message. `reload` runs whenever messages may have been missed: once as soon as the
    /// stream is open, because the data was loaded before that, and again after every reconnection.
    pub(crate) fn keep_current(self, reload: impl Fn() + CallbackBounds, apply: impl Fn(LiveMessage) + CallbackBounds) {
        let reload = Callback::new(move |()| reload());
        self.subscribe(move || _ = reload.try_run(()), apply);
        self.run_once_connected(reload);
    }

    /// Like [`LiveStore::keep_current`], for data that exists only in the stream. `reconnected` runs after each
    /// reconnection, when messages may have been missed.
    pub(crate) fn subscribe(
        self,
        reconnected: impl Fn() + CallbackBounds,
        apply: impl Fn(LiveMessage) + CallbackBounds,
    ) {
        self.add_listener(Callback::new(move |message| match message {
            LiveMessage::Hello { .. } => reconnected(),
            message => apply(message),
        }));
    }

    fn add_listener(self, listener: Callback<LiveMessage>) {
        let mut id = 0;
        self.listeners.update_value(|(next, listeners)| {
            id = *next;
            *next += 1;
            listeners.push((id, listener));
        });
        on_cleanup(move || {
            let _ = self.listeners.try_update_value(|(_, listeners)| listeners.retain(|(existing, _)| *existing != id));
        });
    }

    fn run_once_connected(self, run: Callback<()>) {
        Effect::new(move |done: Option<bool>| {
            done == Some(true) || (self.state() == StreamState::Live && untrack(|| run.try_run(())).is_some())
        });
    }

    /// Whether the stream was down (a hidden tab or a console restart), rather than briefly reopened by
    /// [`LiveStore::subscribe_to_topic`]. Meant for handlers of `LiveMessage::Hello`.
    pub(crate) fn was_interrupted(self) -> bool {
        self.interrupted.get_value()
    }

    /// Subscribes to a topic until the current owner is dropped. Only one subscription is active at a time.
    pub(crate) fn subscribe_to_topic(self, topic: Subscription) {
        self.subscription.set_value(Some(topic.clone()));
        // Do not reopen a stream that already watches these keys, because that would leave a gap.
        let already_watching = matches!(topic, Subscription::Keys(..))
            && self.state.get_untracked() == StreamState::Live
            && self.active_subscription.with_value(|active| active.as_ref() == Some(&topic));
        if self.state.get_untracked() != StreamState::Off && !already_watching {
            stream::open(self);
        }
        on_cleanup(move || {
            let _ = self.subscription.try_update_value(|subscription| {
                if subscription.as_ref() == Some(&topic) {
                    *subscription = None;
                }
            });
            // `started` is always false on the server, which opens no stream.
            let started = self.state.try_get_untracked().is_some_and(|state| state != StreamState::Off);
            if started && matches!(topic, Subscription::Journals(_)) {
                set_timeout(move || self.release_journal_subscription(), JOURNAL_RELEASE_DELAY);
            }
        });
    }

    /// Reopens the stream to drop an unused journal subscription. While subscribed, the server polls every member's
    /// host each second.
    fn release_journal_subscription(self) {
        let journals = self.active_subscription.with_value(|active| matches!(active, Some(Subscription::Journals(_))));
        if journals && !self.is_offline() && self.subscription.with_value(Option::is_none) {
            stream::open(self);
        }
    }

    fn apply(self, message: LiveMessage) {
        match &message {
            LiveMessage::AlertCount { count } => self.alert_count.set(*count as usize),
            LiveMessage::Hello { version } => {
                self.alert_count.set(0);
                let same_version = version == env!("CARGO_PKG_VERSION");
                self.state.set(if same_version { StreamState::Live } else { StreamState::Outdated });
                if self.was_interrupted() {
                    recovery::announce(self.recovery);
                }
            }
            LiveMessage::Cluster { view } => {
                self.clock.sync(view.taken_at);
                let old = self.clusters.with_untracked(|clusters| clusters.get(&view.id).cloned());
                if old.is_some_and(|old| old.with_untracked(|old| recovery::has_recovered(old, view)))
                    && recovery::is_on_page(view)
                {
                    recovery::announce(self.recovery);
                }
                self.upsert_view_batched((**view).clone());
            }
            LiveMessage::ClusterGone { cluster } => {
                self.pending_views.update_value(|pending| {
                    pending.iter_mut().for_each(|pending| pending.retain(|view| view.id != *cluster))
                });
                self.clusters.update(|clusters| clusters.retain(|id, _| id != cluster));
            }
            LiveMessage::Operation { summary, .. } => self.operations.update(|operations| {
                operations.retain(|existing| existing.id != summary.id);
                operations.push(summary.clone());
            }),
            // The server also sends `Goodbye` when the user's permissions change. The session is then still valid, so
            // reconnect.
            LiveMessage::Goodbye { .. } => {
                self.interrupted.set_value(true);
                self.state.set(StreamState::Lost);
                self.stream.set_value(None);
                stream::schedule_reconnect(self);
            }
            LiveMessage::ClusterEvent { .. }
            | LiveMessage::Approval { .. }
            | LiveMessage::Output { .. }
            | LiveMessage::Journal { .. }
            | LiveMessage::Keys { .. }
            | LiveMessage::Snapshot { .. }
            | LiveMessage::SnapshotGone { .. }
            | LiveMessage::HostChanged { .. }
            | LiveMessage::HostSweep { .. }
            | LiveMessage::Findings
            | LiveMessage::ConsoleBackups => {}
        }
        // Messages missed during a disconnection are not replayed, so pages reload their data on `Hello`. Skip the
        // reload for the first stream, because the page has just been loaded.
        if matches!(message, LiveMessage::Hello { .. }) && !self.connected_before.get_value() {
            self.connected_before.set_value(true);
            self.interrupted.set_value(false);
            return;
        }
        self.backups.on_message(&message);
        for (_, listener) in self.listeners.with_value(|(_, listeners)| listeners.clone()) {
            listener.try_run(message.clone());
        }
        if matches!(message, LiveMessage::Hello { .. }) {
            self.interrupted.set_value(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn view_is_stale_after_three_missed_polls() {
        let taken_at = Timestamp(1_000_000);
        assert_eq!(stale_since(taken_at, taken_at.plus_millis(3400), 1000), None);
        assert_eq!(stale_since(taken_at, taken_at.plus_millis(3600), 1000), Some(taken_at));
        assert_eq!(stale_since(taken_at, taken_at.plus_millis(16_000), 5000), None, "the idle poll interval is 5 s");
        assert_eq!(stale_since(taken_at, taken_at.plus_millis(3400), 250), None, "MIN_TICK_MILLIS applies");
    }

    #[test]
    fn newer_cluster_view_replaces_the_old_one_even_if_its_sequence_number_was_reset() {
        let old = sample::view("demo", 3, 3);
        let mut new = old.clone();
        new.seq = 1.into();
        new.taken_at = old.taken_at.plus_millis(1);
        assert!(supersedes(&new, &old));
        assert!(!supersedes(&old, &new));
        assert!(!supersedes(&old, &old), "an identical view is not an update");

        new.taken_at = old.taken_at.plus_millis(-3_600_000);
        assert!(supersedes(&new, &old), "the clock was set back");
    }
}
