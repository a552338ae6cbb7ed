//! Members that come back too early, disks that are not mounted or cannot be read, and data that an earlier operation set aside.

use super::*;
use quorate_domain::operation::{Choice, LogKind, Progress, choices};

/// Names of the members that have to have no quorum, and what is said otherwise.
fn given_up(step: &Step) -> (Vec<&str>, &str) {
    let Effect::Guard { condition: Condition::NoQuorum { cluster, .. }, otherwise } = &step.lanes[0].actions[0].effect
    else {
        panic!("{} begins with {:?}", step.key, step.lanes[0].actions[0])
    };
    (cluster.members.iter().map(|member| member.name.as_str()).collect(), otherwise)
}

#[test]
fn nobody_is_given_up_before_a_person_opened_it_nor_while_they_have_a_quorum() {
    let plan = sample_plan();
    let at = |key: &str| plan.steps.iter().position(|step| step.key == key).expect(key);
    let acts = |step: &Step| {
        text(&step.lanes).contains("leave_host_task") || text(&step.lanes).contains(r#""update_cluster":{"members""#)
    };
    let acting: Vec<&str> = plan.steps.iter().filter(|step| acts(step)).map(|step| step.key.as_str()).collect();
    assert_eq!(acting, ["fence"]);
    let fence = step(&plan, "fence");
    assert_eq!(text(&fence.lanes).matches("leave_host_task").count(), 2);
    assert!(fence.lanes.iter().all(|lane| lane.undo.is_empty()), "there is no way back");
    assert_eq!((plan.point_of_no_return, at("alone") + 1), (u32::try_from(at("fence")).ok(), at("fence")));
    // Those who go on answer for the new cluster: only the others are asked.
    for (key, advice) in [("alone", "Roll back this operation"), ("fence", "Choose Finish manually")] {
        let (asked, otherwise) = given_up(step(&plan, key));
        assert_eq!(asked, ["lab2", "lab3"]);
        assert!(otherwise.contains(advice), "{otherwise}");
    }
    // It was pressed, and the others were back: all of it can still be taken back.
    let mut progress = Progress::new(plan.steps.len());
    for number in 0..at("alone") {
        progress.apply(number, LogKind::Started).expect("legal");
        progress.apply(number, LogKind::Succeeded).expect("legal");
    }
    for kind in [LogKind::Paused, LogKind::Proceeded, LogKind::Started, LogKind::Failed] {
        progress.apply(at("alone"), kind).expect("legal");
    }
    assert!(choices(&progress, &[], plan.point_of_no_return).contains(&Choice::Undo));
}

#[test]
fn where_all_go_on_nobody_is_given_up() {
    let (record, mut left) = left(3, 3);
    left.survivors.iter_mut().for_each(|survivor| survivor.presence = Presence::Fails);
    let plan = plan_of(&record, &left, Asked::default());
    assert!(!keys(&plan).contains(&"alone") && !keys(&plan).contains(&"fence"), "{:?}", keys(&plan));
    let first = plan.steps.iter().position(|step| step.waits.is_some()).expect("one waits");
    assert!(plan.steps[first].key.starts_with("open_") && plan.point_of_no_return == u32::try_from(first).ok());
    let script = crate::runbook::render(&plan);
    assert!(std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs").success());
}

#[test]
fn a_host_without_its_disk_is_mounted_or_said_to_be_left_out() {
    let (record, mut left) = left(3, 2);
    let second = left.survivors.iter_mut().find(|survivor| survivor.member == "lab2").expect("there");
    (second.remains, second.presence, second.problem) = (None, Presence::Fails, "/var/lib/etcd is not mounted".into());
    second.unmounted = "/var/lib/etcd".into();
    let refused = |left_out: Vec<HostId>| -> Vec<(String, String)> {
        let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 3), left_out, ..Asked::default() });
        assert!(
            !text(&step(&plan, "prepare").lanes).contains("\"lab2\""),
            "nothing is restored over the bare directory"
        );
        let failed = plan.checks.iter().filter(|check| check.verdict == Verdict::Fail);
        failed.map(|check| (check.name.clone(), check.subject.clone())).collect()
    };
    let of = |name: &str, subject: &str| (name.to_owned(), subject.to_owned());
    assert_eq!(refused(Vec::new()), [of("no_quorum", ""), of("survivor", "lab2")], "with it there is a majority");
    assert_eq!(refused(gone(2, 2)), []);
    assert_eq!(refused(gone(1, 2)), [of("survivor", "lab1")], "one that has its disk counts");
}

#[test]
fn a_copy_has_to_be_whole_only_where_the_new_cluster_begins_with_it() {
    let (record, left) = left(5, 2);
    let needed = |way: RescueWay| -> Vec<bool> {
        let plan = plan_of(&record, &left, Asked { way: Some(way), unfenced: gone(3, 5), ..Asked::default() });
        let lanes = step(&plan, "copy").lanes.iter();
        lanes.map(|lane| !text(lane).contains("the original stays in place until it is moved aside")).collect()
    };
    assert_eq!(needed(RescueWay::Survivor { host: host(2).id }), [false, true]);
    assert_eq!(needed(RescueWay::Database { host: host(1).id }), [true, false]);
    assert_eq!(needed(RescueWay::Snapshot { snapshot: left.snapshots[0].id.clone() }), [false, false]);
}

#[test]
fn the_way_that_reaches_furthest_is_the_first_choice() {
    let (_, mut left) = left(3, 1);
    assert_eq!(best_way(&left).expect("a way"), RescueWay::Survivor { host: host(1).id });
    left.snapshots[0].revision = Some(Wide(9000));
    assert_eq!(best_way(&left).expect("a way"), RescueWay::Snapshot { snapshot: left.snapshots[0].id.clone() });
}

#[test]
fn data_that_was_set_aside_is_said_of_a_host_that_goes_on_without_any() {
    let (record, mut left) = left(3, 2);
    let second = left.survivors.iter_mut().find(|survivor| survivor.member == "lab2").expect("there");
    (second.remains, second.presence, second.aside) = (None, Presence::Stopped, "/var/lib/etcd/aside-t/member".into());
    let plan = plan_of(&record, &left, Asked { unfenced: gone(3, 3), ..Asked::default() });
    let check = plan.checks.iter().find(|check| check.name == "survivor" && check.subject == "lab2").expect("there");
    assert!(check.verdict == Verdict::Warn && check.answer.contains("moved to /var/lib/etcd/aside-t"), "{check:?}");
    let way = plan.checks.iter().find(|check| check.name == "way").expect("there");
    assert!(way.answer.contains("The data of lab2 was moved aside by an earlier operation"), "{}", way.answer);
}
