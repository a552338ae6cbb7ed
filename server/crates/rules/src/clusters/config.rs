//! Configuration drift: the files on a cluster's hosts, and how they differ from the expected configuration.
//!
//! Member-specific settings (name, URLs, peers) are compared with the cluster's confirmed membership. Shared settings
//! are compared with the value that a majority of members has, so adopted clusters are evaluated in the same way.

use quorate_domain::clusters::config::{Drift, is_member_specific};
use quorate_domain::etcd::settings::Settings;
use quorate_domain::etcd::version::Version;
use std::collections::BTreeSet;

pub const QUOTA_SETTING: &str = "quota-backend-bytes";
const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

/// The expected values of the member-specific settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedIdentity {
    pub name: String,
    pub peer_url: String,
    pub client_url: String,
    /// Comma-separated `name=peer URL` of all members; `None` if the member uses a discovery service.
    pub initial_cluster: Option<String>,
}

/// The value that a majority of `members` have, for each setting that they are expected to share.
pub fn majority_settings(members: &[&Settings]) -> Settings {
    let has_majority = |name: &String, value: &String| {
        2 * members.iter().filter(|member| member.get(name) == Some(value)).count() > members.len()
    };
    let all_settings = members.iter().flat_map(|member| member.iter());
    // A repair must never copy force-new-cluster to the remaining members.
    let is_shared = |name: &str| !is_member_specific(name) && name != "force-new-cluster";
    let common = all_settings.filter(|(name, value)| is_shared(name) && has_majority(name, value));
    common.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// The differences between a member's settings and the expected ones.
pub fn differences(settings: &Settings, identity: &ExpectedIdentity, shared: &Settings) -> Vec<Drift> {
    let mut drift = Vec::new();
    let mut expect = |key: &str, expected: &str, matches: &dyn Fn(&str) -> bool| {
        let value = settings.get(key).map_or("", String::as_str);
        // Skip a value with a shell command substitution, because the console cannot evaluate the substitution.
        if !(matches(value) || value.contains("$(") || (value.is_empty() && may_be_unset(key, expected))) {
            drift.push(Drift {
                subject: key.to_owned(),
                found: value.to_owned(),
                expected: expected.to_owned(),
                repairable: true,
            });
        }
    };
    let split_list = |text: &str| text.split(',').map(|part| part.trim().to_owned()).collect::<BTreeSet<String>>();
    expect("name", &identity.name, &|value| value == identity.name);
    if let Some(peers) = &identity.initial_cluster {
        expect("initial-cluster", peers, &|value| split_list(value) == split_list(peers));
    }
    expect("initial-cluster-state", "existing", &|value| value == "existing");
    expect("initial-advertise-peer-urls", &identity.peer_url, &|value| split_list(value).contains(&identity.peer_url));
    expect("advertise-client-urls", &identity.client_url, &|value| split_list(value).contains(&identity.client_url));
    for (key, majority_value) in shared {
        expect(key, majority_value, &|value| value == majority_value);
    }
    for (key, value) in settings.iter().filter(|(key, _)| !is_member_specific(key) && !shared.contains_key(*key)) {
        // Most members do not have this setting, so the user must decide which configuration is correct.
        drift.push(Drift { subject: key.clone(), found: value.clone(), expected: String::new(), repairable: false });
    }
    drift
}

/// Whether etcd's default for a setting serves as well as the `expected` value.
fn may_be_unset(key: &str, expected: &str) -> bool {
    match key {
        "name" => expected == "default",
        "initial-cluster" => !expected.contains(','),
        "initial-cluster-state" => true,
        "initial-advertise-peer-urls" => expected == "http://localhost:2380",
        "advertise-client-urls" => expected == "http://localhost:2379",
        _ => false,
    }
}

/// The quota that etcd enforces with these settings.
pub fn quota_bytes(settings: &Settings) -> u64 {
    match settings.get(QUOTA_SETTING).and_then(|value| value.parse::<i64>().ok()) {
        // A negative value disables the quota.
        Some(bytes) if bytes < 0 => u64::MAX,
        Some(bytes) if bytes > 0 => bytes.unsigned_abs(),
        _ => DEFAULT_QUOTA_BYTES,
    }
}

/// Returns the drift if the quota in `settings` is not the quota that the console set. A repair never lowers the quota,
/// because that could raise a NOSPACE alarm.
pub fn quota_drift(settings: &Settings, expected: u64) -> Option<Drift> {
    let found = settings.get(QUOTA_SETTING).map_or("", String::as_str);
    let actual = quota_bytes(settings);
    (actual != expected && !found.contains("$(")).then(|| Drift {
        subject: QUOTA_SETTING.into(),
        found: found.into(),
        expected: expected.to_string(),
        repairable: actual < expected,
    })
}

/// Returns the drift if the installed version is not the expected version.
pub fn version_drift(installed: Option<Version>, expected: Version) -> Option<Drift> {
    (installed != Some(expected)).then(|| Drift {
        subject: "version".into(),
        found: installed.map_or_else(String::new, |v| v.to_string()),
        expected: expected.to_string(),
        repairable: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn identity() -> ExpectedIdentity {
        ExpectedIdentity {
            name: "lab1".into(),
            peer_url: "http://10.0.0.1:2380".into(),
            client_url: "http://10.0.0.1:2379".into(),
            initial_cluster: Some("lab1=http://10.0.0.1:2380,lab2=http://10.0.0.2:2380".into()),
        }
    }

    fn settings(overrides: &[(&str, &str)]) -> Settings {
        let defaults = [
            ("name", "lab1"),
            ("initial-cluster-state", "existing"),
            ("initial-cluster", "lab2=http://10.0.0.2:2380,lab1=http://10.0.0.1:2380"),
            ("initial-advertise-peer-urls", "http://10.0.0.1:2380"),
            ("advertise-client-urls", "http://10.0.0.1:2379"),
            ("quota-backend-bytes", "5"),
        ];
        defaults.iter().chain(overrides).map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn settings_that_differ_from_the_majority_are_reported_as_drift() {
        let (a, b) = (settings(&[]), settings(&[("quota-backend-bytes", "1"), ("log-level", "debug")]));
        let shared = majority_settings(&[&a, &a, &b]);
        assert_eq!(differences(&a, &identity(), &shared), []);
        let drift = differences(&b, &identity(), &shared);
        let subjects: Vec<(&str, bool)> = drift.iter().map(|d| (d.subject.as_str(), d.repairable)).collect();
        assert_eq!(subjects, [("quota-backend-bytes", true), ("log-level", false)]);
    }

    #[test]
    fn drift_detects_stale_initial_cluster_and_bootstrap_state() {
        let old = settings(&[("initial-cluster-state", "new"), ("initial-cluster", "lab1=http://10.0.0.1:2380")]);
        let subjects: Vec<String> =
            differences(&old, &identity(), &BTreeMap::new()).into_iter().map(|d| d.subject).collect();
        assert_eq!(subjects, ["initial-cluster", "initial-cluster-state", "quota-backend-bytes"]);
    }

    #[test]
    fn different_paths_and_bootstrap_methods_are_not_drift() {
        let first = settings(&[("discovery-srv", "example.net"), ("cert-file", "/etc/ssl/lab1.pem")]);
        let later = settings(&[("cert-file", "/etc/ssl/lab3.pem"), ("wal-dir", "/wal")]);
        let shared = majority_settings(&[&first, &first, &later]);
        assert_eq!(differences(&later, &identity(), &shared), []);
        assert_eq!(differences(&first, &identity(), &shared), []);
    }

    #[test]
    fn quota_drift_is_repairable_only_if_the_repair_raises_the_quota() {
        let repairable = |found: &str, expected: u64| {
            quota_drift(&settings(&[(QUOTA_SETTING, found)]), expected).map(|drift| drift.repairable)
        };
        assert_eq!([repairable("5", 5), repairable("", 2 << 30), repairable("0", 2 << 30)], [None; 3]);
        assert_eq!([repairable("4", 5), repairable("", 4 << 30)], [Some(true); 2]);
        assert_eq!([repairable("6", 5), repairable("-1", 5)], [Some(false); 2]);
    }
}
