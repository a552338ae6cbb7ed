//! The evidence that each verdict needs. `findings::model` tests the verdicts over whole histories.

use super::*;
use quorate_domain::clusters::quorum::Tolerance;
use quorate_domain::clusters::verdict::VerdictState::{Away, Broken, Lost, Unknown, Working, WorkingUnreachable};
use quorate_domain::clusters::{HealthReason, NOT_POLLED, UnitState};
use quorate_domain::fixtures;

const LOST_MILLIS: i64 = 600_000;

/// Five voters. Member 1 leads, and member 5 is silent.
fn cluster() -> ClusterView {
    fixtures::cluster_with_voters(5, 4)
}

fn disconnected(witness: u64) -> PeerEvidence {
    PeerEvidence { witness: MemberId(witness), peer: MemberId(5), received: false, connected: false }
}

fn connected(witness: u64) -> PeerEvidence {
    PeerEvidence { connected: true, ..disconnected(witness) }
}

fn receiving(witness: u64) -> PeerEvidence {
    PeerEvidence { received: true, ..connected(witness) }
}

/// The state of member 5 after the evidence has lasted for `millis`.
fn state_after(millis: i64, mut view: ClusterView, peers: &[PeerEvidence]) -> VerdictState {
    let assessment = Assessment { lost_after_minutes: Some(10), ..Assessment::default() };
    for now in [0, millis] {
        let previous = view.clone();
        view.taken_at = Timestamp(now);
        judge_members(&mut view, Some(&previous), peers, &assessment);
    }
    view.members[4].verdict.state
}

#[test]
fn only_the_leader_or_a_majority_can_declare_a_member_lost() {
    for (peers, expected) in [
        (vec![], Unknown),
        (vec![disconnected(2)], Unknown),
        (vec![disconnected(2), disconnected(3)], Unknown),
        (vec![disconnected(2), disconnected(3), connected(4)], Unknown),
        (vec![disconnected(2), disconnected(3), disconnected(4)], Lost),
        (vec![connected(1)], Lost),
        (vec![disconnected(1), receiving(2)], Unknown),
        (vec![receiving(1), disconnected(2), disconnected(3), disconnected(4)], WorkingUnreachable),
    ] {
        assert_eq!(state_after(LOST_MILLIS, cluster(), &peers), expected, "{peers:?}");
    }
}

#[test]
fn missed_member_is_only_away_for_the_time_of_a_reboot() {
    assert_eq!(state_after(LOST_MILLIS - 1, cluster(), &[disconnected(1)]), Away);
}

#[test]
fn learner_is_no_witness() {
    let mut view = cluster();
    view.members[3].role = MemberRole::Learner;
    view.tolerance = Tolerance::new(4, 3);

    assert_eq!(state_after(LOST_MILLIS, view, &[2, 3, 4].map(disconnected)), Unknown);
}

#[test]
fn recent_report_of_a_stopped_unit_outranks_the_peers() {
    for (active, age, expected) in [
        ("inactive", 44_999, Broken),
        ("failed", 44_999, Broken),
        ("failed", 45_000, WorkingUnreachable),
        ("active", 0, WorkingUnreachable),
    ] {
        let mut view = cluster();
        view.members[4].unit = Some(UnitState { active: active.into(), enabled: true, taken_at: Timestamp(0) });

        assert_eq!(state_after(age, view, &[receiving(1)]), expected, "{active} for {age} ms");
    }
}

/// Judges `view` at `now`, with its own verdicts as the previous ones.
fn judged(view: &ClusterView, now: i64, peers: &[PeerEvidence], assessment: &Assessment) -> ClusterView {
    let mut next = ClusterView { taken_at: Timestamp(now), ..view.clone() };
    judge_members(&mut next, Some(view), peers, assessment);
    next
}

fn broken(name: &str) -> Assessment {
    Assessment { broken: vec![name.into()], ..Assessment::default() }
}

fn not_polled() -> Reachability {
    Reachability::Unreachable { since: Timestamp(0), reason: NOT_POLLED.into() }
}

#[test]
fn responding_member_is_down_from_the_first_poll_without_a_leader() {
    let (mut view, nothing) = (cluster(), Assessment::default());
    view.members[1].status.as_mut().unwrap().leader = None;
    view.members[4].reachability = not_polled();
    let members = judged(&judged(&view, 5, &[], &nothing), 9, &[], &nothing).members;

    let working = MemberVerdict { state: Working, ..MemberVerdict::default() };
    assert_eq!(members[0].verdict, MemberVerdict { healthy_since: Some(Timestamp(5)), ..working.clone() });
    assert_eq!(members[1].verdict, MemberVerdict { down_since: Some(Timestamp(5)), ..working });
    assert_eq!(members[4].verdict, MemberVerdict::default());
}

#[test]
fn election_does_not_reset_the_time_since_a_member_is_healthy() {
    let mut view = judged(&cluster(), 5, &[], &Assessment::default());
    view.members[1].status.as_mut().unwrap().leader = None;

    let member = &judged(&view, 9, &[], &Assessment::default()).members[1];
    assert_eq!(member.verdict.healthy_since, Some(Timestamp(5)));
}

#[test]
fn divergence_and_maintenance_mark_only_their_own_members() {
    let host = cluster().members[2].host.clone().unwrap();
    let maintenance = Some(HostMaintenance { host, owner: "anna".into(), since: Timestamp(0) });
    let assessment = Assessment { diverged: vec![MemberId(2)], maintenance, ..Assessment::default() };

    let members = judged(&cluster(), 0, &[], &assessment).members;
    let marks = [0, 1, 2].map(|i| (members[i].verdict.data_differs, members[i].verdict.maintenance.is_some()));
    assert_eq!(marks, [(false, false), (true, false), (false, true)]);
}

#[test]
fn deliberate_stop_is_remembered_until_the_host_or_a_peer_shows_a_start() {
    let inspected = |at| Assessment { stops: vec![("m5".into(), at)], ..Assessment::default() };
    let stopped = judged(&cluster(), 9, &[], &inspected(Some(Timestamp(7))));
    let later = |peers: &[PeerEvidence], assessment: Assessment| {
        judged(&stopped, 10, peers, &assessment).members[4].verdict.stopped_at
    };

    assert_eq!(later(&[disconnected(1)], Assessment::default()), Some(Timestamp(7)));
    assert_eq!(later(&[disconnected(1)], inspected(None)), None);
    assert_eq!(later(&[receiving(1)], Assessment::default()), None);
}

#[test]
fn witnesses_are_the_peers_that_are_in_contact_with_this_member() {
    let peers = [receiving(1), connected(2), disconnected(3), PeerEvidence { peer: MemberId(9), ..receiving(4) }];
    let verdict = |assessment: Assessment| judged(&cluster(), 0, &peers, &assessment).members.remove(4).verdict;

    assert_eq!(
        verdict(Assessment::default()).message(),
        "Working, according to m1 and m2. The console cannot reach it."
    );
    assert_eq!(verdict(broken("m5")).witnesses, ["m1"]);
    assert_eq!(verdict(broken("m5")).state, Broken);
}

#[test]
fn silent_member_is_away_until_the_peers_of_a_leader_have_had_time_to_report() {
    let mut view = cluster();
    view.members[4].reachability = Reachability::Unreachable { since: Timestamp(5), reason: "timed out".into() };

    assert_eq!(state_after(10_004, view.clone(), &[]), Away);
    assert_eq!(state_after(10_005, view, &[]), Unknown);
    assert_eq!(state_after(0, fixtures::cluster_with_voters(5, 1), &[]), Unknown);
}

#[test]
fn only_an_election_among_a_majority_keeps_the_clock_of_a_missed_member_running() {
    let missed = Some(Timestamp(5));
    for (leader, healthy, before, expected) in [
        (None, 3, missed, missed),
        (Some(MemberId(1)), 3, missed, None),
        (None, 2, missed, None),
        (None, 3, None, None),
    ] {
        let mut view = ClusterView { leader, tolerance: Tolerance::new(5, healthy), ..cluster() };
        view.members[4].verdict.missed_since = before;

        let after = judged(&view, 20_000, &[], &Assessment::default()).members[4].verdict.missed_since;
        assert_eq!(after, expected, "{leader:?}, {healthy} healthy, {before:?}");
    }
}

#[test]
fn voter_works_if_the_leaders_quorum_needs_it() {
    // Members 1 and 2 respond, 3 is silent, and 4 and 5 have been broken since second 10.
    let mut view = fixtures::cluster_with_voters(5, 3);
    view.members[2].reachability = view.members[3].reachability.clone();
    view.tolerance = Tolerance::new(5, 2);
    view.members[3..].iter_mut().for_each(|member| member.verdict.down_since = Some(Timestamp(10_000)));
    let both = Assessment { broken: vec!["m4".into(), "m5".into()], ..Assessment::default() };
    let third = |view: &ClusterView, now| judged(view, now, &[], &both).members.remove(2).verdict;

    let witnesses = vec!["m1".into(), "m2".into()];
    assert_eq!(third(&view, 20_000), MemberVerdict { state: WorkingUnreachable, witnesses, ..Default::default() });
    assert_eq!(judged(&view, 20_000, &[], &both).working_tolerance(), Tolerance::new(5, 3));

    assert_eq!(third(&view, 19_999).state, Unknown, "the leader may be about to step down");
    assert_eq!(judged(&view, 20_000, &[], &broken("m5")).members[2].verdict.state, Unknown, "it could be member 4");

    let changes: [fn(&mut ClusterView); 3] = [
        |view| view.leader = None,
        |view| view.members[2].role = MemberRole::Learner,
        |view| view.members[2].reachability = not_polled(),
    ];
    for change in changes {
        let mut other = view.clone();
        change(&mut other);
        assert_eq!(third(&other, 20_000).state, Unknown, "{other:?}");
    }
}

#[test]
fn following_voters_respond_and_report_the_clusters_leader() {
    let mut view = cluster();
    view.members[1].status.as_mut().unwrap().leader = Some(MemberId(2));

    assert_eq!(view.following_voters().map(|member| member.id.0).collect::<Vec<_>>(), [1, 3, 4]);
}

#[test]
fn silent_majority_needs_a_quorum_of_polled_voters_in_an_unknown_state() {
    let view = fixtures::cluster_with_voters(3, 1);
    let size = |view: &ClusterView| view.silent_majority().map(|members| members.len());

    assert_eq!(size(&judged(&view, 0, &[], &Assessment::default())), Some(2));
    assert_eq!(size(&judged(&view, 0, &[], &broken("m3"))), None);
    assert_eq!(size(&view), None);
}

#[test]
fn member_that_responds_is_not_stopped_whatever_its_unit_showed() {
    let mut member = cluster().members.remove(0);
    member.unit = Some(UnitState { active: "inactive".into(), enabled: true, taken_at: Timestamp(0) });

    assert!(!member.is_stopped(Timestamp(0)));
}

#[test]
fn majority_in_a_crash_loop_has_no_quorum_once_its_hosts_confirm_the_failure() {
    for (active, broken, expected) in [
        ("activating", &["m1", "m2"][..], HealthReason::NoQuorum),
        ("activating", &["m1"], HealthReason::Unreachable),
        ("activating", &[], HealthReason::Unreachable),
        // These members have started since the inspection, or serve another cluster.
        ("active", &["m1", "m2"], HealthReason::Unreachable),
    ] {
        let mut view = fixtures::cluster_with_voters(3, 0);
        for member in &mut view.members {
            member.unit = Some(UnitState { active: active.into(), enabled: true, taken_at: Timestamp(0) });
        }
        let assessment = Assessment { broken: broken.iter().map(|&name| name.into()).collect(), ..Default::default() };

        assert_eq!(judged(&view, 0, &[], &assessment).health_reason(), expected, "{active}, {broken:?}");
        assert_eq!(judged(&view, 45_000, &[], &assessment).health_reason(), HealthReason::Unreachable, "outdated");
    }
}
