//! Snapshot retention. A snapshot is kept if it is the newest intact one, is protected, or matches any rule. Periods
//! are in UTC, so that all consoles calculate the same result.

use quorate_domain::backups::snapshots::Retention;
use quorate_domain::ids::SnapshotId;
use quorate_domain::time::{DAY_MILLIS, Timestamp};

/// The fields of a snapshot that retention uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionCandidate {
    pub id: SnapshotId,
    /// The snapshot's start time.
    pub at: Timestamp,
    /// A protected snapshot is never deleted.
    pub protected: bool,
}

/// Maps a timestamp to the number of its period.
type PeriodNumberFn = fn(Timestamp) -> i64;

/// Returns the snapshots to delete at `now`. `snapshots` are the intact snapshots, in any order.
pub fn expired_snapshots(retention: &Retention, snapshots: &[RetentionCandidate], now: Timestamp) -> Vec<SnapshotId> {
    let mut newest_first: Vec<&RetentionCandidate> = snapshots.iter().collect();
    newest_first.sort_by_key(|snapshot| std::cmp::Reverse((snapshot.at, snapshot.id.clone())));
    let mut keep = vec![false; newest_first.len()];
    let rules: [(u32, PeriodNumberFn); 5] = [
        (retention.last, |at| at.0),
        (retention.hourly, |at| at.0.div_euclid(3_600_000)),
        (retention.daily, |at| at.0.div_euclid(DAY_MILLIS)),
        (retention.weekly, Timestamp::week_number),
        (retention.monthly, Timestamp::month_number),
    ];
    for (count, period) in rules {
        let (mut remaining, mut previous_period) = (count, None);
        for (snapshot, keep) in newest_first.iter().zip(&mut keep) {
            let current_period = period(snapshot.at);
            if remaining > 0 && previous_period != Some(current_period) {
                previous_period = Some(current_period);
                remaining -= 1;
                *keep = true;
            }
        }
    }
    let too_old =
        |at: Timestamp| retention.max_age_days.is_some_and(|days| now.since(at) > u64::from(days) * DAY_MILLIS as u64);
    newest_first
        .iter()
        .zip(keep)
        .enumerate()
        .filter(|(index, (snapshot, keep))| *index > 0 && !snapshot.protected && (!keep || too_old(snapshot.at)))
        .map(|(_, (snapshot, _))| snapshot.id.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HOUR: i64 = 3_600_000;
    /// 2026-11-23 00:00 UTC, a Monday.
    const MONDAY_MILLIS: i64 = 1_795_392_000_000;

    fn candidate(number: u8, at: i64) -> RetentionCandidate {
        RetentionCandidate { id: SnapshotId::from_random([number; 10]), at: Timestamp(at), protected: false }
    }

    const KEEP_NONE: Retention = Retention { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0, max_age_days: None };

    fn retained_indexes(policy: Retention, snapshots: &[RetentionCandidate], now: i64) -> Vec<usize> {
        let expired = expired_snapshots(&policy, snapshots, Timestamp(now));
        (0..snapshots.len()).filter(|i| !expired.contains(&snapshots[*i].id)).collect()
    }

    #[test]
    fn retention_keeps_the_newest_snapshot_of_each_period() {
        assert_eq!(Timestamp(MONDAY_MILLIS).to_utc_text(), "2026-11-23 00:00:00 UTC");
        // Every six hours for four days, oldest first.
        let snapshots: Vec<RetentionCandidate> =
            (0..16).map(|i| candidate(i, MONDAY_MILLIS + i64::from(i) * 6 * HOUR)).collect();
        let now = MONDAY_MILLIS + 4 * DAY_MILLIS;
        assert_eq!(retained_indexes(Retention { last: 3, ..KEEP_NONE }, &snapshots, now), [13, 14, 15]);
        assert_eq!(retained_indexes(Retention { daily: 2, ..KEEP_NONE }, &snapshots, now), [11, 15]);
        assert_eq!(retained_indexes(Retention { daily: 2, last: 2, ..KEEP_NONE }, &snapshots, now), [11, 14, 15]);
        assert_eq!(retained_indexes(Retention { weekly: 5, ..KEEP_NONE }, &snapshots, now), [15]);
        assert_eq!(retained_indexes(KEEP_NONE, &snapshots, now), [15], "the newest snapshot is always kept");
        let max_age_policy = Retention { last: 16, max_age_days: Some(1), ..KEEP_NONE };
        assert_eq!(retained_indexes(max_age_policy, &snapshots, now), [12, 13, 14, 15]);
        let three_days = Retention { max_age_days: Some(3), ..max_age_policy };
        assert_eq!(retained_indexes(three_days, &snapshots, now), Vec::from_iter(4..16));
    }

    #[test]
    fn retention_weeks_start_on_monday_and_months_on_the_first() {
        let sunday = candidate(1, MONDAY_MILLIS - HOUR);
        let monday = candidate(2, MONDAY_MILLIS);
        let weekly = Retention { weekly: 2, ..KEEP_NONE };
        assert_eq!(retained_indexes(weekly, &[sunday.clone(), monday.clone()], MONDAY_MILLIS), [0, 1]);
        let october = candidate(3, MONDAY_MILLIS - 30 * DAY_MILLIS);
        assert_eq!(
            retained_indexes(Retention { monthly: 2, ..KEEP_NONE }, &[sunday, monday, october], MONDAY_MILLIS),
            [1, 2]
        );
    }

    #[test]
    fn every_week_and_month_of_several_years_is_a_period_of_its_own() {
        let days = |step: i64, count: u8| {
            Vec::from_iter((0..count).map(|i| candidate(i, MONDAY_MILLIS + i64::from(i) * step * DAY_MILLIS)))
        };
        let weekly = Retention { weekly: 9, ..KEEP_NONE };
        assert_eq!(retained_indexes(weekly, &days(1, 15), MONDAY_MILLIS), [6, 13, 14]);

        // Each 365 days apart, so all are in November.
        let monthly = Retention { monthly: 9, ..KEEP_NONE };
        assert_eq!(retained_indexes(monthly, &days(365, 3), MONDAY_MILLIS), [0, 1, 2]);
    }

    proptest! {
        #[test]
        fn retention_never_expires_the_newest_snapshot_or_a_protected_snapshot(
            times in proptest::collection::vec((0_i64..10_000, any::<bool>()), 1..40), last in 0_u32..5, daily in 0_u32..5,
        ) {
            let snapshots: Vec<RetentionCandidate> = times.iter().enumerate().map(|(i, (hours, protected))| RetentionCandidate {
                protected: *protected, ..candidate(u8::try_from(i).expect("fits in u8"), hours * HOUR)
            }).collect();
            let now = Timestamp(10_000 * HOUR);
            let policy = Retention { last, daily, ..KEEP_NONE };
            let expired = expired_snapshots(&policy, &snapshots, now);
            let newest = snapshots.iter().max_by_key(|snapshot| (snapshot.at, snapshot.id.clone())).expect("at least one snapshot");
            prop_assert!(!expired.contains(&newest.id));
            prop_assert!(snapshots.iter().all(|snapshot| !snapshot.protected || !expired.contains(&snapshot.id)));
            let expired_with_larger_policy = expired_snapshots(&Retention { last: last + 1, daily: daily + 1, ..KEEP_NONE }, &snapshots, now);
            prop_assert!(expired_with_larger_policy.iter().all(|id| expired.contains(id)));
        }
    }
}
