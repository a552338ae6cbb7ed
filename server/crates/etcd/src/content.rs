//! Computes the number of live keys and a digest of all of them (`domain::snapshots::ContentSummary`), and counts the
//! keys without a lease by folder.
//!
//! All keys are read at one revision, and the result does not depend on the page size. At most two pages are in memory.
//! Each request is bounded by a `window`, because etcd counts all keys of the requested range every time.

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::kv::{Pair, Range, RangeEnd, RangeReply};
use crate::pager::{INITIAL_PAGE_KEYS, PageSize, reduced_limit};
use crate::window::{Window, next_start};
use quorate_bolt::Sha256;
use quorate_domain::backups::snapshots::{ContentSummary, FolderCounter, FolderCounts};
use quorate_domain::json_u64::JsonU64;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// The deadline for one page, which is several megabytes read from a possibly busy disk.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// The page size, which is large enough to make the overhead per request negligible.
const PAGE_SIZE: PageSize = PageSize { bytes: 4 << 20, max_growth: 8, max_keys: 10_000 };

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContentAtRevision {
    pub revision: JsonU64,
    pub content: ContentSummary,
    pub folders: FolderCounts,
}

/// Hashes all live keys at `revision`, or at the current revision. This uses one core for a few seconds per gigabyte.
///
/// Callers can check the error with [`EtcdError::is_compacted`] and [`EtcdError::is_denied`].
pub async fn content(client: &MemberClient, revision: Option<JsonU64>) -> Result<ContentAtRevision, EtcdError> {
    hash_content_with_page_size(client, revision, PAGE_SIZE).await
}

pub async fn hash_content_with_page_size(
    client: &MemberClient,
    revision: Option<JsonU64>,
    size: PageSize,
) -> Result<ContentAtRevision, EtcdError> {
    let revision = revision.map_or(0, |revision| i64::try_from(revision.0).unwrap_or(i64::MAX));
    let (mut limit, mut end) = (INITIAL_PAGE_KEYS, RangeEnd::Last);
    let mut reply = read_page(client, Range { revision, end: end.clone(), ..Range::default() }, &mut limit).await?;
    // The response header always has the current revision, even if the request was for an older one.
    let revision = if revision == 0 { reply.revision } else { revision };
    let mut window = Window::ALL;
    let mut hasher = ContentHasher::default();
    while let Some(from) = next_start(&reply, end) {
        window.adapt(&reply, limit);
        limit = size.next_limit(&reply.pairs, limit);
        end = window.end(&from);
        // This member already has the revision, so a serializable read is enough.
        let next = Range { from, end: end.clone(), revision, serializable: true, ..Range::default() };
        let (added, next_reply) = tokio::join!(hasher.add(reply), read_page(client, next, &mut limit));
        (hasher, reply) = (added?, next_reply?);
    }
    let (content, folders) = hasher.add(reply).await?.finish();
    Ok(ContentAtRevision { revision: JsonU64(u64::try_from(revision).unwrap_or_default()), content, folders })
}

/// Reads a page of at most `limit` keys. Reduces `limit` and retries if the response is too large.
async fn read_page(client: &MemberClient, mut range: Range, limit: &mut usize) -> Result<RangeReply, EtcdError> {
    loop {
        range.limit = i64::try_from(*limit).unwrap_or(i64::MAX);
        match client.range(&range, PAGE_TIMEOUT).await {
            Err(error) => *limit = reduced_limit(*limit, &error).ok_or(error)?,
            reply => return reply,
        }
    }
}

#[derive(Default)]
struct ContentHasher {
    keys: u64,
    hash: Sha256,
    folders: FolderCounter,
}

impl ContentHasher {
    /// Hashes a page on a blocking thread, because a page is several megabytes.
    async fn add(mut self, reply: RangeReply) -> Result<Self, EtcdError> {
        let added = spawn_blocking(move || {
            reply.pairs.iter().for_each(|pair| self.add_pair(pair));
            self
        });
        added.await.map_err(|error| EtcdError::Malformed(format!("internal console error ({error})")))
    }

    fn add_pair(&mut self, pair: &Pair) {
        self.keys += 1;
        self.add_bytes(&pair.key);
        self.add_bytes(&pair.value);
        self.hash.update(pair.mod_revision.to_le_bytes());
        if pair.lease == 0 {
            self.folders.add(&pair.key);
        }
    }

    fn add_bytes(&mut self, bytes: &[u8]) {
        // etcd accepts no message of 4 GiB, so the length always fits.
        self.hash.update(u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes());
        self.hash.update(bytes);
    }

    fn finish(self) -> (ContentSummary, FolderCounts) {
        (ContentSummary { keys: JsonU64(self.keys), digest: hex::encode(self.hash.finalize()) }, self.folders.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content_of(pairs: &[(&str, &str, i64)]) -> ContentSummary {
        let mut hasher = ContentHasher::default();
        for (key, value, mod_revision) in pairs {
            let (key, value) = (key.as_bytes().to_vec(), value.as_bytes().to_vec());
            hasher.add_pair(&Pair { key, value, mod_revision: *mod_revision, ..Pair::default() });
        }
        hasher.finish().0
    }

    #[test]
    fn content_digest_changes_with_any_field_or_a_shifted_key_value_boundary() {
        let baseline = content_of(&[("a", "bc", 1)]);
        for other in [&[("ab", "c", 1)][..], &[("a", "bc", 2)], &[("a", "b", 1)], &[("a", "bc", 1), ("d", "", 1)], &[]]
        {
            assert_ne!(content_of(other).digest, baseline.digest, "{other:?}");
        }
        assert_ne!(content_of(&[("a", "", i64::MAX)]).digest, content_of(&[("a", "", i64::MAX - 1)]).digest);
    }

    #[test]
    fn digest_matches_the_documented_format() {
        // printf '\x01\0\0\0a\x02\0\0\0bc\x07\0\0\0\0\0\0\0' | sha256sum
        let expected = "dc86fb90d7bfc408528241f4af817eafd967f5526b09c879a17185819882c6bb";
        let content = content_of(&[("a", "bc", 7)]);
        assert_eq!((content.keys, content.digest.as_str()), (JsonU64(1), expected));
        assert_eq!(content_of(&[]).digest, "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    }
}
