//! Manages etcd as kubeadm's static pod. A stop moves the manifest out of the kubelet's directory.

use super::systemd::Systemd;
use super::{STOP_TIMEOUT_SECONDS, Service, ServiceManager};
use crate::plan::effect::{Action, Condition, Effect, ReversibleActions, Run};
use quorate_remote::{Command, Host, RemoteError};
use std::time::Duration;

pub const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
/// The manifest of a stopped pod, or an edit that the next restart applies.
pub(crate) const PENDING_MANIFEST: &str = "/etc/kubernetes/quorate/etcd.yaml";
const SCRIPT: &str = concat!(include_str!("image_cache.sh"), include_str!("static_pod.sh"));

pub(crate) fn run(arguments: &[&str]) -> Run {
    Run::new([["/bin/sh", "-c", SCRIPT, "static-pod", MANIFEST].as_slice(), arguments].concat()).with_timeout(120)
}

pub(crate) async fn query(host: &Host, arguments: &[&str]) -> Result<String, RemoteError> {
    let command = Command::new(run(arguments).argv).root().deadline(Duration::from_secs(60));
    Ok(host.run_ok(command).await?.text().into_owned())
}

fn condition(arguments: &[&str]) -> Condition {
    Condition::Succeeds { argv: run(arguments).argv }
}

fn kubelet() -> Service {
    Systemd::service("kubelet.service")
}

pub(crate) struct StaticPod;

impl ServiceManager for StaticPod {
    fn start(&self) -> Vec<Action> {
        vec![run(&["start"]).into()]
    }

    fn reset_failure(&self) -> Action {
        kubelet().reset_failure()
    }

    /// Runs as a job, so that a lost connection cannot leave the member stopped.
    fn restart(&self) -> Action {
        run(&["restart", "180"]).with_timeout(400).as_job().into()
    }

    fn restart_without_waiting(&self) -> Vec<Action> {
        vec![run(&["restart", "0"]).as_job().into()]
    }

    fn stop(&self, seconds: u32) -> Action {
        run(&["stop", &seconds.to_string()]).into()
    }

    fn unmask(&self) -> Action {
        kubelet().unmask()
    }

    fn enable(&self) -> ReversibleActions {
        kubelet().enable()
    }

    fn enable_and_start(&self, _was_enabled: bool) -> ReversibleActions {
        ReversibleActions { actions: self.start(), undo: vec![self.stop(STOP_TIMEOUT_SECONDS)] }
    }

    fn retire(&self) -> ReversibleActions {
        ReversibleActions { actions: vec![self.stop(STOP_TIMEOUT_SECONDS)], undo: self.start() }
    }

    fn retire_command(&self) -> Run {
        Run::new(["mv", MANIFEST, "/etc/kubernetes/"])
    }

    fn block(&self) -> Vec<Action> {
        vec![run(&["block", "hold"]).into()]
    }

    fn unblock(&self) -> Vec<Action> {
        vec![run(&["unblock", "hold"]).into()]
    }

    fn block_path(&self) -> String {
        "/etc/kubernetes/quorate/hold".into()
    }

    fn fence(&self) -> Vec<Action> {
        vec![run(&["block", "fence"]).into()]
    }

    fn release_fence(&self) -> ReversibleActions {
        ReversibleActions { actions: vec![run(&["unblock", "fence"]).into()], undo: self.fence() }
    }

    fn stop_control_plane(&self, token: &str) -> ReversibleActions {
        let undo = vec![run(&["release-clients", token]).into()];
        ReversibleActions { actions: vec![run(&["hold-clients", token]).into()], undo }
    }

    fn release_control_plane(&self) -> Vec<Action> {
        vec![run(&["release-clients"]).into()]
    }

    fn wait_for_api_server(&self) -> Vec<Action> {
        vec![Effect::Wait { condition: condition(&["clients-ready"]), deadline_seconds: 300 }.into()]
    }

    fn has_started(&self) -> Condition {
        Condition::exists(MANIFEST)
    }

    fn is_ready(&self) -> Condition {
        condition(&["ready"])
    }

    fn is_not_ready(&self) -> Condition {
        condition(&["not-ready"])
    }

    fn is_stopped(&self, data_dir: &str, ports: [u16; 2]) -> Condition {
        condition(&["stopped", data_dir, &ports[0].to_string(), &ports[1].to_string()])
    }

    fn is_absent(&self) -> Condition {
        condition(&["absent"])
    }

    fn is_enabled_command(&self) -> Run {
        kubelet().is_enabled_command()
    }

    fn log_tail_command(&self) -> Run {
        run(&["log", "25"])
    }
}
