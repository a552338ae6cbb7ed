//! Bulk actions on hosts: selection, labelling and checks. Shared by the server and the browser.

use crate::clusters::fleet::Filter;
use crate::hosts::{Contact, HostSummary, Trust};
use crate::ids::HostId;
use crate::names::normalize_labels;
use crate::operations::plan::{Check, Verdict};
use serde::{Deserialize, Serialize};

/// A selection of registered hosts. Omitting both fields selects all hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = HostsWanted))]
pub struct HostSelection {
    /// Only hosts with these IDs.
    #[serde(default)]
    pub hosts: Option<Vec<HostId>>,
    /// Only hosts that match this filter: space-separated terms, `env=prod` for a label, `check=clock` for a check that
    /// did not pass, and a leading `-` to exclude matches.
    #[serde(default)]
    pub filter: Option<String>,
}

impl HostSelection {
    /// Returns the selected hosts.
    pub fn select(&self, mut hosts: Vec<HostSummary>) -> Vec<HostSummary> {
        if let Some(ids) = &self.hosts {
            hosts.retain(|host| ids.contains(&host.id));
        }
        let filter = Filter::parse(self.filter.as_deref().unwrap_or_default());
        hosts.retain(|host| host_matches(&filter, host, &host_problem_names(host, &host.checks())));
        hosts
    }
}

/// The progress of a bulk host check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = HostSweep))]
pub struct BulkCheckProgress {
    /// Number of hosts checked.
    pub done: u32,
    /// Total number of hosts; 0 if no bulk check has run since the console started.
    #[serde(rename = "of")]
    pub total: u32,
    /// Number of hosts that could not be checked because they were unreachable or their host key is not trusted.
    pub failed: u32,
    /// Whether the check is running. A check that is neither running nor complete was cancelled.
    pub running: bool,
}

/// Returns the reasons why a host is not ready, as names for `check=` filter terms: a host key problem, a failed
/// connection, or else the `checks` that did not pass.
pub fn host_problem_names(host: &HostSummary, checks: &[Check]) -> Vec<String> {
    let single = |name: &str| vec![name.to_owned()];
    match (&host.trust, &host.contact) {
        (Trust::Changed { .. }, _) => single("key_changed"),
        (Trust::Waiting { offered }, Contact::Failed { .. }) if offered.is_empty() => single("no_way_in"),
        (Trust::Waiting { offered }, _) if offered.is_empty() => Vec::new(),
        (Trust::Waiting { .. }, _) => single("key_waits"),
        (Trust::Trusted { .. }, Contact::Failed { .. }) => single("no_way_in"),
        (Trust::Trusted { .. }, _) => {
            checks.iter().filter(|check| check.verdict != Verdict::Pass).map(|check| check.name.clone()).collect()
        }
    }
}

/// Whether a host matches `filter`. Terms match its name, labels, SSH target, system, addresses and last connection
/// error. `free` matches a host without a cluster or operation, and `ready` a host without problems or an
/// unmanaged etcd.
pub fn host_matches(filter: &Filter, host: &HostSummary, problems: &[String]) -> bool {
    if filter.is_empty() {
        return true;
    }
    let mut labels = host.labels.clone();
    labels.extend(problems.iter().map(|name| format!("check={name}")));
    let mut searchable = vec![host.name.clone(), host.target(), labels.join(" ")];
    if let Some(facts) = &host.facts {
        searchable.extend([facts.hostname.clone(), facts.os.clone(), facts.kernel.clone(), facts.addresses.join(" ")]);
        searchable.extend(facts.etcd.binary_version.map(|version| format!("etcd {version}")));
    }
    match &host.contact {
        Contact::Failed { reason, .. } => searchable.push(reason.clone()),
        Contact::Ok { .. } if host.runs_unmanaged_etcd() => searchable.push("runs etcd".into()),
        Contact::Ok { .. } if problems.is_empty() && host.facts.is_some() => searchable.push("ready".into()),
        _ => {}
    }
    searchable.push(if host.cluster.is_none() && host.operation.is_none() { "free" } else { "in use" }.into());
    filter.matches(&labels, &searchable.join(" ").to_lowercase())
}

/// Returns the key of a `key=value` label.
pub fn label_key(label: &str) -> Option<&str> {
    label.split_once('=').map(|(key, _)| key)
}

/// Adds or replaces the labels in `set`, and removes the keys in `remove`.
pub fn update_labels(labels: &[String], set: &[String], remove: &[String]) -> Result<Vec<String>, String> {
    let set = normalize_labels(set)?;
    let is_removed = |label: &String| {
        let key = label_key(label);
        remove.iter().any(|dropped| key == Some(dropped.trim())) || set.iter().any(|new| label_key(new) == key)
    };
    let mut updated: Vec<String> = labels.iter().filter(|label| !is_removed(label)).cloned().collect();
    updated.extend(set.iter().cloned());
    normalize_labels(&updated)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::ClusterId;
    use crate::operations::preflight::sample;
    use crate::time::Timestamp;

    fn host() -> HostSummary {
        let contact = Contact::Ok { at: Timestamp(1) };
        let labels = vec!["env=prod".into(), "rack=4a".into()];
        HostSummary { contact, labels, facts: Some(sample::facts()), ..sample::host() }
    }

    fn matches(host: &HostSummary, query: &str) -> bool {
        host_matches(&Filter::parse(query), host, &host_problem_names(host, &host.checks()))
    }

    #[test]
    fn host_filter_matches_labels_text_and_failed_checks() {
        let mut host = host();
        for query in ["", "lab1", "env=prod -rack=5", "rack= debian", "10.77.0.11", "ready free", "-check="] {
            assert!(matches(&host, query), "{query}");
        }
        assert!(!matches(&host, "env=test") && !matches(&host, "check=clock"));
        host.cluster = Some(ClusterId::from_random([1; 10]));
        assert!(!matches(&host, "free") && matches(&host, "ready"));
        host.facts.as_mut().expect("facts").clock_offset_millis = 9000;
        assert!(matches(&host, "check=clock") && matches(&host, "check= rack=4a") && !matches(&host, "ready"));
        host.contact = Contact::Failed { at: Timestamp(2), reason: "lab1 refused the connection".into() };
        assert!(matches(&host, "check=no_way_in refused") && !matches(&host, "check=clock"));
    }

    #[test]
    fn unconfirmed_or_changed_host_key_is_listed_as_a_host_problem() {
        let key =
            crate::hosts::HostKey { algorithm: String::new(), fingerprint: "a".into(), public_key: String::new() };
        let problems = |trust| host_problem_names(&HostSummary { trust, ..host() }, &[]);
        assert_eq!(
            problems(Trust::Waiting { offered: vec![] }),
            Vec::<String>::new(),
            "the host key scan is still pending"
        );
        assert_eq!(problems(Trust::Waiting { offered: vec![key.clone()] }), ["key_waits"]);
        assert_eq!(problems(Trust::Changed { pinned: vec![key.clone()], offered: vec![key] }), ["key_changed"]);
    }

    #[test]
    fn selects_hosts_by_id_and_filter() {
        let other = HostSummary { id: HostId::from_random([2; 10]), labels: vec![], ..host() };
        let all = vec![host(), other.clone()];
        let count_selected = |hosts: Option<Vec<HostId>>, filter: Option<&str>| {
            let selection = HostSelection { hosts, filter: filter.map(str::to_owned) };
            selection.select(all.clone()).len()
        };
        assert_eq!(
            (count_selected(None, None), count_selected(None, Some("env=prod")), count_selected(Some(vec![]), None)),
            (2, 1, 0)
        );
        assert_eq!(count_selected(Some(vec![other.id]), Some("env=prod")), 0);
    }

    #[test]
    fn updating_labels_keeps_the_other_labels() {
        let change = |set: &[&str], remove: &[&str]| {
            let owned = |all: &[&str]| all.iter().map(|&label| label.to_owned()).collect::<Vec<_>>();
            update_labels(&host().labels, &owned(set), &owned(remove))
        };
        assert_eq!(change(&["rack=5", "team=db"], &[]).expect("labels"), ["env=prod", "rack=5", "team=db"]);
        assert_eq!(change(&[], &["rack", "nowhere"]).expect("labels"), ["env=prod"]);
        assert!(change(&["rack"], &[]).expect_err("no value").contains("key=value"));
    }
}
