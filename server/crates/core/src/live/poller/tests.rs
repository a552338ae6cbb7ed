//! Tests of the poller's pure functions. Polling is tested against real processes in `tests/`.

use super::super::poll_schedule::{FAST_INTERVAL, MAX_INTERVAL, poll_interval};
use super::*;
use crate::live::assemble::tests::{ETCD_CLUSTER_ID, REFUSED, RaftState, ViewFixture, follows, no_leader};
use quorate_domain::json_u64::JsonU64;

#[test]
fn poll_interval_depends_on_subscribers_and_health() {
    let mut fixture = ViewFixture::new(3);
    let healthy = fixture.step(0, &[follows(5, 1), follows(5, 1), follows(5, 1)]);
    assert_eq!(
        (poll_interval(&healthy, true, false, 0), poll_interval(&healthy, false, false, 0)),
        (SUBSCRIBED_INTERVAL, IDLE_INTERVAL)
    );
    assert_eq!(poll_interval(&healthy, false, true, 0), FAST_INTERVAL, "a response is late");
    let one_unreachable = fixture.step(0, &[follows(5, 1), follows(5, 1), REFUSED]);
    assert_eq!(
        (poll_interval(&one_unreachable, true, false, 0), poll_interval(&one_unreachable, false, false, 0)),
        (FAST_INTERVAL, FAST_INTERVAL)
    );
    let leaderless = fixture.step(0, &[no_leader(5), no_leader(5), no_leader(5)]);
    assert_eq!(poll_interval(&leaderless, false, false, 0), FAST_INTERVAL);
    let all_unreachable = fixture.step(0, &[REFUSED, REFUSED, REFUSED]);
    assert_eq!(
        (poll_interval(&all_unreachable, true, false, 3), poll_interval(&all_unreachable, false, false, 1)),
        (FAST_INTERVAL, FAST_INTERVAL)
    );
    assert_eq!(
        poll_interval(&all_unreachable, true, false, 50),
        SUBSCRIBED_INTERVAL,
        "fast polling stops after a long outage"
    );
    let long_unreachable =
        ClusterView { taken_at: one_unreachable.taken_at.plus_millis(60_000), ..one_unreachable.clone() };
    assert_eq!(
        (poll_interval(&long_unreachable, true, false, 0), poll_interval(&long_unreachable, false, false, 0)),
        (SUBSCRIBED_INTERVAL, SUBSCRIBED_INTERVAL)
    );
    assert_eq!(
        (poll_interval(&all_unreachable, false, false, 3), poll_interval(&all_unreachable, false, false, 5000)),
        (FAST_INTERVAL * 4, MAX_INTERVAL)
    );
    let in_recovery = ClusterView { operation: Some(OperationId::from_random([1; 10])), ..all_unreachable.clone() };
    assert_eq!(poll_interval(&in_recovery, false, false, 5000), SUBSCRIBED_INTERVAL);
}

#[test]
fn new_cluster_id_is_accepted_from_a_majority_of_voters() {
    let fixture = ViewFixture::new(3);
    let members = |ids: &[Option<u64>]| -> Vec<PolledMember> {
        let polled = |(config, id): (&KnownMember, &Option<u64>)| PolledMember {
            config: config.clone(),
            probe: id.map(|id| {
                let reply = StatusReply { cluster_id: id, ..fixture.reply(config.id, RaftState(5, Some(1))) };
                StatusProbe { sent_at: Timestamp(0), finished_at: Timestamp(0), outcome: Ok(reply) }
            }),
        };
        fixture.members.iter().zip(ids).map(polled).collect()
    };
    assert!(identities_changed(&members(&[Some(7), Some(7), None]), Some(ETCD_CLUSTER_ID)));
    assert!(!identities_changed(&members(&[Some(7), Some(8), None]), Some(ETCD_CLUSTER_ID)));
    assert!(!identities_changed(
        &members(&[Some(7), Some(ETCD_CLUSTER_ID), Some(ETCD_CLUSTER_ID)]),
        Some(ETCD_CLUSTER_ID)
    ));
    assert!(!identities_changed(&members(&[Some(7), Some(7), None]), None), "no cluster ID is known yet");
}

#[test]
fn new_member_ids_in_the_same_cluster_are_accepted_from_a_majority_of_voters() {
    for (ids, expected) in [(&[7][..], true), (&[7, 8, 3], true), (&[7, 2, 3], false), (&[7, 7, 3], false)] {
        let fixture = ViewFixture::new(ids.len().try_into().unwrap());
        let polled = |(config, id): (&KnownMember, &u64)| {
            let outcome = Ok(fixture.reply(MemberId(*id), RaftState(5, Some(7))));
            let probe = StatusProbe { sent_at: Timestamp(0), finished_at: Timestamp(0), outcome };
            PolledMember { config: config.clone(), probe: Some(probe) }
        };
        let members: Vec<_> = fixture.members.iter().zip(ids).map(polled).collect();

        assert_eq!(identities_changed(&members, Some(ETCD_CLUSTER_ID)), expected, "{ids:?}");
    }
}

#[test]
fn member_list_is_accepted_after_a_restore_with_the_same_cluster_id() {
    let mut fixture = ViewFixture::new(3);
    let healthy = fixture.step(0, &[follows(5, 1), follows(5, 1), follows(5, 1)]);
    let view_at = |applied| {
        let mut view = healthy.clone();
        view.members.iter_mut().filter_map(|m| m.status.as_mut()).for_each(|s| s.raft_applied = JsonU64(applied));
        view
    };
    assert_eq!(min_applied_index(90_000, &view_at(90_001)), 90_000, "an older member list must not replace this list");
    assert_eq!(min_applied_index(90_000, &view_at(7)), 7, "a restore resets the applied index");
    let leaderless = fixture.step(0, &[no_leader(5), no_leader(5), no_leader(5)]);
    assert_eq!(min_applied_index(90_000, &leaderless), 90_000);
    let one_unreachable = fixture.step(0, &[REFUSED, follows(5, 1), follows(5, 1)]);
    assert_eq!(min_applied_index(90_000, &one_unreachable), 90_000, "followers may be behind");
    let alone = fixture.step(0, &[follows(5, 1), REFUSED, REFUSED]);
    assert_eq!(min_applied_index(90_000, &alone), 90_000, "the other members may have a new leader");
    let unknown_leader = fixture.step(0, &[REFUSED, follows(2, 7), follows(2, 7)]);
    assert!(min_applied_index(90_000, &unknown_leader) < 90_000, "the leader has another ID after the restore");
}

#[test]
fn member_list_is_dropped_with_its_last_voter() {
    let ViewFixture { record: both, mut members, .. } = ViewFixture::new(2);
    let moved = ClusterRecord { members: both.members[1..].to_vec(), ..both.clone() };
    assert!(!drops_all_voters(&both, &moved, &members));
    assert!(drops_all_voters(&both, &moved, &members[..1]));

    members[1].role = MemberRole::Learner;
    assert!(drops_all_voters(&both, &moved, &members), "a learner does not supply a list");
    assert!(!drops_all_voters(&moved, &moved, &members), "the record has not changed");
}
