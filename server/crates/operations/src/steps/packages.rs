//! etcd out of a host's package manager. Invariant: its unit is masked before a package is unpacked, because Debian's starts at once,
//! as a cluster of its own; packages are held at their version, because an automatic upgrade would restart all members together; undo
//! removes and never purges, which would delete /var/lib/etcd. Which packages those are is decided in `domain::packages`.

use super::{Part, binaries::BIN_DIR, files, service};
use crate::effect::{Action, Condition, Run};
use quorate_domain::{
    etcd_conf::{LOCAL_UNIT_PATH, UNIT_PATH},
    host::EtcdFacts,
    packages::{PackageManager, Packages, Pinned},
    version::Version,
};

/// Asks nothing, waits for others that install, and leaves other services alone.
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
/// None of the packages `$@` is there, whole or in part; what a removal leaves is only configuration.
const GONE: &str = "! dpkg-query --show --showformat '${db:Status-Status}\\n' \"$@\" 2>/dev/null \
                    | grep -qvx -e not-installed -e config-files";
/// How long packages may take to be brought and unpacked, after waiting for others.
const INSTALL_SECONDS: u32 = 1200;
/// How long removing them may take, after waiting for others.
const REMOVE_SECONDS: u32 = 420;

/// Installs the release `wanted` unless it is there, and holds it. `etcd` is what the host had before.
pub fn install(packages: &Packages, wanted: Version, etcd: &EtcdFacts, token: &str) -> Part {
    // Where they are not offered, a failed check says so.
    let pins = packages.of(wanted).unwrap_or_default();
    let missing: Vec<&Pinned> = pins.iter().filter(|pin| pin.installed.is_none()).collect();
    let loose: Vec<&Pinned> = pins.iter().filter(|pin| packages.can_hold && !pin.held).collect();
    let mut part = Part::default();
    if !missing.is_empty() {
        part = part.then(aside(etcd, token)).then(brought(packages.manager, &missing));
    }
    if !loose.is_empty() {
        part = part.then(held(packages.manager, &names(&loose).collect::<Vec<_>>()));
    }
    part
}

/// Holds the installed packages, so that an automatic upgrade does not overwrite binaries that came from an archive.
pub fn hold(packages: &Packages) -> Part {
    let loose = packages.packages.iter().filter(|package| package.installed.is_some() && !package.held);
    let names: Vec<String> = loose.map(|package| package.name.clone()).collect();
    if names.is_empty() || !packages.can_hold { Part::default() } else { held(packages.manager, &names) }
}

/// Downloads packages into `dir` without installing them.
pub fn download(manager: PackageManager, pins: &[Pinned], dir: &str) -> Run {
    let chdir = format!("--chdir={dir}");
    let words: &[&str] = match manager {
        PackageManager::Apt => &["env", &chdir, "apt-get", "--quiet", "download"],
        PackageManager::Dnf => &["dnf", "--disableplugin=versionlock", "download", "--destdir", dir],
    };
    run(words, pins.iter().map(|pin| pinned(manager, pin))).within(INSTALL_SECONDS).as_job()
}

/// Replaces installed packages with another version, and renews their holds. The packages' scripts can restart etcd.
pub fn replace(manager: PackageManager, pins: &[Pinned]) -> Vec<Action> {
    let names: Vec<String> = pins.iter().filter(|pin| pin.held).map(|pin| pin.name.clone()).collect();
    let Part { actions: hold, undo: release } = if names.is_empty() { Part::default() } else { held(manager, &names) };
    let (prepare, words) = match manager {
        PackageManager::Apt => (vec![mended()], [&APT_GET[..], &["--allow-downgrades"], &APT_INSTALL].concat()),
        PackageManager::Dnf => (Vec::new(), DNF_INSTALL.to_vec()),
    };
    let install = run(&words, pins.iter().map(|pin| pinned(manager, pin))).within(INSTALL_SECONDS).as_job();
    [release, prepare, vec![install.into()], hold].concat()
}

fn pinned(manager: PackageManager, pin: &Pinned) -> String {
    match manager {
        PackageManager::Apt => format!("{}={}", pin.name, pin.version),
        PackageManager::Dnf => format!("{}-{}", pin.name, pin.version),
    }
}

/// Keeps what the packages write over, and masks the unit; the console's own takes the place of the mask later.
fn aside(etcd: &EtcdFacts, token: &str) -> Part {
    let binaries = etcd.binaries.iter().map(|(name, _)| files::keep(&format!("{BIN_DIR}/{name}"), token));
    let kept = |there: &Option<String>, path: &str| match there {
        Some(_) => files::keep(path, token),
        None => Part::default(),
    };
    let mask = Part {
        actions: vec![
            Run::new(["ln", "--symbolic", "--force", "--no-target-directory", "/dev/null", LOCAL_UNIT_PATH]).into(),
        ],
        undo: vec![Run::new(["rm", "-f", LOCAL_UNIT_PATH]).into()],
    };
    let units = kept(&etcd.unit, UNIT_PATH).then(kept(&etcd.local_unit, LOCAL_UNIT_PATH)).then(mask);
    binaries.fold(Part::default(), Part::then).then(service::reload_around(units))
}

fn names<'a>(pins: &'a [&Pinned]) -> impl Iterator<Item = String> + 'a {
    pins.iter().map(|pin| pin.name.clone())
}

/// `words`, then `more`.
fn run(words: &[&str], more: impl IntoIterator<Item = String>) -> Run {
    Run::new(words.iter().map(|word| (*word).to_owned()).chain(more))
}

fn brought(manager: PackageManager, pins: &[&Pinned]) -> Part {
    let versions = pins.iter().map(|pin| pinned(manager, pin));
    match manager {
        PackageManager::Apt => {
            let words = |more: &[&'static str]| [APT_GET.as_slice(), more].concat();
            let remove = run(&words(&["remove"]), names(pins)).within(REMOVE_SECONDS);
            // apt-get fails for packages that no list names any more.
            let gone = Condition::succeeds(run(&["/bin/sh", "-c", GONE, "sh"], names(pins)).argv);
            Part {
                actions: vec![
                    mended(),
                    // A list that is not to be had does not matter when the package is.
                    run(&words(&["update"]), []).within(300).also_ok(100).as_job().into(),
                    run(&words(&APT_INSTALL), versions).within(INSTALL_SECONDS).as_job().into(),
                ],
                undo: vec![mended(), Action::from(remove).unless(gone)],
            }
        }
        PackageManager::Dnf => {
            let install = run(&DNF_INSTALL, versions);
            let remove = ["dnf", "--assumeyes", "--setopt=clean_requirements_on_remove=False", "remove"];
            Part {
                actions: vec![install.within(INSTALL_SECONDS).as_job().into()],
                undo: vec![run(&remove, names(pins)).within(REMOVE_SECONDS).into()],
            }
        }
    }
}

/// A dpkg that was cut off refuses everything until this was done. Where it cannot be, apt-get says why.
fn mended() -> Action {
    let configure = ["env", "DEBIAN_FRONTEND=noninteractive", "dpkg", "--force-confold", "--configure", "--pending"];
    Run::new(configure).within(300).also_ok(1).also_ok(2).into()
}

/// Holds packages at their version; undo lets them go.
fn held(manager: PackageManager, names: &[String]) -> Part {
    let (hold, release): (&[&str], &[&str]) = match manager {
        PackageManager::Apt => (&["apt-mark", "hold"], &["apt-mark", "unhold"]),
        PackageManager::Dnf => (&["dnf", "versionlock", "add"], &["dnf", "versionlock", "delete"]),
    };
    let all = |words: &[&str]| run(words, names.to_vec()).within(120);
    // apt-mark's 100: it knows no such package any more. Should the hold stay for another reason, removing fails and says so.
    Part { actions: vec![all(hold).into()], undo: vec![all(release).also_ok(100).into()] }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{effect::Effect, shell};
    use quorate_domain::packages::Package;

    const WANTED: Version = Version::new(3, 5, 16);

    fn packages(manager: PackageManager, offered: &[(&str, &str)]) -> Packages {
        let package = |(name, version): &(&str, &str)| Package {
            name: (*name).into(),
            installed: None,
            held: false,
            offered: vec![(*version).into()],
        };
        Packages { manager, can_hold: true, packages: offered.iter().map(package).collect() }
    }

    fn debian() -> Packages {
        packages(PackageManager::Apt, &[("etcd-server", "3.5.16-4"), ("etcd-client", "3.5.16-4")])
    }

    fn lines(actions: &[Action]) -> Vec<String> {
        let line = |action: &Action| match &action.effect {
            Effect::Run(run) => shell::line(&run.argv),
            other => panic!("{other:?}"),
        };
        actions.iter().map(line).collect()
    }

    const APT: &str = "env DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=l apt-get --quiet --yes \
                       -o DPkg::Lock::Timeout=300 -o Dpkg::Use-Pty=0";
    const MEND: &str = "env DEBIAN_FRONTEND=noninteractive dpkg --force-confold --configure --pending";

    #[test]
    fn apt_installs_a_masked_etcd_at_one_version_and_holds_it() {
        let part = install(&debian(), WANTED, &EtcdFacts::default(), "tok");
        let wanted = [
            "ln --symbolic --force --no-target-directory /dev/null /etc/systemd/system/etcd.service".to_owned(),
            "systemctl daemon-reload".into(),
            MEND.into(),
            format!("{APT} update"),
            format!(
                "{APT} -o Dpkg::Options::=--force-confold --no-install-recommends --no-remove install \
                 etcd-server=3.5.16-4 etcd-client=3.5.16-4"
            ),
            "apt-mark hold etcd-server etcd-client".into(),
        ];
        assert_eq!(lines(&part.actions), wanted);
        let undone = [
            "apt-mark unhold etcd-server etcd-client".to_owned(),
            MEND.into(),
            format!("{APT} remove etcd-server etcd-client"),
            "rm -f /etc/systemd/system/etcd.service".into(),
            "systemctl daemon-reload".into(),
        ];
        assert_eq!(lines(&part.undo), undone, "never purged: that deletes the data");
    }

    #[test]
    fn dnf_does_the_same_in_its_words() {
        let offered = packages(PackageManager::Dnf, &[("etcd", "3.5.16-1.fc41")]);
        let part = install(&offered, WANTED, &EtcdFacts::default(), "tok");
        let done = lines(&part.actions);
        assert_eq!(
            done[2..],
            ["dnf --assumeyes --setopt=install_weak_deps=False install etcd-3.5.16-1.fc41", "dnf versionlock add etcd"]
        );
        let undone = lines(&part.undo);
        assert_eq!(
            undone[..2],
            ["dnf versionlock delete etcd", "dnf --assumeyes --setopt=clean_requirements_on_remove=False remove etcd"]
        );
        let loose = install(&Packages { can_hold: false, ..offered }, WANTED, &EtcdFacts::default(), "tok");
        assert!(!lines(&loose.actions).iter().any(|line| line.contains("versionlock")));
    }

    #[test]
    fn what_is_installed_is_only_held_and_stays_at_undo() {
        let mut there = debian();
        for package in &mut there.packages {
            package.installed = Some("3.5.16-4".into());
        }
        there.packages[0].held = true;
        let part = install(&there, WANTED, &EtcdFacts::default(), "tok");
        assert_eq!(lines(&part.actions), ["apt-mark hold etcd-client"]);
        assert_eq!(lines(&part.undo), ["apt-mark unhold etcd-client"]);
    }

    #[test]
    fn files_of_an_earlier_install_come_back_once_the_packages_are_gone() {
        let etcd = EtcdFacts {
            binaries: vec![("etcd".into(), String::new())],
            unit: Some("old".into()),
            local_unit: Some("older".into()),
            ..EtcdFacts::default()
        };
        let undo = lines(&install(&debian(), WANTED, &etcd, "tok").undo);
        let at =
            |text: &str| undo.iter().position(|line| line.contains(text)).unwrap_or_else(|| panic!("{text}: {undo:?}"));
        let removed = at("apt-get");
        assert!(removed < at("etc%systemd%system%etcd.service"), "{undo:?}");
        assert!(removed < at("usr%lib%systemd%system%etcd.service") && removed < at("usr%bin%etcd"), "{undo:?}");
        assert!(at("rm -f") < at("etc%systemd%system%etcd.service"), "the mask goes before what it hid comes back");
    }
}
