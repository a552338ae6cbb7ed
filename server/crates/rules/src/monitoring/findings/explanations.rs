//! Combines the results of activity samples with the other findings, and chooses the fix that fits the cause.

use super::evidence::Evidence;
use super::rules::member_name;
use super::{ClusterObservation, Finding, FindingCode as Code, Severity, Suspects, fixes, is_near_quota};
use crate::monitoring::diagnosis::Tuning;
use quorate_domain::clusters::{MemberRole, MemberView};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::activity::{Activity, SpaceUse};
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::operations::membership::ClusterSettings;
use quorate_domain::plural::{format_bytes, join_with_and, pluralize_grouped};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const MIN_QUOTA: u64 = 16 << 20;
const MAX_QUOTA: u64 = 8 << 30;
const MAX_HEARTBEAT_MILLIS: u32 = 5000;

/// All that the activity samples of a cluster have shown.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Investigation {
    #[serde(skip)]
    pub latest: Option<Arc<Activity>>,
    pub suspects: Suspects,
    /// The content of the database when it was last near its quota.
    pub space: Option<SpaceUse>,
    /// The last runaway writes. A full database ends them, possibly before they are confirmed.
    pub last_writes: Option<Finding>,
}

pub(super) fn findings(observed: &ClusterObservation<'_>) -> Vec<Finding> {
    observed
        .investigation
        .suspects
        .confirmed(&observed.view.members)
        .cloned()
        .chain(compaction_finding(observed))
        .collect()
}

/// Adds the details and the fix that only a sample can provide.
pub(super) fn complete(finding: &mut Finding, observed: &ClusterObservation<'_>) {
    let completed = match finding.code {
        Code::SlowFsync => with_leader_transfer(finding.clone(), observed),
        Code::SlowPeers => with_timeouts(finding.clone(), observed),
        Code::NoSpace | Code::QuotaUsage => {
            with_oversized_members(finding.clone(), observed).or_else(|| with_space_use(finding.clone(), observed))
        }
        _ => None,
    };
    if let Some(completed) = completed {
        *finding = completed;
    }
}

fn with_leader_transfer(mut finding: Finding, observed: &ClusterObservation<'_>) -> Option<Finding> {
    let activity = observed.investigation.latest.as_ref()?;
    let fsync_millis = |member: &MemberView| {
        activity.members.iter().find(|sample| sample.name == member.name)?.rates.as_ref()?.fsync_millis
    };
    let voters = observed
        .view
        .members
        .iter()
        .filter(|member| member.role == MemberRole::Voter && member.is_healthy() && !member.verdict.data_differs);
    let (fastest, millis) =
        voters.filter_map(|member| Some((member, fsync_millis(member)?))).min_by(|a, b| a.1.total_cmp(&b.1))?;

    let leader = observed.view.leader_member()?;
    if fsync_millis(leader)? < observed.thresholds.mean_fsync_millis().max(2.0 * millis) {
        return None;
    }
    finding.explain(&format!("Every write waits for the leader, {}. {} has a faster disk.", leader.name, fastest.name));
    Some(finding.with_fix(fixes::move_leader(observed.view, fastest.id)))
}

fn tuning(observed: &ClusterObservation<'_>) -> Option<Tuning> {
    observed.diagnosis?.members.iter().filter_map(|member| member.tuning).min()
}

/// Follows etcd's tuning guide: a heartbeat interval of one round trip, and an election timeout of ten.
fn with_timeouts(mut finding: Finding, observed: &ClusterObservation<'_>) -> Option<Finding> {
    let members = observed.investigation.latest.iter().flat_map(|activity| &activity.members);
    let measured = members.flat_map(|member| &member.symptoms.links).map(|link| link.rtt_millis as u32).max();
    let Some(round_trip) = measured.filter(|_| finding.cause.is_some()) else {
        finding.add_sentence(&slowest_link(observed)?);
        return Some(finding);
    };

    let current = tuning(observed)?.election_millis;
    if current >= 8 * round_trip {
        finding.advise(
            "The election timeout allows for this round trip. If the distance is intended, raise the threshold.",
        );
        return Some(finding);
    }
    let heartbeat = round_trip.next_multiple_of(50).min(MAX_HEARTBEAT_MILLIS);
    finding.explain(&format!("The election timeout of {current} ms is too short for this round trip."));
    let settings = ClusterSettings {
        heartbeat_millis: Some(heartbeat),
        election_millis: Some(10 * heartbeat),
        ..Default::default()
    };
    Some(finding.with_fix(fixes::edit_settings(observed.view, settings)))
}

fn slowest_link(observed: &ClusterObservation<'_>) -> Option<String> {
    let links = observed.recent.members.iter().filter_map(|member| Some((member.id, member.latest.slowest_peer?)));
    let (from, (to, micros)) = links.max_by_key(|(_, (_, micros))| *micros)?;
    let name = |id| observed.view.members.iter().find(|member| member.id == id).map(member_name);
    Some(format!("The slowest link is between {} and {}, with a mean of {} ms.", name(from)?, name(to)?, micros / 1000))
}

/// All members store the same history, so the excess of one database is free pages. A new member gets them by replaying
/// writes that the others have defragmented away.
fn with_oversized_members(mut finding: Finding, observed: &ClusterObservation<'_>) -> Option<Finding> {
    let view = observed.view;
    let size = |member: &MemberView| Some(member.status.as_ref().filter(|_| member.is_healthy())?.db_size.0);
    // A defragmentation needs all voters.
    let smallest = view.voters().map(size).min()??;
    let near_quota = view.quota?.0 / 100 * u64::from(observed.thresholds.quota_warning_percent);
    let is_oversized = |voter: &&MemberView| size(voter) >= Some(near_quota.max(smallest / 2 * 3));
    let (ids, names): (Vec<_>, Vec<_>) =
        view.voters().filter(is_oversized).map(|voter| (voter.id, member_name(voter))).unzip();
    if ids.is_empty() || smallest >= near_quota {
        return None;
    }

    finding.cause = Some(CauseKind::Quota);
    finding.explain(&format!(
        "Another member stores the same data in {}, so the rest is free pages on {}.",
        format_bytes(smallest),
        join_with_and(&names)
    ));
    // Only `reclaim_space` also disarms the alarm.
    Some(if finding.code == Code::NoSpace { finding } else { finding.with_fix(fixes::defragment(view, ids)) })
}

fn with_space_use(mut finding: Finding, observed: &ClusterObservation<'_>) -> Option<Finding> {
    let Investigation { space, last_writes, .. } = observed.investigation;
    let space = space.as_ref().filter(|_| is_near_quota(observed.view, observed.thresholds.quota_warning_percent))?;
    let space = space.as_of(observed.view);
    let live = format_bytes(space.live_bytes);
    finding.cause = Some(CauseKind::Quota);

    if space.is_mostly_live() {
        finding.explain(&format!("Current keys need about {live}, so compaction would free little."));
        if let Some((prefix, bytes)) = &space.largest {
            let prefix = finding.quote(prefix);
            finding.add_sentence(&format!("The largest prefix is {prefix}, with {}.", format_bytes(*bytes)));
        }
    } else {
        finding.explain(&format!("Current keys need only about {live}; the rest is history and free pages."));
        if let Some((prefix, writes)) = &space.most_written {
            let prefix = finding.quote(prefix);
            let writes = pluralize_grouped(*writes, "write");
            finding.add_sentence(&format!("The most written prefix is {prefix}, with {writes}."));
        }
    }
    if let Some(writes) = last_writes.as_ref().filter(|_| finding.code == Code::NoSpace) {
        finding.add_sentence(&format!("Before the alarm: {}", writes.evidence));
        finding.keys.extend_from_slice(&writes.keys);
        finding.cause = writes.cause.or(finding.cause);
    }

    let compacts = space.is_compacted_by_client || tuning(observed).is_some_and(|tuning| tuning.compacts);
    let will_refill = space.has_refilled && compacts;
    if !space.is_mostly_live() && !will_refill {
        return Some(finding);
    }

    let quota = observed.view.quota?.0;
    finding.advise(match (space.is_mostly_live(), quota < MAX_QUOTA) {
        (true, true) => "Raise the quota, or delete keys and then reclaim the space.",
        (true, false) => "Delete keys first, then reclaim the space.",
        (false, true) => {
            "History has filled the quota again despite compaction. Raise the quota, or keep less history."
        }
        (false, false) => "History has filled the quota again despite compaction. Keep less history.",
    });
    if quota >= MAX_QUOTA {
        return Some(if space.is_mostly_live() { finding.with_fix(None) } else { finding });
    }
    let larger = JsonU64((2 * quota).clamp(MIN_QUOTA, MAX_QUOTA));
    Some(
        finding.with_fix(fixes::edit_settings(
            observed.view,
            ClusterSettings { quota: Some(larger), ..Default::default() },
        )),
    )
}

/// Outlasts `reclaim_space`, because the history would fill the quota again.
fn compaction_finding(observed: &ClusterObservation<'_>) -> Option<Finding> {
    let space = observed.investigation.space.as_ref()?;
    if space.is_mostly_live() || space.is_compacted_by_client {
        return None;
    }

    let Tuning { compacts, retention_hours, .. } = tuning(observed)?;
    let (code, reason) = if !compacts {
        (Code::CompactionDisabled, "Auto-compaction is off, so this will happen again.".to_owned())
    } else if retention_hours > 1 && space.quota == observed.view.quota?.0 {
        let reason = format!(
            "Auto-compaction keeps {retention_hours} hours of it, so this can happen again. Shorten the retention to 1 \
             hour, or raise the quota if clients need older revisions."
        );
        (Code::RetentionTooLong, reason)
    } else {
        return None;
    };

    let mut finding = Finding::new(code, Severity::Warning, format!("History took up most of the quota. {reason}"));
    if !observed.view.alarms.is_empty() {
        finding.advise("Resolve the alarm first.");
        return Some(finding);
    }
    Some(finding.with_fix(fixes::edit_settings(
        observed.view,
        ClusterSettings { auto_compaction_hours: Some(1), ..Default::default() },
    )))
}
