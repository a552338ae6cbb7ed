//! Reads the members' `/metrics` once a minute. A scrape runs concurrently with status polling and never affects a
//! member's reachability.

use super::Poller;
use crate::live::poll_schedule::{SCRAPE_INTERVAL, first_scrape_delay};
use crate::live::scrape::MetricsReading;
use quorate_domain::clusters::{ClusterView, MemberView, Reachability};
use quorate_etcd::own_failures;
use std::time::Duration;
use tokio::time::Instant;

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between the first two scrapes. It is short, because rates and latencies need two readings.
const SECOND_SCRAPE_DELAY: Duration = Duration::from_secs(10);

impl Poller {
    pub(super) fn scrape_if_due(&mut self) {
        let now = Instant::now();
        let first = || (now + first_scrape_delay(&self.record.id, self.hub.cluster_count()), SECOND_SCRAPE_DELAY);
        let (due, interval) = *self.next_scrape.get_or_insert_with(first);
        let Some(lateness) = now.checked_duration_since(due) else { return };
        // Timestamp each sample with its scheduled time. Using the actual poll time would sometimes skip a minute and
        // leave a gap in the charts.
        let lateness = if lateness < interval { lateness } else { Duration::ZERO };
        let at = self.clock.now().plus_millis(-(lateness.as_millis() as i64));
        self.next_scrape = Some((now - lateness + interval, SCRAPE_INTERVAL));
        let Some(view) = &self.previous else { return };
        for member in view.members.iter().filter(|member| member.reachability == Reachability::Answering) {
            let slot = self.slots.iter().find(|slot| slot.member.config.id == member.id);
            let Some((slot, status)) = slot.zip(member.status.clone()) else { continue };
            let (link, sampler, clock) = (slot.link.clone(), self.sampler.clone(), self.clock.clone());
            let (cluster, id, name) = (view.id.clone(), member.id, series_name(view, member));
            let listener = sampler.lock().listeners.get(&member.name).map(str::to_owned);
            tokio::spawn(async move {
                let text = link.metrics(Some(id), listener.as_deref(), SCRAPE_TIMEOUT).await;
                let text = text.inspect_err(|reason| tracing::debug!(%cluster, %reason, "cannot read etcd's metrics"));
                let error = text.as_ref().err().cloned();
                let mut reading = text.ok().map(|text| (Instant::now(), MetricsReading::parse(&text)));
                if let Some((_, reading)) = &mut reading {
                    match link.client() {
                        Some(client) => reading.outcomes.subtract(own_failures(&client.endpoint().url)),
                        None => reading.outcomes = Default::default(),
                    }
                }

                let mut samples = sampler.lock();
                let [fsync, commit, rtt] = samples.record_sample(at, id, name, &status, reading);
                samples.record_scrape(id, error);
                samples.ring.record_latencies(fsync.max(commit), rtt, clock.now());
            });
        }
    }
}

/// Returns the member's name, or its ID if the name is empty or ambiguous. etcd does not require unique member names.
fn series_name(view: &ClusterView, member: &MemberView) -> String {
    let ambiguous = member.name.is_empty() || view.members.iter().any(|m| m.name == member.name && m.id != member.id);
    if ambiguous { member.id.to_string() } else { member.name.clone() }
}
