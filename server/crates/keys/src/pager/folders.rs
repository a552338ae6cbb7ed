//! Groups keys from etcd into a page of folders. If a response ends inside a folder, the rest of that folder is
//! skipped, so a page takes at most about twenty requests regardless of folder sizes. A folder has a count only if all
//! of its keys were read.

use super::PartialPage;
use super::range_client::RangeClient;
use crate::index::{Child, child, key_after_entry, meta_of};
use crate::visible::{KeyRange, clip};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyEntry, KeyQuery};
use quorate_etcd::{EtcdError, Pair};

/// The number of keys per request while there may be folders to skip.
const KEYS_PER_REQUEST: usize = 200;
const MAX_REQUESTS_PER_PAGE: usize = 20;

pub async fn fill(
    range_client: &mut RangeClient<'_>,
    ranges: &[KeyRange],
    query: &KeyQuery,
    limit: usize,
    page: &mut PartialPage,
) -> Result<(), EtcdError> {
    let (prefix, separator) = (query.prefix.as_bytes(), query.separator.as_bytes());
    let (mut from, mut requests, mut request_limit) = (Vec::new(), 0, KEYS_PER_REQUEST);
    for range in ranges {
        let mut unread = clip(range, &from, None);
        if unread.as_ref().is_none_or(|(start, _)| *start != range.0) {
            // Part of the range was skipped and not counted.
            page.keys = None;
        }
        let mut is_first_request = true;
        while let Some(request_range) = unread {
            if !page.entries.is_empty() && (requests == MAX_REQUESTS_PER_PAGE || range_client.is_past_soft_deadline()) {
                page.more = true;
                page.keys = page.keys.filter(|_| !is_first_request && is_last_range(range, ranges));
                // The last folder may have more keys in the unread part.
                if let Some(last) = page.entries.last_mut() {
                    last.keys = None;
                }
                return Ok(());
            }
            requests += 1;
            let reply = range_client.keys(&request_range, request_limit).await?;
            if std::mem::take(&mut is_first_request) {
                page.keys = page.keys.map(|keys| keys + reply.count);
            }
            let entries_before = page.entries.len();
            for pair in &reply.pairs {
                if !add_key(page, pair, prefix, separator, limit) {
                    page.more = true;
                    page.keys = page.keys.filter(|_| is_last_range(range, ranges));
                    return Ok(());
                }
            }
            if !reply.more {
                break;
            }
            let has_few_folders = (page.entries.len() - entries_before) * 2 > reply.pairs.len();
            let Some(entry) = page.entries.last_mut() else { break };
            if entry.meta.is_none() {
                // The rest of this folder is skipped.
                entry.keys = None;
            }
            match key_after_entry(&entry.name, prefix, separator) {
                Some(next) => from = next,
                None => return Ok(()),
            }
            // If most keys become separate entries, there are few folders to skip, so fewer and larger requests are
            // better.
            request_limit =
                if has_few_folders { KEYS_PER_REQUEST.max(limit - page.entries.len() + 1) } else { KEYS_PER_REQUEST };
            unread = clip(range, &from, None);
        }
    }
    Ok(())
}

fn is_last_range(range: &KeyRange, ranges: &[KeyRange]) -> bool {
    ranges.last() == Some(range)
}

/// Adds a key to its folder or as a new entry. Returns false if the page is full.
fn add_key(page: &mut PartialPage, pair: &Pair, prefix: &[u8], separator: &[u8], limit: usize) -> bool {
    let name = match child(&pair.key, prefix, separator) {
        Child::Folder(name) => Some(name),
        Child::Key => None,
    };
    if let (Some(name), Some(last)) = (name, page.entries.last_mut())
        && last.name.as_bytes() == name
        && last.meta.is_none()
    {
        last.keys = last.keys.map(|keys| JsonU64(keys.0 + 1));
        return true;
    }
    if page.entries.len() == limit {
        return false;
    }
    page.entries.push(match name {
        Some(name) => KeyEntry { name: Key(name.to_vec()), meta: None, keys: Some(JsonU64(1)) },
        None => KeyEntry { name: Key(pair.key.clone()), meta: Some(meta_of(pair, false)), keys: None },
    });
    true
}
