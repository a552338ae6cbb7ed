//! The geometry of the activity chart, and the revisions that a selection of its bars stands for.

use quorate_domain::Timestamp;
use quorate_domain::backups::continuous::{ChangeRange, MinuteActivity, RestoreWindow};
use quorate_domain::json_u64::JsonU64;

pub(super) const BAR_COUNT: i64 = 60;
const BAR_WIDTH: i64 = 10;
pub(super) const VIEW_BOX: &str = "0 0 600 100";
/// Puts are drawn above the band that shows the restore windows, and deletes below it.
const RESTORE_BAND_TOP: i64 = 54;
const RESTORE_BAND_HEIGHT: i64 = 6;
const PUTS_HEIGHT: u64 = 50;
const DELETES_HEIGHT: u64 = 36;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Axis {
    pub(super) start: Timestamp,
    /// The duration of a bar, in milliseconds.
    pub(super) bar_millis: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct WriteCounts {
    pub(super) puts: u64,
    pub(super) deletes: u64,
}

impl Axis {
    /// Returns the time axis that ends with the bar containing `now`.
    pub(super) fn new(now: Timestamp, minutes_per_bar: i64) -> Self {
        let bar_millis = minutes_per_bar.max(1) * 60_000;
        Self { start: Timestamp((now.0 / bar_millis + 1 - BAR_COUNT) * bar_millis), bar_millis }
    }

    pub(super) fn bar_start_time(self, bar: i64) -> Timestamp {
        self.start.plus_millis(bar * self.bar_millis)
    }

    pub(super) fn bar(self, at: Timestamp) -> i64 {
        (at.0 - self.start.0).div_euclid(self.bar_millis)
    }

    pub(super) fn counts(self, activity: &[MinuteActivity]) -> Vec<WriteCounts> {
        let mut bars = vec![WriteCounts::default(); BAR_COUNT as usize];
        for minute in activity {
            if let Some(bar) = usize::try_from(self.bar(minute.at)).ok().and_then(|bar| bars.get_mut(bar)) {
                bar.puts += minute.puts.0;
                bar.deletes += minute.deletes.0;
            }
        }
        bars
    }

    /// The SVG path that draws `spans` in the band of restore windows. Each span is at least one SVG unit wide, so that
    /// short spans stay visible.
    pub(super) fn band_path(self, spans: impl Iterator<Item = (Timestamp, Timestamp)>) -> String {
        let x = |at: Timestamp| ((at.0 - self.start.0) * BAR_WIDTH / self.bar_millis).clamp(0, BAR_COUNT * BAR_WIDTH);
        spans
            .filter(|(_, to)| *to >= self.start)
            .map(|(from, to)| rectangle_path(x(from), RESTORE_BAND_TOP, (x(to) - x(from)).max(1), RESTORE_BAND_HEIGHT))
            .collect()
    }
}

fn rectangle_path(x: i64, y: i64, width: i64, height: i64) -> String {
    format!("M{x} {y}h{width}v{height}h{}z", -width)
}

pub(super) fn peak_counts(bars: &[WriteCounts]) -> WriteCounts {
    let peak = |max: WriteCounts, bar: &WriteCounts| WriteCounts {
        puts: max.puts.max(bar.puts),
        deletes: max.deletes.max(bar.deletes),
    };
    bars.iter().fold(WriteCounts::default(), peak)
}

/// The SVG paths of the puts and of the deletes. Each has its own scale, so that many puts cannot hide a few deletes.
pub(super) fn bar_paths(bars: &[WriteCounts]) -> (String, String) {
    let (peak, mut puts, mut deletes) = (peak_counts(bars), String::new(), String::new());
    for (index, bar) in (0_i64..).zip(bars) {
        let x = index * BAR_WIDTH + 1;
        if bar.puts > 0 {
            let height = (bar.puts * PUTS_HEIGHT / peak.puts).max(2) as i64;
            puts.push_str(&rectangle_path(x, RESTORE_BAND_TOP - 1 - height, BAR_WIDTH - 2, height));
        }
        if bar.deletes > 0 {
            let height = (bar.deletes * DELETES_HEIGHT / peak.deletes).max(2) as i64;
            deletes.push_str(&rectangle_path(x, RESTORE_BAND_TOP + RESTORE_BAND_HEIGHT + 1, BAR_WIDTH - 2, height));
        }
    }
    (puts, deletes)
}

/// Returns the changes in the minutes from `from` up to, but excluding, `to`: one range per window, oldest first.
pub(super) fn change_ranges(
    activity: &[MinuteActivity],
    windows: &[RestoreWindow],
    (from, to): (Timestamp, Timestamp),
) -> Vec<ChangeRange> {
    let range_in = |window: &RestoreWindow| {
        let (first, last) = activity
            .iter()
            .filter(|minute| minute.timeline == window.timeline && (from..to).contains(&minute.at))
            // A window does not include the state before its first revision, so that revision's changes cannot be
            // listed.
            .map(|minute| {
                (minute.from_revision.0.max(window.from_revision.0 + 1), minute.to_revision.0.min(window.to_revision.0))
            })
            .filter(|(first, last)| first <= last)
            .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))?;
        Some(ChangeRange {
            from_revision: JsonU64(first),
            to_revision: JsonU64(last),
            timeline: Some(window.timeline.clone()),
            ..ChangeRange::default()
        })
    };
    windows.iter().filter_map(range_in).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::backups::continuous::tests::restore_window;
    use quorate_domain::ids::TimelineId;

    fn at(minute: i64) -> Timestamp {
        Timestamp(minute * 60_000)
    }

    fn minute(timeline: u8, minute: i64, revisions: (u64, u64)) -> MinuteActivity {
        MinuteActivity {
            at: at(minute),
            timeline: TimelineId::from_random([timeline; 10]),
            from_revision: JsonU64(revisions.0),
            to_revision: JsonU64(revisions.1),
            puts: JsonU64(3),
            deletes: JsonU64(1),
        }
    }

    #[test]
    fn chart_sums_per_minute_writes_into_bars_and_ignores_writes_before_the_axis_start() {
        let axis = Axis::new(at(719), 6);
        assert_eq!((axis.start, axis.bar_start_time(BAR_COUNT)), (at(360), at(720)));
        let bars = axis.counts(&[minute(1, 359, (2, 5)), minute(1, 714, (6, 9)), minute(1, 719, (10, 13))]);
        assert_eq!((bars[0], bars[59]), (WriteCounts::default(), WriteCounts { puts: 6, deletes: 2 }));
        assert_eq!(bar_paths(&bars), ("M591 3h8v50h-8z".to_owned(), "M591 61h8v36h-8z".to_owned()));
        assert_eq!(axis.band_path([(at(0), at(300)), (at(330), at(366))].into_iter()), "M0 54h10v6h-10z");
    }

    #[test]
    fn selected_time_range_is_split_and_clipped_by_the_restore_windows() {
        let activity = [minute(1, 1, (2, 8)), minute(1, 2, (9, 20)), minute(2, 3, (7, 9))];
        let windows = [restore_window(1, (5, 15), (1, 2)), restore_window(2, (6, 9), (3, 4))];
        let revisions = |from: i64, to: i64| -> Vec<(u64, u64)> {
            let ranges = change_ranges(&activity, &windows, (at(from), at(to)));
            ranges.iter().map(|range| (range.from_revision.0, range.to_revision.0)).collect()
        };
        assert_eq!(revisions(0, 4), [(6, 15), (7, 9)]);
        assert_eq!(revisions(1, 2), [(6, 8)]);
        assert!(revisions(4, 9).is_empty());
    }
}
