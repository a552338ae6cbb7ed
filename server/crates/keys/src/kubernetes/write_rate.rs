//! Measures how fast a Kubernetes cluster would fill the log of a continuous backup.
//!
//! etcd's history has no times, but Kubernetes renews its Leases every few seconds and writes the time into them.
//! A replay of the history therefore gives the rate of some minutes without a wait.

use super::{PROTOBUF_PREFIX, Unknown};
use prost::Message;
use quorate_domain::keys::KUBERNETES_COMPACTION_KEY;
use quorate_etcd::{MemberClient, Range, RangeEnd, WatchEnd, WatchRange};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// A watch that is far behind slows etcd.
const MAX_REVISIONS: i64 = 2000;
const MAX_TIME: Duration = Duration::from_secs(3);
/// The revisions, version, lease and time that a segment stores with each key and value.
const EVENT_OVERHEAD_BYTES: usize = 40;
/// Each node renews its Lease once in this time.
const LEASE_PERIOD_MILLIS: u64 = 10_000;
/// This many writes are a fair sample even within one period of a leader's Lease.
const MANY_WRITES: u64 = 1000;
const LEADER_LEASE_PERIOD_MILLIS: u64 = 2000;
/// A longer time between two renewals is an outage, or a step of the holder's clock.
const MAX_RENEWAL_MILLIS: u64 = 60_000;

#[derive(Clone, PartialEq, Message)]
struct Lease {
    #[prost(message, optional, tag = "2")]
    spec: Option<LeaseSpec>,
}

#[derive(Clone, PartialEq, Message)]
struct LeaseSpec {
    #[prost(message, optional, tag = "4")]
    renew_time: Option<MicroTime>,
}

#[derive(Clone, PartialEq, Message)]
struct MicroTime {
    #[prost(uint64, tag = "1")]
    seconds: u64,
    #[prost(uint64, tag = "2")]
    nanos: u64,
}

/// The time of the last renewal in milliseconds. `None` if `value` is no Lease, or is encrypted.
fn renewal_millis(value: &[u8]) -> Option<u64> {
    let unknown = Unknown::decode(value.strip_prefix(PROTOBUF_PREFIX)?).ok()?;
    if unknown.type_meta?.kind != b"Lease" {
        return None;
    }
    let time = Lease::decode(unknown.raw.as_slice()).ok()?.spec?.renew_time?;
    time.seconds.checked_mul(1000)?.checked_add(time.nanos / 1_000_000)
}

/// The time and the log between the renewals of one Lease. The clocks of different holders need not agree.
#[derive(Default)]
struct Renewals {
    /// The time of the last renewal, and the size of the log at that write.
    last: (u64, u64),
    millis: u64,
    bytes: u64,
}

#[derive(Default)]
struct Meter {
    writes: u64,
    bytes: u64,
    leases: BTreeMap<Vec<u8>, Renewals>,
}

impl Meter {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        self.writes += 1;
        self.bytes += (key.len() + value.len() + EVENT_OVERHEAD_BYTES) as u64;
        let Some(at) = renewal_millis(value) else { return };

        let now = (at, self.bytes);
        let lease = self.leases.entry(key.to_vec()).or_insert(Renewals { last: now, ..Renewals::default() });
        let (last_at, last_bytes) = std::mem::replace(&mut lease.last, now);
        if let Some(millis) = at.checked_sub(last_at).filter(|millis| *millis <= MAX_RENEWAL_MILLIS) {
            lease.millis += millis;
            lease.bytes += self.bytes - last_bytes;
        }
    }

    fn bytes_per_hour(&self) -> Option<u64> {
        let longest = self.leases.values().max_by_key(|lease| lease.millis)?;
        let min_millis = if self.writes >= MANY_WRITES { LEADER_LEASE_PERIOD_MILLIS } else { LEASE_PERIOD_MILLIS };
        (longest.millis >= min_millis).then(|| longest.bytes * 3_600_000 / longest.millis)
    }

    /// Adds the writes from revision `start` to `last`.
    async fn replay(&mut self, client: &MemberClient, start: i64, last: i64) -> Result<(), WatchEnd> {
        let range = WatchRange { from: Vec::new(), end: RangeEnd::Last, start, with_prev_kv: false };
        let mut watch = client.watch(&range, MAX_TIME).await?;
        loop {
            let batch = watch.next().await?;
            batch.events.iter().for_each(|event| self.add(&event.pair.key, &event.pair.value));
            if batch.revision >= last {
                return Ok(());
            }
        }
    }
}

/// The bytes of log per hour in the cluster's recent history. `None` if that history cannot be read, or has too few
/// renewals of a readable Lease.
pub async fn log_bytes_per_hour(client: &MemberClient) -> Option<u64> {
    let any_key = Range { serializable: true, ..Range::single(KUBERNETES_COMPACTION_KEY) };
    let last = client.range(&any_key, MAX_TIME).await.ok()?.revision;

    let (mut meter, mut start) = (Meter::default(), (last - MAX_REVISIONS).max(1));
    let replay = async {
        while start < last
            && let Err(WatchEnd::Compacted(revision)) = meter.replay(client, start, last).await
        {
            (meter, start) = (Meter::default(), revision + 1);
        }
    };
    // An interrupted replay is a shorter sample.
    let _ = timeout(MAX_TIME, Box::pin(replay)).await;
    meter.bytes_per_hour()
}

#[cfg(test)]
mod tests {
    use super::super::TypeMeta;
    use super::*;

    fn lease(seconds: u64) -> Vec<u8> {
        let spec = Some(LeaseSpec { renew_time: Some(MicroTime { seconds, nanos: 0 }) });
        let type_meta = Some(TypeMeta { api_version: Vec::new(), kind: b"Lease".to_vec() });
        let unknown = Unknown { type_meta, raw: Lease { spec }.encode_to_vec() };
        [PROTOBUF_PREFIX, unknown.encode_to_vec().as_slice()].concat()
    }

    /// The megabytes per hour if each of the `renewals`, of a Lease at a time, follows a write of one megabyte.
    fn rate(renewals: &[(&str, u64)]) -> Option<u64> {
        let (mut meter, megabyte) = (Meter::default(), vec![0; 1_000_000]);
        for (key, seconds) in renewals {
            meter.add(b"/registry/configmaps/shop/a", &megabyte);
            meter.add(key.as_bytes(), &lease(*seconds));
        }
        meter.bytes_per_hour().map(|bytes| bytes / 1_000_000)
    }

    #[test]
    fn renewal_time_is_read_only_from_a_lease() {
        // 2026-01-02T03:04:05.000678Z
        assert_eq!(renewal_millis(include_bytes!("../../tests/kubernetes/lease.pb")), Some(1_767_323_045_000));
        assert_eq!(renewal_millis(include_bytes!("../../tests/kubernetes/deployment.pb")), None);
        assert_eq!(renewal_millis(b"k8s:enc:aescbc:v1:key1:\x01"), None);
    }

    #[test]
    fn write_rate_ignores_outages_and_differences_between_clocks() {
        assert_eq!(rate(&[("a", 100), ("a", 110), ("a", 120)]), Some(360));
        assert_eq!(rate(&[("a", 100), ("a", 110), ("a", 9000), ("a", 9010), ("a", 50)]), Some(360));
        assert_eq!(rate(&[("a", 100), ("b", 150), ("a", 110), ("b", 160)]), Some(720));
    }

    #[test]
    fn write_rate_needs_ten_seconds_or_many_writes() {
        assert_eq!([rate(&[]), rate(&[("a", 100), ("b", 110)]), rate(&[("a", 100), ("a", 109)])], [None; 3]);

        let mut meter = Meter::default();
        meter.add(b"a", &lease(100));
        (0..MANY_WRITES).for_each(|_| meter.add(b"b", &[0; 959]));
        meter.add(b"a", &lease(102));
        assert_eq!(meter.bytes_per_hour().map(|bytes| bytes / 1_000_000), Some(1800));
    }
}
