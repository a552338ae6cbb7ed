//! Installs etcd with the host's package manager. `domain::packages` chooses the packages.
//!
//! - The unit is masked first, because Debian's package would start etcd as a cluster of its own.
//! - Packages are held, because an automatic upgrade would restart all members at once.
//! - The rollback never purges, because that would delete /var/lib/etcd.

use super::binaries::BIN_DIR;
use super::{ReversibleActions, files};
use crate::plan::effect::{Action, Condition, Run};
use crate::plan::service::systemd;
use quorate_domain::etcd::conf::{LOCAL_UNIT_PATH, UNIT_PATH};
use quorate_domain::etcd::version::Version;
use quorate_domain::hosts::EtcdFacts;
use quorate_domain::hosts::packages::{PackageManager, Packages, PinnedPackage};

/// The apt-get command prefix. It runs non-interactively, waits for the dpkg lock and restarts no other services.
const APT_GET: [&str; 10] = [
    "env",
    "DEBIAN_FRONTEND=noninteractive",
    "NEEDRESTART_MODE=l",
    "apt-get",
    "--quiet",
    "--yes",
    "-o",
    "DPkg::Lock::Timeout=300",
    "-o",
    "Dpkg::Use-Pty=0",
];
const APT_INSTALL: [&str; 5] =
    ["-o", "Dpkg::Options::=--force-confold", "--no-install-recommends", "--no-remove", "install"];
const DNF_INSTALL: [&str; 4] = ["dnf", "--assumeyes", "--setopt=install_weak_deps=False", "install"];
/// Succeeds if none of the packages `$@` is fully or partly installed. Leftover configuration files do not count.
const NOT_INSTALLED_SCRIPT: &str = "! dpkg-query --show --showformat '${db:Status-Status}\\n' \"$@\" 2>/dev/null \
                    | grep -qvx -e not-installed -e config-files";
/// The install timeout, which covers the wait for the package lock, the download and the installation.
const INSTALL_TIMEOUT_SECONDS: u32 = 1200;
/// The removal timeout, which includes the wait for the package lock.
const REMOVE_TIMEOUT_SECONDS: u32 = 420;

/// Installs and holds `version`, skipping packages that are already installed or held. `etcd` describes the existing
/// installation.
pub fn install(packages: &Packages, version: Version, etcd: &EtcdFacts, token: &str) -> ReversibleActions {
    // If the packages are unavailable, a failed check blocks the plan, so an empty list is harmless.
    let pins = packages.for_release(version).unwrap_or_default();
    let missing: Vec<&PinnedPackage> = pins.iter().filter(|pin| pin.installed.is_none()).collect();
    let unheld: Vec<&PinnedPackage> = pins.iter().filter(|pin| packages.can_hold && !pin.held).collect();
    let mut work = ReversibleActions::default();
    if !missing.is_empty() {
        work = work.then(back_up_files_and_mask_unit(etcd, token)).then(install_packages(packages.manager, &missing));
    }
    if !unheld.is_empty() {
        work = work.then(hold_packages(packages.manager, &names(&unheld).collect::<Vec<_>>()));
    }
    work
}

/// Holds the installed packages, so that an automatic upgrade does not overwrite binaries that came from an archive.
pub fn hold(packages: &Packages) -> ReversibleActions {
    let unheld = packages.packages.iter().filter(|package| package.installed.is_some() && !package.held);
    let names: Vec<String> = unheld.map(|package| package.name.clone()).collect();
    if names.is_empty() || !packages.can_hold {
        ReversibleActions::default()
    } else {
        hold_packages(packages.manager, &names)
    }
}

pub fn download(manager: PackageManager, pins: &[PinnedPackage], dir: &str) -> Run {
    let chdir = format!("--chdir={dir}");
    let args: &[&str] = match manager {
        PackageManager::Apt => &["env", &chdir, "apt-get", "--quiet", "download"],
        PackageManager::Dnf => &["dnf", "--disableplugin=versionlock", "download", "--destdir", dir],
    };
    run(args, pins.iter().map(|pin| package_spec(manager, pin))).with_timeout(INSTALL_TIMEOUT_SECONDS).as_job()
}

/// Replaces installed packages with another version, and renews their holds. The packages' scripts can restart etcd.
pub fn replace(manager: PackageManager, pins: &[PinnedPackage]) -> Vec<Action> {
    let names: Vec<String> = pins.iter().filter(|pin| pin.held).map(|pin| pin.name.clone()).collect();
    let ReversibleActions { actions: hold, undo: release } =
        if names.is_empty() { ReversibleActions::default() } else { hold_packages(manager, &names) };
    let (prepare, args) = match manager {
        PackageManager::Apt => (vec![repair_dpkg()], [&APT_GET[..], &["--allow-downgrades"], &APT_INSTALL].concat()),
        PackageManager::Dnf => (Vec::new(), DNF_INSTALL.to_vec()),
    };
    let install =
        run(&args, pins.iter().map(|pin| package_spec(manager, pin))).with_timeout(INSTALL_TIMEOUT_SECONDS).as_job();
    [release, prepare, vec![install.into()], hold].concat()
}

fn package_spec(manager: PackageManager, pin: &PinnedPackage) -> String {
    match manager {
        PackageManager::Apt => format!("{}={}", pin.name, pin.version),
        PackageManager::Dnf => format!("{}-{}", pin.name, pin.version),
    }
}

/// Backs up the files that the packages overwrite, and masks the unit. The console's unit replaces the mask later.
fn back_up_files_and_mask_unit(etcd: &EtcdFacts, token: &str) -> ReversibleActions {
    let binaries = etcd.binaries.iter().map(|(name, _)| files::back_up(&format!("{BIN_DIR}/{name}"), token));
    let back_up = |content: &Option<String>, path: &str| match content {
        Some(_) => files::back_up(path, token),
        None => ReversibleActions::default(),
    };
    let mask = ReversibleActions {
        actions: vec![
            Run::new(["ln", "--symbolic", "--force", "--no-target-directory", "/dev/null", LOCAL_UNIT_PATH]).into(),
        ],
        undo: vec![Run::new(["rm", "-f", LOCAL_UNIT_PATH]).into()],
    };
    let units = back_up(&etcd.unit, UNIT_PATH).then(back_up(&etcd.local_unit, LOCAL_UNIT_PATH)).then(mask);
    binaries.fold(ReversibleActions::default(), ReversibleActions::then).then(systemd::with_daemon_reload(units))
}

fn names<'a>(pins: &'a [&PinnedPackage]) -> impl Iterator<Item = String> + 'a {
    pins.iter().map(|pin| pin.name.clone())
}

fn run(args: &[&str], extra_args: impl IntoIterator<Item = String>) -> Run {
    Run::new(args.iter().map(|word| (*word).to_owned()).chain(extra_args))
}

fn install_packages(manager: PackageManager, pins: &[&PinnedPackage]) -> ReversibleActions {
    let versions = pins.iter().map(|pin| package_spec(manager, pin));
    match manager {
        PackageManager::Apt => {
            let apt_get = |args: &[&'static str]| [APT_GET.as_slice(), args].concat();
            let remove = run(&apt_get(&["remove"]), names(pins)).with_timeout(REMOVE_TIMEOUT_SECONDS);
            // apt-get fails for packages that are no longer in any package list.
            let not_installed =
                Condition::succeeds(run(&["/bin/sh", "-c", NOT_INSTALLED_SCRIPT, "sh"], names(pins)).argv);
            ReversibleActions {
                actions: vec![
                    repair_dpkg(),
                    // A failed list update does not matter if the package is still available.
                    run(&apt_get(&["update"]), []).with_timeout(300).allow_status(100).as_job().into(),
                    run(&apt_get(&APT_INSTALL), versions).with_timeout(INSTALL_TIMEOUT_SECONDS).as_job().into(),
                ],
                undo: vec![repair_dpkg(), Action::from(remove).unless(not_installed)],
            }
        }
        PackageManager::Dnf => {
            let install = run(&DNF_INSTALL, versions);
            let remove = ["dnf", "--assumeyes", "--setopt=clean_requirements_on_remove=False", "remove"];
            ReversibleActions {
                actions: vec![install.with_timeout(INSTALL_TIMEOUT_SECONDS).as_job().into()],
                undo: vec![run(&remove, names(pins)).with_timeout(REMOVE_TIMEOUT_SECONDS).into()],
            }
        }
    }
}

/// Completes an interrupted dpkg run, which would block all package operations. If this fails, apt-get reports the
/// reason.
fn repair_dpkg() -> Action {
    let configure = ["env", "DEBIAN_FRONTEND=noninteractive", "dpkg", "--force-confold", "--configure", "--pending"];
    Run::new(configure).with_timeout(300).allow_status(1).allow_status(2).into()
}

/// Holds packages at their version. The rollback releases them.
fn hold_packages(manager: PackageManager, names: &[String]) -> ReversibleActions {
    let (hold, release): (&[&str], &[&str]) = match manager {
        PackageManager::Apt => (&["apt-mark", "hold"], &["apt-mark", "unhold"]),
        PackageManager::Dnf => (&["dnf", "versionlock", "add"], &["dnf", "versionlock", "delete"]),
    };
    let command = |args: &[&str]| run(args, names.to_vec()).with_timeout(120);
    // apt-mark exits with 100 for an unknown package. If the hold remains for another reason, the removal fails and
    // reports it.
    ReversibleActions { actions: vec![command(hold).into()], undo: vec![command(release).allow_status(100).into()] }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::effect::Effect;
    use crate::plan::shell;
    use quorate_domain::hosts::packages::Package;

    const VERSION: Version = Version::new(3, 5, 16);

    fn packages(manager: PackageManager, offered: &[(&str, &str)]) -> Packages {
        let package = |(name, version): &(&str, &str)| Package {
            name: (*name).into(),
            installed: None,
            held: false,
            offered: vec![(*version).into()],
        };
        Packages { manager, can_hold: true, packages: offered.iter().map(package).collect() }
    }

    fn debian_packages() -> Packages {
        packages(PackageManager::Apt, &[("etcd-server", "3.5.16-4"), ("etcd-client", "3.5.16-4")])
    }

    fn lines(actions: &[Action]) -> Vec<String> {
        let line = |action: &Action| match &action.effect {
            Effect::Run(run) => shell::command_line(&run.argv),
            other => panic!("{other:?}"),
        };
        actions.iter().map(line).collect()
    }

    const APT: &str = "env DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=l apt-get --quiet --yes \
                       -o DPkg::Lock::Timeout=300 -o Dpkg::Use-Pty=0";
    const REPAIR_DPKG: &str = "env DEBIAN_FRONTEND=noninteractive dpkg --force-confold --configure --pending";

    #[test]
    fn apt_install_masks_the_etcd_unit_first_and_holds_the_packages_at_the_given_version() {
        let work = install(&debian_packages(), VERSION, &EtcdFacts::default(), "tok");
        let expected = [
            "ln --symbolic --force --no-target-directory /dev/null /etc/systemd/system/etcd.service".to_owned(),
            "systemctl daemon-reload".into(),
            REPAIR_DPKG.into(),
            format!("{APT} update"),
            format!(
                "{APT} -o Dpkg::Options::=--force-confold --no-install-recommends --no-remove install \
                 etcd-server=3.5.16-4 etcd-client=3.5.16-4"
            ),
            "apt-mark hold etcd-server etcd-client".into(),
        ];
        assert_eq!(lines(&work.actions), expected);
        let rollback = [
            "apt-mark unhold etcd-server etcd-client".to_owned(),
            REPAIR_DPKG.into(),
            format!("{APT} remove etcd-server etcd-client"),
            "rm -f /etc/systemd/system/etcd.service".into(),
            "systemctl daemon-reload".into(),
        ];
        assert_eq!(lines(&work.undo), rollback, "the rollback must not purge, which would delete the data");
    }

    #[test]
    fn dnf_installs_and_locks_one_version() {
        let offered = packages(PackageManager::Dnf, &[("etcd", "3.5.16-1.fc41")]);
        let work = install(&offered, VERSION, &EtcdFacts::default(), "tok");
        let commands = lines(&work.actions);
        assert_eq!(
            commands[2..],
            ["dnf --assumeyes --setopt=install_weak_deps=False install etcd-3.5.16-1.fc41", "dnf versionlock add etcd"]
        );
        let rollback = lines(&work.undo);
        assert_eq!(
            rollback[..2],
            ["dnf versionlock delete etcd", "dnf --assumeyes --setopt=clean_requirements_on_remove=False remove etcd"]
        );
        let unheld = install(&Packages { can_hold: false, ..offered }, VERSION, &EtcdFacts::default(), "tok");
        assert!(!lines(&unheld.actions).iter().any(|line| line.contains("versionlock")));
    }

    #[test]
    fn already_installed_packages_only_get_an_apt_hold_and_rollback_only_removes_that_hold() {
        let mut installed = debian_packages();
        for package in &mut installed.packages {
            package.installed = Some("3.5.16-4".into());
        }
        installed.packages[0].held = true;
        let work = install(&installed, VERSION, &EtcdFacts::default(), "tok");
        assert_eq!(lines(&work.actions), ["apt-mark hold etcd-client"]);
        assert_eq!(lines(&work.undo), ["apt-mark unhold etcd-client"]);
    }

    #[test]
    fn rollback_restores_earlier_files_after_removing_the_packages() {
        let etcd = EtcdFacts {
            binaries: vec![("etcd".into(), String::new())],
            unit: Some("old".into()),
            local_unit: Some("older".into()),
            ..EtcdFacts::default()
        };
        let undo = lines(&install(&debian_packages(), VERSION, &etcd, "tok").undo);
        let position =
            |text: &str| undo.iter().position(|line| line.contains(text)).unwrap_or_else(|| panic!("{text}: {undo:?}"));
        let removed = position("apt-get");
        assert!(removed < position("etc%systemd%system%etcd.service"), "{undo:?}");
        assert!(removed < position("usr%lib%systemd%system%etcd.service"), "{undo:?}");
        assert!(removed < position("usr%bin%etcd"), "{undo:?}");
        assert!(position("rm -f") < position("etc%systemd%system%etcd.service"), "the mask is removed first");
    }
}
