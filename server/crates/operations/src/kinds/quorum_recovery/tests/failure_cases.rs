//! Tests for members that return during a recovery, unmounted or unreadable disks, and data that an earlier operation
//! moved aside.

use super::*;
use quorate_domain::operations::{LogKind, OperationAction, Progress, available_actions};

fn no_quorum_guard(step: &Step) -> (Vec<&str>, &str) {
    let Effect::Guard { condition: Condition::NoQuorum { cluster, .. }, otherwise } = &step.lanes[0].actions[0].effect
    else {
        panic!("{} begins with {:?}", step.key, step.lanes[0].actions[0])
    };
    (cluster.members.iter().map(|member| member.name.as_str()).collect(), otherwise)
}

#[test]
fn fencing_runs_only_after_confirmation_and_if_the_excluded_members_have_no_quorum() {
    let plan = sample_plan();
    let position = |key: &str| plan.steps.iter().position(|step| step.key == key).expect(key);
    let changes_inventory = |step: &Step| {
        to_json(&step.lanes).contains("leave_host_task")
            || to_json(&step.lanes).contains(r#""update_cluster":{"members""#)
    };
    let changing_steps: Vec<&str> =
        plan.steps.iter().filter(|step| changes_inventory(step)).map(|step| step.key.as_str()).collect();
    assert_eq!(changing_steps, ["fence"]);
    let fence = step(&plan, "fence");
    assert_eq!(to_json(&fence.lanes).matches("leave_host_task").count(), 2);
    assert!(fence.lanes.iter().all(|lane| lane.undo.is_empty()), "fencing has no rollback");
    assert_eq!(
        (plan.point_of_no_return, position("alone") + 1),
        (u32::try_from(position("fence")).ok(), position("fence"))
    );
    // The included members respond as the new cluster, so only the excluded ones are probed.
    for (key, advice) in [("alone", "Roll back this operation"), ("fence", "Choose Finish manually")] {
        let (probed, otherwise) = no_quorum_guard(step(&plan, key));
        assert_eq!(probed, ["lab2", "lab3"]);
        assert!(otherwise.contains(advice), "{otherwise}");
    }
    // If the excluded members regain quorum after the confirmation, a rollback is still possible.
    let mut progress = Progress::new(plan.steps.len());
    for number in 0..position("alone") {
        progress.apply(number, LogKind::Started).expect("a valid transition");
        progress.apply(number, LogKind::Succeeded).expect("a valid transition");
    }
    for kind in [LogKind::Paused, LogKind::Proceeded, LogKind::Started, LogKind::Failed] {
        progress.apply(position("alone"), kind).expect("a valid transition");
    }
    assert!(available_actions(&progress, &[], plan.point_of_no_return).contains(&OperationAction::Undo));
}

#[test]
fn newer_data_can_be_given_up_but_a_returned_quorum_cannot() {
    let plan = sample_plan();
    let (newer_data, alone) = (step(&plan, "newer_data"), step(&plan, "alone"));
    assert!(newer_data.skippable && !alone.skippable && alone.confirmation.is_none());
    assert_eq!(no_quorum_guard(newer_data), no_quorum_guard(alone));

    let Effect::Guard { condition: Condition::NoNewerData { members, source }, .. } =
        &newer_data.lanes[0].actions[1].effect
    else {
        panic!("{newer_data:?}")
    };
    assert_eq!(members, &["lab2", "lab3"]);
    assert_eq!(source.as_ref().map(|log| log.last), member_data(4, 101).last);
}

#[test]
fn host_that_the_recovery_stops_itself_is_not_watched() {
    let (record, mut report) = survivor_report(3, 2);
    let second = report.survivors.iter_mut().find(|survivor| survivor.member == "lab2").expect("lab2");
    (second.data, second.problem) = (None, "Input/output error".into());
    let plan = plan_for(&record, &report, RecoveryRequest { unfenced: host_ids(3, 3), ..RecoveryRequest::default() });
    assert_eq!(no_quorum_guard(step(&plan, "alone")).0, ["lab2", "lab3"]);
    assert_eq!(Vec::from_iter(plan.watched_members()), ["lab3"]);
}

#[test]
fn no_fencing_if_all_members_are_included() {
    let (record, mut report) = survivor_report(3, 3);
    report.survivors.iter_mut().for_each(|survivor| survivor.state = SurvivorState::Failed);
    let plan = plan_for(&record, &report, RecoveryRequest::default());
    assert!(!keys(&plan).contains(&"alone") && !keys(&plan).contains(&"fence"), "{:?}", keys(&plan));
    let first = plan.steps.iter().position(|step| step.confirmation.is_some()).expect("a confirmation step");
    assert!(plan.steps[first].key.starts_with("open_") && plan.point_of_no_return == u32::try_from(first).ok());
    let script = crate::engine::runbook::render(&plan);
    assert!(std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs").success());
}

#[test]
fn unmounted_disk_must_be_mounted_or_its_host_excluded() {
    let (record, mut report) = survivor_report(3, 2);
    let second = report.survivors.iter_mut().find(|survivor| survivor.member == "lab2").expect("lab2");
    (second.data, second.state, second.problem) = (None, SurvivorState::Failed, "/var/lib/etcd is not mounted".into());
    second.unmounted = "/var/lib/etcd".into();
    let failed_checks = |left_out: Vec<HostId>| -> Vec<(String, String)> {
        let plan = plan_for(
            &record,
            &report,
            RecoveryRequest { unfenced: host_ids(3, 3), left_out, ..RecoveryRequest::default() },
        );
        assert!(!to_json(&step(&plan, "place").lanes).contains("\"lab2\""), "lab2 is not restored");
        let failed = plan.checks.iter().filter(|check| check.verdict == Verdict::Fail);
        failed.map(|check| (check.name.clone(), check.subject.clone())).collect()
    };
    let pair = |name: &str, subject: &str| (name.to_owned(), subject.to_owned());
    assert_eq!(
        failed_checks(Vec::new()),
        [pair("no_quorum", ""), pair("survivor", "lab2")],
        "mounting the disk would restore quorum"
    );
    assert_eq!(failed_checks(host_ids(2, 2)), []);
    assert_eq!(
        failed_checks(host_ids(1, 2)),
        [pair("survivor", "lab1")],
        "a host with a mounted disk cannot be excluded"
    );
}

#[test]
fn only_the_data_of_the_recovery_source_is_read() {
    let (record, report) = survivor_report(5, 2);
    let reading_hosts = |source: RecoverySource| -> Vec<String> {
        let plan = plan_for(
            &record,
            &report,
            RecoveryRequest { source: Some(source), unfenced: host_ids(3, 5), ..RecoveryRequest::default() },
        );
        let lanes = plan.steps.iter().flat_map(|step| &step.lanes);
        let reading = lanes.filter(|lane| to_json(lane).contains("\"/var/lib/etcd/member/snap\""));
        reading.map(|lane| lane.location.name().to_owned()).collect()
    };
    assert_eq!(reading_hosts(RecoverySource::Survivor { host: host(2).id }), ["lab2"]);
    assert_eq!(reading_hosts(RecoverySource::Database { host: host(1).id }), ["lab1"]);
    assert_eq!(reading_hosts(RecoverySource::Snapshot { snapshot: report.snapshots[0].id.clone() }), [""; 0]);
}

#[test]
fn most_recent_source_is_the_default() {
    let (_, mut report) = survivor_report(3, 1);
    assert_eq!(best_source(&report).expect("a recovery source"), RecoverySource::Survivor { host: host(1).id });
    report.snapshots[0].revision = Some(JsonU64(9000));
    assert_eq!(
        best_source(&report).expect("a recovery source"),
        RecoverySource::Snapshot { snapshot: report.snapshots[0].id.clone() }
    );
}

#[test]
fn warns_about_data_that_an_earlier_operation_moved_aside() {
    let (record, mut report) = survivor_report(3, 2);
    let second = report.survivors.iter_mut().find(|survivor| survivor.member == "lab2").expect("lab2");
    (second.data, second.state, second.moved_data_path) =
        (None, SurvivorState::Stopped, "/var/lib/etcd/aside-t/member".into());
    let plan = plan_for(&record, &report, RecoveryRequest { unfenced: host_ids(3, 3), ..RecoveryRequest::default() });
    let check = plan.checks.iter().find(|check| check.name == "survivor" && check.subject == "lab2").expect("a check");
    assert!(check.verdict == Verdict::Warn && check.message.contains("moved to /var/lib/etcd/aside-t"), "{check:?}");
    let source_check = plan.checks.iter().find(|check| check.name == "way").expect("a check");
    assert!(
        source_check.message.contains("The data of lab2 was moved aside by an earlier operation"),
        "{}",
        source_check.message
    );
}
