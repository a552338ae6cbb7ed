//! Translates the names, addresses and URLs of an existing member into those of a new member, without I/O.

use quorate_domain::clusters::is_local_url;
use quorate_domain::names::{is_loopback, split_url, url_host};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Member and host names that are also common in paths, where they do not refer to the member.
const GENERIC_NAMES: [&str; 3] = ["etcd", "default", "localhost"];

#[derive(Clone, Debug, Default)]
pub(super) struct Identity {
    pub name: String,
    pub hostname: String,
    pub address: String,
    pub addresses: Vec<String>,
}

/// Maps the values of the member `from` to those of the member `to`.
#[derive(Clone, Debug)]
pub(super) struct MemberTranslation {
    pub from: Identity,
    pub to: Identity,
    /// For each DNS name that `from` advertises, the name that `to` advertises. Without an entry, `to` advertises its
    /// IP address.
    pub dns: BTreeMap<String, String>,
}

impl MemberTranslation {
    /// Replaces the old member's names and address in `text`, matching whole words only.
    pub fn rename(&self, text: &str) -> String {
        let (from, to) = (&self.from, &self.to);
        let mut pairs: Vec<(&str, &str)> = self.dns.iter().map(|(old, new)| (old.as_str(), new.as_str())).collect();
        pairs.extend([
            (from.hostname.as_str(), to.hostname.as_str()),
            (short_hostname(&from.hostname), short_hostname(&to.hostname)),
            (from.address.as_str(), to.address.as_str()),
            (from.name.as_str(), to.name.as_str()),
        ]);
        pairs.retain(|(old, _)| !old.is_empty() && !GENERIC_NAMES.contains(old));
        pairs.sort_by_key(|(old, _)| std::cmp::Reverse(old.len()));
        let (mut renamed, mut rest) = (String::new(), text);
        while let Some(next) = rest.chars().next() {
            let match_word = |(old, new): &(&str, &str)| {
                let after = rest.strip_prefix(*old).filter(|after| !after.starts_with(char::is_alphanumeric))?;
                Some(((*new).to_owned(), after))
            };
            let matched = pairs.iter().find_map(match_word).filter(|_| !renamed.ends_with(char::is_alphanumeric));
            let (replacement, after) = matched.unwrap_or_else(|| (next.to_string(), &rest[next.len_utf8()..]));
            renamed.push_str(&replacement);
            rest = after;
        }
        renamed
    }

    /// The URL that the new member advertises in place of `url`. A wildcard address is not copied, because no client
    /// can connect to it.
    pub fn advertised(&self, url: &str) -> String {
        replace_url_host(url, |host| match self.dns.get(host) {
            Some(name) => name.clone(),
            None if is_loopback(host) => host.to_owned(),
            None => self.address(host),
        })
    }

    /// The new member's version of a comma-separated list of listen URLs.
    pub fn listeners(&self, urls: &str) -> String {
        let translate =
            |url| if is_local_url(url) { String::from(url) } else { replace_url_host(url, |host| self.address(host)) };
        distinct(urls.split(',').map(str::trim).map(translate)).join(",")
    }

    /// The new member's address in the same network as the old member's address `old`, or else its peer address. Hosts
    /// can have a separate client network.
    fn address(&self, old: &str) -> String {
        let address_in_same_network =
            self.to.addresses.iter().find(|address| old != self.from.address && same_network(address, old));
        address_in_same_network.unwrap_or(&self.to.address).clone()
    }
}

fn short_hostname(hostname: &str) -> &str {
    hostname.split('.').next().unwrap_or(hostname)
}

fn replace_url_host(url: &str, host: impl FnOnce(&str) -> String) -> String {
    match (url.split_once("://"), split_url(url)) {
        (Some((scheme @ ("http" | "https"), _)), Ok((old, port))) if !old.is_empty() => {
            format!("{scheme}://{}:{port}", url_host(&host(&old)))
        }
        _ => url.to_owned(),
    }
}

/// Whether two IP addresses are in the same /24 or /64.
pub(super) fn same_network(a: &str, b: &str) -> bool {
    match (a.parse(), b.parse()) {
        (Ok(IpAddr::V4(a)), Ok(IpAddr::V4(b))) => a.octets()[..3] == b.octets()[..3],
        (Ok(IpAddr::V6(a)), Ok(IpAddr::V6(b))) => a.octets()[..8] == b.octets()[..8],
        _ => false,
    }
}

pub(super) fn host_of_url(url: &str) -> String {
    split_url(url).map(|(host, _)| host).unwrap_or_default()
}

pub(super) fn distinct(values: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut unique = Vec::new();
    for value in values {
        if !value.is_empty() && !unique.contains(&value) {
            unique.push(value);
        }
    }
    unique
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translation() -> MemberTranslation {
        let identity = |n: u8| Identity {
            name: format!("etcd{n}"),
            hostname: format!("db{n}.example.net"),
            address: format!("10.0.0.{n}"),
            addresses: vec![format!("192.168.5.{n}"), format!("10.0.0.{n}")],
        };
        MemberTranslation { from: identity(1), to: identity(4), dns: BTreeMap::new() }
    }

    #[test]
    fn member_name_and_address_in_paths_are_replaced_only_as_whole_words() {
        let mut translation = translation();
        for (old, new) in [
            ("/etc/ssl/member-db1-key.pem", "/etc/ssl/member-db4-key.pem"),
            ("/etc/ssl/db1.example.net/10.0.0.1.crt", "/etc/ssl/db4.example.net/10.0.0.4.crt"),
            ("/var/lib/etcd/etcd1.etcd", "/var/lib/etcd/etcd4.etcd"),
            ("/srv/db10/mydb1/10.0.0.11/é", "/srv/db10/mydb1/10.0.0.11/é"),
        ] {
            assert_eq!(translation.rename(old), new);
        }
        translation.from.name = "default".into();
        assert_eq!(translation.rename("/var/lib/etcd/default"), "/var/lib/etcd/default");
    }

    #[test]
    fn urls_for_a_new_host_keep_scheme_port_and_subnet() {
        let mut translation = translation();
        let listeners = "https://192.168.5.1:2379, http://10.0.0.1:2381,http://localhost:2379,http://[::]:1,unix://a:0";
        let expected = "https://192.168.5.4:2379,http://10.0.0.4:2381,http://localhost:2379,http://[::]:1,unix://a:0";
        assert_eq!(translation.listeners(listeners), expected);
        assert_eq!(translation.advertised("http://0.0.0.0:2379"), "http://10.0.0.4:2379");
        assert_eq!(translation.advertised("https://db1:2380"), "https://10.0.0.4:2380");
        translation.dns.insert("db1".into(), "db4".into());
        assert_eq!(translation.advertised("https://db1:2380"), "https://db4:2380");
        translation.to.address = "fd00::4".into();
        assert_eq!(translation.listeners("http://10.0.0.1:2380"), "http://[fd00::4]:2380");
    }
}
