//! The steps of an upgrade or a downgrade. The planner tracks each member's version and configuration along the path.

use super::{
    nodes::Node,
    releases::{Releases, pins, staged},
};
use crate::{
    config::{Change, MemberConfig},
    effect::{Action, ClusterTarget, ClusterUpdate, Condition, Effect, SnapshotWork, VersionState, line_name},
    membership::{self, PlanningContext},
    plan::{Lane, Plan, Step},
    steps::{Part, begun, packages, service, staging::Stage},
    upgrade_clients::V2Data,
};
use quorate_domain::{
    MemberId,
    etcd_settings::translate,
    install::BinarySource,
    plan::{Check, Verdict},
    version::Version,
};

/// The leader updates the cluster version every 4 s.
const CLUSTER_VERSION_SECONDS: u32 = 60;
/// The first line without the v2 store.
const WITHOUT_V2: (u16, u16) = (3, 6);

/// A member as the steps so far leave it.
struct Member<'a> {
    node: &'a Node<'a>,
    stage: Stage,
    config: MemberConfig,
    /// The staged release that it runs; `None` for its original binaries.
    release: Option<Version>,
    /// See [`Node::tool_release`].
    tools: Option<Version>,
}

impl Member<'_> {
    fn version(&self) -> Version {
        self.release.unwrap_or(self.node.running)
    }
}

struct Builder<'a> {
    plan: &'a mut Plan,
    scene: &'a PlanningContext,
    target: ClusterTarget,
    members: Vec<Member<'a>>,
    /// The expected leader. It decides only the order: each restart transfers leadership if necessary.
    leader: Option<MemberId>,
    token: &'a str,
    up: bool,
}

/// Adds the steps to `plan`, with its point of no return and the checks of the translated settings.
pub(super) fn add(
    plan: &mut Plan,
    scene: &PlanningContext,
    nodes: &[Node],
    releases: &Releases,
    v2: &V2Data,
    token: &str,
) {
    let Some(&to) = releases.path.last() else { return };
    let members = nodes.iter().map(|node| Member {
        node,
        stage: Stage::new(&node.config.binary, token),
        config: node.config.clone(),
        release: None,
        tools: node.tool_release(&releases.path),
    });
    let (members, up) = (members.collect(), nodes.iter().any(|node| node.running < to));
    let mut builder = Builder { plan, scene, target: scene.target(), members, leader: scene.roster.leader, token, up };
    builder.snapshot();
    builder.stage(nodes, releases);
    for &release in &releases.path {
        builder.move_to(release, v2);
    }
    builder.finish(to, releases.source == BinarySource::Package);
}

impl Builder<'_> {
    fn cluster_step(&mut self, key: String, title: String, actions: Vec<Action>, undo: Vec<Action>) {
        self.plan.steps.push(Step::of(key, title, vec![Lane::at(self.target.place(), Part { actions, undo })]));
    }

    fn snapshot(&mut self) {
        let leader = self.scene.leader_last(|_| true).last().map(|seat| seat.name()).unwrap_or_default();
        let save = Effect::Snapshot(SnapshotWork::Save { cluster: self.target.clone(), member: leader });
        let title = "Take a snapshot and verify its checksum".into();
        let actions = vec![membership::agree(&self.target, &[]), save.into()];
        self.cluster_step("snapshot".into(), title, actions, Vec::new());
    }

    fn stage(&mut self, nodes: &[Node], releases: &Releases) {
        let keep = self.members.iter().map(|Member { node, stage, .. }| {
            let overwritten = node.facts.packages.as_ref().filter(|_| releases.source.brings_archive());
            Lane::at(node.place.clone(), stage.open().then(overwritten.map(packages::hold).unwrap_or_default()))
        });
        self.plan.steps.push(Step::of("keep", "Keep the current binaries for a rollback", keep.collect()));
        for version in staged(nodes, &releases.path) {
            let moving = if releases.path.contains(&version) { self.moving(version) } else { Vec::new() };
            let needs = |(index, member): &(usize, &Member)| moving.contains(index) || member.tools == Some(version);
            let lanes = self.members.iter().enumerate().filter(needs).filter_map(|(_, Member { node, stage, .. })| {
                let lane = Lane::at(node.place.clone(), releases.stage(node, stage, version)?);
                Some(Lane { unless: Some(stage.has(version)), ..lane })
            });
            let step = Step::of(format!("stage_{version}"), format!("Stage etcd {version}"), lanes.collect());
            self.plan.steps.push(step);
        }
    }

    /// The members that have not reached `version`, the leader last.
    fn moving(&self, version: Version) -> Vec<usize> {
        self.leader_last(|member| if self.up { member.version() < version } else { member.version() > version })
    }

    fn leader_last(&self, chosen: impl Fn(&Member) -> bool) -> Vec<usize> {
        let mut indexes: Vec<usize> = (0..self.members.len()).filter(|&index| chosen(&self.members[index])).collect();
        indexes.sort_by_key(|&index| Some(self.members[index].node.seat.listed.id) == self.leader);
        indexes
    }

    /// Notes that a member restarts, which moves leadership away from it.
    fn note_restart(&mut self, id: MemberId) {
        if self.leader == Some(id) {
            self.leader = self.scene.roster.next_leader(id).map(|next| next.id).or(self.leader);
        }
    }

    fn move_to(&mut self, to: Version, v2: &V2Data) {
        let changes_line = self.moving(to).iter().any(|&index| self.members[index].version().line() != to.line());
        if changes_line {
            self.leave_line(to, v2);
        }
        for index in self.moving(to) {
            if let Err(why) = self.replace(index, to, v2) {
                self.refuse(index, why);
            }
        }
        if changes_line {
            self.enter_line(to);
        }
    }

    fn refuse(&mut self, index: usize, why: String) {
        let name = self.members[index].node.seat.name();
        let advice = "Change the member's configuration manually, then review the plan again";
        self.plan.checks.push(Check::new("etcd_conf", name, Verdict::Fail, why, advice));
    }

    /// Prepares the cluster for its first member on the line of `to`.
    fn leave_line(&mut self, to: Version, v2: &V2Data) {
        // The cluster version follows the oldest member.
        let oldest = self.members.iter().map(Member::version).min().unwrap_or(to);
        let cancel = (oldest >= Version::OLDEST_MANAGED).then(|| self.downgrade(None));
        let settle: Vec<Action> = cancel.into_iter().chain([self.cluster_version(oldest, false)]).collect();
        if !self.up {
            let enable = vec![self.downgrade(Some(to)), self.cluster_version(to, true)];
            let title = format!("Enable the downgrade to {}", line_name(to));
            return self.cluster_step(format!("enable_downgrade_{}", line_name(to)), title, enable, settle);
        }
        if self.plan.point_of_no_return.is_none() {
            // An abandoned downgrade would keep the cluster version from rising.
            let title = format!("Verify that the cluster version is {}", line_name(oldest));
            self.cluster_step("cluster_version".into(), title, settle, Vec::new());
        }
        if to.line() == WITHOUT_V2 {
            // etcd before 3.5.20 leaves promoted members as learners in the v3 store, and 3.6 does not start with two. A
            // later 3.5 corrects an entry only when that member restarts or is updated.
            let save = vec![Effect::SaveMembers { cluster: self.target.clone() }.into()];
            self.cluster_step("save_members".into(), "Write the member list to the v3 store".into(), save, Vec::new());
            self.remove_v2(v2);
        }
    }

    fn remove_v2(&mut self, v2: &V2Data) {
        let has_v2 = |member: &Member| member.version().line() < WITHOUT_V2;
        for index in self.leader_last(has_v2) {
            let seat = self.members[index].node.seat;
            match v2.disable_step(self.scene, seat, &mut self.members[index].config, self.token) {
                Ok(Some(step)) => {
                    self.plan.steps.push(step);
                    self.note_restart(seat.listed.id);
                }
                Ok(None) => {}
                Err(why) => self.refuse(index, why),
            }
        }
        for index in self.leader_last(has_v2) {
            let Member { node, config, stage, tools, .. } = &self.members[index];
            let etcdutl = tools.map_or_else(|| config.tool("etcdutl"), |version| stage.etcdutl(version));
            match v2.cleanup_step(self.scene, node.seat, config, &etcdutl, self.token) {
                Ok(step) => self.plan.steps.push(step),
                Err(why) => self.refuse(index, why),
            }
        }
    }

    /// Follows the last member on the line of `to`.
    fn enter_line(&mut self, to: Version) {
        let line = line_name(to);
        if !self.up {
            // etcd does this by itself within seconds. Until then it rejects another downgrade.
            let (end, title) = (vec![self.downgrade(None)], format!("Complete the downgrade to {line}"));
            return self.cluster_step(format!("complete_downgrade_{line}"), title, end, Vec::new());
        }
        if self.plan.point_of_no_return.is_none() {
            self.end_rollback();
            self.plan.warnings.push(format!(
                "You can roll back until the last member has started on etcd {to}. After that, only a downgrade or \
                 the snapshot returns the cluster to an earlier minor version."
            ));
        }
        let (wait, title) = (vec![self.cluster_version(to, false)], format!("Wait for cluster version {line}"));
        self.cluster_step(format!("cluster_version_{line}"), title, wait, Vec::new());
    }

    /// Makes the next step the point of no return, unless an earlier step is.
    fn end_rollback(&mut self) {
        self.plan.point_of_no_return = self.plan.point_of_no_return.or(u32::try_from(self.plan.steps.len()).ok());
    }

    /// Restarts a member on `to` with translated settings.
    fn replace(&mut self, index: usize, to: Version, v2: &V2Data) -> Result<(), String> {
        let member = &self.members[index];
        let (seat, from, name) = (member.node.seat, member.version(), member.node.seat.name());
        let translation = translate(member.config.settings(), from, to);
        let mut changes: Vec<Change> =
            translation.changes.iter().map(|(name, value)| (name.as_str(), value.clone())).collect();
        if from.line() < WITHOUT_V2 && to.line() == WITHOUT_V2 {
            changes.extend(v2.settings());
        }
        let config = member.config.with(&changes)?;
        // Each release has its own copies of the replaced files.
        let token = format!("{}-{to}", self.token);
        let (mark, untouched) = begun(&token, "upgrade");
        let files = config.write(&member.config, &token).then(Part {
            actions: vec![member.stage.activate(Some(to))],
            undo: vec![member.stage.activate(member.release)],
        });

        let unit = &config.unit;
        let (before, restart) = membership::guarded_restart(self.scene, seat);
        let mut verify = vec![self.guard(
            VersionState::Runs { member: name.clone(), version: to },
            format!("the member did not start etcd {to}. Check which binary {unit} runs"),
        )];
        if !translation.gates.is_empty() {
            verify.push(self.guard(
                VersionState::Gates { member: name.clone(), gates: translation.gates.clone() },
                format!("etcd {to} ignores a translated setting. Check feature-gates in the member's configuration"),
            ));
        }
        let reversible = (from.line() < to.line()).then(|| {
            self.guard(
                VersionState::Reversible { member: name.clone(), to: from },
                format!("etcd {from} can no longer join. To return to it, finish manually and downgrade the cluster"),
            )
        });
        // Stopping a member that is down costs no vote, and a cluster of two cannot respond without it.
        let down = Condition::succeeds(["/bin/sh", "-c", "! systemctl is-active --quiet \"$1\"", "sh", unit]);
        let before_undo = before.iter().map(|action| action.clone().unless(down.clone()));
        let before_undo: Vec<Action> = before_undo.chain(reversible).collect();
        let part = Part {
            actions: [before, mark.actions, files.actions, restart.clone(), verify].concat(),
            undo: [before_undo, files.undo, restart, mark.undo].concat(),
        };
        let lane = Lane {
            undo_unless: Some(untouched),
            diagnose: vec![service::journal(unit)],
            rolls_back: true,
            ..Lane::at(member.node.place.clone(), part)
        };

        let (key, verb) = if self.up { ("upgrade", "Upgrade") } else { ("downgrade", "Downgrade") };
        self.plan.steps.push(Step::of(format!("{key}_{name}_{to}"), format!("{verb} {name} to etcd {to}"), vec![lane]));
        if !translation.dropped.is_empty() {
            let answer = format!("removed, because etcd {to} has no equivalent: {}", translation.dropped.join(", "));
            let advice = "Confirm that the cluster does not depend on these settings";
            self.plan.checks.push(Check::new("removed_settings", name, Verdict::Warn, answer, advice));
        }
        self.note_restart(seat.listed.id);
        self.members[index].config = config;
        self.members[index].release = Some(to);
        Ok(())
    }

    fn finish(&mut self, to: Version, packaged: bool) {
        self.plan.steps.push(membership::verify_step(&self.target, &[], &self.scene.learners(), self.token));
        let (new, old) = (ClusterUpdate::version(to), ClusterUpdate::version(self.scene.record.version));
        self.cluster_step("record".into(), "Record the version in the inventory".into(), vec![new], vec![old]);
        self.end_rollback();
        for index in self.leader_last(|member| packaged && member.release.is_some()) {
            let node = self.members[index].node;
            let Some((manager, pins)) = pins(node, to) else { continue };
            let (before, _) = membership::guarded_restart(self.scene, node.seat);
            let actions = [before, packages::replace(manager, &pins), vec![membership::agree(&self.target, &[])]];
            let lane = Lane::at(node.place.clone(), Part { actions: actions.concat(), undo: Vec::new() });
            let name = node.seat.name();
            let title = format!("Install the etcd {to} packages on {name}");
            self.plan.steps.push(Step::of(format!("packages_{name}"), title, vec![lane]));
        }
        let lanes = self.members.iter().map(|Member { node, stage, .. }| {
            Lane::at(node.place.clone(), Part { actions: vec![stage.remove()], undo: Vec::new() })
        });
        let clean_up = Step::of("clean_up", "Remove the staged and previous binaries", lanes.collect());
        self.plan.steps.push(Step { skippable: true, ..clean_up });
    }

    fn downgrade(&self, to: Option<Version>) -> Action {
        Effect::Downgrade { cluster: self.target.clone(), to }.into()
    }

    fn cluster_version(&self, version: Version, storage: bool) -> Action {
        let condition = VersionState::Cluster { version, storage }.of(&self.target);
        Effect::Wait { condition, deadline_seconds: CLUSTER_VERSION_SECONDS }.into()
    }

    fn guard(&self, state: VersionState, otherwise: String) -> Action {
        Effect::Guard { condition: state.of(&self.target), otherwise }.into()
    }
}
