//! Whether a host gets its binaries from where an install wants them. Invariant: as in `preflight`: pure.

use super::check;
use crate::{
    host::HostFacts,
    install::{BIN_DIR, BinarySource, InstallParams},
    packages::{Packages, Pinned},
    plan::{Check, Verdict},
    version::Version,
};

/// The programs that a member needs.
const BINARIES: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

/// The one check of the source that `params` wants.
pub(super) fn source_check(name: &str, facts: &HostFacts, params: &InstallParams, bin_dir: &str) -> Check {
    let (verdict, answer, advice) = match params.source {
        BinarySource::Installed => installed(facts, params.version, bin_dir),
        BinarySource::Download | BinarySource::Push => brought(facts, params.source == BinarySource::Push, bin_dir),
        BinarySource::Package if bin_dir != BIN_DIR => (
            Verdict::Fail,
            format!("the members run {bin_dir}/etcd, but packages install etcd in {BIN_DIR}"),
            "Install etcd from a release archive".into(),
        ),
        BinarySource::Package => packaged(facts.packages.as_ref(), params.version),
    };
    check("binaries", name, verdict, answer, &advice)
}

/// Verdict, answer and advice.
type Said = (Verdict, String, String);

fn installed(facts: &HostFacts, wanted: Version, bin_dir: &str) -> Said {
    let there = |name: &&str| facts.etcd.binaries.iter().any(|(found, _)| found == name);
    let missing: Vec<&str> = BINARIES.into_iter().filter(|name| !there(name)).collect();
    let found = facts.etcd.binary_version;
    let answer = match found {
        _ if !missing.is_empty() => format!("missing in {bin_dir}: {}", missing.join(", ")),
        Some(version) => format!("{bin_dir}/etcd is {version}"),
        None => format!("{bin_dir}/etcd does not report its version"),
    };
    let fine = missing.is_empty() && found == Some(wanted);
    let advice = format!("Install etcd, etcdctl and etcdutl {wanted} in {bin_dir}, or let the console install them");
    (super::pass_or(fine, Verdict::Fail), answer, advice)
}

fn brought(facts: &HostFacts, push: bool, bin_dir: &str) -> Said {
    let (will, advice) = if push {
        ("will be uploaded by the console", "Install tar and gzip")
    } else {
        ("will be downloaded", "Install the missing tool, or let the console upload the binaries")
    };
    let needs = [("curl", push || facts.curl), ("tar or gzip", facts.tar)];
    let lacks = needs.into_iter().find(|(_, there)| !there);
    match (lacks, facts.etcd.binary_version) {
        (Some((what, _)), _) => (Verdict::Fail, format!("{what} is missing"), advice.into()),
        (None, Some(version)) if facts.etcd.packaged && bin_dir == BIN_DIR => (
            Verdict::Warn,
            format!(
                "replaces packaged etcd {version}; the next package upgrade will overwrite the binaries and \
             restart etcd"
            ),
            "Install etcd with the package manager, or remove the package first".into(),
        ),
        (None, Some(version)) => (Verdict::Pass, format!("replaces {version}; a rollback restores it"), String::new()),
        (None, None) => (Verdict::Pass, will.into(), String::new()),
    }
}

fn packaged(packages: Option<&Packages>, wanted: Version) -> Said {
    let failed = |answer: String, advice: String| (Verdict::Fail, answer, advice);
    let Some(packages) = packages else {
        let advice = "Let the host download the binaries, or let the console upload them";
        return failed("neither apt nor dnf was found".into(), advice.into());
    };
    let manager = packages.manager.name();
    let Some(pins) = packages.of(wanted) else {
        let offered: Vec<String> = packages.releases().iter().map(Version::to_string).collect();
        let answer = match offered.as_slice() {
            [] => format!("{manager} has no package for etcd 3.5 or later"),
            offered => format!("{manager} has {}, not {wanted}", offered.join(", ")),
        };
        let refresh = packages.manager.refresh();
        return failed(
            answer,
            format!(
                "Run {refresh} on the host if this version should be available, or select another version or source"
            ),
        );
    };
    let other = |pin: &&Pinned| pin.installed.as_ref().is_some_and(|version| *version != pin.version);
    if let Some(Pinned { name, installed: Some(version), .. }) = pins.iter().find(other) {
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
    use crate::{
        packages::tests::{apt, package},
        preflight::sample,
    };

    fn verdict(source: BinarySource, spoil: impl Fn(&mut HostFacts)) -> (Verdict, String) {
        let mut facts = sample::facts();
        spoil(&mut facts);
        let found = source_check("lab1", &facts, &InstallParams { source, ..sample::params() }, BIN_DIR);
        assert!(found.verdict == Verdict::Pass || !found.advice.is_empty(), "{found:?}");
        (found.verdict, found.answer)
    }

    #[test]
    fn installed_source_wants_all_three_and_the_exact_version() {
        let verdict = |version: Version, names: &[&str]| {
            verdict(BinarySource::Installed, |facts| {
                facts.etcd.binary_version = Some(version);
                facts.etcd.binaries = names.iter().map(|name| ((*name).to_owned(), String::new())).collect();
            })
        };
        let wanted = sample::params().version;
        assert_eq!(verdict(wanted, &BINARIES).0, Verdict::Pass);
        assert_eq!(verdict(Version::new(3, 5, 15), &BINARIES), (Verdict::Fail, "/usr/bin/etcd is 3.5.15".into()));
        let lacking = (Verdict::Fail, "missing in /usr/bin: etcdctl, etcdutl".into());
        assert_eq!(verdict(wanted, &["etcd"]), lacking);
    }

    #[test]
    fn binaries_of_a_package_are_not_replaced_without_a_word() {
        let verdict = |packaged| {
            verdict(BinarySource::Download, |facts| {
                (facts.etcd.binary_version, facts.etcd.packaged) = (Some(Version::new(3, 4, 23)), packaged);
            })
        };
        assert_eq!((verdict(false).0, verdict(true).0), (Verdict::Pass, Verdict::Warn));
    }

    #[test]
    fn a_package_has_to_be_offered_in_the_wanted_release() {
        let with =
            |packages: Option<Packages>| verdict(BinarySource::Package, |facts| facts.packages.clone_from(&packages));
        let offers = |versions: &[&str]| {
            apt(vec![package("etcd-server", None, versions), package("etcd-client", None, versions)])
        };
        assert_eq!(with(None).0, Verdict::Fail);
        assert_eq!(
            with(Some(offers(&["3.4.23-4"]))),
            (Verdict::Fail, "apt has no package for etcd 3.5 or later".into())
        );
        assert_eq!(with(Some(offers(&["3.5.30-2"]))), (Verdict::Fail, "apt has 3.5.30, not 3.5.16".into()));
        let fine = offers(&["3.5.30-2", "3.5.16-4"]);
        let installs = "apt will install etcd-server 3.5.16-4, etcd-client 3.5.16-4";
        assert_eq!(with(Some(fine.clone())), (Verdict::Pass, installs.into()));
        assert_eq!(with(Some(Packages { can_hold: false, ..fine.clone() })).0, Verdict::Warn);
        let mut other = fine;
        other.packages[1].installed = Some("3.4.23-4".into());
        assert_eq!(with(Some(other)), (Verdict::Fail, "etcd-client 3.4.23-4 is installed".into()));
    }
}
