//! Harm that a plan prevents unless the user accepts it by name. The review page offers each acceptance that applies.
//! The table of checks declares them.

use super::OperationKind as Kind;
use super::check_kind::ACCEPTANCES;
pub use super::check_kind::acceptances::*;
use super::plan::{Check, CheckKind, Verdict};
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
    pub check: CheckKind,
    /// The verdict of the check while the harm is not accepted.
    verdict: Verdict,
    /// [`ACCEPT`], or a Boolean parameter that the planner reads.
    pub parameter: &'static str,
    /// The label of the button.
    pub label: &'static str,
}

impl Acceptance {
    /// An acceptance in the list [`ACCEPT`]. The planner only adds [`Self::failure`].
    pub(super) const fn listed(check: CheckKind, kinds: &'static [Kind], label: &'static str) -> Self {
        Self::by_parameter(check, kinds, ACCEPT, label)
    }

    pub(super) const fn by_parameter(
        check: CheckKind,
        kinds: &'static [Kind],
        parameter: &'static str,
        label: &'static str,
    ) -> Self {
        Self { kinds, check, verdict: Verdict::Fail, parameter, label }
    }

    /// For a plan that avoids the harm unless it is accepted.
    pub(super) const fn for_warning(
        check: CheckKind,
        kinds: &'static [Kind],
        parameter: &'static str,
        label: &'static str,
    ) -> Self {
        Self { verdict: Verdict::Warn, ..Self::by_parameter(check, kinds, parameter, label) }
    }

    /// One parameter overrides all checks of clients.
    pub(super) const fn client_check(check: CheckKind) -> Self {
        let kinds = &[Kind::SetAuthentication, Kind::UpgradeCluster, Kind::DowngradeCluster];
        Self::by_parameter(check, kinds, "ignore_client_checks", "Override failed client checks")
    }

    /// For an uninstall that leaves the cluster running.
    pub fn of_loss(loss: CredentialLoss) -> Self {
        match loss {
            CredentialLoss::CaKey => LOST_CA_KEY,
            CredentialLoss::RootLogin => LOST_ROOT_LOGIN,
        }
    }

    /// The acceptances that would change a plan of `kind` with these checks.
    pub fn offered(kind: Kind, checks: &[Check]) -> Vec<Self> {
        let applies =
            |acceptance: &Self| acceptance.applies_to(kind) && checks.iter().any(|check| acceptance.covers(check));
        let mut offered: Vec<Self> = ACCEPTANCES.iter().copied().filter(applies).collect();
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
        let known =
            ACCEPTANCES.iter().filter(|acceptance| acceptance.parameter == ACCEPT && acceptance.applies_to(kind));
        if names.iter().any(|name| known.clone().all(|acceptance| name != acceptance.check.name())) {
            return Err(match Vec::from_iter(known.map(|acceptance| acceptance.check.name())).join(", ") {
                checks if checks.is_empty() => {
                    format!("No check of {} can be accepted with this parameter", kind.name())
                }
                checks => format!("Use one of: {checks}"),
            });
        }
        Ok(known.filter(|acceptance| names.iter().any(|name| name == acceptance.check.name())).copied().collect())
    }

    /// Adds this acceptance to the parameters of a plan.
    pub fn add_to(self, params: &mut Value) {
        match &mut params[self.parameter] {
            Value::Array(names) if names.iter().any(|name| name == self.check.name()) => {}
            Value::Array(names) => names.push(self.check.name().into()),
            value if self.parameter == ACCEPT => *value = Value::Array(vec![self.check.name().into()]),
            value => *value = true.into(),
        }
    }

    pub fn applies_to(self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    fn covers(self, check: &Check) -> bool {
        check.is(self.check) && check.verdict == self.verdict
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
                let name = if self.parameter == ACCEPT {
                    format!("{ACCEPT}={}", self.check.name())
                } else {
                    self.parameter.into()
                };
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
        let check = |is_accepted| {
            LOW_QUOTA.apply(Check::new(CheckKind::Quota, "", Verdict::Fail, "low", "Raise it"), is_accepted)
        };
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
