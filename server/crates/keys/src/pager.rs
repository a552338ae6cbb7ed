//! Lists and searches keys directly in etcd, when no index is available.
//!
//! All pages of a listing are read at one revision; if that is impossible, a note reports the switch. Only visible
//! ranges are requested, in key order. Each request's limit is derived from the size of earlier responses. The number
//! of requests is kept low, because etcd counts the whole remaining range for each request.

mod folders;
mod range_client;
mod search;

pub use search::{scan_sizes, search_keys, search_values};

use crate::index::{key_after_entry, meta_of};
use crate::visible::{KeyRange, VisibleKeys, clip};
use quorate_domain::keys::{Key, KeyEntry, KeyQuery, MAX_PAGE_SIZE};
use quorate_etcd::{EtcdError, MemberClient};
use range_client::RangeClient;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdKeyPage {
    pub entries: Vec<KeyEntry>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<Key>,
    pub revision: u64,
    /// The number of visible keys under the prefix, if known.
    pub keys: Option<u64>,
    /// A caveat for the user, or empty.
    pub note: String,
}

#[derive(Default)]
struct PartialPage {
    entries: Vec<KeyEntry>,
    more: bool,
    /// The key count of the ranges read so far. `None` if any range was not counted from its start.
    keys: Option<u64>,
}

/// Reads one page in ascending order, within `deadline` in total. If the query's revision is compacted, the page shows
/// the latest revision and its `note` says so.
pub async fn page(
    client: &MemberClient,
    query: &KeyQuery,
    visible: &VisibleKeys,
    deadline: Duration,
) -> Result<EtcdKeyPage, EtcdError> {
    let (prefix, separator) = (query.prefix.as_bytes(), query.separator.as_bytes());
    let revision = query.revision.map_or(0, |revision| i64::try_from(revision.0).unwrap_or(i64::MAX));
    let mut range_client = RangeClient::new(client, revision, deadline);
    let mut ranges = visible.ranges_under(prefix);
    let mut page = PartialPage { keys: query.after.is_none().then_some(0), ..PartialPage::default() };
    if let Some(after) = &query.after {
        ranges = match key_after_entry(after, prefix, separator) {
            Some(from) => ranges.iter().filter_map(|range| clip(range, &from, None)).collect(),
            None => Vec::new(),
        };
    }
    let limit = query.limit.clamp(1, MAX_PAGE_SIZE) as usize;
    if separator.is_empty() {
        fill_flat(&mut range_client, &ranges, limit, &mut page).await?;
    } else {
        folders::fill(&mut range_client, &ranges, query, limit, &mut page).await?;
    }
    let next = if page.more { page.entries.last().map(|entry| entry.name.clone()) } else { None };
    let PartialPage { entries, keys, .. } = page;
    Ok(EtcdKeyPage { entries, next, revision: range_client.revision(), keys, note: range_client.note() })
}

async fn fill_flat(
    range_client: &mut RangeClient<'_>,
    ranges: &[KeyRange],
    limit: usize,
    page: &mut PartialPage,
) -> Result<(), EtcdError> {
    for (index, range) in ranges.iter().enumerate() {
        let remaining = limit - page.entries.len();
        if remaining == 0 || (range_client.is_past_soft_deadline() && !page.entries.is_empty()) {
            page.more = true;
            page.keys = None;
            return Ok(());
        }
        let reply = range_client.keys(range, remaining).await?;
        page.keys = page.keys.map(|keys| keys + reply.count);
        page.entries.extend(reply.pairs.iter().map(|pair| KeyEntry {
            name: Key(pair.key.clone()),
            meta: Some(meta_of(pair, false)),
            keys: None,
        }));
        if reply.more {
            page.more = true;
            page.keys = page.keys.filter(|_| index + 1 == ranges.len());
            return Ok(());
        }
    }
    Ok(())
}
