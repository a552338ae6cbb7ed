//! Finds the largest and the most written prefixes in one pass over sorted keys, with constant memory.

use crate::index::{Child, child};
use crate::{RangeReader, VisibleKeys};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyUsage, PrefixUsage};
use quorate_etcd::{EtcdError, MemberClient, Pair};
use std::time::Duration;
use tokio::time::Instant;

const TOP_PREFIX_COUNT: usize = 10;
/// The number of folder levels in a prefix. With one level, all Kubernetes keys would count toward `/registry/`, and
/// all Patroni keys toward `/service/`.
const PREFIX_LEVELS: usize = 2;
const PAGE_DEADLINE: Duration = Duration::from_secs(10);

/// Reads the visible keys with their values, until all are read or `time_limit` has passed.
pub async fn prefix_usage(
    client: &MemberClient,
    visible: &VisibleKeys,
    time_limit: Duration,
) -> Result<KeyUsage, EtcdError> {
    let (mut reader, mut tally) =
        (RangeReader::new(visible.ranges_under(b""), None, false), UsageAccumulator::default());
    let deadline = Instant::now() + time_limit;
    while !reader.is_done() && Instant::now() < deadline {
        let page = reader.fetch_page(client, PAGE_DEADLINE).await?;
        reader.advance(&page);
        // The totals do not need a common revision, and a fixed revision could be compacted during the scan.
        reader.switch_to_latest();
        page.pairs.iter().for_each(|pair| tally.add(pair));
    }
    Ok(tally.finish(reader.is_done()))
}

#[derive(Default)]
struct UsageAccumulator {
    keys: u64,
    bytes: u64,
    /// The prefixes that can still match later keys in the scan, shortest first.
    open: Vec<PrefixUsage>,
    largest: Vec<PrefixUsage>,
    most_written: Vec<PrefixUsage>,
}

impl UsageAccumulator {
    fn add(&mut self, pair: &Pair) {
        while let Some(done) = self.open.pop_if(|open| !open.prefix.is_prefix_of(&pair.key)) {
            self.add_to_top_lists(&done);
        }
        let prefix = prefix_of(&pair.key);
        let open = self.open.pop_if(|open| open.prefix.0 == prefix);
        let mut usage = open.unwrap_or_else(|| PrefixUsage { prefix: Key(prefix.to_vec()), ..PrefixUsage::default() });
        let bytes = (pair.key.len() + pair.value.len()) as u64;
        usage.keys.0 += 1;
        usage.bytes.0 += bytes;
        usage.writes.0 += pair.version.unsigned_abs();
        self.open.push(usage);
        self.keys += 1;
        self.bytes += bytes;
    }

    fn add_to_top_lists(&mut self, usage: &PrefixUsage) {
        let insert = |top: &mut Vec<PrefixUsage>, metric: fn(&PrefixUsage) -> u64| {
            top.insert(top.partition_point(|other| metric(other) >= metric(usage)), usage.clone());
            top.truncate(TOP_PREFIX_COUNT);
        };
        insert(&mut self.largest, |usage| usage.bytes.0);
        insert(&mut self.most_written, |usage| usage.writes.0);
    }

    fn finish(mut self, complete: bool) -> KeyUsage {
        while let Some(done) = self.open.pop() {
            self.add_to_top_lists(&done);
        }
        let Self { keys, bytes, largest, most_written, .. } = self;
        KeyUsage { keys: JsonU64(keys), bytes: JsonU64(bytes), complete, largest, most_written }
    }
}

fn prefix_of(key: &[u8]) -> &[u8] {
    (0..PREFIX_LEVELS).fold(&key[..0], |prefix, _| match child(key, prefix, b"/") {
        Child::Folder(folder) => folder,
        Child::Key => prefix,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(pairs: impl IntoIterator<Item = (String, usize, i64)>) -> KeyUsage {
        let mut tally = UsageAccumulator::default();
        for (key, size, version) in pairs {
            tally.add(&Pair { key: key.into_bytes(), value: vec![0; size], version, ..Pair::default() });
        }
        tally.finish(true)
    }

    #[test]
    fn prefix_usage_sums_keys_sorted_before_and_after_a_nested_prefix() {
        let pairs =
            [("/0", 0, 2), ("/a/a", 50, 1), ("/a/b/c/d", 10, 9), ("/a/b/e", 10, 9), ("/a/z", 50, 2), ("z", 0, 3)];
        let result = usage(pairs.map(|(key, size, version)| (key.to_owned(), size, version)));
        let rows = |top: &[PrefixUsage]| -> Vec<String> {
            top.iter().map(|row| format!("{} {} {} {}", row.prefix, row.keys, row.bytes, row.writes)).collect()
        };
        assert_eq!(rows(&result.largest), ["/a/ 2 108 3", "/a/b/ 2 34 18", " 2 3 5"]);
        assert_eq!(rows(&result.most_written), ["/a/b/ 2 34 18", " 2 3 5", "/a/ 2 108 3"]);
        assert_eq!((result.keys, result.bytes), (JsonU64(6), JsonU64(145)));
    }

    #[test]
    fn usage_report_keeps_only_the_largest_prefixes() {
        let result = usage((100..200).map(|n| (format!("/{n}/key"), n, 1)));
        assert_eq!((result.largest.len(), &result.largest[0].prefix), (TOP_PREFIX_COUNT, &Key::raw("/199/")));
    }
}
