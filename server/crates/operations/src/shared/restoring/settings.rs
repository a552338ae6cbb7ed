//! Derives a member's settings during and after a restore, without I/O.

use crate::plan::config::settings::{DEFAULT_LISTENER, data_dir, name};
use crate::plan::config::{MemberConfig, SettingChange};
use crate::planner::observe::LOOPBACK;
use crate::shared::membership;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::names::split_url;
use std::path::Path;

/// Returns the member's final configuration, and the loopback-only one that it uses until the cluster is opened to
/// clients.
///
/// Fails if the configuration belongs to another member, would undo the restore, or cannot be changed.
pub(crate) fn open_and_loopback_only_configs(
    member: &ClusterMemberRecord,
    config: &MemberConfig,
    initial_cluster: &str,
    token: &str,
) -> Result<(MemberConfig, MemberConfig), String> {
    if config.get("force-new-cluster").is_some_and(|value| value != "false") {
        return Err("force-new-cluster is set, which creates a single-member cluster at every start".into());
    }
    if name(config) != member.name {
        return Err(format!("name is {}, expected {}", name(config), member.name));
    }
    if Path::new(&data_dir(config)) != Path::new(&member.data_dir) {
        return Err(format!("data-dir is {}, expected {}", data_dir(config), member.data_dir));
    }
    let (_, port) = split_url(&member.client_url)?;
    let listeners = config.get("listen-client-urls").unwrap_or(DEFAULT_LISTENER);
    if !config.has_own_network()
        && member.layout.route.is_none()
        && !listeners.split(',').any(|url| split_url(url.trim()).is_ok_and(|(_, listen_port)| listen_port == port))
    {
        return Err(format!("the member does not listen on the expected client port {port}"));
    }
    // etcd rejects initial-cluster together with discovery, and needs neither once it has data.
    let mut changes: Vec<SettingChange<'_>> = Vec::new();
    if config.discovery().is_empty() {
        changes.extend(membership::existing_cluster_settings(initial_cluster));
    }
    changes.push(("initial-cluster-token", Some(token.to_owned())));
    let open = config.with(&changes)?;
    let local = |key: &'static str| Some((key, Some(to_loopback_urls(config.get(key)?))));
    let local: Vec<SettingChange<'_>> =
        ["listen-client-urls", "listen-client-http-urls"].into_iter().filter_map(local).collect();
    let closed = open.with(&local)?;
    Ok((open, without_initial_corrupt_check(&closed).unwrap_or(closed)))
}

/// Members that start together wait seven seconds for each other's hash. They still compare their hashes when they restart
/// one by one to serve clients.
fn without_initial_corrupt_check(config: &MemberConfig) -> Option<MemberConfig> {
    let switches = [
        ("experimental-initial-corrupt-check", "true", "false"),
        ("feature-gates", "InitialCorruptCheck=true", "InitialCorruptCheck=false"),
    ];
    let change = switches.into_iter().find_map(|(name, on, off)| {
        Some((name, Some(config.get(name).filter(|value| value.contains(on))?.replace(on, off))))
    })?;
    config.with(&[change]).ok()
}

/// Rewrites listen URLs to loopback and removes duplicates. Unix sockets are already local and stay unchanged.
pub(crate) fn to_loopback_urls(urls: &str) -> String {
    let mut local: Vec<String> = Vec::new();
    for url in urls.split(',').map(str::trim) {
        let loopback_url = match (url.split_once("://"), split_url(url)) {
            (Some((scheme @ ("http" | "https"), _)), Ok((_, port))) => format!("{scheme}://{LOOPBACK}:{port}"),
            _ => url.to_owned(),
        };
        if !local.contains(&loopback_url) {
            local.push(loopback_url);
        }
    }
    local.join(",")
}
