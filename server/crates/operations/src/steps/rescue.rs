//! What a rescue does to a dead member's data: keeps a cold copy, and lets a throw-away etcd open another copy, log and all, to save a
//! snapshot of it. Invariant: the data itself is only read. `force-new-cluster` stands in one file, in the throw-away etcd's own
//! directory, whose data directory is a copy there; that etcd has no network but its own loopback, and its clients' socket lies in a
//! directory that only root and its user enter. It is a transient unit: nothing starts it again.

use super::{Part, binaries::Release, restore::Begin};
use crate::{
    config::MemberConfig,
    effect::{Action, Condition, Effect, Run},
};

/// The name of its socket, which etcd makes of `unix://name:port` in the directory it runs in.
const SOCKET: &str = "unix://throwaway:1";

/// $1 data directory, $2 directory of the log where that is elsewhere or empty, $3 the copy, $4 the one file that has to be whole, or empty
/// where all have to be. Links are followed: whoever opens a copy must not write to a log on another disk. Synced before it has its name.
const COPY: &str = r#"set -eu
umask 077
part=$3.part
rm -rf -- "$part"
mkdir -- "$part"
cp --reflink=auto --archive --dereference -- "$1/member" "$part/member" ||
  { [ -n "$4" ] && cp --reflink=auto --archive -- "$1/$4" "$part/$4"; } || exit 1
if [ -n "$2" ]; then
  mkdir -- "$part/wal"
  for f in "$2"/*.wal; do
    [ ! -e "$f" ] || cp --reflink=auto --archive -- "$f" "$part/wal/" || [ -n "$4" ] || exit 1
  done
fi
sync -f "$part"
mv -T -- "$part" "$3"
du -sh -- "$3"
"#;

/// $1 seconds, $2 `COPY`, then what that takes. What cannot be read is said, and nothing of a half copy stays.
const COPY_OR_LEAVE: &str = r#"limit=$1 copy=$2
shift 2
timeout -k 10 "$limit" /bin/sh -c "$copy" sh "$@" && exit
rm -rf -- "$3.part"
echo "cannot copy all of $1/member; the original stays in place until it is moved aside"
"#;

/// $1 the file, $2 its name beside the data. Synced before it has that: whoever reads it begins with all of it.
const BRING: &str = r#"set -eu
cp --reflink=auto --no-target-directory -- "$1" "$2.part"
sync -- "$2.part"
mv -T -- "$2.part" "$2"
"#;

/// $1 unit, $2 its directory, $3 the cold copy, $4 user, $5 group, $6 seconds, $7 the socket, $8 the installed etcd.
/// A cluster that wants a login gives no
/// snapshot without one, and the console's may be gone: then the database is taken as etcd left it, which is the same. Disks for data are
/// often mounted noexec: what was brought there does not run then, and the etcd that is installed opens the copy.
const TAKE: &str = r#"set -eu
unit=$1 room=$2 from=$3 user=$4 group=$5 limit=$6 socket=$7 etcd=$8
umask 077
end() { systemctl stop "$unit.service" 2>/dev/null || :; systemctl reset-failed "$unit.service" 2>/dev/null || :; }
end
trap end EXIT
cd "$room"
rm -rf -- data bin saved.db saved.db.part
mkdir -m 0755 -- bin
if [ -e etcd.tar.gz ]; then
  tar --extract --gzip --no-same-owner --strip-components=1 --directory bin --file etcd.tar.gz
  chmod -R go+rX bin
  if command -v chcon >/dev/null 2>&1; then chcon -R -t bin_t bin 2>/dev/null || :; fi
  if bin/etcd --version >/dev/null 2>&1; then
    etcd=$room/bin/etcd
  else
    echo 'cannot execute the uploaded etcd on this disk; using the installed etcd'
  fi
fi
etcdctl=$(PATH=${etcd%/*}:$PATH; command -v etcdctl) || etcdctl=false
"$etcd" --version | head -n 1
mkdir -- data
cp --reflink=auto --archive -- "$from/member" data/member
if [ -d "$from/wal" ]; then mkdir -p data/member/wal; cp --reflink=auto --archive -- "$from/wal/." data/member/wal/; fi
chown -R -- "$user:$group" data
systemd-run --unit="$unit" --service-type=notify --collect --quiet \
  --property=User="$user" --property=Group="$group" --property=WorkingDirectory="$room" --property=UMask=0077 \
  --property=PrivateNetwork=yes --property=NoNewPrivileges=yes --property=Nice=10 \
  --property=TimeoutStartSec="$limit" --property=RuntimeMaxSec="$limit" \
  -- "$etcd" --config-file "$room/etcd.conf" || { journalctl --unit "$unit" --lines 25 --no-pager --output cat; exit 1; }
if ! ETCDCTL_API=3 timeout "$limit" "$etcdctl" --endpoints "$socket" snapshot save saved.db.part; then
  echo 'etcdctl is missing or a snapshot requires authentication; copying the database file instead'
  end
  rm -f -- saved.db.part
  cp --reflink=auto -- data/member/snap/db saved.db.part
fi
end
sync saved.db.part
mv -T -- saved.db.part saved.db
rm -rf -- data bin etcd.tar.gz
ls -l -- saved.db
"#;

/// Where the cold copy of a data directory lies.
pub fn copy_path(data_dir: &str, token: &str) -> String {
    format!("{data_dir}/copy-{token}")
}

/// Where the database lies in a data directory, and in its copy.
pub const DATABASE: &str = "member/snap/db";

/// What of a cold copy the new cluster begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needed {
    /// All of it.
    All,
    /// The database: a log that cannot be read keeps nobody from it.
    Database,
    /// Nothing: it is a last resort, and a disk that cannot be read must not keep others from being rescued.
    Nothing,
}

/// A copy of a stopped member's data that nothing touches again, beside it. Undo leaves it: it is what is left when all else fails.
pub fn cold_copy(data_dir: &str, wal_dir: Option<&str>, token: &str, seconds: u32, needed: Needed) -> Part {
    let copy = copy_path(data_dir, token);
    let what = if needed == Needed::Database { DATABASE } else { "" };
    let copying = [data_dir, wal_dir.unwrap_or(""), &copy, what];
    let limit = seconds.to_string();
    let (argv, seconds) = match needed {
        // Its own end comes first, so that it can say so.
        Needed::Nothing => (vec!["/bin/sh", "-c", COPY_OR_LEAVE, "sh", &limit, COPY], seconds.saturating_add(60)),
        Needed::All | Needed::Database => (vec!["/bin/sh", "-c", COPY, "sh"], seconds),
    };
    let run = Run::new(argv.into_iter().chain(copying));
    Part::run_unless(run.within(seconds).as_job(), Condition::exists(&copy))
}

/// Brings a file of the same host to the name that a restore reads it by. One that is there is whole and may be read at this moment, by a
/// restore that a console which died began: it is left alone.
pub fn bring(path: &str, to: &str, seconds: u32) -> Action {
    let run = Run::new(["/bin/sh", "-c", BRING, "sh", path, to]).within(seconds).as_job();
    Action::from(run).unless(Condition::exists(to))
}

/// An etcd that opens a copy of one member's data as a cluster of one, and is gone once it gave a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Throwaway<'a> {
    /// Whose data.
    pub begin: Begin<'a>,
    /// Path of the installed etcd.
    pub installed: &'a str,
    /// Which etcd; the installed one if none.
    pub release: Option<Release>,
    /// How long all of it may take.
    pub seconds: u32,
}

impl Throwaway<'_> {
    /// Its directory, on the disk of the data.
    pub fn room(&self) -> String {
        format!("{}/.rescue-{}", self.begin.data_dir, self.begin.token)
    }

    /// The snapshot that it leaves.
    pub fn saved(&self) -> String {
        format!("{}/saved.db", self.room())
    }

    fn unit(&self) -> String {
        format!("quorate-rescue-{}", self.begin.token)
    }

    /// Its own configuration: the one place where a new cluster is forced.
    ///
    /// # Errors
    /// In words; a fault of this code.
    fn conf(&self) -> Result<String, String> {
        let text = |value: &str| Some(value.to_owned());
        let peer = "http://127.0.0.1:2380";
        let settings = [
            ("name", text(self.begin.name)),
            ("data-dir", text(&format!("{}/data", self.room()))),
            ("listen-client-urls", text(SOCKET)),
            ("advertise-client-urls", text(SOCKET)),
            ("listen-peer-urls", text(peer)),
            ("initial-advertise-peer-urls", text(peer)),
            ("initial-cluster", text(&format!("{}={peer}", self.begin.name))),
            ("log-level", text("warn")),
        ];
        let conf =
            MemberConfig::of_yaml("# Temporary etcd that opens a copy of this member's data.\n").with(&settings)?;
        Ok(format!("{}force-new-cluster: true\nquota-backend-bytes: -1\n", conf.main_file().text))
    }

    /// Opens the cold copy and saves a snapshot.
    ///
    /// # Errors
    /// In words; a fault of this code.
    pub fn take(&self) -> Result<Part, String> {
        let (room, conf) = (self.room(), self.conf()?);
        let (user, group) = self.begin.owner.split_once(':').unwrap_or((self.begin.owner, self.begin.owner));
        let archive = format!("{room}/etcd.tar.gz");
        let mut actions: Vec<Action> =
            vec![Run::new(["install", "-d", "-o", user, "-g", group, "-m", "0700", &room]).into()];
        if let Some(release) = &self.release {
            let push = Effect::PushArchive {
                version: release.version,
                arch: release.arch,
                sha256: release.sha256.clone(),
                base_url: release.base_url.clone(),
                path: archive.clone(),
            };
            actions.push(push.into());
            actions.push(super::files::verify(&archive, &release.sha256).into());
        }
        let (owner, group_of) = (user.to_owned(), group.to_owned());
        let path = format!("{room}/etcd.conf");
        actions.push(Effect::PutFile { path, owner, group: group_of, mode: 0o600, content: conf, before: None }.into());
        let copy = copy_path(self.begin.data_dir, self.begin.token);
        let limit = self.seconds.to_string();
        let run =
            ["/bin/sh", "-c", TAKE, "sh", &self.unit(), &room, &copy, user, group, &limit, SOCKET, self.installed];
        actions.push(Run::new(run).within(self.seconds.saturating_add(60)).as_job().into());
        Ok(Part { actions, undo: self.end() })
    }

    /// It is not there any more, whatever became of it.
    pub fn end(&self) -> Vec<Action> {
        vec![
            // 5: there is no such unit.
            Run::new(["systemctl", "stop", &format!("{}.service", self.unit())]).also_ok(5).within(120).into(),
            Run::new(["rm", "-rf", &self.room()]).within(120).into(),
        ]
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn begin() -> Begin<'static> {
        Begin {
            data_dir: "/var/lib/etcd",
            wal_dir: None,
            owner: "etcd:etcd",
            etcdutl: "/usr/bin/etcdutl",
            name: "lab1",
            peer_url: "http://10.77.0.11:2380",
            initial_cluster: "lab1=http://10.77.0.11:2380",
            token: "tok",
            bump: None,
        }
    }

    #[test]
    fn a_new_cluster_is_forced_in_one_file_only_and_on_a_copy() {
        let throwaway = Throwaway { begin: begin(), installed: "/usr/bin/etcd", release: None, seconds: 120 };
        let part = throwaway.take().expect("a part");
        let forced = |action: &&Action| serde_json::to_string(action).expect("json").contains("force-new-cluster");
        let files: Vec<&Action> = part.actions.iter().filter(forced).collect();
        let [Action { effect: Effect::PutFile { path, content, mode, .. }, .. }] = files.as_slice() else {
            panic!("one file: {files:?}")
        };
        assert_eq!((path.as_str(), *mode), ("/var/lib/etcd/.rescue-tok/etcd.conf", 0o600));
        assert!(content.contains("data-dir: '/var/lib/etcd/.rescue-tok/data'"), "{content}");
        assert!(content.contains("listen-client-urls: 'unix://throwaway:1'"), "{content}");
        let scripts = part.actions.iter().filter_map(|action| match &action.effect {
            Effect::Run(run) if run.argv.iter().any(|word| word.contains("systemd-run")) => Some(run.argv.join(" ")),
            _ => None,
        });
        let scripts: Vec<String> = scripts.collect();
        let [started] = scripts.as_slice() else { panic!("it is started once: {scripts:?}") };
        assert!(started.contains("--property=PrivateNetwork=yes"), "the members' peer URLs are in its data: {started}");
    }

    #[test]
    fn every_script_is_valid_shell_and_the_copy_is_whole_before_it_has_its_name() {
        for script in [COPY, COPY_OR_LEAVE, BRING, TAKE] {
            let check = std::process::Command::new("sh").args(["-n", "-c", script]).status().expect("sh runs");
            assert!(check.success(), "{script}");
        }
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).to_str().expect("text").to_owned();
        std::fs::create_dir_all(path("data/member/snap")).expect("made");
        std::fs::create_dir_all(path("wal")).expect("made");
        std::fs::write(path("data/member/snap/db"), "db").expect("written");
        std::fs::write(path("wal/0.wal"), "log").expect("written");
        let part = cold_copy(&path("data"), Some(&path("wal")), "tok", 60, Needed::All);
        let Effect::Run(run) = &part.actions[0].effect else { panic!("a command") };
        let ended = std::process::Command::new(&run.argv[0]).args(&run.argv[1..]).status().expect("runs");
        assert!(ended.success() && run.job && part.undo.is_empty());
        assert_eq!(std::fs::read_to_string(path("data/copy-tok/member/snap/db")).expect("copied"), "db");
        assert_eq!(std::fs::read_to_string(path("data/copy-tok/wal/0.wal")).expect("copied"), "log");
        assert_eq!(std::fs::read_to_string(path("data/member/snap/db")).expect("there"), "db", "only read");
    }

    #[test]
    fn a_log_that_is_linked_to_another_disk_is_copied_and_not_shared() {
        let dir = tempfile::tempdir().expect("a directory");
        let disk = dir.path().join("disk");
        for made in [dir.path().join("member/snap"), disk.clone()] {
            std::fs::create_dir_all(made).expect("made");
        }
        std::fs::write(disk.join("0.wal"), "log").expect("written");
        std::os::unix::fs::symlink(&disk, dir.path().join("member/wal")).expect("linked");
        let data = dir.path().to_str().expect("text");
        assert!(run(&cold_copy(data, None, "tok", 60, Needed::All).actions[0], "exec /bin/cp \"$@\"").0);
        let copied = dir.path().join("copy-tok/member/wal");
        assert!(!copied.is_symlink());
        assert_eq!(std::fs::read_to_string(copied.join("0.wal")).expect("copied"), "log");
    }

    /// Runs a command as a host would whose `cp` is another one; whether it ended well, and what it printed.
    fn run(action: &Action, cp: &str) -> (bool, String) {
        let programs = tempfile::tempdir().expect("a directory");
        let file = programs.path().join("cp");
        std::fs::write(&file, format!("#!/bin/sh\n{cp}\n")).expect("written");
        std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o755)).expect("a program");
        let path = format!("{}:{}", programs.path().display(), std::env::var("PATH").expect("a path"));
        let Effect::Run(run) = &action.effect else { panic!("a command") };
        let ended = std::process::Command::new(&run.argv[0]).args(&run.argv[1..]).env("PATH", path).output();
        let ended = ended.expect("runs");
        (ended.status.success(), String::from_utf8_lossy(&ended.stdout).into_owned())
    }

    #[test]
    fn a_bad_sector_stops_only_those_who_need_what_is_in_it() {
        // All but one file of the log is copied, as `cp` goes on after one that it cannot read.
        let bad = "/bin/cp \"$@\" || exit\ncase \"$*\" in */member) echo 'Input/output error' >&2; exit 1 ;; esac";
        for (needed, goes_on, copied) in
            [(Needed::All, false, false), (Needed::Database, true, true), (Needed::Nothing, true, false)]
        {
            let dir = tempfile::tempdir().expect("a directory");
            let data = dir.path().to_str().expect("text");
            std::fs::create_dir_all(dir.path().join("member/snap")).expect("made");
            std::fs::write(dir.path().join("member/snap/db"), "db").expect("written");
            let (ended, said) = run(&cold_copy(data, None, "tok", 60, needed).actions[0], bad);
            assert_eq!((ended, dir.path().join("copy-tok/member/snap/db").exists()), (goes_on, copied), "{needed:?}");
            let left = dir.path().join("copy-tok.part").exists();
            assert!(needed != Needed::Nothing || (!left && said.contains("stays in place")), "{said}");
            assert!(dir.path().join("member/snap/db").exists());
        }
    }

    #[test]
    fn where_nothing_beside_the_data_may_be_executed_the_installed_etcd_opens_the_copy() {
        use std::os::unix::fs::{MetadataExt, PermissionsExt};
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).to_str().expect("text").to_owned();
        for made in ["room", "copy/member", "bin", "release/etcd"] {
            std::fs::create_dir_all(path(made)).expect("made");
        }
        let program = |name: &str, text: &str| {
            std::fs::write(path(name), format!("#!/bin/sh\n{text}\n")).expect("written");
            std::fs::set_permissions(path(name), std::fs::Permissions::from_mode(0o755)).expect("a program");
        };
        program("bin/systemctl", "exit 0");
        program("bin/systemd-run", "echo \"started $*\"");
        program("bin/etcd", "exit 0");
        program("bin/etcdctl", "for last; do :; done; echo saved >\"$last\"");
        // What a shell answers for a program below a mount with noexec.
        program("release/etcd/etcd", "exit 126");
        let (release, archive) = (path("release"), path("room/etcd.tar.gz"));
        let pack = ["--create", "--gzip", "--file", &archive, "--directory", &release, "etcd"];
        assert!(std::process::Command::new("tar").args(pack).status().expect("tar runs").success());
        let own = std::fs::metadata(dir.path()).expect("there");
        let (room, copy, user, group) = (path("room"), path("copy"), own.uid().to_string(), own.gid().to_string());
        let ended = std::process::Command::new("sh")
            .args(["-c", TAKE, "sh", "unit", &room, &copy, &user, &group, "60", SOCKET, &path("bin/etcd")])
            .env("PATH", format!("{}:{}", path("bin"), std::env::var("PATH").expect("a path")))
            .output()
            .expect("sh runs");
        let (said, installed) = (String::from_utf8_lossy(&ended.stdout), format!("-- {} --config", path("bin/etcd")));
        assert!(ended.status.success() && said.contains(&installed), "{ended:?}");
        assert_eq!(std::fs::read_to_string(path("room/saved.db")).expect("saved"), "saved\n");
    }

    #[test]
    fn a_database_has_its_name_once_it_is_whole_and_is_never_written_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).to_str().expect("text").to_owned();
        std::fs::write(path("saved.db"), "whole").expect("written");
        let action = bring(&path("saved.db"), &path("ready.db"), 60);
        assert_eq!(action.unless, Some(Condition::exists(&path("ready.db"))), "a restore may read it");
        assert!(
            matches!(&action.effect, Effect::Run(run) if run.job),
            "one at a time, whatever becomes of the console"
        );
        assert!(!run(&action, "echo half >\"$5\"; exit 1").0);
        assert!(!dir.path().join("ready.db").exists(), "half of it has no name");
        assert!(run(&action, "exec /bin/cp \"$@\"").0);
        assert_eq!(std::fs::read_to_string(path("ready.db")).expect("brought"), "whole");
        assert!(!dir.path().join("ready.db.part").exists());
    }
}
