//! Supplies the rule for the newest good data with a cluster's backups, and builds the snapshot that a plan needs.

use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use quorate_domain::backups::continuous::PointInTimeRequest;
use quorate_domain::backups::good_data::{GoodData, GoodSource};
use quorate_domain::backups::snapshots::SnapshotState;
use quorate_domain::clusters::HealthLevel;
use quorate_domain::ids::TimelineId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, Problem, SnapshotId};
use quorate_rules::backups::good_data::Catalog;
use quorate_rules::clusters::expected::Expected;
use quorate_store::SnapshotFilter;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The rest of the request's time is for the hosts, and for the next source.
const BUILD_WAIT: Duration = Duration::from_secs(30);

/// The last build for a plan. It outlasts the request, so that planning again finds its result.
#[derive(Clone)]
pub(super) struct Build {
    request: PointInTimeRequest,
    deadline: Instant,
    result: Shared<BoxFuture<'static, Result<SnapshotId, String>>>,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// The cluster's good data, without the sources after the first.
    pub async fn newest_good_data(&self, permit: &Permit<act::ViewSnapshots>) -> Result<GoodData, CoreError> {
        let mut good = self.catalog(permit.cluster()?).await?.good_data();
        good.sources.truncate(1);
        Ok(good)
    }

    pub(crate) async fn catalog(&self, cluster: &ClusterId) -> Result<Catalog, CoreError> {
        let filter =
            SnapshotFilter { cluster: Some(cluster.clone()), state: Some(SnapshotState::Good), ..Default::default() };
        // The windows are read afterwards, so that a segment in between cannot look like a missing one.
        let recorder = self.store.continuous_backup(cluster).await?.map(|row| row.state).unwrap_or_default();
        let losses = self.clusters.expected(cluster, Expected::losses).data_losses;
        Ok(Catalog {
            recorder,
            windows: self.restore_windows(cluster).await?,
            snapshots: self.store.snapshots(&filter, u32::MAX).await?,
            restores: self.store.restore_history(cluster).await?,
            losses: losses.into_iter().map(|(loss, _)| loss).collect(),
            samples: self.store.revision_samples(cluster).await?,
        })
    }

    /// Saves the end of the log as a snapshot, unless the cluster is healthy. Only a registered cluster's log can be
    /// restored, so call this before a removal. A log that cannot be built does not prevent the removal.
    pub(crate) async fn keep_recorded_writes(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        if self.clusters.latest_view(cluster).is_ok_and(|view| view.health_reason().level() == HealthLevel::Healthy) {
            return Ok(());
        }
        let newest = self.catalog(cluster).await?.good_data().sources.into_iter().find(|row| row.problem.is_none());
        let Some(GoodSource { timeline: Some(timeline), revision, .. }) = newest else { return Ok(()) };
        let Err(reason) = self.recorded_snapshot(cluster, &timeline, revision).await else { return Ok(()) };

        let shared = self.shared(cluster);
        if shared
            .recorded_snapshot
            .lock()
            .await
            .as_ref()
            .is_some_and(|build| build.result.clone().now_or_never().is_none())
        {
            return Err(CoreError::conflict(
                "The last recorded writes are being saved as a snapshot; try again in a minute",
            ));
        }
        tracing::warn!(%cluster, reason, "cannot save the last recorded writes of a cluster that is being removed");
        Ok(())
    }

    /// Returns the snapshot of a recorded revision, or why there is none yet.
    pub(crate) async fn recorded_snapshot(
        &self,
        cluster: &ClusterId,
        timeline: &TimelineId,
        revision: u64,
    ) -> Result<SnapshotId, String> {
        let (revision, timeline) = (Some(JsonU64(revision)), Some(timeline.clone()));
        let request = PointInTimeRequest { revision, timeline, ..PointInTimeRequest::default() };

        let shared = self.shared(cluster);
        let mut last = shared.recorded_snapshot.lock().await;
        let build = match last.take().filter(|build| build.request == request) {
            Some(build) if self.is_reusable(&build).await => build,
            _ => self.start_build(cluster, request),
        };
        *last = Some(build.clone());
        drop(last);

        let result = timeout_at(build.deadline, build.result).await;
        result.unwrap_or_else(|_| Err("its snapshot is still being built".to_owned()))
    }

    async fn is_reusable(&self, build: &Build) -> bool {
        match build.result.clone().now_or_never() {
            None => true,
            Some(Ok(id)) => self.snapshot_row(&id).await.is_ok_and(|row| row.unusable_reason().is_none()),
            Some(Err(_)) => false,
        }
    }

    fn start_build(&self, cluster: &ClusterId, request: PointInTimeRequest) -> Build {
        let (service, cluster, point) = (self.clone(), cluster.clone(), request.clone());
        let task = tokio::spawn(async move { service.build_snapshot(&cluster, &point, None).await });
        let result = task.map(|joined| match joined {
            Ok(built) => built.map(|snapshot| snapshot.id).map_err(|error| Problem::from(error).title),
            Err(error) => Err(error.to_string()),
        });
        Build { request, deadline: Instant::now() + BUILD_WAIT, result: result.boxed().shared() }
    }
}
