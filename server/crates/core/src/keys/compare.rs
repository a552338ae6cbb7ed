//! Compares the keys of two clusters or two revisions.
//!
//! Each side is read at one revision across all pages. A key that the caller cannot see on one side is not reported for
//! the other, because its absence would be meaningless. Values are compared on the server and are not part of the
//! listing.

use super::edit::permitted_key;
use super::edit::read::meta_of;
use super::export::permitted_cluster;
use super::run_blocking;
use super::values::{key_not_found, masked_problem};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    ComparePage, CompareQuery, CompareValueQuery, DifferenceKind, Key, KeyDifference, ValueDiff,
};
use quorate_domain::{Action, ClusterId};
use quorate_etcd::Pair;
use quorate_keys::{RangeReader, VisibleKeys, diff};
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_DIFFERENCES_PER_CALL: usize = 500;
/// The maximum number of bytes that one call reads from both sides together.
const MAX_BYTES_PER_CALL: usize = 16 << 20;
const MAX_TIME_PER_CALL: Duration = Duration::from_secs(3);

struct ComparisonSide<'a> {
    service: &'a Keys,
    cluster: &'a ClusterId,
    prefix: &'a Key,
    visible: VisibleKeys,
    reader: RangeReader,
    pairs: VecDeque<Pair>,
    bytes_read: usize,
}

impl ComparisonSide<'_> {
    /// Reads pages until a pair is buffered or the range is exhausted.
    async fn fill_buffer(&mut self) -> Result<(), CoreError> {
        while self.pairs.is_empty() && !self.reader.is_done() {
            let reader = &self.reader;
            let reply = self
                .service
                .read_with_failover(self.cluster, async |client| reader.fetch_page(&client, REQUEST_TIMEOUT).await)
                .await?;
            self.reader.advance(&reply);
            self.bytes_read += reply.pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum::<usize>();
            self.pairs.extend(reply.pairs);
        }
        Ok(())
    }

    fn next_suffix(&self) -> Option<&[u8]> {
        self.pairs.front().and_then(|pair| pair.key.get(self.prefix.0.len()..))
    }

    fn is_visible(&self, suffix: &[u8]) -> bool {
        self.visible.contains(&[self.prefix.as_bytes(), suffix].concat())
    }
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Compares the keys under the permits' prefixes, one page per call. Fails with `Conflict` for a compacted
    /// revision.
    pub async fn compare_keys(
        &self,
        permit: &Permit<act::ReadValues>,
        other_permit: &Permit<act::ReadValues>,
        query: &CompareQuery,
    ) -> Result<ComparePage, CoreError> {
        let cluster = permitted_cluster(permit, &query.prefix)?;
        let (other, other_prefix) = query.other_side(cluster);
        if permitted_cluster(other_permit, other_prefix)? != other {
            return Err(CoreError::internal("the permit is for a different cluster"));
        }
        let mut left = self.open_comparison_side(permit, cluster, &query.prefix, query.revision, query).await?;
        let mut right =
            self.open_comparison_side(other_permit, other, other_prefix, query.other_revision, query).await?;
        let deadline = Instant::now() + MAX_TIME_PER_CALL;
        let (mut differences, mut identical, mut last) = (Vec::new(), 0, None::<Vec<u8>>);
        let next = loop {
            left.fill_buffer().await?;
            right.fill_buffer().await?;
            let Some((suffix, order)) = smaller_key(left.next_suffix(), right.next_suffix()) else { break None };
            let limit_reached = differences.len() >= MAX_DIFFERENCES_PER_CALL
                || left.bytes_read + right.bytes_read >= MAX_BYTES_PER_CALL
                || deadline <= Instant::now();
            if let (true, Some(last)) = (limit_reached, &last) {
                break Some(Key(last.clone()));
            }
            let visible_on_both = left.is_visible(&suffix) && right.is_visible(&suffix);
            let (left_pair, right_pair) = (
                if order == Ordering::Greater { None } else { left.pairs.pop_front() },
                if order == Ordering::Less { None } else { right.pairs.pop_front() },
            );
            match difference_kind(left_pair.as_ref(), right_pair.as_ref()) {
                None => identical += 1,
                Some(kind) if visible_on_both => {
                    let (left_meta, right_meta) = (left_pair.as_ref().map(meta_of), right_pair.as_ref().map(meta_of));
                    differences.push(KeyDifference {
                        key: Key(suffix.clone()),
                        kind,
                        here: left_meta,
                        there: right_meta,
                    });
                }
                Some(_) => {}
            }
            last = Some(suffix);
        };
        let (revision, other_revision) = (JsonU64(left.reader.revision()), JsonU64(right.reader.revision()));
        Ok(ComparePage { differences, same: JsonU64(identical), next, revision, other_revision })
    }

    /// Returns the diff of one key's values on both sides. A key that is missing on one side counts as empty.
    ///
    /// Fails with `NotFound` if neither side has the key, and with `Forbidden` if it is masked on either side.
    pub async fn compare_values(
        &self,
        permit: &Permit<act::ReadValues>,
        other_permit: &Permit<act::ReadValues>,
        query: &CompareValueQuery,
    ) -> Result<ValueDiff, CoreError> {
        let (cluster, key) = permitted_key(permit, &query.key)?;
        let (other, other_key) = permitted_key(other_permit, query.other_side(cluster).1)?;
        if other != query.other_side(cluster).0 {
            return Err(CoreError::internal("the permit is for a different cluster"));
        }
        if self.check_mask_and_audit_reveal(permit, cluster, key, false).await?
            || self.check_mask_and_audit_reveal(other_permit, other, other_key, false).await?
        {
            return Err(masked_problem());
        }
        let (left, right) = tokio::try_join!(
            self.pair_at_revision(cluster, key, query.revision),
            self.pair_at_revision(other, other_key, query.other_revision)
        )?;
        let value = |pair: Option<Pair>| pair.map(|pair| pair.value);
        match (value(right.0), value(left.0)) {
            (None, None) => Err(key_not_found(key, query.revision)),
            (right, left) => run_blocking(move || diff(&right.unwrap_or_default(), &left.unwrap_or_default())).await,
        }
    }

    async fn open_comparison_side<'a>(
        &'a self,
        permit: &Permit<act::ReadValues>,
        cluster: &'a ClusterId,
        prefix: &'a Key,
        revision: Option<JsonU64>,
        query: &CompareQuery,
    ) -> Result<ComparisonSide<'a>, CoreError> {
        let visible = self.permitted_keys(permit.actor(), cluster, Action::ReadValues).await?;
        let from = query.after.as_ref().map(|after| [prefix.as_bytes(), after.successor().as_bytes()].concat());
        let ranges = visible.ranges_under_from(prefix.as_bytes(), &from.unwrap_or_default());
        let reader = RangeReader::new(ranges, revision.map(|revision| revision.0), false);
        Ok(ComparisonSide { service: self, cluster, prefix, visible, reader, pairs: VecDeque::new(), bytes_read: 0 })
    }
}

/// Returns the smaller key, and whether it is only on the left side (`Less`), only on the right side (`Greater`) or on
/// both.
fn smaller_key(left: Option<&[u8]>, right: Option<&[u8]>) -> Option<(Vec<u8>, Ordering)> {
    match (left, right) {
        (None, None) => None,
        (Some(left), None) => Some((left.to_vec(), Ordering::Less)),
        (None, Some(right)) => Some((right.to_vec(), Ordering::Greater)),
        (Some(left), Some(right)) => Some((left.min(right).to_vec(), left.cmp(right))),
    }
}

fn difference_kind(left: Option<&Pair>, right: Option<&Pair>) -> Option<DifferenceKind> {
    match (left, right) {
        (Some(left), Some(right)) => (left.value != right.value).then_some(DifferenceKind::Differs),
        (Some(_), None) => Some(DifferenceKind::OnlyHere),
        (None, _) => Some(DifferenceKind::OnlyThere),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_key_to_compare_is_the_smaller_of_both_sides() {
        let smaller = |left: Option<&str>, right: Option<&str>| {
            smaller_key(left.map(str::as_bytes), right.map(str::as_bytes)).map(|(suffix, order)| (suffix.len(), order))
        };
        assert_eq!(smaller(Some("aa"), Some("b")), Some((2, Ordering::Less)));
        assert_eq!(smaller(Some("b"), Some("aa")), Some((2, Ordering::Greater)));
        assert_eq!(smaller(Some(""), Some("")), Some((0, Ordering::Equal)));
        assert_eq!(smaller(None, Some("x")), Some((1, Ordering::Greater)));
        assert_eq!(smaller(None, None), None);
    }

    #[test]
    fn rewriting_the_same_value_is_not_a_difference() {
        let pair = |value: &str, mod_revision| Pair { value: value.into(), mod_revision, ..Pair::default() };
        assert_eq!(difference_kind(Some(&pair("a", 1)), Some(&pair("a", 2))), None);
        assert_eq!(difference_kind(Some(&pair("a", 1)), Some(&pair("b", 1))), Some(DifferenceKind::Differs));
        assert_eq!(difference_kind(Some(&pair("a", 1)), None), Some(DifferenceKind::OnlyHere));
        assert_eq!(difference_kind(None, Some(&pair("a", 1))), Some(DifferenceKind::OnlyThere));
    }
}
