//! Which steps a rescue has for what is left, and what forbids it.

use super::*;
use crate::{
    effect::{Action, Condition, Effect, Place},
    kinds::{install_cluster::tests::host, restore_in_place::tests::found},
    membership::sample,
    plan::{Lane, Step},
};
use quorate_domain::{
    Timestamp,
    plan::{Check, Verdict},
    snapshots::{Bump, LogEnd, LogPosition},
    version::{Arch, Version},
    wide::Wide,
};

fn remains(term: u64, index: u64) -> Remains {
    Remains {
        last: Some(LogPosition { term: Wide(term), index: Wide(index) }),
        commit: Some(Wide(index)),
        log_end: LogEnd::Whole,
        log_problem: String::new(),
        consistent_index: Some(Wide(index - 5)),
        revision: Some(Wide(1200)),
        etcd_cluster: "7".into(),
        db_problem: String::new(),
        alarms: Vec::new(),
        db_bytes: Wide(20 << 20),
        bytes: Wide(90 << 20),
    }
}

/// `lab1` … `labN` of which the first `up` are left, each with a longer log than the one before.
fn left(size: u8, up: u8) -> (ClusterRecord, Left) {
    let record = sample::scene(size, &[]).record;
    let reached = |n: u8| n <= up;
    let site = |(n, m): (u8, &ClusterMemberRecord)| {
        let found = if reached(n) { Ok(found(n)) } else { Err("no route to the host".into()) };
        Site { member: m.clone(), host: host(n), found }
    };
    let survivor = |(n, m): (u8, &ClusterMemberRecord)| Survivor {
        member: m.name.clone(),
        host: Some(host(n).id),
        host_name: host(n).name,
        presence: if reached(n) { Presence::Runs } else { Presence::Silent },
        remains: reached(n).then(|| remains(4, 100 + u64::from(n))),
        problem: if reached(n) { String::new() } else { "no route to the host".into() },
        aside: String::new(),
        unmounted: String::new(),
        unfenced: !reached(n),
    };
    let sites = (1..=size).zip(&record.members).map(site).collect();
    let mut survivors: Vec<Survivor> = (1..=size).zip(&record.members).map(survivor).collect();
    quorate_domain::snapshots::rank(&mut survivors);
    let archs = (1..=up).map(|n| (host(n).id, Arch::Amd64)).collect();
    let snapshots = vec![Snapshot { cluster: Some(record.id.clone()), ..restoring::tests::sample() }];
    let (held, marks, now) = (Default::default(), Vec::new(), Timestamp(0));
    let cluster = record.id.clone();
    let left = Left {
        cluster,
        sites,
        survivors,
        archs,
        held,
        quorum: false,
        membership: Default::default(),
        snapshots,
        marks,
        now,
    };
    (record, left)
}

#[derive(Default)]
struct Asked {
    way: Option<RescueWay>,
    unfenced: Vec<HostId>,
    left_out: Vec<HostId>,
}

fn plan_of(record: &ClusterRecord, left: &Left, asked: Asked) -> Plan {
    let way = asked.way.map_or_else(|| best_way(left), Ok).expect("a way");
    let release = matches!(way, RescueWay::Survivor { .. }).then(|| Release {
        version: Version::new(3, 5, 33),
        arch: Arch::Amd64,
        sha256: "ab".into(),
        base_url: "http://m".into(),
    });
    let snapshot = matches!(way, RescueWay::Snapshot { .. }).then(restoring::tests::sample);
    let params = RescueParams {
        cluster: record.id.clone(),
        way: Some(way.clone()),
        unfenced: asked.unfenced,
        left_out: asked.left_out,
        bump: Bump::Revisions { number: Wide(1_000_000) },
        token: "20261125-ab12cd34".into(),
    };
    compose(record, &params, &way, left, &Chosen { snapshot, release }).expect("a plan")
}

fn gone(from: u8, to: u8) -> Vec<HostId> {
    (from..=to).map(|n| host(n).id).collect()
}

/// One of three is left.
pub(crate) fn sample_plan() -> Plan {
    let (record, left) = left(3, 1);
    plan_of(&record, &left, Asked { unfenced: gone(2, 3), ..Asked::default() })
}

fn keys(plan: &Plan) -> Vec<&str> {
    plan.steps.iter().map(|step| step.key.as_str()).collect()
}

fn step<'p>(plan: &'p Plan, key: &str) -> &'p Step {
    plan.steps.iter().find(|step| step.key == key).expect(key)
}

fn text(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("json")
}

#[test]
fn from_one_of_three_everything_is_copied_before_anything_is_opened_and_a_person_lets_clients_in() {
    let plan = sample_plan();
    let wanted = [
        "hold",
        "stop",
        "copy",
        "take",
        "prepare",
        "set_aside",
        "place",
        "close",
        "start",
        "agree",
        "test_write",
        "alone",
        "fence",
        "open_lab1",
        "note",
        "verify",
    ];
    assert_eq!(keys(&plan), wanted);
    assert!(plan.startable(), "{:?}", plan.checks);
    assert_eq!((plan.confirm.as_deref(), plan.hosts.as_slice()), (Some("demo"), [host(1).id].as_slice()));
    assert_eq!(plan.point_of_no_return, Some(12));
    assert!(step(&plan, "alone").waits.is_some() && step(&plan, "open_lab1").waits.is_none());
    let begun = text(&step(&plan, "prepare").lanes);
    assert!(begun.contains("--initial-cluster\",\"lab1=http://10.77.0.11:2380\""), "{begun}");
    assert!(begun.contains(".rescue-20261125-ab12cd34/saved.db"), "{begun}");
}

/// Where a new cluster is forced, in all of a plan: path and content.
fn forced(plan: &Plan) -> Vec<(String, String)> {
    let undo = plan.steps.iter().flat_map(|step| &step.lanes).flat_map(|lane| &lane.undo);
    let actions = plan.steps.iter().flat_map(|step| &step.lanes).flat_map(|lane| &lane.actions);
    let mut found = Vec::new();
    for action in actions.chain(undo) {
        if !text(action).contains("force-new-cluster") && !text(action).contains("force_new_cluster") {
            continue;
        }
        let Action { effect: Effect::PutFile { path, content, .. }, .. } = action else {
            panic!("never by a command: {action:?}")
        };
        found.push((path.clone(), content.clone()));
    }
    found
}

#[test]
fn no_live_data_directory_and_no_members_etcd_conf_ever_sees_the_flag() {
    for (size, up) in [(3, 1), (5, 2)] {
        let (record, left) = left(size, up);
        let room = "/var/lib/etcd/.rescue-20261125-ab12cd34";
        let plan = plan_of(&record, &left, Asked { unfenced: gone(up + 1, size), ..Asked::default() });
        let [(path, content)] = forced(&plan).try_into().expect("one file");
        assert_eq!(path, format!("{room}/etcd.conf"));
        assert!(content.contains(&format!("data-dir: '{room}/data'")), "{content}");
        // Nobody else is told to read that file, or to begin with its directory.
        for lane in plan.steps.iter().filter(|step| step.key != "take" && step.key != "note").flat_map(|s| &s.lanes) {
            assert!(!text(&lane.actions).contains(".rescue-20261125-ab12cd34/etcd.conf"), "{lane:?}");
            assert!(!text(&lane.actions).contains(".rescue-20261125-ab12cd34/data"), "{lane:?}");
        }
        for way in
            [RescueWay::Database { host: host(1).id }, RescueWay::Snapshot { snapshot: left.snapshots[0].id.clone() }]
        {
            let plan =
                plan_of(&record, &left, Asked { way: Some(way), unfenced: gone(up + 1, size), ..Asked::default() });
            assert_eq!(forced(&plan), []);
        }
    }
}

#[test]
fn two_of_five_both_go_on_and_the_second_gets_what_the_best_one_gave() {
    let (record, left) = left(5, 2);
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 5), ..Asked::default() });
    assert!(plan.startable(), "{:?}", plan.checks);
    assert!(plan.title.contains("lab2"), "{}", plan.title);
    assert_eq!(step(&plan, "take").lanes.len(), 1);
    let lanes: Vec<(&str, bool)> =
        step(&plan, "prepare").lanes.iter().map(|lane| (lane.place.name(), text(lane).contains("\"carry\""))).collect();
    assert_eq!(lanes, [("lab1", true), ("lab2", false)]);
    assert_eq!(step(&plan, "copy").lanes.len(), 2);
}

#[test]
fn who_gets_the_data_of_another_needs_room_where_it_comes_in() {
    let (record, mut left) = left(5, 2);
    let failed = |left: &Left| -> Vec<String> {
        let plan = plan_of(&record, left, Asked { unfenced: gone(3, 5), ..Asked::default() });
        plan.checks.iter().filter(|c| c.verdict == Verdict::Fail).map(|c| format!("{} {}", c.name, c.subject)).collect()
    };
    left.sites[1].found.as_mut().expect("found").staging = Some(0);
    assert_eq!(failed(&left), [] as [&str; 0], "it has the data that is taken");
    left.sites[0].found.as_mut().expect("found").staging = Some(0);
    assert_eq!(failed(&left), ["staging_disk lab1"]);
}

#[test]
fn the_other_ways_need_no_etcd_of_their_own() {
    let (record, left) = left(3, 1);
    let way = |way| plan_of(&record, &left, Asked { way: Some(way), unfenced: gone(2, 3), ..Asked::default() });
    let database = way(RescueWay::Database { host: host(1).id });
    assert!(!keys(&database).contains(&"take"));
    let begun = text(&step(&database, "prepare").lanes);
    assert!(begun.contains("copy-20261125-ab12cd34/member/snap/db") && begun.contains("--skip-hash-check"), "{begun}");
    let snapshot = way(RescueWay::Snapshot { snapshot: left.snapshots[0].id.clone() });
    assert!(keys(&snapshot).starts_with(&["fetch", "hold", "stop", "copy", "prepare"]));
    assert!(keys(&snapshot).contains(&"content"));
    assert!(snapshot.startable(), "{:?}", snapshot.checks);
}

#[test]
fn what_forbids_a_rescue_is_a_failed_check() {
    let failed = |change: fn(&mut Left), unfenced: Vec<HostId>| -> Vec<String> {
        let (record, mut left) = left(3, 1);
        change(&mut left);
        let plan = plan_of(
            &record,
            &left,
            Asked { way: Some(RescueWay::Survivor { host: host(1).id }), unfenced, ..Asked::default() },
        );
        plan.checks.iter().filter(|c| c.verdict == Verdict::Fail).map(|c| c.name.clone()).collect()
    };
    assert_eq!(failed(|_| {}, gone(2, 3)), [] as [&str; 0]);
    assert_eq!(failed(|_| {}, gone(2, 2)), ["fenced"], "until a person says so of each");
    assert_eq!(failed(|_| {}, gone(1, 3)), ["fenced"], "one that is reached is not off");
    assert_eq!(failed(|left| left.quorum = true, gone(2, 3)), ["no_quorum"]);
    let damaged = |left: &mut Left| {
        let remains = left.survivors[0].remains.as_mut().expect("read");
        (remains.log_end, remains.log_problem) = (LogEnd::Damaged, "a wrong checksum".into());
    };
    assert_eq!(failed(damaged, gone(2, 3)), ["way"]);
    assert_eq!(failed(|left| left.sites[0].found.as_mut().expect("found").free = Some(1 << 20), gone(2, 3)), ["disk"]);
}

#[test]
fn nothing_is_held_or_stopped_while_a_majority_answers_whenever_that_begins() {
    let (record, mut left) = left(5, 2);
    left.sites[0].found.as_mut().expect("found").etcdutl_version = None;
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 5), ..Asked::default() });
    for key in ["hold", "stop"] {
        for lane in &step(&plan, key).lanes {
            let Effect::Guard { condition: Condition::NoQuorum { cluster, .. }, .. } = &lane.actions[0].effect else {
                panic!("{key} begins with {:?}", lane.actions[0])
            };
            assert_eq!(cluster.members.len(), 5, "those that are gone are asked, too");
        }
    }
    let first = plan.steps.iter().flat_map(|step| &step.lanes).flat_map(|lane| &lane.actions).next().expect("one");
    assert!(matches!(first.effect, Effect::Guard { .. }), "{first:?}");
}

#[test]
fn a_snapshot_that_no_host_can_read_is_a_way_that_is_not_open() {
    let (record, mut left) = left(3, 1);
    let newer = Snapshot {
        id: quorate_domain::SnapshotId::from_random([8; 10]),
        version: Some(Version::new(3, 6, 0)),
        ..left.snapshots[0].clone()
    };
    left.snapshots.insert(0, newer.clone());
    left.survivors.iter_mut().for_each(|survivor| survivor.remains = None);
    let refused = |id: &quorate_domain::SnapshotId| {
        let ways = left.ways(None);
        let out = ways.iter().find(|out| out.way == RescueWay::Snapshot { snapshot: id.clone() });
        out.expect("a way").refused.clone()
    };
    assert_eq!(refused(&newer.id), "snapshot is from etcd 3.6; target version is 3.5.16");
    assert_eq!(refused(&left.snapshots[1].id), "");
    let open = best_way(&left).expect("a way");
    assert_eq!(open, RescueWay::Snapshot { snapshot: left.snapshots[1].id.clone() });
    // One that somebody names is a way, whose ever it is.
    let named = Snapshot { id: quorate_domain::SnapshotId::from_random([9; 10]), cluster: None, ..newer };
    assert_eq!(left.ways(Some(&named)).len(), left.ways(None).len() + 1);
    assert_eq!(left.ways(Some(&left.snapshots[0].clone())).len(), left.ways(None).len());
    assert_eq!(record.id, left.cluster);
}

#[test]
fn while_a_majority_only_has_to_be_started_that_is_the_advice() {
    let (record, mut left) = left(3, 2);
    let second = left.survivors.iter_mut().find(|s| s.member == "lab2").expect("there");
    second.presence = Presence::Stopped;
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 3), ..Asked::default() });
    let refused = plan.checks.iter().find(|check| check.name == "no_quorum").expect("there");
    assert_eq!(refused.verdict, Verdict::Fail);
    assert!(refused.advice.starts_with("Start etcd on lab2"), "{}", refused.advice);
}

#[test]
fn a_host_that_is_reached_and_cannot_take_part_is_stopped_and_kept() {
    let (record, mut left) = left(5, 2);
    left.sites[0].found.as_mut().expect("found").etcdutl_version = None;
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 5), ..Asked::default() });
    assert!(plan.startable(), "{:?}", plan.checks);
    let of = |key: &str| -> Vec<&Lane> {
        step(&plan, key).lanes.iter().filter(|lane| lane.place == Place::of(&host(1))).collect()
    };
    assert_eq!((of("hold").len(), of("stop").len(), of("copy").len(), of("prepare").len()), (1, 1, 1, 0));
    let rest = text(&of("note"));
    assert!(rest.contains("disable") && rest.contains("aside-20261125-ab12cd34"), "{rest}");
    assert_eq!(plan.hosts.len(), 2);
}

#[test]
fn the_runbook_is_valid_shell_also_where_a_file_is_carried() {
    let (record, left) = left(5, 2);
    let script = crate::runbook::render(&plan_of(&record, &left, Asked { unfenced: gone(3, 5), ..Asked::default() }));
    let check = std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs");
    assert!(check.success(), "{script}");
    assert!(script.contains("carried=$(mktemp)") && script.contains("Open to clients"), "{script}");
}

#[test]
fn a_member_whose_host_nobody_knows_keeps_a_rescue_from_starting() {
    let (record, mut left) = left(3, 1);
    left.sites.retain(|site| site.member.name != "lab3");
    let third = left.survivors.iter_mut().find(|s| s.member == "lab3").expect("there");
    (third.host, third.presence) = (None, Presence::Unknown);
    let plan = plan_of(&record, &left, Asked { unfenced: gone(2, 2), ..Asked::default() });
    let failed: Vec<&Check> = plan.checks.iter().filter(|check| check.verdict == Verdict::Fail).collect();
    assert_eq!(failed.len(), 1, "{:?}", plan.checks);
    assert_eq!((failed[0].name.as_str(), failed[0].subject.as_str()), ("fenced", "lab3"));
    assert!(failed[0].advice.starts_with("Add the host first"), "{}", failed[0].advice);
}

#[test]
fn data_that_could_not_be_read_is_left_where_it_is_and_what_it_knows_is_not_called_nothing() {
    let (record, mut left) = left(5, 2);
    let second = left.survivors.iter_mut().find(|s| s.member == "lab2").expect("there");
    (second.remains, second.problem, second.presence) = (None, "Input/output error".into(), Presence::Fails);
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 5), ..Asked::default() });
    assert!(plan.startable(), "{:?}", plan.checks);
    let check = |name: &str, subject: &str| {
        let found = plan.checks.iter().find(|check| check.name == name && check.subject == subject).expect("there");
        (found.verdict, found.answer.clone())
    };
    let (verdict, answer) = check("survivor", "lab2");
    assert!(verdict == Verdict::Warn && answer.contains("cannot read its data: Input/output error"), "{answer}");
    let lost = check("way", "").1;
    assert!(lost.contains("The data of lab2 could not be read") && !lost.contains("No entries"), "{lost}");
    let of = |key: &str| step(&plan, key).lanes.iter().filter(|lane| lane.place == Place::of(&host(2))).count();
    assert_eq!((of("hold"), of("stop"), of("copy"), of("prepare"), of("note")), (1, 1, 0, 0, 1));
}

#[test]
fn a_member_that_is_left_out_is_seen_to_be_stopped() {
    let (record, mut left) = left(5, 2);
    left.sites[0].found.as_mut().expect("found").etcdutl_version = None;
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 5), ..Asked::default() });
    let stop = |n: u8| {
        let lane = step(&plan, "stop").lanes.iter().find(|lane| lane.place == Place::of(&host(n))).expect("a lane");
        let waits = lane.actions.iter().filter(|action| matches!(action.effect, Effect::Wait { .. }));
        (waits.count(), text(&lane.actions).contains("/proc/"), text(&lane.actions).contains("\"2380\""))
    };
    assert_eq!((stop(1), stop(2)), ((1, true, true), (1, true, true)));
}

#[test]
fn hosts_that_a_stuck_restore_holds_can_be_rescued_and_stay_held_by_an_undo() {
    let (record, mut left) = left(3, 2);
    for n in 1..=2u8 {
        left.held.insert(host(n).id);
        let found = left.sites[usize::from(n) - 1].found.as_mut().expect("found");
        (found.held, found.ran) = (true, false);
    }
    for survivor in &mut left.survivors {
        if survivor.presence == Presence::Runs {
            survivor.presence = Presence::Held;
        }
    }
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 3), ..Asked::default() });
    assert!(plan.startable(), "{:?}", plan.checks);
    let majority = plan.checks.iter().find(|check| check.name == "no_quorum").expect("there");
    assert!(majority.verdict == Verdict::Warn && majority.answer.contains("lab2"), "{majority:?}");
    assert!(!majority.advice.contains("Start etcd"), "it would not start: {}", majority.advice);
    assert!(step(&plan, "hold").lanes.iter().all(|lane| lane.undo.is_empty() && !lane.actions.is_empty()));
    assert!(text(&step(&plan, "start").lanes).contains("quorate-hold"), "the rescue's own end lifts it");
    // One that cannot take part was held just the same.
    left.sites[0].found.as_mut().expect("found").etcdutl_version = None;
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 3), ..Asked::default() });
    assert!(step(&plan, "hold").lanes.iter().all(|lane| lane.undo.is_empty()), "{:?}", step(&plan, "hold"));
}

#[test]
fn what_goes_to_another_host_has_as_long_as_a_slow_line_needs() {
    let (record, mut left) = left(5, 2);
    left.survivors[0].remains.as_mut().expect("read").bytes = Wide(10 << 30);
    left.sites.iter_mut().for_each(|site| {
        if let Ok(found) = &mut site.found {
            found.free = Some(1 << 40);
        }
    });
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 5), ..Asked::default() });
    let carry = text(&step(&plan, "prepare").lanes);
    assert!(carry.contains("\"deadline_seconds\":10300}"), "{carry}");
}

#[test]
fn from_a_snapshot_the_content_is_asked_for_at_the_revision_that_it_begins_at() {
    let (record, left) = left(3, 1);
    let way = RescueWay::Snapshot { snapshot: left.snapshots[0].id.clone() };
    let plan = plan_of(&record, &left, Asked { way: Some(way), unfenced: gone(2, 3), ..Asked::default() });
    assert!(text(step(&plan, "content")).contains("\"revision\":\"1001000\""));
}

mod bad_days;
