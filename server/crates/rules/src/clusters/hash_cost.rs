//! Predicts how long a hash stalls a member's clients. etcd cannot commit writes while it hashes its database.

use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::consistency::ConsistencyReport;

/// The longest stall that the console causes at a time that no user chose.
pub const MAX_STALL_MILLIS: u64 = 1000;
/// A cautious rate for data that was never hashed. Large values in the page cache are several times faster.
const ASSUMED_BYTES_PER_SECOND: u64 = 512 << 20;

/// The slowest member's time in the last comparison, and the size of the data then. The default is no measurement.
#[derive(Clone, Copy, Debug, Default)]
pub struct HashCost {
    millis: u64,
    bytes: u64,
}

impl HashCost {
    /// A member without a hash may be the slowest, so an incomplete comparison can only raise the prediction.
    pub fn record(&mut self, report: &ConsistencyReport, bytes: u64) {
        let millis = report.members.iter().map(|member| u64::from(member.hash_millis)).max().unwrap_or(0);
        if report.members.iter().all(|member| member.hash.is_some()) || millis > self.stall_millis(bytes) {
            *self = Self { millis, bytes };
        }
    }

    pub fn stall_millis(self, bytes: u64) -> u64 {
        match bytes.checked_sub(self.bytes) {
            // The time for a small database is mostly the round trip, which does not grow with the data.
            Some(growth) => self.millis + growth.saturating_mul(1000) / ASSUMED_BYTES_PER_SECOND,
            None => self.millis.saturating_mul(bytes) / self.bytes,
        }
    }
}

/// The most data that one voter reads for its hash. Free pages are not read.
pub fn hashed_bytes(view: &ClusterView) -> u64 {
    view.voters().filter_map(|member| Some(member.status.as_ref()?.db_size_in_use.0)).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::clusters::consistency::MemberHash;
    use quorate_domain::json_u64::JsonU64;

    const GIB: u64 = 1 << 30;

    /// The time 0 stands for a member that returned no hash.
    fn measured(millis: [u32; 3], bytes: u64) -> HashCost {
        let member =
            |(id, hash_millis): (u64, u32)| MemberHash { hash_millis, ..MemberHash::sample(id, hash_millis.min(1)) };
        let mut cost = HashCost::default();
        cost.record(&ConsistencyReport::compare(JsonU64(7), (1..).zip(millis).map(member).collect()), bytes);
        cost
    }

    #[test]
    fn size_decides_until_a_hash_was_measured() {
        assert_eq!(HashCost::default().stall_millis(0), 0);
        assert_eq!(HashCost::default().stall_millis(8 * GIB), 16_000);
        assert_eq!(measured([300, 700, 400], 2 * GIB).stall_millis(2 * GIB), 700);
    }

    #[test]
    fn prediction_follows_the_size() {
        assert_eq!(measured([80, 80, 80], 4096).stall_millis(4096 + GIB / 4), 580);
        assert_eq!(measured([10, 3000, 10], GIB).stall_millis(GIB / 4), 750);
    }

    #[test]
    fn incomplete_comparison_only_raises_the_prediction() {
        assert_eq!(measured([300, 300, 0], GIB).stall_millis(GIB), 2000);
        assert_eq!(measured([300, 5000, 0], GIB).stall_millis(GIB), 5000);
    }
}
