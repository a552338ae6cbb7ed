//! The real state of a cluster, and the part of it that the console can observe.

use crate::clusters::expected::VolumeChange;
use crate::clusters::verdict::PeerEvidence;
use crate::monitoring::diagnosis::{Cause, MemberDiagnosis, MemberExit, Remedy};
use quorate_domain::clusters::consistency::{ConsistencyReport, MemberHash};
use quorate_domain::clusters::quorum::Tolerance;
use quorate_domain::clusters::{ClusterView, Reachability, UnitState};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::{HostId, MemberId, Severity, Timestamp};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum State {
    Working,
    /// Rebooting or dead, depending on how long it lasts.
    Off,
    CutFromPeers,
    CutFromConsole,
    /// Reaches only the other members in this state.
    OtherSite,
    /// Somebody has stopped the unit.
    Stopped(Data),
    Failed(Data),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Data {
    Intact,
    BeingCopied,
    OnMissingVolume,
    Gone,
}

impl State {
    /// The data of a member whose host runs without etcd.
    pub fn idle_data(self) -> Option<Data> {
        match self {
            Self::Stopped(data) | Self::Failed(data) => Some(data),
            _ => None,
        }
    }
}

pub fn host(member: usize) -> HostId {
    HostId::from_random([member as u8; 10])
}

pub struct Truth {
    /// The voters, followed by the learner if there is one.
    pub states: Vec<State>,
    pub voters: usize,
    pub leader: Option<usize>,
    /// The last time at which each member was part of a quorum.
    pub worked_at: Vec<i64>,
    /// When each member entered its state.
    pub changed_at: Vec<i64>,
    pub now: i64,
}

impl Truth {
    pub fn new(voters: usize, has_learner: bool) -> Self {
        let size = voters + usize::from(has_learner);
        let (worked_at, changed_at) = (vec![0; size], vec![0; size]);
        Self { states: vec![State::Working; size], voters, leader: Some(0), worked_at, changed_at, now: 0 }
    }

    pub fn members(&self) -> std::ops::Range<usize> {
        0..self.states.len()
    }

    pub fn is_quorum(&self, counts: impl Fn(usize) -> bool) -> bool {
        2 * (0..self.voters).filter(|voter| counts(*voter)).count() > self.voters
    }

    fn linked(&self, a: usize, b: usize) -> bool {
        let site = |member: usize| match self.states[member] {
            State::Working | State::CutFromConsole => Some(0),
            State::OtherSite => Some(1),
            _ => None,
        };
        site(a).is_some() && site(a) == site(b)
    }

    pub fn works(&self, member: usize) -> bool {
        self.leader.is_some_and(|leader| self.linked(leader, member))
    }

    pub fn responds(&self, member: usize) -> bool {
        matches!(self.states[member], State::Working | State::CutFromPeers)
    }

    pub fn is_healthy(&self, member: usize) -> bool {
        self.responds(member) && self.works(member)
    }

    pub fn host_responds(&self, member: usize) -> bool {
        self.responds(member) || self.states[member].idle_data().is_some()
    }

    pub fn change(&mut self, changes: &[Option<State>]) {
        for (member, change) in self.members().zip(changes) {
            if let Some(state) = change {
                (self.states[member], self.changed_at[member]) = (*state, self.now);
            }
        }
    }

    pub fn advance_to(&mut self, now: i64) {
        let can_lead = |member: &usize| self.is_quorum(|other| self.linked(*member, other));
        (self.leader, self.now) = (self.leader.filter(can_lead).or((0..self.voters).find(can_lead)), now);
        self.worked_at =
            self.members().map(|member| if self.works(member) { now } else { self.worked_at[member] }).collect();
    }

    pub fn poll(&self, view: &mut ClusterView) {
        let (leader, taken_at) = (self.leader.map(|leader| MemberId(leader as u64)), Timestamp(self.now * 1000));
        for (index, member) in view.members.iter_mut().enumerate() {
            if self.responds(index) {
                member.reachability = Reachability::Answering;
                member.status.as_mut().unwrap().leader = leader.filter(|_| self.works(index));
            } else if member.reachability == Reachability::Answering {
                member.reachability = Reachability::Unreachable { since: taken_at, reason: "timed out".into() };
            }

            let unit = match self.states[index] {
                State::Stopped(_) => Some("inactive"),
                State::Failed(_) => Some("failed"),
                _ => None,
            };
            member.unit = unit.map(|active| UnitState { active: active.into(), enabled: true, taken_at });
        }

        let healthy = (0..self.voters).filter(|voter| self.is_healthy(*voter)).count();
        (view.leader, view.tolerance) = (leader.filter(|_| healthy > 0), Tolerance::new(self.voters, healthy));
        view.taken_at = taken_at;
    }

    pub fn peer_metrics(&self) -> Vec<PeerEvidence> {
        let (reachable, silent): (Vec<usize>, Vec<usize>) = self.members().partition(|member| self.responds(*member));
        let evidence = |witness: usize, peer: usize| PeerEvidence {
            witness: MemberId(witness as u64),
            peer: MemberId(peer as u64),
            received: self.linked(witness, peer)
                && self.leader.is_none_or(|leader| leader == witness || leader == peer),
            connected: self.linked(witness, peer) || self.now - self.worked_at[peer] < 300,
        };
        reachable.iter().flat_map(|witness| silent.iter().map(|peer| evidence(*witness, *peer))).collect()
    }

    pub fn inspect(&self, index: usize) -> MemberDiagnosis {
        let state = self.states[index];
        let failed = matches!(state, State::Failed(_));
        let startable = |kind| Cause { severity: Severity::Warning, ..Cause::new(kind, "no process", Remedy::Start) };
        let cause = match state.idle_data() {
            Some(Data::Intact) => Some(startable(if failed { CauseKind::Unknown } else { CauseKind::Stopped })),
            Some(Data::BeingCopied) => Some(Cause::manual(CauseKind::DataInUse, "rsync runs", "Wait")),
            Some(Data::OnMissingVolume) => Some(VolumeChange { is_missing: true, ..Default::default() }.cause()),
            Some(Data::Gone) => Some(Cause::new(CauseKind::DataLost, "no data", Remedy::Replace)),
            None => {
                (state == State::CutFromPeers).then(|| Cause::manual(CauseKind::PeerNetwork, "no route", "Add one"))
            }
        };

        let at = Timestamp(self.changed_at[index] * 1000);
        MemberDiagnosis {
            member: index.to_string(),
            host: Some(host(index)),
            problem: if self.host_responds(index) { String::new() } else { "timed out".into() },
            host_unreachable: !self.host_responds(index),
            running: self.responds(index),
            failed,
            exit: state.idle_data().map(|_| MemberExit { at, deliberate: !failed }),
            causes: Vec::from_iter(cause),
            ..MemberDiagnosis::default()
        }
    }

    /// A comparison from the time when all voters still responded.
    pub fn compare(&self, diverged: Option<usize>) -> ConsistencyReport {
        let hash = |voter: usize| MemberHash::sample(voter as u64, if diverged == Some(voter) { 2 } else { 1 });
        ConsistencyReport::compare(JsonU64(1), (0..self.voters).map(hash).collect())
    }
}
