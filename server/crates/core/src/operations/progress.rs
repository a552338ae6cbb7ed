//! Publishes the progress of operations to open tabs, and refreshes what a finished operation has changed.

use crate::error::{CoreError, chain};
use crate::operations::Operations;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::{
    LogEntry, OperationKind, OperationState, OperationSummary, OutputLine, Progress, StepState,
};
use quorate_domain::{ClusterId, OperationId};
use quorate_operations::EngineEvents;
use tokio::sync::mpsc;

/// Publishes engine events to open tabs, in order.
pub(crate) struct ProgressPublisher {
    service: Operations,
    sender: mpsc::UnboundedSender<(OperationId, Option<LogEntry>, Vec<StepState>)>,
}

impl ProgressPublisher {
    /// Must be called inside a Tokio runtime. The task ends when the engine is dropped.
    pub(crate) fn new(service: Operations) -> Self {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let publisher = service.clone();
        tokio::spawn(async move {
            while let Some((id, entry, steps)) = receiver.recv().await {
                publisher.publish_progress(&id, entry, steps).await;
            }
        });
        Self { service, sender }
    }
}

impl EngineEvents for ProgressPublisher {
    fn progress_changed(&self, operation: &OperationId, entry: Option<&LogEntry>, progress: &Progress) {
        // The receiver stops only when the process exits.
        let _ = self.sender.send((operation.clone(), entry.cloned(), progress.steps.clone()));
    }

    fn output(&self, operation: &OperationId, lines: &[OutputLine]) {
        self.service.publish(LiveMessage::Output { operation: operation.clone(), lines: lines.to_vec() });
    }
}

#[quorate_macros::boxed_futures]
impl Operations {
    /// Publishes all unfinished operations at startup, including paused ones.
    pub(crate) async fn publish_unfinished_operations(&self) -> Result<(), CoreError> {
        for row in self.store.unfinished_operations().await? {
            let summary = self.operation_summary(&row.id).await?;
            self.update_cluster_view(&summary).await;
            let log = self.store.log(&row.id).await?;
            let steps = Progress::replay(row.step_count as usize, &log).map(|p| p.steps).unwrap_or_default();
            self.publish(LiveMessage::Operation { summary, steps, entry: None });
        }
        Ok(())
    }

    /// Publishes an operation's progress. The record is read from the database, so a tab never shows uncommitted state.
    async fn publish_progress(&self, id: &OperationId, entry: Option<LogEntry>, steps: Vec<StepState>) {
        match self.operation_summary(id).await {
            Ok(summary) => {
                self.update_cluster_view(&summary).await;
                // The key index would keep the keys from before the restore, or from before its rollback.
                if let Some(cluster) = &summary.cluster
                    && summary.state != OperationState::Running
                    && OperationKind::parse(&summary.kind).is_some_and(|kind| kind.properties().blocks_snapshots)
                {
                    self.keys.evict_cluster(cluster);
                }
                if !summary.state.is_unfinished() {
                    summary.cluster.iter().for_each(|cluster| self.clusters.request_comparison(cluster));
                    if let Err(error) = self.backups.remove_scratch_files(id).await {
                        tracing::warn!(operation = %id, %error, "cannot remove the temporary snapshot files of an operation");
                    }
                    self.poll_cluster_units(summary.cluster.as_ref()).await;
                    self.hosts.refresh_facts_after_operation(&summary).await;
                }
                if !summary.state.is_active() || entry.as_ref().is_none_or(|entry| entry.seq == 1) {
                    self.publish_operation_hosts(id).await;
                }
                self.publish(LiveMessage::Operation { summary, steps, entry });
            }
            Err(error) => tracing::warn!(operation = %id, error = chain(&error), "cannot publish an operation update"),
        }
    }

    /// Publishes an update for each host of the operation, because host pages show the operation and its result.
    async fn publish_operation_hosts(&self, id: &OperationId) {
        match self.store.hosts_of_operation(id).await {
            Ok(hosts) => hosts.into_iter().for_each(|host| self.publish(LiveMessage::HostChanged { host })),
            Err(error) => {
                tracing::warn!(operation = %id, error = chain(&error), "cannot publish updates for the hosts of an operation")
            }
        }
    }

    /// Polls the cluster's systemd units when an operation ends, instead of waiting for the next periodic poll.
    async fn poll_cluster_units(&self, cluster: Option<&ClusterId>) {
        let Some(id) = cluster else { return };
        match self.store.cluster(id).await {
            Ok(Some(record)) => self.clusters.spawn_unit_poll(&record),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(cluster = %id, error = chain(&error), "cannot refresh the state of systemd units")
            }
        }
    }

    /// Updates the unfinished operation in the cluster's live view.
    async fn update_cluster_view(&self, summary: &OperationSummary) {
        let Ok(live) = self.live() else { return };
        for cluster in summary.clusters() {
            let mut unfinished = summary.state.is_unfinished().then(|| summary.id.clone());
            // A repair and the operation that it suspended can end in either order.
            if unfinished.is_none()
                && let Ok(others) = self.store.unfinished_operation_summaries().await
            {
                unfinished = others.into_iter().rfind(|other| other.locks(cluster)).map(|other| other.id);
            }
            live.set_operation(cluster, unfinished);
        }
    }
}
