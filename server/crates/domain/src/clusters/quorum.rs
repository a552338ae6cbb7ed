//! Quorum arithmetic. This is the only code that counts votes, and the caller supplies the observed health. `change`
//! has the rules for membership changes.

mod change;
mod shutdown;

pub use change::{MemberState, MembershipChange, QuorumVerdict, Roster};
pub use shutdown::Shutdown;

use serde::{Deserialize, Serialize};

/// Returns the quorum size: more than half of `voters`. The result for 0 voters is 1.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// The observed voter counts and quorum size of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Tolerance {
    /// Number of configured voters.
    pub voters: usize,
    /// Number of voters that respond and are not isolated.
    pub healthy: usize,
    /// Number of votes needed for quorum.
    pub quorum: usize,
}

impl Tolerance {
    pub fn new(voters: usize, healthy: usize) -> Self {
        Self { voters, healthy: healthy.min(voters), quorum: quorum(voters) }
    }

    /// Whether writes are possible.
    pub fn has_quorum(self) -> bool {
        self.voters > 0 && self.healthy >= self.quorum
    }

    /// How many more voters can be lost before writes stop; 0 also when they have stopped.
    pub fn tolerated_failures(self) -> usize {
        self.healthy.saturating_sub(self.quorum)
    }

    /// Returns advice for a cluster size that is even, below three or above seven.
    pub fn size_advice(voters: usize) -> Option<String> {
        match voters {
            0 => Some("A cluster needs at least one member".into()),
            1 => Some(
                "A single member tolerates no failures: every restart stops the cluster. Use three members.".into(),
            ),
            2 => Some(
                "Two members are less reliable than one: a failure of either stops writes. Use three members.".into(),
            ),
            n if n % 2 == 0 => {
                Some(format!("{n} members tolerate no more failures than {}. Use an odd number.", n - 1))
            }
            n if n > 7 => Some(format!("{n} voters slow down every write; etcd recommends at most seven.")),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn fault_tolerance_depends_on_the_number_of_healthy_voters() {
        assert_eq!(Tolerance::new(3, 3).tolerated_failures(), 1);
        assert_eq!((Tolerance::new(3, 2).tolerated_failures(), Tolerance::new(3, 2).has_quorum()), (0, true));
        assert!(!Tolerance::new(3, 1).has_quorum());
        assert!(!Tolerance::new(0, 0).has_quorum());
    }

    #[test]
    fn size_advice_is_given_if_the_voter_count_is_even_below_three_or_above_seven() {
        let advised: Vec<usize> = (0..10).filter(|&n| Tolerance::size_advice(n).is_some()).collect();
        assert_eq!(advised, [0, 1, 2, 4, 6, 8, 9]);
        let even = "6 members tolerate no more failures than 5. Use an odd number.";
        assert_eq!(Tolerance::size_advice(6).as_deref(), Some(even));
    }

    proptest! {
        #[test]
        fn two_quorums_always_share_a_voter(voters in 1usize..100) {
            prop_assert!(2 * quorum(voters) > voters);
            prop_assert!(quorum(voters) <= voters);
        }

        #[test]
        fn quorum_survives_exactly_the_tolerated_number_of_failures(voters in 1usize..20, healthy in 0usize..20) {
            let tolerance = Tolerance::new(voters, healthy);
            prop_assume!(tolerance.has_quorum());
            prop_assert!(Tolerance::new(voters, tolerance.healthy - tolerance.tolerated_failures()).has_quorum());
            prop_assert!(!Tolerance::new(voters, tolerance.healthy - tolerance.tolerated_failures() - 1).has_quorum());
        }
    }
}
