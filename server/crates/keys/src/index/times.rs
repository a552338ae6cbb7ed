//! Maps revisions to times.
//!
//! A revision sample is a pair of a revision and a time. Samples are sorted by time, and their revisions never
//! decrease. A sample gives the latest time, within a second, at which a revision can have been written. A search for
//! recent changes therefore misses no change, and returns a note if it may include many older changes. There are at
//! most `MAX_SAMPLES` samples, and old samples are downsampled first.

use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::samples_since_last_restore;
use quorate_domain::json_u64::JsonU64;

/// The maximum number of revision samples, which take about 300 KiB.
const MAX_SAMPLES: usize = 20_000;
/// Revisions received within this time share a sample.
const MIN_SAMPLE_GAP_MILLIS: u64 = 1000;
/// The longest gap between revision samples that does not cause a note about missing history. The console normally
/// records one sample per minute.
const MAX_NORMAL_GAP_MILLIS: u64 = 120_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionCutoff {
    pub first_revision: u64,
    /// A caveat for the user, or empty.
    pub note: String,
}

/// Like [`RevisionTimes::changed_since`] at `now`, but without an index. `history` is ordered oldest first.
pub fn changed_since(history: &[(Timestamp, JsonU64)], moment: Timestamp, now: Timestamp) -> RevisionCutoff {
    let times =
        history.last().map_or_else(RevisionTimes::default, |(_, last)| RevisionTimes::new(history, last.0, now));
    times.changed_since(moment)
}

#[derive(Default)]
pub struct RevisionTimes {
    since: Option<Timestamp>,
    /// Revisions up to this one were written before `since`.
    base_revision: u64,
    /// When the watch started. Later changes are timed as they arrive.
    watched_since: Timestamp,
    /// Each sample gives the time of the revisions after the previous sample, up to its own revision.
    samples: Vec<(u64, Timestamp)>,
}

impl RevisionTimes {
    /// Starts at `now`, when `last` is the current revision. `history` has the cluster's earlier revisions, oldest
    /// first.
    pub fn new(history: &[(Timestamp, JsonU64)], last: u64, now: Timestamp) -> Self {
        let mut samples: Vec<(Timestamp, JsonU64)> = history.iter().copied().filter(|(at, _)| *at < now).collect();
        samples.push((now, JsonU64(last)));
        let mut samples = samples_since_last_restore(&samples).iter().map(|(at, revision)| (revision.0, *at));
        let (base, since) = samples.next().unwrap_or((last, now));
        Self { since: Some(since), base_revision: base, watched_since: now, samples: samples.collect() }
    }

    pub fn since(&self) -> Option<Timestamp> {
        self.since
    }

    /// Records that all revisions up to `revision` were received by `at`.
    pub fn record(&mut self, revision: u64, at: Timestamp) {
        let (last, time) = self.samples.last().copied().unwrap_or((self.base_revision, Timestamp(i64::MIN)));
        if revision <= last || self.since.is_none() {
            return;
        }
        match self.samples.last_mut() {
            Some(sample) if at.since(time) < MIN_SAMPLE_GAP_MILLIS => sample.0 = revision,
            _ => self.samples.push((revision, at)),
        }
        if self.samples.len() > MAX_SAMPLES {
            self.downsample();
        }
    }

    /// Drops every second sample in the older half. The revisions of a dropped sample get the time of the next sample.
    fn downsample(&mut self) {
        let half = self.samples.len() / 2;
        let mut position = 0;
        self.samples.retain(|_| {
            position += 1;
            position > half || position % 2 == 0
        });
    }

    /// Returns the latest time at which a revision can have been written.
    pub fn time_of(&self, revision: u64) -> Option<Timestamp> {
        if revision <= self.base_revision {
            return None;
        }
        self.samples.get(self.samples.partition_point(|(last, _)| *last < revision)).map(|(_, at)| *at)
    }

    pub fn changed_since(&self, moment: Timestamp) -> RevisionCutoff {
        let Some(since) = self.since else {
            return RevisionCutoff {
                first_revision: u64::MAX,
                note: "Modification times are not available.".to_owned(),
            };
        };
        let next = self.samples.partition_point(|(_, at)| *at < moment);
        let (last, at) = next.checked_sub(1).map_or((self.base_revision, since), |before| self.samples[before]);
        let note = match self.samples.get(next) {
            _ if moment < since => format!("Modification times are available since {}.", since.to_utc_text()),
            // `moment` falls into a long gap in the recorded history, and keys were changed during that gap.
            Some((later, until))
                if moment <= self.watched_since && *later > last && until.since(at) > MAX_NORMAL_GAP_MILLIS =>
            {
                format!(
                    "Modification times were not recorded between {} and {}, so the results include all keys \
                 changed in that period.",
                    at.to_utc_text(),
                    until.to_utc_text()
                )
            }
            _ => String::new(),
        };
        RevisionCutoff { first_revision: last.saturating_add(1), note }
    }

    pub fn bytes(&self) -> usize {
        self.samples.capacity() * size_of::<(u64, Timestamp)>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_revision(times: &RevisionTimes, at: i64) -> u64 {
        times.changed_since(Timestamp(at)).first_revision
    }

    #[test]
    fn time_of_a_revision_is_the_time_at_which_the_console_received_it() {
        let mut times = RevisionTimes::new(&[], 10, Timestamp(0));
        times.record(12, Timestamp(5000));
        times.record(13, Timestamp(5500));
        times.record(20, Timestamp(9000));
        assert_eq!(
            [10, 11, 13, 14, 20, 21].map(|r| times.time_of(r).map(|at| at.0)),
            [None, Some(5000), Some(5000), Some(9000), Some(9000), None]
        );
        assert_eq!([0, 5000, 5001, 9001].map(|at| first_revision(&times, at)), [11, 11, 14, 21]);
        assert_eq!(first_revision(&RevisionTimes::default(), 0), u64::MAX);
    }

    #[test]
    fn revision_history_provides_times_for_earlier_changes_and_reports_gaps() {
        let minute = |n: i64| Timestamp(n * 60_000);
        let history = [
            (minute(10), JsonU64(100)),
            (minute(11), JsonU64(100)),
            (minute(12), JsonU64(130)),
            (minute(60), JsonU64(200)),
        ];
        let mut times = RevisionTimes::new(&history, 210, minute(61));
        times.record(220, minute(70));
        assert_eq!(times.since(), Some(minute(10)));
        let changed = |at: i64| times.changed_since(minute(at));
        assert_eq!(
            changed(11),
            RevisionCutoff { first_revision: 101, note: String::new() },
            "includes at most one extra minute"
        );
        assert_eq!(changed(65), RevisionCutoff { first_revision: 211, note: String::new() });
        assert_eq!(
            (times.time_of(100), times.time_of(120), times.time_of(205)),
            (None, Some(minute(12)), Some(minute(61)))
        );
        let coarse = changed(30);
        assert!(coarse.first_revision == 131, "{coarse:?}");
        assert!(coarse.note.contains("00:12:00 UTC and 1970-01-01 01:00:00 UTC"), "{coarse:?}");
        let before = changed(5);
        assert!(before.first_revision == 101 && before.note.contains("since 1970-01-01 00:10:00 UTC"), "{before:?}");
    }

    #[test]
    fn revision_time_lookup_ignores_samples_from_before_a_cluster_restore() {
        let history = [(Timestamp(1000), JsonU64(900)), (Timestamp(2000), JsonU64(50)), (Timestamp(3000), JsonU64(60))];
        let times = RevisionTimes::new(&history, 70, Timestamp(4000));
        assert_eq!((times.since(), first_revision(&times, 3000)), (Some(Timestamp(2000)), 51));
        let times = RevisionTimes::new(&history, 55, Timestamp(4000));
        assert_eq!(
            (times.since(), first_revision(&times, 0)),
            (Some(Timestamp(4000)), 56),
            "the cluster was restored after the last revision sample"
        );
    }

    #[test]
    fn sample_count_is_bounded_by_dropping_old_samples() {
        let mut times = RevisionTimes::new(&[], 0, Timestamp(0));
        for second in 1..100_000_u32 {
            times.record(u64::from(second), Timestamp(i64::from(second) * 1000));
        }
        assert!(times.samples.len() <= MAX_SAMPLES && times.samples.is_sorted());
        assert_eq!(times.time_of(99_999), Some(Timestamp(99_999_000)));
        assert!(times.time_of(1).is_some_and(|at| at.0 >= 1000));
    }
}
