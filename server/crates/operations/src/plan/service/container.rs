//! Manages etcd in a container. If a systemd unit runs the container, starts are allowed or blocked through that unit.
//! Otherwise, they are controlled by marker files and the container's restart policy.

use super::systemd::Systemd;
use super::{STOP_TIMEOUT_SECONDS, Service, ServiceManager};
use crate::plan::effect::{Action, Condition, ReversibleActions, Run};
use quorate_domain::clusters::{Container, Layout};
use quorate_remote::{Command, Host, RemoteError};
use std::time::Duration;

const SCRIPT: &str = concat!(include_str!("image_cache.sh"), include_str!("container.sh"));

pub(crate) struct ContainerService {
    container: Container,
    /// Empty for Compose, and for a plain container.
    unit: String,
}

#[quorate_macros::boxed_futures]
impl ContainerService {
    pub fn new(container: &Container, unit: &str) -> Self {
        Self { container: container.clone(), unit: unit.to_owned() }
    }

    pub fn of(layout: &Layout) -> Option<Self> {
        Some(Self::new(layout.container.as_ref()?, &layout.unit))
    }

    pub async fn query(&self, host: &Host, arguments: &[&str]) -> Result<String, RemoteError> {
        let command = Command::new(self.run(arguments).argv).root().deadline(Duration::from_secs(60));
        Ok(host.run_ok(command).await?.text().into_owned())
    }

    pub fn run(&self, arguments: &[&str]) -> Run {
        let Container { engine, name, project, directory, files } = &self.container;
        let files = files.join(":");
        let fixed: [&str; 10] =
            ["/bin/sh", "-c", SCRIPT, "container", engine, name, &self.unit, project, directory, &files];
        Run::new([fixed.as_slice(), arguments].concat()).with_timeout(120)
    }

    fn actions(&self, arguments: &[&str]) -> Vec<Action> {
        vec![self.run(arguments).into()]
    }

    fn actions_unless_absent(&self, verb: &str) -> Vec<Action> {
        vec![Action::from(self.run(&[verb])).unless(self.is_absent())]
    }

    fn condition(&self, arguments: &[&str]) -> Condition {
        Condition::Succeeds { argv: self.run(arguments).argv }
    }

    fn systemd(&self) -> Option<Service> {
        (!self.unit.is_empty()).then(|| Systemd::service(&self.unit))
    }

    /// The unit that must be able to run for etcd to start.
    fn required_unit(&self) -> Service {
        self.systemd().unwrap_or_else(|| Systemd::service("docker.service"))
    }
}

impl ServiceManager for ContainerService {
    fn start(&self) -> Vec<Action> {
        self.systemd().map_or_else(|| self.actions(&["start"]), |unit| unit.start())
    }

    fn reset_failure(&self) -> Action {
        self.required_unit().reset_failure()
    }

    /// Runs as a job, so that a lost connection cannot leave the member stopped.
    fn restart(&self) -> Action {
        self.run(&["restart", "180"]).with_timeout(400).as_job().into()
    }

    fn restart_without_waiting(&self) -> Vec<Action> {
        vec![self.run(&["restart", "0"]).as_job().into()]
    }

    fn stop(&self, seconds: u32) -> Action {
        self.run(&["stop", &seconds.to_string()]).into()
    }

    fn unmask(&self) -> Action {
        self.required_unit().unmask()
    }

    fn enable(&self) -> ReversibleActions {
        ReversibleActions { actions: self.actions_unless_absent("enable"), undo: self.actions_unless_absent("disable") }
    }

    fn enable_and_start(&self, was_enabled: bool) -> ReversibleActions {
        let mut undo = if was_enabled { Vec::new() } else { self.actions_unless_absent("disable") };
        undo.push(self.stop(STOP_TIMEOUT_SECONDS));
        ReversibleActions { actions: [self.actions(&["enable"]), self.start()].concat(), undo }
    }

    fn retire(&self) -> ReversibleActions {
        let mut actions = self.actions_unless_absent("disable");
        actions.extend([self.stop(STOP_TIMEOUT_SECONDS), self.reset_failure()]);
        ReversibleActions {
            actions,
            undo: [self.actions_unless_absent("enable"), self.actions_unless_absent("start")].concat(),
        }
    }

    fn retire_command(&self) -> Run {
        let Container { engine, name, project, files, .. } = &self.container;
        if self.unit.is_empty() && files.is_empty() {
            return Run::new([engine, "stop", name]);
        }

        let compose =
            || Run::new(["docker", "compose", "-p", project.as_str(), "rm", "--stop", "--force", name.as_str()]);
        self.systemd().map_or_else(compose, |unit| unit.retire_command())
    }

    fn block(&self) -> Vec<Action> {
        self.systemd().map_or_else(|| self.actions(&["block", "hold"]), |unit| unit.block())
    }

    fn unblock(&self) -> Vec<Action> {
        self.systemd().map_or_else(|| self.actions(&["unblock", "hold"]), |unit| unit.unblock())
    }

    fn block_path(&self) -> String {
        let Container { name, project, .. } = &self.container;
        self.systemd()
            .map_or_else(|| format!("/var/lib/quorate-containers/{project}/{name}/hold"), |unit| unit.block_path())
    }

    fn fence(&self) -> Vec<Action> {
        self.systemd().map_or_else(|| self.actions(&["block", "fence"]), |unit| unit.fence())
    }

    fn release_fence(&self) -> ReversibleActions {
        let compose = || ReversibleActions { actions: self.actions(&["unblock", "fence"]), undo: self.fence() };
        self.systemd().map_or_else(compose, |unit| unit.release_fence())
    }

    fn has_started(&self) -> Condition {
        self.systemd().map_or_else(|| self.condition(&["started"]), |unit| unit.has_started())
    }

    fn is_ready(&self) -> Condition {
        self.condition(&["ready"])
    }

    fn is_not_ready(&self) -> Condition {
        self.condition(&["not-ready"])
    }

    fn is_stopped(&self, data_dir: &str, ports: [u16; 2]) -> Condition {
        self.condition(&["stopped", data_dir, &ports[0].to_string(), &ports[1].to_string()])
    }

    fn is_absent(&self) -> Condition {
        self.systemd().map_or_else(|| self.condition(&["absent"]), |unit| unit.is_absent())
    }

    fn is_enabled_command(&self) -> Run {
        self.systemd().map_or_else(|| self.run(&["enabled"]), |unit| unit.is_enabled_command())
    }

    fn log_tail_command(&self) -> Run {
        self.systemd().map_or_else(|| self.run(&["log", "25"]), |unit| unit.log_tail_command())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the script for `etcd.service`, with stand-ins for systemctl and Docker that record their arguments. Paths
    /// in `/etc` are redirected. Returns the recorded calls, and whether the unit's blocking drop-in exists.
    fn run_script(unit_file_state: &str, verbs: &[&[&str]]) -> (String, bool) {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().to_str().unwrap();
        let stub_commands = format!(
            r#"sync() {{ :; }}
timeout() {{ shift; "$@"; }}
xargs() {{ shift; "$@" "$(cat)"; }}
systemctl() {{ echo "systemctl $*" >>{root}/calls; [ "$1" != show ] || echo {unit_file_state}; }}
docker() {{ echo "docker $*" >>{root}/calls; case $* in ps*) echo id ;; *Policy*) echo always ;; *Status*) echo exited ;; esac; }}
"#
        );
        let container = Container { engine: "docker".into(), name: "kv".into(), ..Container::default() };
        for verb in verbs {
            let mut argv = ContainerService::new(&container, "etcd.service").run(verb).argv;
            argv[2] = format!("{stub_commands}{}", SCRIPT.replace("/etc/systemd/system", root));
            assert!(std::process::Command::new(&argv[0]).args(&argv[1..]).status().unwrap().success(), "{verb:?}");
        }
        let calls = std::fs::read_to_string(directory.path().join("calls")).unwrap();
        (calls, directory.path().join("etcd.service.d/quorate-disabled.conf").exists())
    }

    #[test]
    fn disabling_a_generated_systemd_unit_blocks_it_with_a_drop_in() {
        let (calls, blocked) = run_script("enabled", &[&["disable"]]);
        assert!(calls.contains("systemctl disable etcd.service") && !blocked, "{calls}");
        let (calls, blocked) = run_script("generated", &[&["disable"]]);
        assert!(calls.ends_with("systemctl daemon-reload\n") && blocked, "{calls}");
        assert!(!run_script("generated", &[&["disable"], &["enable"]]).1);
    }

    #[test]
    fn stopping_a_unit_keeps_docker_from_starting_its_container_at_boot() {
        let (calls, _) = run_script("enabled", &[&["stop", "1"]]);
        assert!(calls.contains("docker update --restart=no id"), "{calls}");
    }

    #[test]
    fn compose_start_waits_for_the_start_that_a_killed_console_left_running() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().to_str().unwrap();
        let container = Container {
            engine: "docker".into(),
            name: "kv".into(),
            project: "orders".into(),
            directory: root.into(),
            files: vec!["compose.yml".into()],
        };
        let mut argv = ContainerService::new(&container, "").run(&["start"]).argv;
        // Like Compose, the stand-in fails if it runs twice at the same time.
        let docker = "docker() { case $* in 'compose up'*) mkdir up && sleep 0.5 && rmdir up ;; esac; }";
        argv[2] = format!("sync() {{ :; }}\n{docker}\n{SCRIPT}");

        let starts = [(); 2].map(|()| std::process::Command::new(&argv[0]).args(&argv[1..]).spawn().unwrap());

        assert_eq!(starts.map(|mut start| start.wait().unwrap().success()), [true, true]);
    }
}
