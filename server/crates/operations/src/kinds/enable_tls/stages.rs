//! The intermediate and final configurations of a member during the migration from HTTP to HTTPS.

use crate::plan::config::{MemberConfig, SettingChange};
use crate::shared::certificates::{TlsSide, managed_tls_settings};

const CLIENT_LISTENERS: [&str; 2] = ["listen-client-urls", "listen-client-http-urls"];

/// A member's configuration after each of the three passes. If a pass changes nothing, its configuration equals that of
/// the previous pass.
pub(super) struct MigrationStages {
    /// Has TLS files and listens for both HTTP and HTTPS. It still advertises HTTP, because Patroni and other clients
    /// that discover members switch to the advertised URLs, with or without a certificate.
    pub dual_protocol: MemberConfig,
    /// The peer URL uses HTTPS.
    pub peer_tls: MemberConfig,
    /// Advertises and serves only HTTPS.
    pub https_only: MemberConfig,
}

impl MigrationStages {
    /// `advertised` are the client URLs in the member list. `peer_url` and `initial_cluster` are the final values.
    pub fn new(
        config: &MemberConfig,
        advertised: &[String],
        peer_url: &str,
        initial_cluster: &str,
    ) -> Result<Self, String> {
        let side_of = |name: &str| if name.starts_with("peer-") { TlsSide::Peer } else { TlsSide::Client };
        let mut dual_changes: Vec<SettingChange> = managed_tls_settings();
        dual_changes.retain(|(name, _)| !uses_tls(config, side_of(name)));
        let mut https_only_changes: Vec<SettingChange> = Vec::new();
        for name in CLIENT_LISTENERS {
            let configured_urls = urls(config, name);
            if configured_urls.iter().any(|url| is_plain_http(url)) {
                let https_urls: Vec<String> = configured_urls.iter().map(|url| to_https(url)).collect();
                dual_changes.push((name, join_urls(configured_urls.iter().chain(&https_urls))));
                https_only_changes.push((name, join_urls(&https_urls)));
            }
        }
        if advertised.iter().any(|url| is_plain_http(url)) {
            // etcd requires this setting once a listener is set.
            if config.get("advertise-client-urls").is_none() {
                dual_changes.push(("advertise-client-urls", join_urls(advertised)));
            }
            https_only_changes.push((
                "advertise-client-urls",
                join_urls(&advertised.iter().map(|url| to_https(url)).collect::<Vec<_>>()),
            ));
        }
        let mut peer_changes: Vec<SettingChange> = Vec::new();
        let listeners = urls(config, "listen-peer-urls");
        if listeners.iter().any(|url| is_plain_http(url)) {
            peer_changes
                .push(("listen-peer-urls", join_urls(&listeners.iter().map(|url| to_https(url)).collect::<Vec<_>>())));
            peer_changes.push(("initial-advertise-peer-urls", Some(peer_url.to_owned())));
            peer_changes
                .extend(config.get("initial-cluster").map(|_| ("initial-cluster", Some(initial_cluster.to_owned()))));
        }
        let dual_config = config.with(&dual_changes)?;
        let peer_tls_config = dual_config.with(&peer_changes)?;
        Ok(Self {
            https_only: peer_tls_config.with(&https_only_changes)?,
            dual_protocol: dual_config,
            peer_tls: peer_tls_config,
        })
    }
}

pub(super) fn uses_tls(config: &MemberConfig, side: TlsSide) -> bool {
    let name = if side == TlsSide::Peer { "listen-peer-urls" } else { "listen-client-urls" };
    urls(config, name).iter().any(|url| url.starts_with("https://"))
}

/// The URLs of a setting, or etcd's default.
pub(super) fn urls(config: &MemberConfig, name: &str) -> Vec<String> {
    let default = match name {
        "listen-client-urls" => "http://localhost:2379",
        "listen-peer-urls" => "http://localhost:2380",
        _ => "",
    };
    let urls = config.get(name).unwrap_or(default).split(',').map(str::trim);
    urls.filter(|url| !url.is_empty()).map(str::to_owned).collect()
}

pub(super) fn is_plain_http(url: &str) -> bool {
    url.starts_with("http://")
}

/// The same address and port with TLS. Unix sockets are left as they are.
pub(super) fn to_https(url: &str) -> String {
    url.strip_prefix("http://").map_or_else(|| url.to_owned(), |rest| format!("https://{rest}"))
}

/// Joins URLs into a comma-separated setting value, without duplicates.
fn join_urls<'a>(urls: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let mut distinct: Vec<&str> = Vec::new();
    for url in urls {
        if !distinct.contains(&url.as_str()) {
            distinct.push(url);
        }
    }
    Some(distinct.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stages(config: &MemberConfig, advertised: &str) -> MigrationStages {
        MigrationStages::new(config, &[advertised.to_owned()], "https://db1:2380", "a=https://db1:2380")
            .expect("editable")
    }

    #[test]
    fn tls_migration_listens_on_https_before_advertising_the_https_client_url() {
        let config = MemberConfig::from_environment(
            "ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379,unix://s:0\nETCD_ADVERTISE_CLIENT_URLS=http://db1:2379\n\
             ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380\n",
        );
        let MigrationStages { dual_protocol: dual_config, peer_tls: peer_tls_config, https_only: https_only_config } =
            stages(&config, "http://db1:2379");
        assert_eq!(dual_config.get("listen-client-urls"), Some("http://0.0.0.0:2379,unix://s:0,https://0.0.0.0:2379"));
        assert_eq!(dual_config.get("listen-peer-urls"), Some("http://0.0.0.0:2380"));
        assert_eq!(peer_tls_config.get("listen-peer-urls"), Some("https://0.0.0.0:2380"));
        assert_eq!(peer_tls_config.get("advertise-client-urls"), Some("http://db1:2379"));
        assert_eq!(https_only_config.get("listen-client-urls"), Some("https://0.0.0.0:2379,unix://s:0"));
        assert_eq!(https_only_config.get("advertise-client-urls"), Some("https://db1:2379"));
        assert_eq!(https_only_config.get("initial-cluster"), None);
    }

    #[test]
    fn listener_that_already_uses_tls_keeps_its_certificate_files() {
        let config = MemberConfig::from_environment(
            "ETCD_LISTEN_CLIENT_URLS=https://10.0.0.1:2379\nETCD_CERT_FILE=/pki/a.crt\n",
        );
        let MigrationStages { dual_protocol: dual_config, peer_tls: peer_tls_config, https_only: https_only_config } =
            stages(&config, "https://db1:2379");
        assert_eq!((dual_config.get("cert-file"), dual_config.get("client-cert-auth")), (Some("/pki/a.crt"), None));
        assert_eq!(peer_tls_config.get("listen-peer-urls"), Some("https://localhost:2380"));
        assert!(dual_config.get("peer-cert-file").is_some() && peer_tls_config == https_only_config);
    }
}
