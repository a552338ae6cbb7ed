//! Detects a host's firewall, and advises how to open a port in it.

use crate::command::Command;
use crate::host::Host;
use quorate_domain::operations::plan::{Check, Verdict};

const PROBE_SCRIPT: &str = include_str!("firewall/detect.sh");

/// Returns `ufw`, or `firewalld` and the zone of the host's `address`. Empty if neither is active.
pub async fn detect(host: &Host, address: &str) -> Result<String, crate::RemoteError> {
    Ok(host.run_ok(Command::script(PROBE_SCRIPT, &[address]).root()).await?.text().trim().to_owned())
}

/// Adds the command that opens `port` to a port check that did not pass, if firewalld or ufw is active on `host`.
/// `host` is the destination of the failed connection and `address` is the address that was tried.
pub async fn add_open_port_advice(check: Check, host: Option<&Host>, address: &str, port: u16) -> Check {
    let Some(host) = host.filter(|_| check.verdict != Verdict::Pass) else { return check };
    match open_port_command(&detect(host, address).await.unwrap_or_default(), port) {
        Some((firewall, command)) => {
            let advice = format!(
                "{firewall} is active on {}. Select Open the firewall (open_firewall), or run as root: {command}",
                host.name()
            );
            Check { advice, ..check }
        }
        None => check,
    }
}

/// The firewall's name and its command, from the output of [`PROBE_SCRIPT`].
fn open_port_command(probed: &str, port: u16) -> Option<(&'static str, String)> {
    if probed == "ufw" {
        return Some(("ufw", format!("ufw allow {port}/tcp")));
    }
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-+/".contains(c);
    let zone = probed.strip_prefix("firewalld ").filter(|zone| zone.chars().all(plain))?;
    // Not `--reload`: it would discard the host's other runtime rules.
    let rule = format!("--zone={zone} --add-port={port}/tcp");
    Some(("firewalld", format!("firewall-cmd {rule} && firewall-cmd --permanent {rule}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_a_command_only_for_ufw_and_firewalld() {
        let command = |probed| open_port_command(probed, 2380).map(|(_, command)| command);
        assert_eq!(command("ufw").as_deref(), Some("ufw allow 2380/tcp"));
        assert_eq!(
            command("firewalld work").as_deref(),
            Some(
                "firewall-cmd --zone=work --add-port=2380/tcp && firewall-cmd --permanent --zone=work --add-port=2380/tcp"
            )
        );
        for other in ["", "firewalld", "firewalld a; reboot"] {
            assert_eq!(command(other), None, "{other}");
        }
    }
}
