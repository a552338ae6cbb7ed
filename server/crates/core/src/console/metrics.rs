//! Prometheus metrics for clusters and background jobs, served from memory. An unknown value has no sample, and all
//! labels are bounded.

mod channels;
mod text;

use crate::{
    console::Console,
    error::CoreError,
    jobs::LastRun,
    permit::{Permit, act},
};
use quorate_domain::{
    ClusterId, Timestamp,
    cluster::{ClusterView, HealthLevel, MemberRole, Reachability},
    findings::Finding,
    snapshots::BackupHealth,
};
use std::collections::BTreeMap;
use text::Text;

/// How old a latency may be to be told as now: two rounds of asking, and some.
const LATENCY_AGE: i64 = 90_000;

/// Everything that is told of one cluster.
struct Told<'a> {
    view: &'a ClusterView,
    backups: Option<&'a BackupHealth>,
    operations: usize,
    /// Microseconds of commits, and of messages to peers.
    latencies: (Option<u32>, Option<u32>),
}

impl Console {
    /// What is known of all clusters that the permit's holder sees, as text for Prometheus. Without a permit it is all there are: for
    /// this machine itself, which the endpoint serves without an actor.
    ///
    /// # Errors
    /// The console is not running.
    pub fn exposition(&self, permit: Option<&Permit<act::ViewClusters>>) -> Result<String, CoreError> {
        let live = self.live()?;
        let (mut views, healths) = (live.views(), self.monitoring.backup_status());
        let mut unfinished = live.unfinished_operations();
        if let Some(permit) = permit {
            let rights = &permit.actor().rights;
            views.retain(|view| rights.sees(&view.id));
            unfinished.retain(|of| rights.sees_of(of.as_ref()));
        }
        let told: Vec<Told<'_>> = views
            .iter()
            .map(|view| Told {
                view,
                backups: healths.get(&view.id),
                operations: unfinished.iter().filter(|of| of.as_ref() == Some(&view.id)).count(),
                latencies: live.latencies(&view.id, LATENCY_AGE),
            })
            .collect();
        let clusters = render(&told, unfinished.len(), self.clock.now());
        let channels = channels::render(&self.notifications.channel_states());
        Ok(clusters + &self.finding_metrics(permit) + &channels + &job_metrics(&self.jobs.last_runs()))
    }

    fn finding_metrics(&self, permit: Option<&Permit<act::ViewClusters>>) -> String {
        let seen = |cluster: Option<&ClusterId>| permit.is_none_or(|permit| permit.actor().rights.sees_of(cluster));
        let line = |text: &mut Text, name: &str, cluster: &str, finding: &Finding| {
            let (code, severity) = (finding.code.name(), finding.severity.name());
            let labels = [("cluster", cluster), ("code", code), ("severity", severity), ("subject", &finding.subject)];
            text.line(name, &labels, 1.0);
        };
        let (findings, alerts) = (self.monitoring.all_findings(), self.monitoring.firing_alerts());
        let mut text = Text::default();
        text.family("quorate_finding", "1 for each current finding that is not dismissed.");
        for status in findings.iter().filter(|status| !status.dismissed && seen(status.cluster.as_ref())) {
            line(&mut text, "quorate_finding", &status.cluster_name, &status.finding);
        }
        text.family("quorate_alert_firing", "1 for each alert that is firing.");
        for alert in alerts.iter().filter(|alert| seen(alert.cluster.as_ref())) {
            line(&mut text, "quorate_alert_firing", &alert.cluster_name, &alert.finding);
        }
        text.finish()
    }
}

pub(crate) fn job_metrics(last_runs: &BTreeMap<String, LastRun>) -> String {
    let mut text = Text::default();
    let mut each = |metric: &str, help: &str, value: fn(&LastRun) -> f64| {
        text.family(metric, help);
        last_runs.iter().for_each(|(name, run)| text.line(metric, &[("name", name)], value(run)));
    };
    each("quorate_job_last_run_timestamp_seconds", "When a background job last finished.", |run| {
        run.ended.0 as f64 / 1000.0
    });
    each("quorate_job_last_run_success", "Whether the last run of the background job succeeded.", |run| {
        flag(run.succeeded)
    });
    text.finish()
}

fn render(all: &[Told<'_>], unfinished: usize, now: Timestamp) -> String {
    let mut text = Text::default();
    text.one("quorate_operations_unfinished", "Number of running, waiting or paused operations.", unfinished as f64);
    text.one("quorate_clusters", "Number of managed clusters.", all.len() as f64);
    health(&mut text, all, now);
    measures(&mut text, all);
    backups(&mut text, all, now);
    members(&mut text, all);
    text.finish()
}

fn seconds(millis: u64) -> f64 {
    millis as f64 / 1000.0
}

fn flag(is: bool) -> f64 {
    f64::from(u8::from(is))
}

fn level(level: HealthLevel) -> &'static str {
    match level {
        HealthLevel::Healthy => "healthy",
        HealthLevel::Unknown => "unknown",
        HealthLevel::AtRisk => "at_risk",
        HealthLevel::NoQuorum => "no_quorum",
    }
}

fn health(text: &mut Text, all: &[Told<'_>], now: Timestamp) {
    let mut each = |name: &str, help: &str, value: &dyn Fn(&ClusterView) -> f64| {
        text.family(name, help);
        all.iter().for_each(|told| text.line(name, &[("cluster", &told.view.name)], value(told.view)));
    };
    each("quorate_cluster_has_leader", "Whether a majority of voting members agree on a leader.", &|v| {
        flag(v.leader.is_some())
    });
    each("quorate_cluster_has_quorum", "Whether the cluster has quorum and can accept writes.", &|v| {
        flag(v.known() && v.tolerance.has_quorum())
    });
    let help = "Number of voting members that respond to the console.";
    each("quorate_cluster_reachable_voters", help, &|v| v.reachable_voters() as f64);
    each("quorate_cluster_voters", "Number of voting members.", &|v| v.tolerance.voters as f64);
    each("quorate_cluster_fault_tolerance", "Number of members that can fail without loss of quorum.", &|v| {
        v.tolerance.can_lose() as f64
    });
    each("quorate_cluster_alarms", "Number of active etcd alarms.", &|v| v.alarms.len() as f64);
    let help = "Number of hosts excluded by a quorum recovery and not yet fenced, which may serve stale data.";
    each("quorate_cluster_unfenced_hosts", help, &|v| v.unfenced.len() as f64);
    each(
        "quorate_cluster_maintenance",
        "Whether a maintenance window is active and silences the cluster's alarms.",
        &|v| flag(v.silenced(now)),
    );
    each("quorate_cluster_view_age_seconds", "Age of the latest cluster status.", &|v| seconds(now.since(v.taken_at)));
    text.family("quorate_cluster_health", "Cluster health: 1 for the current level, 0 for the others.");
    for told in all {
        let is = told.view.health().level;
        for of in [HealthLevel::Healthy, HealthLevel::Unknown, HealthLevel::AtRisk, HealthLevel::NoQuorum] {
            let labels = [("cluster", told.view.name.as_str()), ("level", level(of))];
            text.line("quorate_cluster_health", &labels, flag(is == of));
        }
    }
    text.family(
        "quorate_cluster_operations_unfinished",
        "Number of running, waiting or paused operations on the cluster.",
    );
    for told in all {
        let labels = [("cluster", told.view.name.as_str())];
        text.line("quorate_cluster_operations_unfinished", &labels, told.operations as f64);
    }
}

fn measures(text: &mut Text, all: &[Told<'_>]) {
    let mut each = |name: &str, help: &str, value: &dyn Fn(&Told<'_>) -> Option<f64>| {
        text.family(name, help);
        for told in all {
            if let Some(value) = value(told) {
                text.line(name, &[("cluster", &told.view.name)], value);
            }
        }
    };
    let most = |told: &Told<'_>, of: fn(&quorate_domain::cluster::MemberStatus) -> u64| {
        told.view.members.iter().filter_map(|m| m.status.as_ref()).map(of).max().map(|value| value as f64)
    };
    each("quorate_cluster_db_size_bytes", "Largest database size among the members.", &|t| {
        most(t, |status| status.db_size.0)
    });
    each("quorate_cluster_db_in_use_bytes", "Largest database size in use among the members.", &|t| {
        most(t, |status| status.db_size_in_use.0)
    });
    each("quorate_cluster_db_quota_bytes", "Backend quota: the database size at which etcd rejects writes.", &|t| {
        t.view.quota.map(|quota| quota.0 as f64)
    });
    each("quorate_cluster_revision", "Latest revision.", &|t| most(t, |status| status.revision.0));
    each("quorate_cluster_raft_term", "Latest Raft term.", &|t| most(t, |status| status.raft_term.0));
    let micros = |value: Option<u32>| value.map(|micros| f64::from(micros) / 1e6);
    each(
        "quorate_cluster_commit_p99_seconds",
        "99th percentile of the disk commit latency on the slowest member.",
        &|t| micros(t.latencies.0),
    );
    each("quorate_cluster_peer_rtt_p99_seconds", "99th percentile of the round-trip time between peers.", &|t| {
        micros(t.latencies.1)
    });
}

fn backups(text: &mut Text, all: &[Told<'_>], now: Timestamp) {
    let mut each = |name: &str, help: &str, value: &dyn Fn(&BackupHealth) -> Option<f64>| {
        text.family(name, help);
        for told in all {
            if let Some(value) = told.backups.and_then(value) {
                text.line(name, &[("cluster", &told.view.name)], value);
            }
        }
    };
    let age = |at: Option<Timestamp>| at.map(|at| seconds(now.since(at)));
    each("quorate_cluster_backup_age_seconds", "Time since the latest successful snapshot started.", &|b| {
        age(b.last_good)
    });
    each("quorate_cluster_backup_missing", "Whether the cluster has no successful snapshot.", &|b| {
        Some(flag(b.last_good.is_none()))
    });
    each("quorate_cluster_backup_overdue", "Whether a scheduled snapshot is overdue.", &|b| {
        Some(flag(b.overdue_since.is_some()))
    });
    each("quorate_cluster_backup_failed", "Whether the latest snapshot failed.", &|b| {
        Some(flag(!b.problem.is_empty()))
    });
    each(
        "quorate_cluster_drill_age_seconds",
        "Time since the latest successful restore drill.",
        &|b| age(b.last_drill),
    );
    each("quorate_cluster_drill_overdue", "Whether a restore drill is overdue.", &|b| {
        Some(flag(b.drill_overdue_since.is_some()))
    });
    each("quorate_cluster_drill_failed", "Whether the latest restore drill failed.", &|b| {
        Some(flag(!b.drill_problem.is_empty()))
    });
}

fn members(text: &mut Text, all: &[Told<'_>]) {
    let name = "quorate_cluster_members";
    text.family(name, "Number of members by role and reachability.");
    for told in all {
        let members = || told.view.members.iter();
        let answers = |m: &quorate_domain::cluster::MemberView| m.reachability == Reachability::Answering;
        let counts = [
            ("answering", members().filter(|m| m.role == MemberRole::Voter && answers(m)).count()),
            ("unreachable", members().filter(|m| m.role == MemberRole::Voter && !answers(m)).count()),
            ("learner_answering", members().filter(|m| m.role == MemberRole::Learner && answers(m)).count()),
            ("learner_unreachable", members().filter(|m| m.role == MemberRole::Learner && !answers(m)).count()),
        ];
        for (state, count) in counts {
            text.line(name, &[("cluster", &told.view.name), ("state", state)], count as f64);
        }
    }
    let name = "quorate_member_up";
    text.family(name, "Whether the member responds. The version label is empty if the version is unknown.");
    for told in all {
        for member in &told.view.members {
            let id = member.id.to_string();
            let version = member.status.as_ref().map_or("", |status| status.version.as_str());
            let labels =
                [("cluster", told.view.name.as_str()), ("member", &member.name), ("id", &id), ("version", version)];
            text.line(name, &labels, flag(member.reachability == Reachability::Answering));
        }
    }
}

#[cfg(test)]
mod tests;
