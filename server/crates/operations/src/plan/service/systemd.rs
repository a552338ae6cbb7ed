//! Manages etcd as a systemd unit.
//!
//! A block keeps the unit from starting. It consists of a marker file and a drop-in that tests for that file. Both are
//! in one directory, so a missing or late mount cannot expose one without the other. The unit file is not changed.
//!
//! A fence is one drop-in that tests for its own existence. It survives playbooks, which rewrite the unit file.

use super::{STOP_TIMEOUT_SECONDS, Service, ServiceManager};
use crate::plan::effect::{Action, Condition, Effect, ReversibleActions, Run};
use quorate_domain::etcd::conf::FENCE_DROP_IN;

/// The timeout for a restart. A `Type=notify` restart blocks until the member has loaded its data and rejoined.
const RESTART_TIMEOUT_SECONDS: u32 = 180;

/// The content of the block file, for an operator who finds it.
const BLOCK_NOTICE: &str = "Written by Quorate: etcd on this host must not start before all members of its cluster are ready.\n\
                     The operation that wrote this removes it. By hand: remove it, then start the unit.\n";

const IS_STOPPED_SCRIPT: &str = include_str!("systemd_stopped.sh");

const STOP_SCRIPT: &str = concat!(include_str!("systemd_exit.sh"), include_str!("systemd_stop.sh"));
const RESTART_SCRIPT: &str = concat!(include_str!("systemd_exit.sh"), include_str!("systemd_restart.sh"));

pub fn daemon_reload() -> Action {
    Run::new(["systemctl", "daemon-reload"]).into()
}

pub fn with_daemon_reload(mut files: ReversibleActions) -> ReversibleActions {
    files.actions.push(daemon_reload());
    files.undo.push(daemon_reload());
    files
}

/// Like [`with_daemon_reload`], for a unit that did not exist. systemd loads a new unit on demand, which is much cheaper
/// than a reload, unless another unit has referred to it before.
pub fn with_first_load(mut files: ReversibleActions, unit: &str) -> ReversibleActions {
    let script = r#"[ "$(systemctl show -p LoadState,NeedDaemonReload --value "$1" | tr '\n' ' ')" = 'loaded no ' ]"#;
    files.actions.push(daemon_reload().unless(Condition::succeeds(["/bin/sh", "-c", script, "sh", unit])));
    files.undo.push(daemon_reload());
    files
}

pub fn unmask(unit: &str) -> Action {
    Run::new(["systemctl", "unmask", "--no-reload", unit]).into()
}

fn put_root_file(path: &str, content: String) -> Action {
    let (owner, group) = ("root".to_owned(), "root".to_owned());
    Effect::PutFile { path: path.into(), owner, group, mode: 0o644, content, before: None }.into()
}

pub struct Systemd {
    unit: String,
}

impl Systemd {
    pub fn service(unit: &str) -> Service {
        Box::new(Self { unit: unit.to_owned() })
    }

    fn argv<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        [&["systemctl"], arguments, &[&self.unit]].concat()
    }

    fn systemctl(&self, arguments: &[&str]) -> Run {
        Run::new(self.argv(arguments))
    }

    fn restart_lasting(&self, min_seconds: &str) -> Action {
        let argv = [vec!["/bin/sh", "-c", RESTART_SCRIPT, "sh", min_seconds], self.argv(&["restart"])].concat();
        Run::new(argv).with_timeout(RESTART_TIMEOUT_SECONDS).into()
    }

    fn unless_absent(&self, action: impl Into<Action>) -> Action {
        action.into().unless(self.is_absent())
    }

    fn output_condition(&self, arguments: &[&str], text: String) -> Condition {
        Condition::Prints { argv: self.systemctl(arguments).argv, text }
    }

    fn drop_in_dir(&self) -> String {
        format!("/etc/systemd/system/{}.d", self.unit)
    }

    fn fence_path(&self) -> String {
        format!("{}/{FENCE_DROP_IN}", self.drop_in_dir())
    }
}

impl ServiceManager for Systemd {
    fn start(&self) -> Vec<Action> {
        vec![self.reset_failure(), self.systemctl(&["start", "--no-block"]).into()]
    }

    fn reset_failure(&self) -> Action {
        self.systemctl(&["reset-failed"]).allow_status(1).into()
    }

    fn restart(&self) -> Action {
        self.restart_lasting("0.5")
    }

    fn restart_closed(&self) -> Action {
        self.restart_lasting("0")
    }

    fn restart_without_waiting(&self) -> Vec<Action> {
        vec![self.reset_failure(), self.systemctl(&["restart", "--no-block"]).into()]
    }

    fn stop(&self, seconds: u32) -> Action {
        Run::new(["/bin/sh", "-c", STOP_SCRIPT, "stop", &self.unit, &seconds.to_string()]).with_timeout(120).into()
    }

    fn unmask(&self) -> Action {
        self.systemctl(&["unmask"]).into()
    }

    fn enable(&self) -> ReversibleActions {
        let is_enabled = Condition::Succeeds { argv: self.is_enabled_command().argv };
        ReversibleActions {
            actions: vec![Action::from(self.systemctl(&["enable"])).unless(is_enabled)],
            undo: vec![self.systemctl(&["disable"]).into()],
        }
    }

    fn enable_and_start(&self, was_enabled: bool) -> ReversibleActions {
        let stop = if was_enabled { self.systemctl(&["stop"]) } else { self.retire_command() };
        let script = r#"[ "$(systemctl show --property=UnitFileState --value "$1")" = enabled ]"#;
        ReversibleActions {
            actions: vec![
                self.reset_failure(),
                self.systemctl(&["enable", "--no-reload"]).into(),
                // A reload is slow, and is needed only if systemd has cached the unit as disabled.
                daemon_reload().unless(Condition::succeeds(["/bin/sh", "-c", script, "sh", &self.unit])),
                self.systemctl(&["start", "--no-block"]).into(),
            ],
            // A failed stop must end the rollback, so that `member/` is not moved under a running etcd.
            undo: vec![self.unless_absent(stop.with_timeout(120)), self.reset_failure()],
        }
    }

    fn retire(&self) -> ReversibleActions {
        let systemctl = |arguments| self.unless_absent(self.systemctl(arguments));
        ReversibleActions {
            actions: vec![
                systemctl(&["disable"]),
                self.unless_absent(self.stop(STOP_TIMEOUT_SECONDS)),
                self.reset_failure(),
            ],
            undo: vec![self.reset_failure(), systemctl(&["enable"]), systemctl(&["start", "--no-block"])],
        }
    }

    fn retire_command(&self) -> Run {
        self.systemctl(&["disable", "--now"])
    }

    fn block(&self) -> Vec<Action> {
        let (unit, directory, block_file) = (&self.unit, self.drop_in_dir(), self.block_path());
        let (drop_in, condition) = (format!("{block_file}.conf"), format!("ConditionPathExists=!{block_file}\n"));
        let otherwise = format!("systemd does not load {drop_in} for {unit}. Roll back and check the unit name");
        vec![
            Run::new(["mkdir", "--parents", &directory]).into(),
            put_root_file(&block_file, BLOCK_NOTICE.into()),
            put_root_file(&drop_in, format!("[Unit]\n{condition}")),
            // Sync the directory entries too, so that the block survives a power failure.
            Run::new(["sync", &directory]).into(),
            daemon_reload(),
            Effect::Guard { condition: self.output_condition(&["cat"], condition), otherwise }.into(),
        ]
    }

    fn unblock(&self) -> Vec<Action> {
        let (directory, block_file) = (self.drop_in_dir(), self.block_path());
        let remove_directory = Run::new(["rmdir", "--ignore-fail-on-non-empty", &directory]);
        vec![
            Run::new(["rm", "-f", &block_file, &format!("{block_file}.conf")]).into(),
            Action::from(remove_directory).unless(Condition::absent(&directory)),
            daemon_reload(),
        ]
    }

    /// The reload only forgets the drop-in, so it can run while the members elect a leader.
    fn unblock_and_start(&self) -> Vec<Action> {
        let mut actions = [self.unblock(), self.start()].concat();
        actions.sort_by_key(|action| *action == daemon_reload());
        actions
    }

    /// The path of the block file. Removing the file lifts the block without a daemon reload.
    fn block_path(&self) -> String {
        format!("{}/quorate-hold", self.drop_in_dir())
    }

    fn fence(&self) -> Vec<Action> {
        let (directory, path) = (self.drop_in_dir(), self.fence_path());
        let content = format!(
            "# Written by Quorate: a quorum recovery excluded this host. If etcd starts here, it can form a second cluster.\n\
             # Quorate removes this file when it adds a member on this host. To release the host manually, run:\n\
             #   rm {path} && systemctl daemon-reload\n\
             [Unit]\n\
             ConditionPathExists=!{path}\n"
        );
        vec![
            Run::new(["mkdir", "--parents", &directory]).into(),
            put_root_file(&path, content),
            Run::new(["sync", &directory]).into(),
            daemon_reload(),
        ]
    }

    fn release_fence(&self) -> ReversibleActions {
        let remove = Run::new(["rm", "-f", &self.fence_path()]);
        // Without the sync, a power failure could restore the deleted fence on a voting member.
        let sync = Run::new(["sync", &self.drop_in_dir()]).allow_status(1);
        ReversibleActions { actions: vec![remove.into(), sync.into(), daemon_reload()], undo: self.fence() }
    }

    /// systemd tests for the block file when the start job runs, not when it is queued.
    fn has_started(&self) -> Condition {
        let script = r#"[ "$(systemctl show --property=ActiveState --value "$1")" != inactive ]"#;
        Condition::succeeds(["/bin/sh", "-c", script, "sh", &self.unit])
    }

    fn is_ready(&self) -> Condition {
        Condition::succeeds(self.argv(&["is-active", "--quiet"]))
    }

    fn is_not_ready(&self) -> Condition {
        Condition::succeeds(["/bin/sh", "-c", "! systemctl is-active --quiet \"$1\"", "sh", &self.unit])
    }

    fn is_stopped(&self, data_dir: &str, ports: [u16; 2]) -> Condition {
        let [client, peer] = ports.map(|port| port.to_string());
        Condition::succeeds(["/bin/sh", "-c", IS_STOPPED_SCRIPT, "sh", &self.unit, data_dir, &client, &peer])
    }

    fn is_absent(&self) -> Condition {
        self.output_condition(&["show", "--property=LoadState"], "LoadState=not-found".into())
    }

    fn is_enabled_command(&self) -> Run {
        self.systemctl(&["is-enabled", "--quiet"])
    }

    fn log_tail_command(&self) -> Run {
        Run::new(["journalctl", "--unit", &self.unit, "--lines", "25", "--no-pager", "--output", "cat"])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::service::PriorState;
    use std::os::unix::{fs::PermissionsExt, process::ExitStatusExt};
    use std::process::{Command, Stdio};

    /// Runs `action` on a process that runs `before`, and `after` once it is asked to stop. Returns the signal that ended it.
    fn ending_signal(action: Action, before: &str, after: &str) -> Option<i32> {
        let directory = tempfile::tempdir().expect("a directory");
        let script = format!("mkdir -p data/snap; ln -s data member; {before}; echo ready; read -r _ <stop; {after}");
        nix::unistd::mkfifo(&directory.path().join("stop"), nix::sys::stat::Mode::S_IRWXU).expect("a FIFO");
        let mut etcd = Command::new("sh");
        let mut etcd = etcd.args(["-c", &script]).current_dir(&directory).stdout(Stdio::piped()).spawn().expect("sh");
        std::io::Read::read_exact(etcd.stdout.as_mut().expect("a pipe"), &mut [0; 6]).expect("ready");

        let (pid, systemctl) = (etcd.id(), directory.path().join("systemctl"));
        let stop = format!("echo >stop; while [ -d /proc/{pid} ]; do sleep 0.01; done");
        std::fs::write(&systemctl, format!("#!/bin/sh\nif [ $1 = show ]; then echo {pid}; else {stop}; fi"))
            .expect("a file");
        std::fs::set_permissions(systemctl, PermissionsExt::from_mode(0o755)).expect("a mode");

        let Effect::Run(Run { argv, .. }) = action.effect else { panic!("no command") };
        let mut command = Command::new(&argv[0]);
        command.args(&argv[1..]).current_dir(&directory).env("PATH", ".:/usr/bin:/bin");
        let mut command = command.spawn().expect("the script");
        let signal = etcd.wait().expect("a status").signal();
        assert!(command.wait().expect("a status").success());
        signal
    }

    #[test]
    fn etcd_is_ended_only_after_it_has_closed_both_its_wal_and_its_database() {
        let (service, open) = (Systemd::service("etcd.service"), "exec 5>0.wal 6>member/snap/db");
        for action in [service.restart(), service.stop(60)] {
            let signal = |before, after| ending_signal(action.clone(), before, after);
            assert_eq!(signal(open, "exec sleep 30 5>&- 6>&-"), Some(nix::libc::SIGHUP));
            assert_eq!(signal(open, "exec sleep 0.2 5>&-"), None);
            assert_eq!(signal(open, "exec sleep 0.2 6>&-"), None);
            assert_eq!(signal(":", "exec sleep 0.2"), None, "a wrapper has no data open");
        }
    }

    #[test]
    fn blocking_a_unit_writes_the_marker_file_before_the_drop_in_that_checks_for_it() {
        let json = serde_json::to_string(&Systemd::service("etcd.service").block()).expect("JSON");
        assert!(json.contains("ConditionPathExists=!/etc/systemd/system/etcd.service.d/quorate-hold\\n"), "{json}");
        let position = |text: &str| json.find(text).expect(text);
        assert!(position("must not start") < position("[Unit]"));
        assert!(position("sync") < position("daemon-reload"));
    }

    #[test]
    fn fencing_writes_a_drop_in_that_blocks_the_unit_until_the_drop_in_is_removed() {
        let service = Systemd::service("kv.service");
        let Effect::PutFile { path, content, .. } = service.fence().remove(1).effect else { panic!("no drop-in") };
        assert_eq!(path, "/etc/systemd/system/kv.service.d/quorate-fence.conf");
        assert!(content.ends_with(&format!("\n[Unit]\nConditionPathExists=!{path}\n")), "{content}");
        assert_eq!(service.release_fence().undo, service.fence());
    }

    #[test]
    fn rollback_unblocks_the_unit_and_starts_it_only_if_it_was_running() {
        let service = Systemd::service("etcd.service");
        let undo = |prior| service.reversible_block(prior).undo;
        assert_eq!(undo(PriorState::Running), [service.unblock(), service.start()].concat());
        assert_eq!(undo(PriorState::Stopped), service.unblock());
        assert_eq!(undo(PriorState::Blocked), [], "another operation's block stays");
    }
}
