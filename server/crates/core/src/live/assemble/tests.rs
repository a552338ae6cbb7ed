//! Tests of view assembly: examples first, then properties of arbitrary response sequences.

use super::*;
use crate::live::events::events_between;
use proptest::prelude::*;
use quorate_domain::clusters::{ClusterEventKind, HealthLevel};

pub(in crate::live) const ETCD_CLUSTER_ID: u64 = 0xc0ffee;

/// A recorded cluster of `size` members m1, m2, …
pub(in crate::live) fn record(size: u8) -> ClusterRecord {
    let member = |n: u8| ClusterMemberRecord {
        name: format!("m{n}"),
        host: Some(HostId::from_random([n; 10])),
        client_url: format!("http://10.0.0.{n}:2379"),
        peer_url: format!("http://10.0.0.{n}:2380"),
        data_dir: "/var/lib/etcd".into(),
        layout: Default::default(),
    };
    ClusterRecord { members: (1..=size).map(member).collect(), ..quorate_domain::fixtures::cluster_record() }
}

/// A member's reported Raft term and leader.
#[derive(Clone, Copy, Debug)]
pub(in crate::live) struct RaftState(pub u64, pub Option<u8>);

/// Assembles consecutive views of a simulated cluster.
pub(in crate::live) struct ViewFixture {
    pub record: ClusterRecord,
    pub members: Vec<KnownMember>,
    pub cluster_id: Option<u64>,
    pub units: BTreeMap<HostId, UnitState>,
    pub now: i64,
    pub leaderless_since: Option<Timestamp>,
    pub lead: Option<Leadership>,
    pub view: Option<ClusterView>,
}

impl ViewFixture {
    pub fn new(size: u8) -> Self {
        let record = record(size);
        let mut members: Vec<KnownMember> =
            record.members.iter().map(|m| KnownMember::from_record(m, &record.token)).collect();
        // Short IDs let a test refer to a leader by its number.
        members.iter_mut().zip(1..).for_each(|(k, n)| k.id = MemberId(n));
        let (units, cluster_id) = (BTreeMap::new(), Some(ETCD_CLUSTER_ID));
        Self { record, members, cluster_id, units, now: 1_000_000, leaderless_since: None, lead: None, view: None }
    }

    pub fn reply(&self, member: MemberId, state: RaftState) -> StatusReply {
        StatusReply {
            member_id: member,
            cluster_id: ETCD_CLUSTER_ID,
            is_learner: false,
            quota: None,
            status: MemberStatus {
                db_size: JsonU64(1),
                db_size_in_use: JsonU64(1),
                leader: state.1.map(|n| MemberId(n.into())),
                raft_term: JsonU64(state.0),
                answer_micros: 900,
                ..quorate_domain::fixtures::member_status()
            },
        }
    }

    /// Assembles the next view, `millis` later. `responses[n - 1]` is the response of member n: `None` means still
    /// pending, and `Some(None)` means connection refused.
    pub fn step(&mut self, millis: i64, responses: &[Option<Option<RaftState>>]) -> ClusterView {
        let outcomes = responses.iter().zip(&self.members).map(|(response, member)| {
            response.map(|state| state.map(|s| self.reply(member.id, s)).ok_or_else(|| "connection refused".to_owned()))
        });
        let outcomes: Vec<_> = outcomes.collect();
        self.step_with(millis, outcomes)
    }

    pub fn step_with(&mut self, millis: i64, outcomes: Vec<Option<Result<StatusReply, String>>>) -> ClusterView {
        self.now += millis;
        let at = Timestamp(self.now);
        let polled = |(member, outcome): (&KnownMember, Option<_>)| PolledMember {
            config: member.clone(),
            probe: outcome.map(|outcome| StatusProbe { sent_at: Timestamp(at.0 - 100), finished_at: at, outcome }),
        };
        let members: Vec<PolledMember> =
            self.members.iter().zip(outcomes.into_iter().chain(std::iter::repeat(None))).map(polled).collect();
        let context = ViewContext {
            record: &self.record,
            cluster_id: self.cluster_id,
            members: &members,
            units: &self.units,
            operation: None,
            leaderless_since: self.leaderless_since,
            leadership: self.lead,
            taken_at: at,
        };
        let mut view = assemble(&context, self.view.as_ref());
        date_quorum_loss(&mut view, self.leaderless_since);
        self.lead = Leadership::updated(self.lead, view.leader, self.leaderless_since.is_some(), at);
        self.leaderless_since = if view.leader.is_some() { None } else { self.leaderless_since.or(Some(at)) };
        self.view = Some(view.clone());
        view
    }
}

pub(in crate::live) fn follows(term: u64, leader: u8) -> Option<Option<RaftState>> {
    Some(Some(RaftState(term, Some(leader))))
}

pub(in crate::live) fn no_leader(term: u64) -> Option<Option<RaftState>> {
    Some(Some(RaftState(term, None)))
}

pub(in crate::live) const REFUSED: Option<Option<RaftState>> = Some(None);
pub(in crate::live) const RESPONSE_PENDING: Option<Option<RaftState>> = None;

#[test]
fn three_agreeing_voters_are_healthy() {
    let view = ViewFixture::new(3).step(0, &[follows(5, 2), follows(5, 2), follows(5, 2)]);
    assert_eq!((view.leader, view.tolerance.healthy, view.seq), (Some(MemberId(2)), 3, JsonU64(1)));
    assert_eq!(view.health().text, "Healthy: 3 of 3 voters, can lose 1");
    assert_eq!(view.cluster_id_hex.as_deref(), Some("c0ffee"));
}

#[test]
fn isolated_member_does_not_determine_the_leader() {
    for isolated in [follows(4, 3), no_leader(4), no_leader(9)] {
        let view = ViewFixture::new(3).step(0, &[follows(5, 1), follows(5, 1), isolated]);
        assert_eq!((view.leader, view.tolerance.healthy), (Some(MemberId(1)), 2), "{isolated:?}");
    }
    for electing in [no_leader(5), no_leader(6)] {
        let view = ViewFixture::new(3).step(0, &[electing, electing, follows(5, 3)]);
        assert_eq!(view.leader, None, "a leader without followers is not reported");
    }
    assert_eq!(ViewFixture::new(3).step(0, &[no_leader(6), follows(5, 2), REFUSED]).leader, None);
}

#[test]
fn leader_of_the_newest_term_takes_precedence() {
    let view = ViewFixture::new(3).step(0, &[follows(6, 1), follows(5, 3), no_leader(5)]);
    assert_eq!(view.leader, Some(MemberId(1)));
}

#[test]
fn follower_unaware_of_a_new_leader_counts_as_healthy_only_during_the_grace_period() {
    let mut fixture = ViewFixture::new(3);
    fixture.step(0, &[follows(5, 1), follows(5, 1), follows(5, 1)]);
    fixture.step(250, &[REFUSED, no_leader(5), no_leader(5)]);
    let view = fixture.step(250, &[REFUSED, follows(6, 2), no_leader(5)]);
    assert_eq!((view.leader, view.tolerance.healthy), (Some(MemberId(2)), 2), "a majority elected m2");
    let view = fixture.step(3_200, &[REFUSED, follows(6, 2), no_leader(5)]);
    assert_eq!(view.tolerance.healthy, 1, "m3 counts as partitioned after the grace period");

    let mut fixture = ViewFixture::new(3);
    fixture.step(0, &[follows(5, 1), follows(5, 1), follows(5, 1)]);
    let view = fixture.step(250, &[follows(5, 1), follows(6, 2), follows(5, 1)]);
    assert_eq!((view.leader, view.tolerance.healthy), (Some(MemberId(2)), 2));
}

#[test]
fn unreachable_member_keeps_its_last_status() {
    let mut fixture = ViewFixture::new(3);
    fixture.step(0, &[follows(5, 1), follows(5, 1), follows(5, 1)]);
    let last_seen = Timestamp(fixture.now);
    let view = fixture.step(1000, &[follows(5, 1), follows(5, 1), REFUSED]);
    let lost = &view.members[2];
    let since = Timestamp(fixture.now - 100);
    assert_eq!(lost.reachability, Reachability::Unreachable { since, reason: "connection refused".into() });
    assert_eq!(lost.last_seen, Some(last_seen));
    assert!(lost.status.is_some());
    let view = fixture.step(60_000, &[follows(5, 1), follows(5, 1), REFUSED]);
    assert!(matches!(view.members[2].reachability, Reachability::Unreachable { since: s, .. } if s == since));
    assert_eq!(view.health().text, "At risk: 2 of 3 voters, one more failure stops writes");
    assert_eq!(view.alarms, Vec::<String>::new());
}

#[test]
fn member_with_a_pending_poll_response_keeps_its_previous_reachability() {
    let mut fixture = ViewFixture::new(3);
    let first = fixture.step(0, &[RESPONSE_PENDING, RESPONSE_PENDING, RESPONSE_PENDING]);
    assert_eq!((first.health().level, first.no_quorum_since), (HealthLevel::Unknown, None));
    fixture.step(10, &[follows(5, 1), follows(5, 1), follows(5, 1)]);
    let view = fixture.step(1000, &[follows(5, 1), follows(5, 1), RESPONSE_PENDING]);
    assert_eq!((view.members[2].reachability.clone(), view.tolerance.healthy), (Reachability::Answering, 3));
}

#[test]
fn election_counts_as_quorum_loss_only_after_the_grace_period() {
    let mut fixture = ViewFixture::new(3);
    fixture.step(0, &[follows(5, 1), follows(5, 1), follows(5, 1)]);
    let electing = [REFUSED, no_leader(5), no_leader(5)];
    let view = fixture.step(250, &electing);
    assert_eq!((view.health().text.as_str(), view.no_quorum_since), ("Electing a leader", None));
    let started = Timestamp(fixture.now);
    let view = fixture.step(ELECTION_GRACE_MILLIS, &electing);
    assert_eq!((view.health().level, view.no_quorum_since), (HealthLevel::NoQuorum, Some(started)));
    let view = fixture.step(250, &[REFUSED, follows(6, 2), follows(6, 2)]);
    assert_eq!((view.tolerance.healthy, view.no_quorum_since), (2, None));
}

#[test]
fn followers_that_notice_a_dead_leader_at_different_times_keep_quorum() {
    let three = vec![REFUSED, follows(5, 1), no_leader(5)];
    let five = vec![REFUSED, REFUSED, follows(5, 1), follows(5, 1), no_leader(5)];
    for (size, responses) in [(3, three), (5, five)] {
        let mut fixture = ViewFixture::new(size);
        fixture.step(0, &vec![follows(5, 1); responses.len()]);
        let view = fixture.step(250, &responses);
        assert_eq!((view.health_reason(), view.no_quorum_since), (HealthReason::Electing, None), "{size} members");
    }
}

#[test]
fn lost_quorum_reports_the_reachable_voters() {
    let text = |responses: &[Option<Option<RaftState>>]| {
        let mut fixture = ViewFixture::new(4);
        fixture.step(0, responses);
        fixture.step(ELECTION_GRACE_MILLIS, responses).health().text
    };
    let two = text(&[no_leader(5), no_leader(5), REFUSED, REFUSED]);
    assert_eq!(two, "No quorum since 00:16 UTC: 2 of 4 voters reachable, 3 needed");
    let partitioned = text(&[no_leader(5); 4]);
    assert_eq!(partitioned, "No quorum since 00:16 UTC: 4 of 4 voters reachable, no leader elected");
}

#[test]
fn unreachable_members_count_as_quorum_loss_only_if_their_systemd_units_are_stopped() {
    let mut fixture = ViewFixture::new(3);
    let view = fixture.step(0, &[REFUSED; 3]);
    assert_eq!(view.health().text, "Unreachable: http://10.0.0.1:2379: connection refused");
    assert_eq!((view.health().level, view.no_quorum_since), (HealthLevel::AtRisk, None));
    let view = fixture.step(60_000, &[follows(5, 2), REFUSED, REFUSED]);
    assert_eq!(view.health().text, "Unreachable: http://10.0.0.2:2379: connection refused", "m1 has a leader");
    let stopped = UnitState { active: "inactive".into(), enabled: true, taken_at: Timestamp(fixture.now) };
    fixture.units.extend([1, 2].map(|n| (HostId::from_random([n; 10]), stopped.clone())));
    assert_eq!(fixture.step(1000, &[REFUSED; 3]).health_reason(), HealthReason::NoQuorum);
}

#[test]
fn rejects_responses_from_another_cluster_or_member() {
    let mut fixture = ViewFixture::new(3);
    let good = |fixture: &ViewFixture, n: u64| Some(Ok(fixture.reply(MemberId(n), RaftState(5, Some(1)))));
    let mut foreign = fixture.reply(MemberId(2), RaftState(9, Some(2)));
    foreign.cluster_id = 0xbad;
    let unknown_member = fixture.reply(MemberId(77), RaftState(9, Some(77)));
    let view = fixture.step_with(0, vec![good(&fixture, 1), Some(Ok(foreign)), Some(Ok(unknown_member))]);
    assert_eq!((view.leader, view.tolerance.healthy), (Some(MemberId(1)), 1));
    let reason = |n: usize| match &view.members[n].reachability {
        Reachability::Unreachable { reason, .. } => reason.clone(),
        Reachability::Answering => String::new(),
    };
    assert_eq!(reason(1), "cluster ID mismatch: the endpoint belongs to cluster bad");
    assert_eq!(reason(2), "member ID mismatch: the endpoint belongs to member 4d");
}

#[test]
fn alarms_are_deduplicated_and_kept_while_no_member_responds() {
    let mut fixture = ViewFixture::new(3);
    let mut nospace = fixture.reply(MemberId(1), RaftState(5, Some(1)));
    nospace.status.errors = vec!["memberID:2 alarm:NOSPACE".into(), "etcdserver: odd".into()];
    let duplicate = StatusReply { member_id: MemberId(3), ..nospace.clone() };
    let view = fixture.step_with(0, vec![Some(Ok(nospace)), None, Some(Ok(duplicate))]);
    assert_eq!(view.alarms, ["NOSPACE on m2"]);
    assert_eq!(fixture.step(1000, &[REFUSED, REFUSED, REFUSED]).alarms, ["NOSPACE on m2"]);
    assert!(fixture.step(1000, &[follows(5, 1), follows(5, 1), follows(5, 1)]).alarms.is_empty());
}

#[test]
fn view_shows_each_members_unit_state_and_excludes_learners_from_the_voter_count() {
    let mut fixture = ViewFixture::new(4);
    fixture.members[3].role = MemberRole::Learner;
    let unit = UnitState { active: "active".into(), enabled: true, taken_at: Timestamp(1) };
    let host = fixture.record.members[0].host.clone().expect("a host");
    fixture.units.insert(host, unit.clone());
    let view = fixture.step(0, &[follows(5, 1), follows(5, 1), follows(5, 1), follows(9, 4)]);
    assert_eq!((view.members[0].unit.as_ref(), view.members[1].unit.as_ref()), (Some(&unit), None));
    assert_eq!((view.leader, view.tolerance.voters), (Some(MemberId(1)), 3));
}

#[test]
fn unnamed_member_in_the_member_list_gets_its_host_and_name_from_the_cluster_record() {
    let record = record(3);
    let listed = ListedMember {
        id: MemberId(9),
        name: String::new(),
        peer_urls: vec!["http://10.0.0.2:2380".into()],
        client_urls: Vec::new(),
        is_learner: true,
    };
    let member = KnownMember::from_member_list(&listed, &record);
    assert_eq!((member.name.as_str(), member.role), ("m2", MemberRole::Learner));
    assert_eq!(member.host, record.members[1].host);
}

fn any_response() -> impl Strategy<Value = Option<Option<RaftState>>> {
    prop_oneof![
        1 => Just(RESPONSE_PENDING),
        2 => Just(REFUSED),
        5 => (1u64..5, proptest::option::weighted(0.8, 1u8..=5)).prop_map(|(term, leader)| Some(Some(RaftState(term, leader)))),
    ]
}

fn any_poll_sequence() -> impl Strategy<Value = (u8, Vec<Vec<Option<Option<RaftState>>>>)> {
    (1u8..=5).prop_flat_map(|size| {
        let row = proptest::collection::vec(any_response(), usize::from(size));
        (Just(size), proptest::collection::vec(row, 1..12))
    })
}

proptest! {
    #[test]
    fn cluster_view_keeps_every_member_and_its_unreachable_since_time_for_any_poll_sequence((size, rows) in any_poll_sequence()) {
        let mut fixture = ViewFixture::new(size);
        let mut before: Option<ClusterView> = None;
        for row in rows {
            let view = fixture.step(250, &row);
            prop_assert_eq!(view.members.len(), usize::from(size));
            prop_assert!(view.members.is_sorted_by_key(|m| m.name.clone()));
            prop_assert!(view.no_quorum_since.is_none() || !view.tolerance.has_quorum());
            prop_assert!(view.no_quorum_since.is_some() || view.health().level != HealthLevel::NoQuorum);
            for (member, response) in view.members.iter().zip(&row) {
                if let Some(response) = response {
                    prop_assert_eq!(member.reachability == Reachability::Answering, response.is_some());
                }
                let old = before.as_ref().and_then(|b| b.members.iter().find(|m| m.id == member.id));
                if let (Some(Reachability::Unreachable { since: a, reason }), Reachability::Unreachable { since: b, .. })
                    = (old.map(|o| &o.reachability), &member.reachability)
                {
                    prop_assert!(a == b || reason == NOT_POLLED);
                }
                if let Some(old) = old {
                    prop_assert!(member.last_seen >= old.last_seen);
                    prop_assert!(member.status.is_some() || old.status.is_none());
                }
            }
            before = Some(view);
        }
    }

    #[test]
    fn majority_in_the_newest_term_determines_the_leader(
        size in 3u8..=5, stale in proptest::collection::vec(prop_oneof![Just(no_leader(1)), Just(no_leader(9)),
        (1u64..5, 1u8..=5).prop_map(|(t, l)| follows(t, l)), Just(REFUSED), Just(RESPONSE_PENDING)], 1..=2),
    ) {
        let minority = usize::from(size.div_ceil(2) - 1).min(stale.len());
        let mut row = vec![follows(5, 1); usize::from(size) - minority];
        row.extend_from_slice(&stale[..minority]);
        let view = ViewFixture::new(size).step(0, &row);
        prop_assert_eq!(view.leader, Some(MemberId(1)));
        prop_assert!(view.tolerance.has_quorum());
    }

    #[test]
    fn loss_and_recovery_events_alternate_for_each_member_and_for_quorum((size, rows) in any_poll_sequence()) {
        let mut fixture = ViewFixture::new(size);
        let mut log: Vec<(ClusterEventKind, String)> = Vec::new();
        let mut before: Option<ClusterView> = None;
        for row in rows {
            let view = fixture.step(250, &row);
            prop_assert!(events_between(&view, &view).is_empty(), "identical views produce no events");
            for event in before.iter().flat_map(|b| events_between(b, &view)) {
                log.push((event.kind, event.text));
            }
            before = Some(view);
        }
        use ClusterEventKind as K;
        for n in 1..=size {
            let member_events: Vec<K> = log.iter()
                .filter(|(k, t)| matches!(k, K::MemberLost | K::MemberBack) && t.starts_with(&format!("m{n} ")))
                .map(|(k, _)| *k).collect();
            prop_assert!(member_events.windows(2).all(|w| w[0] != w[1]), "{member_events:?}");
        }
        let quorum: Vec<K> =
            log.iter().map(|(k, _)| *k).filter(|k| matches!(k, K::QuorumLost | K::QuorumBack)).collect();
        prop_assert!(quorum.windows(2).all(|w| w[0] != w[1]), "{quorum:?}");
    }
}

#[test]
fn cluster_that_commits_writes_is_never_without_quorum() {
    // Two voters are isolated, and the console cannot reach two others, with which m1 has a quorum.
    let mut fixture = ViewFixture::new(5);
    let mut reason_at = |index: u64, leader: Option<u8>| {
        let mut first = fixture.reply(MemberId(1), RaftState(2, leader));
        first.status.raft_index = JsonU64(index);
        let isolated = [2, 3].map(|id| Ok(fixture.reply(MemberId(id), RaftState(2, None))));
        let outcomes = [Ok(first)].into_iter().chain(isolated).chain([Err("timeout".into()), Err("timeout".into())]);
        fixture.step_with(60_000, outcomes.map(Some).collect()).health_reason()
    };

    reason_at(7, Some(4));
    assert_eq!(reason_at(7, Some(4)), HealthReason::NoQuorum, "nothing proves a quorum yet");
    assert_eq!(reason_at(8, Some(4)), HealthReason::Unreachable);
    assert_eq!(reason_at(8, Some(4)), HealthReason::Unreachable, "a pause between writes changes nothing");
    assert_eq!(reason_at(8, None), HealthReason::NoQuorum);
}
