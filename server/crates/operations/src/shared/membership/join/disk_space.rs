//! Checks that each joining member has space for the cluster's database.

use super::JoinPlan;
use crate::error::CallError;
use crate::planner::Planner;
use crate::shared::membership::{PlanningContext, disk};
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::operations::plan::Verdict;
use quorate_remote::Command;

/// Prints the directory `$1`, or its nearest ancestor that exists.
const EXISTING_ANCESTOR_SCRIPT: &str = r#"d=$1; while [ ! -d "$d" ]; do d=$(dirname -- "$d") || exit; done; echo "$d""#;

impl JoinPlan {
    pub(super) async fn check_disk_space(&mut self, planner: &Planner, context: &PlanningContext) {
        // Any remaining member can become the leader, which sends its whole file, including the free pages.
        let largest = context
            .remaining(&self.leaving_ids)
            .filter_map(|member| Some(disk::status(context, member)?.db_size.0))
            .max();
        let Some(needed) = largest.map(disk::space_for_new_member) else { return };

        for (host, inspected) in self.hosts.iter().zip(&self.inspection.hosts) {
            if let Ok(facts) = &inspected.facts {
                self.checks.push(disk::free_space_check(&host.name, Ok(facts.data_free.0), needed, Verdict::Fail));
            }
        }
        for member in &self.returning {
            let free = free_bytes(planner, &member.record).await;
            self.checks.push(disk::free_space_check(&member.record.name, free, needed, Verdict::Fail));
        }
    }
}

/// A returning member may have lost its data directory.
async fn free_bytes(planner: &Planner, member: &ClusterMemberRecord) -> Result<u64, CallError> {
    let id = member.host.as_ref().filter(|_| !member.data_dir.is_empty()).ok_or("data directory unknown")?;
    let host = planner.connect(id, &member.name).await?;

    let output = host.run_ok(Command::script(EXISTING_ANCESTOR_SCRIPT, &[&member.data_dir]).root()).await?;
    disk::free_bytes(&host, output.text().trim_end()).await
}
