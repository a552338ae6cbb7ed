//! Many hosts at once: finding some of them, labelling them, looking at them. Invariant: as in `filter`: pure, and the same on the
//! server and in the browser.

use super::{Filter, tidy_labels};
use crate::{
    host::{Contact, HostSummary, Trust},
    ids::HostId,
    plan::{Check, Verdict},
};
use serde::{Deserialize, Serialize};

/// A selection of registered hosts. Omitting both fields selects all hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct HostsWanted {
    /// Only hosts with these IDs.
    #[serde(default)]
    pub hosts: Option<Vec<HostId>>,
    /// Only hosts that match this filter: space-separated terms, `env=prod` for a label, `check=clock` for a check that
    /// did not pass, and a leading `-` to exclude matches.
    #[serde(default)]
    pub filter: Option<String>,
}

impl HostsWanted {
    /// Those of `hosts` that are meant.
    pub fn pick(&self, mut hosts: Vec<HostSummary>) -> Vec<HostSummary> {
        if let Some(wanted) = &self.hosts {
            hosts.retain(|host| wanted.contains(&host.id));
        }
        let filter = Filter::parse(self.filter.as_deref().unwrap_or_default());
        hosts.retain(|host| host_passes(&filter, host, &troubles(host, &host.checks())));
        hosts
    }
}

/// The progress of a bulk host check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostSweep {
    /// Number of hosts checked.
    pub done: u32,
    /// Total number of hosts; 0 if no bulk check has run since the console started.
    pub of: u32,
    /// Number of hosts that could not be checked because they were unreachable or their host key is not trusted.
    pub failed: u32,
    /// Whether the check is running. A check that is neither running nor complete was cancelled.
    pub running: bool,
}

/// What keeps a host from being ready, by the names that a filter knows as `check=clock`: its key, that it was not reached, or else
/// those of `checks` that it does not pass.
pub fn troubles(host: &HostSummary, checks: &[Check]) -> Vec<String> {
    let one = |name: &str| vec![name.to_owned()];
    match (&host.trust, &host.contact) {
        (Trust::Changed { .. }, _) => one("key_changed"),
        (Trust::Waiting { offered }, Contact::Failed { .. }) if offered.is_empty() => one("no_way_in"),
        (Trust::Waiting { offered }, _) if offered.is_empty() => Vec::new(),
        (Trust::Waiting { .. }, _) => one("key_waits"),
        (Trust::Trusted { .. }, Contact::Failed { .. }) => one("no_way_in"),
        (Trust::Trusted { .. }, _) => {
            checks.iter().filter(|check| check.verdict != Verdict::Pass).map(|check| check.name.clone()).collect()
        }
    }
}

/// Whether `filter` lets a host through that has these troubles. Words are looked for in its name, labels, way in, system, addresses
/// and what the last contact came to; a host that carries no cluster is `free`, one without troubles `ready`.
pub fn host_passes(filter: &Filter, host: &HostSummary, troubles: &[String]) -> bool {
    if filter.is_empty() {
        return true;
    }
    let mut labels = host.labels.clone();
    labels.extend(troubles.iter().map(|name| format!("check={name}")));
    let mut words = vec![host.name.clone(), host.target(), labels.join(" ")];
    if let Some(facts) = &host.facts {
        words.extend([facts.hostname.clone(), facts.os.clone(), facts.kernel.clone(), facts.addresses.join(" ")]);
        words.extend(facts.etcd.binary_version.map(|version| format!("etcd {version}")));
    }
    match &host.contact {
        Contact::Failed { reason, .. } => words.push(reason.clone()),
        Contact::Ok { .. } if troubles.is_empty() && host.facts.is_some() => words.push("ready".into()),
        _ => {}
    }
    words.push(if host.cluster.is_none() && host.operation.is_none() { "free" } else { "in use" }.into());
    filter.matches(&labels, &words.join(" ").to_lowercase())
}

/// The key of a label; none for what is no label.
pub fn label_key(label: &str) -> Option<&str> {
    label.split_once('=').map(|(key, _)| key)
}

/// `labels` with those of `set` in place of what had their keys, and without the keys of `drop`.
///
/// # Errors
/// What is wrong with one of `set`, or that there would be too many.
pub fn relabelled(labels: &[String], set: &[String], drop: &[String]) -> Result<Vec<String>, String> {
    let set = tidy_labels(set)?;
    let goes = |label: &String| {
        let key = label_key(label);
        drop.iter().any(|dropped| key == Some(dropped.trim())) || set.iter().any(|new| label_key(new) == key)
    };
    let mut left: Vec<String> = labels.iter().filter(|label| !goes(label)).cloned().collect();
    left.extend(set.iter().cloned());
    tidy_labels(&left)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ids::ClusterId, preflight::sample, time::Timestamp};

    fn host() -> HostSummary {
        let contact = Contact::Ok { at: Timestamp(1) };
        let labels = vec!["env=prod".into(), "rack=4a".into()];
        HostSummary { contact, labels, facts: Some(sample::facts()), ..sample::host() }
    }

    fn finds(host: &HostSummary, query: &str) -> bool {
        host_passes(&Filter::parse(query), host, &troubles(host, &host.checks()))
    }

    #[test]
    fn a_host_is_found_by_labels_by_words_and_by_what_is_wrong_with_it() {
        let mut host = host();
        for query in ["", "lab1", "env=prod -rack=5", "rack= debian", "10.77.0.11", "ready free", "-check="] {
            assert!(finds(&host, query), "{query}");
        }
        assert!(!finds(&host, "env=test") && !finds(&host, "check=clock"));
        host.cluster = Some(ClusterId::from_random([1; 10]));
        assert!(!finds(&host, "free") && finds(&host, "ready"));
        host.facts.as_mut().expect("facts").clock_offset_millis = 9000;
        assert!(finds(&host, "check=clock") && finds(&host, "check= rack=4a") && !finds(&host, "ready"));
        host.contact = Contact::Failed { at: Timestamp(2), reason: "lab1 refused the connection".into() };
        assert!(finds(&host, "check=no_way_in refused") && !finds(&host, "check=clock"));
    }

    #[test]
    fn what_a_person_has_to_decide_comes_before_all_else() {
        let key = crate::host::HostKey { algorithm: String::new(), fingerprint: "a".into(), public_key: String::new() };
        let of = |trust| troubles(&HostSummary { trust, ..host() }, &[]);
        assert_eq!(of(Trust::Waiting { offered: vec![] }), Vec::<String>::new(), "its key is on its way");
        assert_eq!(of(Trust::Waiting { offered: vec![key.clone()] }), ["key_waits"]);
        assert_eq!(of(Trust::Changed { pinned: vec![key.clone()], offered: vec![key] }), ["key_changed"]);
    }

    #[test]
    fn hosts_are_meant_by_id_by_filter_by_both_or_all() {
        let other = HostSummary { id: HostId::from_random([2; 10]), labels: vec![], ..host() };
        let all = vec![host(), other.clone()];
        let pick = |hosts: Option<Vec<HostId>>, filter: Option<&str>| {
            let wanted = HostsWanted { hosts, filter: filter.map(str::to_owned) };
            wanted.pick(all.clone()).len()
        };
        assert_eq!((pick(None, None), pick(None, Some("env=prod")), pick(Some(vec![]), None)), (2, 1, 0));
        assert_eq!(pick(Some(vec![other.id]), Some("env=prod")), 0);
    }

    #[test]
    fn many_are_labelled_without_losing_what_else_they_have() {
        let change = |set: &[&str], drop: &[&str]| {
            let owned = |all: &[&str]| all.iter().map(|&one| one.to_owned()).collect::<Vec<_>>();
            relabelled(&host().labels, &owned(set), &owned(drop))
        };
        assert_eq!(change(&["rack=5", "team=db"], &[]).expect("labels"), ["env=prod", "rack=5", "team=db"]);
        assert_eq!(change(&[], &["rack", "nowhere"]).expect("labels"), ["env=prod"]);
        assert!(change(&["rack"], &[]).expect_err("no value").contains("key=value"));
    }
}
