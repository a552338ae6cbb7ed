//! Shows a reader what fills a cluster or a snapshot, and starts analyses.
//!
//! A result has key names. A reader with the permission to open snapshots sees all names. Other readers see only
//! the names that they can list in the cluster, so they see nothing of a snapshot without a cluster.

use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act, scope_of};
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{SpaceProgress, SpaceReport, SpaceRequest, SpaceView};
use quorate_domain::{Action, ClusterId, Problem, Scope, SnapshotId};
use quorate_rules::backups::space_results::{SpaceResult, SpaceSubject, default_baseline, predecessors};
use quorate_space::Analysis;

/// The object of a request, which the caller may see.
struct Target {
    subject: SpaceSubject,
    name: String,
    /// The registered cluster that the data belongs to.
    cluster: Option<ClusterId>,
    snapshot: Option<Snapshot>,
}

/// The result to compare `newer` with. A requested result that is no earlier state of the same data gives none.
fn baseline<'a>(
    results: &'a [SpaceResult],
    newer: &SpaceResult,
    since: Option<&SnapshotId>,
) -> Result<Option<&'a SpaceResult>, Problem> {
    let Some(since) = since else { return Ok(default_baseline(results, newer)) };
    let is_requested = |result: &SpaceResult| result.subject.snapshot() == Some(since);
    // A snapshot of another cluster gets the same error as an unknown one, because that cluster may be hidden.
    if !results.iter().any(is_requested) {
        return Err(Problem::field(
            "since",
            format!("This cluster has no analyzed snapshot {since}. Analyze it first"),
        ));
    }
    Ok(predecessors(results, newer).into_iter().find(|result| is_requested(result)))
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Returns one table of a stored result, and the state of the analysis. It reads no database of etcd.
    pub async fn space(&self, permit: &Permit<act::ViewKeys>, request: &SpaceRequest) -> Result<SpaceView, CoreError> {
        let Target { subject, cluster, snapshot, .. } = self.space_target(permit, request).await?;
        let (cluster, snapshot) = (cluster.as_ref(), snapshot.as_ref());
        let is_queued = subject.snapshot().is_some_and(|id| self.backups.is_content_check_queued(id));
        let (progress, problem) = self.backups.analysis_status(&subject);

        let owner = snapshot.map_or(cluster, Snapshot::owning_cluster);
        let results = self.store.space_results(owner, subject.snapshot()).await?;
        let current = cluster.and_then(|id| self.backups.current_space_result(id, &results));
        let selected = match snapshot {
            Some(_) => results.iter().find(|result| result.subject == subject),
            None => current,
        };
        // A request can select the result of the running cluster only while it is the newest.
        let sources = results.iter().filter(|result| result.subject.snapshot().is_some() || current == Some(*result));

        let mut view = SpaceView {
            report: None,
            sources: sources.map(SpaceResult::source).collect(),
            quota_bytes: cluster.and_then(|id| self.clusters.latest_view(id).ok()?.quota),
            progress: progress.or((is_queued && selected.is_none()).then(SpaceProgress::default)),
            problem,
            is_limited: cluster.is_some_and(|id| !permit.actor().rights.allows_key(Action::ViewKeys, id, b"")),
        };
        let Some(newer) = selected else { return Ok(view) };

        let since = baseline(&results, newer, request.since.as_ref())?;
        let prefixes = self.visible_prefixes(permit.actor(), cluster).await?;
        view.is_limited = prefixes.is_some();
        let Some(analysis) = self.visible_analysis(Some(newer), prefixes.as_deref()).await? else { return Ok(view) };
        let older = self.visible_analysis(since, prefixes.as_deref()).await?;

        let since = since.filter(|_| older.is_some());
        let elapsed = since.map(|since| newer.at.since(since.at)).filter(|millis| *millis > 0);
        let quota = view.quota_bytes.map(|quota| quota.0);
        view.report = Some(SpaceReport {
            source: newer.source(),
            database: analysis.database.clone(),
            since: since.map(SpaceResult::source),
            growth: older.as_ref().map(|older| analysis.growth(older, elapsed, quota)),
            table: analysis.table(&request.query, older.as_ref()),
        });
        Ok(view)
    }

    /// Starts an analysis of the requested snapshot, or else of the running cluster, and returns at once. A snapshot
    /// does not change, so it is analyzed only if it has no result.
    ///
    /// Fails with `Forbidden` unless the caller may list all keys, and with `Conflict` while a restore runs or if the
    /// snapshot cannot be read.
    pub async fn analyze_space(
        &self,
        permit: &Permit<act::ViewKeys>,
        request: &SpaceRequest,
    ) -> Result<SpaceView, CoreError> {
        let Target { subject, name, cluster, snapshot } = self.space_target(permit, request).await?;
        if let Some(cluster) = cluster {
            self.auth.permit::<act::ViewKeys>(permit.actor(), Scope::Keys(cluster, Vec::new())).await?;
        }
        // A request with an invalid parameter starts nothing.
        let before = self.space(permit, request).await?;

        let action = match &subject {
            SpaceSubject::Cluster(id) => {
                self.backups.ensure_cluster_can_be_analyzed(id).await?;
                "cluster.analyze"
            }
            SpaceSubject::Snapshot(_) if before.report.is_some() => return Ok(before),
            SpaceSubject::Snapshot(_) => "snapshot.analyze",
        };
        if let Some(reason) = snapshot.and_then(|snapshot| snapshot.unreadable_reason()) {
            return Err(CoreError::conflict(format!("Cannot analyze {name}: {reason}")));
        }

        self.audit.record(AuditDraft::by(permit.actor(), action, &name)).await?;
        self.backups.start_analysis(subject);
        self.space(permit, request).await
    }

    async fn space_target(&self, permit: &Permit<act::ViewKeys>, request: &SpaceRequest) -> Result<Target, CoreError> {
        let Some(id) = &request.snapshot else {
            let id = request.cluster.as_ref().ok_or_else(|| Problem::field("cluster", "Select a cluster"))?;
            permit.ensure_covers(Some(id), || CoreError::not_found("cluster", id))?;
            let name = self.clusters.load_cluster_record(id).await?.name;
            return Ok(Target {
                subject: SpaceSubject::Cluster(id.clone()),
                name,
                cluster: Some(id.clone()),
                snapshot: None,
            });
        };

        let snapshot = self.backups.load_permitted_snapshot(permit, id).await?;
        if request.cluster.is_some() && request.cluster != snapshot.cluster {
            return Err(CoreError::not_found("snapshot", id));
        }
        if snapshot.cluster.is_none() {
            self.auth.permit::<act::ReadSnapshots>(permit.actor(), scope_of(snapshot.owning_cluster())).await?;
        }
        let (name, cluster) = (snapshot.name.clone(), snapshot.cluster.clone());
        Ok(Target { subject: SpaceSubject::Snapshot(id.clone()), name, cluster, snapshot: Some(snapshot) })
    }

    /// The prefixes that both the reader's key rules and the console's etcd user allow; `None` for all keys.
    async fn visible_prefixes(
        &self,
        actor: &Actor,
        cluster: Option<&ClusterId>,
    ) -> Result<Option<Vec<Key>>, CoreError> {
        match cluster {
            Some(id) if !actor.rights.allows(Action::ReadSnapshots, &scope_of(cluster)) => {
                let visible = self.listable_keys(actor, id).await?;
                Ok((!visible.is_all()).then(|| visible.prefixes()))
            }
            _ => Ok(None),
        }
    }

    async fn visible_analysis(
        &self,
        result: Option<&SpaceResult>,
        prefixes: Option<&[Key]>,
    ) -> Result<Option<Analysis>, CoreError> {
        let Some(result) = result else { return Ok(None) };
        let analysis = self.store.analysis(&result.subject).await?;
        Ok(match prefixes {
            Some(prefixes) => analysis.map(|analysis| analysis.limited_to(prefixes)),
            None => analysis,
        })
    }
}
