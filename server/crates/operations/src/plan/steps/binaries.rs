//! Installs etcd's binaries on a host.
//!
//! An archive is unpacked only after its SHA-256 is verified. `etcd` is installed last, so its version proves that all
//! three binaries are in place.

use super::{HOST_DIR, ReversibleActions, files};
use crate::plan::effect::{Action, Condition, Effect, Run};
use quorate_domain::etcd::version::{Arch, Version};

pub use quorate_domain::operations::install::BIN_DIR;

/// The binaries of a release, `etcd` last.
pub const BINARY_NAMES: [&str; 3] = ["etcdutl", "etcdctl", "etcd"];

/// Renames each `DIR/.NAME.quorate-new` to `DIR/NAME`. An interrupted attempt may have renamed all but the last.
const RENAME_SCRIPT: &str = r#"set -e; for new; do name=${new##*/.}; name=${name%.quorate-new}
[ -e "$new" ] || [ "$name" = etcd ] || continue
chown root:root "$new"; sync "$new"; mv --no-target-directory "$new" "${new%/*}/$name"; done"#;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    pub version: Version,
    pub arch: Arch,
    /// SHA-256 of the archive in hex.
    pub sha256: String,
    pub base_url: String,
}

impl Release {
    fn dir() -> String {
        format!("{HOST_DIR}/releases")
    }

    pub(crate) fn archive(&self) -> String {
        format!("{}/{}.tar.gz", Self::dir(), self.version.archive_stem(self.arch))
    }

    pub(crate) fn push_to(&self, path: String) -> Effect {
        let Self { version, arch, sha256, base_url } = self.clone();
        Effect::PushArchive { version, arch, sha256, base_url, path }
    }

    fn url(&self) -> String {
        let stem = self.version.archive_stem(self.arch);
        format!("{}/v{}/{stem}.tar.gz", self.base_url.trim_end_matches('/'), self.version)
    }
}

pub fn is_installed(version: Version, dir: &str) -> Condition {
    Condition::Prints {
        argv: vec![format!("{dir}/etcd"), "--version".into()],
        text: format!("etcd Version: {version}\n"),
    }
}

pub fn download(release: &Release) -> ReversibleActions {
    let partial = format!("{}.part", release.archive());
    let curl = Run::new([
        "curl",
        "--fail",
        "--silent",
        "--show-error",
        "--location",
        "--connect-timeout",
        "10",
        "--speed-time",
        "60",
        "--speed-limit",
        "1",
        "--max-time",
        "900",
        "--output",
        &partial,
        &release.url(),
    ]);
    transfer_archive(
        release,
        vec![
            curl.with_timeout(920).as_job().into(),
            files::verify(&partial, &release.sha256).into(),
            Run::new(["mv", "--no-target-directory", &partial, &release.archive()]).into(),
        ],
    )
}

pub fn push(release: &Release) -> ReversibleActions {
    let push = release.push_to(release.archive());
    transfer_archive(release, vec![push.into(), files::verify(&release.archive(), &release.sha256).into()])
}

fn transfer_archive(release: &Release, transfer: Vec<Action>) -> ReversibleActions {
    let mut actions: Vec<Action> = vec![Run::new(["install", "-d", "-m", "0700", &Release::dir()]).into()];
    actions.extend(transfer);
    ReversibleActions {
        actions,
        undo: vec![Run::new(["rm", "-f", &release.archive(), &format!("{}.part", release.archive())]).into()],
    }
}

/// Installs the binaries that [`unpack`] left in `dir` as root:root 0755. `existing_binaries` names the binaries that
/// exist already. After a power failure, each is intact in either the old or the new version.
pub fn install(dir: &str, existing_binaries: &[String], selinux: bool, token: &str) -> ReversibleActions {
    let mut actions = ReversibleActions::default();
    for name in BINARY_NAMES {
        let path = format!("{dir}/{name}");
        actions = actions.then(if existing_binaries.iter().any(|p| p == name) {
            files::back_up(&path, token)
        } else {
            ReversibleActions { actions: Vec::new(), undo: vec![Run::new(["rm", "-f", &path]).into()] }
        });
    }
    let rename = ["/bin/sh", "-c", RENAME_SCRIPT, "sh"].map(str::to_owned).into_iter().chain(unpacked_paths(dir));
    actions = actions.then(ReversibleActions::run(Run::new(rename).with_timeout(120)));
    if selinux {
        // Reset the SELinux labels. A moved or unpacked file keeps its old label, which often causes denials.
        actions = actions.then(ReversibleActions::run(Run::new(
            ["restorecon"].into_iter().map(str::to_owned).chain(BINARY_NAMES.iter().map(|n| format!("{dir}/{n}"))),
        )));
    }
    actions
}

pub fn remove_archive(release: &Release) -> ReversibleActions {
    ReversibleActions::run(Run::new(["rm", "-f", &release.archive()]))
}

/// Extracts each binary in `source` to the path that consists of `prefix`, its name and `suffix`.
pub(super) fn extract(source: &str, prefix: &str, suffix: &str) -> Run {
    const SCRIPT: &str = concat!(include_str!("../../../../remote/src/releases/unpack.sh"), include_str!("extract.sh"));
    Run::new(["/bin/sh", "-c", SCRIPT, "extract", source, prefix, suffix]).with_timeout(120)
}

/// Unpacks the binaries into `dir` under temporary names.
pub fn unpack(release: &Release, dir: &str) -> ReversibleActions {
    let remove = ["rm", "-f"].map(str::to_owned).into_iter().chain(unpacked_paths(dir));
    ReversibleActions {
        actions: vec![extract(&release.archive(), &format!("{dir}/."), ".quorate-new").into()],
        undo: vec![Run::new(remove).with_timeout(120).into()],
    }
}

fn unpacked_paths(dir: &str) -> [String; 3] {
    BINARY_NAMES.map(|name| format!("{dir}/.{name}.quorate-new"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release() -> Release {
        Release {
            version: Version::new(3, 5, 16),
            arch: Arch::Amd64,
            sha256: "ab".into(),
            base_url: "http://m/".into(),
        }
    }

    #[test]
    fn release_download_url_follows_the_upstream_etcd_path_layout() {
        assert_eq!(release().url(), "http://m/v3.5.16/etcd-v3.5.16-linux-amd64.tar.gz");
    }

    #[test]
    fn rollback_restores_existing_binaries_and_removes_added_binaries() {
        let work = install(BIN_DIR, &["etcd".into()], false, "tok");
        let undo = format!("{:?}", work.undo);
        assert!(undo.contains("usr%bin%etcd") && undo.contains("\"rm\", \"-f\", \"/usr/bin/etcdctl\""), "{undo}");
        let actions = format!("{:?}", work.actions);
        assert!(actions.find("cp").expect("a backup") < actions.find(".etcd.quorate-new").expect("renamed"));
    }

    #[test]
    fn damaged_archive_is_refused_and_its_headers_are_not_evaluated() {
        let overwrite =
            |file: &str, at: &str, text: &str| format!("printf {text} | dd of={file} bs=1 seek={at} conv=notrunc");
        for (damage, is_intact) in [
            ("gzip a".to_owned(), true),
            ("gzip a; truncate -s 300 a.gz".to_owned(), false),
            (format!("gzip a; {}", overwrite("a.gz", "$(($(stat -c %s a.gz) - 8))", "'crc!'")), false),
            (format!("{}; gzip a", overwrite("a", "124", "0+")), false),
            (format!("{}; gzip a", overwrite("a", "100", "0+")), false),
        ] {
            for shell in ["sh", "bash"] {
                let directory = tempfile::tempdir().unwrap();
                let run = |args: &[String]| {
                    std::process::Command::new(shell).args(args).current_dir(&directory).output().unwrap()
                };
                let pack = format!("set -e; seq 1000 >etcd; chmod 755 etcd; tar cf a etcd; {damage}");
                assert!(run(&["-c".into(), pack]).status.success());

                let output = run(&extract("a.gz", "new-", "").argv[1..]);
                let is_reported = String::from_utf8_lossy(&output.stderr).contains("the archive is damaged");
                assert_eq!((output.status.success(), is_reported), (is_intact, !is_intact), "{damage}: {output:?}");
            }
        }
    }

    #[test]
    fn interrupted_rename_continues_but_needs_the_new_etcd() {
        let directory = tempfile::tempdir().unwrap();
        let paths = unpacked_paths(directory.path().to_str().unwrap());
        let script = format!("chown() {{ :; }}; {RENAME_SCRIPT}");
        let rename = || std::process::Command::new("sh").args(["-c", &script, "sh"]).args(&paths).output().unwrap();

        std::fs::write(&paths[2], "new").unwrap();
        assert!(rename().status.success());
        assert_eq!(std::fs::read(directory.path().join("etcd")).unwrap(), b"new");
        assert!(!rename().status.success());
    }
}
