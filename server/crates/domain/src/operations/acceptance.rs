//! Harm that a plan prevents unless the user accepts it by name. The review page offers each acceptance that applies.

use super::OperationKind as Kind;
use super::plan::{Check, Verdict};

/// A Boolean parameter that accepts the harm which a check predicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acceptance {
    kinds: &'static [Kind],
    pub check: &'static str,
    /// The verdict of the check while the harm is not accepted.
    verdict: Verdict,
    pub parameter: &'static str,
    /// The label of the button.
    pub label: &'static str,
}

pub const BROKEN_CLIENTS: Acceptance = Acceptance {
    kinds: &[Kind::SetAuthentication, Kind::UpgradeCluster],
    check: "patroni_version",
    verdict: Verdict::Fail,
    parameter: "ignore_client_checks",
    label: "Override failed client checks",
};

pub const LOW_QUOTA: Acceptance = Acceptance {
    kinds: &[Kind::EditSettings],
    check: "quota",
    verdict: Verdict::Fail,
    parameter: "accept_low_quota",
    label: "Accept that etcd will reject writes",
};

pub const OPEN_ACCESS: Acceptance = Acceptance {
    kinds: &[Kind::ReturnFromRestore],
    check: "disable_authentication",
    verdict: Verdict::Fail,
    parameter: "disable_authentication",
    label: "Accept that authentication will be off",
};

pub const MISSING_DISK: Acceptance = Acceptance {
    kinds: &[Kind::AddMember, Kind::ReplaceMember, Kind::MoveMembers],
    check: "data_disk",
    verdict: Verdict::Fail,
    parameter: "accept_missing_disk",
    label: "Accept a member without the data disk",
};

pub const UNSAFE_DISK: Acceptance = Acceptance {
    kinds: &[Kind::MoveData],
    check: "file_system",
    verdict: Verdict::Fail,
    parameter: "accept_unsafe_disk",
    label: "Accept that the member can lose data",
};

/// Without it, the keys are skipped, so the check is only a warning.
pub const PERMANENT_KEYS: Acceptance = Acceptance {
    kinds: &[Kind::ImportKeys, Kind::CopyKeys],
    check: "leases",
    verdict: Verdict::Warn,
    parameter: "allow_permanent",
    label: "Create these keys without a lease",
};

pub const V2_KEYS: Acceptance = Acceptance {
    kinds: &[Kind::RestoreInPlace, Kind::RescueCluster, Kind::RestoreNew],
    check: "v2_data",
    verdict: Verdict::Fail,
    parameter: "discard_v2_keys",
    label: "Continue without the v2 keys",
};

impl Acceptance {
    /// The acceptances that would change a plan of `kind` with these checks.
    pub fn offered(kind: Kind, checks: &[Check]) -> Vec<Self> {
        let applies = |acceptance: &Self| {
            acceptance.kinds.contains(&kind)
                && checks.iter().any(|check| check.name == acceptance.check && check.verdict == acceptance.verdict)
        };
        [BROKEN_CLIENTS, LOW_QUOTA, OPEN_ACCESS, PERMANENT_KEYS, MISSING_DISK, UNSAFE_DISK, V2_KEYS]
            .into_iter()
            .filter(applies)
            .collect()
    }

    /// An accepted failure remains in the plan as a warning. Any other failure names the parameter.
    pub fn apply(self, check: Check, is_accepted: bool) -> Check {
        match (check.verdict, is_accepted) {
            (Verdict::Fail, true) => {
                Check { verdict: Verdict::Warn, message: format!("overridden: {}", check.message), ..check }
            }
            (Verdict::Fail, false) => {
                let advice = format!("{}. To proceed anyway, override this check ({})", check.advice, self.parameter);
                Check { advice, ..check }
            }
            _ => check,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acceptance_is_offered_until_it_is_given() {
        let check =
            |is_accepted| LOW_QUOTA.apply(Check::new("quota", "", Verdict::Fail, "low", "Raise it"), is_accepted);
        assert!(check(false).verdict == Verdict::Fail && check(false).advice.ends_with("(accept_low_quota)"));
        assert_eq!(Acceptance::offered(Kind::EditSettings, &[check(false)]), [LOW_QUOTA]);

        assert_eq!(check(true).verdict, Verdict::Warn);
        assert_eq!(Acceptance::offered(Kind::EditSettings, &[check(true)]), []);
        assert_eq!(Acceptance::offered(Kind::RestoreNew, &[check(false)]), [], "this kind lacks the parameter");
    }
}
