//! The live status of every cluster, and its delivery to browser tabs.
//!
//! Pages are served from memory and never cause a connection to a member. A view is always complete, and events are
//! stored before they are published. `poller` queries the members, `assemble` and `events` are pure functions that
//! derive views and events, and `hub` publishes them. SSH and SQL are injected through the traits in this module.

pub mod assemble;
pub mod events;
#[cfg(test)]
pub(crate) mod fixtures;
mod hub;
mod link;
mod load;
mod outcomes;
mod peers;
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
pub(crate) use load::Load;
pub(crate) use peers::PeerReading;
pub(crate) use poll_schedule::{CHECK_INTERVAL, intervals_between_checks};
pub use serialized_message::SerializedMessage;

use crate::clock::Clock;
use async_trait::async_trait;
use hub::Hub;
use poller::{Poller, PollerInputs, RefreshRequest};
use quorate_domain::clusters::fleet::ClusterNotes;
use quorate_domain::clusters::{ClusterEvent, ClusterRecord, ClusterView, LossSummary, UnitState};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::live::LiveMessage;
use quorate_domain::monitoring::history::{RecentMetrics, Sample};
use quorate_domain::monitoring::trend::Trend;
use quorate_domain::{ClusterId, HostId, MemberId, OperationId, Timestamp};
use quorate_etcd::{MemberClient, MemberEndpoint};
use quorate_rules::clusters::verdict::Assessment;
use quorate_rules::monitoring::diagnosis::Diagnosis;
use quorate_rules::monitoring::listeners::{MetricsListeners, resolve_listener_url};
use recorder::{EventBatch, EventRecorder};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The information needed to connect to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberAddress {
    /// Empty until the member starts for the first time.
    pub name: String,
    pub host: Option<HostId>,
    /// The advertised client URLs, or the recorded URL if the member has never been seen.
    pub client_urls: Vec<String>,
}

/// Resolves the endpoint of a member: direct, or through its host's SSH connection.
#[async_trait]
pub trait EndpointResolver: Send + Sync + 'static {
    /// Returns the endpoint of `member`. Called at the first tick and after each failed tick (up to four times per
    /// second), but never concurrently for one member. The future is not cancelled when a tick times out.
    ///
    /// The error is displayed as the reason why the member is unreachable.
    async fn endpoint(&self, cluster: &ClusterRecord, member: &MemberAddress) -> Result<MemberEndpoint, String>;

    /// Returns the endpoint of the member's listen URL `listener`. The default connects directly.
    async fn metrics_endpoint(
        &self,
        cluster: &ClusterRecord,
        member: &MemberAddress,
        listener: &str,
    ) -> Result<MemberEndpoint, String> {
        let client = self.endpoint(cluster, member).await?;
        Ok(MemberEndpoint::direct(resolve_listener_url(listener, &client.url)).with_access(client.access))
    }
}

/// Stores cluster events.
#[async_trait]
pub trait EventSink: Send + Sync + 'static {
    /// Stores all of `events` or none, and returns them with their sequence numbers. After an error, the same batch is
    /// retried.
    async fn store_events(
        &self,
        cluster: &ClusterId,
        at: Timestamp,
        events: &[NewEvent],
    ) -> Result<Vec<ClusterEvent>, String>;
}

/// Polls the clusters and publishes their status. Clones are cheap and share their state. Requires a Tokio runtime.
#[derive(Clone)]
pub struct ClusterMonitor {
    inner: Arc<ClusterMonitorState>,
}

struct ClusterMonitorState {
    hub: Arc<Hub>,
    clock: Arc<dyn Clock>,
    endpoints: Arc<dyn EndpointResolver>,
    clusters: Mutex<BTreeMap<ClusterId, PollerHandle>>,
    recorder: mpsc::UnboundedSender<EventBatch>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

struct PollerHandle {
    inputs: watch::Sender<PollerInputs>,
    refresh: mpsc::UnboundedSender<RefreshRequest>,
    stop: CancellationToken,
}

#[quorate_macros::boxed_futures]
impl ClusterMonitor {
    /// Starts with no clusters. `version` is the console's version, which is sent to every tab.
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
        Self {
            inner: Arc::new(ClusterMonitorState {
                hub,
                clock,
                endpoints,
                clusters: Mutex::default(),
                recorder,
                tasks,
                stop,
            }),
        }
    }

    /// Starts polling a cluster. Its initial view ("not seen yet") is available on return. If the cluster is already
    /// polled, its poller restarts from `record` and keeps its last view and operation.
    pub fn add(&self, record: ClusterRecord) {
        self.start(record, None, Duration::ZERO);
    }

    /// Polls the stored clusters at start-up. Their first connections are spread out, because thousands at once would
    /// time out.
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

    /// Stops polling a cluster and notifies every tab of its removal. Does nothing if the cluster is not polled.
    pub fn remove(&self, cluster: &ClusterId) {
        if let Some(old) = self.clusters().remove(cluster) {
            old.stop.cancel();
            self.inner.hub.close(cluster);
        }
    }

    /// Returns the latest view of a cluster.
    pub fn view(&self, cluster: &ClusterId) -> Option<Arc<ClusterView>> {
        self.inner.hub.view(cluster)
    }

    /// Returns the latest view of every cluster, sorted by name.
    pub fn views(&self) -> Vec<Arc<ClusterView>> {
        self.inner.hub.views()
    }

    /// Returns a channel that holds the cluster's latest view, or `None` until the first view is published. The channel
    /// closes when the cluster is removed.
    pub fn watch_view(&self, cluster: &ClusterId) -> Option<watch::Receiver<Option<Arc<ClusterView>>>> {
        self.inner.hub.watch_view(cluster)
    }

    /// Updates the expected member locations. etcd remains the source of truth for membership: an expected member that
    /// has not joined is not shown.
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

    /// Sets the cluster's unfinished operation and publishes a view immediately.
    pub fn set_operation(&self, cluster: &ClusterId, operation: Option<OperationId>) {
        self.update_inputs(cluster, |inputs| inputs.operation = operation);
    }

    /// Updates the etcd unit state of the given hosts and publishes a view immediately. Other hosts keep their state.
    pub fn set_unit_states(&self, cluster: &ClusterId, units: impl IntoIterator<Item = (HostId, UnitState)>) {
        self.update_inputs(cluster, |inputs| inputs.units.extend(units));
    }

    /// Sets the cluster's notes and publishes a view immediately.
    pub fn set_notes(&self, cluster: &ClusterId, notes: ClusterNotes) {
        self.update_inputs(cluster, |inputs| inputs.notes = notes);
        // An unreachable cluster is polled rarely. Its outdated view would raise an alert when a maintenance window
        // ends.
        self.refresh(cluster);
    }

    /// Sets the hosts that a quorum recovery excluded and that are not fenced yet, and publishes a view immediately.
    pub fn set_unfenced_hosts(&self, cluster: &ClusterId, hosts: Vec<String>) {
        self.update_inputs(cluster, |inputs| inputs.unfenced = hosts);
    }

    /// Sets the titles of the findings that put a responding cluster at risk, and its worst loss. Publishes a view
    /// immediately.
    pub fn set_risk_findings(&self, cluster: &ClusterId, hazards: Vec<String>, loss: Option<LossSummary>) {
        self.update_inputs(cluster, |inputs| (inputs.hazards, inputs.loss) = (hazards, loss));
    }

    /// The open connections to the healthy voters, followers first. Sharing them saves a handshake and a login.
    pub(crate) fn voter_clients(&self, cluster: &ClusterId) -> Vec<MemberClient> {
        let links = self.inner.hub.sampler(cluster).map(|sampler| sampler.lock().voters.clone()).unwrap_or_default();
        links.iter().filter_map(|link| link.client()).collect()
    }

    /// Sets the inputs of the members' verdicts, and publishes a view immediately if they changed.
    pub fn set_assessment(&self, cluster: &ClusterId, assessment: Assessment) {
        self.update_inputs(cluster, |inputs| inputs.assessment = assessment);
    }

    /// Returns a view whose verdicts rest on requests that were sent after this call.
    pub async fn judged_view(&self, cluster: &ClusterId) -> Option<Arc<ClusterView>> {
        let (done, published) = oneshot::channel();
        self.request(cluster, RefreshRequest::Judge(done));
        published.await.ok().and_then(|()| self.view(cluster))
    }

    /// Returns the cluster's trend for the last hour, or `None` if it is not polled. `step_seconds` is a multiple of
    /// ten.
    pub fn trend(&self, cluster: &ClusterId, step_seconds: u32) -> Option<Trend> {
        Some(self.inner.hub.sampler(cluster)?.lock().ring.trend(step_seconds, self.inner.clock.now()))
    }

    /// Returns the cluster's revisions over the last hour, oldest first.
    pub fn revisions(&self, cluster: &ClusterId) -> Vec<(Timestamp, JsonU64)> {
        self.inner.hub.sampler(cluster).map_or_else(Vec::new, |sampler| sampler.lock().ring.revisions())
    }

    /// The latest commit and peer latencies in microseconds, unless they are older than `max_age_millis`; see
    /// [`Trend`].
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

    /// Sets where the next scrapes read the members' metrics; see [`MetricsListeners::update`].
    pub(crate) fn update_metrics_listeners(
        &self,
        cluster: &ClusterId,
        configured: &str,
        diagnosis: Option<&Diagnosis>,
    ) {
        if let Some(sampler) = self.inner.hub.sampler(cluster) {
            sampler.lock().listeners.update(configured, diagnosis);
        }
    }

    pub(crate) fn metrics_listeners(&self, cluster: &ClusterId) -> MetricsListeners {
        self.inner.hub.sampler(cluster).map(|sampler| sampler.lock().listeners.clone()).unwrap_or_default()
    }

    /// A member's peer metrics from one to two minutes ago; empty if there are none.
    pub(crate) fn peer_baseline(&self, cluster: &ClusterId, member: MemberId) -> PeerReading {
        self.inner.hub.sampler(cluster).and_then(|sampler| sampler.lock().peer_baseline(member)).unwrap_or_default()
    }

    /// Removes and returns the samples that were taken since the last call.
    pub fn take_samples(&self, cluster: &ClusterId) -> Vec<Sample> {
        self.inner.hub.sampler(cluster).map(|sampler| std::mem::take(&mut sampler.lock().unsaved)).unwrap_or_default()
    }

    /// Returns the cluster ID, if any, of each unfinished operation.
    pub fn unfinished_operation_clusters(&self) -> Vec<Option<ClusterId>> {
        self.inner.hub.unfinished()
    }

    /// Polls all members and the member list now, without waiting for the next tick.
    pub fn refresh(&self, cluster: &ClusterId) {
        self.request(cluster, RefreshRequest::Soon);
    }

    /// Returns when the cluster's view reflects everything that happened before this call.
    pub async fn synchronize(&self, cluster: &ClusterId) {
        let (done, published) = oneshot::channel();
        self.request(cluster, RefreshRequest::Wait(done));
        // An error means that the cluster is not polled, so it has no view.
        let _ = published.await;
    }

    fn request(&self, cluster: &ClusterId, request: RefreshRequest) {
        if let Some(handle) = self.clusters().get(cluster) {
            // Fails only when the console stops.
            let _ = handle.refresh.send(request);
        }
    }

    /// Publishes a message other than a view to every tab, such as an operation, its output or a host change.
    pub fn publish(&self, message: LiveMessage) {
        self.inner.hub.publish(message);
    }

    /// Opens a tab's stream: `Hello`, the full state, then changes. It ends when `end` is cancelled. An open stream
    /// counts as a subscriber, which shortens the poll interval.
    pub fn subscribe(&self, end: CancellationToken) -> LiveSubscription {
        LiveSubscription::new(self.inner.hub.clone(), end)
    }

    /// Stops all tasks and waits for them. Events that are not stored yet get one more attempt.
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
