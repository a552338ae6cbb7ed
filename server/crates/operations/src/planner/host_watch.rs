//! Keeps probing a silent host in the background, so that consecutive plans and guards share one period of silence.
//!
//! The watch provides only the length of the evidence. Each reader also sends a probe of its own, which finds a host that
//! has just returned.

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// Allows for a lost SYN at a round trip of almost a second. Unlike a login, a TCP handshake needs only one round trip.
pub(crate) const PLAN_SILENCE: Duration = Duration::from_secs(2);
/// Probes overlap, because TCP retransmits a SYN only after a second, and later backs off.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// After a longer time without a probe, for example on an overloaded console, the silence starts again.
const MAX_GAP: Duration = Duration::from_secs(1);
/// The time that a reader's own probe gets in addition to two round trips.
const RESPONSE_MARGIN: Duration = Duration::from_millis(50);
const MAX_IDLE: Duration = Duration::from_secs(60);

/// The addresses and ports of one member and its host.
pub(crate) type Endpoints = Vec<(String, u16)>;
/// Sends one probe and describes the response. The argument says whether to try an SSH login too.
pub(crate) type Probe = Arc<dyn Fn(bool) -> BoxFuture<'static, Option<String>> + Send + Sync>;

struct Evidence {
    silent_since: Instant,
    probed_at: Instant,
    read_at: Instant,
    response: Option<String>,
}

impl Evidence {
    fn new(now: Instant) -> Self {
        Self { silent_since: now, probed_at: now, read_at: now, response: None }
    }

    fn record_probe(&mut self, now: Instant) {
        if now - self.probed_at > MAX_GAP {
            self.silent_since = now;
        }
        self.probed_at = now;
    }

    /// Records a reader's probe. Returns how long it must get no response for a silence of `required`.
    fn read(&mut self, now: Instant, required: Duration, round_trip: Duration) -> Duration {
        self.record_probe(now);
        self.read_at = now;
        let missing = required.saturating_sub(now - self.silent_since);
        missing.max(RESPONSE_MARGIN + round_trip * 2).min(required)
    }

    fn has_ended(&self, now: Instant) -> bool {
        self.response.is_some() || now - self.read_at >= MAX_IDLE
    }
}

/// The watches of one console. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct HostWatches {
    running: Arc<Mutex<HashMap<Endpoints, watch::Sender<Evidence>>>>,
    stop: CancellationToken,
}

impl HostWatches {
    /// Describes a response, or returns `None` once the host has been silent for `required` or the probe has failed.
    pub(crate) async fn response(
        &self,
        endpoints: Endpoints,
        probe: Probe,
        required: Duration,
        round_trip: Duration,
    ) -> Option<String> {
        let (evidence, mut wait) = (self.join(endpoints, &probe), required);
        evidence.send_modify(|evidence| wait = evidence.read(Instant::now(), required, round_trip));

        // The order matters: the wait begins after the probe, and a response takes precedence over its end.
        let silence = async move { sleep(wait).await };
        tokio::select! {
            biased;
            response = probe(true) => record(&evidence, response),
            () = responded(&evidence) => {}
            () = silence => {}
        }
        evidence.borrow().response.clone()
    }

    pub(crate) fn stop(&self) {
        self.stop.cancel();
    }

    /// Starts a watch unless one is running.
    fn join(&self, endpoints: Endpoints, probe: &Probe) -> watch::Sender<Evidence> {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.retain(|_, evidence| !evidence.borrow().has_ended(Instant::now()));
        let start = || {
            let evidence = watch::Sender::new(Evidence::new(Instant::now()));
            tokio::spawn(self.stop.clone().run_until_cancelled_owned(keep_probing(evidence.clone(), probe.clone())));
            evidence
        };
        running.entry(endpoints).or_insert_with(start).clone()
    }
}

async fn keep_probing(evidence: watch::Sender<Evidence>, probe: Probe) {
    let (mut probes, mut with_login) = (FuturesUnordered::<BoxFuture<'static, Option<String>>>::new(), false);
    let mut next = Instant::now() + PROBE_INTERVAL;
    while !evidence.borrow().has_ended(Instant::now()) {
        tokio::select! {
            biased;
            Some(response) = probes.next() => record(&evidence, response),
            () = responded(&evidence) => {}
            () = sleep_until(next) => {
                let attempt = timeout(PLAN_SILENCE, probe(with_login));
                probes.push(Box::pin(async move { attempt.await.ok().flatten() }));
                evidence.send_modify(|evidence| evidence.record_probe(Instant::now()));
                // A login starts a process, so only every second probe includes it.
                (next, with_login) = (Instant::now() + PROBE_INTERVAL, !with_login);
            }
        }
    }
}

fn record(evidence: &watch::Sender<Evidence>, response: Option<String>) {
    if response.is_some() {
        evidence.send_modify(|evidence| evidence.response = response);
    }
}

async fn responded(evidence: &watch::Sender<Evidence>) {
    let mut changes = evidence.subscribe();
    // The channel cannot close while `evidence` exists.
    drop(changes.wait_for(|evidence| evidence.response.is_some()).await);
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use futures::future::{pending, ready};

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn reader_waits_for_the_missing_silence_and_always_for_its_own_probe() {
        let (start, millis) = (Instant::now(), Duration::from_millis);
        let steady = [500, 1000, 1500, 2000];
        let cases: [(&str, &[u64], u64, u64, u64); 7] = [
            ("new watch", &[], 0, 1, 2000),
            ("short silence", &[500], 700, 1, 1300),
            ("long silence", &steady, 2400, 1, 52),
            ("distant host", &steady, 2400, 300, 650),
            ("never longer than without a watch", &steady, 2400, 1500, 2000),
            ("stalled watch", &steady, 3001, 1, 2000),
            ("earlier gap", &[500, 1600, 2100], 2400, 1, 1200),
        ];
        for (name, probes, now, round_trip, wait) in cases {
            let mut evidence = Evidence::new(start);
            probes.iter().for_each(|at| evidence.record_probe(start + millis(*at)));
            assert_eq!(evidence.read(start + millis(now), millis(2000), millis(round_trip)), millis(wait), "{name}");
        }
    }

    #[test]
    fn only_readers_keep_a_watch_running() {
        let start = Instant::now();
        let mut evidence = Evidence::new(start);
        evidence.record_probe(start + MAX_IDLE / 2);
        assert!(evidence.has_ended(start + MAX_IDLE));

        evidence.read(start + MAX_IDLE / 2, HOUR, Duration::ZERO);
        assert!(!evidence.has_ended(start + MAX_IDLE));
    }

    fn host(responds: fn(bool) -> bool) -> Probe {
        Arc::new(move |with_login: bool| match responds(with_login) {
            true => ready(Some("up".to_owned())).boxed(),
            false => pending().boxed(),
        })
    }

    #[tokio::test]
    async fn host_that_has_just_returned_is_found_and_its_silence_is_discarded() {
        let (watches, silent) = (HostWatches::default(), host(|_| false));
        let read = |probe: Probe| watches.response(Vec::new(), probe, Duration::ZERO, Duration::ZERO);
        let first = watches.join(Vec::new(), &silent);
        assert_eq!(read(silent.clone()).await, None);
        assert!(first.same_channel(&watches.join(Vec::new(), &silent)));

        assert_eq!(read(host(|_| true)).await.as_deref(), Some("up"));
        assert!(!first.same_channel(&watches.join(Vec::new(), &silent)));
    }

    #[tokio::test]
    async fn background_probe_makes_up_for_a_lost_probe_and_ends_the_watch() {
        let (watches, probe) = (HostWatches::default(), host(|with_login| !with_login));
        assert_eq!(watches.response(Vec::new(), probe.clone(), HOUR, Duration::ZERO).await.as_deref(), Some("up"));
        assert_eq!(Arc::strong_count(&probe), 1, "the task has ended");
    }
}
