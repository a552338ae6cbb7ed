//! Decides when the members' data is compared: on a schedule, and when the polls suggest a difference.

use super::Monitoring;
use crate::error::chain;
use quorate_domain::clusters::{CORRUPT, ClusterView};
use quorate_domain::monitoring::findings::{Alert, FindingCode, Thresholds};
use quorate_domain::operations::OperationState;
use quorate_domain::{ClusterId, MemberId, Timestamp};
use quorate_rules::clusters::hash_cost::MAX_STALL_MILLIS;
use quorate_rules::monitoring::findings::ClusterObservation;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

const HOUR_MILLIS: u64 = 3_600_000;
/// How long a revision gap must show in every poll before the first comparison.
const GAP_MILLIS: u64 = 15_000;
/// The same after a comparison that found no difference, so that noise cannot keep the members hashing.
const REPEATED_GAP_MILLIS: u64 = 75_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Wait,
    Compare,
    /// The routine comparison is due, but would stall clients.
    Skip,
}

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
    fn decide(&mut self, observed: &ClusterObservation<'_>, has_alert: bool, stall_millis: u64) -> Decision {
        let ClusterObservation { view, now, comparison, thresholds, .. } = *observed;
        let is_busy = observed.at_work.operation.is_some_and(|operation| operation.state != OperationState::Stuck);
        if is_busy || !view.tolerance.has_quorum() {
            (self.was_disturbed, self.gap.0) = (true, Vec::new());
            return Decision::Wait;
        }
        if Arc::strong_count(&self.running) > 1 {
            return Decision::Wait;
        }

        self.differs = match comparison {
            Some(Ok(report)) => report.has_difference(),
            _ => self.differs || has_alert,
        };
        // The clock may have been set back.
        let age = self.compared_at.map_or(u64::MAX, |at| now.0.abs_diff(at.0));
        let is_suspected = match self.differs {
            true => {
                self.was_disturbed
                    || age >= if matches!(comparison, Some(Ok(_))) { HOUR_MILLIS } else { REPEATED_GAP_MILLIS }
            }
            false => {
                let has_new_alarm = age >= HOUR_MILLIS && view.members.iter().any(|member| member.has_alarm(CORRUPT));
                self.gap_millis(view) >= if age < HOUR_MILLIS { REPEATED_GAP_MILLIS } else { GAP_MILLIS }
                    || has_new_alarm
            }
        };

        let checked_at = self.checked_at.replace(now);
        let is_scheduled = !self.differs
            && view.tolerance.voters > 1
            && checked_at.is_some_and(|at| period(&view.id, at, thresholds) != period(&view.id, now, thresholds));
        if !is_suspected && !is_scheduled {
            return Decision::Wait;
        }

        // An operation or an outage can delay a comparison beyond the hour that the user chose.
        let is_chosen_hour = now.0.unsigned_abs() / HOUR_MILLIS % 24 == u64::from(thresholds.hash_comparison_utc_hour);
        if !is_suspected && !is_chosen_hour && stall_millis > MAX_STALL_MILLIS {
            return Decision::Skip;
        }

        (self.compared_at, self.was_disturbed, self.gap.0) = (Some(now), false, Vec::new());
        Decision::Compare
    }

    fn gap_millis(&mut self, view: &ClusterView) -> u64 {
        let current = view.voters_with_revision_gap();
        self.gap.0.retain(|id| current.contains(id));
        if self.gap.0.is_empty() || view.taken_at < self.gap.1 {
            self.gap = (current, view.taken_at);
        }
        view.taken_at.since(self.gap.1)
    }
}

/// The number of the period that contains `at`; `None` if the schedule is off. Unless the user chose an hour, each cluster
/// has its own time of day, which spreads the load and survives a restart.
fn period(cluster: &ClusterId, at: Timestamp, thresholds: &Thresholds) -> Option<u64> {
    let hours = u64::from(thresholds.hash_comparison_hours);
    let (offset, hours) = match u64::from(thresholds.hash_comparison_utc_hour) {
        hour @ 0..24 => ((24 - hour) * HOUR_MILLIS, hours.next_multiple_of(24)),
        _ => (BuildHasherDefault::<DefaultHasher>::default().hash_one(cluster) / 2, hours),
    };
    (at.0.unsigned_abs() + offset).checked_div(hours * HOUR_MILLIS)
}

fn skip_reason(stall_millis: u64) -> String {
    format!(
        "The last scheduled comparison was skipped, because it could stall clients for about {:.1} s. Set a hash comparison \
         hour in the cluster's thresholds, or run Check consistency at a quiet time",
        stall_millis as f64 / 1000.0
    )
}

impl Monitoring {
    pub(super) fn compare_if_due(&self, schedule: &mut Schedule, observed: &ClusterObservation<'_>, firing: &[Alert]) {
        let id = &observed.view.id;
        let has_alert = firing
            .iter()
            .any(|alert| alert.finding.code == FindingCode::DataDivergence && alert.cluster.as_ref() == Some(id));
        let stall_millis = self.operations.hash_stall_millis(observed.view);
        match schedule.decide(observed, has_alert, stall_millis) {
            Decision::Wait => return,
            Decision::Skip => {
                tracing::info!(cluster = %id, stall_millis, "skipped the scheduled comparison of the members' data");
                return self.operations.record_comparison(id, Err(skip_reason(stall_millis)));
            }
            Decision::Compare => {}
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

    /// The hours, out of `hours`, at which the schedule makes the decision `wanted`.
    fn hours_of(
        wanted: Decision,
        thresholds: Thresholds,
        stall_millis: u64,
        hours: impl IntoIterator<Item = i64>,
    ) -> Vec<i64> {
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
                losses: &Default::default(),
                at_work: Default::default(),
                tasks: &[],
                thresholds: &thresholds,
                now: Timestamp(hour * 3_600_000),
            };
            schedule.decide(&observed, false, stall_millis) == wanted
        };
        hours.into_iter().filter(is_due).collect()
    }

    #[test]
    fn hashes_are_compared_daily_unless_that_is_switched_off() {
        assert_eq!(hours_of(Decision::Compare, Thresholds::default(), 1000, 0..=72).len(), 3);

        let off = Thresholds { hash_comparison_hours: 0, ..Thresholds::default() };
        assert!(hours_of(Decision::Compare, off, 0, 0..=72).is_empty());
        assert!(hours_of(Decision::Compare, Thresholds { hash_comparison_utc_hour: 3, ..off }, 0, 0..=72).is_empty());
    }

    #[test]
    fn comparison_that_would_stall_clients_is_skipped() {
        assert!(hours_of(Decision::Compare, Thresholds::default(), 1001, 0..=72).is_empty());
        assert_eq!(hours_of(Decision::Skip, Thresholds::default(), 1001, 0..=72).len(), 3);
    }

    #[test]
    fn slow_comparison_runs_only_in_the_chosen_hour() {
        let at_three = Thresholds { hash_comparison_utc_hour: 3, ..Thresholds::default() };
        assert_eq!(hours_of(Decision::Compare, at_three, 9000, 0..=72), [3, 27, 51]);
        assert_eq!(hours_of(Decision::Skip, at_three, 9000, [2, 9, 27]), [9]);

        let less_often = Thresholds { hash_comparison_hours: 36, ..at_three };
        assert_eq!(hours_of(Decision::Compare, less_often, 9000, 0..=80), [27, 75]);
    }
}
