//! Joins hosts that still have the manifest or container of a former member, after a removal or a quorum recovery.
//! A replacement next to another cluster's member joins in the same way, with the unit of the old member.

use super::JoinPlan;
use crate::error::CallError;
use crate::plan::config::MemberConfig;
use crate::plan::config::settings;
use crate::plan::effect::{Action, Condition, Effect, LaneLocation, MemberCall, MemberRef};
use crate::plan::retire::{Retirement, create_data_dir, set_aside_on_rollback};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Step, StepRole};
use crate::planner::Planner;
use crate::shared::membership::first_wal::FirstWal;
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use quorate_domain::clusters::{ClusterMemberRecord, client_url};
use quorate_domain::hosts::HostSummary;
use std::path::Path;

/// How long a new member may take to contact its peers and create its WAL.
const FIRST_START_TIMEOUT_SECONDS: u32 = 120;

pub(super) struct ReturningMember {
    pub record: ClusterMemberRecord,
    before: MemberConfig,
    after: MemberConfig,
    first_wal: Option<FirstWal>,
}

impl ReturningMember {
    /// For a systemd unit, creates a missing data directory before `start` and waits for the WAL afterwards.
    fn with_data_dir_and_wal_wait(&self, start: ReversibleActions, token: &str) -> ReversibleActions {
        if self.record.layout.is_containerized() {
            return start;
        }
        let (config, data_dir) = (&self.after, self.record.data_dir.as_str());
        // Without this wait, a failed start would be reported only when the catch-up step times out.
        let (wal_dir, start) = match &self.first_wal {
            Some(wal) => (wal.first_directory.clone(), wal.before_start(token).then(start)),
            None => (format!("{data_dir}/member/wal"), start),
        };
        let wait =
            Effect::Wait { condition: Condition::exists(&wal_dir), deadline_seconds: FIRST_START_TIMEOUT_SECONDS };
        ReversibleActions {
            actions: [create_data_dir(config, data_dir), start.actions, vec![Action::from(wait)]].concat(),
            undo: start.undo,
        }
    }
}

impl JoinPlan {
    /// Plans the replacement of `old` with its own unit, URLs and files, so that nothing is installed on its host.
    pub(super) fn reuse_unit(&self, context: &PlanningContext, old: &ClusterMember) -> Result<ReturningMember, String> {
        old.host_access.clone()?;
        let record = old.retirable_record().ok_or("its unit or data directory is unknown")?;
        let before = old.config.as_ref()?.clone();
        let (path, data_dir) = (&before.main_file().path, settings::data_dir(&before));
        if Path::new(&data_dir) != Path::new(&record.data_dir) {
            return Err(format!("its data-dir is {data_dir}, but the inventory has {}", record.data_dir));
        }
        if !before.discovery().is_empty() {
            return Err(format!("{path} uses a discovery service, which cannot be combined with initial-cluster"));
        }
        let MemberRef { name, peer_url, .. } = old.member_ref();
        let peers = membership::initial_cluster(context, &self.leaving_ids, &[(name.clone(), peer_url.clone())]);
        let mut changes = membership::existing_cluster_settings(&peers).to_vec();
        // etcd refuses a first start unless these two settings match the entry in initial-cluster.
        changes.push(("name", Some(name.clone())));
        changes.push(("initial-advertise-peer-urls", Some(peer_url.clone())));
        changes.push(("force-new-cluster", None));
        let after = before.with(&changes)?;
        let record = ClusterMemberRecord { name, peer_url, client_url: old.usable_client_url(), ..record.clone() };
        Ok(ReturningMember { record, before, first_wal: FirstWal::new(&after, &self.params.token)?, after })
    }

    /// Reads the pod or container on `host`, as the next member to join.
    pub(super) async fn inspect_returning_member(
        &self,
        planner: &Planner,
        context: &PlanningContext,
        host: &HostSummary,
    ) -> Result<ReturningMember, CallError> {
        let connection = planner.connect(&host.id, &host.name).await?;
        let server = if context.record.members.iter().any(|member| member.layout.is_static_pod()) {
            crate::inspection::discover::kubeadm_server(&connection).await.ok_or("no usable etcd manifest found")?
        } else {
            let mut servers = Box::pin(crate::inspection::discover::container_servers(&connection)).await?;
            servers
                .pop()
                .filter(|_| servers.is_empty())
                .ok_or("the host must have exactly one usable etcd container")?
        };
        let before = MemberConfig::read_layout(&connection, &server.layout).await?;
        let serving = crate::inspection::service::status(&connection, &server.layout).await?.ready;
        let is_replaced = context.members.iter().any(|member| {
            self.leaving_ids.contains(&member.listed.id) && member.host.as_ref().is_some_and(|old| old.id == host.id)
        });
        if !is_replaced && (serving || host.cluster.is_some()) {
            return Err("the host still runs etcd or belongs to a cluster".into());
        }
        let record = ClusterMemberRecord {
            name: settings::name(&before).to_owned(),
            host: Some(host.id.clone()),
            client_url: client_url(&server.client_urls, &server.peer_urls, None).unwrap_or_default(),
            peer_url: server.peer_urls.first().cloned().unwrap_or_default(),
            data_dir: server.data_dir,
            layout: server.layout,
        };
        let joined = self.returning.iter().map(|member| &member.record).chain([&record]);
        let peers: Vec<(String, String)> =
            joined.map(|member| (member.name.clone(), member.peer_url.clone())).collect();
        let mut changes =
            membership::existing_cluster_settings(&membership::initial_cluster(context, &self.leaving_ids, &peers))
                .to_vec();
        changes.push(("initial-cluster-token", Some(context.record.token.clone())));
        changes.push(("force-new-cluster", None));
        let after = before.with(&changes)?;
        Ok(ReturningMember { record, before, after, first_wal: None })
    }

    pub(super) fn rejoin_steps(&self, context: &PlanningContext, leave_as_learner: bool) -> Vec<Step> {
        let (mut steps, token) = (Vec::new(), self.params.token.as_str());
        for (i, (member, host)) in self.returning.iter().zip(&self.hosts).enumerate() {
            let ClusterMemberRecord { name, client_url, peer_url, data_dir, .. } = member.record.clone();
            let member_ref = MemberRef { name: name.clone(), id: None, peer_url, client_url };
            let (service, wal_dir) = (member.before.service(), settings::wal_dir(&member.before));
            let host_step = |verb: &str, title: String, work: ReversibleActions| {
                let lane = Lane {
                    diagnose: vec![service.log_tail_command()],
                    ..Lane::new(LaneLocation::for_host(host), work)
                };
                Step::new(format!("{verb}_{name}"), title, vec![lane])
            };
            let retirement = Retirement {
                service: member.before.service(),
                data_dir: &data_dir,
                wal_dir: wal_dir.as_deref(),
                token,
            };
            let configure = retirement.actions().then(member.after.write(&member.before, token));
            steps.push(host_step(
                "configure",
                format!("Move the old data of {name} aside and configure it to join"),
                configure,
            ));
            let remove = || Some(MemberCall::Remove(member_ref.clone()));
            let (before, after) = (self.target(context, i), self.target(context, i + 1));
            let (title, call) = (format!("Add {name} as a learner"), MemberCall::AddLearner(member_ref.clone()));
            let mut add = membership::member_call_step(&format!("add_{name}"), &title, &before, call, remove());
            let lane = add.lanes.remove(0);
            add.lanes.push(self.with_inventory_update(context, i, lane));
            steps.push(add);
            let start = set_aside_on_rollback(&data_dir, &format!("{token}-new"))
                .then(service.release_fence())
                .then(ReversibleActions { actions: service.unblock(), undo: Vec::new() })
                .then(service.enable_and_start(false));
            let start = member.with_data_dir_and_wal_wait(start, token);
            steps.push(host_step("start", format!("Start etcd on {}", host.name), start).with_role(StepRole::Start));
            steps.push(membership::catch_up_step(&after, &member_ref));
            steps.extend(
                member.first_wal.iter().flat_map(|wal| wal.steps(LaneLocation::for_host(host), &after, &member_ref)),
            );
            if !leave_as_learner {
                let (title, call) =
                    (format!("Promote {name} to a voting member"), MemberCall::Promote(member_ref.clone()));
                let promote = membership::member_call_step(&format!("promote_{name}"), &title, &after, call, remove());
                steps.push(crate::shared::membership::disk::shrink_after(promote, context, &after, &member_ref.name));
                let wait = ReversibleActions { actions: service.start_control_plane(), undo: Vec::new() };
                if !wait.actions.is_empty() {
                    steps.push(host_step("control_plane", format!("Wait for the API server on {}", host.name), wait));
                }
            }
        }
        steps
    }
}
