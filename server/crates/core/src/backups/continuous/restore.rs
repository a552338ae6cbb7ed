//! Builds a snapshot of any revision, and lists the changes of a range of revisions.

use super::run_blocking;
use super::source::{HistorySource, history_error};
use crate::Actor;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use quorate_domain::audit::AuditOutcome;
use quorate_domain::backups::continuous::{ChangeRange, ChangeSummary, PointInTimeRequest};
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, Problem, ProblemKind};
use quorate_revision_log::{ChangedKey, ChangedKeys};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

const BUILD_ACTION: &str = "snapshot.build";
/// Shorter than the server's request timeout, whose error would not say that the build continues.
const SNAPSHOT_BUILD_WAIT_TIMEOUT: Duration = Duration::from_secs(85);

impl Backups {
    /// Builds a snapshot of the requested revision or time, and returns when it is stored. Its content is verified
    /// later, like that of any snapshot. The build outlasts the request; the audit log then has its result.
    pub async fn build_point_in_time(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        request: PointInTimeRequest,
    ) -> Result<Snapshot, CoreError> {
        let (service, cluster, actor) = (self.clone(), permit.cluster()?.clone(), permit.actor().clone());
        let (reply, result) = oneshot::channel::<Result<Snapshot, CoreError>>();
        tokio::spawn(async move {
            let built = service.build_snapshot(&cluster, &request, &actor).await;
            let Err(Err(error)) = reply.send(built) else { return };
            let problem = Problem::from(error).title;
            let name =
                service.clusters.load_cluster_record(&cluster).await.map_or(cluster.to_string(), |record| record.name);
            let draft = AuditDraft::by(&actor, BUILD_ACTION, &name).outcome(AuditOutcome::Failed).detail(&problem);
            if let Err(error) = service.audit.record(draft).await {
                tracing::warn!(%cluster, problem, error = chain(&error), "cannot record a failed snapshot build");
            }
        });
        let Ok(result) = timeout(SNAPSHOT_BUILD_WAIT_TIMEOUT, result).await else {
            let detail = "The result will appear in the list of snapshots, or a failure in the audit log.";
            return Err(Problem::new(ProblemKind::Unavailable, "The build is still running")
                .with_detail(detail)
                .into());
        };
        result.map_err(|_| CoreError::internal("the snapshot build task failed"))?
    }

    async fn build_snapshot(
        &self,
        cluster: &ClusterId,
        request: &PointInTimeRequest,
        actor: &Actor,
    ) -> Result<Snapshot, CoreError> {
        self.clusters.load_cluster_record(cluster).await?;
        let (source, revision) = self.find_point_in_time_source(cluster, request).await?;
        let vault = self.vault_row(request.vault.as_ref().unwrap_or(&source.base.vault)).await?;
        let mut history = self.open_history(cluster, &source, None, revision).await?;
        let file = self.scratch_file()?;
        let built = run_blocking(move || history.build(revision, &file).map(|()| file)).await;
        let file = built.map_err(|error| history_error(&source.base, &error))?;
        let detail = format!("revision {revision}, from {}", source.base.name);
        let draft = move |name: &str| AuditDraft::by(actor, BUILD_ACTION, name).detail(&detail);
        self.store_built_snapshot(vault, &source.base, file, actor.label(), draft).await
    }

    async fn find_point_in_time_source(
        &self,
        cluster: &ClusterId,
        request: &PointInTimeRequest,
    ) -> Result<(HistorySource, u64), CoreError> {
        self.wait_for_recorder_flush(cluster).await;
        let (revision, timeline) = match (request.revision, request.time) {
            (Some(revision), None) if revision.0 > 0 => (revision.0, request.timeline.clone()),
            (None, Some(_)) if request.snapshot.is_some() => {
                return Err(Problem::field("time", "A snapshot's history has no times; enter a revision").into());
            }
            (None, Some(time)) => {
                let (revision, timeline) = self.revision_at(cluster, time, request.timeline.as_ref()).await?;
                (revision, Some(timeline))
            }
            _ => return Err(Problem::field("revision", "Enter either a revision of at least 1 or a time").into()),
        };
        let source =
            self.find_source(cluster, (revision, revision), timeline.as_ref(), request.snapshot.as_ref()).await?;
        Ok((source, revision))
    }

    /// Counts the changes of a range by prefix and by key.
    pub async fn change_summary(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        range: &ChangeRange,
    ) -> Result<ChangeSummary, CoreError> {
        // Revision 1 has no changes, and no log starts before it.
        let (cluster, from, to) = (permit.cluster()?, range.from_revision.0.max(2), range.to_revision.0);
        let source = self.find_range_source(cluster, range).await?;
        let mut history = self.open_history(cluster, &source, Some(from - 1), to).await?;
        let prefix = range.prefix.clone().unwrap_or_default();
        let summary = run_blocking(move || history.summary(from, to, &prefix.0)).await;
        summary.map_err(|error| history_error(&source.base, &error))
    }

    /// Returns each key that the range changed, with its rows before and after, and whether it changed later. The
    /// result has unmasked values, so the caller must check that the user may read snapshots.
    pub async fn changed_keys(&self, cluster: &ClusterId, range: &ChangeRange) -> Result<ChangedKeys, CoreError> {
        let (source, prefix) =
            (self.find_range_source(cluster, range).await?, range.prefix.clone().unwrap_or_default());
        let mut history = self.open_history(cluster, &source, None, source.last).await?;
        let (from, to) = (range.from_revision.0, range.to_revision.0);
        let changed = run_blocking(move || history.changed_keys(from, to, |key| prefix.is_prefix_of(key))).await;
        changed.map_err(|error| history_error(&source.base, &error))
    }

    /// Returns one key before and after the range, or `None` if the range did not change it.
    pub(crate) async fn changed_key(
        &self,
        cluster: &ClusterId,
        range: &ChangeRange,
        key: Key,
    ) -> Result<Option<ChangedKey>, CoreError> {
        let (source, from, to) =
            (self.find_range_source(cluster, range).await?, range.from_revision.0, range.to_revision.0);
        let mut history = self.open_history(cluster, &source, None, to).await?;
        let changed = run_blocking(move || history.changed_keys(from, to, |other| other == key.as_bytes())).await;
        Ok(changed.map_err(|error| history_error(&source.base, &error))?.keys.pop())
    }

    async fn find_range_source(&self, cluster: &ClusterId, range: &ChangeRange) -> Result<HistorySource, CoreError> {
        self.clusters.load_cluster_record(cluster).await?;
        let (from, to) = (range.from_revision.0, range.to_revision.0);
        if !(1..=to).contains(&from) {
            return Err(Problem::field("from_revision", "Enter a revision from 1 to `to_revision`").into());
        }
        self.wait_for_recorder_flush(cluster).await;
        // Revision 1 is the empty database.
        self.find_source(cluster, ((from - 1).max(1), to), range.timeline.as_ref(), range.snapshot.as_ref()).await
    }
}
