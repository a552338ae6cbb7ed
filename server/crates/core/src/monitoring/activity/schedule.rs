//! Decides when a cluster is sampled without a viewer.

use quorate_domain::Timestamp;
use quorate_domain::clusters::ClusterView;
use quorate_domain::monitoring::activity::Signal;
use std::time::Duration;
use tokio::time::Instant;

const MIN_PAUSE: Duration = Duration::from_secs(10);
const MAX_FOLLOW_UP_PAUSE: Duration = Duration::from_secs(80);
/// The pause while signals stay as they were, which is normal in a busy cluster.
const STEADY_PAUSE: Duration = Duration::from_secs(300);
const SIGNIFICANT_RISE: f64 = 1.5;
const GROWTH_WINDOW_MILLIS: u64 = 4000;

#[derive(Default)]
pub(super) struct Schedule {
    /// The signals that have lasted since the start of the last run, each with its lowest value since then.
    known: Vec<Signal>,
    last_run: Option<Instant>,
    follow_up: Option<Duration>,
    size: Option<(Timestamp, u64)>,
    growth: f64,
}

impl Schedule {
    /// Whether to start a run now.
    pub fn take_turn(&mut self, signals: &[Signal]) -> bool {
        // A load that returns after a dip is a rise, even if it was as high before.
        self.known.retain_mut(|(name, lowest)| {
            let current = signals.iter().find(|(current, _)| current == name);
            current.inspect(|(_, value)| *lowest = lowest.min(*value)).is_some()
        });
        let is_known = |(name, value): &Signal| {
            self.known.iter().any(|known| known.0 == *name && *value < known.1 * SIGNIFICANT_RISE)
        };
        let pause = match signals.iter().all(is_known) {
            true => self.follow_up.or((!signals.is_empty()).then_some(STEADY_PAUSE)),
            false => Some(MIN_PAUSE),
        };

        let is_due = pause.is_some_and(|pause| self.last_run.is_none_or(|at| at.elapsed() >= pause));
        if is_due {
            self.known = signals.to_vec();
            self.last_run = Some(Instant::now());
        }
        is_due
    }

    pub fn finish_run(&mut self, needs_follow_up: bool) {
        let pause = self.follow_up.map_or(MIN_PAUSE, |pause| (2 * pause).min(MAX_FOLLOW_UP_PAUSE));
        // The signals of a fault that has ended must not hide its return.
        if self.follow_up.is_some() && !needs_follow_up {
            self.known.clear();
        }
        self.follow_up = needs_follow_up.then_some(pause);
        self.last_run = Some(Instant::now());
    }

    /// Follows up soon, because an operation may fix the fault.
    pub fn hasten(&mut self) {
        self.follow_up = self.follow_up.and(Some(MIN_PAUSE));
    }

    /// A small quota can fill between two scrapes, so growth is taken from the status polls.
    pub fn growth_signal(&mut self, view: &ClusterView) -> Option<Signal> {
        let (_, in_use) = view.database_sizes();
        let (at, before) = *self.size.get_or_insert((view.taken_at, in_use));
        let millis = view.taken_at.since(at);
        if millis >= GROWTH_WINDOW_MILLIS {
            self.growth = in_use.saturating_sub(before) as f64 * 1000.0 / millis as f64;
            self.size = Some((view.taken_at, in_use));
        }
        Some(("growth", self.growth / view.dangerous_growth())).filter(|(_, value)| *value >= 1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_cluster_is_never_sampled_and_a_steady_load_rarely() {
        let mut schedule = Schedule::default();
        let mut runs = Vec::new();
        for second in 0..2000 {
            let signals = match second {
                1000..1400 => vec![("reads", 2.0)],
                1400..1500 => vec![("reads", 4.0)],
                _ => Vec::new(),
            };
            runs.extend(schedule.take_turn(&signals).then_some(second));
            schedule.last_run = schedule.last_run.map(|at| at - Duration::from_secs(1));
        }
        assert_eq!(runs, [1000, 1300, 1400]);
    }

    #[test]
    fn load_that_returns_after_a_dip_is_sampled_at_once() {
        let mut schedule = Schedule::default();
        let mut runs = Vec::new();
        for second in 0..200 {
            let reads = if (60..120).contains(&second) { 2.0 } else { 8.0 };
            runs.extend(schedule.take_turn(&[("reads", reads)]).then_some(second));
            schedule.last_run = schedule.last_run.map(|at| at - Duration::from_secs(1));
        }
        assert_eq!(runs, [0, 120]);
    }
}
