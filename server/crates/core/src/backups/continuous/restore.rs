//! Builds a snapshot of any revision.

use super::run_blocking;
use super::source::{HistorySource, history_error};
use crate::Actor;
use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::backups::Backups;
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use quorate_domain::audit::AuditOutcome;
use quorate_domain::backups::continuous::PointInTimeRequest;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin, StoragePurpose};
use quorate_domain::{ClusterId, Problem, ProblemKind};
use quorate_etcd::stored_auth;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

const BUILD_ACTION: &str = "snapshot.build";
/// Shorter than the server's request timeout, whose error would not say that the build continues.
const SNAPSHOT_BUILD_WAIT_TIMEOUT: Duration = Duration::from_secs(85);

#[quorate_macros::boxed_futures]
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
            let built = service.build_snapshot(&cluster, &request, Some(&actor)).await;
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

    /// `actor` is `None` if the console needs the snapshot for a plan.
    pub(super) async fn build_snapshot(
        &self,
        cluster: &ClusterId,
        request: &PointInTimeRequest,
        actor: Option<&Actor>,
    ) -> Result<Snapshot, CoreError> {
        self.clusters.load_cluster_record(cluster).await?;
        let (source, revision) = self.find_point_in_time_source(cluster, request).await?;
        let purpose = StoragePurpose::PointInTime { source: source.base.vault.clone() };
        let destinations = self.destinations(request.vault.as_ref(), Some(cluster), purpose).await?;
        let mut history = self.open_history(cluster, &source, None, revision).await?;
        let file = self.scratch_file()?;
        let built = run_blocking(move || history.build(revision, &file).map(|guessed| (file, guessed))).await;
        let (mut file, guessed) = built.map_err(|error| history_error(&source.base, &error))?;

        // The log has no users, so a password that was replaced after the base would work again.
        if let Some(later) = self.last_snapshot_with_users(cluster, &source, revision).await? {
            match self.fetch_to_scratch_file(&later.id).await {
                Ok(other) => {
                    let merged = run_blocking(move || stored_auth::take_if_newer(&file, &other).map(|()| file));
                    file = merged.await.map_err(|error| history_error(&later, &error))?;
                }
                Err(error) => tracing::warn!(snapshot = %later.id, error = chain(&error), "cannot read newer users"),
            }
        }

        let origin = SnapshotOrigin::PointInTime { guessed_lease_ttls: u32::try_from(guessed).ok() };
        let detail = format!("revision {revision}, from {}", source.base.name);
        let label = actor.map_or_else(|| CONSOLE_ACTOR.to_owned(), Actor::label);
        let draft = move |name: &str| match actor {
            Some(actor) => AuditDraft::by(actor, BUILD_ACTION, name).detail(&detail),
            None => AuditDraft::by_console(BUILD_ACTION, name).detail(&detail),
        };
        self.store_built_snapshot(destinations, &source.base, file, (label, origin), draft).await
    }

    /// The last snapshot between the base of `source` and `revision`, unless it is known to have no users.
    async fn last_snapshot_with_users(
        &self,
        cluster: &ClusterId,
        source: &HistorySource,
        revision: u64,
    ) -> Result<Option<Snapshot>, CoreError> {
        let Some(timeline) = &source.timeline else { return Ok(None) };
        let catalog = self.catalog(cluster).await?;
        let Some(last) = catalog.last_snapshot_after(&source.base, timeline, revision) else { return Ok(None) };
        let has_users = self.store.snapshot_auth(&last.id).await?.is_none_or(|stored| !stored.auth.users.is_empty());
        Ok(has_users.then(|| last.clone()))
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
}
