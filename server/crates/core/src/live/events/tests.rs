//! Tests of the events that consecutive views produce.

use super::*;
use crate::live::assemble::tests::{REFUSED, RESPONSE_PENDING, ViewFixture, follows, no_leader};
use ClusterEventKind as K;
use quorate_domain::clusters::MemberRole;

fn events_after(fixture: &mut ViewFixture, step: impl FnOnce(&mut ViewFixture)) -> Vec<(K, String)> {
    let before = fixture.view.clone().expect("a previous view");
    step(fixture);
    events_between(&before, fixture.view.as_ref().expect("a view")).into_iter().map(|e| (e.kind, e.text)).collect()
}

fn healthy_fixture() -> ViewFixture {
    let mut fixture = ViewFixture::new(3);
    fixture.step(0, &[RESPONSE_PENDING, RESPONSE_PENDING, RESPONSE_PENDING]);
    fixture.step(10, &[follows(5, 1), follows(5, 1), follows(5, 1)]);
    fixture
}

#[test]
fn first_poll_produces_no_event() {
    let mut fixture = ViewFixture::new(3);
    fixture.step(0, &[RESPONSE_PENDING, RESPONSE_PENDING, RESPONSE_PENDING]);
    assert!(events_after(&mut fixture, |s| _ = s.step(10, &[follows(5, 1), follows(5, 1), REFUSED])).is_empty());
}

#[test]
fn leader_failover_reports_member_loss_leader_loss_and_the_new_leader_once_each() {
    let mut fixture = healthy_fixture();
    let lost = events_after(&mut fixture, |s| _ = s.step(250, &[REFUSED, follows(5, 1), follows(5, 1)]));
    assert_eq!(lost, [(K::MemberLost, "m1 became unreachable: connection refused".into())]);
    let leaderless = events_after(&mut fixture, |s| _ = s.step(250, &[REFUSED, no_leader(5), no_leader(5)]));
    assert_eq!(leaderless, [(K::LeaderLost, "No leader; the previous leader was m1".into())]);
    let elected = events_after(&mut fixture, |s| _ = s.step(250, &[REFUSED, follows(6, 3), follows(6, 3)]));
    assert_eq!(elected, [(K::LeaderChanged, "m3 was elected leader (term 6)".into())]);
    let back = events_after(&mut fixture, |s| _ = s.step(250, &[follows(6, 3), follows(6, 3), follows(6, 3)]));
    assert_eq!(back, [(K::MemberBack, "m1 is reachable again".into())]);
}

#[test]
fn term_counts_as_lagging_if_a_new_leader_is_reported_with_the_old_term() {
    let mut fixture = healthy_fixture();
    let leaderless = fixture.step(250, &[REFUSED, no_leader(5), no_leader(5)]);
    assert!(is_term_lagging(&leaderless, &fixture.step(250, &[REFUSED, no_leader(5), follows(5, 3)])));
    let elected = fixture.step(250, &[REFUSED, follows(5, 3), follows(6, 3)]);
    assert!(!is_term_lagging(&leaderless, &elected));
    assert!(!is_term_lagging(&elected, &elected));
}

#[test]
fn election_between_two_ticks_is_reported_once() {
    let mut fixture = healthy_fixture();
    assert_eq!(
        events_after(&mut fixture, |s| _ = s.step(1000, &[follows(7, 1), follows(5, 1), follows(7, 1)])),
        [(K::LeaderChanged, "m1 was elected leader again (term 7)".into())]
    );
    assert!(
        events_after(&mut fixture, |s| _ = s.step(1000, &[follows(7, 1), follows(7, 1), follows(7, 1)])).is_empty()
    );
}

#[test]
fn no_leader_event_while_all_members_are_unreachable() {
    let mut fixture = healthy_fixture();
    let kinds = |events: Vec<(K, String)>| events.into_iter().map(|(k, _)| k).collect::<Vec<_>>();
    let all_lost = events_after(&mut fixture, |s| _ = s.step(1000, &[REFUSED, REFUSED, REFUSED]));
    assert_eq!(kinds(all_lost), [K::MemberLost, K::MemberLost, K::MemberLost]);
    let all_back = events_after(&mut fixture, |s| _ = s.step(1000, &[follows(5, 1), follows(5, 1), follows(5, 1)]));
    assert_eq!(kinds(all_back), [K::MemberBack, K::MemberBack, K::MemberBack]);
}

#[test]
fn reports_added_promoted_and_removed_members() {
    let mut fixture = healthy_fixture();
    let healthy_responses = [follows(5, 1), follows(5, 1), follows(5, 1), follows(5, 1)];
    let mut learner = fixture.members[2].clone();
    learner.id = MemberId(4);
    learner.name = "m4".into();
    learner.role = MemberRole::Learner;
    fixture.members.push(learner);
    let added = events_after(&mut fixture, |s| _ = s.step(1000, &healthy_responses[..3]));
    assert_eq!(added, [(K::MemberAdded, "m4 was added as a learner".into())]);
    assert!(
        events_after(&mut fixture, |s| _ = s.step(1000, &healthy_responses)).is_empty(),
        "a first response is not a recovery"
    );
    fixture.members[3].role = MemberRole::Voter;
    let promoted = events_after(&mut fixture, |s| _ = s.step(1000, &healthy_responses));
    assert_eq!(promoted, [(K::MemberPromoted, "m4 was promoted to voter".into())]);
    fixture.members.remove(3);
    let removed = events_after(&mut fixture, |s| _ = s.step(1000, &healthy_responses[..3]));
    assert_eq!(removed, [(K::MemberRemoved, "m4 was removed".into())]);
}

#[test]
fn first_member_list_produces_no_membership_event() {
    let mut fixture = healthy_fixture();
    fixture.cluster_id = None;
    fixture.step(10, &[follows(5, 1), follows(5, 1), follows(5, 1)]);
    fixture.cluster_id = Some(crate::live::assemble::tests::ETCD_CLUSTER_ID);
    fixture.members.remove(2);
    assert!(events_after(&mut fixture, |s| _ = s.step(10, &[follows(5, 1), follows(5, 1)])).is_empty());
}

#[test]
fn reports_raised_and_cleared_alarms() {
    let mut fixture = healthy_fixture();
    let mut nospace = fixture.reply(MemberId(1), crate::live::assemble::tests::RaftState(5, Some(1)));
    nospace.status.errors = vec!["memberID:1 alarm:NOSPACE".into()];
    let raised = events_after(&mut fixture, |s| _ = s.step_with(1000, vec![Some(Ok(nospace))]));
    assert_eq!(raised, [(K::AlarmRaised, "Alarm: NOSPACE on m1".into())]);
    let cleared = events_after(&mut fixture, |s| _ = s.step(1000, &[follows(5, 1), follows(5, 1), follows(5, 1)]));
    assert_eq!(cleared, [(K::AlarmCleared, "Alarm cleared: NOSPACE on m1".into())]);
}
