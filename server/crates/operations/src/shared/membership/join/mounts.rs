//! A new member needs the mount of its template's data, unless the user accepts a host without it.

use super::JoinPlan;
use super::template::Template;
use crate::error::CallError;
use crate::planner::Planner;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::acceptance::MISSING_DISK;
use quorate_domain::operations::plan::{Check, Verdict};
use quorate_remote::Command;
use std::path::Path;

impl JoinPlan {
    pub(super) async fn inspect_mounts(&mut self, planner: &Planner, template: &Template, is_accepted: bool) {
        // A new member has no separate WAL.
        let mut required = template.config.required_mounts();
        required.retain(|mount| Path::new(&template.data_dir).starts_with(mount));

        for host in &self.hosts {
            let mut kept = Vec::new();
            for mount in &required {
                match is_mounted(planner, host, mount).await {
                    Ok(true) => {}
                    Ok(false) => {
                        self.checks.push(MISSING_DISK.apply(missing_disk_check(host, mount), is_accepted));
                        continue;
                    }
                    Err(error) => self.checks.push(Check::undecided(MISSING_DISK.check, &host.name, mount, error)),
                }
                kept.push(mount.clone());
            }
            self.mounts.push(kept);
        }
    }
}

fn missing_disk_check(host: &HostSummary, mount: &str) -> Check {
    let message = format!("no disk is mounted at {mount}, so a later mount there would hide the member's data");
    Check::new(MISSING_DISK.check, &host.name, Verdict::Fail, message, format!("Mount the data disk at {mount}"))
}

async fn is_mounted(planner: &Planner, host: &HostSummary, mount: &str) -> Result<bool, CallError> {
    let connection = planner.connect(&host.id, &host.name).await?;
    Ok(connection.run(Command::new(["findmnt", "--mountpoint", mount]).root()).await?.success())
}
