//! Keeps each cluster's record of what it should be, and decides when to compare the cluster with it.
//! `rules::clusters::expected` has the rules. An idle cluster causes no request.

mod leased;
mod reader;
mod reading;
mod v2_patroni;

use super::Clusters;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::live::intervals_between_checks;
use crate::permit::{Permit, act};
use quorate_domain::auth::private::Private;
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::applications::list::ApplicationList;
use quorate_domain::clusters::applications::outline::KeyOutline;
use quorate_domain::clusters::patroni::{KnownPatroni, PatroniNode};
use quorate_domain::etcd::version::Version;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_domain::{ClusterId, HostId, Problem, SnapshotId, Timestamp};
use quorate_rules::clusters::expected::{Expected, Observed, OwnDeletion, has_comparable_data, is_comparable};
use quorate_rules::clusters::patroni::placement::resembles_host;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The shortest time between two routine comparisons, in a small fleet.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long a record that has only a newer revision may stay in memory.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// A user's deletion is registered before it is sent, and has been applied after this time.
const DELETION_TIME: Duration = Duration::from_secs(30);
const MAX_OWN_DELETIONS: usize = 10_000;

type RecordChange<'a> = Box<dyn FnOnce(&mut Expected) -> Result<(), Problem> + Send + 'a>;

#[derive(Default)]
pub(super) struct ExpectedStates(Mutex<HashMap<ClusterId, Arc<Tracker>>>);

#[derive(Default)]
struct Tracker {
    /// Changed only while `schedule` is locked.
    record: watch::Sender<Expected>,
    schedule: tokio::sync::Mutex<Schedule>,
    /// Oldest first.
    own_deletions: Mutex<VecDeque<(Instant, OwnDeletion)>>,
    is_requested: AtomicBool,
}

#[derive(Default)]
struct Schedule {
    /// The fingerprint of the view that the stored record reflects.
    compared: Option<u64>,
    compared_at: Option<Instant>,
    saved_at: Option<Instant>,
    has_unsaved_change: bool,
    reader: reader::DataReader,
}

/// Covers everything in a view whose change could be a loss.
fn fingerprint(view: &ClusterView) -> u64 {
    let leader = view.leader_member().and_then(|leader| leader.status.as_ref());
    let position = leader.map(|status| (status.revision.0, status.raft_term.0));
    // A write to the v2 store changes no revision.
    let with_v2 = leader.filter(|status| status.version.parse::<Version>().is_ok_and(Version::can_serve_v2));
    let index = with_v2.map(|status| status.raft_index.0);
    let members = view.members.iter().fold(0, |all, member| all ^ member.id.0);
    let state = (position, index, members, view.tolerance.voters, &view.cluster_id_hex, &view.operation);
    BuildHasherDefault::<DefaultHasher>::default().hash_one(state)
}

/// Whether a crash must not lose the change.
fn differs_materially(a: &Expected, b: &Expected) -> bool {
    let failing_since = |record: &Expected| record.failure.as_ref().map(|failure| failure.since);
    (a.data.is_some(), a.operations_seen, failing_since(a)) != (b.data.is_some(), b.operations_seen, failing_since(b))
        || (&a.tolerance, &a.patroni, &a.data_losses) != (&b.tolerance, &b.patroni, &b.data_losses)
        || a.failover != b.failover
}

impl Tracker {
    fn own_deletions(&self) -> MutexGuard<'_, VecDeque<(Instant, OwnDeletion)>> {
        self.own_deletions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the users' deletions, and forgets those that were applied before `started`.
    fn take_own_deletions(&self, started: Instant) -> Vec<OwnDeletion> {
        let mut deletions = self.own_deletions();
        let all = deletions.iter().map(|(_, deletion)| deletion.clone()).collect();
        deletions.retain(|(at, _)| *at + DELETION_TIME > started);
        all
    }

    fn is_due(&self, view: &ClusterView, interval: Duration, now: Timestamp) -> bool {
        let Ok(mut schedule) = self.schedule.try_lock() else { return false };
        if !is_comparable(view) {
            // The cluster can come back with other data at the same revision.
            schedule.compared = None;
            return false;
        }

        let has_lasted = || self.record.borrow().due_at().is_some_and(|at| at <= now);
        self.is_requested.swap(false, Ordering::Relaxed)
            || (schedule.compared_at.is_none_or(|at| at.elapsed() >= interval)
                && (schedule.compared != Some(fingerprint(view)) || has_lasted()))
    }
}

#[quorate_macros::boxed_futures]
impl Clusters {
    fn trackers(&self) -> MutexGuard<'_, HashMap<ClusterId, Arc<Tracker>>> {
        self.expected_states.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tracker(&self, id: &ClusterId) -> Arc<Tracker> {
        self.trackers().entry(id.clone()).or_default().clone()
    }

    pub(crate) async fn load_expected_states(&self) -> Result<(), CoreError> {
        for (id, record) in self.store.expected_states().await? {
            let tracker = self.tracker(&id);
            tracker.record.send_replace(record);
            tracker.schedule.lock().await.reader.postpone_key_count();
        }
        Ok(())
    }

    pub(crate) fn expected<T>(&self, id: &ClusterId, read: impl FnOnce(&Expected) -> T) -> T {
        let tracker = self.trackers().get(id).cloned().unwrap_or_default();
        read(&tracker.record.borrow())
    }

    /// Omits the hosts on which a known Patroni node of any cluster runs.
    pub async fn without_patroni_hosts(
        &self,
        _permit: &Permit<act::CheckHosts>,
        hosts: Vec<HostId>,
    ) -> Result<Vec<HostId>, CoreError> {
        let trackers: Vec<Arc<Tracker>> = self.trackers().values().cloned().collect();
        let known = trackers.iter().filter_map(|tracker| tracker.record.borrow().known_patroni.clone());
        let nodes: Vec<PatroniNode> =
            known.flat_map(|known| known.clusters).flat_map(|cluster| cluster.nodes).collect();

        let mut others = Vec::new();
        for id in hosts {
            let host = self.store.host(&id).await?;
            if host.is_some_and(|host| !nodes.iter().any(|node| resembles_host(node, &host))) {
                others.push(id);
            }
        }
        Ok(others)
    }

    /// The Patroni clusters at the last comparison, without a request to etcd. `None` until the keys have been read.
    pub(crate) fn known_patroni(&self, id: &ClusterId) -> Option<Private<KnownPatroni>> {
        let view = self.latest_view(id).ok().filter(|view| is_comparable(view));
        let polled = view.and_then(|view| Some(view.leader_member()?.status.as_ref()?.revision.0));
        self.expected(id, |record| {
            // An idle cluster is not read again, because its revision shows that no v3 key has changed.
            let is_current = record.data.as_ref().is_some_and(|data| Some(data.count.revision) == polled);
            let known = record.known_patroni.clone()?;
            let runs_on_v2 = known.clusters.iter().any(|it| it.scope.uses_v2_api && !it.nodes.is_empty());
            let read_at = if is_current && !runs_on_v2 { self.now() } else { known.read_at };
            Some(Private::new(Some(id.clone()), KnownPatroni { read_at, ..known }))
        })
    }

    /// The applications at the last comparison, without a request to etcd. The list is partial until the keys were read.
    pub(crate) fn known_applications(&self, id: &ClusterId) -> ApplicationList {
        self.expected(id, Expected::applications)
    }

    /// The keys behind [`Self::known_applications`]. `None` until they were read.
    pub(crate) fn known_keys(&self, id: &ClusterId) -> Option<KeyOutline> {
        self.expected(id, |record| record.outline.clone())
    }

    /// An operation can end between two polls without a trace in the view.
    pub(crate) fn request_comparison(&self, id: &ClusterId) {
        self.trackers().get(id).inspect(|tracker| tracker.is_requested.store(true, Ordering::Relaxed));
    }

    pub(crate) fn register_own_deletion(&self, id: &ClusterId, key: Key) {
        let tracker = self.tracker(id);
        let mut deletions = tracker.own_deletions();
        if deletions.len() >= MAX_OWN_DELETIONS {
            deletions.pop_front();
        }
        deletions.push_back((Instant::now(), OwnDeletion::Key(key)));
    }

    pub(crate) fn clusters_due_for_comparison(&self) -> Result<Vec<ClusterId>, CoreError> {
        let (views, now) = (self.live()?.views(), self.backup_clock().now());
        let interval = INTERVAL * intervals_between_checks(views.len()).pow(2);
        let mut trackers = self.trackers();
        if trackers.len() > views.len() {
            trackers.retain(|id, _| views.iter().any(|view| view.id == *id));
        }

        let due = views.iter().filter(|view| match trackers.get(&view.id) {
            Some(tracker) => tracker.is_due(view, interval, now),
            None => is_comparable(view),
        });
        Ok(due.map(|view| view.id.clone()).collect())
    }

    /// Compares the cluster with its record. Returns the snapshots that have turned out to be from after a loss.
    /// `is_routine` is false if a backup waits for the result.
    pub(crate) async fn compare_with_expected(
        &self,
        id: &ClusterId,
        is_routine: bool,
    ) -> Result<Vec<SnapshotId>, CoreError> {
        let tracker = self.tracker(id);
        let mut schedule = tracker.schedule.lock().await;
        let mut known = tracker.record.borrow().clone();
        let started = Instant::now();
        (schedule.compared, schedule.compared_at) = (None, Some(started));

        let operations = self.store.own_operations(id, known.operations_seen).await?;
        if operations.last().is_some_and(|last| !last.state.is_unfinished()) && known.tolerance.is_some() {
            self.live()?.synchronize(id).await;
        }
        let Ok(view) = self.latest_view(id) else { return Ok(Vec::new()) };
        let now = self.backup_clock().now();
        let observed =
            Observed { view: &view, operations: &operations, data: None, error: None, own_deletions: &[], now };

        let has_data = has_comparable_data(&view, &operations);
        let result = match has_data {
            true => schedule.reader.read(self.live()?.voter_clients(id), &mut known, observed, is_routine).await,
            false => Ok(None),
        };
        let error = result.as_ref().err().map(ToString::to_string);
        let reading = result.ok().flatten();
        let error = error.or_else(|| reading.as_ref().and(schedule.reader.key_count_error.clone()));
        // An operation that has started or ended meanwhile may be only partly in the reading.
        if operations != self.store.own_operations(id, known.operations_seen).await? {
            return Ok(Vec::new());
        }
        let own_deletions = tracker.take_own_deletions(started);
        let (data, error) = (reading.as_ref(), error.as_deref());
        let next = known.compare(&Observed { data, error, own_deletions: &own_deletions, ..observed });

        // The record is published before it is stored, so that a full disk hides no loss.
        schedule.has_unsaved_change |= !is_routine || !own_deletions.is_empty() || differs_materially(&known, &next);
        tracker.record.send_replace(next.clone());
        if !schedule.has_unsaved_change && schedule.saved_at.is_some_and(|at| at.elapsed() < SAVE_INTERVAL) {
            return Ok(Vec::new());
        }

        let mut tx = self.store.begin().await?;
        tx.set_expected_state(id, &next).await?;
        let marked = match next.lost_after() {
            Some(at) => tx.set_snapshots_after_loss(id, at, true).await?,
            None => Vec::new(),
        };
        tx.commit().await?;

        // The last changes before a quiet period still need their key count. And a view from before the reading
        // could come back, as that of an emptied cluster.
        let polled = view.leader_member().and_then(|leader| Some(leader.status.as_ref()?.revision.0));
        let is_complete = reading
            .is_some_and(|read| Some(read.revision) == polled && schedule.reader.has_listed(&read))
            || schedule.reader.is_denied();
        schedule.compared = is_complete.then(|| fingerprint(&view));
        (schedule.saved_at, schedule.has_unsaved_change) = (Some(Instant::now()), false);
        Ok(marked)
    }

    /// Makes the state that `findings` report the expected one. Returns the snapshots whose mark may have changed.
    pub(crate) async fn accept_losses(
        &self,
        id: &ClusterId,
        findings: &[Finding],
        draft: AuditDraft,
    ) -> Result<Vec<SnapshotId>, CoreError> {
        let volumes = findings.iter().filter(|finding| finding.code == FindingCode::VolumeLost);
        let members: Vec<&str> = volumes.map(|finding| finding.subject.as_str()).collect();
        let accept = |record: &mut Expected| {
            findings.iter().for_each(|finding| record.accept(finding.code, &finding.subject));
            Ok(())
        };
        self.change_record(id, Box::new(accept), &members, draft).await
    }

    /// Marks a prefix as a queue, or removes the mark. Returns the snapshots whose mark may have changed.
    pub(crate) async fn set_queue(
        &self,
        id: &ClusterId,
        prefix: &Key,
        is_queue: bool,
        draft: AuditDraft,
    ) -> Result<Vec<SnapshotId>, CoreError> {
        self.change_record(id, Box::new(|record: &mut Expected| record.set_queue(prefix, is_queue)), &[], draft).await
    }

    async fn change_record(
        &self,
        id: &ClusterId,
        change: RecordChange<'_>,
        accepted_volumes: &[&str],
        draft: AuditDraft,
    ) -> Result<Vec<SnapshotId>, CoreError> {
        let tracker = self.tracker(id);
        let _schedule = tracker.schedule.lock().await;
        let (mut record, mut snapshots) = (tracker.record.borrow().clone(), Vec::new());
        let open = record.data_losses.len();
        change(&mut record)?;

        let mut tx = self.store.begin().await?;
        for member in accepted_volumes {
            tx.accept_lost_volume(id, member).await?;
        }
        if record.data_losses.len() < open {
            snapshots = tx.set_snapshots_after_loss(id, Timestamp(0), false).await?;
            if let Some(at) = record.lost_after() {
                tx.set_snapshots_after_loss(id, at, true).await?;
            }
        }
        tx.set_expected_state(id, &record).await?;
        draft.write(&mut tx, self.now()).await?;
        tx.commit().await?;

        tracker.record.send_replace(record);
        tracker.is_requested.store(true, Ordering::Relaxed);
        Ok(snapshots)
    }
}
