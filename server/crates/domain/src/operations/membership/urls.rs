//! Changes to a member's peer or client URL: validation, and the resulting listen URLs. The planner checks that the
//! port is free and that the address belongs to the host.

use crate::clusters::Scheme;
use crate::ids::{ClusterId, MemberId};
use crate::names::{check_address, is_loopback, is_wildcard, split_url, url_host};
use crate::operations::install::{check_member_address, check_port};
use crate::problem::FieldError;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Parameters of `update_member_urls`. An omitted URL is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UpdateUrlsParams {
    /// ID of the member's cluster.
    pub cluster: ClusterId,
    /// ID of the member whose URLs are changed.
    pub member: MemberId,
    /// New peer URL, such as `http://10.0.0.11:2380`.
    #[serde(default)]
    pub peer_url: String,
    /// New client URL, such as `http://10.0.0.11:2379`.
    #[serde(default)]
    pub client_url: String,
    /// Unique name for the files that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

impl UpdateUrlsParams {
    /// Fills omitted URLs with the member's current URLs.
    pub fn fill_defaults(&mut self, peer_url: &str, client_url: &str) {
        for (url, current) in [(&mut self.peer_url, peer_url), (&mut self.client_url, client_url)] {
            if url.is_empty() {
                current.clone_into(url);
            }
        }
    }

    /// Validates the changed URLs without contacting a host. `peer_url` and `client_url` are the member's current URLs.
    /// Each URL keeps its own scheme, because a cluster can use TLS for peers but not for clients.
    pub fn validate(
        &self,
        peer_url: &str,
        client_url: &str,
        scheme: Scheme,
        other_member_urls: &[String],
    ) -> Vec<FieldError> {
        let port = |url: &str| split_url(url).ok().map(|(_, port)| port);
        let validate_url = |url: &str, current: &str, other: &str| {
            check_url(url, current.split_once("://").map_or(scheme.as_str(), |(current_scheme, _)| current_scheme))?;
            if other_member_urls.iter().any(|t| t == url) {
                return Err("Another member has this URL".to_owned());
            }
            if port(url) == port(other) {
                return Err("The peer port and the client port must differ".to_owned());
            }
            Ok(())
        };
        let mut errors = Vec::new();
        let mut check = |field: &str, url: &str, current: &str, other: &str| {
            if url != current
                && let Err(message) = validate_url(url, current, other)
            {
                errors.push(FieldError { field: field.to_owned(), message });
            }
        };
        check("peer_url", &self.peer_url, peer_url, &self.client_url);
        check("client_url", &self.client_url, client_url, &self.peer_url);
        errors
    }
}

/// Checks an advertised URL: only scheme, host and port, in etcd's canonical form.
pub(super) fn check_url(url: &str, scheme: &str) -> Result<(), String> {
    if !url.starts_with(&format!("{scheme}://")) {
        return Err(format!("This cluster uses {scheme}: the URL must start with {scheme}://"));
    }
    let example = || format!("Enter only the scheme, host and port, such as {scheme}://10.0.0.11:2380");
    let (address, port) = split_url(url).map_err(|_| example())?;
    check_address(&address).map_err(|_| example())?;
    // etcd compares URLs as strings, so brackets and digits must be in canonical form.
    if url != format!("{scheme}://{}:{port}", url_host(&address)) {
        return Err(example());
    }
    if address == "localhost" {
        return Err("Other hosts cannot reach localhost; enter the address that they use".into());
    }
    if address.parse::<IpAddr>().is_ok() {
        check_member_address(&address)?;
    }
    check_port(port)
}

/// Returns the new `listen-peer-urls` or `listen-client-urls` for a member whose advertised URL changes from `from` to
/// `to`. A wildcard or loopback entry keeps its host and gets the new port. An entry with another port is unchanged.
pub fn listen_urls(current: &str, from: &str, to: &str) -> Result<String, String> {
    let ((old_host, old_port), (new_host, port)) = (split_url(from)?, split_url(to)?);
    let is_ip = |address: &str| address.parse::<IpAddr>().is_ok();
    let (mut urls, mut moved): (Vec<String>, bool) = (Vec::new(), false);
    for url in current.split(',').map(str::trim).filter(|url| !url.is_empty()) {
        let (host, listen_port) = split_url(url)?;
        let updated = if listen_port == old_port {
            moved = true;
            let scheme = url.split_once("://").map_or("", |(scheme, _)| scheme);
            // etcd listens only on IP addresses. If the old URL had a host name, any specific listen address is the
            // member's own.
            let is_member_address = !host.is_empty()
                && !is_wildcard(&host)
                && !is_loopback(&host)
                && (host == old_host || !is_ip(&old_host));
            let host = if is_member_address && is_ip(&new_host) { &new_host } else { &host };
            format!("{scheme}://{}:{port}", url_host(host))
        } else {
            url.to_owned()
        };
        if !urls.contains(&updated) {
            urls.push(updated);
        }
    }
    if !moved {
        return Err(format!("the member listens on {current}, which does not include the port of {from}"));
    }
    let serves_new_url = |url: &String| {
        let host_matches = |host: &str| {
            host.is_empty() || is_wildcard(host) || host == new_host || new_host == old_host || !is_ip(&new_host)
        };
        split_url(url)
            .is_ok_and(|(host, listen_port)| listen_port == port && !is_loopback(&host) && host_matches(&host))
    };
    if !urls.iter().any(serves_new_url) {
        return Err(format!("the member listens on {current}, from which the listen URL for {to} cannot be derived"));
    }
    Ok(urls.join(","))
}

/// The URLs of a member after a quorum recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MemberUrls {
    /// Member name.
    pub member: String,
    /// Peer URL, such as `http://10.0.0.11:2380`; proposed by the plan if empty.
    #[serde(default)]
    pub peer_url: String,
    /// Client URL, such as `http://10.0.0.11:2379`; proposed by the plan if empty.
    #[serde(default)]
    pub client_url: String,
}

impl MemberUrls {
    /// Validates the URLs that differ from `old`. Each URL keeps its scheme.
    pub fn validate(&self, old: &Self) -> Result<(), String> {
        for (url, old) in [(&self.peer_url, &old.peer_url), (&self.client_url, &old.client_url)] {
            if url != old {
                check_url(url, old.split_once("://").map_or("http", |(scheme, _)| scheme))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: &str = "http://10.0.0.1:2380";
    const CLIENT: &str = "http://10.0.0.1:2379";

    fn errors(peer_url: &str, client_url: &str) -> Vec<(String, String)> {
        let mut params = UpdateUrlsParams {
            cluster: ClusterId::from_random([1; 10]),
            member: MemberId(1),
            peer_url: peer_url.into(),
            client_url: client_url.into(),
            token: String::new(),
        };
        params.fill_defaults(PEER, CLIENT);
        let other_member_urls = ["http://10.0.0.2:2380".to_owned(), "http://10.0.0.2:2379".to_owned()];
        let errors = params.validate(PEER, CLIENT, Scheme::Http, &other_member_urls);
        errors.into_iter().map(|e| (e.field, e.message)).collect()
    }

    #[test]
    fn accepts_omitted_unchanged_and_valid_urls() {
        for (peer, client) in [
            ("", ""),
            (PEER, CLIENT),
            ("http://10.0.0.1:2390", ""),
            ("http://[fd00::1]:2380", "http://db1.example.net:2389"),
            // The two ports are swapped.
            ("http://10.0.0.1:2379", "http://10.0.0.1:2380"),
        ] {
            assert_eq!(errors(peer, client), [], "{peer} {client}");
        }
    }

    #[test]
    fn invalid_url_is_reported_on_its_field() {
        for invalid in [
            "https://10.0.0.1:2390",
            "10.0.0.1:2390",
            "http://10.0.0.1",
            "http://10.0.0.1:2390/",
            "http://10.0.0.1:02390",
            "http://anna@10.0.0.1:2390",
            "http://fd00::1:2390",
            "http://localhost:2390",
            "http://127.0.0.1:2390",
            "http://0.0.0.0:2390",
            "http://10.0.0.1:80",
            "http://10.0.0.1:$(reboot)",
            "http://10.0.0.2:2380",
            "http://10.0.0.2:2379",
            CLIENT,
        ] {
            let field_errors = errors(invalid, "");
            assert_eq!(
                field_errors.iter().map(|(field, _)| field.as_str()).collect::<Vec<_>>(),
                ["peer_url"],
                "{invalid}"
            );
        }
        let client = |message: &str| vec![("client_url".to_owned(), message.to_owned())];
        assert_eq!(errors("", "http://10.0.0.2:2379"), client("Another member has this URL"));
        assert_eq!(errors("", PEER), client("The peer port and the client port must differ"));
    }

    #[test]
    fn url_update_rejects_a_changed_peer_or_client_scheme() {
        let error_fields = |peer_url: &str, client_url: &str| {
            let params = UpdateUrlsParams {
                cluster: ClusterId::from_random([1; 10]),
                member: MemberId(1),
                peer_url: peer_url.into(),
                client_url: client_url.into(),
                token: String::new(),
            };
            let errors = params.validate("https://10.0.0.1:2380", CLIENT, Scheme::Http, &[]);
            errors.into_iter().map(|e| e.field).collect::<Vec<_>>()
        };
        assert!(error_fields("https://10.0.0.1:2390", "http://10.0.0.1:2389").is_empty());
        assert_eq!(error_fields("http://10.0.0.1:2390", "https://10.0.0.1:2389"), ["peer_url", "client_url"]);
    }

    #[test]
    fn listen_urls_follow_the_advertised_address_and_port() {
        let to = |to: &str, current: &str| listen_urls(current, CLIENT, to);
        let ok = |text: &str| Ok(text.to_owned());
        let new = "http://10.0.0.9:2389";
        assert_eq!(to(new, CLIENT), ok(new));
        let standard = "http://10.0.0.1:2379, http://localhost:2379";
        assert_eq!(to(new, standard), ok("http://10.0.0.9:2389,http://localhost:2389"));
        assert_eq!(to(new, "http://0.0.0.0:2379"), ok("http://0.0.0.0:2389"));
        assert_eq!(to(new, "http://[::]:2379,http://10.0.0.1:5000"), ok("http://[::]:2389,http://10.0.0.1:5000"));
        // etcd cannot listen on a host name.
        assert_eq!(to("http://db1:2389", CLIENT), ok("http://10.0.0.1:2389"));
        assert_eq!(listen_urls("http://10.0.0.1:2379", "http://db1:2379", new), ok(new));
        assert_eq!(to("http://[fd00::1]:2379", CLIENT), ok("http://[fd00::1]:2379"));
    }

    #[test]
    fn rejects_listen_urls_that_cannot_be_derived() {
        for current in ["", "http://10.0.0.1:5000", "unix://etcd", "http://10.0.0.7:2379", "http://localhost:2379"] {
            assert!(listen_urls(current, CLIENT, "http://10.0.0.9:2389").is_err(), "{current}");
        }
        let behind_nat = listen_urls("http://192.168.0.1:2379", CLIENT, "http://10.0.0.1:2389");
        assert_eq!(behind_nat.as_deref(), Ok("http://192.168.0.1:2389"), "only the port changes");
    }
}
