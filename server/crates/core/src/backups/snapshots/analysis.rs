//! Analyzes what fills a snapshot or a running cluster, and stores the result. A database that is read only for this
//! goes into a file without a name, so that a crash leaves no unencrypted copy.

use super::stream::SnapshotSource;
use super::take::MAX_MEMBERS_TRIED;
use super::{locked, member};
use crate::backups::Backups;
use crate::blocking::blocking;
use crate::error::{CoreError, chain};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quorate_disk::{CheckedFile, ensure_free_space};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::space::SpaceProgress;
use quorate_domain::problem::with_subject;
use quorate_domain::{ClusterId, Problem, ProblemKind, SnapshotId};
use quorate_operations::CallError;
use quorate_rules::backups::space_results::{SpaceSubject, discovered_to_analyze};
use quorate_space::Analysis;
use quorate_store::SnapshotFilter;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Each run needs disk space for a whole database.
const MAX_CONCURRENT_RUNS: usize = 2;
/// Includes the wait for other runs.
const TIME_LIMIT: Duration = Duration::from_secs(30 * 60);
const WRITE_BYTES: usize = 1 << 20;

pub(super) struct Analyses {
    slots: Semaphore,
    runs: Mutex<BTreeMap<SpaceSubject, watch::Receiver<Run>>>,
    /// Why the last analysis of a subject failed.
    problems: Mutex<BTreeMap<SpaceSubject, String>>,
}

impl Default for Analyses {
    fn default() -> Self {
        Self { slots: Semaphore::new(MAX_CONCURRENT_RUNS), runs: Mutex::default(), problems: Mutex::default() }
    }
}

#[derive(Clone, Default)]
struct Run {
    progress: SpaceProgress,
    result: Option<Result<Arc<Analysis>, Problem>>,
}

/// A task that panicked has closed its channel, but has not removed its run.
fn is_alive(run: &watch::Receiver<Run>) -> bool {
    run.has_changed().is_ok()
}

fn scratch_error(error: io::Error) -> CoreError {
    CoreError::conflict(format!("Cannot store the database in the console's scratch directory: {error}"))
}

/// Dropping the future ends the pass.
async fn analyze_file(file: File) -> Result<Analysis, CoreError> {
    let dropped = CancellationToken::new();
    let _guard = dropped.clone().drop_guard();
    let result = blocking(move || quorate_space::analyze(&file, &mut |_, _| !dropped.is_cancelled())).await?;
    result.map_err(|error| CoreError::conflict(format!("Cannot analyze the database: {error}")))
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Analyzes the running cluster, or joins the run in progress. The run continues if the caller is cancelled.
    pub(crate) async fn analyze_cluster(&self, id: &ClusterId) -> Result<Arc<Analysis>, CoreError> {
        self.analyze(SpaceSubject::Cluster(id.clone())).await
    }

    async fn analyze(&self, subject: SpaceSubject) -> Result<Arc<Analysis>, CoreError> {
        let mut run = self.join_or_start_run(subject);
        let result = run.wait_for(|run| run.result.is_some()).await.ok().and_then(|run| run.result.clone());
        Ok(result.ok_or_else(|| Problem::new(ProblemKind::Unavailable, "The analysis was interrupted"))??)
    }

    /// Starts an analysis in the background, unless one is running.
    pub(crate) fn start_analysis(&self, subject: SpaceSubject) {
        self.join_or_start_run(subject);
    }

    /// The progress of the running analysis, and why the last one failed. Read this before the results: a run stores
    /// its result before it ends.
    pub(crate) fn analysis_status(&self, subject: &SpaceSubject) -> (Option<SpaceProgress>, String) {
        let analyses = &self.snapshots.analyses;
        let progress = locked(&analyses.runs).get(subject).filter(|run| is_alive(run)).map(|run| run.borrow().progress);
        (progress, locked(&analyses.problems).get(subject).cloned().unwrap_or_default())
    }

    /// Whether a content check, which also analyzes the snapshot, is waiting or running.
    pub(crate) fn is_content_check_queued(&self, id: &SnapshotId) -> bool {
        locked(&self.temp_etcds.queued_checks).contains(id)
    }

    pub(crate) async fn ensure_cluster_can_be_analyzed(&self, id: &ClusterId) -> Result<(), CoreError> {
        let Some(operation) = self.operation_blocking_snapshots(id).await? else { return Ok(()) };
        Err(CoreError::conflict(format!("Operation {operation} is restoring the cluster. Try again after it finishes")))
    }

    /// Analyzes a local copy of a snapshot that has no result yet. A failure does not affect the copy's other uses.
    pub(crate) async fn analyze_local_copy(&self, snapshot: &Snapshot, database: &Path) {
        let id = &snapshot.id;
        let record = async {
            if !self.store.has_analysis(id).await? {
                let analysis = analyze_file(File::open(database).map_err(scratch_error)?).await?;
                self.store_snapshot_analysis(snapshot, &analysis).await?;
            }
            Ok::<_, CoreError>(())
        };
        let problem = record.await.err().map(Problem::from);
        self.set_analysis_problem(&SpaceSubject::Snapshot(id.clone()), problem.as_ref());
    }

    /// Fetches and analyzes a snapshot that has no result yet. It waits in line with the content checks, so that a run
    /// that a user requests does not wait behind many of these.
    pub(crate) async fn analyze_unattended(&self, id: &SnapshotId) {
        let _slot = self.temp_etcds.slot.acquire().await;
        let is_due = async {
            let is_readable = self.snapshot_row(id).await?.unusable_reason().is_none();
            Ok::<_, CoreError>(is_readable && !self.store.has_analysis(id).await?)
        };
        if is_due.await.unwrap_or_default()
            && let Err(error) = self.analyze(SpaceSubject::Snapshot(id.clone())).await
        {
            tracing::debug!(snapshot = %id, error = chain(&error), "a snapshot stays without an analysis");
        }
    }

    /// Discovered snapshots get no content check, which would analyze them.
    pub(super) fn analyze_discovered(&self, discovered: &[Snapshot]) {
        let (service, ids) = (self.clone(), discovered_to_analyze(discovered));
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            for id in ids {
                service.analyze_unattended(&id).await;
            }
        }));
    }

    /// A console backup has no results.
    pub(crate) async fn analyze_after_console_restore(&self) -> Result<(), CoreError> {
        let good = SnapshotFilter { state: Some(SnapshotState::Good), ..SnapshotFilter::default() };
        self.analyze_discovered(&self.store.snapshots(&good, u32::MAX).await?);
        Ok(())
    }

    fn join_or_start_run(&self, subject: SpaceSubject) -> watch::Receiver<Run> {
        let mut runs = locked(&self.snapshots.analyses.runs);
        if let Some(run) = runs.get(&subject).filter(|run| is_alive(run)) {
            return run.clone();
        }
        let (sender, run) = watch::channel(Run::default());
        runs.insert(subject.clone(), run.clone());
        self.set_analysis_problem(&subject, None);

        let service = self.clone();
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            let result = timeout(TIME_LIMIT, service.run_analysis(&subject, &sender)).await.unwrap_or_else(|_| {
                let minutes = TIME_LIMIT.as_secs() / 60;
                Err(CoreError::conflict(format!("The analysis timed out after {minutes} minutes. Try again")))
            });
            let result = result.map(Arc::new).map_err(Problem::from);
            service.set_analysis_problem(&subject, result.as_ref().err());
            locked(&service.snapshots.analyses.runs).remove(&subject);
            sender.send_modify(|run| run.result = Some(result));
        }));
        run
    }

    fn set_analysis_problem(&self, subject: &SpaceSubject, problem: Option<&Problem>) {
        let mut problems = locked(&self.snapshots.analyses.problems);
        match problem {
            Some(problem) => {
                tracing::warn!(subject = subject.id(), error = problem.title, "cannot analyze a database");
                problems.insert(subject.clone(), problem.title.clone())
            }
            None => problems.remove(subject),
        };
    }

    async fn run_analysis(&self, subject: &SpaceSubject, run: &watch::Sender<Run>) -> Result<Analysis, CoreError> {
        let _slot = self.snapshots.analyses.slots.acquire().await;
        match subject {
            SpaceSubject::Cluster(id) => self.run_cluster_analysis(id, run).await,
            SpaceSubject::Snapshot(id) => self.run_snapshot_analysis(id, run).await,
        }
    }

    async fn run_cluster_analysis(&self, id: &ClusterId, run: &watch::Sender<Run>) -> Result<Analysis, CoreError> {
        self.ensure_cluster_can_be_analyzed(id).await?;
        let (at, source) = (self.now(), self.open_analysis_source(id).await?);
        let (etcd_cluster, member, bytes) = (source.etcd_cluster.clone(), source.member.clone(), source.bytes());
        let chunks = source
            .into_chunks()
            .map_err(move |error| CoreError::conflict(format!("The transfer from {member} failed: {error}. Try again")))
            .boxed();
        let analysis = analyze_file(self.receive_database(chunks, bytes, run).await?).await?;

        // A restore that has started meanwhile discards this data.
        self.ensure_cluster_can_be_analyzed(id).await?;
        let mut tx = self.store.begin().await?;
        tx.set_cluster_analysis(id, at, &etcd_cluster, &analysis).await?;
        tx.commit().await?;
        Ok(analysis)
    }

    async fn open_analysis_source(&self, id: &ClusterId) -> Result<SnapshotSource, CoreError> {
        let (record, view) = (self.clusters.load_cluster_record(id).await?, self.clusters.latest_view(id)?);
        let failure = |reason: String| CoreError::conflict(format!("Cannot analyze {}: {reason}", record.name));

        let (candidates, mut problems) = (member::candidates(&view).map_err(failure)?, Vec::new());
        for member in candidates.into_iter().take(MAX_MEMBERS_TRIED) {
            match self.open_member_stream(&record, member).await {
                Ok(source) => return Ok(source),
                Err(CallError::Etcd(error)) if error.is_auth_error() => {
                    return Err(failure(format!(
                        "the console's etcd user may not take snapshots ({error}). Use an etcd user with the role \
                         root, or upload a snapshot"
                    )));
                }
                Err(error) => problems.push(with_subject(&member.name, error)),
            }
        }
        Err(failure(format!("no member sent its database ({}). Try again", problems.join("; "))))
    }

    async fn run_snapshot_analysis(&self, id: &SnapshotId, run: &watch::Sender<Run>) -> Result<Analysis, CoreError> {
        let read_guard = self.lock_for_reading(id)?;
        let (snapshot, storage) = self.open_good_snapshot(id).await?;
        let (snapshot, storage) = (&snapshot, &storage);
        let chunks = storage.read_verified(&snapshot.name, &snapshot.sha256).await;
        let chunks = chunks
            .unwrap_or_else(|error| stream::iter([Err(error)]).boxed())
            .or_else(move |error| async move { Err(self.handle_read_error(snapshot, storage, error).await) })
            .boxed();
        let file = self.receive_database(chunks, snapshot.bytes.0, run).await?;
        drop(read_guard);

        let analysis = analyze_file(file).await?;
        self.store_snapshot_analysis(snapshot, &analysis).await?;
        Ok(analysis)
    }

    async fn store_snapshot_analysis(&self, snapshot: &Snapshot, analysis: &Analysis) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.set_snapshot_analysis(&snapshot.id, analysis).await?;
        tx.commit().await?;

        // The failed run is no longer the last analysis of the cluster.
        if let Some(cluster) = &snapshot.cluster {
            self.set_analysis_problem(&SpaceSubject::Cluster(cluster.clone()), None);
        }
        Ok(())
    }

    /// Writes a database of `total` bytes into a file without a name. The transfer takes most of a run's time, so it
    /// is the run's progress.
    async fn receive_database(
        &self,
        mut chunks: BoxStream<'_, Result<Bytes, CoreError>>,
        total: u64,
        run: &watch::Sender<Run>,
    ) -> Result<File, CoreError> {
        ensure_free_space(&self.scratch_dir(), total).map_err(scratch_error)?;
        let (mut file, mut done, mut has_ended) = (self.scratch_file()?, 0_u64, false);

        while !has_ended {
            let mut buffer = Vec::with_capacity(2 * WRITE_BYTES);
            while !has_ended && buffer.len() < WRITE_BYTES {
                match chunks.try_next().await? {
                    Some(chunk) => buffer.extend_from_slice(&chunk),
                    None => has_ended = true,
                }
            }
            done += buffer.len() as u64;

            let write = move || {
                let written = CheckedFile(&file).write_all(&buffer);
                written.map(|()| file)
            };
            file = blocking(write).await?.map_err(scratch_error)?;
            let progress = SpaceProgress { done_bytes: JsonU64(done.min(total)), total_bytes: JsonU64(total) };
            run.send_modify(|run| run.progress = progress);
        }
        file.rewind().map_err(scratch_error)?;
        Ok(file)
    }
}
