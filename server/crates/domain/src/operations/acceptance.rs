//! Harm that a plan prevents unless the user accepts it by name. The review page offers each acceptance that applies.

use super::OperationKind as Kind;
use super::plan::{Check, Verdict};
use crate::clusters::removal::CredentialLoss;
use serde_json::Value;

/// The parameter that lists accepted checks by name. It is part of no kind's type, except for the kinds that take hosts
/// down, whose planners read it.
pub const ACCEPT: &str = "accept";

/// Precedes the accepting parameter in a check's advice. Pages omit that parameter.
pub const OVERRIDE_ADVICE: &str = "To proceed anyway, override this check";

/// Accepts the harm which a check predicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acceptance {
    kinds: &'static [Kind],
    pub check: &'static str,
    /// The verdict of the check while the harm is not accepted.
    verdict: Verdict,
    /// [`ACCEPT`], or a Boolean parameter that the planner reads.
    pub parameter: &'static str,
    /// The label of the button.
    pub label: &'static str,
}

pub const BROKEN_CLIENTS: Acceptance = Acceptance {
    kinds: &[Kind::SetAuthentication, Kind::UpgradeCluster, Kind::DowngradeCluster],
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

pub const OLDER_DATA: Acceptance = Acceptance {
    kinds: &[Kind::RestoreInPlace, Kind::RescueCluster, Kind::RestoreNew],
    check: "newest_data",
    verdict: Verdict::Fail,
    parameter: "accept_older_data",
    label: "Continue with the older data",
};

pub const NEW_CA: Acceptance = Acceptance {
    kinds: &[Kind::RestoreNew],
    check: "new_ca",
    verdict: Verdict::Fail,
    parameter: "new_ca",
    label: "Accept that clients need new certificates",
};

/// The wait prevents the harm, so the check is only a warning.
pub const PATRONI_WAIT: Acceptance = Acceptance {
    kinds: &[Kind::RemoveMember, Kind::ShrinkCluster, Kind::MoveMembers],
    check: "patroni_wait",
    verdict: Verdict::Warn,
    parameter: "skip_patroni_wait",
    label: "Plan without the wait for Patroni",
};

pub const PATRONI_OUTAGE: Acceptance = Acceptance::listed(
    &[Kind::RestoreInPlace, Kind::ReturnFromRestore, Kind::UninstallCluster],
    "patroni_outage",
    "Accept the outage of Patroni",
);

pub const NO_GATEWAY: Acceptance =
    Acceptance::listed(&[Kind::EditSettings], "grpc_gateway", "Accept that Patroni loses access");

pub const NO_BUMP: Acceptance = Acceptance::listed(
    &[Kind::RestoreInPlace, Kind::RescueCluster, Kind::ReturnFromRestore],
    "bump",
    "Accept that Kubernetes serves stale data",
);

pub const EARLIER_USERS: Acceptance =
    Acceptance::listed(&[Kind::ReturnFromRestore], "earlier_users", "Accept the earlier etcd users");

pub const STRANDED_CLIENTS: Acceptance = Acceptance::listed(
    &[Kind::RemoveMember, Kind::ShrinkCluster, Kind::UpdateMemberUrls],
    "stranded_clients",
    "Accept that these clients lose their endpoint",
);

pub const KUBERNETES_STATE: Acceptance =
    Acceptance::listed(&[Kind::DeleteKeys], "kubernetes_state", "Accept that Kubernetes loses all objects");

pub const AUTH_BYPASS: Acceptance = Acceptance::listed(
    &[Kind::UpgradeCluster, Kind::DowngradeCluster],
    "auth_bypass",
    "Accept the authentication bypass",
);

pub const NO_BOOT_MOUNT: Acceptance =
    Acceptance::listed(&[Kind::MoveData], "mount", "Accept a disk without a mount entry");

pub const CA_WITHOUT_OVERLAP: Acceptance =
    Acceptance::listed(&[Kind::RotateCa], "console_certificate", "Accept that all clients lose access");

pub const ABANDONED_WRITES: Acceptance =
    Acceptance::listed(&[Kind::RevertChange], "abandoned_writes", "Accept that these writes are no longer served");

pub const REPEATED_REVERT: Acceptance = Acceptance::listed(&[Kind::RevertChange], "repeated_revert", "Revert again");

pub const WIDER_ACCESS: Acceptance =
    Acceptance::listed(&[Kind::RevertChange], "wider_access", "Accept the wider access");

pub const EARLIER_BACKUP: Acceptance =
    Acceptance::listed(&[Kind::UndoChanges], "earlier_backup", "Use this earlier backup");

/// It is given with the confirmation, so no plan offers it.
pub const PLAIN_HTTP_CLIENTS: Acceptance =
    Acceptance::listed(&[Kind::EnableTls], "plain_http_clients", "Accept that these clients lose access");

const ALL: &[Acceptance] = &[
    BROKEN_CLIENTS,
    Acceptance { check: "patroni_login", ..BROKEN_CLIENTS },
    Acceptance { check: "client_login", ..BROKEN_CLIENTS },
    Acceptance { check: "kubernetes", ..BROKEN_CLIENTS },
    Acceptance { check: "v2_data", ..BROKEN_CLIENTS },
    LOW_QUOTA,
    OPEN_ACCESS,
    PERMANENT_KEYS,
    MISSING_DISK,
    UNSAFE_DISK,
    V2_KEYS,
    OLDER_DATA,
    NEW_CA,
    PATRONI_WAIT,
    PATRONI_OUTAGE,
    NO_GATEWAY,
    NO_BUMP,
    EARLIER_USERS,
    STRANDED_CLIENTS,
    KUBERNETES_STATE,
    AUTH_BYPASS,
    NO_BOOT_MOUNT,
    CA_WITHOUT_OVERLAP,
    ABANDONED_WRITES,
    REPEATED_REVERT,
    WIDER_ACCESS,
    EARLIER_BACKUP,
    Acceptance::of_loss(CredentialLoss::CaKey),
    Acceptance::of_loss(CredentialLoss::RootLogin),
];

impl Acceptance {
    /// An acceptance in the list [`ACCEPT`]. The planner only adds [`Self::failure`].
    const fn listed(kinds: &'static [Kind], check: &'static str, label: &'static str) -> Self {
        Self { kinds, check, verdict: Verdict::Fail, parameter: ACCEPT, label }
    }

    /// For an uninstall that leaves the cluster running.
    pub const fn of_loss(loss: CredentialLoss) -> Self {
        Self::listed(&[Kind::UninstallCluster], loss.name(), loss.label())
    }

    /// The acceptances that would change a plan of `kind` with these checks.
    pub fn offered(kind: Kind, checks: &[Check]) -> Vec<Self> {
        let applies =
            |acceptance: &Self| acceptance.applies_to(kind) && checks.iter().any(|check| acceptance.covers(check));
        let mut offered: Vec<Self> = ALL.iter().copied().filter(applies).collect();
        offered.dedup_by_key(|acceptance| acceptance.label);
        offered
    }

    /// Reads the parameter [`ACCEPT`], which is a list of names or one name.
    pub fn requested(kind: Kind, params: &Value) -> Result<Vec<Self>, String> {
        let names = match &params[ACCEPT] {
            _ if kind.takes_hosts_down() => &[][..],
            Value::Null => &[][..],
            Value::Array(names) => names.as_slice(),
            name => std::slice::from_ref(name),
        };
        let known = ALL.iter().filter(|acceptance| acceptance.parameter == ACCEPT && acceptance.applies_to(kind));
        if names.iter().any(|name| known.clone().all(|acceptance| name != acceptance.check)) {
            return Err(match Vec::from_iter(known.map(|acceptance| acceptance.check)).join(", ") {
                checks if checks.is_empty() => {
                    format!("No check of {} can be accepted with this parameter", kind.name())
                }
                checks => format!("Use one of: {checks}"),
            });
        }
        Ok(known.filter(|acceptance| names.iter().any(|name| name == acceptance.check)).copied().collect())
    }

    /// Adds this acceptance to the parameters of a plan.
    pub fn add_to(self, params: &mut Value) {
        match &mut params[self.parameter] {
            Value::Array(names) if names.iter().any(|name| name == self.check) => {}
            Value::Array(names) => names.push(self.check.into()),
            value if self.parameter == ACCEPT => *value = Value::Array(vec![self.check.into()]),
            value => *value = true.into(),
        }
    }

    pub fn applies_to(self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    fn covers(self, check: &Check) -> bool {
        check.name == self.check && check.verdict == self.verdict
    }

    /// The failed check, with advice that names its acceptance.
    pub fn failure(self, subject: impl Into<String>, message: impl Into<String>, advice: &str) -> Check {
        self.apply(Check::new(self.check, subject, Verdict::Fail, message, advice), false)
    }

    /// Turns the failures that this acceptance covers into warnings.
    pub fn accept(self, checks: &mut [Check]) {
        for check in checks.iter_mut().filter(|check| self.covers(check)) {
            (check.verdict, check.advice) = (Verdict::Warn, "You accepted this".into());
        }
    }

    /// An accepted failure remains in the plan as a warning. Any other failure names the parameter.
    pub fn apply(self, check: Check, is_accepted: bool) -> Check {
        match (check.verdict, is_accepted) {
            (Verdict::Fail, true) => {
                Check { verdict: Verdict::Warn, message: format!("overridden: {}", check.message), ..check }
            }
            (Verdict::Fail, false) => {
                let name =
                    if self.parameter == ACCEPT { format!("{ACCEPT}={}", self.check) } else { self.parameter.into() };
                let advice = format!("{}. {OVERRIDE_ADVICE} ({name})", check.advice);
                Check { advice, ..check }
            }
            _ => check,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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

    #[test]
    fn listed_acceptance_covers_only_its_own_check() {
        let kind = Kind::ReturnFromRestore;
        let mut checks = [NO_BUMP, EARLIER_USERS].map(|acceptance| acceptance.failure("", "harm", "Avoid it"));
        assert!(checks[0].advice.ends_with("(accept=bump)"));
        assert_eq!(Acceptance::offered(kind, &checks), [NO_BUMP, EARLIER_USERS]);

        let mut params = json!({});
        NO_BUMP.add_to(&mut params);
        Acceptance::requested(kind, &params).unwrap().into_iter().for_each(|acceptance| acceptance.accept(&mut checks));
        assert_eq!(Acceptance::offered(kind, &checks), [EARLIER_USERS]);

        [EARLIER_USERS, NO_BUMP, OPEN_ACCESS].into_iter().for_each(|acceptance| acceptance.add_to(&mut params));
        assert_eq!(params, json!({"accept": ["bump", "earlier_users"], "disable_authentication": true}));
    }

    #[test]
    fn only_the_listed_checks_of_a_kind_can_be_accepted() {
        let requested = |kind, names: Value| Acceptance::requested(kind, &json!({"accept": names}));
        assert_eq!(requested(Kind::MoveData, json!("mount")), Ok(vec![NO_BOOT_MOUNT]));
        for names in [json!(["mount", "quorum"]), json!("file_system"), json!("bump"), json!(true)] {
            assert_eq!(requested(Kind::MoveData, names), Err("Use one of: mount".into()));
        }
        assert!(requested(Kind::Compact, json!("mount")).is_err());
        assert_eq!(requested(Kind::RebootHosts, json!(["outage"])), Ok(Vec::new()), "its planner reads the list");
    }
}
