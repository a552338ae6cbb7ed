//! Derives from a lane's actions what must be synced on its host, so that no action has to remember it.
//!
//! An action may change the paths in its arguments and the directories in `IMPLICIT_PATHS`. A script still syncs a
//! file before it renames it into place, because the rename can reach the disk first.

use crate::plan::effect::{Action, Effect, PkiWork, Run, SnapshotWork};
use crate::plan::steps::HOST_DIR;
use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) const SYNC_SCRIPT: &str = include_str!("durability.sh");

/// The directories that `systemctl`, `useradd`, jobs and the service scripts change without naming them.
const IMPLICIT_PATHS: [&str; 3] = ["/etc", HOST_DIR, "/var/lib/quorate-containers"];
/// The scripts of a package can write anywhere, so these programs need a sync of the system's file systems.
const PACKAGE_MANAGERS: [&str; 4] = ["apt-get", "apt-mark", "dnf", "dpkg"];
/// Covers the changes of an interrupted attempt. The kernel writes older changes by itself, by default after 30 s.
const EARLIER_ATTEMPT_MINUTES: u64 = 10;
const SYNC_TIMEOUT_SECONDS: u32 = 300;

pub(crate) fn changes_host(action: &Action) -> bool {
    named_paths(&action.effect).is_some()
}

/// The command that makes the changes of `actions` durable. `elapsed` is the time since the first of them started.
pub(crate) fn sync_command(actions: &[Action], elapsed: Duration) -> Option<Run> {
    if !actions.iter().any(changes_host) {
        return None;
    }

    let named = actions.iter().filter_map(|action| named_paths(&action.effect)).flatten();
    let paths: BTreeSet<&str> = named.chain(IMPLICIT_PATHS).collect();
    let minutes = (EARLIER_ATTEMPT_MINUTES + elapsed.as_secs() / 60).to_string();
    let scope = if actions.iter().any(runs_package_manager) { "packages" } else { "files" };

    let argv = ["/bin/sh", "-c", SYNC_SCRIPT, "sync", scope, &minutes].into_iter().chain(paths);
    Some(Run::new(argv).with_timeout(SYNC_TIMEOUT_SECONDS))
}

fn runs_package_manager(action: &Action) -> bool {
    matches!(&action.effect, Effect::Run(run) if run.argv.iter().any(|arg| PACKAGE_MANAGERS.contains(&arg.as_str())))
}

/// The paths that an effect names, or `None` if it writes nothing as root. There is no default case, so that a new
/// effect does not compile until it is listed.
fn named_paths(effect: &Effect) -> Option<Vec<&str>> {
    match effect {
        // The arguments include the Compose project's directory, which can hold the data of other services.
        Effect::Run(run) if run.argv.get(3).is_some_and(|name| name == "container") => Some(Vec::new()),
        // The shutdown syncs everything, and would interrupt another command.
        Effect::Run(run) if run.argv.get(3).is_some_and(|name| name == "reboot") => None,
        Effect::Run(run) => Some(run.argv.iter().skip(1).filter_map(|argument| path_in(argument)).collect()),
        Effect::PutFile { path, .. }
        | Effect::PushArchive { path, .. }
        | Effect::Snapshot(SnapshotWork::Upload { path, .. } | SnapshotWork::CopyFromHost { path, .. })
        | Effect::Snapshot(SnapshotWork::AddV2Store { directory: path, .. })
        | Effect::Pki(PkiWork::WriteTrust { path, .. }) => Some(vec![path]),
        Effect::Snapshot(SnapshotWork::RaiseRaftIndex { snap_dir, wal_dir, .. }) => Some(vec![snap_dir, wal_dir]),
        Effect::Pki(PkiWork::WriteCertificate { certificate, key, .. }) => Some(vec![certificate, key]),
        // `SshKey` runs as the login user, and syncs `authorized_keys` itself.
        Effect::SshKey(_)
        | Effect::RecordBaseline { .. }
        | Effect::Notice { .. }
        | Effect::DeleteStored { .. }
        | Effect::Snapshot(
            SnapshotWork::Save { .. }
            | SnapshotWork::SaveFenced(_)
            | SnapshotWork::Fetch(_)
            | SnapshotWork::Hash { .. }
            | SnapshotWork::Release(_),
        )
        | Effect::Pki(
            PkiWork::CreateCa { .. }
            | PkiWork::CopyCa { .. }
            | PkiWork::DiscardCa { .. }
            | PkiWork::ActivateNextCa
            | PkiWork::ConsoleCredentials { .. }
            | PkiWork::BackUpCredentials { .. }
            | PkiWork::RestoreCredentials { .. }
            | PkiWork::ImportCredentials { .. }
            | PkiWork::ImportCa { .. },
        )
        | Effect::Guard { .. }
        | Effect::Wait { .. }
        | Effect::Canary { .. }
        | Effect::KeepPatroniState { .. }
        | Effect::ClearAlarms { .. }
        | Effect::Member { .. }
        | Effect::Keys { .. }
        | Effect::Space { .. }
        | Effect::Auth { .. }
        | Effect::SaveMembers { .. }
        | Effect::Downgrade { .. }
        | Effect::UpdateCluster(_)
        | Effect::CreateHostTask(_)
        | Effect::CloseHostTask(_)
        | Effect::RegisterCluster(_)
        | Effect::ForgetCluster { .. } => None,
    }
}

/// The path on a disk in an argument of the form `/path` or `--option=/path`.
fn path_in(argument: &str) -> Option<&str> {
    let path = if argument.starts_with("--") { argument.split_once('=')?.1 } else { argument };
    let top_directory = path.strip_prefix('/')?.split('/').next()?;
    (!["", "dev", "proc", "run", "sys"].contains(&top_directory)).then_some(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;
    use std::process::{Command, Output};

    /// Runs the sync command for `argv`, with `script` in place of the program `sync`.
    fn run_with_sync_program(dir: &Path, argv: &[&str], script: &str) -> Output {
        fs::write(dir.join("sync"), format!("#!/bin/sh\n{script}")).unwrap();
        fs::set_permissions(dir.join("sync"), fs::Permissions::from_mode(0o755)).unwrap();

        let run = sync_command(&[Run::new(argv.iter().copied()).into()], Duration::ZERO).unwrap();
        let path = format!("{}:/usr/bin:/bin", dir.display());
        Command::new(&run.argv[0]).args(&run.argv[1..]).env("PATH", path).current_dir(dir).output().unwrap()
    }

    #[test]
    fn changed_paths_and_their_parents_are_synced_but_not_their_neighbors() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().to_str().unwrap();
        for name in ["old", "new dir/member/snap", "postgresql"] {
            fs::create_dir_all(dir.path().join(name)).unwrap();
            fs::write(dir.path().join(name).join("db"), "").unwrap();
        }

        let argv = ["mv", &format!("{root}/old/member"), &format!("--target-directory={root}/new dir")];
        assert!(run_with_sync_program(dir.path(), &argv, r#"printf '%s\n' "$@" >>log"#).status.success());

        let log = fs::read_to_string(dir.path().join("log")).unwrap();
        let synced: Vec<&str> = log.lines().filter_map(|line| line.strip_prefix(root)).collect();
        let expected = ["/", "/new dir", "/new dir/member", "/new dir/member/snap", "/new dir/member/snap/db", "/old/"];
        assert_eq!(BTreeSet::from_iter(synced), BTreeSet::from(expected));
    }

    #[test]
    fn disk_error_fails_the_sync_but_a_deleted_file_does_not() {
        let dir = tempfile::tempdir().unwrap();
        for (error, succeeds) in [("Input/output error", false), ("No such file or directory", true)] {
            let script = format!("echo 'sync: file: {error}' >&2; exit 1");
            let output = run_with_sync_program(dir.path(), &["touch", dir.path().to_str().unwrap()], &script);
            assert_eq!(output.status.success(), succeeds, "{output:?}");
        }
    }
}
