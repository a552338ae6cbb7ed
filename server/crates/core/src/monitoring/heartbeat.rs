//! Calls an external monitor while findings are evaluated. The monitor alerts when the calls stop.

use super::Monitoring;
use crate::error::CoreError;
use crate::jobs::LastRun;
use crate::webhook;
use quorate_domain::Timestamp;
use secrecy::ExposeSecret;
use std::time::Duration;

const FIRST_DELAY: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_secs(60);
const MAX_EVALUATION_AGE_MILLIS: u64 = 30_000;

impl Monitoring {
    pub(super) fn start_heartbeat_job(&self) {
        if self.config.heartbeat_url.is_some() {
            let run = |service: Self| async move { service.send_heartbeat().await };
            self.jobs.every_with_initial_delay("heartbeat", FIRST_DELAY, INTERVAL, self, run);
        }
    }

    async fn send_heartbeat(&self) -> Result<(), CoreError> {
        let is_evaluating = is_current(self.jobs.last_runs().get("findings"), self.now());
        let Some(url) = self.config.heartbeat_url.as_ref().filter(|_| is_evaluating) else { return Ok(()) };
        Ok(webhook::deliver(webhook::client(None)?.get(url.expose_secret())).await?)
    }
}

fn is_current(evaluation: Option<&LastRun>, now: Timestamp) -> bool {
    evaluation.is_some_and(|run| run.succeeded && now.since(run.ended) < MAX_EVALUATION_AGE_MILLIS)
}

#[test]
fn failed_or_stalled_evaluation_stops_the_heartbeat() {
    let run = |succeeded| LastRun { ended: Timestamp(0), succeeded };
    assert!(is_current(Some(&run(true)), Timestamp(1000)));
    assert!(!is_current(Some(&run(true)), Timestamp(30_000)));
    assert!(!is_current(Some(&run(false)), Timestamp(1000)));
    assert!(!is_current(None, Timestamp(1000)));
}
