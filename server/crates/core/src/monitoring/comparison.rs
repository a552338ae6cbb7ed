//! Decides when the members' data is compared: on a schedule, and when the polls suggest a difference.

use super::Monitoring;
use crate::error::chain;
use quorate_domain::clusters::{CORRUPT, ClusterView};
use quorate_domain::monitoring::findings::{Alert, ClusterObservation, FindingCode};
use quorate_domain::operations::OperationState;
use quorate_domain::{ClusterId, MemberId, Timestamp};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

const HOUR_MILLIS: u64 = 3_600_000;
/// How long a revision gap must show in every poll before the first comparison.
const GAP_MILLIS: u64 = 15_000;
/// The same after a comparison that found no difference, so that noise cannot keep the members hashing.
const REPEATED_GAP_MILLIS: u64 = 75_000;

#[derive(Default)]
pub(super) struct Schedule {
    /// The start of the last comparison.
    compared_at: Option<Timestamp>,
    /// The last time at which a comparison was possible.
    checked_at: Option<Timestamp>,
    /// The voters that have had a revision gap in every poll since this time.
    gap: (Vec<MemberId>, Timestamp),
    /// Whether the members differ, according to the last conclusive comparison.
    differs: bool,
    /// Whether an operation or a fault may have changed the data since the last comparison.
    was_disturbed: bool,
    /// A running comparison holds a clone.
    running: Arc<()>,
}

impl Schedule {
    fn is_due(&mut self, observed: &ClusterObservation<'_>, has_alert: bool) -> bool {
        let ClusterObservation { view, now, comparison, .. } = *observed;
        let is_busy = observed.operation.is_some_and(|operation| operation.state != OperationState::Stuck);
        if is_busy || !view.tolerance.has_quorum() {
            (self.was_disturbed, self.gap.0) = (true, Vec::new());
            return false;
        }
        if Arc::strong_count(&self.running) > 1 {
            return false;
        }

        self.differs = match comparison {
            Some(Ok(report)) => report.has_difference(),
            _ => self.differs || has_alert,
        };
        let age = self.compared_at.map_or(u64::MAX, |at| now.since(at));
        let is_due = match self.differs {
            true => {
                self.was_disturbed
                    || age >= if matches!(comparison, Some(Ok(_))) { HOUR_MILLIS } else { REPEATED_GAP_MILLIS }
            }
            false => {
                let has_new_alarm = age >= HOUR_MILLIS && view.members.iter().any(|member| member.has_alarm(CORRUPT));
                let is_scheduled = view.tolerance.voters > 1
                    && self.checked_at.is_some_and(|at| {
                        let period = |at| period(&view.id, at, observed.thresholds.hash_comparison_hours);
                        period(at) != period(now)
                    });
                self.gap_millis(view) >= if age < HOUR_MILLIS { REPEATED_GAP_MILLIS } else { GAP_MILLIS }
                    || has_new_alarm
                    || is_scheduled
            }
        };

        self.checked_at = Some(now);
        if is_due {
            (self.compared_at, self.was_disturbed, self.gap.0) = (Some(now), false, Vec::new());
        }
        is_due
    }

    fn gap_millis(&mut self, view: &ClusterView) -> u64 {
        let current = view.voters_with_revision_gap();
        self.gap.0.retain(|id| current.contains(id));
        if self.gap.0.is_empty() {
            self.gap = (current, view.taken_at);
        }
        view.taken_at.since(self.gap.1)
    }
}

/// The number of the period that contains `at`; `None` if the schedule is off. Each cluster has its own time of day, which
/// spreads the load and survives a restart.
fn period(cluster: &ClusterId, at: Timestamp, hours: u32) -> Option<u64> {
    let offset = BuildHasherDefault::<DefaultHasher>::default().hash_one(cluster) / 2;
    (at.0.unsigned_abs() + offset).checked_div(u64::from(hours) * HOUR_MILLIS)
}

impl Monitoring {
    pub(super) fn compare_if_due(&self, schedule: &mut Schedule, observed: &ClusterObservation<'_>, firing: &[Alert]) {
        let id = &observed.view.id;
        let has_alert = firing
            .iter()
            .any(|alert| alert.finding.code == FindingCode::DataDivergence && alert.cluster.as_ref() == Some(id));
        if !schedule.is_due(observed, has_alert) {
            return;
        }

        let (service, id, running) = (self.clone(), id.clone(), schedule.running.clone());
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            match service.operations.compare_members(&id).await {
                Ok(report) => tracing::info!(cluster = %id, result = report.summary(), "compared the members' data"),
                Err(error) => tracing::warn!(cluster = %id, error = chain(&error), "cannot compare the members' data"),
            }
            drop(running);
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::clusters::quorum::Tolerance;
    use quorate_domain::monitoring::findings::Thresholds;

    fn comparisons_in_three_days(thresholds: Thresholds) -> usize {
        let view = ClusterView { tolerance: Tolerance::new(3, 3), ..quorate_domain::fixtures::cluster_view() };
        let mut schedule = Schedule::default();
        let is_due = |hour: &i64| {
            let observed = ClusterObservation {
                view: &view,
                recent: &Default::default(),
                backups: None,
                inspection: None,
                diagnosis: None,
                investigation: &Default::default(),
                comparison: None,
                fenced_snapshots: &[],
                operation: None,
                tasks: &[],
                thresholds: &thresholds,
                now: Timestamp(hour * 3_600_000),
            };
            schedule.is_due(&observed, false)
        };
        (0..=72).filter(is_due).count()
    }

    #[test]
    fn hashes_are_compared_daily_unless_that_is_switched_off() {
        assert_eq!(comparisons_in_three_days(Thresholds::default()), 3);
        assert_eq!(comparisons_in_three_days(Thresholds { hash_comparison_hours: 0, ..Thresholds::default() }), 0);
    }
}
