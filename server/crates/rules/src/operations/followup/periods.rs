//! Derives the period of an application from its writes before an operation.

use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;

/// The time before an operation whose writes are examined.
pub const WINDOW_MILLIS: i64 = 5 * 60_000;
/// A burst could fill a shorter window.
const MIN_WINDOW_MILLIS: u64 = 60_000;
const MIN_PERIODS_PER_WINDOW: u64 = 4;
/// Limits the history that a member must send.
const MAX_REVISIONS: i64 = 20_000;

/// The longest pause in seconds, if the writes cover the whole time from `from` to `to`. Writes that began or ended
/// within that time are a burst, and give no period.
pub fn write_period(from: Timestamp, to: Timestamp, writes: &[Timestamp]) -> Option<u32> {
    let mut times: Vec<Timestamp> = writes.iter().copied().filter(|at| (from..=to).contains(at)).collect();
    times.extend([from, to]);
    times.sort_unstable();

    let (window, pause) = (to.since(from), times.windows(2).map(|pair| pair[1].since(pair[0])).max()?);
    let is_regular = window >= MIN_WINDOW_MILLIS && pause * MIN_PERIODS_PER_WINDOW <= window;
    u32::try_from(pause.div_ceil(1000)).ok().filter(|_| is_regular)
}

/// The revisions that the console has polled, oldest first. They date the events in etcd's own history, so that a
/// sample needs no wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionTimes(Vec<(Timestamp, i64)>);

impl RevisionTimes {
    /// The window that ends at `end`, or at the last write if the cluster has no quorum.
    pub fn new(polls: &[(Timestamp, JsonU64)], end: Timestamp, has_quorum: bool) -> Option<Self> {
        let earlier = polls.iter().filter(|(at, _)| *at <= end);
        let mut polls: Vec<(Timestamp, i64)> = earlier.map(|(at, revision)| (*at, revision.0.cast_signed())).collect();
        while !has_quorum && matches!(polls[..], [.., (_, before), (_, last)] if before >= last) {
            polls.pop();
        }

        let (end, last) = *polls.last()?;
        // The revision falls when a restore is reverted.
        let start = polls.windows(2).rposition(|pair| pair[0].1 > pair[1].1).map_or(0, |index| index + 1);
        polls.drain(..start);
        polls.retain(|(at, _)| *at >= end.plus_millis(-WINDOW_MILLIS));
        Self(polls).since(last - MAX_REVISIONS)
    }

    /// The part of the window after `revision`, unless it is too short for a period.
    pub fn since(mut self, revision: i64) -> Option<Self> {
        self.0.retain(|(_, polled)| *polled >= revision);
        let millis = self.0.last()?.0.since(self.0.first()?.0);
        (millis >= MIN_WINDOW_MILLIS).then_some(self)
    }

    /// The first and the last revision that were written in the window.
    pub fn revisions(&self) -> (i64, i64) {
        (self.0[0].1 + 1, self.0[self.0.len() - 1].1)
    }

    /// The period of an application that wrote these revisions.
    pub fn period(&self, revisions: &[i64]) -> Option<u32> {
        let time_of = |revision: &i64| Some(self.0.get(self.0.partition_point(|(_, polled)| polled < revision))?.0);
        write_period(self.0.first()?.0, self.0.last()?.0, &Vec::from_iter(revisions.iter().filter_map(time_of)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn period(window: i64, seconds: impl Iterator<Item = i64>) -> Option<u32> {
        let writes = Vec::from_iter(seconds.map(|second| Timestamp(second * 1000)));
        write_period(Timestamp(0), Timestamp(window * 1000), &writes)
    }

    /// One poll every ten seconds.
    fn polls(revisions: impl Iterator<Item = u64>) -> Vec<(Timestamp, JsonU64)> {
        revisions.zip(0_i64..).map(|(revision, index)| (Timestamp(index * 10_000), JsonU64(revision))).collect()
    }

    #[test]
    fn period_is_the_longest_pause_of_regular_writes() {
        assert_eq!(period(300, (0..300).step_by(5)), Some(5));
        assert_eq!(period(300, (30..300).step_by(60)), Some(60));
        assert_eq!(period(300, (0..100).chain(140..300)), Some(41));
    }

    #[test]
    fn bursts_and_rare_writes_have_no_period() {
        assert_eq!(period(300, 200..300), None, "a burst that is still running");
        assert_eq!(period(300, 0..200), None, "a writer that has stopped");
        assert_eq!(period(30, 0..30), None, "a burst that fills a short window");
        assert_eq!(period(300, (0..300).step_by(100)), None);
        assert_eq!(period(300, std::iter::empty()), None);
    }

    #[test]
    fn polled_revisions_date_the_history() {
        let times = RevisionTimes::new(&polls((0..=60).map(|n| n * 10)), Timestamp(500_000), true).unwrap();
        assert_eq!(times.revisions(), (201, 500));
        assert_eq!(times.period(&Vec::from_iter((201..600).step_by(20))), Some(20));
        assert_eq!(times.period(&Vec::from_iter(450..600)), None);

        assert_eq!(times.clone().since(400).map(|rest| rest.revisions()), Some((401, 500)));
        assert_eq!(times.since(460), None, "compaction has left too little");
    }

    #[test]
    fn window_ends_where_the_outage_began() {
        let polls = polls((0..=100_u64).map(|n| n.min(40)));
        let revisions = |has_quorum| RevisionTimes::new(&polls, Timestamp(i64::MAX), has_quorum).unwrap().revisions();
        assert_eq!((revisions(false), revisions(true)), ((11, 40), (41, 40)));
    }

    #[test]
    fn window_excludes_another_history() {
        let revisions = |polls: Vec<_>| RevisionTimes::new(&polls, Timestamp(i64::MAX), true).map(|it| it.revisions());
        assert_eq!(revisions(polls((0..10).chain(1_000_000..1_000_010))), Some((1_000_001, 1_000_009)));
        assert_eq!(revisions(polls((100..110).chain(50..60))), Some((51, 59)));
        assert_eq!(revisions(Vec::new()), None);
    }
}
