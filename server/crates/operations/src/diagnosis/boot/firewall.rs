//! Reads a host's current firewall rules, and those that it loads at boot.

use super::TIMEOUT;
use crate::error::CallError;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::names::split_url;
use quorate_domain::operations::host_maintenance::RebootRisk;
use quorate_domain::operations::host_maintenance::firewall::{PortAccess, RuleLoss};
use quorate_domain::operations::plan::Check;
use quorate_remote::{Command, Host};

const SCRIPT: &str = concat!(include_str!("units.sh"), include_str!("firewall.sh"));

pub(super) struct FirewallReport {
    text: String,
    client_port: u16,
    peer_port: u16,
}

impl FirewallReport {
    pub async fn read(host: &Host, member: &ClusterMemberRecord) -> Result<Self, CallError> {
        let client_port = split_url(&member.client_url).map_or(2379, |(_, port)| port);
        let peer_port = split_url(&member.peer_url).map_or(2380, |(_, port)| port);
        let command = Command::script(SCRIPT, &[&client_port.to_string()]).root().deadline(TIMEOUT);
        let text = host.run_ok(command).await?.text().into_owned();
        Ok(Self { text, client_port, peer_port })
    }

    fn values(&self, key: &str) -> Vec<&str> {
        self.text.lines().filter_map(|line| line.strip_prefix(key)).collect()
    }

    fn access(&self, key: &str, port: u16, users: &[&str]) -> PortAccess {
        PortAccess::parse(&self.values(key).join("\n"), port, users)
    }

    pub fn client_access(&self) -> PortAccess {
        self.access("current=", self.client_port, &self.values("client="))
    }

    pub fn faults(&self, name: &str, peers: &[String], accepted: &[RebootRisk]) -> Vec<Check> {
        let peer_access = self.access("current=", self.peer_port, &Vec::from_iter(peers.iter().map(String::as_str)));
        let fault = |(port, current): (u16, PortAccess)| {
            Some(match current.loss_at_boot(&self.access("saved=", port, &[]))? {
                RuleLoss::Closes(lost) => {
                    let message = format!("the firewall's permanent rules do not admit {lost}");
                    RebootRisk::Firewall.check(accepted, name, message, "Add a permanent rule")
                }
                RuleLoss::Opens => {
                    let message = format!(
                        "the firewall rules for port {port} are not permanent, so a reboot opens it to everyone"
                    );
                    RebootRisk::Firewall.check(
                        accepted,
                        name,
                        message,
                        "Save the rules and enable the firewall at boot",
                    )
                }
            })
        };
        [(self.client_port, self.client_access()), (self.peer_port, peer_access)]
            .into_iter()
            .filter_map(fault)
            .collect()
    }
}
