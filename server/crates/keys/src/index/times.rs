//! When revisions came. Invariant: marks rise in time, never fall in revision, and say of a revision the latest moment at which it can have
//! come, give or take a second; so what changed since a moment is never left out, and where much more than that is given, it is said.
//! There are at most `MARKS_MAX`, and old ones grow coarser before new ones do.

use quorate_domain::{Timestamp, snapshots::of_this_history, wide::Wide};

/// At most so many marks are kept: about 300 KiB.
const MARKS_MAX: usize = 20_000;
/// What came within so many milliseconds shares a mark.
const APART: u64 = 1000;
/// Marks further apart than this are told: the console notes one a minute.
const COARSE: u64 = 120_000;

/// Which keys count as changed since a moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The first revision that counts.
    pub first: u64,
    /// What a reader should know; empty for nothing.
    pub note: String,
}

/// The same as [`Times::changed`] at `now`, for whoever has no index but what was `noted`, oldest first.
pub fn changed(noted: &[(Timestamp, Wide)], moment: Timestamp, now: Timestamp) -> Changed {
    let times = noted.last().map_or_else(Times::default, |(_, last)| Times::begin(noted, last.0, now));
    times.changed(moment)
}

/// Marks in time.
#[derive(Default)]
pub struct Times {
    since: Option<Timestamp>,
    /// What is not after it came before `since`.
    base: u64,
    /// From here on changes are heard of as they come.
    followed: Timestamp,
    /// Revisions up to the first of each, and after that of the mark before, came at this moment.
    marks: Vec<(u64, Timestamp)>,
}

impl Times {
    /// Begins at `now`, when `last` was the last revision. What was `noted`, oldest first, says how far the cluster had come before.
    pub fn begin(noted: &[(Timestamp, Wide)], last: u64, now: Timestamp) -> Self {
        let mut marks: Vec<(Timestamp, Wide)> = noted.iter().copied().filter(|(at, _)| *at < now).collect();
        marks.push((now, Wide(last)));
        let mut marks = of_this_history(&marks).iter().map(|(at, revision)| (revision.0, *at));
        let (base, since) = marks.next().unwrap_or((last, now));
        Self { since: Some(since), base, followed: now, marks: marks.collect() }
    }

    pub fn since(&self) -> Option<Timestamp> {
        self.since
    }

    /// All revisions up to this one were heard of by now.
    pub fn heard(&mut self, revision: u64, at: Timestamp) {
        let (last, time) = self.marks.last().copied().unwrap_or((self.base, Timestamp(i64::MIN)));
        if revision <= last || self.since.is_none() {
            return;
        }
        match self.marks.last_mut() {
            Some(mark) if at.since(time) < APART => mark.0 = revision,
            _ => self.marks.push((revision, at)),
        }
        if self.marks.len() > MARKS_MAX {
            self.thin();
        }
    }

    /// Leaves every second mark of the older half out; the revisions of one that goes are then said to have come with the next.
    fn thin(&mut self) {
        let half = self.marks.len() / 2;
        let mut at = 0;
        self.marks.retain(|_| {
            at += 1;
            at > half || at % 2 == 0
        });
    }

    /// When a revision came, at the latest.
    pub fn at(&self, revision: u64) -> Option<Timestamp> {
        if revision <= self.base {
            return None;
        }
        self.marks.get(self.marks.partition_point(|(last, _)| *last < revision)).map(|(_, at)| *at)
    }

    /// Which keys changed at `moment` or later.
    pub fn changed(&self, moment: Timestamp) -> Changed {
        let Some(since) = self.since else {
            return Changed { first: u64::MAX, note: "Modification times are not available.".to_owned() };
        };
        let next = self.marks.partition_point(|(_, at)| *at < moment);
        let (last, at) = next.checked_sub(1).map_or((self.base, since), |before| self.marks[before]);
        let note = match self.marks.get(next) {
            _ if moment < since => format!("Modification times are available since {}.", since.to_utc_text()),
            // Nobody looked in between, and something came.
            Some((later, until)) if moment <= self.followed && *later > last && until.since(at) > COARSE => format!(
                "Modification times were not recorded between {} and {}, so the results include all keys \
                 changed in that period.",
                at.to_utc_text(),
                until.to_utc_text()
            ),
            _ => String::new(),
        };
        Changed { first: last.saturating_add(1), note }
    }

    pub fn bytes(&self) -> usize {
        self.marks.capacity() * size_of::<(u64, Timestamp)>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(times: &Times, at: i64) -> u64 {
        times.changed(Timestamp(at)).first
    }

    #[test]
    fn a_revision_has_the_moment_at_which_it_was_heard_of() {
        let mut times = Times::begin(&[], 10, Timestamp(0));
        times.heard(12, Timestamp(5000));
        times.heard(13, Timestamp(5500));
        times.heard(20, Timestamp(9000));
        assert_eq!(
            [10, 11, 13, 14, 20, 21].map(|r| times.at(r).map(|at| at.0)),
            [None, Some(5000), Some(5000), Some(9000), Some(9000), None]
        );
        assert_eq!([0, 5000, 5001, 9001].map(|at| first(&times, at)), [11, 11, 14, 21]);
        assert_eq!(first(&Times::default(), 0), u64::MAX);
    }

    #[test]
    fn what_was_noted_before_tells_what_changed_lately_and_since_when_that_is_known() {
        let minute = |n: i64| Timestamp(n * 60_000);
        let noted =
            [(minute(10), Wide(100)), (minute(11), Wide(100)), (minute(12), Wide(130)), (minute(60), Wide(200))];
        let mut times = Times::begin(&noted, 210, minute(61));
        times.heard(220, minute(70));
        assert_eq!(times.since(), Some(minute(10)));
        let changed = |at: i64| times.changed(minute(at));
        assert_eq!(changed(11), Changed { first: 101, note: String::new() }, "a minute more at most");
        assert_eq!(changed(65), Changed { first: 211, note: String::new() });
        assert_eq!((times.at(100), times.at(120), times.at(205)), (None, Some(minute(12)), Some(minute(61))));
        let coarse = changed(30);
        assert!(coarse.first == 131 && coarse.note.contains("00:12:00 UTC and 1970-01-01 01:00:00 UTC"), "{coarse:?}");
        let before = changed(5);
        assert!(before.first == 101 && before.note.contains("since 1970-01-01 00:10:00 UTC"), "{before:?}");
    }

    #[test]
    fn notes_of_another_history_say_nothing() {
        let noted = [(Timestamp(1000), Wide(900)), (Timestamp(2000), Wide(50)), (Timestamp(3000), Wide(60))];
        let times = Times::begin(&noted, 70, Timestamp(4000));
        assert_eq!((times.since(), first(&times, 3000)), (Some(Timestamp(2000)), 51));
        let times = Times::begin(&noted, 55, Timestamp(4000));
        assert_eq!((times.since(), first(&times, 0)), (Some(Timestamp(4000)), 56), "it was restored just now");
    }

    #[test]
    fn marks_stay_few_and_old_ones_grow_coarser() {
        let mut times = Times::begin(&[], 0, Timestamp(0));
        for second in 1..100_000_u32 {
            times.heard(u64::from(second), Timestamp(i64::from(second) * 1000));
        }
        assert!(times.marks.len() <= MARKS_MAX && times.marks.is_sorted());
        assert_eq!(times.at(99_999), Some(Timestamp(99_999_000)));
        assert!(times.at(1).is_some_and(|at| at.0 >= 1000));
    }
}
