//! How long commits and messages to peers take, as members tell it. Invariant: asked rarely, and only while somebody looks; an
//! answer never changes who is in the cluster or who answers.

use super::{DEADLINE, Line, Poller, Reply};
use crate::live::{
    pace::{SCRAPE_EVERY, first_scrape},
    scrape::Reading,
};
use quorate_domain::cluster::Reachability;
use std::{sync::PoisonError, time::Duration};
use tokio::time::Instant;

/// Readings further apart than this say nothing about now.
const SCRAPE_APART: Duration = Duration::from_secs(90);

impl Poller {
    /// Asks those that answer for their latencies, if it is time and somebody looks.
    pub(super) fn ask_for_latencies(&mut self) {
        if !self.hub.looked_at() {
            self.scrape_at = None;
            return;
        }
        let now = Instant::now();
        if now < *self.scrape_at.get_or_insert_with(|| now + first_scrape(&self.record.id, self.hub.clusters())) {
            return;
        }
        self.scrape_at = Some(now + SCRAPE_EVERY);
        let Some(view) = self.previous.clone() else { return };
        let answers = |line: &&Line| {
            let member = view.members.iter().find(|m| m.id == line.seat.known.id);
            member.is_some_and(|m| m.reachability == Reachability::Answering)
        };
        for line in self.lines.iter().filter(answers) {
            let (number, link) = (line.number, line.link.clone());
            self.asks.spawn(async move {
                let text = link.metrics(DEADLINE).await;
                Reply::Latencies { line: number, reading: text.map(|text| Reading::parse(&text)) }
            });
        }
    }

    pub(super) fn take_latencies(&mut self, number: u64, reading: Result<Reading, String>) {
        let Some(line) = self.lines.iter_mut().find(|l| l.number == number) else { return };
        let reading = match reading {
            Ok(reading) => reading,
            Err(reason) => {
                tracing::debug!(cluster = %self.record.id, %reason, "cannot read latency metrics");
                return;
            }
        };
        let now = Instant::now();
        let before = line.reading.replace((now, reading));
        let Some((_, before)) = before.filter(|(at, _)| now.duration_since(*at) < SCRAPE_APART) else { return };
        if let (Some(ring), Some((_, reading))) = (&self.ring, &line.reading) {
            let (commit, rtt) = (reading.commit_micros(&before), reading.rtt_micros(&before));
            ring.lock().unwrap_or_else(PoisonError::into_inner).note_latencies(commit, rtt, self.clock.now());
        }
    }
}
