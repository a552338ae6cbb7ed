//! Rules for database size, latency and elections. Each gives one finding per cluster and names the worst member.

use super::rules::member_name;
use super::{ClusterObservation, Finding, FindingCode as Code, Severity, fixes};
use quorate_domain::clusters::space::fragmentation;
use quorate_domain::clusters::{MemberStatus, MemberView};
use quorate_domain::monitoring::history::RecentMemberMetrics;
use quorate_domain::plural::{format_bytes, pluralize};

/// Minimum reclaimable space for a fragmentation finding. Defragmentation blocks the member, which is not worthwhile
/// for less.
const MIN_RECLAIMABLE_BYTES: u64 = 100 << 20;
const HOUR_SECONDS: u64 = 3600;

pub(super) fn findings(observed: &ClusterObservation<'_>) -> impl Iterator<Item = Finding> + use<> {
    let limits = observed.thresholds;
    let rules = [
        quota_finding(observed),
        fragmentation_finding(observed),
        elections_finding(observed),
        metrics_finding(observed),
        latency_finding(observed, Code::SlowFsync, "WAL fsync", limits.fsync_millis, |member| member.fsync_micros),
        latency_finding(observed, Code::SlowCommit, "Backend commit", limits.commit_millis, |member| {
            member.commit_micros
        }),
        latency_finding(observed, Code::SlowPeers, "Peer round trip", limits.peer_rtt_millis, |member| {
            member.peer_rtt_micros
        }),
    ];
    rules.into_iter().flatten()
}

/// The members that respond, with their status and metrics.
fn members<'a>(
    observed: &ClusterObservation<'a>,
) -> Vec<(&'a MemberView, &'a MemberStatus, Option<&'a RecentMemberMetrics>)> {
    let ClusterObservation { view, recent, .. } = *observed;
    let responding = view.members.iter().filter(|member| !member.poll_failed());
    let sample = |id| recent.members.iter().find(|sample| sample.id == id);
    responding.filter_map(|member| Some((member, member.status.as_ref()?, sample(member.id)))).collect()
}

fn quota_finding(observed: &ClusterObservation<'_>) -> Option<Finding> {
    let limits = observed.thresholds;
    let candidates = members(observed).into_iter().filter_map(|(member, status, recent)| {
        let quota = recent.and_then(|recent| recent.quota).or(observed.view.quota.map(|quota| quota.0))?;
        let size = status.db_size.0;
        let percent = size.saturating_mul(100).checked_div(quota)?;
        let growth = recent.and_then(|recent| recent.growth);
        let seconds_left = growth.map(|growth| (quota.saturating_sub(size) as f64 / growth) as u64);
        let full_soon = seconds_left.is_some_and(|seconds| seconds < u64::from(limits.quota_full_hours) * HOUR_SECONDS);
        let severity = if percent >= u64::from(limits.quota_critical_percent) {
            Severity::Critical
        } else if full_soon || percent >= u64::from(limits.quota_warning_percent) {
            Severity::Warning
        } else {
            return None;
        };
        let mut evidence =
            format!("The database on {} uses {percent}% of its {} quota.", member_name(member), format_bytes(quota));
        if let Some(seconds) = seconds_left {
            evidence += &format!(" At its current growth, it is full in about {}.", format_time_left(seconds));
        }
        Some((
            percent,
            Finding::new(Code::QuotaUsage, severity, evidence).with_fix(fixes::reclaim_space(observed.view)),
        ))
    });
    candidates.max_by_key(|(percent, _)| *percent).map(|(_, finding)| finding)
}

fn format_time_left(seconds: u64) -> String {
    match seconds / HOUR_SECONDS {
        0 | 1 => pluralize(seconds.div_ceil(60), "minute"),
        hours @ 2..48 => pluralize(hours, "hour"),
        hours => pluralize(hours / 24, "day"),
    }
}

fn fragmentation_finding(observed: &ClusterObservation<'_>) -> Option<Finding> {
    let reclaimable_bytes = |status: &MemberStatus| status.db_size.0.saturating_sub(status.db_size_in_use.0);
    let (member, status, _) = members(observed).into_iter().max_by_key(|(_, status, _)| reclaimable_bytes(status))?;
    let percent = u32::from(fragmentation(status.db_size.0, status.db_size_in_use.0));
    (reclaimable_bytes(status) >= MIN_RECLAIMABLE_BYTES && percent >= observed.thresholds.fragmentation_percent).then(
        || {
            let evidence = format!(
                "{percent}% of the {} database on {} is free pages.",
                format_bytes(status.db_size.0),
                member_name(member)
            );
            Finding::new(Code::Fragmentation, Severity::Advice, evidence)
                .with_fix(fixes::defragment(observed.view, Vec::new()))
        },
    )
}

fn elections_finding(observed: &ClusterObservation<'_>) -> Option<Finding> {
    let count = observed.recent.elections;
    (count >= observed.thresholds.elections_per_hour).then(|| {
        let evidence = format!("{} in the last hour.", pluralize(count.into(), "leader election"));
        Finding::new(Code::FrequentElections, Severity::Warning, evidence)
            .with_advice("Slow disks, packet loss and CPU starvation are the usual causes.")
    })
}

fn metrics_finding(observed: &ClusterObservation<'_>) -> Option<Finding> {
    let failed: Vec<(&MemberView, &String)> = members(observed)
        .into_iter()
        .filter_map(|(member, _, recent)| Some((member, recent?.scrape_error.as_ref()?)))
        .collect();
    let (_, reason) = failed.first()?;
    let names: Vec<String> = failed.iter().map(|(member, _)| member_name(member)).collect();
    let problem = format!("Cannot read /metrics from {}: {reason}.", names.join(", "));
    let mut finding = Finding::new(Code::MetricsUnavailable, Severity::Warning, problem).with_advice(
        "If etcd uses listen-client-http-urls, register the members' hosts, or set the metrics URL under Thresholds.",
    );
    finding.add_sentence("Latency is not monitored, and the quota may be unknown.");
    Some(finding)
}

fn latency_finding(
    observed: &ClusterObservation<'_>,
    code: Code,
    metric: &str,
    limit: u32,
    micros: fn(&RecentMemberMetrics) -> Option<u32>,
) -> Option<Finding> {
    let latencies =
        members(observed).into_iter().filter_map(|(member, _, recent)| Some((member, micros(recent?)? / 1000)));
    let (member, millis) = latencies.max_by_key(|(_, millis)| *millis).filter(|(_, millis)| *millis > limit)?;
    let severity = if code == Code::SlowFsync && millis / 2 > limit { Severity::Critical } else { Severity::Warning };
    let evidence = format!("{metric} p99 on {} is {millis} ms; the threshold is {limit} ms.", member_name(member));
    let advice = match code {
        Code::SlowPeers => "",
        _ => "Check the disk for other load. Otherwise move the data to a dedicated SSD.",
    };
    Some(Finding::new(code, severity, evidence).with_advice(advice))
}
