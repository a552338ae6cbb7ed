//! Decides which columns of a table can hold the address of the host itself.

/// Titles that name the SSH target. Like all titles here, they are in lower case and without punctuation.
const SSH_TITLES: &[&str] = &["ansiblehost", "sshhost", "sshaddress", "sship", "target"];
/// Words for an address, longest first.
const ADDRESS_WORDS: &[&str] =
    &["ipv4address", "ipv6address", "ipaddress", "address", "ipaddr", "ipv4", "ipv6", "addr", "ip"];
const HOST_WORDS: &[&str] = &["", "host", "server", "node", "machine", "instance", "vm"];
const NETWORK_WORDS: &[&str] = &["private", "public", "internal", "external", "primary", "mgmt", "management", "lan"];
const OTHER_DEVICE_WORDS: &[&str] = &[
    "gateway",
    "gw",
    "router",
    "switch",
    "dns",
    "ntp",
    "netmask",
    "mask",
    "subnet",
    "broadcast",
    "mac",
    "email",
    "bmc",
    "ipmi",
    "ilo",
    "idrac",
    "vip",
    "virtual",
    "lb",
    "proxy",
    "jump",
    "bastion",
];

/// How certain a title is to mean the host's address, from most to least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Certainty {
    /// `ansible_host`
    Ssh,
    /// `ip`, `host ip`
    Host,
    /// `private ip`, `ipv6`
    Network,
    /// `backup ip`
    Unknown,
}

pub(super) fn normalize(title: &str) -> String {
    title.to_ascii_lowercase().replace(|c: char| !c.is_alphanumeric(), "")
}

/// Returns `None` if the title is not about an address, or is about that of another device.
pub(super) fn certainty(title: &str) -> Option<Certainty> {
    let normalized = normalize(title);
    let qualifier =
        ADDRESS_WORDS.iter().find_map(|word| normalized.strip_suffix(word).or(normalized.strip_prefix(word)));
    // A hyphen does not separate the words of a host name such as `ip-10-0-0-1`.
    let has_digits = title.contains(|c: char| c.is_ascii_digit());
    let words = title.split(|c: char| !c.is_alphanumeric() && (c != '-' || !has_digits));
    let words: Vec<String> = words.map(str::to_ascii_lowercase).collect();
    let has_word = |known: &[&str]| words.iter().any(|word| known.contains(&word.as_str()));
    match qualifier {
        _ if SSH_TITLES.contains(&normalized.as_str()) => Some(Certainty::Ssh),
        Some(word) if HOST_WORDS.contains(&word) && !normalized.contains("ipv6") => Some(Certainty::Host),
        Some(word) if word.is_empty() || NETWORK_WORDS.contains(&word) => Some(Certainty::Network),
        _ => (has_word(ADDRESS_WORDS) && !has_word(OTHER_DEVICE_WORDS)).then_some(Certainty::Unknown),
    }
}
