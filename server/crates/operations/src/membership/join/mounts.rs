//! A new member requires the mount of its template's data only if its own host has that mount.

use super::JoinPlan;
use super::template::Template;
use crate::context::Planner;
use quorate_domain::hosts::HostSummary;
use quorate_remote::Command;
use std::path::Path;

impl JoinPlan {
    /// Returns a warning for each host that lacks the mount.
    pub(super) async fn inspect_mounts(&mut self, planner: &Planner, template: &Template) -> Vec<String> {
        // A new member has no separate WAL.
        let mut required = template.config.required_mounts();
        required.retain(|mount| Path::new(&template.data_dir).starts_with(mount));

        let mut warnings = Vec::new();
        for host in &self.hosts {
            let mut present = Vec::new();
            for mount in &required {
                if is_mounted(planner, host, mount).await {
                    present.push(mount.clone());
                } else {
                    let (name, directory) = (&host.name, &template.data_dir);
                    warnings.push(format!(
                        "{name} has no disk at {mount}, so its data goes to {directory} on the disk below."
                    ));
                }
            }
            self.mounts.push(present);
        }
        warnings
    }
}

/// Another check reports a host that does not respond.
async fn is_mounted(planner: &Planner, host: &HostSummary, mount: &str) -> bool {
    let Ok(connection) = planner.connect(&host.id, &host.name).await else { return false };
    connection.run_ok(Command::new(["findmnt", "--mountpoint", mount]).root()).await.is_ok()
}
