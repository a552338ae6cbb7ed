//! A snapshot into a member's data directory, beside what is there. Invariant: nothing of the old data is deleted, only set aside
//! within its own directory, which may be a mount point; what is restored is whole and synced before it gets its name.

use super::{ReversibleActions, files};
use crate::effect::{Action, ClusterTarget, Condition, Effect, Run, SnapshotRef, SnapshotWork};
use quorate_domain::cluster::ClusterMemberRecord;

/// What one member begins with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreSpec<'a> {
    /// etcd's data directory.
    pub data_dir: &'a str,
    /// Its directory for the log, where it has one of its own.
    pub wal_dir: Option<&'a str>,
    /// `owner:group` of the data.
    pub owner: &'a str,
    /// Path of etcdutl on the host, or of an etcdctl that can restore snapshots.
    pub etcdutl: &'a str,
    /// The member's name.
    pub name: &'a str,
    /// Its peer URL.
    pub peer_url: &'a str,
    /// All members: `name=peer URL` by commas.
    pub initial_cluster: &'a str,
    /// `initial-cluster-token`, also in the names of what is set aside.
    pub token: &'a str,
    /// Revisions are raised by so many, and what was before is marked as compacted.
    pub bump: Option<u64>,
}

/// $1 where it is restored to, $2 its name once it is whole, $3 the same for its log or empty, $4 owner; then the command.
const RESTORE_SCRIPT: &str = "set -eu; part=$1 ready=$2 wal=$3 owner=$4; shift 4; \
                       rm -rf -- \"$part\" ${wal:+\"$wal\"}; \"$@\"; \
                       chown -R -- \"$owner\" \"$part\" ${wal:+\"$wal\"}; \
                       if command -v restorecon >/dev/null 2>&1; then restorecon -R -- \"$part\" ${wal:+\"$wal\"}; fi; \
                       sync -f \"$part\"; [ -z \"$wal\" ] || sync -f \"$wal\"; mv -T -- \"$part\" \"$ready\"; sync -- \"$(dirname -- \"$ready\")\"";

/// $1 from, $2 to: the files of a log, however many; none is fine.
const MOVE_WAL_SCRIPT: &str = "set -eu; [ -d \"$1\" ] || exit 0; \
                        for f in \"$1\"/*.wal \"$1\"/*.tmp \"$1\"/*.broken; do [ ! -e \"$f\" ] || mv -nt \"$2\" -- \"$f\"; done; \
                        sync \"$1\" \"$2\"";

/// How fast a database is restored at least: it is read, hashed and written, and a slow disk writes 10 MB/s.
const MIN_RESTORE_BYTES_PER_SECOND: u64 = 5 << 20;

/// The slowest line that is waited for.
const MIN_TRANSFER_BYTES_PER_SECOND: u64 = 1 << 20;

/// How long it may take to work through so many bytes on one host.
pub fn processing_seconds(bytes: u64) -> u32 {
    u32::try_from(120 + bytes / MIN_RESTORE_BYTES_PER_SECOND).unwrap_or(u32::MAX)
}

/// How long it may take to bring so many bytes from the console to a host, or the other way.
pub fn transfer_seconds(bytes: u64) -> u32 {
    u32::try_from(60 + bytes / MIN_TRANSFER_BYTES_PER_SECOND).unwrap_or(u32::MAX)
}

impl RestoreSpec<'_> {
    fn prepared_dir(&self) -> String {
        format!("{}/.restore-{}", self.data_dir, self.token)
    }

    /// Where the database is brought to.
    pub fn database_path(&self) -> String {
        format!("{}.db", self.prepared_dir())
    }

    fn prepared_wal_dir(&self) -> Option<String> {
        Some(format!("{}/.restore-{}", self.wal_dir?, self.token))
    }

    fn aside_dir(&self) -> String {
        format!("{}/aside-{}", self.data_dir, self.token)
    }

    /// What holds once the member's new data lies beside the old.
    pub fn is_prepared(&self) -> Condition {
        Condition::exists(&self.prepared_dir())
    }

    /// Brings the database and restores it beside what is there. etcd may run meanwhile.
    pub fn prepare(&self, snapshot: &SnapshotRef, has_checksum: bool) -> ReversibleActions {
        let database = self.database_path();
        let upload = SnapshotWork::Upload { snapshot: snapshot.clone(), path: database.clone() };
        let seconds = processing_seconds(snapshot.bytes.0);
        let transfer = vec![
            Action::from(Effect::Snapshot(upload)).unless(Condition::exists(&database)),
            files::verify(&database, &snapshot.sha256).with_timeout(seconds).into(),
        ];
        self.prepare_from(transfer, seconds, has_checksum)
    }

    /// The same with a database that `bring` puts where [`Self::database`] says.
    pub fn prepare_from(&self, transfer: Vec<Action>, seconds: u32, has_checksum: bool) -> ReversibleActions {
        let (database, prepared_dir) = (self.database_path(), self.prepared_dir());
        let mut actions = transfer;
        actions.push(self.restore(has_checksum).with_timeout(seconds).as_job().into());
        actions.push(Run::new(["rm", "-f", &database]).into());
        let (partial_dir, partial_database) = (format!("{prepared_dir}.part"), format!("{database}.part"));
        let mut undo: Vec<Action> = vec![
            Run::new(["rm", "-rf", &prepared_dir, &partial_dir, &database, &partial_database]).with_timeout(120).into(),
        ];
        undo.extend(self.prepared_wal_dir().map(|wal| Action::from(Run::new(["rm", "-rf", &wal]))));
        ReversibleActions { actions, undo }
    }

    fn restore(&self, has_checksum: bool) -> Run {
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
            ["snapshot", "restore", &self.database_path(), "--data-dir", &partial_dir, "--name", self.name]
                .map(str::to_owned);
        let cluster = [
            "--initial-cluster",
            self.initial_cluster,
            "--initial-cluster-token",
            self.token,
            "--initial-advertise-peer-urls",
            self.peer_url,
        ];
        let mut argv: Vec<String> = shell.into_iter().chain([self.etcdutl]).map(str::to_owned).collect();
        argv.extend(restore_args);
        argv.extend(cluster.map(str::to_owned));
        argv.extend(wal.into_iter().flat_map(|wal| ["--wal-dir".to_owned(), wal]));
        if let Some(bump) = self.bump {
            argv.extend(["--bump-revision".to_owned(), bump.to_string(), "--mark-compacted".to_owned()]);
        }
        if !has_checksum {
            // A copied database has no digest of etcd's own; that of the console was right a moment ago.
            argv.push("--skip-hash-check".to_owned());
        }
        Run::new(argv)
    }

    /// Sets the data of a stopped member aside; undo brings it back.
    pub fn set_aside(&self) -> ReversibleActions {
        let (member, aside) = (format!("{}/member", self.data_dir), self.aside_dir());
        let mut work = move_into(&member, &aside, "member");
        if let Some(wal) = self.wal_dir {
            work = work.then(move_wal(wal, &format!("{wal}/aside-{}", self.token)));
        }
        work
    }

    /// Brings back what an operation with the token `earlier` set aside; undo sets it aside there again.
    pub fn move_back(&self, earlier_token: &str) -> ReversibleActions {
        let (member, aside) = (format!("{}/member", self.data_dir), format!("{}/aside-{earlier_token}", self.data_dir));
        let mut work = ReversibleActions {
            actions: vec![rename(&format!("{aside}/member"), &member), require_dir(&member), sync(self.data_dir)],
            undo: vec![rename(&member, &format!("{aside}/member"))],
        };
        if let Some(wal) = self.wal_dir {
            work = work.then(move_wal(&format!("{wal}/aside-{earlier_token}"), wal));
        }
        work
    }

    /// Gives what was prepared its name; undo sets it aside too, beside the old data.
    pub fn move_into_place(&self) -> ReversibleActions {
        let (prepared, member) = (format!("{}/member", self.prepared_dir()), format!("{}/member", self.data_dir));
        let mut work = ReversibleActions {
            actions: vec![rename(&prepared, &member), require_dir(&member), sync(self.data_dir)],
            undo: vec![
                Action::from(Run::new(["mkdir", "--parents", &self.aside_dir()])).unless(Condition::absent(&member)),
                rename(&member, &format!("{}/restored", self.aside_dir())),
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

    /// Removes what `prepare` made and `place` emptied, and the database where a console died before it was removed.
    pub fn clean_up(&self) -> Vec<Action> {
        let remove_if_empty = |path: &str| {
            Action::from(Run::new(["rmdir", "--ignore-fail-on-non-empty", path])).unless(Condition::absent(path))
        };
        let remove_database = Action::from(Run::new(["rm", "-f", &self.database_path()]));
        let emptied =
            std::iter::once(self.prepared_dir()).chain(self.prepared_wal_dir()).map(|path| remove_if_empty(&path));
        std::iter::once(remove_database).chain(emptied).collect()
    }
}

/// Without it, a file system that was not mounted would pass for one where all was moved already, and etcd begin with nothing.
fn require_dir(path: &str) -> Action {
    Run::new(["test", "-d", path]).into()
}

fn sync(directory: &str) -> Action {
    Run::new(["sync", directory]).into()
}

fn rename(from: &str, to: &str) -> Action {
    Action::from(Run::new(["mv", "--no-target-directory", from, to])).unless(Condition::absent(from))
}

/// Moves `from` into the directory `to` as `name`, and back.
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

/// $1 unit, $2 data directory, $3 and $4 ports. A process is known by what it holds open, however it was started.
const IS_STOPPED_SCRIPT: &str = "case $(systemctl show --property=ActiveState --value \"$1\") in inactive|failed) ;; *) exit 1 ;; esac; \
                       d=$(readlink -f -- \"$2\") || d=$2; \
                       ls -l /proc/[0-9]*/fd 2>/dev/null | grep -qF -- \"-> $d/member/\" && exit 1; \
                       sockets=$(cat /proc/net/tcp*) || exit 1; \
                       ! printf '%s\\n' \"$sockets\" | grep -qE \":($(printf '%04X|%04X' \"$3\" \"$4\")) 0+:0000 0A \"";

/// The member is stopped for sure: its unit, any process on its data, its ports.
pub fn is_stopped(unit: &str, data_dir: &str, ports: [u16; 2]) -> Condition {
    let [client, peer] = ports.map(|port| port.to_string());
    Condition::succeeds(["/bin/sh", "-c", IS_STOPPED_SCRIPT, "sh", unit, data_dir, &client, &peer])
}

/// How long a member may take to stop: etcd gives a leadership transfer or open requests seven seconds.
pub const STOP_SECONDS: u32 = 15;
/// The same without quorum, when no open request can succeed.
pub const STOP_WITHOUT_QUORUM_SECONDS: u32 = 2;

/// $1 unit, $2 seconds. A former leader can hang in its shutdown, waiting without a timeout for the version of a peer that lost
/// power. SIGKILL loses nothing, because the WAL is synced.
const STOP_SCRIPT: &str = r#"timeout "$2" systemctl stop "$1" && exit
[ $? = 124 ] || exit 1
echo "etcd did not stop within $2 s; sending SIGKILL"
systemctl kill --signal=SIGKILL "$1"
exec systemctl stop "$1"
"#;

/// Stops the unit, and kills it after `seconds`.
pub fn stop_unit(unit: &str, seconds: u32) -> Action {
    Run::new(["/bin/sh", "-c", STOP_SCRIPT, "stop", unit, &seconds.to_string()]).with_timeout(120).into()
}

/// Stops a member unless it leads. A leader that is told to stop hands over to a follower first, and waits seven seconds for one that
/// stops with it; without any it ends at once (etcd's `EtcdServer.TransferLeadership`). Who leads is asked when the step runs, so that an
/// election changes no plan.
pub fn stop_follower(cluster: &ClusterTarget, member: &ClusterMemberRecord) -> ReversibleActions {
    let is_leader = Condition::Leads { cluster: cluster.clone(), member: member.into() };
    ReversibleActions {
        actions: vec![stop_unit(&member.layout.unit, STOP_SECONDS).unless(is_leader)],
        undo: Vec::new(),
    }
}

/// Stops the unit, killing it after `seconds`, and waits until it is stopped for sure.
pub fn stop(unit: &str, data_dir: &str, ports: [u16; 2], seconds: u32) -> Vec<Action> {
    vec![
        stop_unit(unit, seconds),
        Run::new(["systemctl", "reset-failed", unit]).allow_status(1).into(),
        Effect::Wait { condition: is_stopped(unit, data_dir, ports), deadline_seconds: 60 }.into(),
    ]
}

#[cfg(test)]
mod tests;
