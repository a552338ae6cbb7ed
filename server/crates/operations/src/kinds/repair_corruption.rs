//! Rebuilds the members whose data differs from the majority's, and then disarms the CORRUPT alarm.
//!
//! A member is removed and added again on the same host. With its old ID and an empty WAL it would forget its votes.

use super::restore_in_place::settings::{data_dir, wal_dir};
use crate::{
    config::{Change, MemberConfig},
    context::Planner,
    effect::{Action, ClusterTarget, Effect, MemberCall, MemberRef, SpaceCall},
    error::PlanError,
    membership::{self, PlanningContext, Seat, alarms},
    plan::{Lane, Plan, Step},
    space::{self, Disks},
    steps::{Part, retire::Retirement, service},
};
use quorate_domain::{
    MemberId,
    cluster::{CORRUPT, NOSPACE},
    operation::OperationKind,
    plan::{Check, Verdict},
    quorum,
    space::{ConsistencyReport, ConsistencyVerdict, RepairCorruptionParams},
};

const KIND: OperationKind = OperationKind::RepairCorruption;
/// etcd preallocates two WAL files.
const WAL_BYTES: u64 = 128 << 20;

pub(super) async fn plan(planner: &Planner, mut params: RepairCorruptionParams) -> Result<Plan, PlanError> {
    let scene = PlanningContext::look(planner, &params.cluster).await?;
    super::token(planner, &mut params.token)?;
    if scene.seen.is_err() {
        return super::done(KIND, &scene, format!("{}: repair corruption", scene.record.name), &params);
    }
    let report = planner.compare_hashes(&scene.target()).await.map_err(|why| PlanError::field("cluster", why))?;
    let disks = space::disks(&scene).await;
    compose(&scene, params, &report, &disks)
}

/// The hashes decide, because a corrupt leader raises the alarm for a healthy follower.
fn suspects(scene: &PlanningContext, report: &ConsistencyReport) -> Vec<MemberId> {
    if report.differing().next().is_some() {
        return report.differing().map(|member| member.id).collect();
    }
    let named = alarms::of(scene).into_iter().filter(|alarm| alarm.name == CORRUPT).map(|alarm| alarm.member);
    named.filter(|id| report.members.iter().any(|member| member.id == *id)).collect()
}

fn compose(
    scene: &PlanningContext,
    mut params: RepairCorruptionParams,
    report: &ConsistencyReport,
    disks: &Disks,
) -> Result<Plan, PlanError> {
    if params.members.is_empty() {
        params.members = suspects(scene, report);
    }
    for id in &params.members {
        scene.seat("members", *id)?;
    }
    let mut seats = scene.leader_last(|seat| params.members.contains(&seat.listed.id));
    // A member that is down goes first, because older versions add no member while a voter is down.
    seats.sort_by_key(|seat| seat.standing.healthy);
    let names: Vec<String> = seats.iter().map(|seat| seat.name()).collect();
    let action = match names.is_empty() {
        true => "disarm the CORRUPT alarm".to_owned(),
        false => format!("rebuild {} from the majority", names.join(", ")),
    };
    let mut plan = super::done(KIND, scene, format!("{}: {action}", scene.record.name), &params)?;
    space::allow(&mut plan, scene, &[CORRUPT, NOSPACE]);
    plan.checks.push(hash_check(scene, report, &names));
    let target = scene.target();
    let call = |call| Action::from(Effect::Space { cluster: target.clone(), call });
    let step = |key: &str, title: &str, actions| {
        Step::of(key, title, vec![Lane::at(target.place(), Part { actions, undo: Vec::new() })])
    };
    let healthy = scene.seats.iter().filter(|seat| membership::votes(seat) && seat.standing.healthy);
    let sources = healthy.filter(|seat| !params.members.contains(&seat.listed.id));
    if let Some(source) = sources.min_by_key(|seat| Some(seat.listed.id) != scene.roster.leader) {
        let size = space::status(scene, source).map_or(0, |status| status.db_size.0);
        for (done, seat) in seats.iter().enumerate() {
            plan.checks.push(space::disk_check(seat, disks, space::room_for_copy(size) + WAL_BYTES, Verdict::Fail));
            // The leader sends its database to the new member, so the leader must have the majority's data.
            let prepare = vec![
                call(SpaceCall::CompareHashes { except: names[done..].to_vec() }),
                membership::call(&target, MemberCall::MoveLeader(source.member())),
            ];
            let title = format!("Verify the majority's hashes, and make sure that {} is the leader", source.name());
            plan.steps.push(step(&format!("prepare_{}", seat.name()), &title, prepare));
            if let Err(why) = rebuild(&mut plan, scene, &target, seat, &params.token) {
                let advice = "Fix this problem, or replace the member on another host";
                plan.checks.push(Check::new("etcd_conf", seat.name(), Verdict::Fail, why, advice));
            }
        }
    }
    if let Some(first) = seats.first() {
        let advice = "Bring the other members back online first";
        plan.checks.push(scene.ruling(&first.name(), &quorum::Change::Remove(first.listed.id), advice));
        let left = scene.roster.without(first.listed.id);
        if let Some(why) = left.judge(&quorum::Change::AddLearner).refused {
            plan.checks.push(Check::new("quorum", "", Verdict::Fail, why, "The member could not be added again"));
        }
        plan.warnings.extend(membership::promotion_mark(scene));
        plan.confirm = Some(scene.record.name.clone());
        plan.expected_seconds = 20;
    }
    let mut disarmed = vec![CORRUPT.to_owned()];
    disarmed.extend((!space::has_alarm(scene, NOSPACE)).then(|| NOSPACE.to_owned()));
    let finish = [SpaceCall::CompareHashes { except: Vec::new() }, SpaceCall::Disarm { alarms: disarmed }];
    let title = "Verify that all members have the same hash, then disarm the CORRUPT alarm";
    let down: Vec<String> = scene.down().into_iter().filter(|name| !names.contains(name)).collect();
    let actions = std::iter::once(membership::agree(&target, &down)).chain(finish.map(call)).collect();
    plan.point_of_no_return.get_or_insert(0);
    plan.steps.extend([step("disarm", title, actions), space::verify_step(scene, &down, &params.token)]);
    Ok(plan)
}

fn hash_check(scene: &PlanningContext, report: &ConsistencyReport, rebuilt: &[String]) -> Check {
    let advice = match report.verdict {
        _ if rebuilt.is_empty() && report.verdict == ConsistencyVerdict::Consistent => {
            (!space::has_alarm(scene, CORRUPT)).then_some("There is nothing to repair")
        }
        _ if report.agrees_except(rebuilt) => None,
        ConsistencyVerdict::Consistent | ConsistencyVerdict::NoMajority => {
            Some("No majority with the same data is available to rebuild from. Restore a snapshot")
        }
        ConsistencyVerdict::Diverged | ConsistencyVerdict::Incomplete => {
            Some("Every member that is not rebuilt must be online and have the majority's hash")
        }
    };
    let verdict = if advice.is_some() { Verdict::Fail } else { Verdict::Pass };
    Check::new("consistency", "", verdict, report.summary(), advice.unwrap_or_default())
}

/// The settings with which etcd joins the cluster from an empty data directory.
fn join_settings(scene: &PlanningContext, who: &MemberRef, config: &MemberConfig) -> Vec<Change<'static>> {
    let mut peers = vec![format!("{}={}", who.name, who.peer_url)];
    for other in scene.seats.iter().filter(|seat| Some(seat.listed.id) != who.id) {
        peers.extend(other.listed.peer_urls.iter().map(|url| format!("{}={url}", other.name())));
    }
    peers.sort();
    let mut changes = membership::as_existing(&peers.join(",")).to_vec();
    changes.push(("initial-advertise-peer-urls", Some(who.peer_url.clone())));
    changes.extend(config.discovery().into_iter().map(|name| (name, None)));
    if config.get("force-new-cluster").is_some_and(|value| value != "false") {
        changes.push(("force-new-cluster", None));
    }
    changes
}

/// Adds the steps that rebuild one member.
fn rebuild(
    plan: &mut Plan,
    scene: &PlanningContext,
    target: &ClusterTarget,
    seat: &Seat,
    token: &str,
) -> Result<(), String> {
    seat.reached.clone()?;
    let (place, config) = (seat.place().ok_or("host not registered")?, seat.config.as_ref()?);
    let (name, old) = (seat.name(), seat.member());
    let new = MemberRef { id: None, ..old.clone() };
    let key = |verb: &str| format!("{verb}_{name}");
    let request = |verb: &str, title: String, call| membership::call_step(&key(verb), &title, target, call, None);
    let on_host = |verb: &str, title: String, actions| {
        let lane = Lane::at(place.clone(), Part { actions, undo: Vec::new() });
        Step::of(key(verb), title, vec![Lane { diagnose: vec![service::journal(&config.unit)], ..lane }])
    };
    if let Some(lane) = membership::set(seat, &join_settings(scene, &old, config), "configure", token)? {
        plan.steps.push(Step::of(key("configure"), format!("Configure {name} to join the cluster"), vec![lane]));
    }
    plan.point_of_no_return.get_or_insert(u32::try_from(plan.steps.len()).unwrap_or(0));
    let (data_dir, wal_dir) = (data_dir(config), wal_dir(config));
    let retirement = Retirement { unit: &config.unit, data_dir: &data_dir, wal_dir: wal_dir.as_deref(), token };
    plan.steps.extend([
        request("remove", format!("Remove {name} from the cluster"), MemberCall::Remove(old)),
        on_host("set_aside", format!("Stop {name} and move its data aside"), retirement.part().actions),
        request("add", format!("Add {name} as a learner"), MemberCall::AddLearner(new.clone())),
        on_host("start", format!("Start {name}"), service::enable_and_start(&config.unit, true).actions),
        membership::catch_up_step(target, &new),
        request("promote", format!("Promote {name} to a voting member"), MemberCall::Promote(new)),
    ]);
    // A new member that replays the raft log repeats its writes but no defragmentation, and can raise NOSPACE.
    let member = target.members.iter().find(|member| member.name == name).ok_or("client URL unknown")?.clone();
    let defragment = Effect::Space { cluster: target.clone(), call: SpaceCall::Defragment { member, data_dir: None } };
    let lane = Lane::at(target.place(), Part { actions: vec![defragment.into()], undo: Vec::new() });
    plan.steps.push(Step { skippable: true, ..Step::of(key("defragment"), format!("Defragment {name}"), vec![lane]) });
    plan.hosts.extend(seat.host.as_ref().map(|host| host.id.clone()));
    plan.notes.push(format!("{name} gets a new member ID. Its old data is kept in {data_dir}/aside-{token}."));
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::space::sample;
    use quorate_domain::{space::MemberHash, wide::Wide};

    /// A member whose hash is 0 is down.
    fn plan_of(hashes: &[u32], errors: &[&str]) -> Plan {
        let down: Vec<u8> = (1..).zip(hashes).filter(|(_, hash)| **hash == 0).map(|(n, _)| n).collect();
        let mut scene = sample::scene(hashes.len().try_into().expect("few"), &down, errors);
        for seat in &mut scene.seats {
            (seat.reached, seat.config) = (Ok(()), Ok(MemberConfig::of_yaml("data-dir: /var/lib/etcd\n")));
        }
        let row = |(seat, &hash): (&Seat, &u32)| MemberHash {
            id: seat.listed.id,
            name: seat.name(),
            hash: (hash != 0).then_some(hash),
            compact_revision: Wide(0),
            error: String::new(),
            lacks_revision: false,
            differs: false,
        };
        let report = ConsistencyReport::compare(Wide(5000), scene.seats.iter().zip(hashes).map(row).collect());
        let params =
            RepairCorruptionParams { cluster: scene.record.id.clone(), members: Vec::new(), token: "t".into() };
        compose(&scene, params, &report, &sample::disks(1 << 30)).expect("a plan")
    }

    /// The leader is corrupt, and has raised the alarm for a follower.
    pub(crate) fn sample_plan() -> Plan {
        plan_of(&[2, 1, 1], &["memberID:2 alarm:CORRUPT"])
    }

    #[test]
    fn the_hashes_choose_the_member_and_the_alarm_is_disarmed_last() {
        let plan = sample_plan();
        assert!(plan.startable(), "{:?}", plan.checks);
        let verbs =
            ["prepare", "configure", "remove", "set_aside", "add", "start", "catch_up", "promote", "defragment"];
        let mut steps = verbs.map(|verb| format!("{verb}_lab1")).to_vec();
        steps.extend(["disarm".into(), "verify".into()]);
        assert_eq!(sample::keys(&plan), steps);
        assert_eq!(plan.point_of_no_return, Some(2));
    }

    #[test]
    fn a_repair_needs_a_majority_and_something_to_repair() {
        let rebuilt = |hashes: &[u32], errors: &[&str]| {
            let plan = plan_of(hashes, errors);
            plan.startable().then(|| plan.params["members"].to_string())
        };
        let third = ["memberID:3 alarm:CORRUPT"];
        assert_eq!(rebuilt(&[1, 1, 2], &[]).as_deref(), Some(r#"["3"]"#));
        assert_eq!(rebuilt(&[1, 1, 0], &third).as_deref(), Some(r#"["3"]"#));
        assert_eq!(rebuilt(&[1, 2, 1, 3, 1], &third).as_deref(), Some(r#"["2","4"]"#));
        assert_eq!(rebuilt(&[1, 1, 1], &["memberID:9 alarm:CORRUPT"]).as_deref(), Some("[]"), "already replaced");
        assert_eq!(rebuilt(&[1, 1, 1], &[]), None);
        assert_eq!(rebuilt(&[1, 2, 3], &["alarm:CORRUPT"]), None);
        assert_eq!(rebuilt(&[1, 0, 1], &third), None);
        assert_eq!(rebuilt(&[1], &["memberID:1 alarm:CORRUPT"]), None);
    }
}
