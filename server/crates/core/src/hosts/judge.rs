//! What follows for a host's trust from what it shows. Invariant: pure; nothing here lets anybody in: a certificate is tried by ssh at
//! each connection, and a key that no pin, line or authority speaks for waits for a person.

use quorate_domain::{
    HostCaId,
    host::{HostKey, Trust},
};
use quorate_store::PastedKeys;

/// What a host shows to whoever comes.
pub(super) struct Shown {
    pub keys: Vec<HostKey>,
    pub certificate: Certificate,
}

/// What its certificate is worth.
pub(super) enum Certificate {
    /// There is none of an authority that may vouch for its address.
    None,
    /// It holds; the authority and its name.
    Of(HostCaId, String),
    /// It does not hold, and why.
    Bad(String),
    /// It could not be asked for.
    Unknown,
}

/// What follows from what a host shows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub trust: Trust,
    /// What it is trusted by since.
    pub by: Option<Voucher>,
    /// Why it is not trusted although something should speak for it.
    pub warning: Option<String>,
}

/// What speaks for a host beside a person.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Voucher {
    /// Pasted lines.
    Lines,
    /// The certificate of the authority of this name.
    Authority(String),
}

impl Verdict {
    /// Whether it is trusted, and was not before, or not by that.
    pub fn newly_trusted(&self) -> bool {
        self.by.is_some()
    }
}

/// What follows for a host's trust. Pinned keys come first, then certificates, then lines; a host that still offers a pinned key stays
/// trusted, and what lines revoke counts nowhere.
pub(super) fn judge(now: &Trust, pasted: &PastedKeys, shown: &Shown) -> Verdict {
    let good = |keys: &[HostKey]| -> Vec<HostKey> {
        keys.iter().filter(|key| !pasted.revoked.contains(key)).cloned().collect()
    };
    let (offered, quiet) = (good(&shown.keys), |trust| Verdict { trust, by: None, warning: None });
    let (pinned, authority) = match now {
        Trust::Trusted { keys, ca: None } | Trust::Changed { pinned: keys, .. } => (good(keys), None),
        Trust::Trusted { ca, .. } => (Vec::new(), ca.as_ref()),
        Trust::Waiting { .. } => (Vec::new(), None),
    };
    if pinned.iter().any(|key| offered.contains(key)) {
        return quiet(Trust::Trusted { keys: pinned, ca: None });
    }
    match &shown.certificate {
        Certificate::Of(ca, name) => {
            let by = (authority != Some(ca)).then(|| Voucher::Authority(name.clone()));
            return Verdict { trust: Trust::Trusted { keys: offered, ca: Some(ca.clone()) }, by, warning: None };
        }
        // It works again by itself once the certificate is renewed: ssh asks for it each time.
        Certificate::Bad(why) if authority.is_some() => {
            return Verdict { warning: Some(why.clone()), ..quiet(now.clone()) };
        }
        Certificate::Unknown if authority.is_some() => return quiet(now.clone()),
        _ => {}
    }
    let named: Vec<HostKey> = offered.iter().filter(|key| pasted.keys.contains(key)).cloned().collect();
    if !named.is_empty() {
        return Verdict { by: Some(Voucher::Lines), ..quiet(Trust::Trusted { keys: named, ca: None }) };
    }
    let warning = warning(pasted, shown, authority.is_some());
    // One that is revoked is shown, too, where there is no other; nobody can trust it.
    let offered = if offered.is_empty() { shown.keys.clone() } else { offered };
    let trust = if pinned.is_empty() { Trust::Waiting { offered } } else { Trust::Changed { pinned, offered } };
    Verdict { warning, ..quiet(trust) }
}

/// What speaks against a host that nothing speaks for. Lists show the first sentence.
fn warning(pasted: &PastedKeys, shown: &Shown, certified: bool) -> Option<String> {
    if let Some(key) = shown.keys.iter().find(|key| pasted.revoked.contains(key)) {
        return Some(format!(
            "The host offers a key that the pasted known_hosts lines revoke. Connections are blocked; replace \
             the host key {}",
            key.fingerprint
        ));
    }
    if let (Some(offered), Some(first)) = (shown.keys.first(), pasted.keys.first()) {
        let named = pasted.keys.iter().find(|key| key.algorithm == offered.algorithm).unwrap_or(first);
        return Some(format!(
            "The host key does not match the pasted known_hosts lines. Expected {}: the connection may be \
             intercepted, or the lines are outdated. Connections are blocked until you trust the key",
            named.fingerprint
        ));
    }
    match &shown.certificate {
        Certificate::Bad(why) => Some(why.clone()),
        _ if certified => Some(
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

    fn shows(keys: &[&str], certificate: Certificate) -> Shown {
        Shown { keys: keys.iter().map(|n| key(n)).collect(), certificate }
    }

    fn plain(keys: &[&str]) -> Shown {
        shows(keys, Certificate::None)
    }

    fn lines(keys: &[&str], revoked: &[&str]) -> PastedKeys {
        let all = |names: &[&str]| names.iter().map(|n| key(n)).collect();
        PastedKeys { keys: all(keys), revoked: all(revoked), by: "anna".into() }
    }

    fn pinned(n: &str) -> Trust {
        Trust::Trusted { keys: vec![key(n)], ca: None }
    }

    fn waiting(n: &str) -> Trust {
        Trust::Waiting { offered: vec![key(n)] }
    }

    fn ca(n: u8) -> HostCaId {
        HostCaId::from_random([n; 10])
    }

    const NEW: Trust = Trust::Waiting { offered: Vec::new() };

    #[test]
    fn another_key_stops_everything_and_the_old_one_heals_it() {
        let none = PastedKeys::default();
        let after = |now: &Trust, keys: &[&str]| judge(now, &none, &plain(keys));
        let changed = after(&pinned("a"), &["b"]);
        assert_eq!(changed.trust, Trust::Changed { pinned: vec![key("a")], offered: vec![key("b")] });
        let healed = after(&changed.trust, &["a", "c"]);
        assert_eq!((&healed.trust, healed.newly_trusted()), (&pinned("a"), false));
        assert_eq!(after(&NEW, &["b"]).trust, waiting("b"));
    }

    #[test]
    fn a_key_among_the_lines_is_trusted_and_no_other() {
        let found = judge(&NEW, &lines(&["a", "x"], &[]), &plain(&["b", "a"]));
        assert_eq!((&found.trust, &found.by), (&pinned("a"), &Some(Voucher::Lines)));
        let other = judge(&NEW, &lines(&["a"], &[]), &plain(&["b"]));
        assert_eq!((&other.trust, other.newly_trusted()), (&waiting("b"), false));
        assert!(other.warning.is_some_and(|why| why.contains("does not match") && why.contains("SHA256:a")));
        let reinstalled = Trust::Changed { pinned: vec![key("a")], offered: vec![key("b")] };
        assert_eq!(judge(&reinstalled, &lines(&["b"], &[]), &plain(&["b"])).trust, pinned("b"));
    }

    #[test]
    fn a_revoked_key_speaks_for_nobody() {
        let both = judge(&NEW, &lines(&["a", "b"], &["a"]), &plain(&["a", "b"]));
        assert_eq!(both.trust, pinned("b"), "its other key is good");
        let only = judge(&NEW, &lines(&[], &["a"]), &plain(&["a"]));
        assert_eq!(only.trust, waiting("a"));
        assert!(only.warning.is_some_and(|why| why.contains("revoke")));
        assert_eq!(judge(&pinned("a"), &lines(&[], &["a"]), &plain(&["a", "b"])).trust, waiting("b"));
    }

    #[test]
    fn a_certificate_trusts_a_host_whatever_its_key_is() {
        let (none, of) = (PastedKeys::default(), |n| Certificate::Of(ca(n), "corp".into()));
        let by = |n: &str, of: u8| Trust::Trusted { keys: vec![key(n)], ca: Some(ca(of)) };
        let first = judge(&NEW, &none, &shows(&["a"], of(1)));
        assert_eq!((&first.trust, first.newly_trusted()), (&by("a", 1), true));
        let keyed_anew = judge(&by("a", 1), &none, &shows(&["b"], of(1)));
        assert_eq!((&keyed_anew.trust, keyed_anew.newly_trusted()), (&by("b", 1), false));
        let other = judge(&by("a", 1), &none, &shows(&["a"], of(2)));
        assert_eq!((&other.trust, other.newly_trusted()), (&by("a", 2), true));
        assert_eq!(judge(&pinned("a"), &none, &shows(&["a"], of(1))).trust, pinned("a"), "a person's word stays");
        assert_eq!(judge(&pinned("a"), &none, &shows(&["b"], of(1))).trust, by("b", 1), "it was reinstalled");
    }

    #[test]
    fn a_certificate_that_lapsed_can_come_back_and_one_that_is_gone_needs_a_person() {
        let none = PastedKeys::default();
        let by = Trust::Trusted { keys: vec![key("a")], ca: Some(ca(1)) };
        let expired = judge(&by, &none, &shows(&["a"], Certificate::Bad("it has expired".into())));
        assert_eq!((&expired.trust, expired.warning.as_deref()), (&by, Some("it has expired")));
        assert_eq!(judge(&by, &none, &shows(&["a"], Certificate::Unknown)).trust, by);
        let gone = judge(&by, &none, &plain(&["a"]));
        assert_eq!(gone.trust, waiting("a"), "its bare key was never pinned");
        assert!(gone.warning.is_some_and(|why| why.contains("certificate")));
        let never = judge(&NEW, &none, &shows(&["a"], Certificate::Bad("it has expired".into())));
        assert_eq!((&never.trust, never.warning.as_deref()), (&waiting("a"), Some("it has expired")));
    }
}
