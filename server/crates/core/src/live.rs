//! Live status: what every cluster is like right now, and who is told. Invariant: a page is served from memory (nothing
//! here is dialled because somebody looks); a view is whole; events are kept before they are told.
//! `poller` asks, `assemble` and `events` decide (both pure), `hub` tells. SSH and SQL come in through the traits here.

pub mod assemble;
pub mod events;
#[cfg(test)]
pub(crate) mod fixtures;
mod hub;
mod link;
mod poll_schedule;
mod poller;
mod recorder;
mod sampler;
mod scrape;
mod serialized_message;
mod trend;

pub use events::NewEvent;
pub use hub::{LiveSubscription, OutputSource};
pub use link::DirectEndpoints;
pub use serialized_message::SerializedMessage;

use crate::clock::Clock;
use async_trait::async_trait;
use hub::Hub;
use poller::{Poller, PollerInputs, Refresh};
use quorate_domain::{
    ClusterId, HostId, OperationId, Timestamp,
    cluster::{ClusterEvent, ClusterRecord, ClusterView, UnitState},
    fleet::ClusterNotes,
    history::{RecentMetrics, Sample},
    json_u64::JsonU64,
    live::LiveMessage,
    trend::Trend,
};
use quorate_etcd::MemberEndpoint;
use recorder::{EventBatch, EventRecorder};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// A member as far as it must be known to get to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberAddress {
    /// Its name; empty until it starts for the first time.
    pub name: String,
    /// Its host, where the console knows it.
    pub host: Option<HostId>,
    /// The client URLs it advertises; before it was ever seen, the recorded one.
    pub client_urls: Vec<String>,
}

/// Knows the way to a member: directly, or through its host's SSH connection.
#[async_trait]
pub trait EndpointResolver: Send + Sync + 'static {
    /// The way to `member` of `cluster`. Asked for at the first tick and again after each failed one (up to four times
    /// a second), never twice at once for one member; the future is not cancelled when a tick's deadline passes.
    ///
    /// # Errors
    /// Why there is none, in words that the page shows as the reason of "unreachable".
    async fn endpoint(&self, cluster: &ClusterRecord, member: &MemberAddress) -> Result<MemberEndpoint, String>;
}

/// Keeps what happened.
#[async_trait]
pub trait EventSink: Send + Sync + 'static {
    /// Keeps all of `events`, or none, and returns them with their numbers.
    ///
    /// # Errors
    /// Why not; the same batch is tried again until it is kept.
    async fn store_events(
        &self,
        cluster: &ClusterId,
        at: Timestamp,
        events: &[NewEvent],
    ) -> Result<Vec<ClusterEvent>, String>;
}

/// The live half of the console. Cheap to clone; clones are the same. Needs a tokio runtime.
#[derive(Clone)]
pub struct Live {
    inner: Arc<LiveState>,
}

struct LiveState {
    hub: Arc<Hub>,
    clock: Arc<dyn Clock>,
    endpoints: Arc<dyn EndpointResolver>,
    clusters: Mutex<BTreeMap<ClusterId, PollerHandle>>,
    recorder: mpsc::UnboundedSender<EventBatch>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// A cluster that is being polled.
struct PollerHandle {
    inputs: watch::Sender<PollerInputs>,
    refresh: mpsc::UnboundedSender<Refresh>,
    stop: CancellationToken,
}

impl Live {
    /// Nothing is polled yet. `version` is the console's, told to every tab.
    pub fn new(
        version: &str,
        clock: Arc<dyn Clock>,
        endpoints: Arc<dyn EndpointResolver>,
        sink: Arc<dyn EventSink>,
    ) -> Self {
        let hub = Arc::new(Hub::new(version));
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let (recorder, batches) = mpsc::unbounded_channel();
        tasks.spawn(EventRecorder::new(sink, hub.clone(), stop.clone()).run(batches));
        Self { inner: Arc::new(LiveState { hub, clock, endpoints, clusters: Mutex::default(), recorder, tasks, stop }) }
    }

    /// Polls a cluster from now on; its first view ("not seen yet") is there when this returns. A cluster that is
    /// polled already starts anew from `record`, keeping its last view and its operation.
    pub fn add(&self, record: ClusterRecord) {
        self.start(record, None, Duration::ZERO);
    }

    /// Polls the stored clusters at start-up. Their first connections are spread out, because thousands at once would time out.
    pub fn add_all(&self, clusters: Vec<(ClusterRecord, ClusterNotes)>) {
        let count = clusters.len();
        for (index, (record, notes)) in clusters.into_iter().enumerate() {
            self.start(
                record,
                Some(PollerInputs { notes, ..PollerInputs::default() }),
                poll_schedule::first_poll_delay(index, count),
            );
        }
    }

    fn start(&self, record: ClusterRecord, inputs: Option<PollerInputs>, delay: Duration) {
        let id = record.id.clone();
        let mut clusters = self.clusters();
        let previous_inputs = clusters.remove(&id).map(|old| {
            old.stop.cancel();
            PollerInputs { record: None, ..old.inputs.borrow().clone() }
        });
        self.inner.hub.open(&id);
        let inputs = watch::Sender::new(previous_inputs.or(inputs).unwrap_or_default());
        let (refresh, requests) = mpsc::unbounded_channel();
        let handle = PollerHandle { refresh, stop: self.inner.stop.child_token(), inputs };
        let mut poller = Poller::new(
            record,
            self.inner.hub.clone(),
            self.inner.clock.clone(),
            self.inner.endpoints.clone(),
            self.inner.recorder.clone(),
            handle.inputs.subscribe(),
        );
        poller.publish();
        self.inner.tasks.spawn(poller.run(delay, requests, handle.stop.clone()));
        clusters.insert(id, handle);
    }

    /// Stops polling a cluster and tells every tab that it is gone. Nothing if it is not polled.
    pub fn remove(&self, cluster: &ClusterId) {
        if let Some(old) = self.clusters().remove(cluster) {
            old.stop.cancel();
            self.inner.hub.close(cluster);
        }
    }

    /// The newest view of a cluster.
    pub fn view(&self, cluster: &ClusterId) -> Option<Arc<ClusterView>> {
        self.inner.hub.view(cluster)
    }

    /// The newest view of every cluster, by name.
    pub fn views(&self) -> Vec<Arc<ClusterView>> {
        self.inner.hub.views()
    }

    /// A channel that always holds the newest view (none only before the first); closed when the cluster is forgotten.
    pub fn watch_view(&self, cluster: &ClusterId) -> Option<watch::Receiver<Option<Arc<ClusterView>>>> {
        self.inner.hub.watch_view(cluster)
    }

    /// Tells where the members are expected from now on. Who is in the cluster is the cluster's to say: a member that is
    /// expected and not in it yet is not shown.
    pub fn set_record(&self, record: ClusterRecord) {
        let id = record.id.clone();
        self.update_inputs(&id, |inputs| inputs.record = Some(Arc::new(record)));
        self.refresh(&id);
    }

    /// Makes the poller open new connections, with the cluster's latest record and credentials.
    pub fn reconnect(&self, cluster: &ClusterId) {
        self.update_inputs(cluster, |inputs| inputs.reconnects += 1);
        self.refresh(cluster);
    }

    /// Names the unfinished operation on a cluster; shown at once.
    pub fn set_operation(&self, cluster: &ClusterId, operation: Option<OperationId>) {
        self.update_inputs(cluster, |inputs| inputs.operation = operation);
    }

    /// Tells the state of the etcd units on some hosts; shown at once, other hosts' stay.
    pub fn set_units(&self, cluster: &ClusterId, units: impl IntoIterator<Item = (HostId, UnitState)>) {
        self.update_inputs(cluster, |inputs| inputs.units.extend(units));
    }

    /// Tells what people noted about a cluster; shown at once.
    pub fn set_notes(&self, cluster: &ClusterId, notes: ClusterNotes) {
        self.update_inputs(cluster, |inputs| inputs.notes = notes);
        // An unreachable cluster is polled rarely. Its outdated view would raise an alert when a maintenance window ends.
        self.refresh(cluster);
    }

    /// Names the hosts that a rescue of a cluster went on without and that are not fenced yet; shown at once.
    pub fn set_unfenced(&self, cluster: &ClusterId, hosts: Vec<String>) {
        self.update_inputs(cluster, |inputs| inputs.unfenced = hosts);
    }

    /// The last hour of a cluster in steps of so many seconds (a multiple of ten); none when it is not polled.
    pub fn trend(&self, cluster: &ClusterId, step_seconds: u32) -> Option<Trend> {
        Some(self.inner.hub.sampler(cluster)?.lock().ring.trend(step_seconds, self.inner.clock.now()))
    }

    /// How far a cluster's revision had come in the last hour, oldest first.
    pub fn revisions(&self, cluster: &ClusterId) -> Vec<(Timestamp, JsonU64)> {
        self.inner.hub.sampler(cluster).map_or_else(Vec::new, |sampler| sampler.lock().ring.revisions())
    }

    /// The latest commit and peer latencies in microseconds, unless they are older than `millis`; see [`Trend`].
    pub fn latencies(&self, cluster: &ClusterId, max_age_millis: i64) -> (Option<u32>, Option<u32>) {
        let now = self.inner.clock.now();
        self.inner
            .hub
            .sampler(cluster)
            .map_or((None, None), |sampler| sampler.lock().ring.latencies(max_age_millis, now))
    }

    /// A summary of a cluster's latest samples.
    pub fn recent(&self, cluster: &ClusterId) -> RecentMetrics {
        let now = self.inner.clock.now();
        self.inner.hub.sampler(cluster).map(|sampler| sampler.lock().recent(now)).unwrap_or_default()
    }

    /// Removes and returns the samples that were taken since the last call.
    pub fn take_samples(&self, cluster: &ClusterId) -> Vec<Sample> {
        self.inner.hub.sampler(cluster).map(|sampler| std::mem::take(&mut sampler.lock().unsaved)).unwrap_or_default()
    }

    /// The cluster of each unfinished operation.
    pub fn unfinished_operations(&self) -> Vec<Option<ClusterId>> {
        self.inner.hub.unfinished()
    }

    /// Asks all members now instead of at the next tick, and for the member list too.
    pub fn refresh(&self, cluster: &ClusterId) {
        self.request(cluster, Refresh::Soon);
    }

    /// Returns when the cluster's view reflects everything that happened before this call.
    pub async fn synchronize(&self, cluster: &ClusterId) {
        let (done, published) = oneshot::channel();
        self.request(cluster, Refresh::Wait(done));
        // An error means that the cluster is not polled, so it has no view.
        let _ = published.await;
    }

    fn request(&self, cluster: &ClusterId, request: Refresh) {
        if let Some(handle) = self.clusters().get(cluster) {
            // Fails only when the console stops.
            let _ = handle.refresh.send(request);
        }
    }

    /// Tells every tab something that is not a view: operations, their output, hosts.
    pub fn publish(&self, message: LiveMessage) {
        self.inner.hub.publish(message);
    }

    /// A tab's stream: `Hello`, the whole picture, then changes; it ends when `end` is cancelled. While it lives, it
    /// counts as somebody watching.
    pub fn subscribe(&self, end: CancellationToken) -> LiveSubscription {
        LiveSubscription::new(self.inner.hub.clone(), end)
    }

    /// Stops everything and waits for it; events not kept yet are tried once more.
    pub async fn close(&self) {
        self.inner.stop.cancel();
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
    }

    fn update_inputs(&self, cluster: &ClusterId, edit: impl FnOnce(&mut PollerInputs)) {
        if let Some(handle) = self.clusters().get(cluster) {
            handle.inputs.send_if_modified(|inputs| {
                let before = inputs.clone();
                edit(inputs);
                *inputs != before
            });
        }
    }

    fn clusters(&self) -> MutexGuard<'_, BTreeMap<ClusterId, PollerHandle>> {
        self.inner.clusters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
