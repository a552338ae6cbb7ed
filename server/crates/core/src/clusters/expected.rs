//! Keeps each cluster's record of what it should be, and decides when to compare the cluster with it.
//! `domain::clusters::expected` has the rules. An idle cluster causes no request.

mod reader;
mod reading;

use super::Clusters;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::live::intervals_between_checks;
use quorate_domain::backups::protection::is_comparable;
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::expected::{Expected, Observed, has_comparable_data};
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_domain::{ClusterId, SnapshotId, Timestamp};
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The shortest time between two routine comparisons, in a small fleet.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long a record that has only a newer revision may stay in memory.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct ExpectedStates(Mutex<HashMap<ClusterId, Arc<Tracker>>>);

#[derive(Default)]
struct Tracker {
    /// Changed only while `schedule` is locked.
    record: watch::Sender<Expected>,
    schedule: tokio::sync::Mutex<Schedule>,
    own_deletions: AtomicU64,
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
    let members = view.members.iter().fold(0, |all, member| all ^ member.id.0);
    let state = (position, members, view.tolerance.voters, &view.cluster_id_hex, &view.operation);
    BuildHasherDefault::<DefaultHasher>::default().hash_one(state)
}

/// Whether a crash must not lose the change.
fn differs_materially(a: &Expected, b: &Expected) -> bool {
    let keys = |record: &Expected| record.data.as_ref().map(|data| data.count.keys);
    (keys(a), a.operations_seen) != (keys(b), b.operations_seen)
        || (&a.tolerance, &a.patroni) != (&b.tolerance, &b.patroni)
        || (&a.data_loss, &a.later_loss) != (&b.data_loss, &b.later_loss)
}

impl Tracker {
    fn is_due(&self, view: &ClusterView, interval: Duration, now: Timestamp) -> bool {
        let Ok(mut schedule) = self.schedule.try_lock() else { return false };
        if !is_comparable(view) {
            // The cluster can come back with other data at the same revision.
            schedule.compared = None;
            return false;
        }

        let has_lasted =
            || self.record.borrow().tolerance.as_ref().and_then(|t| t.due_at()).is_some_and(|at| at <= now);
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
            tracker.schedule.lock().await.reader.postpone_census();
        }
        Ok(())
    }

    pub(crate) fn expected<T>(&self, id: &ClusterId, read: impl FnOnce(&Expected) -> T) -> T {
        let tracker = self.trackers().get(id).cloned().unwrap_or_default();
        read(&tracker.record.borrow())
    }

    /// An operation can end between two polls without a trace in the view.
    pub(crate) fn request_comparison(&self, id: &ClusterId) {
        self.trackers().get(id).inspect(|tracker| tracker.is_requested.store(true, Ordering::Relaxed));
    }

    pub(crate) fn count_own_deletions(&self, id: &ClusterId, keys: u64) {
        self.tracker(id).own_deletions.fetch_add(keys, Ordering::Relaxed);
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
        (schedule.compared, schedule.compared_at) = (None, Some(Instant::now()));

        let operations = self.store.own_operations(id, known.operations_seen).await?;
        if operations.last().is_some_and(|last| !last.state.is_unfinished()) && known.tolerance.is_some() {
            self.live()?.synchronize(id).await;
        }
        let Ok(view) = self.latest_view(id) else { return Ok(Vec::new()) };
        let now = self.backup_clock().now();
        let mut observed = Observed { view: &view, operations: &operations, data: None, own_deletions: 0, now };

        let has_data = has_comparable_data(&view, &operations);
        let reading = match has_data {
            true => schedule.reader.read(self.live()?.voter_clients(id), &mut known, observed, is_routine).await,
            false => None,
        };
        // An operation that has started or ended meanwhile may be only partly in the reading.
        if operations != self.store.own_operations(id, known.operations_seen).await? {
            return Ok(Vec::new());
        }
        (observed.data, observed.own_deletions) = (reading.as_ref(), tracker.own_deletions.swap(0, Ordering::Relaxed));
        let next = known.compare(&observed);

        // The record is published before it is stored, so that a full disk hides no loss.
        schedule.has_unsaved_change |= !is_routine || differs_materially(&known, &next);
        tracker.record.send_replace(next.clone());
        if !schedule.has_unsaved_change && schedule.saved_at.is_some_and(|at| at.elapsed() < SAVE_INTERVAL) {
            return Ok(Vec::new());
        }

        let mut tx = self.store.begin().await?;
        tx.set_expected_state(id, &next).await?;
        let marked = match &next.data_loss {
            Some(loss) => tx.set_snapshots_after_loss(id, loss.before.at, true).await?,
            None => Vec::new(),
        };
        tx.commit().await?;

        // The last changes before a quiet period still need their census. And a view from before the reading could come
        // back, as that of an emptied cluster.
        let polled = view.leader_member().and_then(|leader| Some(leader.status.as_ref()?.revision.0));
        let is_complete = reading.is_some_and(|read| read.census.is_some() && Some(read.revision) == polled)
            || schedule.reader.is_denied();
        schedule.compared = is_complete.then(|| fingerprint(&view));
        (schedule.saved_at, schedule.has_unsaved_change) = (Some(Instant::now()), false);
        Ok(marked)
    }

    /// Makes the state that `findings` report the expected one. Returns the snapshots that are no longer marked.
    pub(crate) async fn accept_losses(
        &self,
        id: &ClusterId,
        findings: &[Finding],
        draft: AuditDraft,
    ) -> Result<Vec<SnapshotId>, CoreError> {
        let tracker = self.tracker(id);
        let _schedule = tracker.schedule.lock().await;
        let (mut record, mut unmarked) = (tracker.record.borrow().clone(), Vec::new());

        let mut tx = self.store.begin().await?;
        for Finding { code, subject, .. } in findings {
            record.accept(*code, subject);
            match code {
                FindingCode::VolumeLost => tx.accept_lost_volume(id, subject).await?,
                FindingCode::DataLost | FindingCode::KeysDeleted => {
                    unmarked = tx.set_snapshots_after_loss(id, Timestamp(0), false).await?;
                }
                _ => {}
            }
        }
        tx.set_expected_state(id, &record).await?;
        draft.write(&mut tx, self.now()).await?;
        tx.commit().await?;

        tracker.record.send_replace(record);
        tracker.is_requested.store(true, Ordering::Relaxed);
        Ok(unmarked)
    }
}
