//! The shares of a cluster's or a folder's keys that make a change large.

/// Whether a folder has lost four fifths of its keys. Retention and the live comparison both use this rule.
pub(crate) fn is_emptied(before: u64, after: u64) -> bool {
    after * 5 <= before
}

/// Whether a count has four fifths of the folder's `highest` count, and so can stand for the whole folder.
pub(crate) fn is_nearly_complete(keys: u64, highest: u64) -> bool {
    keys * 5 >= highest * 4
}

/// Whether deleting or overwriting `affected` of the cluster's `total` keys needs the typed name. `total` is `None` if
/// the keys cannot be counted. One key never needs it, as in the editor.
pub fn needs_cluster_name(affected: u64, total: Option<u64>) -> bool {
    // `affected` can be an upper bound.
    let affected = affected.min(total.unwrap_or(u64::MAX));
    affected > 1 && total.is_none_or(|total| affected > total / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_than_half_of_the_keys_needs_the_name() {
        for (affected, total) in [(1245, 1246), (51, 100), (2, 3), (2, 2), (900, 5)] {
            assert!(needs_cluster_name(affected, Some(total)), "{affected} of {total}");
        }
        for (affected, total) in [(50, 100), (2, 5), (1, 1), (0, 0), (900, 0), (400_000, 1_000_000)] {
            assert!(!needs_cluster_name(affected, Some(total)), "{affected} of {total}");
        }
    }

    #[test]
    fn an_unknown_share_needs_the_name() {
        assert_eq!([0, 1, 2].map(|affected| needs_cluster_name(affected, None)), [false, false, true]);
    }
}
