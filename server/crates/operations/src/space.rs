//! Checks and steps that `compact`, `defragment`, `reclaim_space` and `repair_corruption` share.

use crate::{
    context::Planner,
    effect::{Action, ClusterTarget, Condition, Effect, MemberTarget, SpaceCall},
    membership::{self, PlanningContext, Seat, alarms},
    plan::{Lane, Plan, Step},
    steps::Part,
};
use futures::future::join_all;
use quorate_domain::{
    MemberId,
    cluster::{MemberStatus, NOSPACE},
    plan::{Check, Verdict},
    quorum::Change,
    space::fragmentation,
    words::bytes,
};
use quorate_etcd::{MemberClient, Range, RangeEnd};
use quorate_remote::{Command, Host};
use std::{collections::BTreeMap, time::Duration};

/// For the reads of a plan.
pub(crate) const DEADLINE: Duration = Duration::from_secs(5);
/// Long enough for a reboot, or for a defragmentation that an earlier attempt started.
const HEALTHY_SECONDS: u32 = 900;

/// The free bytes in each member's data directory, or why they are unknown.
pub(crate) type Disks = BTreeMap<MemberId, Result<u64, String>>;

/// The free bytes on the file system of `directory`.
pub(crate) async fn free_bytes(host: &Host, directory: &str) -> Result<u64, String> {
    let df = Command::new(["df", "--output=avail", "--block-size=1", "--", directory]).root();
    let output = host.run_ok(df).await.map_err(|error| format!("cannot read the free disk space: {error}"))?;
    let free = output.text().lines().last().and_then(|line| line.trim().parse().ok());
    free.ok_or_else(|| format!("cannot read the free disk space: df printed {:?}", output.text()))
}

/// The disk space for a second copy of a database.
pub(crate) fn room_for_copy(size: u64) -> u64 {
    size + size / 10
}

/// Reads the free disk space of all members.
pub(crate) async fn disks(scene: &PlanningContext) -> Disks {
    join_all(scene.seats.iter().map(disk)).await.into_iter().collect()
}

async fn disk(seat: &Seat) -> (MemberId, Result<u64, String>) {
    let free = match (&seat.reached, &seat.connection, &seat.record) {
        (Ok(()), Some(host), Some(record)) => free_bytes(host, &record.data_dir).await,
        _ => Err(seat.reached.clone().err().unwrap_or_default()),
    };
    (seat.listed.id, free)
}

/// Whether a member's disk has `needed` bytes free. The verdict is `otherwise` if not.
pub(crate) fn disk_check(seat: &Seat, disks: &Disks, needed: u64, otherwise: Verdict) -> Check {
    let (verdict, answer) = match disks.get(&seat.listed.id).cloned().unwrap_or(Ok(0)) {
        Ok(free) => {
            let answer = format!("{} free, up to {} needed", bytes(free), bytes(needed));
            (if free < needed { otherwise } else { Verdict::Pass }, answer)
        }
        Err(why) => (Verdict::Warn, format!("not checked: {why}")),
    };
    let advice = format!("Make sure that {} is free in the data directory, for a copy of the database", bytes(needed));
    Check::new("disk_space", seat.name(), verdict, answer, advice)
}

/// A member's status, if it responded.
pub(crate) fn status<'s>(scene: &'s PlanningContext, seat: &Seat) -> Option<&'s MemberStatus> {
    Some(&scene.seen.as_ref().ok()?.answers.get(&seat.listed.id)?.status)
}

/// A client of the leader.
pub(crate) async fn leader(planner: &Planner, scene: &PlanningContext) -> Option<MemberClient> {
    let member = scene.seen.as_ref().ok()?.places.get(&scene.roster.leader?)?;
    planner.client(&scene.target(), member).await.ok()
}

/// A warning if the cluster stores Kubernetes objects.
pub(crate) async fn kubernetes_check(leader: Option<&MemberClient>) -> Option<Check> {
    let end = RangeEnd::Before(b"/registry0".to_vec());
    let objects = Range { end, count_only: true, ..Range::of("/registry/") };
    let count = leader?.range(&objects, DEADLINE).await.ok()?.count;
    let advice = "kube-apiserver compacts etcd every 5 minutes by default. An additional compaction can make its watches and \
                  paginated lists start again";
    (count > 0).then(|| Check::new("kubernetes", "", Verdict::Warn, "Kubernetes manages compaction", advice))
}

/// Whether an alarm of this type is raised.
pub(crate) fn has_alarm(scene: &PlanningContext, name: &str) -> bool {
    alarms::of(scene).iter().any(|alarm| alarm.name == name)
}

/// Lets a plan start on any etcd version, and under the alarms `allowed`.
pub(crate) fn allow(plan: &mut Plan, scene: &PlanningContext, allowed: &[&str]) {
    let tolerated = membership::only_alarms(scene, |alarm| allowed.contains(&alarm.name.as_str()));
    plan.checks.retain(|check| check.name != "version" && !(tolerated && check.name == alarms::NAME));
}

/// The voting members that are healthy, which serve the maintenance requests.
pub(crate) fn serving(scene: &PlanningContext) -> ClusterTarget {
    let others = scene.seats.iter().filter(|seat| !(membership::votes(seat) && seat.standing.healthy));
    scene.target_without(&others.map(|seat| seat.listed.id).collect::<Vec<_>>())
}

/// A step that makes `calls` once the members are healthy.
pub(crate) fn step(scene: &PlanningContext, key: &str, title: &str, calls: Vec<SpaceCall>) -> Step {
    let cluster = serving(scene);
    let calls = calls.into_iter().map(|call| Effect::Space { cluster: cluster.clone(), call }.into());
    let actions = std::iter::once(wait_healthy(scene)).chain(calls).collect();
    Step::of(key, title, vec![Lane::at(cluster.place(), Part { actions, undo: Vec::new() })])
}

fn wait_healthy(scene: &PlanningContext) -> Action {
    let condition = Condition::MembersAgree { cluster: scene.target(), down: scene.down() };
    Effect::Wait { condition, deadline_seconds: HEALTHY_SECONDS }.into()
}

/// The last step, with a test write unless a NOSPACE alarm stays raised.
pub(crate) fn verify_step(scene: &PlanningContext, down: &[String], token: &str) -> Step {
    match has_alarm(scene, NOSPACE) {
        true => membership::agreement_step(&scene.target(), down),
        false => membership::verify_step(&scene.target(), down, &scene.learners(), token),
    }
}

/// Adds the checks and steps that defragment `seats` in this order. `low_disk` is the verdict for too little free space.
pub(crate) fn defragment(plan: &mut Plan, scene: &PlanningContext, seats: &[&Seat], disks: &Disks, low_disk: Verdict) {
    // A full cluster accepts no writes anyway.
    let full = has_alarm(scene, NOSPACE);
    let outage = membership::restart_is_an_outage(scene, 0);
    let target = scene.target();
    for seat in seats {
        let name = seat.name();
        let member = target.members.iter().find(|member| member.name == name);
        let (Some(member), Some(status), true) = (member, status(scene, seat), seat.standing.healthy) else {
            let (verdict, advice) = match full {
                true => {
                    (Verdict::Warn, "The member is skipped. If the alarm returns when it is back, reclaim space again")
                }
                false => (Verdict::Fail, "Bring the member back online first"),
            };
            plan.checks.push(Check::new("member_healthy", name, verdict, "the member is not healthy", advice));
            continue;
        };
        let (size, in_use) = (status.db_size.0, status.db_size_in_use.0);
        let answer =
            format!("{} on disk, {} in use ({}% free)", bytes(size), bytes(in_use), fragmentation(size, in_use));
        plan.checks.push(Check::new("fragmentation", &name, Verdict::Pass, answer, ""));
        plan.checks.push(disk_check(seat, disks, room_for_copy(in_use), low_disk));
        if let Some(why) = scene.roster.judge(&Change::Restart(seat.listed.id)).refused.filter(|_| !full && !outage) {
            let advice = "Bring the other members back online first";
            plan.checks.push(Check::new("quorum", &name, Verdict::Fail, why, advice));
        }
        let measured = disks.get(&seat.listed.id).is_some_and(Result::is_ok);
        plan.steps.push(defragment_step(scene, seat, member, measured, full || outage));
        plan.expected_seconds += u32::try_from(1 + in_use / (50 << 20)).unwrap_or(0);
    }
    plan.notes.push("A member serves no requests while it is defragmented.".into());
    if outage && !full {
        plan.warnings
            .push("With fewer than three voting members, client requests can stall until it has finished.".into());
        plan.confirm = Some(scene.record.name.clone());
    }
}

fn defragment_step(scene: &PlanningContext, seat: &Seat, member: &MemberTarget, measured: bool, outage: bool) -> Step {
    let target = scene.target();
    let data_dir = seat.record.as_ref().filter(|_| measured).map(|record| record.data_dir.clone());
    let call = SpaceCall::Defragment { member: member.clone(), data_dir };
    let mut actions = vec![wait_healthy(scene)];
    actions.extend(membership::before_restart(&target, seat, outage));
    actions.push(Effect::Space { cluster: serving(scene), call }.into());
    let lane = Lane::at(target.place(), Part { actions, undo: Vec::new() });
    let step = Step::of(format!("defragment_{}", member.name), format!("Defragment {}", member.name), vec![lane]);
    Step { skippable: true, ..step }
}

/// Clusters for the tests of the planners.
#[cfg(test)]
pub(crate) mod sample {
    use super::*;
    use quorate_domain::{fixtures::member_status, wide::Wide};
    use quorate_etcd::StatusReply;

    /// A cluster at revision 5000 with 100 MiB in use, whose members report `errors`.
    pub(crate) fn scene(size: u8, down: &[u8], errors: &[&str]) -> PlanningContext {
        let mut scene = membership::sample::scene(size, down);
        let status = MemberStatus {
            db_size: Wide(400 << 20),
            db_size_in_use: Wide(100 << 20),
            revision: Wide(5000),
            errors: errors.iter().map(ToString::to_string).collect(),
            ..member_status()
        };
        let seen = scene.seen.as_mut().expect("a quorum");
        for seat in scene.seats.iter().filter(|seat| seat.standing.healthy) {
            let member_id = seat.listed.id;
            let reply =
                StatusReply { member_id, cluster_id: 7, is_learner: false, status: status.clone(), quota: None };
            seen.answers.insert(member_id, reply);
        }
        scene
    }

    /// Every member has `free` bytes.
    pub(crate) fn disks(free: u64) -> Disks {
        (1..=5).map(|id| (MemberId(id), Ok(free))).collect()
    }

    /// The keys of a plan's steps.
    pub(crate) fn keys(plan: &Plan) -> Vec<&str> {
        plan.steps.iter().map(|step| step.key.as_str()).collect()
    }
}
