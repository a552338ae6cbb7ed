//! While a member is silent, reads from its peers' metrics whether they still receive its messages.

use super::Poller;
use crate::live::peers::PeerReading;
use crate::live::poll_schedule::intervals_between_checks;
use futures::future::join_all;
use quorate_domain::clusters::{ClusterView, MemberView};
use quorate_domain::{MemberId, Timestamp};
use quorate_rules::clusters::verdict::PeerEvidence;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const READ_INTERVAL_MILLIS: u64 = 3_000;
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Three readings span the longest heartbeat interval.
const MAX_READINGS: usize = 3;
/// The shortest period whose traffic counts as evidence: ten default heartbeat intervals.
const MIN_PERIOD_MILLIS: u64 = 1_000;
const MAX_READING_AGE_MILLIS: u64 = 30_000;

type Readings = BTreeMap<MemberId, VecDeque<(Timestamp, PeerReading)>>;

#[derive(Clone, Default)]
pub(super) struct Witnesses {
    /// The latest readings of each member, oldest first.
    readings: Arc<Mutex<Readings>>,
    requested_at: Timestamp,
}

impl Witnesses {
    fn readings(&self) -> MutexGuard<'_, Readings> {
        self.readings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn evidence(&self, view: &ClusterView) -> Vec<PeerEvidence> {
        let mut all = self.readings();
        all.retain(|_, readings| {
            readings.back().is_some_and(|(at, _)| view.taken_at.since(*at) < MAX_READING_AGE_MILLIS)
        });

        let about = |witness: MemberId, peer: &MemberView| {
            let (readings, silent_since) = (&all[&witness], peer.silent_since()?);
            let (end, last) = readings.back()?;
            let (_, first) =
                readings.iter().find(|(start, _)| *start > silent_since && end.since(*start) >= MIN_PERIOD_MILLIS)?;
            Some(PeerEvidence {
                witness,
                peer: peer.id,
                received: last.has_received_since(first, peer.id),
                connected: last.is_connected_to(peer.id),
            })
        };
        all.keys().flat_map(|witness| view.members.iter().filter_map(|peer| about(*witness, peer))).collect()
    }
}

impl Poller {
    pub(super) fn read_witnesses_if_due(&mut self) {
        let Some(view) = &self.previous else { return };
        let now = view.taken_at;

        // Most silences are restarts, which end sooner.
        let is_needed =
            view.members.iter().filter_map(MemberView::silent_since).any(|since| now.since(since) >= MIN_PERIOD_MILLIS);
        let interval = || READ_INTERVAL_MILLIS * u64::from(intervals_between_checks(self.hub.cluster_count()));
        if is_needed && now.0.abs_diff(self.witnesses.requested_at.0) >= interval() {
            self.witnesses.requested_at = now;
            tokio::spawn(self.read_witnesses(view));
        }
    }

    /// Publishes verdicts that reflect the peers' traffic up to now.
    pub(super) async fn synchronize_verdicts(&mut self) {
        let has_case =
            |view: &Arc<ClusterView>| view.leader.is_some() && view.members.iter().any(MemberView::poll_failed);
        let Some(view) = self.previous.clone().filter(has_case) else { return };

        self.read_witnesses(&view).await;
        tokio::time::sleep(Duration::from_millis(MIN_PERIOD_MILLIS)).await;
        self.read_witnesses(&view).await;
        self.publish();
    }

    fn read_witnesses(&self, view: &ClusterView) -> impl Future<Output = Vec<()>> + use<> {
        let mut reads = Vec::new();
        for member in view.following_voters() {
            let Some(slot) = self.slots.iter().find(|slot| slot.member.config.id == member.id) else { continue };
            let (id, link, clock, witnesses) =
                (member.id, slot.link.clone(), self.clock.clone(), self.witnesses.clone());
            let listener = self.sampler.lock().listeners.get(&member.name).map(str::to_owned);

            reads.push(async move {
                let at = clock.now();
                let Ok(text) = link.metrics(Some(id), listener.as_deref(), READ_TIMEOUT).await else { return };
                let reading = PeerReading::parse(&text);

                let mut all = witnesses.readings();
                let readings = all.entry(id).or_default();
                readings.push_back((at, reading));
                readings.drain(..readings.len().saturating_sub(MAX_READINGS));
            });
        }
        join_all(reads)
    }
}
