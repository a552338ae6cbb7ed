//! Finds the settings of a revert that admit clients or peers which the present settings reject.

use super::rule::{CLIENT, PEER, has_tls, items};
use quorate_domain::etcd::settings::{Settings, is_true};
use quorate_domain::names::{is_loopback, is_wildcard, split_url};
use std::collections::BTreeSet;

/// How a setting restricts access.
#[derive(Clone, Copy)]
enum Restriction {
    WhenTrue,
    WhenFalse,
    /// Any value restricts. The caller compares the CAs in the files.
    WhenSet,
    /// Another file can lack an entry of this file.
    RevocationList,
    /// A list of the allowed values. Without it, or with `*`, all are allowed.
    AllowList,
    /// Only this value is stricter than the default.
    Value(&'static str),
}

const RESTRICTIONS: [(&str, Restriction); 17] = [
    ("client-cert-auth", Restriction::WhenTrue),
    ("peer-client-cert-auth", Restriction::WhenTrue),
    // etcd also requires certificates if only the CA file is set.
    ("trusted-ca-file", Restriction::WhenSet),
    ("peer-trusted-ca-file", Restriction::WhenSet),
    ("client-crl-file", Restriction::RevocationList),
    ("peer-crl-file", Restriction::RevocationList),
    ("client-cert-allowed-cn", Restriction::AllowList),
    ("client-cert-allowed-hostname", Restriction::AllowList),
    ("peer-cert-allowed-cn", Restriction::AllowList),
    ("peer-cert-allowed-hostname", Restriction::AllowList),
    ("host-whitelist", Restriction::AllowList),
    ("cors", Restriction::AllowList),
    ("cipher-suites", Restriction::AllowList),
    ("tls-min-version", Restriction::Value("TLS1.3")),
    ("peer-skip-client-san-verification", Restriction::WhenFalse),
    ("experimental-peer-skip-client-san-verification", Restriction::WhenFalse),
    ("enable-pprof", Restriction::WhenFalse),
];

impl Restriction {
    /// A setting that is not set is empty.
    fn is_loosened(self, present: &str, after: &str) -> bool {
        let allows_all = |list: &str| list.is_empty() || items(list).any(|item| item == "*");
        match self {
            Self::WhenTrue => is_true(present) && !is_true(after),
            Self::WhenFalse => !is_true(present) && is_true(after),
            Self::WhenSet => !present.is_empty() && after.is_empty(),
            Self::RevocationList => !present.is_empty() && after != present,
            Self::AllowList => {
                let is_new = |item: &str| items(present).all(|allowed| allowed != item);
                !allows_all(present) && (allows_all(after) || items(after).any(is_new))
            }
            Self::Value(strict) => present == strict && after != strict,
        }
    }
}

/// How far the listeners without TLS reach. Addresses are only counted, so that correcting a typo widens nothing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PlainReach {
    Nowhere,
    /// The number of addresses other than loopback.
    Addresses(usize),
    Everywhere,
}

impl PlainReach {
    fn of(listeners: &[&str]) -> Self {
        let plain = listeners.iter().filter(|url| url.starts_with("http:"));
        let addresses: BTreeSet<String> = plain.filter_map(|url| Some(split_url(url).ok()?.0)).collect();
        if addresses.is_empty() {
            Self::Nowhere
        } else if addresses.iter().any(|address| is_wildcard(address)) {
            Self::Everywhere
        } else {
            Self::Addresses(addresses.iter().filter(|address| !is_loopback(address)).count())
        }
    }
}

fn client_listeners(settings: &Settings) -> Vec<&str> {
    let http = settings.get("listen-client-http-urls").into_iter().flat_map(|list| items(list));
    CLIENT.listeners(settings).chain(http).collect()
}

/// Describes each way in which `after` admits more than `present`. It names settings, and no values.
pub fn widened_settings(present: &Settings, after: &Settings, peer_url: &str) -> Vec<String> {
    // Settings that cut a member off from its peers, such as a package's default file, are no hardening.
    let mut own_listener = present.clone();
    own_listener.remove("initial-advertise-peer-urls");
    let serves_peers = PEER.fits(&own_listener, &[peer_url.to_owned()]) || !PEER.fits(after, &[peer_url.to_owned()]);

    let mut widened = Vec::new();
    for (side, now, then) in [
        ("clients", client_listeners(present), client_listeners(after)),
        ("peers", PEER.listeners(present).collect(), PEER.listeners(after).collect()),
    ] {
        let (uses_tls, reach) = (now.iter().any(|url| has_tls(url)), PlainReach::of(&now));
        // Without any valid listener, the present value is a typo.
        let is_deliberate = uses_tls || (serves_peers && reach != PlainReach::Nowhere);
        if is_deliberate && PlainReach::of(&then) > reach {
            widened.push(format!("{side} could connect without TLS on more addresses"));
        }
    }

    for (name, restriction) in RESTRICTIONS {
        let [now, then] = [present, after].map(|settings| settings.get(name).map_or("", String::as_str));
        if restriction.is_loosened(now, then) {
            widened.push(format!("{name} would be less strict"));
        }
    }
    widened
}

/// Like [`widened_settings`], for the directives of a systemd unit that filter its traffic. Entries are compared as text.
pub fn widened_directives(present: &Settings, after: &Settings) -> Vec<String> {
    let entries = |directives: &Settings, name: &str| -> BTreeSet<String> {
        directives.get(name).into_iter().flat_map(|list| list.split_whitespace()).map(str::to_owned).collect()
    };
    let loses = |name: &str| !entries(present, name).is_subset(&entries(after, name));
    let gains = |name: &str| !entries(after, name).is_subset(&entries(present, name));
    let is_set = |name: &str| !entries(present, name).is_empty();

    let interfaces = "RestrictNetworkInterfaces";
    let loosened = [
        ("IPAddressDeny", loses("IPAddressDeny") && !entries(after, "IPAddressDeny").contains("any")),
        // It only makes exceptions to the denied addresses.
        ("IPAddressAllow", is_set("IPAddressDeny") && gains("IPAddressAllow")),
        ("IPIngressFilterPath", loses("IPIngressFilterPath")),
        // With `~`, it lists the denied interfaces, so any change can admit more.
        (interfaces, is_set(interfaces) && (loses(interfaces) || gains(interfaces))),
    ];
    let loosened = loosened.into_iter().filter(|(_, is_loosened)| *is_loosened);
    loosened.map(|(name, _)| format!("{name} would be less strict")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both arguments are `name=value` words that change the settings of a member without TLS.
    fn widened(present: &str, after: &str) -> String {
        let settings = |changes: &str| -> Settings {
            let all =
                format!("listen-peer-urls=http://10.0.0.1:2380 listen-client-urls=http://10.0.0.1:2379 {changes}");
            let pairs = all.split_whitespace().map(|pair| pair.split_once('=').unwrap());
            pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
        };
        widened_settings(&settings(present), &settings(after), "http://10.0.0.1:2380").join("; ")
    }

    #[test]
    fn undoing_a_hardening_widens_access_and_repeating_it_does_not() {
        let tls = "listen-client-urls=https://10.0.0.1:2379";
        for (strict, loose, expected) in [
            ("client-cert-auth=true", "client-cert-auth=false", "client-cert-auth"),
            ("peer-client-cert-auth=1", "", "peer-client-cert-auth"),
            ("trusted-ca-file=/ca.pem", "", "trusted-ca-file"),
            ("client-crl-file=/crl.pem", "", "client-crl-file"),
            ("peer-cert-allowed-cn=a", "", "peer-cert-allowed-cn"),
            ("client-cert-allowed-hostname=a", "client-cert-allowed-hostname=b,a", "client-cert-allowed-hostname"),
            ("host-whitelist=a", "host-whitelist=*", "host-whitelist"),
            ("tls-min-version=TLS1.3", "tls-min-version=TLS1.2", "tls-min-version"),
            ("", "peer-skip-client-san-verification=true", "peer-skip-client-san-verification"),
            (tls, "", "clients could"),
            (tls, "listen-client-urls=https://10.0.0.1:2379,http://localhost:2379", "clients could"),
            (tls, format!("{tls} listen-client-http-urls=http://10.0.0.1:2382").as_str(), "clients could"),
            ("listen-client-urls=http://127.0.0.1:2379", "", "clients could"),
            ("", "listen-client-urls=http://0.0.0.0:2379", "clients could"),
            ("listen-peer-urls=https://10.0.0.1:2380", "", "peers could"),
        ] {
            assert!(widened(strict, loose).starts_with(expected), "{strict} to {loose}: {}", widened(strict, loose));
            assert_eq!(widened(loose, strict), "", "{loose} to {strict}");
        }
    }

    #[test]
    fn removing_a_traffic_filter_from_the_unit_widens_access() {
        let widened = |present: &str, after: &str| {
            let [present, after] = [present, after].map(|text| -> Settings {
                let pairs = text.split_terminator(';').map(|pair| pair.split_once('=').unwrap());
                pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
            });
            widened_directives(&present, &after).join("; ")
        };
        let peers = "IPAddressDeny=any;IPAddressAllow=10.0.0.1";
        for (strict, loose, expected) in [
            (peers, "", "IPAddressDeny"),
            (peers, "IPAddressDeny=any;IPAddressAllow=10.0.0.1 10.0.0.2", "IPAddressAllow"),
            ("IPAddressDeny=10.0.0.8 10.0.0.9", "IPAddressDeny=10.0.0.9", "IPAddressDeny"),
            ("IPAddressDeny=any", "IPAddressDeny=10.0.0.9", "IPAddressDeny"),
            ("IPIngressFilterPath=/sys/fs/bpf/etcd", "", "IPIngressFilterPath"),
            ("RestrictNetworkInterfaces=eth1", "", "RestrictNetworkInterfaces"),
        ] {
            assert_eq!(widened(strict, loose), format!("{expected} would be less strict"));
            assert_eq!(widened(loose, strict), "", "{loose} to {strict}");
        }
        assert_eq!(widened("IPAddressAllow=10.0.0.1;MemoryMax=1M", "IPAddressAllow=any"), "");
    }

    #[test]
    fn correcting_a_mistake_widens_nothing() {
        for mistake in [
            "log-level=loud",
            "tls-min-version=newest",
            "listen-client-urls=http://10.0.0.99:2399",
            "listen-client-urls=10.0.0.1:2379",
            "listen-peer-urls=http://127.0.0.1:2380 initial-advertise-peer-urls=http://10.0.0.1:2380",
            "listen-peer-urls=http://localhost:2380 listen-client-urls=http://localhost:2379",
        ] {
            assert_eq!(widened(mistake, ""), "", "{mistake}");
        }
    }
}
