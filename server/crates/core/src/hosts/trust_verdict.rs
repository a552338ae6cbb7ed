//! Pure rules that derive a host's trust from the keys and certificate that it presents. They grant no access by
//! themselves: ssh verifies a certificate on every connection. A key that matches no pinned key, pasted line or CA must
//! be trusted by a user.

use quorate_domain::HostCaId;
use quorate_domain::hosts::{HostKey, Trust};
use quorate_store::PastedHostKeys;

/// The keys and certificate that a host presents.
pub(super) struct PresentedKeys {
    pub keys: Vec<HostKey>,
    pub certificate: CertificateStatus,
}

/// The result of verifying a host's certificate.
pub(super) enum CertificateStatus {
    /// The host has no certificate from a CA that is trusted for its address.
    Missing,
    /// Signed by the CA with this ID and name.
    Valid(HostCaId, String),
    /// Rejected for this reason.
    Invalid(String),
    /// The certificate could not be fetched.
    Unknown,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct TrustVerdict {
    pub trust: Trust,
    /// The source of trust, if the host has just become trusted.
    pub new_source: Option<TrustSource>,
    /// Explains why a pasted line or a certificate did not match as expected.
    pub warning: Option<String>,
}

/// A source of trust other than a user's confirmation.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TrustSource {
    /// Pasted known_hosts lines.
    KnownHosts,
    /// A certificate from the CA with this name.
    Authority(String),
}

impl TrustVerdict {
    /// Returns whether the host has just become trusted, or is now trusted through a different source.
    pub fn newly_trusted(&self) -> bool {
        self.new_source.is_some()
    }
}

/// Evaluates a host's trust. Pinned keys take precedence, then certificates, then pasted lines. A host that still
/// offers a pinned key stays trusted. Keys that pasted lines revoke are never accepted.
pub(super) fn evaluate_trust(current: &Trust, pasted: &PastedHostKeys, presented: &PresentedKeys) -> TrustVerdict {
    let unrevoked = |keys: &[HostKey]| -> Vec<HostKey> {
        keys.iter().filter(|key| !pasted.revoked.contains(key)).cloned().collect()
    };
    let (offered, verdict_with_trust) =
        (unrevoked(&presented.keys), |trust| TrustVerdict { trust, new_source: None, warning: None });
    let (pinned, authority) = match current {
        Trust::Trusted { keys, ca: None } | Trust::Changed { pinned: keys, .. } => (unrevoked(keys), None),
        Trust::Trusted { ca, .. } => (Vec::new(), ca.as_ref()),
        Trust::Waiting { .. } => (Vec::new(), None),
    };
    if pinned.iter().any(|key| offered.contains(key)) {
        return verdict_with_trust(Trust::Trusted { keys: pinned, ca: None });
    }
    match &presented.certificate {
        CertificateStatus::Valid(ca, name) => {
            let new_source = (authority != Some(ca)).then(|| TrustSource::Authority(name.clone()));
            return TrustVerdict {
                trust: Trust::Trusted { keys: offered, ca: Some(ca.clone()) },
                new_source,
                warning: None,
            };
        }
        // Keep the trust: ssh verifies the certificate on each connection, so the host works again once it is renewed.
        CertificateStatus::Invalid(reason) if authority.is_some() => {
            return TrustVerdict { warning: Some(reason.clone()), ..verdict_with_trust(current.clone()) };
        }
        CertificateStatus::Unknown if authority.is_some() => return verdict_with_trust(current.clone()),
        _ => {}
    }
    let matching: Vec<HostKey> = offered.iter().filter(|key| pasted.keys.contains(key)).cloned().collect();
    if !matching.is_empty() {
        return TrustVerdict {
            new_source: Some(TrustSource::KnownHosts),
            ..verdict_with_trust(Trust::Trusted { keys: matching, ca: None })
        };
    }
    let warning = warning(pasted, presented, authority.is_some());
    // If all offered keys are revoked, show them anyway. They cannot be trusted.
    let offered = if offered.is_empty() { presented.keys.clone() } else { offered };
    let trust = if pinned.is_empty() { Trust::Waiting { offered } } else { Trust::Changed { pinned, offered } };
    TrustVerdict { warning, ..verdict_with_trust(trust) }
}

/// Returns the warning for an untrusted host, if there is one. Host lists show only its first sentence.
fn warning(pasted: &PastedHostKeys, presented: &PresentedKeys, was_certified: bool) -> Option<String> {
    if let Some(key) = presented.keys.iter().find(|key| pasted.revoked.contains(key)) {
        return Some(format!(
            "The host offers a key that the pasted known_hosts lines revoke. Connections are blocked; replace \
             the host key {}",
            key.fingerprint
        ));
    }
    if let (Some(offered), Some(first)) = (presented.keys.first(), pasted.keys.first()) {
        let expected = pasted.keys.iter().find(|key| key.algorithm == offered.algorithm).unwrap_or(first);
        return Some(format!(
            "The host key does not match the pasted known_hosts lines. Expected {}: the connection may be \
             intercepted, or the lines are outdated. Connections are blocked until you trust the key",
            expected.fingerprint
        ));
    }
    match &presented.certificate {
        CertificateStatus::Invalid(reason) => Some(reason.clone()),
        _ if was_certified => Some(
            "The host no longer presents a certificate from a trusted authority. The host was reinstalled, or \
             the connection is intercepted. Connections are blocked until you trust its key"
                .into(),
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: &str) -> HostKey {
        HostKey { algorithm: "ssh-ed25519".into(), fingerprint: format!("SHA256:{n}"), public_key: n.into() }
    }

    fn presented_keys(keys: &[&str], certificate: CertificateStatus) -> PresentedKeys {
        PresentedKeys { keys: keys.iter().map(|n| key(n)).collect(), certificate }
    }

    fn without_certificate(keys: &[&str]) -> PresentedKeys {
        presented_keys(keys, CertificateStatus::Missing)
    }

    fn pasted(keys: &[&str], revoked: &[&str]) -> PastedHostKeys {
        let to_keys = |names: &[&str]| names.iter().map(|n| key(n)).collect();
        PastedHostKeys { keys: to_keys(keys), revoked: to_keys(revoked), pasted_by: "anna".into() }
    }

    fn pinned(n: &str) -> Trust {
        Trust::Trusted { keys: vec![key(n)], ca: None }
    }

    fn pending_trust(n: &str) -> Trust {
        Trust::Waiting { offered: vec![key(n)] }
    }

    fn ca(n: u8) -> HostCaId {
        HostCaId::from_random([n; 10])
    }

    const NEW_HOST_TRUST: Trust = Trust::Waiting { offered: Vec::new() };

    #[test]
    fn changed_key_blocks_the_host_until_the_pinned_key_returns() {
        let none = PastedHostKeys::default();
        let evaluate = |current: &Trust, keys: &[&str]| evaluate_trust(current, &none, &without_certificate(keys));
        let changed = evaluate(&pinned("a"), &["b"]);
        assert_eq!(changed.trust, Trust::Changed { pinned: vec![key("a")], offered: vec![key("b")] });
        let recovered = evaluate(&changed.trust, &["a", "c"]);
        assert_eq!((&recovered.trust, recovered.newly_trusted()), (&pinned("a"), false));
        assert_eq!(evaluate(&NEW_HOST_TRUST, &["b"]).trust, pending_trust("b"));
    }

    #[test]
    fn offered_host_key_is_trusted_only_if_it_matches_a_pasted_known_hosts_line() {
        let matching = evaluate_trust(&NEW_HOST_TRUST, &pasted(&["a", "x"], &[]), &without_certificate(&["b", "a"]));
        assert_eq!((&matching.trust, &matching.new_source), (&pinned("a"), &Some(TrustSource::KnownHosts)));
        let mismatch = evaluate_trust(&NEW_HOST_TRUST, &pasted(&["a"], &[]), &without_certificate(&["b"]));
        assert_eq!((&mismatch.trust, mismatch.newly_trusted()), (&pending_trust("b"), false));
        assert!(
            mismatch.warning.is_some_and(|reason| reason.contains("does not match") && reason.contains("SHA256:a"))
        );
        let reinstalled = Trust::Changed { pinned: vec![key("a")], offered: vec![key("b")] };
        assert_eq!(evaluate_trust(&reinstalled, &pasted(&["b"], &[]), &without_certificate(&["b"])).trust, pinned("b"));
    }

    #[test]
    fn revoked_key_is_never_trusted() {
        let both = evaluate_trust(&NEW_HOST_TRUST, &pasted(&["a", "b"], &["a"]), &without_certificate(&["a", "b"]));
        assert_eq!(both.trust, pinned("b"), "the second key is not revoked");
        let only_revoked = evaluate_trust(&NEW_HOST_TRUST, &pasted(&[], &["a"]), &without_certificate(&["a"]));
        assert_eq!(only_revoked.trust, pending_trust("a"));
        assert!(only_revoked.warning.is_some_and(|reason| reason.contains("revoke")));
        assert_eq!(
            evaluate_trust(&pinned("a"), &pasted(&[], &["a"]), &without_certificate(&["a", "b"])).trust,
            pending_trust("b")
        );
    }

    #[test]
    fn host_key_with_a_valid_certificate_is_trusted_even_if_the_key_changed() {
        let (none, signed_by) = (PastedHostKeys::default(), |n| CertificateStatus::Valid(ca(n), "corp".into()));
        let certified = |n: &str, signed_by: u8| Trust::Trusted { keys: vec![key(n)], ca: Some(ca(signed_by)) };
        let first = evaluate_trust(&NEW_HOST_TRUST, &none, &presented_keys(&["a"], signed_by(1)));
        assert_eq!((&first.trust, first.newly_trusted()), (&certified("a", 1), true));
        let rekeyed = evaluate_trust(&certified("a", 1), &none, &presented_keys(&["b"], signed_by(1)));
        assert_eq!((&rekeyed.trust, rekeyed.newly_trusted()), (&certified("b", 1), false));
        let other = evaluate_trust(&certified("a", 1), &none, &presented_keys(&["a"], signed_by(2)));
        assert_eq!((&other.trust, other.newly_trusted()), (&certified("a", 2), true));
        assert_eq!(
            evaluate_trust(&pinned("a"), &none, &presented_keys(&["a"], signed_by(1))).trust,
            pinned("a"),
            "a key pinned by a user takes precedence"
        );
        assert_eq!(
            evaluate_trust(&pinned("a"), &none, &presented_keys(&["b"], signed_by(1))).trust,
            certified("b", 1),
            "the host was reinstalled"
        );
    }

    #[test]
    fn expired_certificate_keeps_trust_but_missing_certificate_resets_trust() {
        let none = PastedHostKeys::default();
        let certified = Trust::Trusted { keys: vec![key("a")], ca: Some(ca(1)) };
        let expired = evaluate_trust(
            &certified,
            &none,
            &presented_keys(&["a"], CertificateStatus::Invalid("it has expired".into())),
        );
        assert_eq!((&expired.trust, expired.warning.as_deref()), (&certified, Some("it has expired")));
        assert_eq!(
            evaluate_trust(&certified, &none, &presented_keys(&["a"], CertificateStatus::Unknown)).trust,
            certified
        );
        let missing = evaluate_trust(&certified, &none, &without_certificate(&["a"]));
        assert_eq!(missing.trust, pending_trust("a"), "the host key was never pinned");
        assert!(missing.warning.is_some_and(|reason| reason.contains("certificate")));
        let never_trusted = evaluate_trust(
            &NEW_HOST_TRUST,
            &none,
            &presented_keys(&["a"], CertificateStatus::Invalid("it has expired".into())),
        );
        assert_eq!(
            (&never_trusted.trust, never_trusted.warning.as_deref()),
            (&pending_trust("a"), Some("it has expired"))
        );
    }
}
