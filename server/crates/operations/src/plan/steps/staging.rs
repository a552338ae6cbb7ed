//! Stages releases on a host for an upgrade. They are stored in a hidden directory next to etcd, so changing the
//! version only replaces hard links. That is atomic and needs no free space, for both upgrade and rollback.

use super::binaries::{self, Release};
use super::{ReversibleActions, packages};
use crate::plan::effect::{Action, Condition, Effect, Run};
use quorate_domain::etcd::version::Version;
use quorate_domain::hosts::packages::{PackageManager, PinnedPackage};

/// Links etcd `$1` and the tools next to it into the directory `$2`.
const BACKUP_SCRIPT: &str = r#"set -eu; mkdir -p "$2"; ln -PfT "$1" "$2/etcd"
for name in etcdctl etcdutl; do [ ! -e "${1%/*}/$name" ] || ln -PfT "${1%/*}/$name" "$2/$name"; done; sync "$2""#;

/// Links etcd and its tools from the directory `$2` to the etcd path `$1`; the reverse of `BACKUP_SCRIPT`. A saved
/// symbolic link can be dangling in `$2`.
const ACTIVATE_SCRIPT: &str = r#"set -eu
for name in etcdctl etcdutl; do [ ! -e "$2/$name" ] && [ ! -L "$2/$name" ] || ln -PfT "$2/$name" "${1%/*}/$name"; done
ln -PfT "$2/etcd" "$1"; ! command -v restorecon >/dev/null || restorecon "$1"; sync "${1%/*}""#;

/// Syncs the directory `$1` and renames it to `$2`.
const PUBLISH_SCRIPT: &str = r#"set -eu; chmod 0755 "$1"/*; sync "$1"/* "$1"; mv -T "$1" "$2"; sync "${2%/*}""#;

pub struct StagingDir {
    binary: String,
    root: String,
}

impl StagingDir {
    /// The staging directory for the etcd at the absolute path `binary`.
    pub fn new(binary: &str, token: &str) -> Self {
        let directory = binary.rsplit_once('/').map_or("", |(directory, _)| directory);
        Self { binary: binary.into(), root: format!("{directory}/.quorate-{token}") }
    }

    /// The directory of a staged release, or of the original binaries for `None`.
    fn directory(&self, version: Option<Version>) -> String {
        version.map_or_else(|| format!("{}/original", self.root), |version| format!("{}/{version}", self.root))
    }

    fn partial_dir(&self, version: Version) -> String {
        format!("{}.part", self.directory(Some(version)))
    }

    /// Creates the staging directory and backs up the original binaries in it. The rollback removes the directory.
    pub fn create(&self) -> ReversibleActions {
        ReversibleActions {
            actions: vec![script(BACKUP_SCRIPT, &[&self.binary, &self.directory(None)]).into()],
            undo: vec![self.remove()],
        }
    }

    pub fn remove(&self) -> Action {
        Run::new(["rm", "-rf", &self.root]).into()
    }

    pub fn etcd(&self, version: Version) -> String {
        format!("{}/etcd", self.directory(Some(version)))
    }

    pub fn etcdutl(&self, version: Version) -> String {
        format!("{}/etcdutl", self.directory(Some(version)))
    }

    pub fn has(&self, version: Version) -> Condition {
        Condition::exists(&self.directory(Some(version)))
    }

    /// Stages an archive that the host downloads, or that the console uploads.
    pub fn archive(&self, release: &Release, push: bool) -> ReversibleActions {
        let partial_dir = self.partial_dir(release.version);
        (if push { binaries::push(release) } else { binaries::download(release) })
            .then(ReversibleActions::run(Run::new(["mkdir", "-p", &partial_dir])))
            .then(ReversibleActions::run(binaries::extract(&release.archive(), &format!("{partial_dir}/"), "")))
            .then(binaries::remove_archive(release))
            .then(self.publish(release.version))
    }

    /// Stages the binaries of packages. The packages are not installed, because their scripts would restart etcd.
    pub fn packages(&self, manager: PackageManager, pins: &[PinnedPackage], version: Version) -> ReversibleActions {
        let partial_dir = self.partial_dir(version);
        let downloads = format!("{partial_dir}/packages");
        ReversibleActions::run(Run::new(["mkdir", "-p", &downloads]))
            .then(ReversibleActions::run(packages::download(manager, pins, &downloads)))
            .then(ReversibleActions::run(binaries::extract(&downloads, &format!("{partial_dir}/"), "")))
            .then(self.publish(version))
    }

    fn publish(&self, version: Version) -> ReversibleActions {
        let partial_dir = self.partial_dir(version);
        let version_guard = Effect::Guard {
            condition: binaries::is_installed(version, &partial_dir),
            otherwise: format!(
                "the new binary does not run on this host, or is not etcd {version}. Roll back and choose another \
                 source"
            ),
        };
        let publish = script(PUBLISH_SCRIPT, &[&partial_dir, &self.directory(Some(version))]);
        ReversibleActions { actions: vec![version_guard.into(), publish.into()], undo: Vec::new() }
    }

    /// Installs the binaries of a staged release, or the original binaries for `None`. A running etcd is not affected.
    pub fn activate(&self, version: Option<Version>) -> Action {
        script(ACTIVATE_SCRIPT, &[&self.binary, &self.directory(version)]).into()
    }
}

fn script(text: &str, arguments: &[&str]) -> Run {
    Run::new([&["/bin/sh", "-c", text, "sh"], arguments].concat()).with_timeout(120)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::process::Command;

    fn run(action: &Action) {
        let Effect::Run(Run { argv, .. }) = &action.effect else { panic!("{action:?} is not a command") };
        assert!(Command::new(&argv[0]).args(&argv[1..]).status().expect("it starts").success(), "{argv:?}");
    }

    #[test]
    fn activating_staged_binaries_is_idempotent_and_rollback_restores_a_symlinked_binary() {
        let temporary = tempfile::tempdir().expect("a directory");
        let path = |name: &str| temporary.path().join(name);
        fs::write(path("etcd-old"), "old").expect("written");
        fs::write(path("etcdctl"), "old").expect("written");
        symlink("etcd-old", path("etcd")).expect("linked");
        let (stage, new) = (StagingDir::new(&path("etcd").to_string_lossy(), "tok"), Some(Version::new(3, 6, 17)));
        run(&stage.create().actions[0]);
        fs::create_dir(stage.directory(new)).expect("created");
        for name in binaries::BINARY_NAMES {
            fs::write(format!("{}/{name}", stage.directory(new)), "new").expect("written");
        }
        for (version, expected) in [(None, "old"), (new, "new"), (new, "new"), (None, "old")] {
            run(&stage.activate(version));
            assert_eq!(["etcd", "etcdctl"].map(|name| fs::read_to_string(path(name)).expect("read")), [expected; 2]);
        }
        assert!(path("etcd").is_symlink());
    }
}
