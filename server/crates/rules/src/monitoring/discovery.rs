//! Scrape targets in the format of Prometheus's HTTP service discovery.

use crate::monitoring::listeners::{MetricsListeners, is_reachable_only_locally, resolve_listener_url};
use quorate_domain::clusters::{ClusterView, client_url};
use serde::Serialize;
use std::collections::BTreeMap;

/// One etcd member as a Prometheus target group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TargetGroup {
    /// Host and port at which the member serves `/metrics`.
    pub targets: Vec<String>,
    /// `cluster`, `__scheme__`, and `__meta_quorate_*` labels for relabeling.
    pub labels: BTreeMap<String, String>,
}

/// A cluster's `key=value` labels, with each key prefixed and reduced to the characters that Prometheus allows.
pub fn prometheus_labels(prefix: &str, labels: &[String]) -> BTreeMap<String, String> {
    let name = |key: &str| format!("{prefix}{}", key.replace(|c: char| !c.is_ascii_alphanumeric(), "_"));
    labels.iter().filter_map(|label| label.split_once('=')).map(|(key, value)| (name(key), value.to_owned())).collect()
}

/// All members that have a client URL. Members that are down are included, so that Prometheus reports them.
pub fn target_groups(view: &ClusterView, listeners: &MetricsListeners) -> Vec<TargetGroup> {
    let groups = view.members.iter().filter_map(|member| {
        let client = client_url(&member.client_urls, &member.peer_urls, None)?;
        let listener = listeners.get(&member.name).map(|listener| resolve_listener_url(listener, &client));
        let url = listener.filter(|url| !is_reachable_only_locally(url, &client)).unwrap_or(client);
        let (scheme, address) = url.split_once("://").filter(|(scheme, _)| scheme.starts_with("http"))?;
        let mut labels = prometheus_labels("__meta_quorate_label_", &view.notes.labels);
        let builtin_labels = [
            ("cluster", view.name.as_str()),
            // The member name is only a meta label, because etcd's alerting rules treat targets as separate clusters if
            // they differ in any label other than `instance`.
            ("__meta_quorate_member", member.name.as_str()),
            ("__scheme__", scheme),
            ("__meta_quorate_cluster_id", view.id.as_str()),
        ];
        labels.extend(builtin_labels.map(|(name, value)| (name.to_owned(), value.to_owned())));
        Some(TargetGroup { targets: vec![address.trim_end_matches('/').to_owned()], labels })
    });
    groups.collect()
}
