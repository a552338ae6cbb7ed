//! Explains a port that another process has taken.

use super::{Cause, CauseKind, HostCommand};
use quorate_domain::monitoring::diagnosis::{Listener, ServiceStart};

/// Stopping these services would cut off the user, or stop every container.
const SHARED_SERVICES: [&str; 4] = ["ssh.service", "sshd.service", "docker.service", "containerd.service"];

/// If the port is not in the member's URLs, the setting is more likely to be wrong than the process.
pub(super) fn port_in_use_cause(listener: &Listener, is_members_port: bool) -> Cause {
    let Listener { port, process, unit, .. } = listener;
    let mut evidence = format!("{process} is using port {port}");
    let advice = match is_members_port {
        true => "Move that process to another port, or stop it if nothing needs it",
        false => "Use another port for etcd, or stop that process",
    };
    let Some(pid) = listener.pid.map(|pid| pid.to_string()) else {
        let command = HostCommand::new("find the process", "sudo ss -ltnp sport = {}", &[&format!(":{port}")]);
        return Cause::manual(CauseKind::PortInUse, evidence, advice).with_command(command);
    };

    evidence += &if unit.is_empty() { format!(" (PID {pid})") } else { format!(" (PID {pid}, {unit})") };
    let show = || HostCommand::new("identify the process", "sudo systemctl status --no-pager {}", &[&pid]);
    let command = stop_command(listener, &pid).filter(|_| is_members_port).unwrap_or_else(show);
    Cause::manual(CauseKind::PortInUse, evidence, advice).with_command(command)
}

fn stop_command(listener: &Listener, pid: &str) -> Option<HostCommand> {
    let unit = listener.unit.as_str();
    let container = |prefix: &str| unit.strip_prefix(prefix)?.strip_suffix(".scope");
    if let Some(id) = container("docker-") {
        return Some(HostCommand::new("stop that container", "sudo docker stop {}", &[id]));
    }
    if let Some(id) = container("libpod-") {
        return Some(HostCommand::new(
            "stop that container",
            "sudo podman stop {}",
            &[id.trim_start_matches("conmon-")],
        ));
    }
    // systemd listens for socket units, and the kubelet starts a pod again.
    if pid == "1" || SHARED_SERVICES.contains(&unit) || unit.starts_with("cri") {
        return None;
    }

    Some(match listener.service {
        Some(ServiceStart::AtBoot) => {
            HostCommand::new("stop and disable that service", "sudo systemctl disable --now -- {}", &[unit])
        }
        Some(ServiceStart::Manual) => HostCommand::new("stop that service", "sudo systemctl stop -- {}", &[unit]),
        None => HostCommand::new("end that process", "sudo kill {}", &[pid]),
    })
}

#[test]
fn command_stops_no_more_than_the_process_on_the_members_port() {
    use ServiceStart::*;
    for (pid, unit, service, is_members_port, expected) in [
        (7, "old.service", Some(AtBoot), true, "sudo systemctl disable --now -- old.service"),
        (7, "old.service", Some(Manual), true, "sudo systemctl stop -- old.service"),
        (7, "cron.service", None, true, "sudo kill 7"),
        (7, "docker-ab12.scope", None, true, "sudo docker stop ab12"),
        (7, "ssh.service", Some(AtBoot), true, "sudo systemctl status --no-pager 7"),
        (1, "init.scope", None, true, "sudo systemctl status --no-pager 1"),
        (7, "exporter.service", Some(AtBoot), false, "sudo systemctl status --no-pager 7"),
    ] {
        let (process, pid) = ("etcd".into(), Some(pid));
        let listener = Listener { port: 2379, process, pid, unit: unit.into(), service, ..Listener::default() };
        let cause = port_in_use_cause(&listener, is_members_port);
        assert!(cause.evidence.starts_with("etcd is using port 2379 (PID ") && cause.evidence.contains(unit));
        assert_eq!(cause.command.unwrap().command, expected);
    }
}
