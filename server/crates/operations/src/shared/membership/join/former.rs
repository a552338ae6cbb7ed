//! A member that was removed outside the console leaves its service and its data behind. Its host can join again once
//! both are retired, as a removal by the console would have done.

use super::JoinPlan;
use crate::plan::config::MemberConfig;
use crate::plan::config::settings::wal_dir;
use crate::plan::effect::{LaneLocation, MemberTarget};
use crate::plan::retire::Retirement;
use crate::plan::service;
use crate::plan::{Lane, Step, Warning};
use crate::planner::Planner;
use crate::shared::membership::PlanningContext;

#[quorate_macros::boxed_futures]
impl JoinPlan {
    /// Plans the retirement of former members on the new hosts, and adjusts the hosts' facts to its result.
    pub(super) async fn inspect_former_members(&mut self, planner: &Planner, context: &PlanningContext) {
        for (host, inspected) in self.hosts.iter().zip(&mut self.inspection.hosts) {
            let former = context.record.members.iter().find(|member| {
                member.host.as_ref() == Some(&host.id)
                    && context.removed_externally.contains(&member.name)
                    && member.check_can_retire().is_ok()
            });
            let Some((former, connection)) = former.zip(inspected.connection.clone()) else { continue };

            // Another tool can have started a new cluster there.
            let is_in_use = planner.serves_etcd(&context.record, &MemberTarget::from(former)).await.unwrap_or(true);
            let Ok(config) = MemberConfig::try_read_layout(&connection, &former.layout).await else { continue };
            if is_in_use || host.clusters.len() > 1 {
                continue;
            }

            // A rollback moves the new member's data aside under the plain token.
            let token = &format!("{}-old", self.params.token);
            let (service, wal_dir) = (service::of(&former.layout), wal_dir(&config));
            let work = Retirement { service, data_dir: &former.data_dir, wal_dir: wal_dir.as_deref(), token }.actions();
            self.former.push((former.name.clone(), Lane::new(LaneLocation::for_host(host), work)));

            let has_same_directory = former.data_dir.trim_end_matches('/') == inspected.blueprint.footprint.data_dir;
            inspected.assume_retired([self.params.client_port, self.params.peer_port], has_same_directory);
        }
    }

    pub(super) fn former_member_warnings(&self) -> Vec<Warning> {
        let warning = |(name, _): &(String, Lane)| {
            format!(
                "The old data of {name} is moved aside, and stays there after a rollback. Clean up can delete it later."
            )
        };
        self.former.iter().map(warning).map(Warning::Cost).collect()
    }

    pub(super) fn retire_former_members_step(&self) -> Option<Step> {
        let lanes: Vec<Lane> = self.former.iter().map(|(_, lane)| lane.clone()).collect();
        (!lanes.is_empty())
            .then(|| Step::new("retire_former", "Stop the removed members, and move their data aside", lanes))
    }
}
