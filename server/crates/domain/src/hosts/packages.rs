//! Maps a package manager's etcd packages to etcd releases. A package counts as a release only if its version names
//! that release. `remote::packages` queries a host, and `operations::steps::packages` installs.

use crate::etcd::version::Version;
use serde::{Deserialize, Serialize};

/// A package manager.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum PackageManager {
    /// Debian, Ubuntu.
    Apt,
    /// Fedora, RHEL and derivatives.
    Dnf,
}

impl PackageManager {
    pub fn name(self) -> &'static str {
        match self {
            Self::Apt => "apt",
            Self::Dnf => "dnf",
        }
    }

    /// Returns the command that refreshes the package index.
    pub fn refresh_command(self) -> &'static str {
        match self {
            Self::Apt => "apt-get update",
            Self::Dnf => "dnf makecache",
        }
    }

    /// Returns the alternative sets of packages that provide etcd, in order of preference.
    fn package_sets(self) -> &'static [&'static [&'static str]] {
        match self {
            Self::Apt => &[&["etcd-server", "etcd-client"], &["etcd"]],
            Self::Dnf => &[&["etcd"]],
        }
    }
}

/// The etcd packages known to a host's package manager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Packages {
    /// The package manager.
    pub manager: PackageManager,
    /// Whether the package manager can hold a package at its version. dnf needs a plugin for this.
    pub can_hold: bool,
    /// Installed or available etcd packages.
    pub packages: Vec<Package>,
}

/// An etcd package that is installed on a host or available to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Package {
    /// Package name.
    pub name: String,
    /// The installed version, in the package manager's format.
    pub installed: Option<String>,
    /// Whether the package is held at its version.
    pub held: bool,
    /// Available versions, preferred first.
    pub offered: Vec<String>,
}

/// A package pinned to the version to install.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinnedPackage {
    pub name: String,
    /// The version to install, in the package manager's format.
    pub version: String,
    /// The currently installed version.
    pub installed: Option<String>,
    /// Whether the package is held at the installed version.
    pub held: bool,
}

impl Packages {
    /// Returns the packages that provide `etcd_version`, or `None` if they are not available.
    pub fn for_release(&self, etcd_version: Version) -> Option<Vec<PinnedPackage>> {
        let pinned = |name: &&str| {
            let package = self.packages.iter().find(|package| package.name == **name)?;
            let mut versions = package.installed.iter().chain(&package.offered);
            Some(PinnedPackage {
                name: package.name.clone(),
                version: versions.find(|version| parse_release(version) == Some(etcd_version))?.clone(),
                installed: package.installed.clone(),
                held: package.held,
            })
        };
        self.manager.package_sets().iter().find_map(|names| names.iter().map(pinned).collect())
    }

    /// Returns the installable etcd releases, newest first.
    pub fn releases(&self) -> Vec<Version> {
        let versions = self.packages.iter().flat_map(|package| package.installed.iter().chain(&package.offered));
        let mut releases: Vec<Version> = versions.filter_map(|version| parse_release(version)).collect();
        releases.retain(|version| version.is_installable() && self.for_release(*version).is_some());
        releases.sort_unstable_by(|a, b| b.cmp(a));
        releases.dedup();
        releases
    }
}

/// Returns the releases that all of these hosts can install, newest first.
pub fn shared_releases<'a>(hosts: impl IntoIterator<Item = Option<&'a Packages>>) -> Vec<Version> {
    let releases_of = |packages: Option<&Packages>| packages.map(Packages::releases).unwrap_or_default();
    let mut hosts = hosts.into_iter();
    let mut shared = hosts.next().map(releases_of).unwrap_or_default();
    for host in hosts {
        let host_releases = releases_of(host);
        shared.retain(|version| host_releases.contains(version));
    }
    shared
}

/// Parses the etcd release from a package version: `2:3.5.16+dfsg-4` is 3.5.16. Pre-releases and snapshots, such as
/// `3.6.0~rc1`, return `None`.
fn parse_release(version: &str) -> Option<Version> {
    let upstream = version.split_once(':').map_or(version, |(_, upstream)| upstream);
    upstream.split(['-', '+']).next()?.parse().ok()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn package(name: &str, installed: Option<&str>, offered: &[&str]) -> Package {
        Package {
            name: name.into(),
            installed: installed.map(str::to_owned),
            held: false,
            offered: offered.iter().map(|version| (*version).to_owned()).collect(),
        }
    }

    pub(crate) fn apt(packages: Vec<Package>) -> Packages {
        Packages { manager: PackageManager::Apt, can_hold: true, packages }
    }

    const V3_5_16: Version = Version::new(3, 5, 16);

    #[test]
    fn parses_the_release_from_a_package_version() {
        for (version, expected) in [
            ("3.5.16-4", Some(V3_5_16)),
            ("2:3.5.16+dfsg-1ubuntu0.24.04.1", Some(V3_5_16)),
            ("3.5.16-1.fc41", Some(V3_5_16)),
            ("3.4.23-4+b4", Some(Version::new(3, 4, 23))),
            ("3.5.16~rc1-1", None),
            ("3.5.16^20260101git-1", None),
            ("3.5-1", None),
            ("", None),
        ] {
            assert_eq!(parse_release(version), expected, "{version}");
        }
    }

    #[test]
    fn server_and_client_packages_must_have_the_same_release() {
        let offers = ["3.5.30-2", "3.5.16-4", "3.4.23-4+b4"];
        let split_packages =
            apt(vec![package("etcd-server", None, &offers), package("etcd-client", None, &offers[1..])]);
        let pins = split_packages.for_release(V3_5_16).expect("offered");
        let specs: Vec<String> = pins.iter().map(|pin| format!("{}={}", pin.name, pin.version)).collect();
        assert_eq!(specs, ["etcd-server=3.5.16-4", "etcd-client=3.5.16-4"]);
        assert_eq!(split_packages.for_release(Version::new(3, 5, 30)), None, "the client is missing");
        assert_eq!(split_packages.releases(), [V3_5_16], "3.4 is not installable");
        let single_package =
            apt(vec![package("etcd", None, &["3.5.16-1"]), package("etcd-client", None, &["3.5.15-1"])]);
        assert_eq!(single_package.for_release(V3_5_16).expect("offered").len(), 1);
    }

    #[test]
    fn available_releases_include_an_installed_version_that_the_repository_no_longer_offers() {
        let packages = apt(vec![package("etcd", Some("3.5.16-1"), &["3.5.30-1"])]);
        assert_eq!(
            packages.for_release(V3_5_16).expect("the installed package")[0].installed.as_deref(),
            Some("3.5.16-1")
        );
        assert_eq!(packages.releases(), [Version::new(3, 5, 30), V3_5_16]);
    }

    #[test]
    fn shared_releases_include_only_versions_available_on_every_host() {
        let apt_host = apt(vec![package("etcd", None, &["3.5.30-1", "3.5.16-1"])]);
        let dnf_host =
            Packages { manager: PackageManager::Dnf, ..apt(vec![package("etcd", None, &["3.5.16-1.fc41"])]) };
        assert_eq!(shared_releases([Some(&apt_host), Some(&dnf_host)]), [V3_5_16]);
        assert_eq!(shared_releases([Some(&apt_host), None]), []);
        assert_eq!(shared_releases([]), []);
    }
}
