//! Decides whether an operation caused a cluster event on purpose. The event must match the step that ran at that time,
//! so the failure of another member, or of the same member in another step, is not planned.

use quorate_domain::Timestamp;
use quorate_domain::clusters::ClusterEventKind;
use quorate_domain::operations::{LogEntry, LogKind};

/// How long after a step the console may notice its results, such as a member's return.
pub const RESULT_DELAY_MILLIS: i64 = 15_000;
/// A step waits for the members that it restarts, so only a poll that was in flight can report the stop afterwards.
const STOP_DELAY_MILLIS: i64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    AwaitingConfirmation,
    Running,
    RollingBack,
}

/// The interruptions that one step intends. Members are identified by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepImpact {
    pub stopped: Vec<String>,
    pub removed: Vec<String>,
    /// The learners that the step adds or promotes.
    pub joined: Vec<String>,
    pub moves_leader: bool,
    /// The other members are no majority, even if all of them work.
    pub loses_quorum: bool,
}

impl StepImpact {
    fn explains(&self, kind: ClusterEventKind, member: Option<&str>, millis_after_step: i64) -> bool {
        use ClusterEventKind as K;
        let has_member = |names: &[String]| names.iter().any(|name| Some(name.as_str()) == member);
        let [stopped, removed, joined] = [&self.stopped, &self.removed, &self.joined].map(|names| has_member(names));
        let during_step = millis_after_step <= STOP_DELAY_MILLIS;

        match kind {
            K::MemberLost => removed || (during_step && stopped),
            K::MemberIsolated | K::LeaderLost => removed || (during_step && (stopped || self.loses_quorum)),
            K::QuorumLost => during_step && self.loses_quorum,
            K::MemberBack => stopped || joined,
            K::MemberRejoined => stopped || self.loses_quorum,
            K::LeaderChanged => stopped || self.loses_quorum || self.moves_leader,
            K::QuorumBack => self.loses_quorum,
            // A member has no name until its first start.
            K::MemberAdded => !self.joined.is_empty(),
            K::MemberPromoted => joined,
            K::MemberRemoved => removed,
            K::AlarmRaised | K::AlarmCleared | K::RuleChanged | K::MemberChanged => false,
        }
    }
}

/// Whether the operation with this `log` planned an event. For a lost or changed leader, `member` is the previous leader.
/// `impact` receives the index of a step.
pub fn is_planned(
    kind: ClusterEventKind,
    member: Option<&str>,
    at: Timestamp,
    log: &[LogEntry],
    impact: impl Fn(usize, Phase) -> StepImpact,
) -> bool {
    use LogKind as L;
    log.iter().enumerate().any(|(index, entry)| {
        let millis_after_step = log.get(index + 1).map_or(0, |next| at.0 - next.at.0);
        if entry.at > at || millis_after_step > RESULT_DELAY_MILLIS {
            return false;
        }

        let phase = match entry.kind {
            L::Started | L::Proceeded | L::CancelRequested => Phase::Running,
            L::Paused => Phase::AwaitingConfirmation,
            L::UndoStarted => Phase::RollingBack,
            _ => return false,
        };
        impact(entry.step as usize, phase).explains(kind, member, millis_after_step)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::clusters::ClusterEventKind as K;

    /// Step 0 runs from second 10 to 20. Step 1 follows, and fails at second 60.
    fn planned(kind: K, member: &str, second: i64, impact: fn(usize, Phase) -> StepImpact) -> bool {
        let log = [
            (10, 0, LogKind::Started),
            (20, 0, LogKind::Succeeded),
            (20, 1, LogKind::Started),
            (60, 1, LogKind::Failed),
        ];
        let log = log.map(|(at, step, kind)| LogEntry {
            seq: 0,
            at: Timestamp(at * 1000),
            step,
            kind,
            detail: String::new(),
        });
        is_planned(kind, Some(member), Timestamp(second * 1000), &log, impact)
    }

    fn restart(step: usize, _: Phase) -> StepImpact {
        StepImpact { stopped: vec![format!("m{step}")], ..StepImpact::default() }
    }

    #[test]
    fn a_stop_is_planned_only_during_the_members_own_step() {
        let lost = |member| [5, 15, 25, 65].map(|second| planned(K::MemberLost, member, second, restart));
        assert_eq!(lost("m0"), [false, true, false, false]);
        assert_eq!(lost("m1"), [false, false, true, false]);
        assert_eq!(lost("m2"), [false; 4]);
    }

    #[test]
    fn a_return_or_a_removal_can_be_noticed_after_the_step() {
        assert_eq!([25, 40].map(|second| planned(K::MemberBack, "m0", second, restart)), [true, false]);
        assert!(planned(K::MemberLost, "m0", 65, |_, _| StepImpact {
            removed: vec!["m0".into()],
            ..StepImpact::default()
        }));
    }

    #[test]
    fn only_a_planned_outage_explains_quorum_loss_and_nothing_explains_an_alarm() {
        let outage = |step, phase| StepImpact { loses_quorum: true, ..restart(step, phase) };
        for kind in [K::QuorumLost, K::LeaderLost, K::LeaderChanged, K::MemberIsolated] {
            assert!(planned(kind, "m2", 15, outage) && !planned(kind, "m2", 15, restart), "{kind:?}");
        }
        assert!(!planned(K::MemberLost, "m2", 15, outage));
        assert!(!planned(K::AlarmRaised, "m0", 15, outage));
    }

    #[test]
    fn a_wait_for_confirmation_has_no_time_limit() {
        let log = [LogEntry { seq: 1, at: Timestamp(0), step: 1, kind: LogKind::Paused, detail: String::new() }];
        assert!(is_planned(K::MemberLost, Some("m1"), Timestamp(86_400_000), &log, restart));
    }

    #[test]
    fn a_replacement_explains_only_its_own_changes_of_the_member_list() {
        let replace =
            |_, _| StepImpact { removed: vec!["old".into()], joined: vec!["new".into()], ..StepImpact::default() };
        for (kind, member) in [(K::MemberRemoved, "old"), (K::MemberPromoted, "new"), (K::MemberBack, "new")] {
            assert!(planned(kind, member, 15, replace) && !planned(kind, "other", 15, replace), "{kind:?}");
        }
        assert!(planned(K::MemberAdded, "8e9e05c5", 15, replace) && !planned(K::MemberAdded, "8e9e05c5", 15, restart));
    }
}
