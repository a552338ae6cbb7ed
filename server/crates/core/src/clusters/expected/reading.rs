//! Reads from one member what a comparison with the expected data needs. No value is read, apart from Patroni's
//! configuration.

use quorate_domain::clusters::expected::{Census, DataReading, Expected, PatroniState, RaftLog, Witness};
use quorate_domain::etcd::version::Version;
use quorate_domain::keys::Key;
use quorate_etcd::pager::{KeyRange, PageSize, RangePager};
use quorate_etcd::{EtcdError, MemberClient, Pair, Range, RangeEnd};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
/// If four fifths of the keys are deleted, half of this many witnesses remain in about one case of 10,000.
const WITNESSES: usize = 32;
const MAX_WITNESS_KEY_BYTES: usize = 1024;
/// etcd blocks the writes of a member while it counts keys.
const MAX_COUNTED_KEYS: u64 = 100_000;
const MAX_PATRONI_CLUSTERS: usize = 200;
const KEYS_PER_TRANSACTION: usize = 96;
/// etcd loads the values of a page even if it sends only the keys.
const PAGE_BYTES: u64 = 16 << 20;
const MAX_PAGE_KEYS: u64 = 2000;

/// The key ranges that the console's etcd user may read, sorted and without overlaps.
pub(super) async fn readable_ranges(client: &MemberClient) -> Result<Vec<KeyRange>, EtcdError> {
    let Some(mut granted) = client.granted_ranges(TIMEOUT).await? else { return Ok(vec![(Vec::new(), None)]) };
    granted.sort_by(|a, b| a.from.cmp(&b.from));

    let mut ranges: Vec<KeyRange> = Vec::new();
    for range in granted.into_iter().filter(|range| range.read) {
        let end = match range.end {
            RangeEnd::Single => Some([&range.from[..], &[0]].concat()),
            RangeEnd::Before(end) => Some(end),
            RangeEnd::Last => None,
        };
        match ranges.last_mut() {
            Some((_, last)) if last.as_ref().is_none_or(|last| range.from <= *last) => {
                *last = last.take().zip(end).map(|(last, end)| last.max(end));
            }
            _ => ranges.push((range.from, end)),
        }
    }
    Ok(ranges)
}

/// Reads at one revision. `readable` must not be empty. All keys are listed only if that is due or needed.
pub(super) async fn read(
    client: &MemberClient,
    expected: &Expected,
    readable: &[KeyRange],
    is_census_due: bool,
) -> Result<DataReading, EtcdError> {
    // This read is linearizable, so the member has caught up when it returns.
    let first_key = readable.first().map(|(from, _)| from.clone()).filter(|from| !from.is_empty());
    let probe = Range { count_only: true, ..Range::single(first_key.unwrap_or(vec![0])) };
    let (reply, status) = (client.range(&probe, TIMEOUT).await?, client.status(TIMEOUT).await?.status);
    let at = Range { revision: reply.revision, keys_only: true, serializable: true, ..Range::default() };

    let keys = expected.witnesses().map(|witness| witness.key.0.clone()).collect();
    let mut reading = DataReading {
        revision: reply.revision.unsigned_abs(),
        log: RaftLog { cluster_id: reply.cluster_id, term: status.raft_term.0, index: status.raft_index.0 },
        found: look_up(client, keys, &at).await?.into_iter().map(witness).collect(),
        ..DataReading::default()
    };
    reading.denies_past = denies_past(client, expected, &reading, &at).await?;

    let mut patroni: BTreeSet<String> = expected.patroni.keys().cloned().collect();
    let known = expected.data.as_ref().filter(|data| !is_census_due && !data.needs_census(&reading));
    let is_current = match known {
        Some(data) => !has_other_size(client, readable, data.listed, &at).await?,
        None => false,
    };
    if !is_current {
        let omits_leases = status.version.parse().is_ok_and(Version::keys_only_omits_leases);
        let listing = Listing { client, at: &at, omits_leases, bytes: status.db_size_in_use.0 };
        reading.census = Some(listing.census(readable, &mut patroni).await?);
    }
    reading.patroni = patroni_states(client, patroni, &at).await?;
    Ok(reading)
}

/// Whether the number of keys differs by a tenth from the last census, whose witnesses then no longer represent them.
async fn has_other_size(
    client: &MemberClient,
    ranges: &[KeyRange],
    listed: u64,
    at: &Range,
) -> Result<bool, EtcdError> {
    if listed > MAX_COUNTED_KEYS {
        return Ok(false);
    }

    let mut keys = 0;
    for (from, end) in ranges.iter().cloned() {
        let all = Range { from, end: end.map_or(RangeEnd::Last, RangeEnd::Before), count_only: true, ..at.clone() };
        keys += client.range(&all, TIMEOUT).await?.count;
    }
    Ok(keys.abs_diff(listed) * 10 > listed)
}

fn witness(pair: Pair) -> Witness {
    let (create_revision, mod_revision) = (pair.create_revision.unsigned_abs(), pair.mod_revision.unsigned_abs());
    Witness { key: Key(pair.key), create_revision, mod_revision }
}

async fn look_up(client: &MemberClient, keys: Vec<Vec<u8>>, at: &Range) -> Result<Vec<Pair>, EtcdError> {
    let mut found = Vec::new();
    for keys in keys.chunks(KEYS_PER_TRANSACTION) {
        found.extend(client.get_many_like(&Vec::from_iter(keys.iter().map(Vec::as_slice)), at, None, TIMEOUT).await?);
    }
    Ok(found)
}

async fn denies_past(
    client: &MemberClient,
    expected: &Expected,
    reading: &DataReading,
    at: &Range,
) -> Result<bool, EtcdError> {
    let Some(data) = expected.data.as_ref().filter(|data| data.count.revision <= reading.revision) else {
        return Ok(false);
    };
    let Some(lost) = data.lost_witnesses(reading).next().cloned() else { return Ok(false) };

    let then = Range { from: lost.key.0.clone(), revision: data.count.revision.cast_signed(), ..at.clone() };
    match client.range(&then, TIMEOUT).await {
        Err(error) if error.is_compacted() => Ok(false),
        reply => Ok(reply?.pairs.pop().map(witness) != Some(lost)),
    }
}

struct Listing<'a> {
    client: &'a MemberClient,
    at: &'a Range,
    omits_leases: bool,
    /// The size of the database.
    bytes: u64,
}

impl Listing<'_> {
    /// Also adds the prefixes that may be Patroni clusters to `patroni`.
    async fn census(&self, ranges: &[KeyRange], patroni: &mut BTreeSet<String>) -> Result<Census, EtcdError> {
        let size = PageSize { bytes: 1 << 20, max_growth: 8, max_keys: MAX_PAGE_KEYS as usize };
        let mut pager = RangePager::new(ranges.iter().cloned().collect(), size);
        let (mut keys, mut listed, mut sample, mut max_limit) = (0, 0, BTreeMap::new(), None);

        while let Some((from, end)) = pager.next() {
            let limit = pager.limit.min(max_limit.unwrap_or(usize::MAX)) as i64;
            let range = Range { from, end: end.map_or(RangeEnd::Last, RangeEnd::Before), limit, ..self.at.clone() };
            let mut page = self.client.range(&range, TIMEOUT).await?;
            if self.omits_leases {
                self.client.fill_lease_ids(&range, &mut page, TIMEOUT).await?;
            }
            max_limit.get_or_insert((PAGE_BYTES * page.count / self.bytes.max(1)).max(16) as usize);
            pager.advance(&page);
            listed += page.pairs.len() as u64;

            for pair in page.pairs {
                let prefix = str::from_utf8(&pair.key).ok().and_then(|key| key.strip_suffix("/initialize"));
                let prefix = prefix.filter(|_| patroni.len() < MAX_PATRONI_CLUSTERS);
                patroni.extend(prefix.map(|prefix| format!("{prefix}/")));
                if pair.lease != 0 {
                    continue;
                }

                // The lowest hashes are a uniform sample, which stays the same from one census to the next.
                keys += 1;
                if pair.key.len() <= MAX_WITNESS_KEY_BYTES {
                    sample.insert(BuildHasherDefault::<DefaultHasher>::default().hash_one(&pair.key), pair);
                }
                if sample.len() > WITNESSES {
                    sample.pop_last();
                }
            }
        }
        Ok(Census { keys, listed, witnesses: sample.into_values().map(witness).collect() })
    }
}

async fn patroni_states(
    client: &MemberClient,
    prefixes: BTreeSet<String>,
    at: &Range,
) -> Result<Vec<(String, PatroniState)>, EtcdError> {
    let key = |prefix: &str, name: &str| format!("{prefix}{name}").into_bytes();
    let keys = prefixes.iter().flat_map(|prefix| ["leader", "config", "initialize"].map(|name| key(prefix, name)));
    let found = look_up(client, keys.collect(), at).await?;

    let mut states = Vec::new();
    for prefix in prefixes {
        let has = |name: &str| found.iter().any(|pair| pair.key == key(&prefix, name));
        let state = match (has("config") && has("initialize"), has("leader")) {
            (false, _) => PatroniState::Removed,
            (true, true) => PatroniState::HasLeader,
            (true, false) if client.is_patroni_paused(&prefix, TIMEOUT).await? => PatroniState::Paused,
            (true, false) => PatroniState::NoLeader,
        };
        states.push((prefix, state));
    }
    Ok(states)
}
