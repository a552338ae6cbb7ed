//! A snapshot into a member's data directory, beside what is there. Invariant: nothing of the old data is deleted, only set aside
//! within its own directory, which may be a mount point; what is restored is whole and synced before it gets its name.

use super::{Part, files};
use crate::effect::{Action, ClusterTarget, Condition, Effect, Run, SnapshotRef, SnapshotWork};
use quorate_domain::cluster::ClusterMemberRecord;

/// What one member begins with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Begin<'a> {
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
const RESTORE: &str = "set -eu; part=$1 ready=$2 wal=$3 owner=$4; shift 4; \
                       rm -rf -- \"$part\" ${wal:+\"$wal\"}; \"$@\"; \
                       chown -R -- \"$owner\" \"$part\" ${wal:+\"$wal\"}; \
                       if command -v restorecon >/dev/null 2>&1; then restorecon -R -- \"$part\" ${wal:+\"$wal\"}; fi; \
                       sync -f \"$part\"; [ -z \"$wal\" ] || sync -f \"$wal\"; mv -T -- \"$part\" \"$ready\"; sync -- \"$(dirname -- \"$ready\")\"";

/// $1 from, $2 to: the files of a log, however many; none is fine.
const MOVE_LOG: &str = "set -eu; [ -d \"$1\" ] || exit 0; \
                        for f in \"$1\"/*.wal \"$1\"/*.tmp \"$1\"/*.broken; do [ ! -e \"$f\" ] || mv -nt \"$2\" -- \"$f\"; done; \
                        sync \"$1\" \"$2\"";

/// How fast a database is restored at least: it is read, hashed and written, and a slow disk writes 10 MB/s.
const BYTES_A_SECOND: u64 = 5 << 20;

/// The slowest line that is waited for.
const BYTES_A_SECOND_CARRIED: u64 = 1 << 20;

/// How long it may take to work through so many bytes on one host.
pub fn seconds_for(bytes: u64) -> u32 {
    u32::try_from(120 + bytes / BYTES_A_SECOND).unwrap_or(u32::MAX)
}

/// How long it may take to bring so many bytes from the console to a host, or the other way.
pub fn carry_seconds_for(bytes: u64) -> u32 {
    u32::try_from(60 + bytes / BYTES_A_SECOND_CARRIED).unwrap_or(u32::MAX)
}

impl Begin<'_> {
    fn ready(&self) -> String {
        format!("{}/.restore-{}", self.data_dir, self.token)
    }

    /// Where the database is brought to.
    pub fn database(&self) -> String {
        format!("{}.db", self.ready())
    }

    fn log_ready(&self) -> Option<String> {
        Some(format!("{}/.restore-{}", self.wal_dir?, self.token))
    }

    fn aside(&self) -> String {
        format!("{}/aside-{}", self.data_dir, self.token)
    }

    /// What holds once the member's new data lies beside the old.
    pub fn prepared(&self) -> Condition {
        Condition::exists(&self.ready())
    }

    /// Brings the database and restores it beside what is there. etcd may run meanwhile.
    pub fn prepare(&self, snapshot: &SnapshotRef, sealed: bool) -> Part {
        let database = self.database();
        let bring = SnapshotWork::Bring { snapshot: snapshot.clone(), path: database.clone() };
        let seconds = seconds_for(snapshot.bytes.0);
        let brought = vec![
            Action::from(Effect::Snapshot(bring)).unless(Condition::exists(&database)),
            files::verify(&database, &snapshot.sha256).within(seconds).into(),
        ];
        self.prepare_from(brought, seconds, sealed)
    }

    /// The same with a database that `bring` puts where [`Self::database`] says.
    pub fn prepare_from(&self, bring: Vec<Action>, seconds: u32, sealed: bool) -> Part {
        let (database, ready) = (self.database(), self.ready());
        let mut actions = bring;
        actions.push(self.restore(sealed).within(seconds).as_job().into());
        actions.push(Run::new(["rm", "-f", &database]).into());
        let (part, half) = (format!("{ready}.part"), format!("{database}.part"));
        let mut undo: Vec<Action> = vec![Run::new(["rm", "-rf", &ready, &part, &database, &half]).within(120).into()];
        undo.extend(self.log_ready().map(|log| Action::from(Run::new(["rm", "-rf", &log]))));
        Part { actions, undo }
    }

    fn restore(&self, sealed: bool) -> Run {
        let (ready, log) = (self.ready(), self.log_ready());
        let part = format!("{ready}.part");
        let shell = ["/bin/sh", "-c", RESTORE, "sh", &part, &ready, log.as_deref().unwrap_or(""), self.owner];
        let own =
            ["snapshot", "restore", &self.database(), "--data-dir", &part, "--name", self.name].map(str::to_owned);
        let cluster = [
            "--initial-cluster",
            self.initial_cluster,
            "--initial-cluster-token",
            self.token,
            "--initial-advertise-peer-urls",
            self.peer_url,
        ];
        let mut argv: Vec<String> = shell.into_iter().chain([self.etcdutl]).map(str::to_owned).collect();
        argv.extend(own);
        argv.extend(cluster.map(str::to_owned));
        argv.extend(log.into_iter().flat_map(|log| ["--wal-dir".to_owned(), log]));
        if let Some(bump) = self.bump {
            argv.extend(["--bump-revision".to_owned(), bump.to_string(), "--mark-compacted".to_owned()]);
        }
        if !sealed {
            // A copied database has no digest of etcd's own; that of the console was right a moment ago.
            argv.push("--skip-hash-check".to_owned());
        }
        Run::new(argv)
    }

    /// Sets the data of a stopped member aside; undo brings it back.
    pub fn set_aside(&self) -> Part {
        let (member, aside) = (format!("{}/member", self.data_dir), self.aside());
        let mut part = moved(&member, &aside, "member");
        if let Some(wal) = self.wal_dir {
            part = part.then(log_moved(wal, &format!("{wal}/aside-{}", self.token)));
        }
        part
    }

    /// Brings back what an operation with the token `earlier` set aside; undo sets it aside there again.
    pub fn bring_back(&self, earlier: &str) -> Part {
        let (member, aside) = (format!("{}/member", self.data_dir), format!("{}/aside-{earlier}", self.data_dir));
        let mut part = Part {
            actions: vec![rename(&format!("{aside}/member"), &member), there(&member), sync(self.data_dir)],
            undo: vec![rename(&member, &format!("{aside}/member"))],
        };
        if let Some(wal) = self.wal_dir {
            part = part.then(log_moved(&format!("{wal}/aside-{earlier}"), wal));
        }
        part
    }

    /// Gives what was prepared its name; undo sets it aside too, beside the old data.
    pub fn place(&self) -> Part {
        let (prepared, member) = (format!("{}/member", self.ready()), format!("{}/member", self.data_dir));
        let mut part = Part {
            actions: vec![rename(&prepared, &member), there(&member), sync(self.data_dir)],
            undo: vec![
                Action::from(Run::new(["mkdir", "--parents", &self.aside()])).unless(Condition::absent(&member)),
                rename(&member, &format!("{}/restored", self.aside())),
            ],
        };
        if let (Some(wal), Some(ready)) = (self.wal_dir, self.log_ready()) {
            let restored = format!("{wal}/aside-{}/restored", self.token);
            let mut log = log_moved(&ready, wal);
            log.undo = log_moved(wal, &restored).actions;
            part = part.then(log);
        }
        part
    }

    /// Removes what `prepare` made and `place` emptied, and the database where a console died before it was removed.
    pub fn tidy(&self) -> Vec<Action> {
        let empty = |path: &str| {
            Action::from(Run::new(["rmdir", "--ignore-fail-on-non-empty", path])).unless(Condition::absent(path))
        };
        let left = Action::from(Run::new(["rm", "-f", &self.database()]));
        let emptied = std::iter::once(self.ready()).chain(self.log_ready()).map(|path| empty(&path));
        std::iter::once(left).chain(emptied).collect()
    }
}

/// Without it, a file system that was not mounted would pass for one where all was moved already, and etcd begin with nothing.
fn there(member: &str) -> Action {
    Run::new(["test", "-d", member]).into()
}

fn sync(directory: &str) -> Action {
    Run::new(["sync", directory]).into()
}

fn rename(from: &str, to: &str) -> Action {
    Action::from(Run::new(["mv", "--no-target-directory", from, to])).unless(Condition::absent(from))
}

/// Moves `from` into the directory `to` as `name`, and back.
pub fn moved(from: &str, to: &str, name: &str) -> Part {
    let there = format!("{to}/{name}");
    Part {
        actions: vec![
            Action::from(Run::new(["mkdir", "--parents", to])).unless(Condition::absent(from)),
            rename(from, &there),
        ],
        undo: vec![rename(&there, from)],
    }
}

fn log_moved(from: &str, to: &str) -> Part {
    let files = |from: &str, to: &str| Action::from(Run::new(["/bin/sh", "-c", MOVE_LOG, "sh", from, to]).within(60));
    Part { actions: vec![Run::new(["mkdir", "--parents", to]).into(), files(from, to)], undo: vec![files(to, from)] }
}

/// $1 unit, $2 data directory, $3 and $4 ports. A process is known by what it holds open, however it was started.
const STOPPED: &str = "case $(systemctl show --property=ActiveState --value \"$1\") in inactive|failed) ;; *) exit 1 ;; esac; \
                       d=$(readlink -f -- \"$2\") || d=$2; \
                       ls -l /proc/[0-9]*/fd 2>/dev/null | grep -qF -- \"-> $d/member/\" && exit 1; \
                       sockets=$(cat /proc/net/tcp*) || exit 1; \
                       ! printf '%s\\n' \"$sockets\" | grep -qE \":($(printf '%04X|%04X' \"$3\" \"$4\")) 0+:0000 0A \"";

/// The member is stopped for sure: its unit, any process on its data, its ports.
pub fn stopped(unit: &str, data_dir: &str, ports: [u16; 2]) -> Condition {
    let [client, peer] = ports.map(|port| port.to_string());
    Condition::succeeds(["/bin/sh", "-c", STOPPED, "sh", unit, data_dir, &client, &peer])
}

/// How long a member may take to stop: etcd gives a leadership transfer or open requests seven seconds.
pub const STOP_SECONDS: u32 = 15;
/// The same without quorum, when no open request can succeed.
pub const STOP_WITHOUT_QUORUM_SECONDS: u32 = 2;

/// $1 unit, $2 seconds. A former leader can hang in its shutdown, waiting without a timeout for the version of a peer that lost
/// power. SIGKILL loses nothing, because the WAL is synced.
const STOP: &str = r#"timeout "$2" systemctl stop "$1" && exit
[ $? = 124 ] || exit 1
echo "etcd did not stop within $2 s; sending SIGKILL"
systemctl kill --signal=SIGKILL "$1"
exec systemctl stop "$1"
"#;

/// Stops the unit, and kills it after `seconds`.
pub fn stop_unit(unit: &str, seconds: u32) -> Action {
    Run::new(["/bin/sh", "-c", STOP, "stop", unit, &seconds.to_string()]).within(120).into()
}

/// Stops a member unless it leads. A leader that is told to stop hands over to a follower first, and waits seven seconds for one that
/// stops with it; without any it ends at once (etcd's `EtcdServer.TransferLeadership`). Who leads is asked when the step runs, so that an
/// election changes no plan.
pub fn stop_follower(cluster: &ClusterTarget, member: &ClusterMemberRecord) -> Part {
    let leads = Condition::Leads { cluster: cluster.clone(), member: member.into() };
    Part { actions: vec![stop_unit(&member.layout.unit, STOP_SECONDS).unless(leads)], undo: Vec::new() }
}

/// Stops the unit, killing it after `seconds`, and waits until it is stopped for sure.
pub fn stop(unit: &str, data_dir: &str, ports: [u16; 2], seconds: u32) -> Vec<Action> {
    vec![
        stop_unit(unit, seconds),
        Run::new(["systemctl", "reset-failed", unit]).also_ok(1).into(),
        Effect::Wait { condition: stopped(unit, data_dir, ports), deadline_seconds: 60 }.into(),
    ]
}

#[cfg(test)]
mod tests;
