//! Metric history: moves the pollers' samples to disk and reads them for charts.

use crate::clusters::Clusters;
use crate::context::area;
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::permit::{Permit, act};
use quorate_domain::monitoring::history::{MetricHistory, MetricRange, MetricWindow};
use quorate_domain::{Action, ClusterId, Scope};
use quorate_store::MetricStore;
use std::time::Duration;
use tokio::sync::OnceCell;

/// How often samples are saved; a crash loses at most this much history. Each save rewrites a few database pages per
/// cluster, regardless of the number of samples.
const SAVE_INTERVAL: Duration = Duration::from_secs(5 * 60);
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);

area! {
    History { clusters: Clusters }
    state { file: OnceCell<MetricStore> }
}

#[quorate_macros::boxed_futures]
impl History {
    /// The metrics of the permit's cluster, with its elections and operations.
    pub async fn metrics(
        &self,
        permit: &Permit<act::ViewClusters>,
        range: MetricRange,
    ) -> Result<MetricHistory, CoreError> {
        self.metrics_in_window(permit, range.window(self.now())).await
    }

    /// Like [`Self::metrics`], for a window that can end in the past.
    pub async fn metrics_in_window(
        &self,
        permit: &Permit<act::ViewClusters>,
        window: MetricWindow,
    ) -> Result<MetricHistory, CoreError> {
        let cluster = self.clusters.latest_view(permit.cluster()?)?.id.clone();
        // Stored history remains readable when the disk is full.
        if let Err(error) = self.save(&cluster).await {
            tracing::warn!(%cluster, error = chain(&error), "cannot save metric history");
        }
        let samples = self.database().await?.samples(&cluster, window).await?;
        let changes = self.store.change_marks(&cluster, window).await?;
        let mut marks = self.store.metric_marks(&cluster, window).await?;
        if !permit.actor().rights.allows(Action::ViewOperations, &Scope::Cluster(cluster)) {
            marks.retain(|mark| mark.operation.is_none());
        }
        Ok(MetricHistory { changes, ..MetricHistory::new(window, &samples, marks) })
    }

    pub(crate) fn start_history_jobs(&self, jobs: &Jobs) {
        jobs.every_with_initial_delay("metric_history", SAVE_INTERVAL, SAVE_INTERVAL, self, |history| async move {
            history.save_all().await
        });
        jobs.every_with_initial_delay(
            "metric_history_prune",
            SAVE_INTERVAL,
            PRUNE_INTERVAL,
            self,
            |history| async move {
                if history.clusters.check_clock().await?.doubt.is_none() {
                    history.database().await?.prune(history.now()).await?;
                }
                Ok(())
            },
        );
    }

    pub(crate) async fn close(&self) {
        if let Err(error) = self.save_all().await {
            tracing::warn!(error = chain(&error), "cannot save metric history");
        }
        if let Some(file) = self.file.get() {
            file.close().await;
        }
    }

    /// Saves the samples of all clusters. Continues after an error, so that samples never accumulate in memory.
    async fn save_all(&self) -> Result<(), CoreError> {
        let mut result = Ok(());
        for view in self.live()?.views() {
            let saved = self.save(&view.id).await;
            result = result.and(saved);
        }
        result
    }

    async fn save(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        let samples = self.live()?.take_samples(cluster);
        Ok(self.database().await?.save(cluster, &samples).await?)
    }

    /// Returns the history database. It is opened on first use, so that a damaged file cannot prevent the console from
    /// starting.
    async fn database(&self) -> Result<&MetricStore, CoreError> {
        Ok(self.file.get_or_try_init(|| MetricStore::open(&self.config.data_dir)).await?)
    }
}
