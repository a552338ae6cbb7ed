//! Drives the verdicts, rules and alerts with a model that knows the truth, and checks that no advice does harm.

use super::{FindingCode as Code, *};
use crate::backups::snapshots::BackupHealth;
use crate::clusters::quorum::Tolerance;
use crate::clusters::verdict::{Assessment, PeerEvidence};
use crate::clusters::{ClusterView, MemberRole, MemberStatus, MemberView, Reachability};
use crate::monitoring::diagnosis::{Cause, Diagnosis, MemberDiagnosis};
use crate::operations::{OperationState, OperationSummary};
use crate::{HostId, MemberId, fixtures};
use proptest::prelude::*;
use proptest::sample::select;

const REBOOT_SECONDS: i64 = 600;
/// The seconds of a phase at which the console looks. They lie on both sides of each delay.
const TICKS: [i64; 10] = [0, 4, 16, 30, 60, 90, 590, 620, 660, 800];

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Working,
    /// Rebooting or dead, depending on how long it lasts.
    Off,
    CutFromPeers,
    CutFromConsole,
    /// Reaches only the other members in this state.
    OtherSite,
}

#[derive(Clone, Debug)]
struct Phase {
    /// `None` keeps the member's state.
    changes: [Option<State>; 5],
    activity: Option<(Code, usize)>,
    operation: Option<(&'static str, OperationState)>,
    ticks: usize,
}

fn phase() -> impl Strategy<Value = Phase> {
    use State::*;
    use proptest::option::weighted;
    let state = select(&[Working, Working, Working, Off, Off, CutFromPeers, CutFromConsole, CutFromConsole, OtherSite]);
    let activity = (select(&[Code::ConnectionLeak, Code::StalledHost, Code::MemberFlapping]), 0..3usize);
    let operation = (
        select(&["rolling_restart", "add_member", "import_keys"]),
        select(&[OperationState::Running, OperationState::Stuck]),
    );
    (
        proptest::array::uniform5(weighted(0.45, state)),
        weighted(0.4, activity),
        weighted(0.2, operation),
        1..TICKS.len(),
    )
        .prop_map(|(changes, activity, operation, ticks)| Phase { changes, activity, operation, ticks })
}

/// The real state of a cluster.
struct Truth {
    states: Vec<State>,
    leader: Option<usize>,
    /// The last time at which each member was part of a quorum.
    worked_at: Vec<i64>,
    now: i64,
}

impl Truth {
    fn members(&self) -> std::ops::Range<usize> {
        0..self.states.len()
    }

    fn linked(&self, a: usize, b: usize) -> bool {
        let site = |member: usize| match self.states[member] {
            State::Working | State::CutFromConsole => Some(0),
            State::OtherSite => Some(1),
            State::Off | State::CutFromPeers => None,
        };
        site(a).is_some() && site(a) == site(b)
    }

    fn works(&self, member: usize) -> bool {
        self.leader.is_some_and(|leader| self.linked(leader, member))
    }

    fn is_reachable(&self, member: usize) -> bool {
        matches!(self.states[member], State::Working | State::CutFromPeers)
    }

    fn advance_to(&mut self, now: i64) {
        let can_lead = |member: &usize| {
            2 * self.members().filter(|other| self.linked(*member, *other)).count() > self.states.len()
        };
        (self.leader, self.now) = (self.leader.filter(can_lead).or(self.members().find(can_lead)), now);
        self.worked_at =
            self.members().map(|member| if self.works(member) { now } else { self.worked_at[member] }).collect();
    }

    fn poll(&self, view: &mut ClusterView) {
        let leader = self.leader.map(|leader| MemberId(leader as u64));
        view.taken_at = Timestamp(self.now * 1000);
        for (index, member) in view.members.iter_mut().enumerate() {
            if self.is_reachable(index) {
                member.reachability = Reachability::Answering;
                member.status.as_mut().unwrap().leader = leader.filter(|_| self.works(index));
            } else if member.reachability == Reachability::Answering {
                member.reachability = Reachability::Unreachable { since: view.taken_at, reason: "timed out".into() };
            }
        }

        let healthy = self.members().filter(|member| self.is_reachable(*member) && self.works(*member)).count();
        (view.leader, view.tolerance) = (leader.filter(|_| healthy > 0), Tolerance::new(self.states.len(), healthy));
    }

    fn peer_metrics(&self) -> Vec<PeerEvidence> {
        let (reachable, silent): (Vec<usize>, Vec<usize>) =
            self.members().partition(|member| self.is_reachable(*member));
        let evidence = |witness: usize, peer: usize| PeerEvidence {
            witness: MemberId(witness as u64),
            peer: MemberId(peer as u64),
            received: self.linked(witness, peer)
                && self.leader.is_none_or(|leader| leader == witness || leader == peer),
            connected: self.linked(witness, peer) || self.now - self.worked_at[peer] < 300,
        };
        reachable.iter().flat_map(|witness| silent.iter().map(|peer| evidence(*witness, *peer))).collect()
    }

    fn inspect(&self, index: usize) -> MemberDiagnosis {
        let is_cut = self.states[index] == State::CutFromPeers;
        MemberDiagnosis {
            member: index.to_string(),
            host: Some(HostId::from_random([index as u8; 10])),
            problem: if self.is_reachable(index) { String::new() } else { "timed out".into() },
            host_unreachable: !self.is_reachable(index),
            running: self.is_reachable(index),
            causes: Vec::from_iter(
                is_cut.then(|| Cause::manual(CauseKind::PeerNetwork, "no route", "Correct the routes")),
            ),
            ..MemberDiagnosis::default()
        }
    }

    fn assert_harmless(&self, finding: &Finding) {
        match finding.fix.as_deref() {
            Some("replace_member" | "remove_member") => {
                let absent = self.now - self.worked_at[finding.subject.parse::<usize>().unwrap()];
                assert!(absent >= REBOOT_SECONDS, "evicts a member after {absent} s: {finding:?}");
            }
            Some("rescue_cluster") => {
                let mut reachable = self.members().filter(|member| self.is_reachable(*member)).peekable();
                assert!(reachable.peek().is_some(), "recovers without a witness: {finding:?}");
                assert!(!reachable.any(|member| self.works(member)), "recovers a cluster with quorum: {finding:?}");
                assert_eq!(finding.fix_params, None, "recovers without a person's declaration");
            }
            _ => {}
        }
    }

    /// Checks the state after a lasting fault. `notified` has the last notification of each alert that is firing.
    fn assert_notified(&self, notified: &[Finding]) {
        let has =
            |code, subject: &str| notified.iter().any(|finding| finding.code == code && finding.subject == subject);
        let reachable = || self.members().filter(|member| self.is_reachable(*member));
        if self.leader.is_none() && reachable().next().is_some() {
            assert!(has(Code::NoQuorum, ""), "the loss of quorum is hidden by {notified:?}");
        }

        let has_witness = self.leader.is_some_and(|leader| self.is_reachable(leader));
        let has_outage = has(Code::NoQuorum, "") || has(Code::Unreachable, "");
        for member in self.members().filter(|member| !self.works(*member)) {
            assert!(
                has(Code::MemberDown, &member.to_string()) || (has_outage && !has_witness),
                "the loss of {member} is hidden by {notified:?}"
            );
        }
    }
}

struct Console {
    view: ClusterView,
    assessment: Assessment,
    incidents: Incidents,
}

impl Console {
    fn new(size: usize) -> Self {
        let member = |index: usize| MemberView {
            id: MemberId(index as u64),
            name: index.to_string(),
            role: MemberRole::Voter,
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            host: Some(HostId::from_random([index as u8; 10])),
            reachability: Reachability::Answering,
            status: Some(MemberStatus { version: String::new(), ..fixtures::member_status() }),
            last_seen: Some(Timestamp(0)),
            verdict: Default::default(),
            unit: None,
        };
        let view = ClusterView { members: (0..size).map(member).collect(), ..fixtures::cluster_view() };
        Self { view, assessment: Assessment::default(), incidents: Incidents::default() }
    }

    /// Returns the findings at the end of the phase.
    fn observe(&mut self, truth: &mut Truth, phase: &Phase) -> Vec<FindingStatus> {
        let diagnosis =
            Diagnosis { members: truth.members().map(|member| truth.inspect(member)).collect(), ..Default::default() };
        let operation =
            phase.operation.map(|(kind, state)| OperationSummary { kind: kind.into(), state, ..fixtures::operation() });
        let mut investigation = Investigation::default();
        for (code, member) in [phase.activity; 3].into_iter().flatten() {
            investigation
                .suspects
                .observe(vec![Finding::new(code, Severity::Warning, "sampled").with_subject(member.to_string())], &[]);
        }

        let (start, mut current) = (truth.now + 1, Vec::new());
        for second in &TICKS[..phase.ticks] {
            truth.advance_to(start + second);
            let previous = self.view.clone();
            truth.poll(&mut self.view);
            self.view.judge(Some(&previous), &truth.peer_metrics(), &self.assessment);

            let observed = ClusterObservation {
                view: &self.view,
                recent: &Default::default(),
                backups: Some(&BackupHealth { scheduled: true, ..Default::default() }),
                inspection: None,
                diagnosis: Some(&diagnosis).filter(|_| *second > 0),
                investigation: &investigation,
                comparison: None,
                fenced_snapshots: &[],
                operation: operation.as_ref(),
                tasks: &[],
                thresholds: &Thresholds::default(),
                now: self.view.taken_at,
            };
            self.assessment = observed.assessment();
            let Evaluation { findings, unevaluated_codes } = evaluate(&observed);
            findings.iter().for_each(|finding| truth.assert_harmless(finding));

            let status = |finding| FindingStatus {
                cluster: None,
                cluster_name: String::new(),
                finding,
                silenced: false,
                dismissed: false,
            };
            current = findings.into_iter().map(status).collect();
            for alert in self.incidents.advance(&current, &unevaluated_codes, &[], observed.now) {
                self.incidents.record(alert);
            }
        }
        current
    }
}

fn check_history(size: usize, phases: &[Phase]) {
    let mut truth = Truth { states: vec![State::Working; size], leader: Some(0), worked_at: vec![0; size], now: 0 };
    let mut console = Console::new(size);
    let repair = Phase { changes: [Some(State::Working); 5], activity: None, operation: None, ticks: 7 };

    for phase in phases.iter().chain([&repair]) {
        truth.states.iter_mut().zip(phase.changes).for_each(|(state, change)| *state = change.unwrap_or(*state));
        let findings = console.observe(&mut truth, phase);

        // An operation can restart members, so it excuses them for the time of a reboot.
        let seconds = TICKS[phase.ticks - 1];
        if seconds >= 60 + phase.operation.map_or(0, |_| REBOOT_SECONDS) {
            truth.assert_notified(&console.incidents.firing().map(|alert| alert.finding.clone()).collect::<Vec<_>>());
        }

        let faults: Vec<&State> = truth.states.iter().filter(|state| **state != State::Working).collect();
        if faults == [&State::Off] && seconds > REBOOT_SECONDS {
            assert!(
                findings.iter().any(|status| status.finding.fix.as_deref() == Some("replace_member")),
                "no fix in {findings:?}"
            );
        }
    }
    assert_eq!(console.incidents.firing().next(), None, "an alert outlasts the faults");
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(10_000) })]

    #[test]
    fn advice_is_harmless_and_alerts_follow_the_faults(size in select(&[3, 5]), phases in prop::collection::vec(phase(), 1..5)) {
        check_history(size, &phases);
    }
}
