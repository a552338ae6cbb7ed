//! The checks that are too costly for every poll: free disk space, certificates and drift. They change nothing.

use super::Monitoring;
use crate::error::{CoreError, chain};
use futures::future::join_all;
use futures::{StreamExt, stream};
use quorate_domain::clusters::zones::critical_zones;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ClusterView};
use quorate_domain::monitoring::findings::{Disk, Inspection};
use quorate_domain::{ClusterId, Timestamp};
use quorate_remote::Command;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The interval of certificate and drift checks. It is long because reading the configuration needs sudo, which hosts
/// log.
const FULL_CHECK_INTERVAL: Duration = Duration::from_secs(15 * 60);
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CONCURRENT_INSPECTIONS: usize = 8;
/// The maximum number of clusters inspected per run, which limits its duration when many hosts time out. The clusters
/// that waited longest come first.
const MAX_CLUSTERS_PER_RUN: usize = 256;

/// The latest result for each cluster.
#[derive(Default)]
pub(super) struct Inspections {
    clusters: HashMap<ClusterId, InspectionEntry>,
    /// The end time of the latest operation that has already triggered an inspection.
    last_handled_operation_end: Timestamp,
}

struct InspectionEntry {
    result: Arc<Inspection>,
    at: Instant,
    /// The time of the last full inspection, or `None` if a full inspection is due now.
    last_full_inspection_at: Option<Instant>,
}

impl Inspections {
    pub fn result(&self, cluster: &ClusterId) -> Option<Arc<Inspection>> {
        self.clusters.get(cluster).map(|inspected| inspected.result.clone())
    }

    /// Schedules a full inspection when a user views a cluster, unless one ran in the last minute. The user may just
    /// have changed its hosts.
    pub fn mark_viewed(&mut self, cluster: &ClusterId) {
        if let Some(inspected) = self.clusters.get_mut(cluster) {
            inspected.last_full_inspection_at =
                inspected.last_full_inspection_at.filter(|at| at.elapsed() < DISK_CHECK_INTERVAL);
        }
    }

    /// Returns the clusters to inspect now, each with whether a full inspection is due. Drops the entries of removed
    /// clusters.
    fn due_clusters(
        &mut self,
        views: Vec<Arc<ClusterView>>,
        operation_ends: Vec<(ClusterId, Timestamp)>,
    ) -> Vec<(Arc<ClusterView>, bool)> {
        for (cluster, at) in operation_ends {
            self.last_handled_operation_end = self.last_handled_operation_end.max(at);
            if let Some(inspected) = self.clusters.get_mut(&cluster) {
                inspected.last_full_inspection_at = None;
            }
        }
        self.clusters = views.iter().filter_map(|view| self.clusters.remove_entry(&view.id)).collect();
        let mut due = Vec::new();
        for view in views {
            let last = self.clusters.get(&view.id);
            let is_full_inspection =
                last.and_then(|last| last.last_full_inspection_at).is_none_or(|at| at.elapsed() >= FULL_CHECK_INTERVAL);
            if is_full_inspection || last.is_some_and(|last| last.at.elapsed() >= DISK_CHECK_INTERVAL) {
                due.push((last.map(|last| last.at), view, is_full_inspection));
            }
        }
        due.sort_by_key(|(at, ..)| *at);
        due.into_iter()
            .take(MAX_CLUSTERS_PER_RUN)
            .map(|(_, view, is_full_inspection)| (view, is_full_inspection))
            .collect()
    }
}

impl Monitoring {
    pub(super) async fn inspect_due_clusters(&self) -> Result<(), CoreError> {
        let last_handled_end = self.inspections().last_handled_operation_end;
        let operation_ends = self.store.operation_end_times_after(last_handled_end).await?;
        let due = self.inspections().due_clusters(self.live()?.views(), operation_ends);
        let inspections: Vec<_> =
            due.into_iter().map(|(view, is_full_inspection)| self.inspect(view, is_full_inspection)).collect();
        let results: Vec<_> = stream::iter(inspections).buffer_unordered(MAX_CONCURRENT_INSPECTIONS).collect().await;
        results.into_iter().collect()
    }

    /// Inspects a cluster. A failed check keeps its previous result, because an unreachable member is reported by a
    /// separate finding.
    pub(super) async fn inspect(&self, view: Arc<ClusterView>, is_full_inspection: bool) -> Result<(), CoreError> {
        let Some(record) = self.store.cluster(&view.id).await? else { return Ok(()) };
        let previous = self.inspections().result(&record.id);
        let mut result = previous.as_deref().cloned().unwrap_or_default();
        result.update_restorability(&record);
        result.critical_zones = critical_zones(&view.members, &self.clusters.zones(&view).await?);
        let disks = join_all(record.members.iter().map(|member| timeout(CHECK_TIMEOUT, self.disk(member)))).await;
        let previous_disk =
            |member: &ClusterMemberRecord| result.disks.iter().find(|disk| disk.member == member.name).cloned();
        let disks =
            record.members.iter().zip(disks).filter_map(|(member, disk)| disk.ok().flatten().or(previous_disk(member)));
        result.disks = disks.collect();
        result.former_endpoints = self.former_endpoints(&record, &view, &result.former_endpoints).await?;
        result.lacks_ca_key = self.pki.load_cluster_pki(&record.id).await?.current.is_none();
        if is_full_inspection {
            match self.pki.certificates_of(&record).await {
                Ok(certificates) => result.set_certificates(&certificates),
                Err(error) => tracing::warn!(cluster = record.name, error = chain(&error), "cannot read certificates"),
            }
            // Skip the drift check during an operation, which changes the configuration one member at a time.
            if view.tolerance.has_quorum() && view.operation.is_none() {
                self.diagnose_cluster(view.clone()).await?;
                self.read_drift(&record, &mut result).await?;
            }
        }
        let mut inspections = self.inspections();
        let at = Instant::now();
        let last_full_inspection_at = if is_full_inspection {
            Some(at)
        } else {
            inspections.clusters.get(&record.id).and_then(|last| last.last_full_inspection_at)
        };
        inspections
            .clusters
            .insert(record.id, InspectionEntry { result: Arc::new(result), at, last_full_inspection_at });
        Ok(())
    }

    async fn disk(&self, member: &ClusterMemberRecord) -> Option<Disk> {
        let host = member.host.as_ref().filter(|_| !member.data_dir.is_empty())?;
        let host = self.hosts.connected(host).await.ok()?;
        // If the data directory is not accessible, measure a parent instead. Using sudo every minute would flood the
        // host's authentication log.
        for directory in Path::new(&member.data_dir).ancestors() {
            let df = Command::new(["df", "--output=size,avail", "--block-size=1", "--", directory.to_str()?]);
            let output = host.run(df.deadline(CHECK_TIMEOUT)).await.ok()?;
            let numbers: Vec<u64> = output.text().split_whitespace().filter_map(|word| word.parse().ok()).collect();
            if let [size, free] = numbers[..] {
                return Some(Disk { member: member.name.clone(), size, free });
            }
        }
        None
    }

    async fn read_drift(&self, record: &ClusterRecord, result: &mut Inspection) -> Result<(), CoreError> {
        if record.members.iter().all(|member| member.host.is_none()) {
            result.drift.clear();
            return Ok(());
        }
        for host in record.members.iter().filter_map(|member| member.host.as_ref()) {
            if let Ok(Ok(host)) = timeout(CHECK_TIMEOUT, self.hosts.connected(host)).await
                && host.sudo_rejected_password()
            {
                return Ok(());
            }
        }
        let reading = Box::pin(self.operations.engine()?.configurations(&record.id));
        if let Ok(Ok(members)) = timeout(CHECK_TIMEOUT * 3, reading).await {
            result.repairable = members.iter().flat_map(|member| &member.drift).any(|drift| drift.repairable);
            let drifted = members.into_iter().filter(|member| !member.drift.is_empty());
            result.drift = drifted
                .map(|member| (member.name, member.drift.into_iter().map(|drift| drift.subject).collect()))
                .collect();
        }
        Ok(())
    }
}
