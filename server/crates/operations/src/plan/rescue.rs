//! Actions that read a stopped member's data through a work copy, to which a temporary etcd can apply the WAL.
//!
//! The original data is only read. The work copy is never synced, so one job creates, uses and deletes it, and a job that
//! a reboot has interrupted starts again from the original.
//!
//! `force-new-cluster` appears only in the temporary etcd's configuration. That etcd is a transient unit with a private
//! network, and only root and the etcd user can reach its client socket.

use crate::plan::config::MemberConfig;
use crate::plan::effect::{Action, Condition, Effect, Run};
use crate::plan::steps::ReversibleActions;
use crate::plan::steps::binaries::Release;
use crate::plan::steps::restore::RestoreSpec;
use quorate_domain::backups::snapshots::WalCommit;

/// The temporary etcd's client URL. etcd creates a `unix://name:port` socket in its working directory.
const SOCKET_URL: &str = "unix://throwaway:1";

/// Copies the file `$1` to `$2`. The copy is synced before it is renamed, so a reader never sees a partial file.
const ATOMIC_COPY_SCRIPT: &str = r#"set -eu
cp --reflink=auto --no-target-directory -- "$1" "$2.part"
sync -- "$2.part"
mv -T -- "$2.part" "$2"
"#;

const WORK_COPY_SCRIPT: &str = concat!(
    include_str!("../../../remote/src/releases/unpack.sh"),
    include_str!("rescue/commit_wal.sh"),
    include_str!("rescue/work_copy.sh")
);

/// The script can start etcd three times, and then runs etcd again or etcdutl.
const TIMEOUTS_PER_JOB: u32 = 4;

/// A killed job can leave the tmpfs of its work copy.
const UNMOUNT_SCRIPT: &str = r#"umount -- "$1" 2>/dev/null || :"#;

/// The arguments of `commit_wal` in `rescue/commit_wal.sh`.
pub(crate) fn commit_wal_arguments(commit: &WalCommit) -> [String; 4] {
    let frame = commit.frame.iter().map(|byte| format!("\\0{byte:03o}")).collect::<Vec<_>>().concat();
    [commit.segment.clone(), commit.offset.to_string(), frame, commit.torn_checksum.clone()]
}

/// The working directory, on the same disk as the data.
fn scratch_dir(spec: &RestoreSpec<'_>) -> String {
    format!("{}/.rescue-{}", spec.data_dir, spec.token)
}

fn work_copy_dir(spec: &RestoreSpec<'_>) -> String {
    format!("{}/data", scratch_dir(spec))
}

fn unit(spec: &RestoreSpec<'_>) -> String {
    format!("quorate-rescue-{}", spec.token)
}

fn user_and_group<'a>(spec: &RestoreSpec<'a>) -> (&'a str, &'a str) {
    spec.owner.split_once(':').unwrap_or((spec.owner, spec.owner))
}

fn create_scratch_dir(spec: &RestoreSpec<'_>) -> Action {
    let (user, group) = user_and_group(spec);
    Run::new(["install", "-d", "-o", user, "-g", group, "-m", "0700", &scratch_dir(spec)]).into()
}

/// Removes the scratch directory, with whatever an interrupted job has left there.
pub fn clean_up(spec: &RestoreSpec<'_>) -> Vec<Action> {
    vec![
        // systemctl exits with 5 if the unit does not exist.
        Run::new(["systemctl", "stop", &format!("{}.service", unit(spec))]).allow_status(5).with_timeout(120).into(),
        Run::new(["/bin/sh", "-c", UNMOUNT_SCRIPT, "sh", &work_copy_dir(spec)]).into(),
        Run::new(["rm", "-rf", &scratch_dir(spec)]).with_timeout(120).into(),
    ]
}

/// The arguments that precede a command which reads a work copy of `data_dir/member`.
fn with_work_copy(
    spec: &RestoreSpec<'_>,
    (data_dir, wal_dir): (&str, Option<&str>),
    etcd: Option<&RecoveryEtcd<'_>>,
) -> Vec<String> {
    let (unit, scratch_dir, (user, group)) = (unit(spec), scratch_dir(spec), user_and_group(spec));
    let snap_dir = format!("{data_dir}/member/snap");
    let wal_dir = wal_dir.map_or_else(|| format!("{data_dir}/member/wal"), str::to_owned);
    let (limit, binary) =
        etcd.map(|etcd| (etcd.timeout_seconds.to_string(), etcd.installed_binary)).unwrap_or_default();
    let commit = etcd.and_then(|etcd| etcd.wal_commit.as_ref()).map(commit_wal_arguments).unwrap_or_default();

    let shell = ["/bin/sh", "-c", WORK_COPY_SCRIPT, "sh"];
    let arguments: [&str; 8] = [&unit, &scratch_dir, &snap_dir, &wal_dir, user, group, &limit, binary];
    shell.into_iter().chain(arguments).map(str::to_owned).chain(commit).collect()
}

fn job_timeout_seconds(seconds: u32) -> u32 {
    seconds.saturating_mul(TIMEOUTS_PER_JOB).saturating_add(60)
}

/// Restores a stopped member's own database next to its data, after `etcd` has applied the WAL.
pub fn restore_own_data(
    spec: &RestoreSpec<'_>,
    etcd: Option<&RecoveryEtcd<'_>>,
    seconds: u32,
) -> Result<ReversibleActions, String> {
    let wrapper = with_work_copy(spec, (spec.data_dir, spec.wal_dir), etcd);
    let database = format!("{}/member/snap/db", work_copy_dir(spec));
    let restore = spec.prepare_through(&wrapper, &database, job_timeout_seconds(seconds));

    let mut actions = vec![create_scratch_dir(spec)];
    actions.extend(etcd.map(|etcd| etcd.put_conf("")).transpose()?);
    actions.extend(restore.actions);
    actions.extend(etcd.map(RecoveryEtcd::dropped_tail_notice));
    Ok(ReversibleActions { actions, undo: [clean_up(spec), restore.undo].concat() })
}

/// A temporary single-member etcd that applies the WAL of a work copy and exits.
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
    /// Writes the configuration of the temporary etcd. This is the only place that sets `force-new-cluster`.
    fn put_conf(&self, more_settings: &str) -> Result<Action, String> {
        let text = |value: &str| Some(value.to_owned());
        let peer = "http://127.0.0.1:2380";
        let settings = [
            ("name", text(self.spec.name)),
            ("data-dir", text(&work_copy_dir(&self.spec))),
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
        let recovery = "force-new-cluster: true\nquota-backend-bytes: -1\nunsafe-no-fsync: true\n";
        let content = format!("{}{timing}{recovery}{more_settings}", conf.main_file().text);

        let (path, (user, group)) = (format!("{}/etcd.conf", scratch_dir(&self.spec)), user_and_group(&self.spec));
        let (owner, group) = (user.to_owned(), group.to_owned());
        Ok(Effect::PutFile { path, owner, group, mode: 0o600, content, before: None }.into())
    }

    /// Uploads the release of the temporary etcd. `None` if the installed etcd is used.
    pub fn upload(&self) -> Option<ReversibleActions> {
        let (release, archive) = (self.release.as_ref()?, format!("{}/etcd.tar.gz", scratch_dir(&self.spec)));
        let verify = crate::plan::steps::files::verify(&archive, &release.sha256);
        let actions = vec![create_scratch_dir(&self.spec), release.push_to(archive).into(), verify.into()];
        Some(ReversibleActions { actions, undo: clean_up(&self.spec) })
    }

    /// Starts the temporary etcd on a work copy of `data_dir/member`, and saves a Raft snapshot of its whole WAL as `to`.
    pub fn save_v2_store(&self, data_dir: &str, wal_dir: Option<&str>, to: &str) -> Result<ReversibleActions, String> {
        let (spec, saved) = (&self.spec, format!("{}/saved.snap", work_copy_dir(&self.spec)));
        let mut argv = with_work_copy(spec, (data_dir, wal_dir), Some(self));
        argv.extend(["/bin/sh", "-c", ATOMIC_COPY_SCRIPT, "sh", &saved, to].map(str::to_owned));
        let save = Run::new(argv).with_timeout(job_timeout_seconds(self.timeout_seconds)).as_job();

        let mut actions = vec![create_scratch_dir(spec), self.put_conf("snapshot-count: 1\n")?];
        actions.push(Action::from(save).unless(Condition::exists(to)));
        actions.extend(clean_up(spec));

        let undo = [clean_up(spec), vec![Run::new(["rm", "-f", to, &format!("{to}.part")]).into()]].concat();
        Ok(ReversibleActions { actions, undo })
    }

    /// Warns before the cluster opens if the restored data lacks the end of the WAL.
    fn dropped_tail_notice(&self) -> Action {
        let text = format!(
            "The last entries in the WAL of {} could not be replayed and were dropped. Clients may have seen those \
             writes succeed.",
            self.spec.name
        );
        let marker = format!("{}/tail-dropped", scratch_dir(&self.spec));
        Action::from(Effect::Notice { text }).unless(Condition::absent(&marker))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
    use std::process::{Command, Output};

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
        let work = restore_own_data(&spec(), Some(&temp_etcd), 120).expect("the actions");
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

    /// A member's files, and programs that take the place of the host's.
    struct Survivor(tempfile::TempDir);

    impl Survivor {
        fn new() -> Self {
            let survivor = Self(tempfile::tempdir().expect("a directory"));
            for name in [".rescue-tok", "member/snap", "wal-disk", "bin", "release/etcd"] {
                fs::create_dir_all(survivor.path(name)).expect("made");
            }
            fs::write(survivor.path("member/snap/db"), "db\n").expect("written");
            fs::write(survivor.path("wal-disk/0.wal"), "entry\n").expect("written");
            symlink(survivor.path("wal-disk"), survivor.path("member/wal")).expect("linked");

            survivor.program("bin/systemctl", "echo Result=success");
            survivor
                .program("bin/systemd-run", "echo \"started $*\"; cd data/member; cat wal/* >>snap/db; : >wal/0.wal");
            survivor.program("bin/mount", "exit 1");
            ["bin/journalctl", "bin/umount", "bin/etcd"].iter().for_each(|name| survivor.program(name, "exit 0"));
            survivor
        }

        fn path(&self, name: &str) -> String {
            format!("{}/{name}", self.0.path().display())
        }

        fn read(&self, name: &str) -> Option<String> {
            fs::read_to_string(self.path(name)).ok()
        }

        fn program(&self, name: &str, text: &str) {
            fs::write(self.path(name), format!("#!/bin/sh\n{text}\n")).expect("written");
            fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o755)).expect("made executable");
        }

        /// Saves the work copy's database as `result`, and asserts that the copy is gone and the original unchanged.
        fn save_database(&self, wal_dir: Option<&str>, applies_wal: bool) -> Output {
            let metadata = fs::metadata(self.0.path()).expect("metadata");
            let (owner, binary) = (format!("{}:{}", metadata.uid(), metadata.gid()), self.path("bin/etcd"));
            let spec = RestoreSpec { data_dir: self.0.path().to_str().expect("text"), owner: &owner, ..spec() };
            let etcd = RecoveryEtcd {
                spec: spec.clone(),
                installed_binary: &binary,
                release: None,
                timeout_seconds: 60,
                wal_commit: None,
            };

            let argv = with_work_copy(&spec, (spec.data_dir, wal_dir), applies_wal.then_some(&etcd));
            let mut script = Command::new(&argv[0]);
            script.args(&argv[1..]).args(["cp", &self.path(".rescue-tok/data/member/snap/db"), &self.path("result")]);
            script.env("PATH", format!("{}:{}", self.path("bin"), std::env::var("PATH").expect("a path")));
            let output = script.output().expect("sh runs");

            assert!(!self.0.path().join(".rescue-tok/data").exists(), "{output:?}");
            assert_eq!(self.read("member/snap/db").as_deref(), Some("db\n"));
            assert_eq!(self.read("wal-disk/0.wal").as_deref(), Some("entry\n"));
            output
        }
    }

    #[test]
    fn work_copy_has_a_linked_or_separate_wal_and_replaces_a_torn_copy() {
        for is_separate in [false, true] {
            let survivor = Survivor::new();
            if is_separate {
                fs::remove_file(survivor.path("member/wal")).expect("removed");
            }
            fs::create_dir_all(survivor.path(".rescue-tok/data/member/wal")).expect("made");
            fs::write(survivor.path(".rescue-tok/data/member/wal/1.wal"), "torn").expect("written");

            let wal_dir = is_separate.then(|| survivor.path("wal-disk"));
            let output = survivor.save_database(wal_dir.as_deref(), true);
            assert_eq!(survivor.read("result").as_deref(), Some("db\nentry\n"), "{output:?}");
        }
    }

    #[test]
    fn failure_in_memory_is_repeated_on_the_disk() {
        let survivor = Survivor::new();
        survivor.program("bin/mount", ": >data/in-memory");
        survivor.program("bin/systemd-run", "[ ! -e data/in-memory ]");
        let output = survivor.save_database(None, true);
        assert_eq!(survivor.read("result").as_deref(), Some("db\n"), "{output:?}");
    }

    #[test]
    fn unreadable_wal_fails_only_a_work_copy_that_needs_it() {
        let survivor = Survivor::new();
        symlink("missing", survivor.path("wal-disk/1.wal")).expect("linked");
        assert!(!survivor.save_database(None, true).status.success() && survivor.read("result").is_none());

        let output = survivor.save_database(None, false);
        assert_eq!(survivor.read("result").as_deref(), Some("db\n"), "{output:?}");
    }

    #[test]
    fn temporary_etcd_must_stop_cleanly_and_falls_back_to_the_installed_release() {
        let survivor = Survivor::new();
        // A shell exits with 126 for a program on a noexec mount.
        survivor.program("release/etcd/etcd", "exit 126");
        let (release, archive) = (survivor.path("release"), survivor.path(".rescue-tok/etcd.tar.gz"));
        let pack = ["--create", "--gzip", "--file", &archive, "--directory", &release, "etcd"];
        assert!(Command::new("tar").args(pack).status().expect("tar runs").success());

        survivor.program("bin/systemctl", "echo Result=timeout");
        let killed = survivor.save_database(None, true);
        assert!(!killed.status.success() && survivor.read("result").is_none(), "{killed:?}");

        survivor.program("bin/systemctl", "echo Result=success");
        let (output, installed) = (survivor.save_database(None, true), survivor.path("bin/etcd"));
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && stdout.contains(&format!("-- {installed} --config")), "{output:?}");
    }
}
