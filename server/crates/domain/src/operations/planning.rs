//! The progress of a plan that is being created.

use serde::{Deserialize, Serialize};

/// The maximum number of host names in a message.
const MAX_LISTED_HOSTS: usize = 5;

/// The type of a pending SSH call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SshWaitKind {
    Connection,
    Command,
}

/// The names of the hosts that the planner is waiting for. Each list is sorted, and a host is in at most one list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingPlanningHosts {
    connecting: Vec<String>,
    running: Vec<String>,
}

impl PendingPlanningHosts {
    /// Summarizes pending calls. A command that waits for its host's connection is not running yet.
    pub fn new(calls: &[(SshWaitKind, String)]) -> Self {
        let hosts = |wanted: SshWaitKind| {
            let mut hosts: Vec<String> =
                calls.iter().filter(|(kind, _)| *kind == wanted).map(|(_, host)| host.clone()).collect();
            hosts.sort();
            hosts.dedup();
            hosts
        };
        let (connecting, mut running) = (hosts(SshWaitKind::Connection), hosts(SshWaitKind::Command));
        running.retain(|host| !connecting.contains(host));
        Self { connecting, running }
    }

    /// Describes the waits, or returns `None` if no SSH call is pending.
    pub fn message(&self) -> Option<String> {
        let sentences: Vec<String> = [("an SSH connection to", &self.connecting), ("checks on", &self.running)]
            .into_iter()
            .filter(|(_, hosts)| !hosts.is_empty())
            .map(|(subject, hosts)| format!("Waiting for {subject} {}.", format_host_list(hosts)))
            .collect();
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }
}

fn format_host_list(hosts: &[String]) -> String {
    if hosts.len() <= MAX_LISTED_HOSTS {
        return hosts.join(", ");
    }
    format!("{} and {} more", hosts[..MAX_LISTED_HOSTS].join(", "), hosts.len() - MAX_LISTED_HOSTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planning_progress_lists_each_pending_host_once_as_waiting_for_ssh_or_for_checks() {
        let (connection, command) = (SshWaitKind::Connection, SshWaitKind::Command);
        let calls = [(command, "db2"), (command, "db4"), (connection, "db4"), (command, "db1"), (command, "db2")];
        let waits = PendingPlanningHosts::new(&calls.map(|(kind, host)| (kind, host.to_owned())));
        let expected = "Waiting for an SSH connection to db4. Waiting for checks on db1, db2.";
        assert_eq!(waits.message().as_deref(), Some(expected));
        assert_eq!(PendingPlanningHosts::new(&[]).message(), None);
    }

    #[test]
    fn planning_progress_names_five_pending_hosts_and_counts_the_rest() {
        let calls: Vec<(SshWaitKind, String)> = (1..=7).map(|n| (SshWaitKind::Command, format!("db{n}"))).collect();
        let expected = "Waiting for checks on db1, db2, db3, db4, db5 and 2 more.";
        assert_eq!(PendingPlanningHosts::new(&calls).message().as_deref(), Some(expected));
    }
}
