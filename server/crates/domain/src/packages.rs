//! etcd as a host's package manager has it: which packages make which release. Invariant: pure; a package counts as a release only
//! when its version says so. Asking a host is `remote::packages`, installing is `operations::steps::packages`.

use crate::version::Version;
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
    /// Its command.
    pub fn name(self) -> &'static str {
        match self {
            Self::Apt => "apt",
            Self::Dnf => "dnf",
        }
    }

    /// How a person has it look for packages anew.
    pub fn refresh(self) -> &'static str {
        match self {
            Self::Apt => "apt-get update",
            Self::Dnf => "dnf makecache",
        }
    }

    /// Names of packages that together are etcd; the first that are offered are taken.
    fn sets(self) -> &'static [&'static [&'static str]] {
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

/// A package.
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

/// A package in the one version that an install wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pinned {
    /// Its name.
    pub name: String,
    /// The version, as the manager writes it.
    pub version: String,
    /// The version that is installed.
    pub installed: Option<String>,
    /// It is held at that one.
    pub held: bool,
}

impl Packages {
    /// The packages that make the release `wanted`; none when they are not offered.
    pub fn of(&self, wanted: Version) -> Option<Vec<Pinned>> {
        let pinned = |name: &&str| {
            let package = self.packages.iter().find(|package| package.name == **name)?;
            let mut known = package.installed.iter().chain(&package.offered);
            Some(Pinned {
                name: package.name.clone(),
                version: known.find(|version| release(version) == Some(wanted))?.clone(),
                installed: package.installed.clone(),
                held: package.held,
            })
        };
        self.manager.sets().iter().find_map(|names| names.iter().map(pinned).collect())
    }

    /// The releases that can be installed from it, newest first.
    pub fn releases(&self) -> Vec<Version> {
        let known = self.packages.iter().flat_map(|package| package.installed.iter().chain(&package.offered));
        let mut releases: Vec<Version> = known.filter_map(|version| release(version)).collect();
        releases.retain(|version| version.installable() && self.of(*version).is_some());
        releases.sort_unstable_by(|a, b| b.cmp(a));
        releases.dedup();
        releases
    }
}

/// The releases that every one of these hosts can install, newest first.
pub fn shared_releases<'a>(hosts: impl IntoIterator<Item = Option<&'a Packages>>) -> Vec<Version> {
    let of = |packages: Option<&Packages>| packages.map(Packages::releases).unwrap_or_default();
    let mut hosts = hosts.into_iter();
    let mut shared = hosts.next().map(of).unwrap_or_default();
    for host in hosts {
        let theirs = of(host);
        shared.retain(|version| theirs.contains(version));
    }
    shared
}

/// The release that a package's version names: `2:3.5.16+dfsg-4` is 3.5.16, and what comes before or beside a release
/// (`3.6.0~rc1`) is none.
fn release(version: &str) -> Option<Version> {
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

    const V16: Version = Version::new(3, 5, 16);

    #[test]
    fn a_packages_version_names_its_release() {
        for (version, wanted) in [
            ("3.5.16-4", Some(V16)),
            ("2:3.5.16+dfsg-1ubuntu0.24.04.1", Some(V16)),
            ("3.5.16-1.fc41", Some(V16)),
            ("3.4.23-4+b4", Some(Version::new(3, 4, 23))),
            ("3.5.16~rc1-1", None),
            ("3.5.16^20260101git-1", None),
            ("3.5-1", None),
            ("", None),
        ] {
            assert_eq!(release(version), wanted, "{version}");
        }
    }

    #[test]
    fn server_and_client_are_taken_in_one_release() {
        let offers = ["3.5.30-2", "3.5.16-4", "3.4.23-4+b4"];
        let both = apt(vec![package("etcd-server", None, &offers), package("etcd-client", None, &offers[1..])]);
        let pins = both.of(V16).expect("offered");
        let shown: Vec<String> = pins.iter().map(|pin| format!("{}={}", pin.name, pin.version)).collect();
        assert_eq!(shown, ["etcd-server=3.5.16-4", "etcd-client=3.5.16-4"]);
        assert_eq!(both.of(Version::new(3, 5, 30)), None, "the client is missing");
        assert_eq!(both.releases(), [V16], "3.4 is not installed");
        let one = apt(vec![package("etcd", None, &["3.5.16-1"]), package("etcd-client", None, &["3.5.15-1"])]);
        assert_eq!(one.of(V16).expect("offered").len(), 1);
    }

    #[test]
    fn what_is_installed_counts_though_nobody_offers_it_any_more() {
        let there = apt(vec![package("etcd", Some("3.5.16-1"), &["3.5.30-1"])]);
        assert_eq!(there.of(V16).expect("there")[0].installed.as_deref(), Some("3.5.16-1"));
        assert_eq!(there.releases(), [Version::new(3, 5, 30), V16]);
    }

    #[test]
    fn hosts_share_what_all_of_them_offer() {
        let one = apt(vec![package("etcd", None, &["3.5.30-1", "3.5.16-1"])]);
        let other = Packages { manager: PackageManager::Dnf, ..apt(vec![package("etcd", None, &["3.5.16-1.fc41"])]) };
        assert_eq!(shared_releases([Some(&one), Some(&other)]), [V16]);
        assert_eq!(shared_releases([Some(&one), None]), []);
        assert_eq!(shared_releases([]), []);
    }
}
