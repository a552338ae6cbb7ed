//! Restores a snapshot into a member's data directory, next to the existing data.
//!
//! Old data is never deleted. It is moved aside within the data directory, which can be a mount point. Restored data is
//! complete and synced before it is renamed.

use super::{ReversibleActions, files};
use crate::plan::effect::{Action, ClusterTarget, Condition, Effect, Run, SnapshotRef, SnapshotWork};
use crate::plan::service::{self, STOP_TIMEOUT_SECONDS};
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::json_u64::JsonU64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreSpec<'a> {
    pub data_dir: &'a str,
    pub wal_dir: Option<&'a str>,
    /// `owner:group` of the data.
    pub owner: &'a str,
    /// Path of etcdutl on the host, or of an etcdctl that can restore snapshots.
    pub etcdutl: &'a str,
    pub name: &'a str,
    pub peer_url: &'a str,
    /// Comma-separated `name=peer URL` pairs.
    pub initial_cluster: &'a str,
    /// `initial-cluster-token`. It also names the directories that old data is moved to.
    pub token: &'a str,
    /// Raises the revision by this amount and marks earlier revisions as compacted.
    pub bump: Option<u64>,
}

pub(crate) const RESTORE_SCRIPT: &str =
    concat!(include_str!("restore/manifest.sh"), include_str!("restore/prepare.sh"));

const CHECK_MANIFEST_SCRIPT: &str = concat!(
    include_str!("restore/manifest.sh"),
    r#"current=$(list_files "$1" "$2") && [ "$current" = "$(cat -- "$1/manifest")" ]"#
);

const REMOVE_MANIFEST_SCRIPT: &str = r#"rm -f -- "$1/manifest" && sync -- "$1""#;

const WRITE_MANIFEST_SCRIPT: &str = concat!(
    include_str!("restore/manifest.sh"),
    r#"cd "$1" && list_files . "$2" >manifest.part && sync manifest.part && mv -T manifest.part manifest && sync ."#
);

/// Moves etcd's WAL files, but no file of others, from $1 to $2. Succeeds if there are none.
const MOVE_WAL_SCRIPT: &str = "set -eu; [ -d \"$1\" ] || exit 0; \
                        for f in \"$1\"/????????????????-????????????????.wal* \"$1\"/[01].tmp; do \
                        [ ! -e \"$f\" ] || mv -nt \"$2\" -- \"$f\"; done; \
                        sync \"$1\" \"$2\"";

/// The lowest restore throughput that timeouts allow for. The database is read, hashed and written, and a slow disk
/// writes 10 MB/s.
const MIN_RESTORE_BYTES_PER_SECOND: u64 = 5 << 20;

const MIN_TRANSFER_BYTES_PER_SECOND: u64 = 1 << 20;

pub fn processing_timeout_seconds(bytes: u64) -> u32 {
    u32::try_from(120 + bytes / MIN_RESTORE_BYTES_PER_SECOND).unwrap_or(u32::MAX)
}

pub fn transfer_timeout_seconds(bytes: u64) -> u32 {
    u32::try_from(60 + bytes / MIN_TRANSFER_BYTES_PER_SECOND).unwrap_or(u32::MAX)
}

fn prepared_dir_in(directory: &str, token: &str) -> String {
    format!("{directory}/.restore-{token}")
}

/// The file that lists the sizes and modification times of the prepared files.
fn manifest_path(data_dir: &str, token: &str) -> String {
    format!("{}/manifest", prepared_dir_in(data_dir, token))
}

fn manifest_command(script: &str, data_dir: &str, wal_dir: Option<&str>, token: &str) -> [String; 6] {
    let prepared_dir = prepared_dir_in(data_dir, token);
    let wal_dir = wal_dir.map(|wal_dir| prepared_dir_in(wal_dir, token)).unwrap_or_default();
    ["/bin/sh", "-c", script, "sh", prepared_dir.as_str(), wal_dir.as_str()].map(str::to_owned)
}

fn manifest_guard(data_dir: &str, wal_dir: Option<&str>, token: &str) -> Action {
    let condition = Condition::succeeds(manifest_command(CHECK_MANIFEST_SCRIPT, data_dir, wal_dir, token));
    let otherwise = format!(
        "the restored files in {} have changed or are missing. If a disk is not mounted, mount it and retry. \
         Otherwise, roll back and plan again",
        prepared_dir_in(data_dir, token)
    );
    Effect::Guard { condition, otherwise }.into()
}

/// Raises the Raft index of the data that [`RestoreSpec::prepare`] has restored. Its rollback deletes that data.
pub fn raise_raft_index(data_dir: &str, wal_dir: Option<&str>, token: &str, index: JsonU64) -> ReversibleActions {
    let member = format!("{}/member", prepared_dir_in(data_dir, token));
    let wal = wal_dir.map_or_else(|| format!("{member}/wal"), |wal_dir| prepared_dir_in(wal_dir, token));
    let raise = SnapshotWork::RaiseRaftIndex { snap_dir: format!("{member}/snap"), wal_dir: wal, index };

    // There is no manifest while the files change, so that a retry accepts the writes of an interrupted attempt.
    let run = |script: &str| Action::from(Run::new(manifest_command(script, data_dir, wal_dir, token)));
    let actions = vec![
        manifest_guard(data_dir, wal_dir, token).unless(Condition::absent(&manifest_path(data_dir, token))),
        run(REMOVE_MANIFEST_SCRIPT),
        Effect::Snapshot(raise).into(),
        run(WRITE_MANIFEST_SCRIPT),
    ];
    ReversibleActions { actions, undo: Vec::new() }
}

impl RestoreSpec<'_> {
    fn prepared_dir(&self) -> String {
        prepared_dir_in(self.data_dir, self.token)
    }

    pub fn database_path(&self) -> String {
        format!("{}.db", self.prepared_dir())
    }

    /// The database that a successful preparation has restored and synced.
    pub fn prepared_database_path(&self) -> String {
        format!("{}/member/snap/db", self.prepared_dir())
    }

    fn prepared_wal_dir(&self) -> Option<String> {
        Some(prepared_dir_in(self.wal_dir?, self.token))
    }

    pub fn old_data_dir(&self) -> String {
        format!("{}/aside-{}", self.data_dir, self.token)
    }

    pub fn old_wal_dir(&self) -> Option<String> {
        Some(format!("{}/aside-{}", self.wal_dir?, self.token))
    }

    /// The condition that the restored data is ready next to the old data.
    pub fn is_prepared(&self) -> Condition {
        Condition::exists(&self.prepared_dir())
    }

    /// Uploads the snapshot and restores it next to the existing data. etcd may keep running.
    pub fn prepare(&self, snapshot: &SnapshotRef, has_checksum: bool) -> ReversibleActions {
        let database = self.database_path();
        let is_volatile = has_checksum && !snapshot.is_changed();
        let upload = SnapshotWork::Upload { snapshot: snapshot.clone(), path: database.clone(), is_volatile };
        let seconds = processing_timeout_seconds(snapshot.bytes.0);
        let upload = Action::from(Effect::Snapshot(upload)).unless(Condition::exists(&database));
        let verify = files::verify(&database, &snapshot.sha256).with_timeout(seconds);

        let transfer = match (snapshot.is_changed(), has_checksum) {
            // The checksum can differ from the stored one, so the upload verifies that file itself.
            (true, _) => vec![upload],
            // etcdutl verifies etcd's checksum. The file of an earlier attempt can be damaged, and is then uploaded again.
            (false, true) => vec![Action::from(verify.allow_status(1)).unless(Condition::absent(&database)), upload],
            (false, false) => vec![upload, verify.into()],
        };
        self.prepare_with_transfer(transfer, seconds, has_checksum)
    }

    /// Like `prepare`, for a database that `transfer` stores at [`Self::database_path`].
    pub fn prepare_with_transfer(&self, transfer: Vec<Action>, seconds: u32, has_checksum: bool) -> ReversibleActions {
        let (database, mut actions) = (self.database_path(), transfer);
        actions.push(self.restore(&[], &database, has_checksum).with_timeout(seconds).as_job().into());
        actions.push(Run::new(["rm", "-f", &database]).into());
        ReversibleActions { actions, undo: self.discard_prepared() }
    }

    /// Like `prepare`, for a `database` that exists only while the command `wrapper` runs its remaining arguments.
    pub fn prepare_through(&self, wrapper: &[String], database: &str, seconds: u32) -> ReversibleActions {
        let restore = Action::from(self.restore(wrapper, database, false).with_timeout(seconds).as_job());
        ReversibleActions { actions: vec![restore.unless(self.is_prepared())], undo: self.discard_prepared() }
    }

    fn discard_prepared(&self) -> Vec<Action> {
        let (database, prepared_dir) = (self.database_path(), self.prepared_dir());
        let (partial_dir, partial_database) = (format!("{prepared_dir}.part"), format!("{database}.part"));
        let mut undo: Vec<Action> = vec![
            Run::new(["rm", "-rf", &prepared_dir, &partial_dir, &database, &partial_database]).with_timeout(120).into(),
        ];
        undo.extend(self.prepared_wal_dir().map(|wal| Action::from(Run::new(["rm", "-rf", &wal]))));
        undo
    }

    fn restore(&self, wrapper: &[String], database: &str, has_checksum: bool) -> Run {
        let (prepared_dir, wal) = (self.prepared_dir(), self.prepared_wal_dir());
        let partial_dir = format!("{prepared_dir}.part");
        let shell = [
            "/bin/sh",
            "-c",
            RESTORE_SCRIPT,
            "sh",
            &partial_dir,
            &prepared_dir,
            wal.as_deref().unwrap_or(""),
            self.owner,
        ];
        let restore_args =
            [self.etcdutl, "snapshot", "restore", database, "--data-dir", &partial_dir, "--name", self.name]
                .map(str::to_owned);
        let cluster = [
            "--initial-cluster",
            self.initial_cluster,
            "--initial-cluster-token",
            self.token,
            "--initial-advertise-peer-urls",
            self.peer_url,
        ];
        let mut argv: Vec<String> = shell.into_iter().map(str::to_owned).collect();
        argv.extend_from_slice(wrapper);
        argv.extend(restore_args);
        argv.extend(cluster.map(str::to_owned));
        argv.extend(wal.into_iter().flat_map(|wal| ["--wal-dir".to_owned(), wal]));
        if let Some(bump) = self.bump {
            argv.extend(["--bump-revision".to_owned(), bump.to_string(), "--mark-compacted".to_owned()]);
        }
        if !has_checksum {
            // A copied database has no etcd checksum. It was verified or copied just before.
            argv.push("--skip-hash-check".to_owned());
        }
        Run::new(argv)
    }

    /// Fails if a prepared file was written, added or removed since the last step that prepares the data.
    pub fn verify_prepared(&self) -> ReversibleActions {
        ReversibleActions { actions: vec![manifest_guard(self.data_dir, self.wal_dir, self.token)], undo: Vec::new() }
    }

    /// Moves a stopped member's data aside. The rollback moves it back.
    pub fn set_aside(&self) -> ReversibleActions {
        let (member, aside) = (format!("{}/member", self.data_dir), self.old_data_dir());
        let mut work = move_into(&member, &aside, "member");
        if let Some((wal, aside)) = self.wal_dir.zip(self.old_wal_dir()) {
            work = work.then(move_wal(wal, &aside));
        }
        work
    }

    /// Moves back the data that the operation with `earlier_token` set aside. The rollback sets it aside again.
    pub fn move_back(&self, earlier_token: &str) -> ReversibleActions {
        let (member, aside) = (format!("{}/member", self.data_dir), format!("{}/aside-{earlier_token}", self.data_dir));
        let mut work = ReversibleActions {
            actions: vec![rename(&format!("{aside}/member"), &member), require_dir(&member)],
            undo: vec![rename(&member, &format!("{aside}/member"))],
        };
        if let Some(wal) = self.wal_dir {
            work = work.then(move_wal(&format!("{wal}/aside-{earlier_token}"), wal));
        }
        work
    }

    /// Moves the prepared data into place. The rollback moves it aside, next to the old data.
    pub fn move_into_place(&self) -> ReversibleActions {
        let (prepared, member) = (format!("{}/member", self.prepared_dir()), format!("{}/member", self.data_dir));
        let mut work = ReversibleActions {
            actions: vec![rename(&prepared, &member), require_dir(&member)],
            undo: vec![
                Action::from(Run::new(["mkdir", "--parents", &self.old_data_dir()])).unless(Condition::absent(&member)),
                rename(&member, &format!("{}/restored", self.old_data_dir())),
            ],
        };
        if let (Some(wal), Some(prepared_wal)) = (self.wal_dir, self.prepared_wal_dir()) {
            let restored = format!("{wal}/aside-{}/restored", self.token);
            let mut wal_move = move_wal(&prepared_wal, wal);
            wal_move.undo = move_wal(wal, &restored).actions;
            work = work.then(wal_move);
        }
        work
    }

    /// Removes the emptied preparation directories, and the uploaded database if a console crash left it behind.
    pub fn clean_up(&self) -> Vec<Action> {
        let remove_if_empty = |path: &str| {
            Action::from(Run::new(["rmdir", "--ignore-fail-on-non-empty", path])).unless(Condition::absent(path))
        };
        let manifest = manifest_path(self.data_dir, self.token);
        let remove_files = Action::from(Run::new(["rm", "-f", &self.database_path(), &manifest]));
        let remove_empty_dirs =
            std::iter::once(self.prepared_dir()).chain(self.prepared_wal_dir()).map(|path| remove_if_empty(&path));
        std::iter::once(remove_files).chain(remove_empty_dirs).collect()
    }
}

/// Fails unless `path` is a directory. Without this test, an unmounted file system would look like a completed move,
/// and etcd would start with no data.
fn require_dir(path: &str) -> Action {
    Run::new(["test", "-d", path]).into()
}

fn rename(from: &str, to: &str) -> Action {
    Action::from(Run::new(["mv", "--no-target-directory", from, to])).unless(Condition::absent(from))
}

/// Moves `from` into the directory `to` as `name`. The rollback moves it back.
pub fn move_into(from: &str, to: &str, name: &str) -> ReversibleActions {
    let destination = format!("{to}/{name}");
    ReversibleActions {
        actions: vec![
            Action::from(Run::new(["mkdir", "--parents", to])).unless(Condition::absent(from)),
            rename(from, &destination),
        ],
        undo: vec![rename(&destination, from)],
    }
}

fn move_wal(from: &str, to: &str) -> ReversibleActions {
    let move_files = |from: &str, to: &str| {
        Action::from(Run::new(["/bin/sh", "-c", MOVE_WAL_SCRIPT, "sh", from, to]).with_timeout(60))
    };
    ReversibleActions {
        actions: vec![Run::new(["mkdir", "--parents", to]).into(), move_files(from, to)],
        undo: vec![move_files(to, from)],
    }
}

/// Stops a member unless it is the leader.
///
/// A stopping leader first transfers leadership, and waits seven seconds if the follower is stopping too. With no
/// follower left, it exits immediately (etcd's `EtcdServer.TransferLeadership`). The leader is determined when the step
/// runs, so an election does not change the plan.
pub fn stop_follower(cluster: &ClusterTarget, member: &ClusterMemberRecord) -> ReversibleActions {
    let is_leader = Condition::Leads { cluster: cluster.clone(), member: member.into() };
    ReversibleActions {
        actions: vec![service::of(&member.layout).stop(STOP_TIMEOUT_SECONDS).unless(is_leader)],
        undo: Vec::new(),
    }
}

#[cfg(test)]
mod tests;
