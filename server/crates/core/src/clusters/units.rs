//! Polls the state of the members' systemd units.

use crate::{clusters::Clusters, jobs::Jobs};
use futures::{StreamExt, future::join_all, stream};
use quorate_domain::{
    ClusterId, HostId,
    clusters::{ClusterMemberRecord, ClusterRecord, UnitState},
};
use quorate_remote::Command;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(15);
const UNIT_DEADLINE: Duration = Duration::from_secs(5);
/// Limits the number of concurrent SSH commands and database queries in one run.
const MAX_CONCURRENT_CLUSTERS: usize = 64;

impl Clusters {
    pub(crate) fn start_unit_state_job(&self, jobs: &Jobs) {
        jobs.every("unit_state", POLL_INTERVAL, self, |service| async move {
            let service = &service;
            let check = |cluster: ClusterRecord| async move { service.poll_units(&cluster.id, units(&cluster)).await };
            stream::iter(service.store.clusters().await?).for_each_concurrent(MAX_CONCURRENT_CLUSTERS, check).await;
            Ok(())
        });
    }

    pub(crate) async fn poll_units(&self, cluster: &ClusterId, units: Vec<(HostId, String)>) {
        let states = join_all(units.into_iter().map(|(host, unit)| async move {
            let unit = tokio::time::timeout(UNIT_DEADLINE, self.unit_state(&host, &unit)).await.ok()??;
            Some((host, unit))
        }))
        .await;
        if let Ok(live) = self.live() {
            live.set_units(cluster, states.into_iter().flatten());
        }
    }

    /// Returns the state of a unit, or `None` if the host is unreachable. The member's status already reports that.
    async fn unit_state(&self, host: &HostId, unit: &str) -> Option<UnitState> {
        let connection = self.hosts.connected(host).await.ok()?;
        let show = Command::new(["systemctl", "show", unit, "--property=ActiveState,UnitFileState"]);
        let output = connection.run(show.deadline(UNIT_DEADLINE)).await.ok()?;
        Some(parse(&output.text(), self.clock.now()))
    }
}

/// Returns the host and systemd unit of each member that has both.
pub(crate) fn units(cluster: &ClusterRecord) -> Vec<(HostId, String)> {
    let unit = |m: &ClusterMemberRecord| Some((m.host.clone()?, m.layout.unit.clone()));
    cluster.members.iter().filter_map(unit).filter(|(_, unit)| !unit.is_empty()).collect()
}

fn parse(text: &str, taken_at: quorate_domain::Timestamp) -> UnitState {
    let value = |key: &str| text.lines().find_map(|l| l.strip_prefix(key)).unwrap_or_default();
    UnitState {
        active: value("ActiveState=").to_owned(),
        enabled: value("UnitFileState=").starts_with("enabled"),
        taken_at,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_systemctl_show_output() {
        let at = quorate_domain::Timestamp(1);
        let unit = parse("ActiveState=active\nUnitFileState=enabled\n", at);
        assert_eq!(unit, UnitState { active: "active".into(), enabled: true, taken_at: at });
        assert!(!parse("ActiveState=failed\nUnitFileState=disabled\n", at).enabled);
    }
}
