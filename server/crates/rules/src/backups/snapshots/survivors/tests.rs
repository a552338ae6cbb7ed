//! Tests of survivor ranking and restart advice.

use super::*;
use quorate_domain::backups::snapshots::{LogPosition, WalState};
use quorate_domain::json_u64::JsonU64;

/// Builds a member. `position` is its last term, last index, commit index and consistent index.
pub(super) fn member(n: u8, state: SurvivorState, position: Option<(u64, u64, u64, u64)>) -> Survivor {
    let data = position.map(|(term, index, commit, consistent)| SurvivingData {
        last: Some(LogPosition { term: JsonU64(term), index: JsonU64(index) }),
        commit: Some(JsonU64(commit)),
        log_end: WalState::Intact,
        log_problem: String::new(),
        consistent_index: Some(JsonU64(consistent)),
        revision: Some(JsonU64(420 + consistent)),
        etcd_cluster: "cafe".into(),
        db_problem: String::new(),
        alarms: Vec::new(),
        db_bytes: JsonU64(1),
        bytes: JsonU64(2),
        wal_commit: None,
    });
    Survivor {
        member: format!("m{n}"),
        host: Some(HostId::from_random([n; 10])),
        host_name: format!("lab{n}"),
        state,
        data,
        problem: String::new(),
        moved_data_path: String::new(),
        unmounted: String::new(),
        unfenced: false,
    }
}

/// Builds a member whose host is reachable but whose data disk is not mounted.
fn unmounted(n: u8, state: SurvivorState) -> Survivor {
    let problem = "/var/lib/etcd is not mounted".into();
    Survivor { problem, unmounted: "/var/lib/etcd".into(), ..member(n, state, None) }
}

#[test]
fn survivors_rank_by_term_then_index_then_applied_index() {
    let mut members = vec![
        member(1, SurvivorState::Unreachable, None),
        member(2, SurvivorState::Running, Some((4, 900, 890, 880))),
        member(3, SurvivorState::Running, Some((5, 300, 290, 280))),
        member(4, SurvivorState::Running, Some((5, 300, 290, 285))),
    ];
    rank_survivors(&mut members);
    let names: Vec<&str> = members.iter().map(|m| m.member.as_str()).collect();
    assert_eq!(names, ["m4", "m3", "m2", "m1"]);
    members[0].data.as_mut().expect("read").log_end = WalState::Damaged;
    rank_survivors(&mut members);
    assert_eq!(members[0].member, "m3", "a damaged WAL ranks below usable data");
}

#[test]
fn restart_advice_lists_the_members_to_start_for_quorum() {
    let position = Some((1, 5, 5, 5));
    let members_with = |a, b| [member(1, SurvivorState::Running, position), member(2, a, position), member(3, b, None)];
    let advice =
        restart_advice(&members_with(SurvivorState::Stopped, SurvivorState::Unreachable), &Default::default(), &[])
            .expect("advice");
    assert!(advice.starts_with("Start etcd on lab2: 2 of 3"), "{advice}");
    assert!(
        restart_advice(&members_with(SurvivorState::Failed, SurvivorState::Unreachable), &Default::default(), &[])
            .is_none(),
        "etcd already failed to start"
    );
    assert!(
        restart_advice(&members_with(SurvivorState::Unreachable, SurvivorState::Unreachable), &Default::default(), &[])
            .is_none()
    );
    assert!(
        restart_advice(&members_with(SurvivorState::Running, SurvivorState::Unreachable), &Default::default(), &[])
            .expect("advice")
            .contains("peer ports")
    );
    let empty = [
        member(1, SurvivorState::Running, position),
        member(2, SurvivorState::Stopped, None),
        member(3, SurvivorState::Stopped, None),
    ];
    assert!(restart_advice(&empty, &Default::default(), &[]).is_none(), "members without data cannot restore quorum");
}

#[test]
fn member_with_unreadable_data_counts_toward_quorum_unless_etcd_failed_to_start() {
    let position = Some((5, 300, 290, 290));
    let unreadable = Survivor { problem: "Input/output error".into(), ..member(2, SurvivorState::Failed, None) };
    let members =
        [member(1, SurvivorState::Running, position), unreadable.clone(), member(3, SurvivorState::Unreachable, None)];
    assert_eq!((members[1].read_error(), members[2].read_error()), (Some("Input/output error"), None));
    assert!(restart_advice(&members, &Default::default(), &[]).is_none(), "etcd failed to start with this data");
    // The data of a stopped member may be valid, and starting it to find out is harmless.
    let members = [members[0].clone(), Survivor { state: SurvivorState::Stopped, ..unreadable }, members[2].clone()];
    let advice = restart_advice(&members, &Default::default(), &[]).expect("advice");
    assert!(
        advice.starts_with("Start etcd on lab2: 2 of 3 members may still have") && advice.contains("Input/output"),
        "{advice}"
    );
}

#[test]
fn restart_advice_suggests_mounting_disks_first_and_ignores_excluded_hosts() {
    let position = Some((5, 300, 290, 290));
    let unmounted_member = unmounted(2, SurvivorState::Failed);
    let members = [
        member(1, SurvivorState::Running, position),
        unmounted_member.clone(),
        member(3, SurvivorState::Unreachable, None),
    ];
    assert!(unmounted_member.read_error().is_some(), "an unmounted disk counts as unreadable, not as empty");
    let advice =
        restart_advice(&members, &Default::default(), &[]).expect("etcd failed only because the disk is unmounted");
    let expected = "Mount /var/lib/etcd on lab2 first, then restart etcd on lab2: with those disks, 2 of 3";
    assert!(advice.starts_with(expected), "{advice}");
    let hosts = [HostId::from_random([1; 10]), HostId::from_random([2; 10])];
    assert!(restart_advice(&members, &Default::default(), &hosts).is_none(), "the user excluded the host");
    let two_with_data = [
        member(1, SurvivorState::Running, position),
        member(2, SurvivorState::Stopped, position),
        unmounted(3, SurvivorState::Held),
    ];
    assert!(
        restart_advice(&two_with_data, &Default::default(), &hosts).is_some(),
        "a member with data counts even if its host is excluded"
    );
}

#[test]
fn no_restart_advice_if_an_operation_blocks_the_members() {
    let emptied =
        Survivor { moved_data_path: "/var/lib/etcd/aside-tok/member".into(), ..member(2, SurvivorState::Held, None) };
    let members = [
        member(1, SurvivorState::Held, Some((5, 300, 290, 290))),
        emptied,
        member(3, SurvivorState::Unreachable, None),
    ];
    assert!(restart_advice(&members, &Default::default(), &[]).is_none());
}

#[test]
fn restart_advice_calculates_quorum_from_the_actual_voters() {
    let running = |n| member(n, SurvivorState::Running, Some((5, 100, 100, 100)));
    let members = [running(1), running(2), member(3, SurvivorState::Unreachable, None)];
    assert!(restart_advice(&members, &Default::default(), &[]).is_some());
    let unstarted = MembershipDifference { other_voters: vec!["http://10.0.0.9:2380".into()], ..Default::default() };
    assert_eq!(restart_advice(&members, &unstarted, &[]), None, "2 of 4");
    assert_eq!(restart_advice(&members[..1], &unstarted, &[]), None, "1 of 2");
    let learner = MembershipDifference { non_voters: vec![members[1].member.clone()], ..Default::default() };
    assert_eq!(restart_advice(&members, &learner, &[]), None, "1 of 2, and a learner");
}
