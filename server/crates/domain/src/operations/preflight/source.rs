//! Checks that a host can get the etcd binaries from the selected source.

use super::check;
use crate::etcd::version::Version;
use crate::hosts::HostFacts;
use crate::hosts::packages::{Packages, PinnedPackage};
use crate::operations::install::{BIN_DIR, BinarySource, InstallParams};
use crate::operations::plan::{Check, CheckKind, Verdict};

/// The binaries that a member needs.
const BINARIES: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

pub(super) fn source_check(name: &str, facts: &HostFacts, params: &InstallParams, bin_dir: &str) -> Check {
    let (verdict, message, advice) = match params.source {
        BinarySource::Installed => check_installed(facts, params.version(), bin_dir),
        BinarySource::Download | BinarySource::Push => {
            check_archive(facts, params.source == BinarySource::Push, bin_dir)
        }
        BinarySource::Package if bin_dir != BIN_DIR => (
            Verdict::Fail,
            format!("the members run {bin_dir}/etcd, but packages install etcd in {BIN_DIR}"),
            "Install etcd from a release archive".into(),
        ),
        BinarySource::Package => check_package(facts.packages.as_ref(), params.version()),
    };
    check(CheckKind::Binaries, name, verdict, message, &advice)
}

/// The verdict, message and advice of a check.
type CheckParts = (Verdict, String, String);

fn check_installed(facts: &HostFacts, required_version: Version, bin_dir: &str) -> CheckParts {
    let is_present = |name: &&str| facts.etcd.binaries.iter().any(|(binary, _)| binary == name);
    let missing: Vec<&str> = BINARIES.into_iter().filter(|name| !is_present(name)).collect();
    let installed_version = facts.etcd.binary_version;
    let message = match installed_version {
        _ if !missing.is_empty() => format!("missing in {bin_dir}: {}", missing.join(", ")),
        Some(version) => format!("{bin_dir}/etcd is {version}"),
        None => format!("{bin_dir}/etcd does not report its version"),
    };
    let is_ok = missing.is_empty() && installed_version == Some(required_version);
    let advice =
        format!("Install etcd, etcdctl and etcdutl {required_version} in {bin_dir}, or let the console install them");
    (super::pass_or(is_ok, Verdict::Fail), message, advice)
}

fn check_archive(facts: &HostFacts, console_uploads: bool, bin_dir: &str) -> CheckParts {
    if !console_uploads && !facts.curl {
        return (
            Verdict::Fail,
            "curl is missing".into(),
            "Install curl, or let the console upload the binaries".into(),
        );
    }

    let action = if console_uploads { "will be uploaded by the console" } else { "will be downloaded" };
    match facts.etcd.binary_version {
        Some(version) if facts.etcd.packaged && bin_dir == BIN_DIR => (
            Verdict::Warn,
            format!(
                "replaces packaged etcd {version}; the next package upgrade will overwrite the binaries and \
             restart etcd"
            ),
            "Install etcd with the package manager, or remove the package first".into(),
        ),
        Some(version) => (Verdict::Pass, format!("replaces {version}; a rollback restores it"), String::new()),
        None => (Verdict::Pass, action.into(), String::new()),
    }
}

fn check_package(packages: Option<&Packages>, required_version: Version) -> CheckParts {
    let failed = |message: String, advice: String| (Verdict::Fail, message, advice);
    let Some(packages) = packages else {
        let advice = "Let the host download the binaries, or let the console upload them";
        return failed("neither apt nor dnf was found".into(), advice.into());
    };
    let manager = packages.manager.name();
    let Some(pins) = packages.for_release(required_version) else {
        let offered: Vec<String> = packages.releases().iter().map(Version::to_string).collect();
        let message = match offered.as_slice() {
            [] => format!("{manager} has no package for etcd 3.5 or later"),
            offered => format!("{manager} has {}, not {required_version}", offered.join(", ")),
        };
        let refresh = packages.manager.refresh_command();
        return failed(
            message,
            format!(
                "Run {refresh} on the host if this version should be available, or select another version or source"
            ),
        );
    };
    let has_other_version =
        |pin: &&PinnedPackage| pin.installed.as_ref().is_some_and(|version| *version != pin.version);
    if let Some(PinnedPackage { name, installed: Some(version), .. }) = pins.iter().find(has_other_version) {
        let advice =
            format!("Remove the package first: {manager} remove {name} (do not purge it: that deletes /var/lib/etcd)");
        return failed(format!("{name} {version} is installed"), advice);
    }
    let names: Vec<String> = pins.iter().map(|pin| format!("{} {}", pin.name, pin.version)).collect();
    let names = names.join(", ");
    match (packages.can_hold, pins.iter().all(|pin| pin.installed.is_some())) {
        (false, _) => (
            Verdict::Warn,
            format!("{names}; {manager} cannot hold them at this version"),
            "Automatic updates would restart all members at once. Install the versionlock plugin, or exclude \
             etcd from automatic updates"
                .into(),
        ),
        (true, true) => (Verdict::Pass, format!("{names}, already installed"), String::new()),
        (true, false) => (Verdict::Pass, format!("{manager} will install {names}"), String::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosts::packages::tests::{apt, package};
    use crate::operations::preflight::sample;

    fn verdict(source: BinarySource, modify: impl Fn(&mut HostFacts)) -> (Verdict, String) {
        let mut facts = sample::facts();
        modify(&mut facts);
        let result = source_check("lab1", &facts, &InstallParams { source, ..sample::params() }, BIN_DIR);
        assert!(result.verdict == Verdict::Pass || !result.advice.is_empty(), "{result:?}");
        (result.verdict, result.message)
    }

    #[test]
    fn preinstalled_etcd_passes_preflight_only_with_all_binaries_and_the_requested_version() {
        let verdict = |version: Version, names: &[&str]| {
            verdict(BinarySource::Installed, |facts| {
                facts.etcd.binary_version = Some(version);
                facts.etcd.binaries = names.iter().map(|name| ((*name).to_owned(), String::new())).collect();
            })
        };
        let required_version = sample::params().version();
        assert_eq!(verdict(required_version, &BINARIES).0, Verdict::Pass);
        assert_eq!(verdict(Version::new(3, 5, 15), &BINARIES), (Verdict::Fail, "/usr/bin/etcd is 3.5.15".into()));
        let missing = (Verdict::Fail, "missing in /usr/bin: etcdctl, etcdutl".into());
        assert_eq!(verdict(required_version, &["etcd"]), missing);
    }

    #[test]
    fn warns_before_replacing_packaged_binaries() {
        let verdict = |packaged| {
            verdict(BinarySource::Download, |facts| {
                (facts.etcd.binary_version, facts.etcd.packaged) = (Some(Version::new(3, 4, 23)), packaged);
            })
        };
        assert_eq!((verdict(false).0, verdict(true).0), (Verdict::Pass, Verdict::Warn));
    }

    #[test]
    fn package_install_fails_preflight_if_the_repository_lacks_the_requested_release() {
        let check_with =
            |packages: Option<Packages>| verdict(BinarySource::Package, |facts| facts.packages.clone_from(&packages));
        let offers = |versions: &[&str]| {
            apt(vec![package("etcd-server", None, versions), package("etcd-client", None, versions)])
        };
        assert_eq!(check_with(None).0, Verdict::Fail);
        assert_eq!(
            check_with(Some(offers(&["3.4.23-4"]))),
            (Verdict::Fail, "apt has no package for etcd 3.5 or later".into())
        );
        assert_eq!(check_with(Some(offers(&["3.5.30-2"]))), (Verdict::Fail, "apt has 3.5.30, not 3.5.16".into()));
        let available = offers(&["3.5.30-2", "3.5.16-4"]);
        let installs = "apt will install etcd-server 3.5.16-4, etcd-client 3.5.16-4";
        assert_eq!(check_with(Some(available.clone())), (Verdict::Pass, installs.into()));
        assert_eq!(check_with(Some(Packages { can_hold: false, ..available.clone() })).0, Verdict::Warn);
        let mut conflicting = available;
        conflicting.packages[1].installed = Some("3.4.23-4".into());
        assert_eq!(check_with(Some(conflicting)), (Verdict::Fail, "etcd-client 3.4.23-4 is installed".into()));
    }
}
