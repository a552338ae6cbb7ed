//! Records one watch of all keys. Each connection starts at the last recorded revision and compares its digest, because
//! a cluster that was restored by hand can keep its ID and reuse revision numbers.

use super::segments::LogWriter;
use super::{RecorderSession, SharedRecorderState, aligned_deadline, run_blocking};
use crate::backups::Backups;
use crate::backups::snapshots::{candidates, locked};
use crate::error::CoreError;
use crate::live::{EndpointResolver, MemberAddress};
use crate::retry_delays::RetryDelays;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::ids::TimelineId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, Problem, ProblemKind, VaultId};
use quorate_etcd::{EtcdError, MAX_WATCH_RESPONSE_BYTES, MemberClient, Pair, Range, RevisionWatch, WatchedRevision};
use quorate_revision_log::{Event, KeyValue, Revision};
use quorate_rules::backups::continuous::{BaseSnapshot, RecorderPosition};
use quorate_rules::unattended::clock::TOLERANCE_MILLIS;
use quorate_store::ContinuousBackupRow;
use std::convert::Infallible;
use std::fmt::Display;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

const FLUSH_INTERVAL: Duration = Duration::from_secs(10);
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a watch may deliver nothing although the cluster has newer revisions. The time doubles after each stall,
/// because a large response can need longer on a slow network.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_STALL_TIMEOUT: Duration = Duration::from_secs(960);
/// The largest backlog, in revisions, that is read through the watch. etcd's time to send a backlog grows quadratically
/// with its size, and etcd delays writes meanwhile.
const MAX_WATCH_BACKLOG_REVISIONS: u64 = 10_000;
const RECONNECT_DELAYS: RetryDelays = RetryDelays::new(Duration::from_secs(1), Duration::from_secs(4));
/// The upper limit of the backoff between attempts to take a base snapshot. The backoff is reset after a connection has
/// recorded for this long.
const MAX_BASE_SNAPSHOT_RETRY_DELAY_SECONDS: u64 = 600;
const BASE_SNAPSHOT_DELAYS: RetryDelays =
    RetryDelays::new(Duration::from_secs(1), Duration::from_secs(MAX_BASE_SNAPSHOT_RETRY_DELAY_SECONDS));
const FLUSH_REQUEST_QUEUE_CAPACITY: usize = 64;

struct Recorder {
    service: Backups,
    shared: Arc<SharedRecorderState>,
    cluster: ClusterId,
    vault: VaultId,
    log: LogWriter,
    /// Whether this connection has confirmed that the cluster's history matches the log.
    history_confirmed: bool,
    /// Whether the cluster's history differs from the log, so that a new timeline is needed.
    history_diverged: bool,
    /// Whether a watch response exceeded the size limit. Every watch that starts before its end would fail too.
    has_oversized_response: bool,
    stall_timeout: Duration,
    /// Counts of failed connections and of base snapshots since recording last worked. They determine the retry delay.
    connection_failures: u32,
    bases: u32,
}

fn recording_error(error: impl Display) -> CoreError {
    Problem::new(ProblemKind::Unreachable, format!("Cannot record the cluster's changes: {error}")).into()
}

fn to_revision(watched: WatchedRevision) -> Revision {
    let event = |(pair, deleted): (Pair, bool)| {
        let Pair { key, value, create_revision, mod_revision, version, lease } = pair;
        match deleted {
            true => Event::delete(key),
            false => Event::put(&KeyValue { key, create_revision, mod_revision, version, value, lease }),
        }
    };
    Revision { number: watched.number, received_at: 0, events: watched.events.into_iter().map(event).collect() }
}

/// Returns the revision and etcd's cluster ID. The read is linearizable, so it fails on an isolated member, whose watch
/// would stay open.
pub(super) async fn current_revision(client: &MemberClient) -> Result<(u64, String), CoreError> {
    let range = Range { count_only: true, ..Range::single("health") };
    let reply = client.range(&range, CALL_TIMEOUT).await.map_err(recording_error)?;
    Ok((reply.revision.unsigned_abs(), format!("{:x}", reply.cluster_id)))
}

/// Whether the cluster's history has the revision at `position`, with the same changes.
async fn has_revision(client: &MemberClient, position: &RecorderPosition) -> Result<bool, CoreError> {
    // Revision 1 is the empty database in every history.
    if position.revision == 1 || current_revision(client).await?.0 < position.revision {
        return Ok(position.revision == 1);
    }

    let watch = client.watch_revisions(position.revision, MAX_WATCH_RESPONSE_BYTES, CALL_TIMEOUT).await;
    let mut watch = watch.map_err(recording_error)?;
    let deadline = Instant::now() + CALL_TIMEOUT;
    while let Ok(Ok(revisions)) = timeout_at(deadline, watch.next()).await {
        if let Some(first) = revisions.into_iter().next() {
            return Ok(first.number == position.revision && to_revision(first).digest() == position.digest);
        }
    }
    Ok(false)
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Records until the future is dropped.
    pub(super) async fn run_recorder(&self, row: &ContinuousBackupRow) {
        let mut recorder = Recorder {
            service: self.clone(),
            shared: self.shared(&row.cluster),
            cluster: row.cluster.clone(),
            vault: row.vault.clone(),
            log: LogWriter::new(self.clone(), row.cluster.clone(), row.vault.clone()),
            history_confirmed: false,
            history_diverged: false,
            has_oversized_response: false,
            stall_timeout: STALL_TIMEOUT,
            connection_failures: 0,
            bases: 0,
        };
        loop {
            let bases = recorder.bases;
            let Err(error) = Box::pin(recorder.record()).await;
            recorder.disconnect().await;
            self.report_recorder_problem(&row.cluster, error);

            // A working connection also ends when its member restarts. Its base snapshot is then no reason to wait.
            let had_caught_up = recorder.connection_failures == 0;
            if had_caught_up && !recorder.history_diverged && !recorder.has_oversized_response {
                recorder.bases = 0;
            }

            let delay = match recorder.bases > bases {
                true => BASE_SNAPSHOT_DELAYS.nth(bases),
                false => RECONNECT_DELAYS.nth(recorder.connection_failures),
            };
            recorder.connection_failures = recorder.connection_failures.saturating_add(1);
            sleep(delay).await;
        }
    }

    /// Opens a dedicated connection, to a follower if possible.
    pub(crate) async fn connect_to_best_member(&self, cluster: &ClusterId) -> Result<MemberClient, CoreError> {
        let (record, view) = (self.clusters.load_cluster_record(cluster).await?, self.clusters.latest_view(cluster)?);
        let members = candidates(&view).map_err(recording_error)?;
        let member = members.first().ok_or_else(|| recording_error("no member is eligible"))?;
        let (name, host) = (member.name.clone(), member.host.clone());
        let address = MemberAddress { name, host, client_urls: member.client_urls.clone() };
        let resolved = timeout(CALL_TIMEOUT, self.clusters.endpoint(&record, &address)).await;
        let endpoint = resolved.map_err(|_| recording_error("the connection timed out"))?.map_err(recording_error)?;
        MemberClient::connect(&endpoint).map_err(recording_error)
    }
}

impl Recorder {
    /// Records through one connection until it fails.
    async fn record(&mut self) -> Result<Infallible, CoreError> {
        self.log.flush().await?;
        let client = self.service.connect_to_best_member(&self.cluster).await?;
        self.history_confirmed = false;
        if !self.try_resume_timeline(&client).await? {
            self.start_timeline(&client).await?;
        }

        let mut watch = self.start_watch(&client).await?;
        let (sync, mut requests) = mpsc::channel::<oneshot::Sender<()>>(FLUSH_REQUEST_QUEUE_CAPACITY);
        locked(&self.shared.status).session = Some(RecorderSession { client: client.clone(), sync });
        let (connected_at, mut request) = (Instant::now(), None::<oneshot::Sender<()>>);
        loop {
            let mut flush_timer = pin!(sleep_until(aligned_deadline(FLUSH_INTERVAL)));
            self.catch_up_and_flush(&mut watch, &client).await?;
            if let Some(request) = request.take() {
                let _ = request.send(());
            }
            self.connection_failures = 0;
            self.has_oversized_response = false;
            self.stall_timeout = STALL_TIMEOUT;
            if connected_at.elapsed().as_secs() > MAX_BASE_SNAPSHOT_RETRY_DELAY_SECONDS {
                self.bases = 0;
            }
            while request.is_none() && Instant::now() < flush_timer.deadline() {
                let received = tokio::select! {
                    received = watch.next() => received,
                    next = requests.recv() => {
                        request = next;
                        break;
                    }
                    () = &mut flush_timer => break,
                };
                self.receive(received, &client).await?;
            }
        }
    }

    async fn start_watch(&mut self, client: &MemberClient) -> Result<RevisionWatch, CoreError> {
        let (start, max_bytes) = match (self.has_oversized_response, self.history_confirmed) {
            // A snapshot has just supplied the last revision, which may be the oversized one.
            (true, true) => (self.revision() + 1, MAX_WATCH_RESPONSE_BYTES),
            // No snapshot was readable, so only the watch can prevent a gap.
            (true, false) => (self.revision(), usize::MAX),
            (false, _) => (self.revision(), MAX_WATCH_RESPONSE_BYTES),
        };
        self.history_confirmed = start > self.revision();
        client.watch_revisions(start, max_bytes, CALL_TIMEOUT).await.map_err(recording_error)
    }

    /// Stores the revisions received so far, because the cluster may never be reachable again. If this write fails,
    /// `record` retries it and reports the error.
    async fn disconnect(&mut self) {
        let synced_at = {
            let mut status = locked(&self.shared.status);
            status.session = None;
            status.synced_at
        };
        if let (Some(position), Some(synced_at)) = (&mut self.log.position, synced_at) {
            position.at = position.at.max(synced_at);
        }
        let _ = self.log.flush().await;
    }

    fn revision(&self) -> u64 {
        self.log.position.as_ref().map_or(0, |position| position.revision)
    }

    fn storage_changed(&self) -> bool {
        locked(&self.shared.status).state.storage_changed
    }

    /// Whether the connection must still deliver the last recorded revision.
    fn awaits_last_recorded_revision(&self) -> bool {
        !self.history_confirmed && self.log.position.as_ref().is_some_and(|position| !position.digest.is_empty())
    }

    /// Receives and stores all revisions that the cluster has now.
    async fn catch_up_and_flush(&mut self, watch: &mut RevisionWatch, client: &MemberClient) -> Result<(), CoreError> {
        let at = self.service.now();
        let (target, _) = current_revision(client).await?;
        let mut due = Instant::now() + FLUSH_INTERVAL;
        while self.revision() < target || self.awaits_last_recorded_revision() {
            let Ok(received) = timeout(self.stall_timeout, watch.next()).await else {
                self.stall_timeout = MAX_STALL_TIMEOUT.min(self.stall_timeout * 2);
                // A stall says nothing about the history. The exception is an idle cluster that is compacted to the last
                // revision, whose deletions etcd may never send again. A new timeline then leaves no gap.
                let last = self.revision();
                self.history_diverged = current_revision(client).await?.0 == last
                    && client.is_compacted_to(JsonU64(last), CALL_TIMEOUT).await.map_err(recording_error)?;
                return Err(recording_error(format!("the watch stalled at revision {}", self.revision())));
            };
            self.receive(received, client).await?;
            if Instant::now() >= due {
                self.log.flush().await?;
                due = Instant::now() + FLUSH_INTERVAL;
            }
        }
        self.log.flush().await?;
        let mut status = locked(&self.shared.status);
        status.synced_at = Some(at);
        status.problem.clear();
        Ok(())
    }

    async fn receive(
        &mut self,
        received: Result<Vec<WatchedRevision>, EtcdError>,
        client: &MemberClient,
    ) -> Result<(), CoreError> {
        self.has_oversized_response |= received.as_ref().is_err_and(EtcdError::is_response_too_large);
        for revision in received.map_err(recording_error)? {
            self.append_revision(to_revision(revision), client).await?;
        }
        Ok(())
    }

    async fn append_revision(&mut self, revision: Revision, client: &MemberClient) -> Result<(), CoreError> {
        let last = self.revision();
        if revision.number == last + 1 && !self.awaits_last_recorded_revision() {
            self.history_confirmed = true;
            return self.log.push(revision, client).await;
        }
        if let Some(position) = &mut self.log.position
            && revision.number == last
            && !self.history_confirmed
            && (position.digest.is_empty() || position.digest == revision.digest())
        {
            let is_first = position.digest.is_empty();
            (position.digest, self.history_confirmed) = (revision.digest(), true);
            // Store a timeline's first digest at once, because the console may be unable to decrypt the base snapshot.
            return if is_first { self.log.flush().await } else { Ok(()) };
        }
        self.history_diverged = true;
        Err(recording_error(format!("its history differs from the log at revision {last}; starting a new timeline")))
    }

    /// Returns whether the current timeline can continue.
    async fn try_resume_timeline(&mut self, client: &MemberClient) -> Result<bool, CoreError> {
        let (current, etcd_cluster) = current_revision(client).await?;
        let Some(position) = self.log.position.clone() else { return Ok(false) };
        let Some(backlog) = current.checked_sub(position.revision) else { return Ok(false) };
        if self.history_diverged || self.storage_changed() || position.etcd_cluster != etcd_cluster {
            return Ok(false);
        }
        // Receipt times never decrease on a timeline, so a time in the future would be given to all later revisions.
        if position.at.since(self.service.now()) > TOLERANCE_MILLIS
            && self.service.clusters.check_clock().await?.is_confirmed()
        {
            return Ok(false);
        }
        if client.is_compacted_to(JsonU64(position.revision + 1), CALL_TIMEOUT).await.map_err(recording_error)? {
            return Ok(false);
        }
        // Without a digest to compare, newer revisions could come from a cluster that was restored in the meantime.
        // Revision 1 needs no digest, because it is the empty database in every history.
        if position.digest.is_empty() && backlog > 0 && position.revision > 1 {
            let Some(digest) = self.base_digest(&position).await else { return Ok(false) };
            self.log.position = Some(RecorderPosition { digest, ..position.clone() });
        }

        let is_far_behind = backlog > MAX_WATCH_BACKLOG_REVISIONS;
        if is_far_behind || self.has_oversized_response {
            let vault = self.service.vault_row(&self.vault).await?.vault;
            if vault.is_write_only() {
                return Ok(!is_far_behind);
            }
            self.backfill_log_from_snapshot(&position, client).await?;
        }
        Ok(true)
    }

    /// Reads the digest of `position` from its base snapshot, if that is readable and not compacted to its revision.
    async fn base_digest(&self, position: &RecorderPosition) -> Option<Vec<u8>> {
        let mut bases = self.service.bases(&self.cluster).await.ok()?;
        bases.retain(|base| base.usable && base.timeline == position.timeline && base.revision == position.revision);
        let base = bases.pop()?;
        let history = self.service.open_snapshot_history(&base.id).await.ok()?;
        Some(history.last_digest().to_vec()).filter(|digest| !digest.is_empty())
    }

    /// Takes a base snapshot and copies the missed revisions from its history to the log.
    async fn backfill_log_from_snapshot(
        &mut self,
        position: &RecorderPosition,
        client: &MemberClient,
    ) -> Result<(), CoreError> {
        let base = self.take_base(&position.timeline, client).await?;
        let (mut history, from) = (self.service.open_snapshot_history(&base.id).await?, position.revision);
        let (sender, mut revisions) = mpsc::channel::<Revision>(16);
        let replay = tokio::spawn(run_blocking(move || {
            history
                .replay(from, |revision| sender.blocking_send(revision).map_err(|_| io::ErrorKind::BrokenPipe.into()))
        }));
        while let Some(revision) = revisions.recv().await {
            self.append_revision(revision, client).await?;
        }
        replay.await.map_err(recording_error)?.map_err(recording_error)?;
        self.log.flush().await
    }

    async fn start_timeline(&mut self, client: &MemberClient) -> Result<(), CoreError> {
        // Set the flag first. If the snapshot fails, the retry must still start a new timeline, even if the cluster's
        // revision has by then exceeded the last recorded revision.
        self.history_diverged = true;
        let previous = self.log.position.as_ref().map(|previous| previous.revision);
        let compacted = match previous {
            Some(last) => client.is_compacted_to(JsonU64(last + 1), CALL_TIMEOUT).await.map_err(recording_error)?,
            None => false,
        };
        let storage_changed = self.storage_changed();
        let keeps_numbers = match &self.log.position {
            Some(end) if storage_changed && !compacted => has_revision(client, end).await?,
            _ => compacted,
        };
        let timeline = TimelineId::from_random(self.service.random());
        let snapshot = self.take_base(&timeline, client).await?;
        let (revision, at) = (BaseSnapshot::of(&snapshot).map_or(1, |base| base.revision), snapshot.at);
        let position =
            RecorderPosition { timeline, etcd_cluster: snapshot.etcd_cluster, revision, digest: Vec::new(), at };
        let restores = self.service.store.restore_history(&self.cluster).await?;
        let end = self.log.position.as_ref().filter(|_| !storage_changed);
        let gap = end.and_then(|end| restores.log_gap(end, revision, at));
        let (tx, stored) = (self.service.store.begin().await?, position.clone());
        let commit = self.service.commit_recorder_state(tx, &self.cluster, move |state| {
            state.set_position(Some(stored), keeps_numbers);
            state.gap = gap.or(state.gap.take());
        });
        commit.await?;
        (self.log.position, self.history_diverged) = (Some(position), false);
        self.log.flush().await
    }

    async fn take_base(&mut self, timeline: &TimelineId, client: &MemberClient) -> Result<Snapshot, CoreError> {
        let snapshot = self.service.take_base(&self.cluster, &self.vault, timeline, client).await?;
        self.bases = self.bases.saturating_add(1);
        match snapshot.is_good() {
            true => Ok(snapshot),
            false => Err(recording_error(format!("the base snapshot failed: {}", snapshot.problem))),
        }
    }
}
