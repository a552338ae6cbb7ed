//! Finds masked keys by their names. No list of ranges describes them, because Kubernetes Secrets can have any prefix.

use super::edit::read::REQUEST_TIMEOUT;
use crate::error::CoreError;
use crate::keys::Keys;
use quorate_domain::ClusterId;
use quorate_keys::{KeyRange, RangeReader};

impl Keys {
    /// Counts the keys in `ranges` that match, at `revision` or now. No values are transferred.
    pub(super) async fn count_matching_keys(
        &self,
        cluster: &ClusterId,
        ranges: Vec<KeyRange>,
        revision: Option<u64>,
        matches: &(dyn Fn(&[u8]) -> bool + Sync),
    ) -> Result<u64, CoreError> {
        let (mut reader, mut count) = (RangeReader::new(ranges, revision, true), 0);
        while !reader.is_done() {
            let request = async |client| reader.fetch_page(&client, REQUEST_TIMEOUT).await;
            let page = self.read_with_failover(cluster, request).await?;
            reader.advance(&page);
            count += page.pairs.iter().filter(|pair| matches(&pair.key)).count() as u64;
        }
        Ok(count)
    }
}
