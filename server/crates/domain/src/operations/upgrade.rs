//! Changing a cluster's etcd version: the parameters, and the releases that lead from one version to another.

use crate::etcd::version::Version;
use crate::ids::ClusterId;
use crate::operations::install::BinarySource;
use serde::{Deserialize, Serialize};

/// The oldest release from which the console upgrades.
pub const OLDEST_UPGRADABLE_VERSION: Version = Version::new(3, 4, 0);

/// The minimum patch release that etcd's upgrade guides require before an upgrade to the next minor version.
const REQUIRED_PATCHES: [Version; 2] = [Version::new(3, 5, 32), Version::new(3, 6, 11)];

/// Parameters of `upgrade_cluster` and `downgrade_cluster`. Only `cluster` and `version` are required.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UpgradeParams {
    /// ID of the cluster to upgrade or downgrade.
    pub cluster: ClusterId,
    /// The etcd version that all members run afterwards.
    pub version: Version,
    /// The intermediate releases, in order. If omitted, the console calculates them from the available releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<Vec<Version>>,
    /// Source of the binaries: `download`, `push` or `package`. If omitted, the console chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<BinarySource>,
    /// Base download URL, with the upstream release layout; defaults to the console's setting if empty.
    #[serde(default)]
    pub download_url: String,
    /// Start the operation even if a check predicts that a client will stop working or lose its v2 data.
    #[serde(default)]
    pub ignore_client_checks: bool,
    /// Unique name for the directory on each host that keeps the replaced files; generated if empty.
    #[serde(default)]
    pub token: String,
}

impl UpgradeParams {
    /// The defaults for moving `cluster` to `version`.
    pub fn new(cluster: ClusterId, version: Version) -> Self {
        Self {
            cluster,
            version,
            via: None,
            source: None,
            download_url: String::new(),
            ignore_client_checks: false,
            token: String::new(),
        }
    }
}

/// Returns the required intermediate releases between two versions, in order. Each release can be replaced by a later
/// patch of the same minor version.
///
/// etcd changes one minor version at a time. A downgrade needs the same releases as the upgrade that it reverses.
pub fn intermediate_releases(from: Version, to: Version) -> Result<Vec<Version>, String> {
    let (low, high) = (from.min(to), from.max(to));
    if !to.is_installable() {
        return Err(format!("The console cannot install etcd {to}; use 3.5 or a later 3.x release"));
    }
    if from < OLDEST_UPGRADABLE_VERSION || from.major != to.major {
        return Err(format!("The cluster runs etcd {from}. Upgrade it to 3.4 manually first"));
    }
    let required = |minor| {
        REQUIRED_PATCHES
            .into_iter()
            .find(|required| required.minor == minor)
            .unwrap_or(Version::new(low.major, minor, 0))
    };
    let mut releases: Vec<Version> = (low.minor..high.minor).map(required).filter(|required| *required > low).collect();
    if to < from {
        releases.reverse();
    }
    Ok(releases)
}

/// Returns the releases to install after `from`, in order: those in `via` that are between the two versions, then `to`.
/// Fails if `via` is out of order or omits a required release.
pub fn upgrade_path(from: Version, via: &[Version], to: Version) -> Result<Vec<Version>, String> {
    let between = |version: &Version| from.min(to) < *version && *version < from.max(to);
    let path: Vec<Version> = via.iter().copied().filter(between).chain([to]).collect();
    let mut current = from;
    for &next in &path {
        if next == current || (current < next) != (from < to) {
            return Err(format!("List each release once, in order from {from} to {to}"));
        }
        if let Some(required) = intermediate_releases(current, next)?.first() {
            let (major, minor) = required.major_minor();
            return Err(format!(
                "The path from {current} to {next} must include {required} or a later {major}.{minor} release"
            ));
        }
        current = next;
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(text: &str) -> Vec<Version> {
        text.split_whitespace().map(|version| version.parse().expect("a version")).collect()
    }

    #[test]
    fn intermediate_releases_include_the_required_patch_of_each_minor_version() {
        for (from_to, expected) in [
            ("3.5.16 3.5.36", ""),
            ("3.4.23 3.5.16", ""),
            ("3.5.32 3.6.17", ""),
            ("3.5.31 3.6.0", "3.5.32"),
            ("3.6.5 3.7.4", "3.6.11"),
            ("3.5.36 3.7.4", "3.6.11"),
            ("3.4.23 3.7.4", "3.5.32 3.6.11"),
            ("3.6.17 3.8.0", "3.7.0"),
            ("3.7.4 3.6.17", ""),
            ("3.7.4 3.5.16", "3.6.11 3.5.32"),
        ] {
            let pair = versions(from_to);
            assert_eq!(intermediate_releases(pair[0], pair[1]), Ok(versions(expected)), "{from_to}");
        }
        for from_to in ["3.3.27 3.5.36", "3.5.36 3.4.45", "3.7.4 4.0.0"] {
            let pair = versions(from_to);
            assert!(intermediate_releases(pair[0], pair[1]).is_err(), "{from_to}");
        }
    }

    #[test]
    fn upgrade_path_must_include_the_required_intermediate_releases_in_order() {
        let (from, to) = (Version::new(3, 5, 33), Version::new(3, 7, 4));
        assert_eq!(upgrade_path(from, &versions("3.5.32 3.6.17"), to), Ok(versions("3.6.17 3.7.4")));
        assert_eq!(upgrade_path(to, &versions("3.6.17"), from), Ok(versions("3.6.17 3.5.33")));
        for via in ["", "3.6.10"] {
            assert!(upgrade_path(from, &versions(via), to).expect_err(via).contains("must include 3.6.11"));
        }
        assert!(upgrade_path(from, &versions("3.6.17 3.6.14"), to).expect_err("out of order").contains("in order"));
    }
}
