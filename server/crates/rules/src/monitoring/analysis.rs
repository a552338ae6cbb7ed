//! Decides when the console analyzes a database that is near its quota. Each analysis transfers the whole file.

use crate::unattended::space::has_alarm;
use quorate_domain::clusters::{ClusterView, NOSPACE};
use quorate_domain::keys::space::DatabaseSpace;
use std::time::Duration;

/// An older analysis is not used for a new decision.
pub const MAX_AGE: Duration = Duration::from_secs(3600);
const RETRY_INTERVAL: Duration = Duration::from_secs(600);
const MIN_INTERVAL: Duration = Duration::from_secs(30);
/// The mean traffic that repeated analyses can cause.
const MAX_BYTES_PER_SECOND: u64 = 8 << 20;

/// What a poll shows of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseState {
    pub revision: u64,
    pub bytes: u64,
    pub bytes_in_use: u64,
    pub has_alarm: bool,
}

/// The last analysis.
#[derive(Clone, Copy, Debug, Default)]
pub struct Attempt {
    pub state: DatabaseState,
    pub has_failed: bool,
}

impl DatabaseState {
    /// `None` without a leader.
    pub fn of(view: &ClusterView) -> Option<Self> {
        let revision = view.leader_member()?.status.as_ref()?.revision.0;
        let (bytes, bytes_in_use) = view.database_sizes();
        Some(Self { revision, bytes, bytes_in_use, has_alarm: has_alarm(view, NOSPACE) })
    }

    /// A compaction deletes history without a new revision.
    fn has_shrunk_from(self, bytes_in_use: u64) -> bool {
        self.bytes_in_use < bytes_in_use - bytes_in_use / 20
    }

    fn min_interval(self) -> Duration {
        MIN_INTERVAL + Duration::from_secs(self.bytes / MAX_BYTES_PER_SECOND)
    }

    /// Whether another analysis is due, `elapsed` after the end of the `last` one.
    pub fn needs_analysis(self, last: Attempt, elapsed: Duration) -> bool {
        if self.has_alarm && !last.state.has_alarm {
            return true;
        }
        // During an alarm, a user may be deleting keys.
        let has_shrunk = self.has_shrunk_from(last.state.bytes_in_use);
        let is_urgent = self.has_alarm || has_shrunk || self.bytes.abs_diff(last.state.bytes) > last.state.bytes / 20;
        let interval = if last.has_failed { RETRY_INTERVAL } else { MAX_AGE };
        let has_waited = elapsed >= self.min_interval() && (is_urgent || elapsed >= interval);
        has_waited && (last.has_failed || has_shrunk || self.revision != last.state.revision)
    }

    /// Whether a result of this `age` can replace a new analysis. During an alarm, keys can only be deleted.
    pub fn is_described_by(self, result: &DatabaseSpace, age: Duration) -> bool {
        let is_of_this_alarm =
            self.has_alarm && result.alarms.iter().any(|alarm| alarm == NOSPACE) && age < self.min_interval();
        let is_recent = is_of_this_alarm || (result.revision.0 == self.revision && age < MAX_AGE);
        is_recent && !self.has_shrunk_from(result.file_bytes.0 - result.free_bytes.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::json_u64::JsonU64;

    const GIB: u64 = 1 << 30;
    const IDLE: DatabaseState = DatabaseState { revision: 7, bytes: 2 * GIB, bytes_in_use: GIB, has_alarm: false };
    const WRITTEN: DatabaseState = DatabaseState { revision: 8, ..IDLE };
    const FULL: DatabaseState = DatabaseState { has_alarm: true, ..IDLE };

    #[test]
    fn interval_depends_on_the_urgency_and_the_size() {
        let small = DatabaseState { bytes: 1 << 20, ..FULL };
        for (state, has_failed, now, expected) in [
            (IDLE, false, IDLE, None),
            (FULL, false, FULL, None),
            (IDLE, false, WRITTEN, Some(3600)),
            (IDLE, true, IDLE, Some(600)),
            (IDLE, false, DatabaseState { bytes: 3 * GIB, ..WRITTEN }, Some(414)),
            (IDLE, false, FULL, Some(0)),
            (FULL, true, FULL, Some(286)),
            (FULL, false, DatabaseState { bytes_in_use: GIB / 2, ..FULL }, Some(286)),
            (small, false, DatabaseState { revision: 8, ..small }, Some(30)),
        ] {
            let is_due =
                |seconds: &u64| now.needs_analysis(Attempt { state, has_failed }, Duration::from_secs(*seconds));
            assert_eq!((0..7200).find(is_due), expected, "{state:?} {has_failed} {now:?}");
        }
    }

    #[test]
    fn result_is_reused_at_its_revision_or_briefly_during_its_alarm() {
        let before = DatabaseSpace { revision: JsonU64(7), file_bytes: JsonU64(GIB), ..DatabaseSpace::default() };
        let during = DatabaseSpace { alarms: vec![NOSPACE.into()], ..before.clone() };
        let deleted = DatabaseState { revision: 8, ..FULL };
        for (now, result, seconds, is_reused) in [
            (IDLE, &before, 3599, true),
            (IDLE, &before, 3600, false),
            (WRITTEN, &during, 0, false),
            (DatabaseState { bytes_in_use: GIB / 2, ..FULL }, &during, 0, false),
            (deleted, &before, 0, false),
            (deleted, &during, 285, true),
            (deleted, &during, 286, false),
        ] {
            assert_eq!(now.is_described_by(result, Duration::from_secs(seconds)), is_reused, "{now:?} {seconds}");
        }
    }
}
