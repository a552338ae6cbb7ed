//! The directories whose files move, the checks of their destinations, and the commands that move them.

use crate::error::CallError;
use crate::inspection::Directories;
use crate::plan::effect::{Action, Condition, Effect, Run};
use crate::plan::steps::restore::processing_timeout_seconds;
use quorate_domain::operations::acceptance::{NO_BOOT_MOUNT, UNSAFE_DISK};
use quorate_domain::operations::moves::file_system_risk;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::plural::format_bytes;
use quorate_remote::{Command, Host};

const FILES_SCRIPT: &str = include_str!("files.sh");
const INSPECT_SCRIPT: &str = include_str!("inspect.sh");

/// One of the two directories that have etcd's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// The configured directory, which is on one file system with all that follow.
    pub root: String,
    pub files: String,
    pub scratch: String,
    /// Cleanup lists this directory.
    pub aside: String,
    /// A rollback keeps the files from before the move here.
    pub outdated: String,
}

impl Directories {
    /// The places of the database and of the WAL.
    fn places(&self, token: &str) -> [Place; 2] {
        let place = |root: &String, name: &str, below: &str| Place {
            root: root.clone(),
            files: format!("{root}{below}"),
            scratch: format!("{root}/.quorate-{token}-{name}"),
            aside: format!("{root}/aside-{token}{below}"),
            outdated: format!("{root}/aside-{token}-outdated-{name}"),
        };
        let wal =
            self.wal.as_ref().map_or_else(|| place(&self.data, "wal", "/member/wal"), |wal| place(wal, "wal", ""));
        [place(&self.data, "snap", "/member/snap"), wal]
    }

    pub(super) fn transfers_to(&self, new: &Self, token: &str) -> Vec<Transfer> {
        let pairs = self.places(token).into_iter().zip(new.places(token));
        pairs
            .filter(|(from, to)| from.files != to.files)
            .map(|(from, to)| Transfer { from, to, disk: Disk::default() })
            .collect()
    }
}

pub(super) struct Transfer {
    pub from: Place,
    pub to: Place,
    pub disk: Disk,
}

/// The destination of a transfer.
#[derive(Debug, Default)]
pub(super) struct Disk {
    pub needed: u64,
    pub free: u64,
    pub has_files: bool,
    /// Whether others have files in the configured directory.
    pub is_shared: bool,
    pub is_mounted_at_boot: bool,
    pub file_system: String,
    pub mount_point: String,
    /// The mount point of the source.
    pub old_mount_point: String,
}

impl Disk {
    fn parse(line: &str) -> Option<Self> {
        let [needed, free, files, foreign, kind, at_boot, mount_point, old_mount_point] =
            line.split_whitespace().collect::<Vec<_>>()[..]
        else {
            return None;
        };
        // systemd would interpret other characters in a unit.
        mount_point.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)).then_some(Self {
            needed: needed.parse().ok()?,
            free: free.parse().ok()?,
            has_files: files != "0",
            is_shared: foreign != "0",
            // ZFS mounts its datasets without an entry.
            is_mounted_at_boot: at_boot == "yes" || kind == "zfs",
            file_system: kind.to_owned(),
            mount_point: mount_point.to_owned(),
            old_mount_point: old_mount_point.to_owned(),
        })
    }
}

impl Transfer {
    pub async fn inspect(&mut self, host: &Host, user: &str, wal_dir: &str) -> Result<(), CallError> {
        let arguments = [self.from.files.as_str(), &self.to.files, &self.to.root, user, wal_dir];
        let command = Command::script(INSPECT_SCRIPT, &arguments);
        let output = host.run_ok(command.root()).await?;
        self.disk =
            Disk::parse(&output.text()).ok_or_else(|| format!("cannot identify the disk of {}", self.to.root))?;
        Ok(())
    }

    /// `needed` includes the other transfers to the same disk.
    pub fn check(&self, member: &str, needed: u64) -> Check {
        let (Disk { mount_point, free, .. }, root) = (&self.disk, &self.to.root);
        let space = format!("{} to copy, {} free on {mount_point}", format_bytes(needed), format_bytes(*free));
        let (verdict, message, advice) = if self.disk.has_files {
            (Verdict::Fail, format!("{} already has files", self.to.files), "Choose an empty or new directory")
        } else if self.disk.is_shared {
            (
                Verdict::Fail,
                format!("{root} has other files, which etcd could delete or make unreadable"),
                "Choose a new directory in it",
            )
        } else if *free < needed {
            (Verdict::Fail, space, "Free some space, or use a larger disk")
        } else if mount_point == "/" {
            (
                Verdict::Warn,
                format!("{root} is on the root file system"),
                "If it should be on another disk, mount that first",
            )
        } else if !self.disk.is_mounted_at_boot && self.file_system_check(member).is_none() {
            let message =
                format!("neither /etc/fstab nor a mount unit has {mount_point}, so etcd would not start after a boot");
            return NO_BOOT_MOUNT.failure(member, message, "Add the disk to /etc/fstab");
        } else {
            (Verdict::Pass, space, "")
        };
        Check::new(CheckKind::Destination, member, verdict, message, advice)
    }

    pub fn file_system_check(&self, member: &str) -> Option<Check> {
        let Disk { mount_point, file_system, .. } = &self.disk;
        let message = format!("{mount_point} ({file_system}) {}", file_system_risk(file_system)?);
        Some(Check::new(UNSAFE_DISK.check, member, Verdict::Fail, message, "Use a local disk or a block device"))
    }

    /// The disk can be unmounted or used between the review and the step.
    pub fn destination_guard(&self) -> Action {
        let (mount, files) = (&self.disk.mount_point, &self.to.files);
        let script = r#"findmnt --mountpoint "$1" && ! find -H "$2" -maxdepth 1 -type f | grep -q ."#;
        let condition = Condition::succeeds(["/bin/sh", "-c", script, "sh", mount, files]);
        Effect::Guard { condition, otherwise: format!("{mount} is no longer mounted, or {files} has files") }.into()
    }

    pub fn copy(&self, owner: [&String; 2]) -> Action {
        self.run("copy", [&self.from.files, &self.to.scratch], owner, "").as_job().into()
    }

    /// Replaces the files that were moved aside with the current ones.
    pub fn copy_back(&self, owner: [&String; 2]) -> Action {
        self.run("copy", [&self.to.files, &self.from.aside], owner, &self.from.outdated).as_job().into()
    }

    pub fn rename(&self, directories: [&String; 2], owner: [&String; 2]) -> Action {
        self.run("move", directories, owner, "").into()
    }

    fn run(&self, verb: &str, [from, to]: [&String; 2], [owner, group]: [&String; 2], outdated: &str) -> Run {
        // The database can grow until a rollback, and the comparison reads it again.
        let seconds = processing_timeout_seconds(self.disk.needed.saturating_mul(4));
        Run::new(["/bin/sh", "-c", FILES_SCRIPT, "files", verb, from, to, owner, group, outdated]).with_timeout(seconds)
    }
}

/// `files.sh` locks its source.
pub(super) fn is_copying(transfers: &[Transfer]) -> Condition {
    let script = r#"for source; do [ ! -d "$source" ] || flock --nonblock "$source" true || exit 0; done; exit 1"#;
    let sources = transfers.iter().flat_map(|transfer| [transfer.from.files.as_str(), transfer.to.files.as_str()]);
    Condition::succeeds(["/bin/sh", "-c", script, "sh"].into_iter().chain(sources))
}

/// Without this guard, a move from an unmounted disk would look complete.
pub(super) fn has_files_guard(directory: &str) -> Action {
    let script = r#"find -H "$1" -maxdepth 1 -type f -name db -o -type f -name '*.wal' | grep -q ."#;
    let condition = Condition::succeeds(["/bin/sh", "-c", script, "sh", directory]);
    Effect::Guard { condition, otherwise: format!("{directory} has no files. Mount its disk, then retry") }.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn wal_follows_the_data_unless_it_has_its_own_directory() {
        let moved = |old: (&str, Option<&str>), new: (&str, Option<&str>)| {
            let [old, new] =
                [old, new].map(|(data, wal)| Directories { data: data.into(), wal: wal.map(String::from) });
            Vec::from_iter(old.transfers_to(&new, "t").into_iter().map(|transfer| transfer.to.files))
        };
        assert_eq!(moved(("/a", None), ("/b", None)), ["/b/member/snap", "/b/member/wal"]);
        assert_eq!(moved(("/a", Some("/w")), ("/b", Some("/w"))), ["/b/member/snap"]);
        assert_eq!(moved(("/a", None), ("/a", Some("/w"))), ["/w"]);
    }

    #[test]
    fn private_directory_with_the_files_of_others_is_shared_if_it_is_roots_or_for_the_wal() {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o700)).unwrap();
        let (root, uid) = (directory.path().to_str().unwrap(), nix::unistd::getuid());
        let owner = nix::unistd::User::from_uid(uid).unwrap().unwrap().name;
        let is_shared = |user: &str, wal_dir: &str| {
            let arguments = ["-c", INSPECT_SCRIPT, "inspect", root, root, root, user, wal_dir];
            let output = std::process::Command::new("sh").args(arguments).output().unwrap();
            Disk::parse(&String::from_utf8(output.stdout).unwrap()).unwrap().is_shared
        };

        fs::create_dir(directory.path().join("lost+found")).unwrap();
        assert!(!is_shared("etcd", "") && !is_shared(&owner, root));

        fs::create_dir(directory.path().join("other")).unwrap();
        assert!(is_shared("etcd", "") && is_shared(&owner, root));
        assert_eq!(is_shared(&owner, ""), uid.is_root());
        assert!(!is_shared("etcd", &format!("{root}/other")), "this is the member's WAL directory");
    }

    #[test]
    fn copy_replaces_outdated_files_but_never_with_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let run = |verb: &str, from: &str, to: &str| {
            let ids = [nix::unistd::getuid().to_string(), nix::unistd::getgid().to_string()];
            let mut command = std::process::Command::new("sh");
            command.args(["-c", FILES_SCRIPT, "files", verb]).args([path(from), path(to)]).args(ids).arg(path("kept"));
            command.output().unwrap().status.success()
        };
        for (name, text) in
            [("new/member/snap/db", "current"), ("aside-t/db", "outdated"), ("aside-t/0.wal", "outdated")]
        {
            fs::create_dir_all(path(name).parent().unwrap()).unwrap();
            fs::write(path(name), text).unwrap();
        }
        fs::create_dir(path("empty")).unwrap();

        assert!(!run("copy", "empty", "aside-t") && path("aside-t/0.wal").exists());
        assert!(run("copy", "new/member/snap", "aside-t") && !path("aside-t/0.wal").exists());
        assert!(run("copy", "new/member/snap", "aside-t"));
        assert_eq!(fs::read_to_string(path("kept/db")).unwrap(), "outdated");
        assert!(run("move", "aside-t", "old/member/snap") && run("move", "aside-t", "old/member/snap"));
        assert_eq!(fs::read_to_string(path("old/member/snap/db")).unwrap(), "current");
    }
}
