//! Polls the state of the members' systemd units.

use crate::clusters::Clusters;
use crate::jobs::Jobs;
use crate::live::{CHECK_INTERVAL, intervals_between_checks};
use futures::future::join_all;
use futures::{StreamExt, stream};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, Layout, MemberView, UnitState};
use quorate_domain::{ClusterId, HostId};
use quorate_operations::inspection::service;
use std::time::Duration;

const UNIT_STATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits the number of concurrent SSH commands and database queries in one run.
const MAX_CONCURRENT_CLUSTERS: usize = 64;

#[quorate_macros::boxed_futures]
impl Clusters {
    pub(crate) fn start_unit_state_job(&self, jobs: &Jobs) {
        jobs.every("unit_state", CHECK_INTERVAL, self, |service| async move {
            let service = &service;
            let check = |cluster: ClusterRecord| async move { service.poll_units(&cluster.id, units(&cluster)).await };
            let due = service.clusters_due_for_unit_poll(service.store.clusters().await?);
            stream::iter(due).for_each_concurrent(MAX_CONCURRENT_CLUSTERS, check).await;
            Ok(())
        });
    }

    /// Returns the clusters with an unreachable member. The others take turns if the fleet is large.
    fn clusters_due_for_unit_poll(&self, clusters: Vec<ClusterRecord>) -> Vec<ClusterRecord> {
        let turns = u64::from(intervals_between_checks(clusters.len()));
        let run = self.clock.now().0.unsigned_abs() / 1000 / CHECK_INTERVAL.as_secs();
        let is_due = |(turn, cluster): &(u64, ClusterRecord)| {
            turn.is_multiple_of(turns)
                || self.latest_view(&cluster.id).is_ok_and(|view| view.members.iter().any(MemberView::poll_failed))
        };
        (run..).zip(clusters).filter(is_due).map(|(_, cluster)| cluster).collect()
    }

    pub(crate) async fn poll_units(&self, cluster: &ClusterId, units: Vec<(HostId, Layout)>) {
        let states = join_all(units.into_iter().map(|(host, layout)| async move {
            let unit = tokio::time::timeout(UNIT_STATE_TIMEOUT, self.unit_state(&host, &layout)).await.ok()??;
            Some((host, unit))
        }))
        .await;
        if let Ok(live) = self.live() {
            live.set_unit_states(cluster, states.into_iter().flatten());
        }
    }

    /// Returns the state of a unit, or `None` if the host is unreachable. The member's status already reports that.
    async fn unit_state(&self, host: &HostId, layout: &Layout) -> Option<UnitState> {
        let connection = self.hosts.connected(host).await.ok()?;
        service::poll(&connection, layout, self.clock.now()).await.ok()
    }
}

/// Returns the host and systemd unit of each member that has both.
pub(crate) fn units(cluster: &ClusterRecord) -> Vec<(HostId, Layout)> {
    let unit = |m: &ClusterMemberRecord| Some((m.host.clone()?, m.layout.clone()));
    cluster.members.iter().filter_map(unit).filter(|(_, layout)| layout.check_controllable().is_ok()).collect()
}
