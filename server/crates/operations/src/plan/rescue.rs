//! Quorum recovery actions on a surviving member's data: keep a cold copy, then open a second copy and its WAL in a
//! temporary etcd to save a snapshot.
//!
//! The original data is only read. `force-new-cluster` appears only in the temporary etcd's configuration. That etcd is
//! a transient unit with a private network, and only root and the etcd user can reach its client socket.

use crate::plan::config::MemberConfig;
use crate::plan::effect::{Action, Condition, Effect, Run};
use crate::plan::steps::ReversibleActions;
use crate::plan::steps::binaries::Release;
use crate::plan::steps::restore::RestoreSpec;
use quorate_domain::backups::snapshots::WalCommit;

/// The temporary etcd's client URL. etcd creates a `unix://name:port` socket in its working directory.
const SOCKET_URL: &str = "unix://throwaway:1";

const COLD_COPY_SCRIPT: &str = include_str!("rescue/cold_copy.sh");

const BEST_EFFORT_COPY_SCRIPT: &str = include_str!("rescue/try_copy.sh");

/// Copies the file `$1` to `$2`. The copy is synced before it is renamed, so a reader never sees a partial file.
const ATOMIC_COPY_SCRIPT: &str = r#"set -eu
cp --reflink=auto --no-target-directory -- "$1" "$2.part"
sync -- "$2.part"
mv -T -- "$2.part" "$2"
"#;

const SNAPSHOT_SCRIPT: &str = concat!(
    include_str!("../../../remote/src/releases/unpack.sh"),
    include_str!("rescue/commit_wal.sh"),
    include_str!("rescue/snapshot.sh")
);

/// The arguments of `commit_wal` in `rescue/commit_wal.sh`.
pub(crate) fn commit_wal_arguments(commit: &WalCommit) -> [String; 4] {
    let frame = commit.frame.iter().map(|byte| format!("\\0{byte:03o}")).collect::<Vec<_>>().concat();
    [commit.segment.clone(), commit.offset.to_string(), frame, commit.torn_checksum.clone()]
}

pub fn cold_copy_path(data_dir: &str, token: &str) -> String {
    format!("{data_dir}/copy-{token}")
}

/// The path of the database, relative to a data directory or its copy.
pub const DATABASE: &str = "member/snap/db";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredData {
    All,
    /// Only the database. An unreadable WAL is tolerated.
    Database,
    /// No file is required: the copy is only a last resort, so an unreadable disk must not block the recovery.
    Nothing,
}

/// Copies a stopped member's data within its data directory. The copy is never modified, and a rollback keeps it as a
/// last resort.
pub fn cold_copy(
    data_dir: &str,
    wal_dir: Option<&str>,
    token: &str,
    seconds: u32,
    required: RequiredData,
) -> ReversibleActions {
    let copy = cold_copy_path(data_dir, token);
    let required_file = if required == RequiredData::Database { DATABASE } else { "" };
    let args = [data_dir, wal_dir.unwrap_or(""), &copy, required_file];
    let limit = seconds.to_string();
    let (argv, seconds) = match required {
        // The script's own timeout must expire first, so that it can report the failure.
        RequiredData::Nothing => {
            (vec!["/bin/sh", "-c", BEST_EFFORT_COPY_SCRIPT, "sh", &limit, COLD_COPY_SCRIPT], seconds.saturating_add(60))
        }
        RequiredData::All | RequiredData::Database => (vec!["/bin/sh", "-c", COLD_COPY_SCRIPT, "sh"], seconds),
    };
    let run = Run::new(argv.into_iter().chain(args));
    ReversibleActions::run_unless(run.with_timeout(seconds).as_job(), Condition::exists(&copy))
}

/// Copies a file on the host to the path that a restore reads. An existing destination is complete and is not touched,
/// because a restore started before a console crash may be reading it.
pub fn copy_for_restore(path: &str, to: &str, seconds: u32) -> Action {
    let run = Run::new(["/bin/sh", "-c", ATOMIC_COPY_SCRIPT, "sh", path, to]).with_timeout(seconds).as_job();
    Action::from(run).unless(Condition::exists(to))
}

/// Like [`copy_for_restore`], for a temporary file on the same file system.
pub fn link_for_restore(path: &str, to: &str) -> Action {
    Action::from(Run::new(["ln", "-T", "--", path, to])).unless(Condition::exists(to))
}

/// A temporary single-member etcd that opens a copy of a member's data, saves a snapshot and exits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryEtcd<'a> {
    /// The member whose data is opened.
    pub spec: RestoreSpec<'a>,
    pub installed_binary: &'a str,
    pub release: Option<Release>,
    pub timeout_seconds: u32,
    /// `None` replays the WAL only up to its commit index.
    pub wal_commit: Option<WalCommit>,
}

impl RecoveryEtcd<'_> {
    /// The working directory, on the same disk as the data.
    pub fn scratch_dir(&self) -> String {
        format!("{}/.rescue-{}", self.spec.data_dir, self.spec.token)
    }

    pub fn snapshot_path(&self) -> String {
        format!("{}/saved.db", self.scratch_dir())
    }

    fn unit(&self) -> String {
        format!("quorate-rescue-{}", self.spec.token)
    }

    /// The configuration of the temporary etcd. This is the only place that sets `force-new-cluster`.
    fn conf(&self) -> Result<String, String> {
        let text = |value: &str| Some(value.to_owned());
        let peer = "http://127.0.0.1:2380";
        let settings = [
            ("name", text(self.spec.name)),
            ("data-dir", text(&format!("{}/data", self.scratch_dir()))),
            ("listen-client-urls", text(SOCKET_URL)),
            ("advertise-client-urls", text(SOCKET_URL)),
            ("listen-peer-urls", text(peer)),
            ("initial-advertise-peer-urls", text(peer)),
            ("initial-cluster", text(&format!("{}={peer}", self.spec.name))),
            // The warning about a slow v2 request contains its value.
            ("log-level", text("error")),
        ];
        let conf =
            MemberConfig::from_yaml("# Temporary etcd that opens a copy of this member's data.\n").with(&settings)?;
        // The member waits for one election timeout before it elects itself, although it has no peers.
        let timing = "heartbeat-interval: 10\nelection-timeout: 100\n";
        Ok(format!("{}{timing}force-new-cluster: true\nquota-backend-bytes: -1\n", conf.main_file().text))
    }

    fn user_and_group(&self) -> (&str, &str) {
        self.spec.owner.split_once(':').unwrap_or((self.spec.owner, self.spec.owner))
    }

    fn create_scratch_dir(&self) -> Action {
        let (user, group) = self.user_and_group();
        Run::new(["install", "-d", "-o", user, "-g", group, "-m", "0700", &self.scratch_dir()]).into()
    }

    /// Uploads the release of the temporary etcd. `None` if the installed etcd is used.
    pub fn upload(&self) -> Option<ReversibleActions> {
        let (release, archive) = (self.release.as_ref()?, format!("{}/etcd.tar.gz", self.scratch_dir()));
        let verify = crate::plan::steps::files::verify(&archive, &release.sha256);
        let actions = vec![self.create_scratch_dir(), release.push_to(archive).into(), verify.into()];
        Some(ReversibleActions { actions, undo: self.clean_up() })
    }

    /// Starts the temporary etcd on a duplicate of the cold copy and saves a snapshot.
    pub fn save_snapshot(&self) -> Result<ReversibleActions, String> {
        let replay = self.replay(&cold_copy_path(self.spec.data_dir, self.spec.token), self.conf()?);
        Ok(ReversibleActions { actions: [vec![self.create_scratch_dir()], replay].concat(), undo: self.clean_up() })
    }

    /// Starts the temporary etcd on a duplicate of `data_dir/member`, and saves a Raft snapshot of its whole WAL as `to`.
    pub fn save_v2_store(&self, data_dir: &str, wal_dir: Option<&str>, to: &str) -> Result<ReversibleActions, String> {
        let scratch_dir = self.scratch_dir();
        let link = |target: &str, name: &str| Run::new(["ln", "-sfT", "--", target, &format!("{scratch_dir}/{name}")]);
        let mut actions = vec![self.create_scratch_dir(), link(&format!("{data_dir}/member"), "member").into()];
        actions.extend(wal_dir.map(|wal_dir| Action::from(link(wal_dir, "wal"))));

        actions.extend(self.replay(&scratch_dir, format!("{}snapshot-count: 1\n", self.conf()?)));
        let keep = Run::new(["mv", "-T", "--", &format!("{scratch_dir}/saved.snap"), to]);
        actions.push(Action::from(keep).unless(Condition::exists(to)));
        actions.extend(self.clean_up());

        let undo = [self.clean_up(), vec![Run::new(["rm", "-f", to]).into()]].concat();
        Ok(ReversibleActions { actions, undo })
    }

    fn replay(&self, from: &str, conf: String) -> Vec<Action> {
        let (scratch_dir, (user, group)) = (self.scratch_dir(), self.user_and_group());
        let (owner, file_group) = (user.to_owned(), group.to_owned());
        let path = format!("{scratch_dir}/etcd.conf");
        let put_conf = Effect::PutFile { path, owner, group: file_group, mode: 0o600, content: conf, before: None };
        let limit = self.timeout_seconds.to_string();
        let run = [
            "/bin/sh",
            "-c",
            SNAPSHOT_SCRIPT,
            "sh",
            &self.unit(),
            &scratch_dir,
            from,
            user,
            group,
            &limit,
            self.installed_binary,
        ];
        let run = run.map(String::from).into_iter().chain(self.wal_commit.iter().flat_map(commit_wal_arguments));
        // The script can start etcd twice.
        let seconds = self.timeout_seconds.saturating_mul(2).saturating_add(60);
        vec![put_conf.into(), Run::new(run).with_timeout(seconds).as_job().into()]
    }

    /// Warns before the cluster opens if the snapshot lacks the end of the WAL.
    pub fn dropped_tail_notice(&self) -> Action {
        let text = format!(
            "The last entries in the WAL of {} could not be replayed and were dropped. Clients may have seen those \
             writes succeed.",
            self.spec.name
        );
        Action::from(Effect::Notice { text }).unless(Condition::absent(&format!("{}/tail-dropped", self.scratch_dir())))
    }

    pub fn clean_up(&self) -> Vec<Action> {
        vec![
            // systemctl exits with 5 if the unit does not exist.
            Run::new(["systemctl", "stop", &format!("{}.service", self.unit())])
                .allow_status(5)
                .with_timeout(120)
                .into(),
            Run::new(["rm", "-rf", &self.scratch_dir()]).with_timeout(120).into(),
        ]
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn spec() -> RestoreSpec<'static> {
        RestoreSpec {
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
    fn force_new_cluster_is_only_set_for_the_isolated_temp_etcd() {
        let temp_etcd = RecoveryEtcd {
            spec: spec(),
            installed_binary: "/usr/bin/etcd",
            release: None,
            timeout_seconds: 120,
            wal_commit: None,
        };
        let work = temp_etcd.save_snapshot().expect("the actions");
        let mentions_force_new_cluster =
            |action: &&Action| serde_json::to_string(action).expect("json").contains("force-new-cluster");
        let files: Vec<&Action> = work.actions.iter().filter(mentions_force_new_cluster).collect();
        let [Action { effect: Effect::PutFile { path, content, mode, .. }, .. }] = files.as_slice() else {
            panic!("one file: {files:?}")
        };
        assert_eq!((path.as_str(), *mode), ("/var/lib/etcd/.rescue-tok/etcd.conf", 0o600));
        assert!(content.contains("data-dir: '/var/lib/etcd/.rescue-tok/data'"), "{content}");
        assert!(content.contains("listen-client-urls: 'unix://throwaway:1'"), "{content}");
        let scripts = work.actions.iter().filter_map(|action| match &action.effect {
            Effect::Run(run) if run.argv.iter().any(|arg| arg.contains("systemd-run")) => Some(run.argv.join(" ")),
            _ => None,
        });
        let scripts: Vec<String> = scripts.collect();
        let [started] = scripts.as_slice() else { panic!("expected one start command: {scripts:?}") };
        assert!(
            started.contains("--property=PrivateNetwork=yes"),
            "the temporary etcd must not reach the old peers: {started}"
        );
    }

    #[test]
    fn data_dir_copy_includes_a_separate_wal_directory() {
        for script in [COLD_COPY_SCRIPT, BEST_EFFORT_COPY_SCRIPT, ATOMIC_COPY_SCRIPT, SNAPSHOT_SCRIPT] {
            let check = std::process::Command::new("sh").args(["-n", "-c", script]).status().expect("sh runs");
            assert!(check.success(), "{script}");
        }
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).to_str().expect("text").to_owned();
        std::fs::create_dir_all(path("data/member/snap")).expect("made");
        std::fs::create_dir_all(path("wal")).expect("made");
        std::fs::write(path("data/member/snap/db"), "db").expect("written");
        std::fs::write(path("wal/0.wal"), "log").expect("written");
        let work = cold_copy(&path("data"), Some(&path("wal")), "tok", 60, RequiredData::All);
        let Effect::Run(run) = &work.actions[0].effect else { panic!("a command") };
        let status = std::process::Command::new(&run.argv[0]).args(&run.argv[1..]).status().expect("runs");
        assert!(status.success() && run.job && work.undo.is_empty());
        assert_eq!(std::fs::read_to_string(path("data/copy-tok/member/snap/db")).expect("copied"), "db");
        assert_eq!(std::fs::read_to_string(path("data/copy-tok/wal/0.wal")).expect("copied"), "log");
        assert_eq!(
            std::fs::read_to_string(path("data/member/snap/db")).expect("exists"),
            "db",
            "the original is unchanged"
        );
    }

    #[test]
    fn data_dir_copy_follows_a_symlinked_wal_directory_and_copies_its_files() {
        let dir = tempfile::tempdir().expect("a directory");
        let disk = dir.path().join("disk");
        for path in [dir.path().join("member/snap"), disk.clone()] {
            std::fs::create_dir_all(path).expect("made");
        }
        std::fs::write(disk.join("0.wal"), "log").expect("written");
        std::os::unix::fs::symlink(&disk, dir.path().join("member/wal")).expect("linked");
        let data = dir.path().to_str().expect("text");
        assert!(run(&cold_copy(data, None, "tok", 60, RequiredData::All).actions[0], "exec /bin/cp \"$@\"").0);
        let copied = dir.path().join("copy-tok/member/wal");
        assert!(!copied.is_symlink());
        assert_eq!(std::fs::read_to_string(copied.join("0.wal")).expect("copied"), "log");
    }

    /// Runs a command with `cp` replaced by the given script. Returns whether it succeeded, and its output.
    fn run(action: &Action, cp: &str) -> (bool, String) {
        let programs = tempfile::tempdir().expect("a directory");
        let file = programs.path().join("cp");
        std::fs::write(&file, format!("#!/bin/sh\n{cp}\n")).expect("written");
        std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o755)).expect("made executable");
        let path = format!("{}:{}", programs.path().display(), std::env::var("PATH").expect("a path"));
        let Effect::Run(run) = &action.effect else { panic!("a command") };
        let output = std::process::Command::new(&run.argv[0]).args(&run.argv[1..]).env("PATH", path).output();
        let output = output.expect("runs");
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    #[test]
    fn read_error_fails_the_copy_only_if_the_data_is_required() {
        // Simulates one unreadable WAL file: `cp` copies the rest, then fails.
        let failing_cp =
            "/bin/cp \"$@\" || exit\ncase \"$*\" in */member) echo 'Input/output error' >&2; exit 1 ;; esac";
        for (required, should_succeed, copied) in [
            (RequiredData::All, false, false),
            (RequiredData::Database, true, true),
            (RequiredData::Nothing, true, false),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let data = dir.path().to_str().expect("text");
            std::fs::create_dir_all(dir.path().join("member/snap")).expect("made");
            std::fs::write(dir.path().join("member/snap/db"), "db").expect("written");
            let (succeeded, output) = run(&cold_copy(data, None, "tok", 60, required).actions[0], failing_cp);
            assert_eq!(
                (succeeded, dir.path().join("copy-tok/member/snap/db").exists()),
                (should_succeed, copied),
                "{required:?}"
            );
            let partial_remains = dir.path().join("copy-tok.part").exists();
            assert!(
                required != RequiredData::Nothing || (!partial_remains && output.contains("stays in place")),
                "{output}"
            );
            assert!(dir.path().join("member/snap/db").exists());
        }
    }

    #[test]
    fn snapshot_script_requires_a_clean_stop_and_falls_back_to_the_installed_etcd() {
        use std::os::unix::fs::{MetadataExt, PermissionsExt};
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).to_str().expect("text").to_owned();
        for name in ["room", "copy/member/snap", "bin", "release/etcd"] {
            std::fs::create_dir_all(path(name)).expect("made");
        }
        let program = |name: &str, text: &str| {
            std::fs::write(path(name), format!("#!/bin/sh\n{text}\n")).expect("written");
            std::fs::set_permissions(path(name), std::fs::Permissions::from_mode(0o755)).expect("made executable");
        };
        program("bin/systemctl", "echo Result=timeout");
        program("bin/journalctl", "exit 0");
        program("bin/systemd-run", "echo \"started $*\"");
        program("bin/etcd", "exit 0");
        std::fs::write(path("copy/member/snap/db"), "saved\n").expect("written");
        // A shell exits with 126 for a program on a noexec mount.
        program("release/etcd/etcd", "exit 126");
        let (release, archive) = (path("release"), path("room/etcd.tar.gz"));
        let pack = ["--create", "--gzip", "--file", &archive, "--directory", &release, "etcd"];
        assert!(std::process::Command::new("tar").args(pack).status().expect("tar runs").success());
        let metadata = std::fs::metadata(dir.path()).expect("metadata");
        let (scratch_dir, copy, user, group) =
            (path("room"), path("copy"), metadata.uid().to_string(), metadata.gid().to_string());
        let mut script = std::process::Command::new("sh");
        script
            .args(["-c", SNAPSHOT_SCRIPT, "sh", "unit", &scratch_dir, &copy, &user, &group, "60", &path("bin/etcd")])
            .env("PATH", format!("{}:{}", path("bin"), std::env::var("PATH").expect("a path")));
        let killed = script.output().expect("sh runs");
        assert!(!killed.status.success() && !dir.path().join("room/saved.db").exists(), "{killed:?}");

        program("bin/systemctl", "echo Result=success");
        let output = script.output().expect("sh runs");
        let (stdout, installed) =
            (String::from_utf8_lossy(&output.stdout), format!("-- {} --config", path("bin/etcd")));
        assert!(output.status.success() && stdout.contains(&installed), "{output:?}");
        assert_eq!(std::fs::read_to_string(path("room/saved.db")).expect("saved"), "saved\n");
    }

    #[test]
    fn database_copy_is_atomic_and_never_overwritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).to_str().expect("text").to_owned();
        std::fs::write(path("saved.db"), "whole").expect("written");
        let action = copy_for_restore(&path("saved.db"), &path("ready.db"), 60);
        assert_eq!(action.unless, Some(Condition::exists(&path("ready.db"))), "a restore may read it");
        assert!(matches!(&action.effect, Effect::Run(run) if run.job), "a job outlives the console");
        assert!(!run(&action, "echo half >\"$5\"; exit 1").0);
        assert!(!dir.path().join("ready.db").exists(), "a partial copy is not renamed");
        assert!(run(&action, "exec /bin/cp \"$@\"").0);
        assert_eq!(std::fs::read_to_string(path("ready.db")).expect("copied"), "whole");
        assert!(!dir.path().join("ready.db.part").exists());
    }
}
