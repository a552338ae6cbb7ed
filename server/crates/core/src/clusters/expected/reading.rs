//! Reads from one member what a comparison with the expected data needs. No value is read, apart from Patroni's state.

use super::leased::LeasedRanges;
use super::v2_patroni::V2Patroni;
use quorate_domain::Timestamp;
use quorate_domain::clusters::patroni::PatroniCluster;
use quorate_domain::etcd::version::Version;
use quorate_domain::keys::Key;
use quorate_etcd::pager::{KeyRange, PageSize, RangePager};
use quorate_etcd::{EtcdError, MemberClient, Pair, Range, RangeEnd};
use quorate_keys::VisibleKeys;
use quorate_rules::clusters::expected::{DataReading, Expected, KeyCount, RaftLog, SampledKey};
use std::collections::BTreeSet;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_PATRONI_CLUSTERS: usize = 200;
const KEYS_PER_TRANSACTION: usize = 96;
/// etcd loads the values of a page even if it sends only the keys.
const PAGE_BYTES: u64 = 16 << 20;
const MAX_PAGE_KEYS: u64 = 2000;
const MAX_REPEATED_PAGES: u32 = 100;

/// The key ranges that the console's etcd user may read, sorted and without overlaps.
pub(super) async fn readable_ranges(client: &MemberClient) -> Result<Vec<KeyRange>, EtcdError> {
    Ok(VisibleKeys::readable_by(client, TIMEOUT).await?.ranges_under(b""))
}

/// `readable` must not be empty. Keys are listed only if that is due or needed.
pub(super) async fn read(
    client: &MemberClient,
    expected: &Expected,
    readable: &[KeyRange],
    leased: &mut LeasedRanges,
    v2_patroni: &mut V2Patroni,
    is_key_count_due: bool,
    now: Timestamp,
) -> Result<DataReading, EtcdError> {
    // This read is linearizable, so the member has caught up when it returns.
    let first_key = readable.first().map(|(from, _)| from.clone()).filter(|from| !from.is_empty());
    let probe = Range { count_only: true, ..Range::single(first_key.unwrap_or(vec![0])) };
    let (reply, status) = (client.range(&probe, TIMEOUT).await?, client.status(TIMEOUT).await?.status);
    let known_keys = expected.data.as_ref().map_or(0, |data| data.listed);
    let member = Member { client, version: status.version.parse().ok(), bytes: status.db_size_in_use.0, known_keys };

    let mut reading = DataReading {
        revision: reply.revision.unsigned_abs(),
        log: RaftLog { cluster_id: reply.cluster_id, term: status.raft_term.0, index: status.raft_index.0 },
        is_partial: !matches!(readable, [(from, None)] if from.as_slice() <= [0].as_slice()),
        ..DataReading::default()
    };
    member.look_up_sampled_keys(expected, &mut reading).await?;

    let is_new_history = expected.data.as_ref().is_none_or(|data| data.is_replaced_in(&reading));
    leased.forget_if_outdated(is_new_history, now);
    let mut patroni = expected.patroni_prefixes();
    if let Some(mut key_count) = expected.key_count((is_new_history || !is_key_count_due).then_some(&reading), now) {
        for key in leased.skipped_keys(expected.outline.as_ref()) {
            key_count.outline.add(key);
        }
        reading.key_count = Some(member.list(key_count, readable, leased, &mut patroni).await?);
        // Otherwise a deletion during the key count would replace the sampled keys without a trace.
        member.look_up_sampled_keys(expected, &mut reading).await?;
    }

    reading.patroni = member.patroni_clusters(&patroni).await?;
    if member.version.is_some_and(Version::can_serve_v2) {
        let on_v2 = v2_patroni.read(client, expected).await?;
        reading.patroni = quorate_etcd::merge_patroni_clusters(reading.patroni, on_v2);
    }
    reading.last_revision =
        client.range(&Range { serializable: true, ..probe }, TIMEOUT).await?.revision.unsigned_abs();
    Ok(reading)
}

fn sampled_key(pair: Pair) -> SampledKey {
    let (create_revision, mod_revision) = (pair.create_revision.unsigned_abs(), pair.mod_revision.unsigned_abs());
    SampledKey { key: Key(pair.key), create_revision, mod_revision }
}

fn keys_only() -> Range {
    Range { keys_only: true, serializable: true, ..Range::default() }
}

struct Member<'a> {
    client: &'a MemberClient,
    version: Option<Version>,
    /// The size of the database.
    bytes: u64,
    /// The number of keys that the last complete key count listed.
    known_keys: u64,
}

impl Member<'_> {
    async fn look_up(&self, ranges: &[Range]) -> Result<Vec<Pair>, EtcdError> {
        let (mut found, mut rest, mut size) = (Vec::new(), ranges, KEYS_PER_TRANSACTION);
        while !rest.is_empty() {
            let batch = &rest[..size.min(rest.len())];
            match self.client.read_ranges(batch, self.version, TIMEOUT).await {
                Err(error) if error.is_too_many_operations() && batch.len() > 1 => size = batch.len() / 2,
                pairs => {
                    found.extend(pairs?);
                    rest = &rest[batch.len()..];
                }
            }
        }
        Ok(found)
    }

    async fn look_up_sampled_keys(&self, expected: &Expected, reading: &mut DataReading) -> Result<(), EtcdError> {
        let keys =
            Vec::from_iter(expected.sampled_keys().into_iter().map(|key| Range { from: key.0.clone(), ..keys_only() }));
        let found = self.look_up(&keys).await?;
        reading.found = found.into_iter().map(|pair| (Key(pair.key.clone()), sampled_key(pair))).collect();

        if let Some((lost, revision)) = expected.data.as_ref().and_then(|data| data.past_to_check(reading)) {
            let then = Range { from: lost.key.0.clone(), revision: revision.cast_signed(), ..keys_only() };
            reading.denies_past |= match self.client.range(&then, TIMEOUT).await {
                Err(error) if error.is_compacted() => false,
                reply => reply?.pairs.pop().map(sampled_key) != Some(lost),
            };
        }
        Ok(())
    }

    /// Also adds the prefixes that may be Patroni clusters to `patroni`.
    async fn list(
        &self,
        mut key_count: KeyCount,
        readable: &[KeyRange],
        leased: &mut LeasedRanges,
        patroni: &mut BTreeSet<String>,
    ) -> Result<KeyCount, EtcdError> {
        let size = PageSize { bytes: 1 << 20, max_growth: 8, max_keys: MAX_PAGE_KEYS as usize };
        let mut pager = RangePager::new(leased.ranges_to_list(key_count.prefixes(), readable).into(), size);
        // The database has at least this many keys, which bounds the average size of a value.
        let mut keys = self.known_keys + leased.keys();
        let (mut finder, mut repeated) = (leased.finder(), 0);

        while let Some((from, end)) = pager.next() {
            let limit = (pager.limit as u64).min(PAGE_BYTES * keys / self.bytes.max(1)).max(16).cast_signed();
            let range = Range { from, end: end.map_or(RangeEnd::Last, RangeEnd::Before), limit, ..keys_only() };
            let mut page = self.client.range(&range, TIMEOUT).await?;
            if self.version.is_some_and(Version::keys_only_omits_leases) {
                match self.client.fill_lease_ids(&range, &mut page, TIMEOUT).await {
                    // The compaction came between the two requests for this page.
                    Err(error) if error.is_compacted() && repeated < MAX_REPEATED_PAGES => {
                        repeated += 1;
                        continue;
                    }
                    result => result?,
                }
            }
            keys = keys.max(page.count);
            pager.advance(&page);
            key_count.listed += page.pairs.len() as u64;

            for pair in page.pairs {
                let prefix = quorate_etcd::patroni_prefix(&pair.key).filter(|_| patroni.len() < MAX_PATRONI_CLUSTERS);
                patroni.extend(prefix.map(str::to_owned));

                finder.add(&pair.key, pair.lease != 0);
                key_count.outline.add(&pair.key);
                if pair.lease == 0 {
                    key_count.add(&sampled_key(pair));
                }
            }
        }

        if key_count.is_complete() {
            key_count.listed -= leased.update(finder);
        }
        Ok(key_count)
    }

    async fn patroni_clusters(&self, prefixes: &BTreeSet<String>) -> Result<Vec<PatroniCluster>, EtcdError> {
        let ranges = Vec::from_iter(prefixes.iter().flat_map(|prefix| quorate_etcd::patroni_ranges(prefix)));
        let found = self.look_up(&ranges).await?;
        Ok(prefixes.iter().filter_map(|prefix| quorate_etcd::parse_patroni_cluster(prefix, &found)).collect())
    }
}
