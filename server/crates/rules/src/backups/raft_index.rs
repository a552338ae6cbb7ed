//! The Raft index at which restored members start.
//!
//! etcd's default token ends in a Raft index, and etcd waits for that index before it rejects the token. A restored
//! cluster must therefore start above the index of every token that a client can still have.

use quorate_domain::Timestamp;

/// A million entries each second, which is far more than any etcd applies.
const ENTRIES_PER_MILLI: u64 = 1000;
/// Covers the entries that the old cluster adds while an operation is paused: 1,000 each second for 100 days.
const MARGIN: u64 = 10_000_000_000;
/// etcd's metrics are floating-point numbers, and etcdctl prints the index as a JSON number.
const MAX_EXACT: u64 = 1 << 53;

/// The result is above the `known` indexes. It is also at least the Unix time in microseconds, which no cluster
/// overtakes by writing. That covers the indexes that are unknown, such as those of an uploaded snapshot's cluster.
pub fn restored_index(known: impl IntoIterator<Item = u64>, now: Timestamp) -> u64 {
    // Neither a wrong clock nor a damaged database may use up the range for later restores.
    let by_time = now.since(Timestamp(0)).saturating_mul(ENTRIES_PER_MILLI).min(MAX_EXACT / 2);
    let plausible = known.into_iter().filter(|index| *index < MAX_EXACT - 2 * MARGIN);
    plausible.fold(by_time, u64::max) + MARGIN
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    #[test]
    fn index_is_above_a_cluster_that_was_never_observed() {
        let (day, busiest_per_day) = (86_400_000, 100_000 * 86_400);
        assert!(restored_index([], NOW) > 20 * 365 * busiest_per_day);

        let earlier_restore = restored_index([], NOW.plus_millis(-day));
        assert!(restored_index([], NOW) > earlier_restore + busiest_per_day);
    }

    #[test]
    fn repeated_restores_keep_rising_although_the_clock_goes_back() {
        let mut index = restored_index([], Timestamp(i64::MAX));
        for _ in 0..100_000 {
            let next = restored_index([7, index], Timestamp(-1));
            assert!(next >= index + MARGIN && next < MAX_EXACT, "{next}");
            index = next;
        }
    }

    #[test]
    fn index_of_a_damaged_database_is_ignored() {
        assert_eq!(restored_index([u64::MAX, MAX_EXACT - 1], NOW), restored_index([], NOW));
    }
}
