//! Builds the steps of an in-place restore, without I/O.
//!
//! No member starts before all are restored, and none serves remote clients before the point of no return. Until then,
//! a rollback restores the old data.

use super::etcdutl;
use super::inspect::{HostInspection, MemberHost};
use crate::plan::config::MemberConfig;
use crate::plan::config::settings;
use crate::plan::effect::{
    Action, ClusterTarget, ClusterUpdate, Condition, Effect, LaneLocation, MemberCall, MemberRef, MemberTarget,
    RestoredData, SnapshotRef, SnapshotWork,
};
use crate::plan::service::{self, Service};
use crate::plan::steps::files::{self, Ownership};
use crate::plan::steps::restore::{self, RestoreSpec};
use crate::plan::steps::{ReversibleActions, restored_revision_path};
use crate::plan::{Lane, Step, StepRole};
use crate::shared::membership;
use crate::shared::restoring::InheritedAlarms;
use quorate_domain::backups::snapshots::{ContentSummary, Snapshot};
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::names::split_url;
use quorate_domain::operations::plan::Confirmation;
use quorate_domain::plural::pluralize;

/// How long restored members may take to elect a leader. They must load their database first.
const LEADER_WAIT_SECONDS: u32 = 180;

pub(crate) struct MemberRestore<'a> {
    pub member_host: &'a MemberHost,
    pub inspection: &'a HostInspection,
    /// The configuration once the cluster is open to clients.
    pub open_config: MemberConfig,
    /// The loopback-only configuration that the member uses until the cluster is opened to clients.
    pub loopback_only_config: MemberConfig,
    pub spec: RestoreSpec<'a>,
}

pub(crate) struct RestorePlanBuilder<'a> {
    /// The cluster at its normal client URLs.
    pub target: ClusterTarget,
    pub members: Vec<MemberRestore<'a>>,
    /// The source, if it is a snapshot.
    pub snapshot: Option<&'a Snapshot>,
    pub inherited: InheritedAlarms,
    /// How long a member may take to stop before it is killed.
    pub stop_timeout_seconds: u32,
    pub token: &'a str,
    pub revision: Option<JsonU64>,
    pub responding_voters: &'a [String],
    /// The members that are down in a cluster with quorum. `None` if there is no quorum for a rollback to wait for.
    pub down: Option<Vec<String>>,
}

impl RestorePlanBuilder<'_> {
    /// Returns all steps and the index of the point of no return.
    pub fn build(&self, snapshot: &SnapshotRef, has_checksum: bool) -> (Vec<Step>, u32) {
        let mut steps: Vec<Step> = self.safety_snapshot_step().into_iter().collect();
        steps.push(self.fetch_step(snapshot));
        steps.extend(etcdutl::stage_step(&self.members));
        steps.push(self.prepare_step(snapshot, has_checksum));
        steps.extend(self.stop_steps());
        steps.extend(self.swap_data_steps());
        let first_open_step = steps.len();
        steps.extend(self.open_to_clients_steps());
        steps.push(self.finish_step(Some(snapshot), false));
        steps.push(membership::verify_step(&self.target, &[], &[], self.token));
        (steps, u32::try_from(first_open_step).unwrap_or(u32::MAX))
    }

    pub fn prepare_step(&self, snapshot: &SnapshotRef, has_checksum: bool) -> Step {
        self.step_per_member("prepare", "Upload the snapshot and restore it next to the existing data", |restore| {
            Lane {
                unless: Some(restore.spec.is_prepared()),
                ..restore.lane(restore.spec.prepare(snapshot, has_checksum))
            }
        })
        .with_role(StepRole::Prepare)
    }

    pub fn stop_steps(&self) -> Vec<Step> {
        let block = self
            .step_per_member("hold", "Block etcd from starting on every host, even after a reboot", |restore| {
                let service = restore.service();
                restore.lane(
                    service
                        .stop_control_plane(self.token)
                        .then(service.reversible_block(restore.inspection.prior_state())),
                )
            })
            .with_role(StepRole::Hold);
        let stop = self.step_per_member("stop", "Stop all members and verify that they have stopped", |restore| {
            restore.lane(ReversibleActions { actions: restore.stop(self.stop_timeout_seconds), undo: Vec::new() })
        });
        let stop_followers_step = (self.responding_voters.len() > 1).then(|| {
            self.step_per_member("stop_followers", "Stop the followers before the leader", |restore| {
                restore.lane(restore::stop_follower(&self.target, &restore.member_host.member))
            })
        });
        [block].into_iter().chain(stop_followers_step).chain([stop]).collect()
    }

    pub fn swap_data_steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        steps.push(self.step_per_member("set_aside", "Move the existing data aside", |restore| {
            restore.lane(restore.spec.verify_prepared().then(restore.spec.set_aside()))
        }));
        steps.push(self.step_per_member("place", "Move the restored data into place", |restore| {
            restore.lane(restore.spec.move_into_place())
        }));
        steps.push(
            self.step_per_member(
                "close",
                "Set the new cluster token and restrict client listeners to localhost",
                |restore| {
                    restore.lane(
                        restore
                            .loopback_only_config
                            .write(&restore.inspection.config, self.token)
                            .then(self.record_initial_revision()),
                    )
                },
            )
            .with_role(StepRole::Close),
        );
        steps.push(
            self.step_per_member("start", "Unblock etcd and start all members", |restore| {
                let undo = [restore.service().block(), restore.stop(self.stop_timeout_seconds)].concat();
                restore.lane(ReversibleActions { actions: restore.service().unblock_and_start(), undo })
            })
            .with_role(StepRole::Start),
        );
        steps.push(self.agreement_step());
        steps.extend(self.verify_content_step());
        steps.push(self.inherited.step(&self.partly_open_target(0), self.token));
        steps
    }

    pub fn step_per_member(&self, key: &str, title: &str, lane: impl Fn(&MemberRestore<'_>) -> Lane) -> Step {
        Step::new(key, title, self.members.iter().map(lane).collect())
    }

    /// Saves the data of the responding voters as a last resort. Its rollback runs last and verifies that the old
    /// cluster is back.
    fn safety_snapshot_step(&self) -> Option<Step> {
        let save = |member: &String| {
            let unless_same_as = self.responding_voters.first().filter(|first| *first != member).cloned();
            Action::from(Effect::Snapshot(SnapshotWork::Save {
                cluster: self.target.clone(),
                member: member.clone(),
                unless_same_as,
            }))
        };
        let wait_for_old_cluster = self.down.iter().map(|down| membership::wait_for_agreement(&self.target, down));
        let actions = ReversibleActions {
            actions: self.responding_voters.iter().map(save).collect(),
            undo: wait_for_old_cluster.collect(),
        };
        let title = "Take a snapshot of the current data";
        let mut step = Step::new("save", title, vec![Lane::new(self.target.location(), actions)]);
        // A member that fails now must not block the restore of a broken cluster.
        step.skippable = true;
        (!self.responding_voters.is_empty()).then_some(step)
    }

    pub fn fetch_step(&self, snapshot: &SnapshotRef) -> Step {
        let snapshot_work = |snapshot_work: fn(SnapshotRef) -> SnapshotWork| {
            vec![Effect::Snapshot(snapshot_work(snapshot.clone())).into()]
        };
        let mut actions = ReversibleActions {
            actions: snapshot_work(SnapshotWork::Fetch),
            undo: snapshot_work(SnapshotWork::Release),
        };
        // The hash depends on the compact revision, which only a bump makes known in advance.
        if let Some(revision) = self.revision.filter(|_| self.members.iter().any(|restore| restore.spec.bump.is_some()))
        {
            actions.actions.push(Effect::Snapshot(SnapshotWork::Hash { snapshot: snapshot.clone(), revision }).into());
        }
        Step::new("fetch", "Fetch the snapshot from backup storage", vec![Lane::new(self.target.location(), actions)])
    }

    /// The target when only the first `open` members are open to clients.
    fn partly_open_target(&self, open: usize) -> ClusterTarget {
        let members = self.target.members.iter().enumerate();
        let members = members.map(|(i, m)| if i < open { m.clone() } else { self.closed_target(m) }).collect();
        ClusterTarget { members, ..self.target.clone() }
    }

    /// A container listens on its own loopback, which keeps out the other containers on its network too.
    fn closed_target(&self, member: &MemberTarget) -> MemberTarget {
        let mut target = MemberTarget { loopback: true, ..member.clone() };
        if let Some(restore) = self.members.iter().find(|restore| restore.member_host.member.name == member.name) {
            let config = &restore.loopback_only_config;
            target.client_url = settings::with_listen_port(&member.client_url, config.get("listen-client-urls"));
            target.container = config.has_own_network().then(|| restore.member_host.member.layout.clone().into());
        }
        target
    }

    /// Records the initial revision, so that a later revert can report its data loss.
    fn record_initial_revision(&self) -> ReversibleActions {
        let Some(revision) = self.revision else { return ReversibleActions::default() };
        let (root, path) = (Ownership::new("root", "root", 0o600), restored_revision_path(self.token));
        files::put(&path, &root, &format!("{revision}\n"), None, self.token)
    }

    fn agreement_step(&self) -> Step {
        let condition = Condition::MembersAgree { cluster: self.partly_open_target(0), down: Vec::new() };
        let wait = Effect::Wait { condition, deadline_seconds: LEADER_WAIT_SECONDS };
        let actions = ReversibleActions { actions: vec![wait.into()], undo: Vec::new() };
        Step::new(
            "agree",
            "Wait for the restored members to agree on a leader",
            vec![Lane::new(self.target.location(), actions)],
        )
    }

    fn verify_content_step(&self) -> Option<Step> {
        let snapshot = self.snapshot?;
        let content = snapshot.content.as_ref()?;
        let closed = self.partly_open_target(0);
        Some(
            self.step_per_member("content", "Verify that every member matches the snapshot", |restore| {
                let guard = content_guard(&closed, &restore.member_host.member.name, snapshot, content, self.revision);
                restore.lane(ReversibleActions { actions: vec![guard], undo: Vec::new() })
            })
            .with_role(StepRole::VerifyContent),
        )
    }

    /// Opens the members to clients in a rolling restart. The first step waits for the user's confirmation, and ends the
    /// outage. A restart of all members at once would add an election and etcd's wait for the hashes of its peers.
    pub fn open_to_clients_steps(&self) -> Vec<Step> {
        let open = |(i, restore): (usize, &MemberRestore<'_>)| {
            let name = &restore.member_host.member.name;
            let mut actions = restore.open_config.overwrite(&restore.loopback_only_config);
            let member_ref = restore.member_ref();
            if self.members.len() > 1 {
                actions.push(membership::member_call_action(
                    &self.partly_open_target(i),
                    MemberCall::StepDown(member_ref.clone()),
                ));
            }
            if self.members.len() > 2 {
                let guard = Effect::Guard {
                    condition: Condition::CanStop { cluster: self.partly_open_target(i), member: member_ref },
                    otherwise: "stopping this member now would cause quorum loss. Start etcd on the host of each \
                     member that is down, then retry. If a host is lost, recover the cluster without it"
                        .into(),
                };
                actions.push(guard.into());
            }
            actions.push(restore.service().restart_closed());
            actions.push(membership::wait_for_agreement(&self.partly_open_target(i + 1), &[]));
            actions.extend(restore.service().release_control_plane());
            let lane = restore.lane(ReversibleActions { actions, undo: Vec::new() });
            let step = Step::new(format!("open_{name}"), format!("Open {name} to clients"), vec![lane])
                .with_role(StepRole::Open);
            if i == 0 { step.with_confirmation(self.confirmation()) } else { step }
        };
        let mut control_plane_step =
            self.step_per_member("control_plane", "Wait for the Kubernetes API servers", |restore| {
                restore.lane(ReversibleActions { actions: restore.service().wait_for_api_server(), undo: Vec::new() })
            });
        control_plane_step.lanes.retain(|lane| !lane.actions.is_empty());
        self.members
            .iter()
            .enumerate()
            .map(open)
            .chain((!control_plane_step.lanes.is_empty()).then_some(control_plane_step))
            .collect()
    }

    fn confirmation(&self) -> Confirmation {
        let verification = match self.snapshot.and_then(|snapshot| snapshot.content.as_ref()) {
            Some(content) => format!("contain exactly the {} of the snapshot", pluralize(content.keys.0, "live key")),
            None => "respond to requests, but their content was not verified, so check some keys first".to_owned(),
        };
        Confirmation {
            label: "Open to clients".into(),
            prompt: format!(
                "All restored members agree on a leader, accept writes and {verification}. Only this console can reach \
                 them so far, and a rollback restores the previous data. After you open the cluster, going \
                 back to the previous data loses all client writes."
            ),
        }
    }

    /// Records the new token and removes temporary files.
    pub fn finish_step(&self, snapshot: Option<&SnapshotRef>, is_recovery: bool) -> Step {
        let source = snapshot.map(|snapshot| snapshot.id.clone());
        let data = RestoredData { token: self.token.to_owned(), snapshot: source, reverted: None, is_recovery };
        let mut actions = vec![ClusterUpdate::restored(self.token, data)];
        let released = snapshot.map(|snapshot| SnapshotWork::Release(snapshot.clone()));
        actions.extend(released.map(|work| Effect::Snapshot(work).into()));
        let console = Lane::new(self.target.location(), ReversibleActions { actions, undo: Vec::new() });
        let clean_up = |restore: &MemberRestore<'_>| {
            let mut actions = restore.spec.clean_up();
            actions.extend(etcdutl::clean_up(restore));
            restore.lane(ReversibleActions { actions, undo: Vec::new() })
        };
        let lanes = self.members.iter().map(clean_up).chain([console]).collect();
        Step::new("note", "Record the new cluster token and remove temporary files", lanes)
    }
}

/// A guard that fails unless a member's keys at `revision` match the snapshot.
pub(crate) fn content_guard(
    cluster: &ClusterTarget,
    member: &str,
    snapshot: &Snapshot,
    content: &ContentSummary,
    revision: Option<JsonU64>,
) -> Action {
    let (cluster, member, content) = (cluster.clone(), member.to_owned(), content.clone());
    let condition = Condition::ContentIs { cluster, member, content, revision, snapshot: Some(snapshot.into()) };
    let otherwise =
        "the restored data does not match the snapshot or cannot be read; see the output for details. Retry to \
     check again, or roll back to the previous data"
            .to_owned();
    Effect::Guard { condition, otherwise }.into()
}

/// The client and peer port on the member's host; 0 if its URLs name ports elsewhere.
pub(crate) fn ports(member: &ClusterMemberRecord) -> [u16; 2] {
    if member.layout.route.is_some() {
        return [0, 0];
    }

    let port = |url: &str, default| split_url(url).map_or(default, |(_, port)| port);
    [port(&member.client_url, 2379), port(&member.peer_url, 2380)]
}

impl MemberRestore<'_> {
    pub fn service(&self) -> Service {
        service::of(&self.member_host.member.layout)
    }

    pub fn lane(&self, work: ReversibleActions) -> Lane {
        Lane {
            diagnose: vec![self.service().log_tail_command()],
            ..Lane::new(LaneLocation::for_host(&self.member_host.host), work)
        }
    }

    fn stop(&self, seconds: u32) -> Vec<Action> {
        self.service().stop_and_verify(&self.member_host.member.data_dir, ports(&self.member_host.member), seconds)
    }

    /// A reference without a member ID, because a restored member derives a new ID from the new cluster token.
    fn member_ref(&self) -> MemberRef {
        let MemberTarget { name, peer_url, client_url, .. } = MemberTarget::from(&self.member_host.member);
        MemberRef { name, id: None, peer_url, client_url }
    }
}
