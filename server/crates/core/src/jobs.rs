//! The supervisor of background jobs. A job that fails or panics runs again at its next tick.

use crate::clock::Clock;
use crate::context::Context;
use crate::error::{CoreError, chain};
use futures::FutureExt;
use quorate_domain::Timestamp;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

/// A run counts as stalled after this time, or after the job's period if that is longer.
const STALL_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The last completed run of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastRun {
    pub ended: Timestamp,
    pub succeeded: bool,
}

/// Runs jobs until the console stops.
#[derive(Clone)]
pub(crate) struct Jobs {
    clock: Arc<dyn Clock>,
    stop: CancellationToken,
    last_runs: Arc<Mutex<BTreeMap<String, LastRun>>>,
    /// For each job that is running, when it counts as stalled.
    deadlines: Arc<Mutex<BTreeMap<String, Instant>>>,
}

impl Jobs {
    pub fn new(context: Arc<Context>) -> Self {
        Self {
            clock: context.clock.clone(),
            stop: context.stop.clone(),
            last_runs: Arc::default(),
            deadlines: Arc::default(),
        }
    }

    /// Runs `run` now and then every `period`, each time with a clone of `state`. Runs of one job never overlap.
    pub fn every<S, T, F>(&self, name: &str, period: Duration, state: &S, run: fn(S) -> F)
    where
        S: Clone + Send + Sync + 'static,
        F: Future<Output = Result<T, CoreError>> + Send + 'static,
    {
        self.every_with_initial_delay(name, Duration::ZERO, period, state, run);
    }

    /// Like [`Self::every`], with the first run after `delay`.
    pub fn every_with_initial_delay<S, T, F>(
        &self,
        name: &str,
        delay: Duration,
        period: Duration,
        state: &S,
        run: fn(S) -> F,
    ) where
        S: Clone + Send + Sync + 'static,
        F: Future<Output = Result<T, CoreError>> + Send + 'static,
    {
        let span = tracing::info_span!("job", name);
        let (jobs, name, state) = (self.clone(), name.to_owned(), state.clone());
        let repeat = async move {
            let mut ticks = interval_at(Instant::now() + delay, period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                jobs.deadlines().insert(name.clone(), Instant::now() + period.max(STALL_TIMEOUT));
                let succeeded = match AssertUnwindSafe(run(state.clone())).catch_unwind().await {
                    Ok(result) => {
                        result.inspect_err(|error| tracing::warn!(error = chain(error), "job failed")).is_ok()
                    }
                    Err(_) => {
                        tracing::error!("job panicked and will run again");
                        false
                    }
                };
                jobs.deadlines().remove(&name);
                let last = LastRun { ended: jobs.clock.now(), succeeded };
                jobs.last_runs.lock().unwrap_or_else(PoisonError::into_inner).insert(name.clone(), last);
            }
        };
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(repeat.boxed().instrument(span)));
    }

    fn deadlines(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        self.deadlines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The jobs that are failing or stalled, each with a description.
    pub fn unhealthy_jobs(&self) -> BTreeMap<String, &'static str> {
        let failed = self.last_runs().into_iter().filter(|(_, run)| !run.succeeded);
        let mut unhealthy_jobs: BTreeMap<_, _> = failed.map(|(name, _)| (name, "failed in its last run")).collect();
        let (deadlines, now) = (self.deadlines(), Instant::now());
        let stalled = deadlines.iter().filter(|(_, deadline)| **deadline < now);
        unhealthy_jobs.extend(stalled.map(|(name, _)| (name.clone(), "has been running for more than 30 minutes")));
        unhealthy_jobs
    }

    /// The last run of each job that has run, by name.
    pub fn last_runs(&self) -> BTreeMap<String, LastRun> {
        self.last_runs.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::test_console;
    use quorate_testkit::etcd::SETTLE_TIMEOUT;
    use quorate_testkit::until::until;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    #[tokio::test]
    async fn a_job_that_panics_is_reported_and_runs_again() {
        let (_dir, console) = test_console().await;
        let (jobs, broken) = (&console.jobs, Arc::new(AtomicBool::new(true)));
        jobs.every("example", Duration::from_millis(10), &broken, |broken| async move {
            assert!(!broken.load(Ordering::SeqCst), "a fault in the job");
            Ok(())
        });
        let succeeded = || jobs.last_runs().get("example").map(|run| run.succeeded);
        until(SETTLE_TIMEOUT, "the panic is reported", async || succeeded() == Some(false)).await;
        let metrics = "quorate_job_last_run_success{name=\"example\"} 0";
        assert!(crate::console::render_job_metrics(&jobs.last_runs()).contains(metrics));
        assert!(jobs.unhealthy_jobs().contains_key("example"));
        broken.store(false, Ordering::SeqCst);
        until(SETTLE_TIMEOUT, "the job runs again", async || succeeded() == Some(true)).await;
        assert!(jobs.unhealthy_jobs().is_empty());
    }
}
