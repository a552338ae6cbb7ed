//! The disk space that a member has and needs.

use super::{ClusterMember, PlanningContext};
use crate::error::CallError;
use crate::plan::Step;
use crate::plan::config::settings::smallest_quota;
use crate::plan::effect::{ClusterTarget, Effect, SpaceCall};
use quorate_domain::clusters::MemberStatus;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::plural::format_bytes;
use quorate_remote::{Command, Host};

/// The disk space for the two 64 MB WAL files that etcd preallocates, regardless of the database size.
pub(crate) const WAL_BYTES: u64 = 128 << 20;

pub(crate) async fn free_bytes(host: &Host, directory: &str) -> Result<u64, CallError> {
    let df = Command::new(["df", "--output=avail", "--block-size=1", "--", directory]).root();
    let output = host.run_ok(df).await.map_err(|error| CallError::context("cannot read the free disk space", error))?;
    let free = output.text().lines().last().and_then(|line| line.trim().parse().ok());
    Ok(free.ok_or_else(|| format!("cannot read the free disk space: df printed {:?}", output.text()))?)
}

/// The disk space for a second copy of a database.
pub(crate) fn space_for_database_copy(size: u64) -> u64 {
    size + size / 10
}

/// The disk space for a member that receives the leader's database and preallocates its WAL.
pub(crate) fn space_for_new_member(size: u64) -> u64 {
    space_for_database_copy(size) + WAL_BYTES
}

pub(crate) fn free_space_check(
    subject: &str,
    free: Result<u64, CallError>,
    needed: u64,
    low_disk_verdict: Verdict,
) -> Check {
    let (verdict, message) = match free {
        Ok(free) => {
            let message = format!("{} free, up to {} needed", format_bytes(free), format_bytes(needed));
            (if free < needed { low_disk_verdict } else { Verdict::Pass }, message)
        }
        Err(reason) => (Verdict::Warn, format!("not checked: {reason}")),
    };
    let advice =
        format!("Make sure that {} is free in the data directory, for a copy of the database", format_bytes(needed));
    Check::new(CheckKind::DiskSpace, subject, verdict, message, advice)
}

pub(crate) fn status<'s>(context: &'s PlanningContext, member: &ClusterMember) -> Option<&'s MemberStatus> {
    Some(&context.observation.as_ref().ok()?.statuses.get(&member.listed.id)?.status)
}

/// The smallest quota in the members' files.
pub(crate) fn configured_quota(context: &PlanningContext) -> u64 {
    smallest_quota(context.members.iter().filter_map(|member| member.config.as_ref().ok()))
}

/// Extends the step that promotes `name`. A new member replays the Raft log, which has the writes but no defragmentation,
/// and etcd cannot defragment a learner.
pub(crate) fn shrink_after(
    mut promotion: Step,
    context: &PlanningContext,
    cluster: &ClusterTarget,
    name: &str,
) -> Step {
    let member = cluster.members.iter().find(|member| member.name == name).cloned();
    if let Some((lane, member)) = promotion.lanes.first_mut().zip(member) {
        let call = SpaceCall::ShrinkNewMember { member, quota: configured_quota(context).into() };
        lane.actions.push(Effect::Space { cluster: cluster.clone(), call }.into());
    }
    promotion
}
