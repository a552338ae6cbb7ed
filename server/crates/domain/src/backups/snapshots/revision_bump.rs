//! Calculates the revision bump of a restore. The bump is never less than the number of revisions that the console
//! observed since the snapshot, because a revision that clients have seen must not be reused.

use crate::json_u64::JsonU64;
use crate::time::Timestamp;

/// The smallest calculated bump. A large bump has no cost, and this exceeds what a cluster can write between two
/// observations, which are one minute apart.
const MIN_BUMP: u64 = 1_000_000;
/// The bump if no revision was observed since the snapshot: one week at 1500 writes per second, as in OpenShift.
const FALLBACK_BUMP: u64 = 1_000_000_000;

/// Calculates the revision bump for restoring a snapshot of `revision` at `now`.
///
/// `samples` are the observed revisions, oldest first. The bump is the revisions observed since the snapshot, plus the
/// highest observed write rate for the time after the newest sample, plus 20%.
///
/// `current_revision` is set if a member reports its revision. A lagging member reports a lower revision than the
/// samples, which looks like a restored cluster. The bump is therefore calculated with and without `current_revision`,
/// and the larger result is used.
pub fn calculate_bump(
    samples: &[(Timestamp, JsonU64)],
    current_revision: Option<JsonU64>,
    revision: JsonU64,
    now: Timestamp,
) -> JsonU64 {
    let Some(current_revision) = current_revision else { return bump_from_samples(samples, revision, now) };
    let samples_with_current = [samples, &[(now, current_revision)]].concat();
    // Skip the calculation without `current_revision` if the snapshot is newer than the last sample, because it would
    // return `FALLBACK_BUMP`. Revisions are sampled only once a minute, so such a snapshot can still belong to the same
    // revision history.
    let bump_without_current =
        samples.last().filter(|(_, newest)| *newest >= revision).map(|_| bump_from_samples(samples, revision, now));
    bump_from_samples(&samples_with_current, revision, now).max(bump_without_current.unwrap_or_default())
}

fn bump_from_samples(samples: &[(Timestamp, JsonU64)], revision: JsonU64, now: Timestamp) -> JsonU64 {
    let samples = samples_since_last_restore(samples);
    let Some((at, newest)) = samples.last() else { return JsonU64(FALLBACK_BUMP) };
    let Some(observed) = newest.0.checked_sub(revision.0) else { return JsonU64(FALLBACK_BUMP) };
    let unobserved = u128::from(now.since(*at)) * peak_revisions_per_minute(samples) / 60_000;
    let written = u128::from(observed) + unobserved;
    let with_margin = u64::try_from(written + written / 5).unwrap_or(u64::MAX);
    JsonU64(with_margin.clamp(MIN_BUMP, i64::MAX.unsigned_abs() / 2))
}

/// Returns the revision samples since the revision last decreased. A decrease means a restore with a smaller bump, or
/// the history of another cluster.
pub fn samples_since_last_restore(samples: &[(Timestamp, JsonU64)]) -> &[(Timestamp, JsonU64)] {
    let start = samples.windows(2).rposition(|pair| pair[1].1 < pair[0].1).map_or(0, |at| at + 1);
    samples.get(start..).unwrap_or_default()
}

/// Returns the highest write rate between two consecutive revision samples, in revisions per minute.
fn peak_revisions_per_minute(samples: &[(Timestamp, JsonU64)]) -> u128 {
    let rate = |pair: &[(Timestamp, JsonU64)]| {
        let millis = u128::from(pair[1].0.since(pair[0].0).max(1));
        (u128::from(pair[1].1.0.saturating_sub(pair[0].1.0)) * 60_000).div_ceil(millis)
    };
    samples.windows(2).map(rate).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MINUTE: i64 = 60_000;

    fn samples(history: &[(i64, u64)]) -> Vec<(Timestamp, JsonU64)> {
        history.iter().map(|(minute, revision)| (Timestamp(minute * MINUTE), JsonU64(*revision))).collect()
    }

    #[test]
    fn bump_covers_observed_writes_and_the_peak_rate_plus_a_margin() {
        let history = samples(&[(0, 1000), (1, 10_001_000), (2, 10_002_000)]);
        // 10 001 000 observed revisions, plus ten unobserved minutes at 10 000 000 per minute.
        let bump = calculate_bump(&history, None, JsonU64(1000), Timestamp(12 * MINUTE));
        assert_eq!(bump, JsonU64((10_001_000 + 100_000_000) * 6 / 5));
        assert_eq!(calculate_bump(&history, None, JsonU64(1000), Timestamp(2 * MINUTE)), JsonU64(10_001_000 * 6 / 5));
    }

    #[test]
    fn idle_cluster_gets_the_minimum_bump_and_unknown_history_gets_the_fallback() {
        let quiet = samples(&[(0, 50), (5, 50), (10, 51)]);
        assert_eq!(calculate_bump(&quiet, None, JsonU64(50), Timestamp(10 * MINUTE)), JsonU64(MIN_BUMP));
        assert_eq!(calculate_bump(&[], None, JsonU64(50), Timestamp(0)), JsonU64(FALLBACK_BUMP));
        assert_eq!(
            calculate_bump(&quiet, None, JsonU64(900), Timestamp(10 * MINUTE)),
            JsonU64(FALLBACK_BUMP),
            "the snapshot is from another history"
        );
    }

    #[test]
    fn revision_samples_from_before_a_restore_are_ignored() {
        let history = samples(&[(0, 9_000_000_000), (1, 100), (2, 200)]);
        assert_eq!(calculate_bump(&history, None, JsonU64(100), Timestamp(2 * MINUTE)), JsonU64(MIN_BUMP));
    }

    #[test]
    fn lagging_member_does_not_reduce_the_bump() {
        let history = samples(&[(0, 1_000_000), (1, 10_000_000)]);
        let bump = |current_revision| calculate_bump(&history, current_revision, JsonU64(1_000_000), Timestamp(MINUTE));
        assert_eq!(bump(Some(JsonU64(2_000_000))), JsonU64(9_000_000 * 6 / 5));
        assert_eq!(bump(Some(JsonU64(20_000_000))), JsonU64(19_000_000 * 6 / 5));
        assert_eq!(calculate_bump(&[], Some(JsonU64(60)), JsonU64(50), Timestamp(0)), JsonU64(MIN_BUMP));
        let (snapshot_revision, current_revision) = (JsonU64(10_000_500), Some(JsonU64(10_000_600)));
        assert!(
            calculate_bump(&history, current_revision, snapshot_revision, Timestamp(MINUTE)) < JsonU64(FALLBACK_BUMP),
            "the snapshot is newer than the last revision sample"
        );
    }

    proptest! {
        #[test]
        fn bump_is_never_less_than_the_observed_writes(
            steps in proptest::collection::vec((1_i64..100, 0_u64..1_000_000_000), 1..30), later in 0_i64..10_000,
        ) {
            let mut history: Vec<(i64, u64)> = vec![(0, 5)];
            for (minutes, written) in steps {
                let (at, revision) = history[history.len() - 1];
                history.push((at + minutes, revision + written));
            }
            let newest = history[history.len() - 1];
            let bump = calculate_bump(&samples(&history), None, JsonU64(5), Timestamp((newest.0 + later) * MINUTE));
            prop_assert!(bump.0 >= newest.1 - 5 && bump.0 >= MIN_BUMP);
        }
    }
}
