//! Where a member serves HTTP. With `listen-client-http-urls`, its client URL serves only gRPC.

use crate::monitoring::diagnosis::Diagnosis;
use quorate_domain::clusters::is_local_url;
use quorate_domain::etcd::settings::Settings;
use quorate_domain::names::{is_loopback, is_wildcard, split_url, url_host};
use std::collections::BTreeMap;

const HTTP_URLS_SETTING: &str = "listen-client-http-urls";

/// The listen URLs that serve `/metrics` for the members of a cluster, in place of their client URLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetricsListeners {
    /// The cluster's `metrics_url` setting; empty if it is not set.
    configured: String,
    /// The URLs from the members' configurations, by member name.
    detected: BTreeMap<String, String>,
}

impl MetricsListeners {
    /// Stores the `configured` URL and the URLs in `diagnosis`. A member whose host could not be inspected keeps its
    /// last known URL.
    pub fn update(&mut self, configured: &str, diagnosis: Option<&Diagnosis>) {
        configured.clone_into(&mut self.configured);
        for member in diagnosis.into_iter().flat_map(|diagnosis| &diagnosis.members) {
            if let Some(url) = &member.metrics_listener {
                self.detected.insert(member.member.clone(), url.clone());
            } else if member.problem.is_empty() {
                self.detected.remove(&member.member);
            }
        }
    }

    /// The listen URL of a member; `None` if its client URL serves the metrics.
    pub fn get(&self, member: &str) -> Option<&str> {
        Some(&self.configured).filter(|url| !url.is_empty()).or(self.detected.get(member)).map(String::as_str)
    }
}

/// The listen URL that serves `/version` and `/metrics`; `None` if the client URL does.
pub fn http_listener(settings: &Settings) -> Option<&str> {
    preferred_listen_url(settings, &[HTTP_URLS_SETTING])
}

/// The listen URL that serves `/metrics`; `None` if the client URL does.
pub fn metrics_listener(settings: &Settings) -> Option<&str> {
    http_listener(settings).and(preferred_listen_url(settings, &["listen-metrics-urls", HTTP_URLS_SETTING]))
}

/// The first TCP URL of these settings that other hosts can reach, or else the first on loopback.
fn preferred_listen_url<'s>(settings: &'s Settings, names: &[&str]) -> Option<&'s str> {
    let urls = names.iter().filter_map(|name| settings.get(*name)).flat_map(|list| list.split(',')).map(str::trim);
    let urls =
        urls.map(|url| url.trim_end_matches('/')).filter(|url| url.starts_with("http") && split_url(url).is_ok());
    urls.min_by_key(|url| is_loopback_url(url))
}

/// Whether a member with these settings accepts clients or peers from other hosts without TLS.
pub fn has_plain_listener(settings: &Settings) -> bool {
    let lists =
        ["listen-client-urls", HTTP_URLS_SETTING, "listen-peer-urls"].into_iter().filter_map(|name| settings.get(name));
    let mut urls = lists.flat_map(|list| list.split(',')).map(|url| url.trim().trim_end_matches('/'));
    urls.any(|url| url.starts_with("http://") && !is_loopback_url(url))
}

fn is_loopback_url(url: &str) -> bool {
    split_url(url).is_ok_and(|(host, _)| is_loopback(&host))
}

/// Replaces a wildcard address in `listener` with the host of the member's `client_url`.
pub fn resolve_listener_url(listener: &str, client_url: &str) -> String {
    match (listener.split_once("://"), split_url(listener), split_url(client_url.trim_end_matches('/'))) {
        (Some((scheme, _)), Ok((address, port)), Ok((host, _))) if is_wildcard(&address) => {
            format!("{scheme}://{}:{port}", url_host(&host))
        }
        _ => listener.to_owned(),
    }
}

/// Whether `url` is reachable only from the member's own host, unlike its `client_url`.
pub fn is_reachable_only_locally(url: &str, client_url: &str) -> bool {
    is_local_url(url) && !is_local_url(client_url)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::diagnosis::MemberDiagnosis;
    use quorate_domain::monitoring::findings::check_metrics_url;

    #[test]
    fn separate_metrics_listener_is_used_only_if_listen_client_http_urls_is_set() {
        for (http, metrics, expected) in [
            ("", "http://0.0.0.0:2381", None),
            ("https://10.0.0.1:2382", "", Some("https://10.0.0.1:2382")),
            ("https://10.0.0.1:2382", "http://0.0.0.0:2381/", Some("http://0.0.0.0:2381")),
            ("http://localhost:2382, http://10.0.0.1:2382", "http://127.0.0.1:2381", Some("http://10.0.0.1:2382")),
            ("unix://etcd:1,http://[::1]:2382", "", Some("http://[::1]:2382")),
        ] {
            let settings: Settings =
                [(HTTP_URLS_SETTING, http), ("listen-metrics-urls", metrics)].map(|(k, v)| (k.into(), v.into())).into();
            assert_eq!(metrics_listener(&settings), expected, "{http} {metrics}");
        }
    }

    #[test]
    fn wildcard_listener_address_is_replaced_by_the_member_address() {
        assert_eq!(resolve_listener_url("http://0.0.0.0:2381", "https://db1:2379/"), "http://db1:2381");
        assert_eq!(resolve_listener_url("http://[::]:2381", "http://[fd00::1]:2379"), "http://[fd00::1]:2381");
        assert_eq!(resolve_listener_url("http://127.0.0.1:2381", "http://db1:2379"), "http://127.0.0.1:2381");
    }

    #[test]
    fn metrics_url_with_a_host_name_or_a_path_is_rejected() {
        for valid in ["", "http://0.0.0.0:2381", "https://127.0.0.1:2381"] {
            assert_eq!(check_metrics_url(valid), Ok(()));
        }
        for invalid in ["2381", "http://db1:2381", "http://0.0.0.0:2381/metrics", "ftp://0.0.0.0:21"] {
            assert!(check_metrics_url(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn detected_metrics_listener_is_kept_after_a_failed_inspection() {
        let mut listeners = MetricsListeners::default();
        let mut update = |configured: &str, url: Option<&str>, problem: &str| {
            let (metrics_listener, problem) = (url.map(str::to_owned), problem.to_owned());
            let member = MemberDiagnosis { member: "m1".into(), metrics_listener, problem, ..Default::default() };
            listeners.update(configured, Some(&Diagnosis { members: vec![member], ..Diagnosis::default() }));
            listeners.get("m1").unwrap_or_default().to_owned()
        };
        assert_eq!(update("", Some("http://db1:2382"), ""), "http://db1:2382");
        assert_eq!(update("", None, "no SSH"), "http://db1:2382");
        assert_eq!(update("http://0.0.0.0:2381", None, "no SSH"), "http://0.0.0.0:2381");
        assert_eq!(update("", None, ""), "");
    }
}
