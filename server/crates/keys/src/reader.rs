//! Reads complete ranges at one revision, for exports, comparisons and backups before deletion.
//!
//! All pages are read at the revision of the first page. If etcd compacts that revision, the read fails, because a file
//! or comparison that mixes revisions would be wrong. A caller that needs only unchanged keys can continue at the
//! latest revision. Page limits are derived from earlier responses, and a failed page can be retried on another member.

use quorate_etcd::pager::{KeyRange, PageSize, RangePager, reduced_limit};
use quorate_etcd::{EtcdError, MemberClient, Range, RangeEnd, RangeReply};
use std::time::Duration;

const PAGE_SIZE: PageSize = PageSize { bytes: 4 << 20, max_growth: 8, max_keys: 10_000 };

#[derive(Clone, Debug)]
pub struct RangeReader {
    pager: RangePager,
    revision: i64,
    keys_only: bool,
}

impl RangeReader {
    /// Reads `ranges` at `revision`, or at the revision of the first response if it is `None`.
    pub fn new(ranges: Vec<KeyRange>, revision: Option<u64>, keys_only: bool) -> Self {
        let revision = revision.map_or(0, |revision| i64::try_from(revision).unwrap_or(i64::MAX));
        Self { pager: RangePager::new(ranges.into(), PAGE_SIZE), revision, keys_only }
    }

    /// The revision being read, or 0 before the first response.
    pub fn revision(&self) -> u64 {
        u64::try_from(self.revision).unwrap_or_default()
    }

    /// Continues at the latest revision, for example after a compaction. Keys that have not changed are still returned.
    pub fn switch_to_latest(&mut self) {
        self.revision = 0;
    }

    pub fn is_done(&self) -> bool {
        self.pager.is_done()
    }

    /// Fetches the next page without advancing; call [`Self::advance`] afterwards. Returns an empty reply at the end.
    /// It is safe to cancel, or to retry on another member.
    pub async fn fetch_page(&self, client: &MemberClient, deadline: Duration) -> Result<RangeReply, EtcdError> {
        let Some((from, end)) = self.pager.next() else { return Ok(RangeReply::default()) };
        let mut limit = self.pager.limit;
        loop {
            let request = Range {
                from: from.clone(),
                end: end.clone().map_or(RangeEnd::Last, RangeEnd::Before),
                limit: i64::try_from(limit).unwrap_or_default(),
                revision: self.revision,
                keys_only: self.keys_only,
                ..Range::default()
            };
            let result = client.range(&request, deadline).await;
            match result.as_ref().err().and_then(|error| reduced_limit(limit, error)) {
                Some(fewer) => limit = fewer,
                None => return result,
            }
        }
    }

    pub fn advance(&mut self, reply: &RangeReply) {
        self.pager.advance(reply);
        if self.revision == 0 {
            self.revision = reply.revision;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_etcd::Pair;
    use quorate_etcd::pager::INITIAL_PAGE_KEYS;

    fn reply(keys: &[&str], size: usize, more: bool) -> RangeReply {
        let pair = |key: &&str| Pair { key: key.as_bytes().to_vec(), value: vec![0; size], ..Pair::default() };
        let pairs = keys.iter().map(pair).collect();
        RangeReply { revision: 7, pairs, count: 9, more, ..RangeReply::default() }
    }

    #[test]
    fn reader_resumes_after_the_last_key_and_keeps_the_revision_of_the_first_page() {
        let mut reader =
            RangeReader::new(vec![(b"a".to_vec(), Some(b"b".to_vec())), (b"x".to_vec(), None)], None, false);
        reader.advance(&reply(&["a1", "a2"], 1, true));
        assert_eq!(reader.pager.ranges, [(b"a2\0".to_vec(), Some(b"b".to_vec())), (b"x".to_vec(), None)]);
        assert_eq!((reader.revision(), reader.pager.limit), (7, INITIAL_PAGE_KEYS * PAGE_SIZE.max_growth));
        reader.advance(&RangeReply { revision: 9, ..reply(&[], 0, false) });
        assert_eq!((reader.revision(), reader.is_done()), (7, false));
        reader.advance(&reply(&["x"], 3 << 20, false));
        assert!(reader.is_done() && reader.pager.limit == 1, "large values reduce the limit to 1");
    }

    #[test]
    fn reader_keeps_its_position_when_it_switches_revision() {
        let mut reader = RangeReader::new(vec![(b"a".to_vec(), Some(b"b".to_vec()))], Some(3), false);
        reader.advance(&reply(&["a1", "a2"], 1, true));
        assert_eq!(reader.revision(), 3);
        reader.switch_to_latest();
        assert_eq!(reader.pager.ranges, [(b"a2\0".to_vec(), Some(b"b".to_vec()))]);
        reader.advance(&reply(&["a3"], 1, true));
        assert_eq!(reader.revision(), 7, "the revision of the first response after the switch");
    }
}
