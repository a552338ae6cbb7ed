//! The steps of a restore in place, in an order that leaves a way back until clients are let in. Invariant: pure; no member starts
//! before all are restored, and none serves clients beyond its host before a person said so.

use super::inspect::{HostInspection, MemberHost};
use crate::{
    config::MemberConfig,
    effect::{
        Action, ClusterTarget, ClusterUpdate, Condition, Effect, LaneLocation, MemberCall, MemberRef, MemberTarget,
        Run, SnapshotRef, SnapshotWork,
    },
    membership,
    plan::{Lane, Step},
    restoring::InheritedAlarms,
    steps::{
        ReversibleActions, files, files::Ownership, hold, restore, restore::RestoreSpec, restored_revision_path,
        service,
    },
};
use quorate_domain::{
    cluster::ClusterMemberRecord, json_u64::JsonU64, names::split_url, plan::Confirmation, plural::pluralize,
    snapshots::ContentSummary,
};

/// What members of a restored cluster may take to elect: they read a database first.
const AGREE_SECONDS: u32 = 180;
const RESTART_SECONDS: u32 = 180;

/// One member with all that its lanes need.
pub(in crate::kinds) struct MemberRestore<'a> {
    pub member_host: &'a MemberHost,
    pub inspection: &'a HostInspection,
    /// Its configuration once clients are let in.
    pub open_config: MemberConfig,
    /// Its configuration until then.
    pub closed_config: MemberConfig,
    pub spec: RestoreSpec<'a>,
}

/// What the whole restore needs.
pub(in crate::kinds) struct RestorePlanBuilder<'a> {
    /// The cluster as it is reached by clients.
    pub target: ClusterTarget,
    pub members: Vec<MemberRestore<'a>>,
    pub content: Option<&'a ContentSummary>,
    pub inherited: InheritedAlarms,
    /// How long a member may take to stop before it is killed.
    pub stop_seconds: u32,
    pub token: &'a str,
    /// The revision it begins at, where that is known.
    pub revision: Option<JsonU64>,
    /// Names of voters that answer now.
    pub responding_voters: &'a [String],
    /// Names of members that are down while the others have a quorum; none where there is no quorum to come back to.
    pub down: Option<Vec<String>>,
}

impl RestorePlanBuilder<'_> {
    /// All steps, and the index of the first that cannot be taken back.
    pub fn build(&self, snapshot: &SnapshotRef, has_checksum: bool) -> (Vec<Step>, u32) {
        let mut steps: Vec<Step> = self.safety_snapshot_step().into_iter().collect();
        steps.push(self.fetch_step(snapshot));
        steps.push(self.prepare_step(snapshot, has_checksum));
        steps.extend(self.stop_steps());
        steps.extend(self.swap_data_steps());
        let first_open = steps.len();
        steps.extend(self.open_steps());
        steps.push(self.finish_step(Some(snapshot)));
        steps.push(membership::verify_step(&self.target, &[], &[], self.token));
        (steps, u32::try_from(first_open).unwrap_or(u32::MAX))
    }

    /// The snapshot of a vault lies restored beside the data of each.
    pub fn prepare_step(&self, snapshot: &SnapshotRef, has_checksum: bool) -> Step {
        self.step_per_member("prepare", "Upload the snapshot and restore it next to the existing data", |restore| {
            Lane {
                unless: Some(restore.spec.is_prepared()),
                ..restore.lane(restore.spec.prepare(snapshot, has_checksum))
            }
        })
    }

    /// All are stopped, and stay so.
    pub fn stop_steps(&self) -> Vec<Step> {
        let hold =
            self.step_per_member("hold", "Block etcd from starting on every host, even after a reboot", |restore| {
                restore.lane(hold::reversible_hold(restore.unit(), restore.inspection.prior_state()))
            });
        let stop = self.step_per_member("stop", "Stop all members and verify that they have stopped", |restore| {
            restore.lane(ReversibleActions { actions: restore.stop(self.stop_seconds), undo: Vec::new() })
        });
        let followers = (self.responding_voters.len() > 1).then(|| {
            self.step_per_member("stop_followers", "Stop the followers before the leader", |restore| {
                restore.lane(restore::stop_follower(&self.target, &restore.member_host.member))
            })
        });
        [hold].into_iter().chain(followers).chain([stop]).collect()
    }

    /// What was prepared takes the place of the old data, and all follow one leader with it.
    pub fn swap_data_steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        steps.push(self.step_per_member("set_aside", "Move the existing data aside", |restore| {
            restore.lane(restore.spec.set_aside())
        }));
        steps.push(self.step_per_member("place", "Move the restored data into place", |restore| {
            restore.lane(restore.spec.move_into_place())
        }));
        steps.push(self.step_per_member(
            "close",
            "Set the new cluster token and restrict client listeners to localhost",
            |restore| {
                restore.lane(
                    restore
                        .closed_config
                        .write(&restore.inspection.config, self.token)
                        .then(self.record_initial_revision()),
                )
            },
        ));
        steps.push(self.step_per_member("start", "Unblock etcd and start all members", |restore| {
            let undo = [hold::hold(restore.unit()), restore.stop(self.stop_seconds)].concat();
            restore.lane(ReversibleActions {
                actions: [hold::lift(restore.unit()), hold::start(restore.unit())].concat(),
                undo,
            })
        }));
        steps.push(self.agreement_step());
        steps.extend(self.content_step());
        steps.push(self.inherited.step(&self.partly_open_target(0), self.token));
        steps
    }

    /// The same step at each of them.
    pub fn step_per_member(&self, key: &str, title: &str, lane: impl Fn(&MemberRestore<'_>) -> Lane) -> Step {
        Step::new(key, title, self.members.iter().map(lane).collect())
    }

    /// What is in the cluster now, member by member: the last way back of all. Its undo comes last, and sees that the old
    /// cluster is back.
    fn safety_snapshot_step(&self) -> Option<Step> {
        let save = |member: &String| {
            Action::from(Effect::Snapshot(SnapshotWork::Save { cluster: self.target.clone(), member: member.clone() }))
        };
        let wait_for_old_cluster = self.down.iter().map(|down| membership::wait_for_agreement(&self.target, down));
        let actions = ReversibleActions {
            actions: self.responding_voters.iter().map(save).collect(),
            undo: wait_for_old_cluster.collect(),
        };
        let title = "Take a snapshot of every reachable voting member";
        let mut step = Step::new("save", title, vec![Lane::new(self.target.location(), actions)]);
        // A member that dies meanwhile must not keep a broken cluster from being restored.
        step.skippable = true;
        (!self.responding_voters.is_empty()).then_some(step)
    }

    /// The console reads the snapshot out of its vault.
    pub fn fetch_step(&self, snapshot: &SnapshotRef) -> Step {
        let snapshot_work = |snapshot_work: fn(SnapshotRef) -> SnapshotWork| {
            vec![Effect::Snapshot(snapshot_work(snapshot.clone())).into()]
        };
        let actions = ReversibleActions {
            actions: snapshot_work(SnapshotWork::Fetch),
            undo: snapshot_work(SnapshotWork::Release),
        };
        Step::new("fetch", "Fetch the snapshot from backup storage", vec![Lane::new(self.target.location(), actions)])
    }

    /// The members of which the first `open` are open to clients.
    fn partly_open_target(&self, open: usize) -> ClusterTarget {
        let members = self.target.members.iter().enumerate();
        let members = members.map(|(i, m)| MemberTarget { loopback: i >= open, ..m.clone() }).collect();
        ClusterTarget { members, ..self.target.clone() }
    }

    /// What a later return needs to say how much it would lose.
    fn record_initial_revision(&self) -> ReversibleActions {
        let Some(revision) = self.revision else { return ReversibleActions::default() };
        let (root, path) = (Ownership::new("root", "root", 0o600), restored_revision_path(self.token));
        files::put(&path, &root, &format!("{revision}\n"), None, self.token)
    }

    fn agreement_step(&self) -> Step {
        let condition = Condition::MembersAgree { cluster: self.partly_open_target(0), down: Vec::new() };
        let wait = Effect::Wait { condition, deadline_seconds: AGREE_SECONDS };
        let actions = ReversibleActions { actions: vec![wait.into()], undo: Vec::new() };
        Step::new(
            "agree",
            "Wait for the restored members to agree on a leader",
            vec![Lane::new(self.target.location(), actions)],
        )
    }

    fn content_step(&self) -> Option<Step> {
        let content = self.content?;
        let closed = self.partly_open_target(0);
        Some(self.step_per_member("content", "Verify that every member matches the snapshot", |restore| {
            let guard = content_guard(&closed, &restore.member_host.member.name, content, self.revision);
            restore.lane(ReversibleActions { actions: vec![guard], undo: Vec::new() })
        }))
    }

    /// Opened one after another, as any restart; the first waits for a person.
    pub fn open_steps(&self) -> Vec<Step> {
        let open = |(i, restore): (usize, &MemberRestore<'_>)| {
            let name = &restore.member_host.member.name;
            let mut actions = restore.open_config.overwrite(&restore.closed_config);
            let member_ref = restore.member_ref();
            if self.members.len() > 1 {
                actions.push(membership::call_action(
                    &self.partly_open_target(i),
                    MemberCall::StepDown(member_ref.clone()),
                ));
            }
            if self.members.len() > 2 {
                let guard = Effect::Guard {
                    condition: Condition::CanStop { cluster: self.partly_open_target(i), member: member_ref },
                    otherwise: "stopping this member now would cause quorum loss. Wait until the other members are \
                     healthy, then retry"
                        .into(),
                };
                actions.push(guard.into());
            }
            actions.push(Run::new(["systemctl", "restart", restore.unit()]).with_timeout(RESTART_SECONDS).into());
            actions.push(membership::wait_for_agreement(&self.partly_open_target(i + 1), &[]));
            let lane = restore.lane(ReversibleActions { actions, undo: Vec::new() });
            let step = Step::new(format!("open_{name}"), format!("Open {name} to clients"), vec![lane]);
            if i == 0 { step.with_confirmation(self.confirmation()) } else { step }
        };
        self.members.iter().enumerate().map(open).collect()
    }

    fn confirmation(&self) -> Confirmation {
        let verification = match self.content {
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

    /// What the console keeps of it, and what is left over.
    pub fn finish_step(&self, snapshot: Option<&SnapshotRef>) -> Step {
        let mut actions: Vec<Action> = vec![ClusterUpdate::token(self.token)];
        let released = snapshot.map(|snapshot| SnapshotWork::Release(snapshot.clone()));
        actions.extend(released.map(|restore| Effect::Snapshot(restore).into()));
        let console = Lane::new(self.target.location(), ReversibleActions { actions, undo: Vec::new() });
        let clean_up = |restore: &MemberRestore<'_>| {
            restore.lane(ReversibleActions { actions: restore.spec.clean_up(), undo: Vec::new() })
        };
        let lanes = self.members.iter().map(clean_up).chain([console]).collect();
        Step::new("note", "Record the new cluster token and remove temporary files", lanes)
    }
}

/// Goes on only if a member has what the snapshot had, as it was at `revision`.
pub(in crate::kinds) fn content_guard(
    cluster: &ClusterTarget,
    member: &str,
    content: &ContentSummary,
    revision: Option<JsonU64>,
) -> Action {
    let (cluster, member, content) = (cluster.clone(), member.to_owned(), content.clone());
    let condition = Condition::ContentIs { cluster, member, content, revision };
    let otherwise =
        "the restored data does not match the snapshot or cannot be read; see the output for details. Retry to \
     check again, or roll back to the previous data"
            .to_owned();
    Effect::Guard { condition, otherwise }.into()
}

/// The ports that are closed once a member is stopped: clients' and peers'.
pub(in crate::kinds) fn ports(member: &ClusterMemberRecord) -> [u16; 2] {
    let port = |url: &str, default| split_url(url).map_or(default, |(_, port)| port);
    [port(&member.client_url, 2379), port(&member.peer_url, 2380)]
}

impl MemberRestore<'_> {
    pub fn unit(&self) -> &str {
        &self.member_host.member.layout.unit
    }

    pub fn lane(&self, work: ReversibleActions) -> Lane {
        Lane {
            diagnose: vec![service::journal(self.unit())],
            ..Lane::new(LaneLocation::for_host(&self.member_host.host), work)
        }
    }

    fn stop(&self, seconds: u32) -> Vec<Action> {
        restore::stop(self.unit(), &self.member_host.member.data_dir, ports(&self.member_host.member), seconds)
    }

    /// A restored member gets its id from the new token.
    fn member_ref(&self) -> MemberRef {
        let MemberTarget { name, peer_url, client_url, .. } = MemberTarget::from(&self.member_host.member);
        MemberRef { name, id: None, peer_url, client_url }
    }
}
