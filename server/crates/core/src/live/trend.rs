//! The last hour of one cluster's metrics, in a ring buffer of ten-second slots.
//!
//! A slot holds only data received during it. If the clock moves backwards, later slots are dropped.

use quorate_domain::Timestamp;
use quorate_domain::clusters::{ClusterView, Reachability};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::trend::Trend;
use std::collections::{BTreeMap, VecDeque};

const SLOT_MILLIS: i64 = 10_000;
/// The number of slots in one hour.
const SLOT_COUNT: i64 = 360;
/// The longest gap between two revision samples that still gives a write rate, in intervals of `Trend::step_seconds`.
/// The activity during a longer gap is unknown.
const MAX_RATE_GAP_INTERVALS: i64 = 3;

#[derive(Clone, Copy, Default)]
struct Slot {
    number: i64,
    db_kib: Option<u32>,
    /// The time in milliseconds and the revision at that time.
    revision: Option<(i64, u64)>,
    /// The cluster ID changed in this slot, as after a restore, so a jump in the revision is not due to writes.
    cluster_id_changed: bool,
    commit_micros: Option<u32>,
    rtt_micros: Option<u32>,
}

#[derive(Default)]
pub(super) struct TrendBuffer {
    slots: VecDeque<Slot>,
    cluster_id_hex: Option<String>,
}

impl TrendBuffer {
    /// Records the database size and revision of the reachable members.
    pub fn record_view(&mut self, view: &ClusterView) {
        let reachable = || view.members.iter().filter(|m| m.reachability == Reachability::Answering);
        let statuses = || reachable().filter_map(|m| m.status.as_ref());
        let Some(size) = statuses().map(|s| s.db_size.0).max() else { return };
        let revision = statuses().map(|s| s.revision.0).max();
        let cluster_id_changed = self.cluster_id_hex.is_some() && self.cluster_id_hex != view.cluster_id_hex;
        self.cluster_id_hex.clone_from(&view.cluster_id_hex);
        let slot = self.slot(view.taken_at);
        slot.cluster_id_changed |= cluster_id_changed;
        slot.db_kib = Some(u32::try_from(size / 1024).unwrap_or(u32::MAX));
        slot.revision = revision.map(|revision| (view.taken_at.0, revision));
    }

    /// Records one member's latencies. Each slot keeps the maximum.
    pub fn record_latencies(&mut self, commit: Option<u32>, rtt: Option<u32>, now: Timestamp) {
        if commit.is_none() && rtt.is_none() {
            return;
        }
        let slot = self.slot(now);
        slot.commit_micros = slot.commit_micros.max(commit);
        slot.rtt_micros = slot.rtt_micros.max(rtt);
    }

    /// Returns the latest commit and peer latencies in microseconds, unless they are older than `max_age_millis`.
    pub fn latencies(&self, max_age_millis: i64, now: Timestamp) -> (Option<u32>, Option<u32>) {
        let fresh = || {
            self.slots.iter().rev().take_while(|slot| slot.number * SLOT_MILLIS > now.0 - max_age_millis - SLOT_MILLIS)
        };
        (fresh().find_map(|slot| slot.commit_micros), fresh().find_map(|slot| slot.rtt_micros))
    }

    /// Returns the recorded revisions, oldest first.
    pub fn revisions(&self) -> Vec<(Timestamp, JsonU64)> {
        let recorded = self.slots.iter().filter_map(|slot| slot.revision);
        recorded.map(|(at, revision)| (Timestamp(at), JsonU64(revision))).collect()
    }

    fn slot(&mut self, now: Timestamp) -> &mut Slot {
        let number = now.0.div_euclid(SLOT_MILLIS);
        while self.slots.back().is_some_and(|slot| slot.number > number) {
            self.slots.pop_back();
        }
        while self.slots.front().is_some_and(|slot| slot.number <= number - SLOT_COUNT) {
            self.slots.pop_front();
        }
        if self.slots.back().is_none_or(|slot| slot.number < number) {
            self.slots.push_back(Slot { number, ..Slot::default() });
        }
        let newest = self.slots.len() - 1;
        &mut self.slots[newest]
    }

    /// Returns the hour before `now`. `step_seconds` is a multiple of ten, and at most half an hour.
    pub fn trend(&self, step_seconds: u32, now: Timestamp) -> Trend {
        let slots_per_step = i64::from(step_seconds / 10).clamp(1, SLOT_COUNT / 2);
        let newest = now.0.div_euclid(SLOT_MILLIS).div_euclid(slots_per_step);
        let count = SLOT_COUNT / slots_per_step;
        let mut steps: BTreeMap<i64, Slot> = BTreeMap::new();
        for slot in &self.slots {
            let step = steps.entry(slot.number.div_euclid(slots_per_step)).or_default();
            step.db_kib = slot.db_kib.or(step.db_kib);
            step.revision = slot.revision.or(step.revision);
            step.cluster_id_changed |= slot.cluster_id_changed;
            step.commit_micros = step.commit_micros.max(slot.commit_micros);
            step.rtt_micros = step.rtt_micros.max(slot.rtt_micros);
        }
        let mut trend = Trend {
            until: Timestamp((newest + 1) * slots_per_step * SLOT_MILLIS),
            step_seconds: u32::try_from(slots_per_step * SLOT_MILLIS / 1000).unwrap_or(u32::MAX),
            ..Trend::default()
        };
        let mut before = None;
        for number in newest - count..=newest {
            let step = steps.get(&number).copied().unwrap_or_default();
            let rate = rate(before, step.revision, MAX_RATE_GAP_INTERVALS * slots_per_step * SLOT_MILLIS)
                .filter(|_| !step.cluster_id_changed);
            before = step.revision.or(before);
            // The step before the first returned point is read only to calculate that point's revision rate.
            if number > newest - count {
                trend.db_kib.push(step.db_kib);
                trend.revision_rate.push(rate);
                trend.commit_micros.push(step.commit_micros);
                trend.rtt_micros.push(step.rtt_micros);
            }
        }
        trend
    }
}

/// Returns revisions per 1,000 seconds, or `None` if the revision decreased, as it does after a restore.
fn rate(before: Option<(i64, u64)>, now: Option<(i64, u64)>, max_gap_millis: i64) -> Option<u32> {
    let ((old_at, old), (new_at, new)) = (before?, now?);
    let millis =
        u64::try_from(new_at - old_at).ok().filter(|millis| *millis > 0 && new_at - old_at <= max_gap_millis)?;
    let rate = u128::from(new.checked_sub(old)?) * 1_000_000 / u128::from(millis);
    Some(u32::try_from(rate).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::fixtures;

    fn record(ring: &mut TrendBuffer, seconds: i64, kib: u64, revision: u64) {
        let mut view = fixtures::view(vec![fixtures::member(1, 10), fixtures::member(2, 10)]);
        view.taken_at = Timestamp(seconds * 1000);
        for member in &mut view.members {
            let status = member.status.as_mut().expect("a status");
            (status.db_size, status.revision) = (JsonU64(kib * 1024), JsonU64(revision));
        }
        ring.record_view(&view);
    }

    #[test]
    fn no_rate_is_calculated_across_a_gap_or_a_restore() {
        let mut ring = TrendBuffer::default();
        for (seconds, revision) in [(0, 100), (10, 200), (20, 400), (90, 500), (100, 50), (110, 60)] {
            record(&mut ring, seconds, 4, revision);
        }
        let trend = ring.trend(10, Timestamp(115_000));
        assert_eq!((trend.db_kib.len(), trend.step_seconds, trend.until), (360, 10, Timestamp(120_000)));
        let newest = |n: usize| trend.revision_rate[360 - n..].to_vec();
        assert_eq!(newest(3), [None, None, Some(1000)], "no rate after the gap or the restore");
        assert_eq!(trend.revision_rate[360 - 12..360 - 9], [None, Some(10_000), Some(20_000)]);
        assert_eq!(trend.db_kib.iter().flatten().count(), 6);
        assert_eq!(ring.revisions()[4..], [(Timestamp(100_000), JsonU64(50)), (Timestamp(110_000), JsonU64(60))]);
    }

    #[test]
    fn revision_bump_produces_no_rate() {
        let mut ring = TrendBuffer::default();
        record(&mut ring, 0, 4, 100);
        ring.cluster_id_hex = Some("of the cluster before its restore".into());
        record(&mut ring, 10, 4, 1_000_100);
        record(&mut ring, 20, 4, 1_000_110);
        assert_eq!(ring.trend(10, Timestamp(25_000)).revision_rate[358..], [None, Some(1000)]);
    }

    #[test]
    fn downsampling_keeps_the_last_db_size_and_the_highest_latency() {
        let mut ring = TrendBuffer::default();
        record(&mut ring, 0, 4, 1);
        ring.record_latencies(Some(900), None, Timestamp(1000));
        record(&mut ring, 10, 8, 2);
        ring.record_latencies(Some(700), Some(50), Timestamp(11_000));
        let trend = ring.trend(30, Timestamp(29_000));
        assert_eq!(trend.db_kib.len(), 120);
        assert_eq!(
            (trend.db_kib[119], trend.commit_micros[119], trend.rtt_micros[119]),
            (Some(8), Some(900), Some(50))
        );
        assert_eq!(ring.latencies(60_000, Timestamp(29_000)), (Some(700), Some(50)), "the latest latencies");
        assert_eq!(ring.latencies(60_000, Timestamp(200_000)), (None, None), "too old");
    }

    #[test]
    fn trend_buffer_is_bounded_and_drops_future_samples_if_the_clock_goes_back() {
        let mut ring = TrendBuffer::default();
        for step in 0..1000 {
            record(&mut ring, step * 10, 4, 1);
        }
        assert_eq!(ring.slots.len(), 360);
        record(&mut ring, 9000, 4, 1);
        assert_eq!(ring.slots.back().map(|slot| slot.number), Some(900));
        let later = ring.trend(10, Timestamp(100_000_000));
        assert!(later.db_kib.iter().all(Option::is_none), "slots older than an hour are omitted");
    }

    #[test]
    fn unreachable_cluster_leaves_a_gap() {
        let mut ring = TrendBuffer::default();
        let mut unreachable = fixtures::member(1, 10);
        unreachable.reachability = Reachability::Unreachable { since: Timestamp(0), reason: "gone".into() };
        ring.record_view(&fixtures::view(vec![unreachable]));
        assert_eq!(ring.slots.len(), 0);
    }
}
