//! Ranking and advice, by cases that a person has to decide about at night.

use super::*;

/// A member whose log ends in this term at this index, with what it knows to be confirmed and what its database has of it.
pub(super) fn member(n: u8, presence: Presence, at: Option<(u64, u64, u64, u64)>) -> Survivor {
    let remains = at.map(|(term, index, commit, consistent)| Remains {
        last: Some(LogPosition { term: Wide(term), index: Wide(index) }),
        commit: Some(Wide(commit)),
        log_end: LogEnd::Whole,
        log_problem: String::new(),
        consistent_index: Some(Wide(consistent)),
        revision: Some(Wide(420 + consistent)),
        etcd_cluster: "cafe".into(),
        db_problem: String::new(),
        alarms: Vec::new(),
        db_bytes: Wide(1),
        bytes: Wide(2),
    });
    Survivor {
        member: format!("m{n}"),
        host: Some(HostId::from_random([n; 10])),
        host_name: format!("lab{n}"),
        presence,
        remains,
        problem: String::new(),
        aside: String::new(),
        unmounted: String::new(),
        unfenced: false,
    }
}

/// One whose host is up without the disk of its data.
fn unmounted(n: u8, presence: Presence) -> Survivor {
    let problem = "/var/lib/etcd is not mounted".into();
    Survivor { problem, unmounted: "/var/lib/etcd".into(), ..member(n, presence, None) }
}

#[test]
fn a_later_term_counts_before_a_longer_log_and_the_database_last() {
    let mut members = vec![
        member(1, Presence::Silent, None),
        member(2, Presence::Runs, Some((4, 900, 890, 880))),
        member(3, Presence::Runs, Some((5, 300, 290, 280))),
        member(4, Presence::Runs, Some((5, 300, 290, 285))),
    ];
    rank(&mut members);
    let names: Vec<&str> = members.iter().map(|m| m.member.as_str()).collect();
    assert_eq!(names, ["m4", "m3", "m2", "m1"]);
    members[0].remains.as_mut().expect("read").log_end = LogEnd::Damaged;
    rank(&mut members);
    assert_eq!(members[0].member, "m3", "what etcd refuses comes after what it opens");
}

#[test]
fn a_majority_that_only_has_to_be_started_is_named() {
    let at = Some((1, 5, 5, 5));
    let of = |a, b| [member(1, Presence::Runs, at), member(2, a, at), member(3, b, None)];
    let advice = comes_back(&of(Presence::Stopped, Presence::Silent), &Default::default(), &[]).expect("advice");
    assert!(advice.starts_with("Start etcd on lab2: 2 of 3"), "{advice}");
    assert!(comes_back(&of(Presence::Fails, Presence::Silent), &Default::default(), &[]).is_none(), "it was tried");
    assert!(comes_back(&of(Presence::Silent, Presence::Silent), &Default::default(), &[]).is_none());
    assert!(
        comes_back(&of(Presence::Runs, Presence::Silent), &Default::default(), &[])
            .expect("advice")
            .contains("peer ports")
    );
    let empty = [member(1, Presence::Runs, at), member(2, Presence::Stopped, None), member(3, Presence::Stopped, None)];
    assert!(comes_back(&empty, &Default::default(), &[]).is_none(), "without data they bring nothing back");
}

#[test]
fn data_that_could_not_be_read_may_bring_a_majority_back_where_etcd_was_not_tried() {
    let at = Some((5, 300, 290, 290));
    let unread = Survivor { problem: "Input/output error".into(), ..member(2, Presence::Fails, None) };
    let members = [member(1, Presence::Runs, at), unread.clone(), member(3, Presence::Silent, None)];
    assert_eq!((members[1].unread(), members[2].unread()), (Some("Input/output error"), None));
    assert!(comes_back(&members, &Default::default(), &[]).is_none(), "etcd itself could not use it");
    // One that was not tried can be good: starting it tells, and costs nothing.
    let members = [members[0].clone(), Survivor { presence: Presence::Stopped, ..unread }, members[2].clone()];
    let advice = comes_back(&members, &Default::default(), &[]).expect("advice");
    assert!(
        advice.starts_with("Start etcd on lab2: 2 of 3 members may still have") && advice.contains("Input/output"),
        "{advice}"
    );
}

#[test]
fn a_disk_is_mounted_before_etcd_is_started_and_one_that_is_gone_for_good_is_left_out() {
    let at = Some((5, 300, 290, 290));
    let lost = unmounted(2, Presence::Fails);
    let members = [member(1, Presence::Runs, at), lost.clone(), member(3, Presence::Silent, None)];
    assert!(lost.unread().is_some(), "it is not a member without data");
    let advice = comes_back(&members, &Default::default(), &[]).expect("etcd failed for want of the disk");
    let words = "Mount /var/lib/etcd on lab2 first, then restart etcd on lab2: with those disks, 2 of 3";
    assert!(advice.starts_with(words), "{advice}");
    let hosts = [HostId::from_random([1; 10]), HostId::from_random([2; 10])];
    assert!(comes_back(&members, &Default::default(), &hosts).is_none(), "a person says that the disk is gone");
    let two = [member(1, Presence::Runs, at), member(2, Presence::Stopped, at), unmounted(3, Presence::Held)];
    assert!(
        comes_back(&two, &Default::default(), &hosts).is_some(),
        "data that is there counts, whatever a person says"
    );
}

#[test]
fn one_that_is_held_is_not_told_to_be_started() {
    let emptied = Survivor { aside: "/var/lib/etcd/aside-tok/member".into(), ..member(2, Presence::Held, None) };
    let members = [member(1, Presence::Held, Some((5, 300, 290, 290))), emptied, member(3, Presence::Silent, None)];
    assert!(comes_back(&members, &Default::default(), &[]).is_none());
}

#[test]
fn a_majority_is_counted_in_the_real_membership() {
    let runs = |n| member(n, Presence::Runs, Some((5, 100, 100, 100)));
    let members = [runs(1), runs(2), member(3, Presence::Silent, None)];
    assert!(comes_back(&members, &Default::default(), &[]).is_some());
    let unstarted = MembershipDifference { other_voters: vec!["http://10.0.0.9:2380".into()], ..Default::default() };
    assert_eq!(comes_back(&members, &unstarted, &[]), None, "2 of 4");
    assert_eq!(comes_back(&members[..1], &unstarted, &[]), None, "1 of 2");
    let learner = MembershipDifference { non_voters: vec![members[1].member.clone()], ..Default::default() };
    assert_eq!(comes_back(&members, &learner, &[]), None, "1 of 2, and a learner");
}
