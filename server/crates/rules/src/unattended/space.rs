//! Decides whether the console reclaims the space of a cluster with a NOSPACE alarm by itself.

use super::Delay;
use quorate_domain::clusters::space::{frees_enough, nospace_disarm_threshold};
use quorate_domain::clusters::{CORRUPT, ClusterView, MemberRole, MemberView, NOSPACE, alarms};
use quorate_domain::etcd::version::{IssueSeverity, Version};
use quorate_domain::operations::OperationSummary;
use quorate_domain::plural::format_bytes;
use quorate_domain::time::Timestamp;
use std::fmt;

/// The time between two attempts. A client that fills the quota faster needs a person.
pub const ATTEMPT_INTERVAL_MILLIS: i64 = 86_400_000;
/// The leader sends a Raft snapshot to a member that is 5000 entries behind. Before etcd 3.5.23 and 3.6.5, that can
/// corrupt a member during its defragmentation.
const MAX_LAG_ENTRIES: u64 = 1000;

/// The state of a cluster in which the setting is on.
#[derive(Clone, Copy)]
pub struct Situation<'a> {
    pub view: &'a ClusterView,
    pub delay: Option<Delay>,
    /// The last operation that this rule started.
    pub attempt: Option<&'a OperationSummary>,
    /// `None` until the decision has been [`Decision::Plan`].
    pub proposal: Option<&'a Proposal>,
    pub now: Timestamp,
}

/// The plan of `reclaim_space`, with the measurements that it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proposal {
    /// A check or a measurement failed.
    Failed(String),
    Defragment,
    Compact(Compaction),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// The oldest revision that stays.
    pub revision: u64,
    /// The last revision in the backup log; `None` without continuous backup.
    pub recorded_revision: Option<u64>,
    /// The predicted size after the compaction and a defragmentation.
    pub reclaimed_bytes: u64,
    pub quota: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Nothing,
    /// Make a [`Proposal`], and decide again.
    Plan,
    Start,
    Blocked(Obstacle),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    Corrupt,
    AttemptedAt(Timestamp),
    Delayed(Delay),
    VoterDown(String),
    VoterBehind(String),
    FullLearner(String),
    UnsafeRelease(Version),
    Failed(String),
    LiveKeys { bytes: u64, quota: u64 },
    LogBehind { revisions: u64 },
}

pub fn has_alarm(view: &ClusterView, name: &str) -> bool {
    let responding = view.members.iter().filter(|member| !member.poll_failed());
    let statuses = responding.filter_map(|member| member.status.as_ref());
    statuses.flat_map(|status| alarms(&status.errors)).any(|alarm| alarm.name == name)
}

/// An attempt that is dated far in the future, by a clock that was wrong, does not count.
pub fn is_recent(attempt: &OperationSummary, now: Timestamp) -> bool {
    (now.0 - attempt.started_at.0).abs() < ATTEMPT_INTERVAL_MILLIS
}

pub fn decide(situation: &Situation<'_>) -> Decision {
    let Situation { view, delay, attempt, proposal, now } = *situation;
    let is_reclaiming = attempt.is_some_and(|attempt| attempt.state.is_active());
    if !has_alarm(view, NOSPACE) || is_reclaiming {
        return Decision::Nothing;
    }

    let obstacle = has_alarm(view, CORRUPT)
        .then_some(Obstacle::Corrupt)
        .or(attempt.filter(|attempt| is_recent(attempt, now)).map(|attempt| Obstacle::AttemptedAt(attempt.started_at)))
        .or(delay.map(Obstacle::Delayed))
        .or_else(|| view.members.iter().find_map(|member| member_obstacle(view, member)));
    match (obstacle, proposal) {
        (Some(obstacle), _) => Decision::Blocked(obstacle),
        (None, None) => Decision::Plan,
        (None, Some(proposal)) => proposal_obstacle(proposal).map_or(Decision::Start, Decision::Blocked),
    }
}

fn member_obstacle(view: &ClusterView, member: &MemberView) -> Option<Obstacle> {
    let name = || if member.name.is_empty() { member.id.to_string() } else { member.name.clone() };
    if member.role == MemberRole::Learner {
        let is_full = member.status.as_ref()?.db_size.0 >= nospace_disarm_threshold(view.quota?.0);
        return is_full.then(|| Obstacle::FullLearner(name()));
    }
    if !member.is_healthy() {
        return Some(Obstacle::VoterDown(name()));
    }
    if view.lag(member) > Some(MAX_LAG_ENTRIES) {
        return Some(Obstacle::VoterBehind(name()));
    }

    let version: Version = member.status.as_ref()?.version.parse().ok()?;
    let mut losses = version.known_issues().into_iter().filter(|issue| issue.severity == IssueSeverity::DataLoss);
    losses
        .any(|issue| version.defragmentation_issues().contains(&issue.text))
        .then_some(Obstacle::UnsafeRelease(version))
}

fn proposal_obstacle(proposal: &Proposal) -> Option<Obstacle> {
    let Compaction { revision, recorded_revision, reclaimed_bytes, quota } = match proposal {
        Proposal::Failed(reason) => return Some(Obstacle::Failed(reason.clone())),
        Proposal::Defragment => return None,
        Proposal::Compact(compaction) => *compaction,
    };
    if !frees_enough(quota, reclaimed_bytes, quota, true) {
        return Some(Obstacle::LiveKeys { bytes: reclaimed_bytes, quota });
    }
    let revisions = revision.saturating_sub(recorded_revision?);
    (revisions > 0).then_some(Obstacle::LogBehind { revisions })
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Corrupt => write!(f, "etcd has also raised the CORRUPT alarm."),
            Self::AttemptedAt(at) => {
                write!(f, "The console makes one attempt in 24 hours, and made the last at {}.", at.to_utc_text())
            }
            Self::Delayed(Delay::Operation) => write!(f, "Waiting for another operation or a host lock to end."),
            Self::Delayed(delay) => write!(f, "{}.", delay.message()),
            Self::VoterDown(name) => write!(f, "The voting member {name} is not healthy."),
            Self::VoterBehind(name) => write!(f, "The voting member {name} lags behind the leader."),
            Self::FullLearner(name) => write!(f, "The learner {name} is full, and etcd cannot defragment a learner."),
            Self::UnsafeRelease(version) => {
                write!(f, "With etcd {version}, a crash during defragmentation can corrupt a member.")
            }
            Self::Failed(reason) => write!(f, "{}.", reason.trim_end_matches('.')),
            Self::LiveKeys { bytes, quota } => write!(
                f,
                "Current keys need about {} of the {} quota, so a compaction would not free enough.",
                format_bytes(*bytes),
                format_bytes(*quota)
            ),
            Self::LogBehind { revisions } => {
                write!(f, "Compaction would delete history that the continuous backup lacks (revisions: {revisions}).")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::clusters::MemberStatus;
    use quorate_domain::fixtures;
    use quorate_domain::json_u64::JsonU64;
    use quorate_domain::operations::OperationState;

    const NOW: Timestamp = Timestamp(10 * ATTEMPT_INTERVAL_MILLIS);
    const HISTORY: Compaction = Compaction { revision: 70, recorded_revision: None, reclaimed_bytes: 749, quota: 1000 };

    fn status(view: &mut ClusterView, index: usize) -> &mut MemberStatus {
        view.members[index].status.as_mut().unwrap()
    }

    fn full(responding: u8) -> ClusterView {
        let mut view = ClusterView { quota: Some(JsonU64(1000)), ..fixtures::cluster_with_voters(3, responding) };
        status(&mut view, 0).errors = vec!["memberID:1 alarm:NOSPACE".into()];
        view
    }

    fn ready(view: &ClusterView) -> Situation<'_> {
        Situation { view, delay: None, attempt: None, proposal: Some(&Proposal::Defragment), now: NOW }
    }

    /// The message of the obstacle, or an empty text if the operation starts.
    fn refusal(situation: Situation<'_>) -> String {
        match decide(&situation) {
            Decision::Blocked(obstacle) => obstacle.to_string(),
            Decision::Start => String::new(),
            other => panic!("{other:?}"),
        }
    }

    fn refusal_of(compaction: Compaction) -> String {
        refusal(Situation { proposal: Some(&Proposal::Compact(compaction)), ..ready(&full(3)) })
    }

    #[test]
    fn alarm_is_planned_first_and_then_started() {
        assert_eq!(decide(&Situation { proposal: None, ..ready(&full(3)) }), Decision::Plan);
        assert_eq!(decide(&ready(&full(3))), Decision::Start);
    }

    #[test]
    fn nothing_happens_without_a_current_alarm() {
        assert_eq!(decide(&ready(&fixtures::cluster_with_voters(3, 3))), Decision::Nothing);

        let mut outdated = fixtures::cluster_with_voters(3, 2);
        status(&mut outdated, 2).errors = vec!["memberID:1 alarm:NOSPACE".into()];
        assert_eq!(decide(&ready(&outdated)), Decision::Nothing);
    }

    #[test]
    fn running_attempt_is_no_obstacle_to_report() {
        let running = OperationSummary { started_at: NOW, ..fixtures::operation() };
        let view = full(3);
        let situation = Situation { attempt: Some(&running), delay: Some(Delay::Operation), ..ready(&view) };
        assert_eq!(decide(&situation), Decision::Nothing);
    }

    #[test]
    fn one_attempt_is_made_in_a_day_whatever_its_result() {
        let day = ATTEMPT_INTERVAL_MILLIS;
        for state in [OperationState::Done, OperationState::Stuck, OperationState::FinishedManually] {
            for (age, is_blocked) in [(0, true), (day - 1, true), (day, false), (-1, true), (-day, false)] {
                let attempt = OperationSummary { started_at: NOW.plus_millis(-age), state, ..fixtures::operation() };
                let message = refusal(Situation { attempt: Some(&attempt), ..ready(&full(3)) });
                assert_eq!(message.contains("one attempt in 24 hours"), is_blocked, "{age}: {message}");
            }
        }
    }

    #[test]
    fn corrupt_alarm_blocks() {
        let mut view = full(3);
        status(&mut view, 1).errors = vec!["alarm:CORRUPT".into()];
        assert_eq!(decide(&ready(&view)), Decision::Blocked(Obstacle::Corrupt));
    }

    #[test]
    fn gate_blocks_before_anything_is_planned() {
        for (delay, subject) in [(Delay::Clock, "clock"), (Delay::Window, "window"), (Delay::Operation, "host lock")] {
            assert!(refusal(Situation { delay: Some(delay), proposal: None, ..ready(&full(3)) }).contains(subject));
        }
    }

    #[test]
    fn every_voter_must_be_healthy_and_caught_up() {
        assert_eq!(decide(&ready(&full(2))), Decision::Blocked(Obstacle::VoterDown("m3".into())));

        let mut view = full(3);
        (status(&mut view, 0).raft_index, status(&mut view, 0).raft_applied) = (JsonU64(1001), JsonU64(1001));
        assert_eq!(decide(&ready(&view)), Decision::Start);
        status(&mut view, 0).raft_index = JsonU64(1002);
        assert_eq!(decide(&ready(&view)), Decision::Blocked(Obstacle::VoterBehind("m2".into())));
    }

    #[test]
    fn learner_blocks_only_if_it_would_raise_the_alarm_again() {
        let mut view = full(2);
        view.members[2].role = MemberRole::Learner;
        status(&mut view, 2).db_size = JsonU64(899);
        assert_eq!(decide(&ready(&view)), Decision::Start);
        status(&mut view, 2).db_size = JsonU64(900);
        assert_eq!(decide(&ready(&view)), Decision::Blocked(Obstacle::FullLearner("m3".into())));
    }

    #[test]
    fn release_that_a_crash_during_defragmentation_can_corrupt_blocks() {
        for (version, is_blocked) in [("3.4.23", false), ("3.5.5", true), ("3.5.6", false), ("3.6.4", false)] {
            let mut view = full(3);
            status(&mut view, 1).version = version.into();
            assert_eq!(refusal(ready(&view)).contains(version), is_blocked, "{version}");
        }
    }

    #[test]
    fn failed_check_is_never_accepted() {
        let failed = Proposal::Failed("No quorum".into());
        assert_eq!(refusal(Situation { proposal: Some(&failed), ..ready(&full(3)) }), "No quorum.");
    }

    #[test]
    fn live_keys_that_fill_the_quota_block_a_compaction() {
        assert_eq!(refusal_of(HISTORY), "");
        assert!(refusal_of(Compaction { reclaimed_bytes: 750, ..HISTORY }).starts_with("Current keys need"));
    }

    #[test]
    fn compaction_waits_for_the_backup_log() {
        let with_log = |revision| refusal_of(Compaction { recorded_revision: Some(revision), ..HISTORY });
        assert_eq!([with_log(70), with_log(71)], ["", ""]);
        assert!(with_log(69).contains("(revisions: 1)"));
    }
}
