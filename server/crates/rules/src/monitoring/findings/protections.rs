//! Authentication and TLS that a cluster has had, and the findings when they are off again.
//!
//! The record follows hardening and the console's own operations by itself. It follows any other change only when a
//! person accepts that.

use super::{Finding, FindingCode as Code, Severity, fixes};
use crate::clusters::expected::OwnOperation;
use crate::monitoring::diagnosis::Diagnosis;
use quorate_domain::ClusterId;
use quorate_domain::clusters::{ClusterView, MemberView};
use quorate_domain::etcd::restored_auth::AuthState;
use quorate_domain::etcd::settings::Settings;
use quorate_domain::names::{is_loopback, split_url};
use quorate_domain::operations::{OperationKind as Kind, OperationState, Replaces};
use quorate_domain::plural::join_with_and;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protection {
    Authentication,
    /// The advertised URLs use TLS. Unlike the listeners, they are known without a registered host.
    ClientUrls,
    PeerUrls,
    ClientListeners,
    PeerListeners,
    /// TLS connections need a certificate.
    ClientCertificates,
    PeerCertificates,
}

/// For each protection whose state is known, the members that lack it.
pub type ProtectionStates = BTreeMap<Protection, Vec<String>>;

/// Plain HTTP on loopback is allowed beside TLS. `None` without a URL.
fn uses_tls<'a>(urls: impl Iterator<Item = &'a str>) -> Option<bool> {
    let urls: Vec<&str> = urls.map(|url| url.trim().trim_end_matches('/')).filter(|url| !url.is_empty()).collect();
    let is_exposed = |url: &&str| url.starts_with("http:") && !split_url(url).is_ok_and(|(host, _)| is_loopback(&host));
    (!urls.is_empty()).then(|| urls.iter().any(|url| url.starts_with("https:")) && !urls.iter().any(is_exposed))
}

impl Protection {
    /// Whether a process with these settings has each protection that they determine.
    pub fn of_settings(settings: &Settings) -> BTreeMap<Self, bool> {
        let value = |name: &str| settings.get(name).map_or("", String::as_str);
        let mut states = BTreeMap::new();
        for (listeners, certificates, prefix, urls) in [
            (
                Self::ClientListeners,
                Self::ClientCertificates,
                "",
                [value("listen-client-urls"), value("listen-client-http-urls")].join(","),
            ),
            (Self::PeerListeners, Self::PeerCertificates, "peer-", value("listen-peer-urls").to_owned()),
        ] {
            states.insert(listeners, uses_tls(urls.split(',')).unwrap_or(false));
            if urls.contains("https:") {
                // With a trusted CA, etcd requires a certificate whatever `client-cert-auth` says.
                states.insert(certificates, !value(&format!("{prefix}trusted-ca-file")).is_empty());
            }
        }
        states
    }

    /// A protection is off if one member lacks it, and on only if all members are known to have it.
    pub fn observe(
        view: &ClusterView,
        diagnosis: Option<&Diagnosis>,
        has_authentication: Option<bool>,
    ) -> ProtectionStates {
        let state = |protection, member: &MemberView| match protection {
            Self::Authentication => has_authentication,
            Self::ClientUrls => uses_tls(member.client_urls.iter().map(String::as_str)),
            Self::PeerUrls => uses_tls(member.peer_urls.iter().map(String::as_str)),
            _ => diagnosis?.member(&member.name)?.protections.get(&protection).copied(),
        };
        let observe = |protection| {
            let lacking = view.members.iter().filter(|member| state(protection, member) == Some(false));
            let lacking: Vec<String> = lacking.map(super::rules::member_name).collect();
            let is_known = !lacking.is_empty() || view.members.iter().all(|member| state(protection, member).is_some());
            is_known.then_some((protection, lacking))
        };
        [
            Self::Authentication,
            Self::ClientUrls,
            Self::PeerUrls,
            Self::ClientListeners,
            Self::PeerListeners,
            Self::ClientCertificates,
            Self::PeerCertificates,
        ]
        .into_iter()
        .filter_map(observe)
        .collect()
    }

    fn code(self) -> Code {
        if self == Self::Authentication { Code::AuthenticationLost } else { Code::TlsLost }
    }

    fn describe_loss(self, members: &[String]) -> String {
        let change = match self {
            Self::Authentication => return "Authentication was enabled, and is now disabled.".into(),
            Self::ClientUrls => "Plain HTTP is now advertised to clients",
            Self::PeerUrls => "Plain HTTP is now advertised to peers",
            Self::ClientListeners => "Clients can now connect without TLS",
            Self::PeerListeners => "Peers can now connect without TLS",
            Self::ClientCertificates => "Clients no longer need a certificate from a trusted CA",
            Self::PeerCertificates => "Peers no longer need a certificate from a trusted CA",
        };
        format!("{change} on {}.", join_with_and(members))
    }

    /// Whether somebody asked the console for the change. A revert that widens access needs an accepted check.
    fn is_changed_on_request(self, operations: &[OwnOperation], auth_state: Option<AuthState>) -> bool {
        match self {
            // Only the last step of that operation records the state.
            Self::Authentication => {
                auth_state == Some(AuthState::Disabled)
                    || operations
                        .iter()
                        .any(|own| own.kind == Kind::SetAuthentication && own.state != OperationState::Done)
            }
            _ => operations.iter().any(|own| own.kind == Kind::RevertChange && own.state != OperationState::RolledBack),
        }
    }
}

/// The stored record of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Protections {
    /// The protections that were on when they were last observed.
    pub enabled: BTreeSet<Protection>,
    /// The protections that were on and are off, and that nobody has accepted.
    pub lost: ProtectionStates,
    /// The record reflects the operations up to this sequence number.
    pub operations_seen: i64,
}

impl Protections {
    /// Returns the next record. `operations` are those after [`Self::operations_seen`], oldest first.
    #[must_use]
    pub fn follow(
        &self,
        observed: &ProtectionStates,
        operations: &[OwnOperation],
        auth_state: Option<AuthState>,
    ) -> Self {
        let mut unfinished = operations.iter().filter(|own| own.state.is_unfinished() && own.kind.changes_members());
        // A rollback can still undo a hardening.
        let is_final = unfinished.clone().next().is_none();
        let mut next = self.clone();
        if unfinished.any(|own| own.state.is_active() || own.kind.replaces() == Replaces::Data) {
            return next;
        }

        for (&protection, lacking) in observed {
            let is_lost = next.lost.contains_key(&protection);
            let is_requested = protection.is_changed_on_request(operations, auth_state);
            if lacking.is_empty() {
                if is_final || (is_lost && !is_requested) {
                    next.lost.remove(&protection);
                    next.enabled.insert(protection);
                }
            } else if is_lost || (next.enabled.remove(&protection) && !is_requested) {
                next.lost.insert(protection, lacking.clone());
            }
        }

        // An operation explains a change until the next observation.
        if next.enabled.iter().all(|protection| observed.contains_key(protection)) {
            let ended = operations.iter().take_while(|own| !own.state.is_unfinished());
            next.operations_seen = ended.last().map_or(self.operations_seen, |own| own.seq);
        }
        next
    }

    pub fn tracks(&self, protection: Protection) -> bool {
        self.enabled.contains(&protection) || self.lost.contains_key(&protection)
    }

    /// Ends the findings with these codes. A protection that is enabled and lost again is reported again.
    pub fn accept(&mut self, codes: &[Code]) {
        self.lost.retain(|protection, _| !codes.contains(&protection.code()));
    }

    pub fn findings(&self, cluster: &ClusterId) -> Vec<Finding> {
        let finding = |code| {
            let lost = self.lost.iter().filter(|(protection, _)| protection.code() == code);
            let mut sentences = lost.map(|(protection, members)| protection.describe_loss(members));
            let mut finding = Finding::new(code, Severity::Warning, sentences.next()?);
            sentences.for_each(|sentence| finding.add_sentence(&sentence));
            Some(finding)
        };
        let authentication = finding(Code::AuthenticationLost).map(|finding| {
            finding
                .with_impact("Every client that can connect can read and change all keys.")
                .with_advice("Check the users on the Security tab and enable authentication, or dismiss this finding.")
                .with_fix(fixes::enable_authentication(cluster))
        });
        let tls = finding(Code::TlsLost).map(|finding| {
            finding.with_advice("Restore the TLS settings. If the change was deliberate, dismiss this finding.")
        });
        authentication.into_iter().chain(tls).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Protection::{Authentication, ClientCertificates, ClientListeners, PeerListeners, PeerUrls};
    use super::*;
    use crate::monitoring::diagnosis::MemberDiagnosis;
    use quorate_domain::fixtures;
    use quorate_domain::operations::OperationState::{Done, RolledBack, Running, Stuck, Waiting};

    fn seen(protection: Protection, is_on: bool) -> ProtectionStates {
        [(protection, if is_on { Vec::new() } else { vec!["m2".to_owned()] })].into()
    }

    fn own(kind: Kind, state: OperationState) -> [OwnOperation; 1] {
        [OwnOperation { seq: 1, kind, state, restores: None, deletes: None }]
    }

    fn with(protection: Protection) -> Protections {
        Protections::default().follow(&seen(protection, true), &[], None)
    }

    #[test]
    fn protection_is_lost_only_if_it_was_on_and_until_it_is_back_or_accepted() {
        let (on, off) = (seen(ClientListeners, true), seen(ClientListeners, false));
        assert_eq!(Protections::default().follow(&off, &[], None), Protections::default());

        let lost = with(ClientListeners).follow(&off, &[], None);
        let findings = lost.findings(&fixtures::cluster_view().id);
        assert_eq!(findings[0].problem, "Clients can now connect without TLS on m2.");
        assert_eq!((findings.len(), findings[0].code), (1, Code::TlsLost));
        assert_eq!(lost.follow(&off, &[], None).follow(&ProtectionStates::new(), &[], None), lost);
        assert_eq!(lost.follow(&on, &[], None), with(ClientListeners));

        let mut accepted = lost.clone();
        accepted.accept(&[Code::AuthenticationLost]);
        assert_eq!(accepted, lost);
        accepted.accept(&[Code::TlsLost]);
        assert!(accepted.follow(&off, &[], None).lost.is_empty());
        assert_eq!(accepted.follow(&on, &[], None).follow(&off, &[], None), lost);
    }

    #[test]
    fn only_an_operation_that_was_asked_for_the_change_explains_it() {
        for (protection, kind, state, auth_state, is_lost) in [
            (Authentication, Kind::SetAuthentication, Done, AuthState::Disabled, false),
            (Authentication, Kind::SetAuthentication, Stuck, AuthState::Enabled, false),
            (Authentication, Kind::SetAuthentication, Done, AuthState::Enabled, true),
            (Authentication, Kind::RestoreInPlace, Waiting, AuthState::Enabled, false),
            (Authentication, Kind::RestoreInPlace, Done, AuthState::Lost, true),
            (Authentication, Kind::ImportKeys, Running, AuthState::Enabled, true),
            (Authentication, Kind::RotateCa, Waiting, AuthState::Enabled, true),
            (ClientCertificates, Kind::RevertChange, Done, AuthState::Enabled, false),
            (ClientCertificates, Kind::RevertChange, RolledBack, AuthState::Enabled, true),
            (ClientCertificates, Kind::RepairDrift, Done, AuthState::Disabled, true),
        ] {
            let next = with(protection).follow(&seen(protection, false), &own(kind, state), Some(auth_state));
            assert_eq!(next.lost.contains_key(&protection), is_lost, "{protection:?} {kind:?} {state:?}");
        }
    }

    #[test]
    fn revert_explains_a_change_until_the_members_have_been_inspected() {
        let revert = own(Kind::RevertChange, Done);
        let operations_seen = |observed| with(PeerListeners).follow(&observed, &revert, None).operations_seen;
        assert_eq!([seen(PeerUrls, true), seen(PeerListeners, true)].map(operations_seen), [0, 1]);
    }

    #[test]
    fn hardening_counts_only_after_its_operation_has_ended() {
        let is_enabled = |state| {
            Protections::default().follow(&seen(PeerUrls, true), &own(Kind::EnableTls, state), None).tracks(PeerUrls)
        };
        assert_eq!([Running, Waiting, Stuck, Done].map(is_enabled), [false, false, false, true]);
    }

    #[test]
    fn listeners_and_certificates_follow_from_the_settings() {
        for (urls, ca, expected) in [
            ("https://0.0.0.0:2379", "/ca.crt", [Some(true), Some(true)]),
            ("https://10.0.0.1:2379, http://127.0.0.1:2379/", "", [Some(true), Some(false)]),
            ("https://10.0.0.1:2379,http://0.0.0.0:2379", "/ca.crt", [Some(false), Some(true)]),
            ("http://localhost:2379", "/ca.crt", [Some(false), None]),
        ] {
            let settings = [("listen-client-urls", urls), ("trusted-ca-file", ca)];
            let states = Protection::of_settings(&settings.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
            assert_eq!([ClientListeners, ClientCertificates].map(|it| states.get(&it).copied()), expected, "{urls}");
        }
    }

    #[test]
    fn uninspected_member_leaves_a_protection_unknown_unless_another_lacks_it() {
        let observe = |states: &[bool]| {
            let member = |(is_on, n): (&bool, u8)| MemberDiagnosis {
                member: format!("m{n}"),
                protections: [(PeerListeners, *is_on)].into(),
                ..MemberDiagnosis::default()
            };
            let diagnosis = Diagnosis { members: states.iter().zip(1..).map(member).collect(), ..Diagnosis::default() };
            Protection::observe(&fixtures::cluster_with_voters(3, 3), Some(&diagnosis), None)
        };
        assert_eq!(observe(&[true, true]), ProtectionStates::new());
        assert_eq!(observe(&[true, false]), seen(PeerListeners, false));
        assert_eq!(observe(&[true, true, true]), seen(PeerListeners, true));
    }
}
