//! Prometheus metrics for clusters and background jobs, served from memory. An unknown value has no sample, and all
//! labels are bounded.

mod channels;
mod text;

use crate::console::Console;
use crate::error::CoreError;
use crate::jobs::LastRun;
use crate::permit::{Permit, act};
use quorate_domain::backups::snapshots::BackupHealth;
use quorate_domain::clusters::{ClusterView, HealthLevel, MemberRole, Reachability};
use quorate_domain::monitoring::findings::Finding;
use quorate_domain::{Rights, Role, Timestamp};
use std::collections::{BTreeMap, HashSet};
use text::MetricsWriter;

/// The maximum age of a reported latency: a little more than two polling rounds.
const MAX_LATENCY_AGE_MILLIS: i64 = 90_000;

struct ClusterMetricsInput<'a> {
    view: &'a ClusterView,
    backups: Option<&'a BackupHealth>,
    operations: usize,
    /// The disk commit latency and the peer round-trip time, in microseconds.
    latencies: (Option<u32>, Option<u32>),
}

impl Console {
    /// Renders the metrics of the visible clusters in the Prometheus text format. Without a permit, all clusters are
    /// included; the endpoint allows this for requests from the console's own machine.
    pub fn render_metrics(&self, permit: Option<&Permit<act::ViewClusters>>) -> Result<String, CoreError> {
        let live = self.live()?;
        let (mut views, healths) = (live.views(), self.monitoring.backup_status());
        let mut unfinished = live.unfinished_operation_clusters();
        if let Some(permit) = permit {
            let rights = &permit.actor().rights;
            views.retain(|view| rights.can_see(&view.id));
            unfinished.retain(|cluster_id| rights.can_see_object_in(cluster_id.as_ref()));
        }
        let inputs: Vec<ClusterMetricsInput<'_>> = views
            .iter()
            .map(|view| ClusterMetricsInput {
                view,
                backups: healths.get(&view.id),
                operations: unfinished.iter().filter(|cluster_id| cluster_id.as_ref() == Some(&view.id)).count(),
                latencies: live.latencies(&view.id, MAX_LATENCY_AGE_MILLIS),
            })
            .collect();
        let clusters = render(&inputs, unfinished.len(), self.clock.now());
        let channels = channels::render(&self.notifications.channel_states());
        Ok(clusters + &self.render_finding_metrics(permit) + &channels + &render_job_metrics(&self.jobs.last_runs()))
    }

    fn render_finding_metrics(&self, permit: Option<&Permit<act::ViewClusters>>) -> String {
        let families = [
            ("quorate_finding", "1 for each current finding that is not dismissed."),
            ("quorate_alert_firing", "1 for each alert that is firing."),
            ("quorate_alert_silenced", "1 for each firing alert that a silence covers."),
        ];
        let unrestricted = Rights::from_role(Role::Viewer);
        let rights = permit.map_or(&unrestricted, |permit| &permit.actor().rights);
        let mut text = MetricsWriter::default();
        for ((name, help), findings) in families.into_iter().zip(self.monitoring.findings_for_metrics()) {
            text.family(name, help);
            // Findings with a hidden subject have the same labels, and Prometheus rejects a repeated series.
            let mut written = HashSet::new();
            for (cluster, finding) in
                findings.into_iter().filter(|(_, found)| rights.can_see_object_in(found.cluster()))
            {
                let Finding { code, severity, subject, .. } = finding.shown_to(rights);
                if written.insert((cluster.clone(), code.name(), severity, subject.clone())) {
                    let (code, severity) = (code.name(), severity.name());
                    let labels =
                        [("cluster", &*cluster), ("code", code), ("severity", severity), ("subject", &*subject)];
                    text.sample(name, &labels, 1.0);
                }
            }
        }
        text.finish()
    }
}

pub(crate) fn render_job_metrics(last_runs: &BTreeMap<String, LastRun>) -> String {
    let mut text = MetricsWriter::default();
    let mut gauge = |metric: &str, help: &str, value: fn(&LastRun) -> f64| {
        text.family(metric, help);
        last_runs.iter().for_each(|(name, run)| text.sample(metric, &[("name", name)], value(run)));
    };
    gauge("quorate_job_last_run_timestamp_seconds", "When a background job last finished.", |run| {
        run.ended.0 as f64 / 1000.0
    });
    gauge("quorate_job_last_run_success", "Whether the last run of the background job succeeded.", |run| {
        bool_to_gauge(run.succeeded)
    });
    text.finish()
}

fn render(clusters: &[ClusterMetricsInput<'_>], unfinished: usize, now: Timestamp) -> String {
    let mut text = MetricsWriter::default();
    text.single_gauge(
        "quorate_operations_unfinished",
        "Number of running, waiting or paused operations.",
        unfinished as f64,
    );
    text.single_gauge("quorate_clusters", "Number of managed clusters.", clusters.len() as f64);
    write_health(&mut text, clusters, now);
    write_database_and_latency_metrics(&mut text, clusters);
    write_backups(&mut text, clusters, now);
    write_members(&mut text, clusters);
    text.finish()
}

fn millis_to_seconds(millis: u64) -> f64 {
    millis as f64 / 1000.0
}

fn bool_to_gauge(value: bool) -> f64 {
    f64::from(u8::from(value))
}

fn level_label(level: HealthLevel) -> &'static str {
    match level {
        HealthLevel::Healthy => "healthy",
        HealthLevel::Unknown => "unknown",
        HealthLevel::AtRisk => "at_risk",
        HealthLevel::NoQuorum => "no_quorum",
    }
}

fn write_health(text: &mut MetricsWriter, clusters: &[ClusterMetricsInput<'_>], now: Timestamp) {
    let mut gauge = |name: &str, help: &str, value: &dyn Fn(&ClusterView) -> f64| {
        text.family(name, help);
        clusters.iter().for_each(|cluster| text.sample(name, &[("cluster", &cluster.view.name)], value(cluster.view)));
    };
    gauge("quorate_cluster_has_leader", "Whether a majority of voting members agree on a leader.", &|v| {
        bool_to_gauge(v.leader.is_some())
    });
    gauge("quorate_cluster_has_quorum", "Whether the cluster has quorum and can accept writes.", &|v| {
        bool_to_gauge(v.has_poll_result() && v.tolerance.has_quorum())
    });
    let help = "Number of voting members that respond to the console.";
    gauge("quorate_cluster_reachable_voters", help, &|v| v.reachable_voter_count() as f64);
    gauge("quorate_cluster_voters", "Number of voting members.", &|v| v.tolerance.voters as f64);
    gauge("quorate_cluster_fault_tolerance", "Number of members that can fail without loss of quorum.", &|v| {
        v.tolerance.tolerated_failures() as f64
    });
    gauge("quorate_cluster_alarms", "Number of active etcd alarms.", &|v| v.alarms.len() as f64);
    let help = "Number of hosts excluded by a quorum recovery and not yet fenced, which may serve stale data.";
    gauge("quorate_cluster_unfenced_hosts", help, &|v| v.unfenced.len() as f64);
    gauge(
        "quorate_cluster_maintenance",
        "Whether a maintenance window is active and silences the cluster's alarms.",
        &|v| bool_to_gauge(v.is_silenced(now)),
    );
    gauge("quorate_cluster_view_age_seconds", "Age of the latest cluster status.", &|v| {
        millis_to_seconds(now.since(v.taken_at))
    });
    text.family("quorate_cluster_health", "Cluster health: 1 for the current level, 0 for the others.");
    for cluster in clusters {
        let current = cluster.view.health().level;
        for candidate in [HealthLevel::Healthy, HealthLevel::Unknown, HealthLevel::AtRisk, HealthLevel::NoQuorum] {
            let labels = [("cluster", cluster.view.name.as_str()), ("level", level_label(candidate))];
            text.sample("quorate_cluster_health", &labels, bool_to_gauge(current == candidate));
        }
    }
    text.family(
        "quorate_cluster_operations_unfinished",
        "Number of running, waiting or paused operations on the cluster.",
    );
    for cluster in clusters {
        let labels = [("cluster", cluster.view.name.as_str())];
        text.sample("quorate_cluster_operations_unfinished", &labels, cluster.operations as f64);
    }
}

fn write_database_and_latency_metrics(text: &mut MetricsWriter, clusters: &[ClusterMetricsInput<'_>]) {
    let mut gauge = |name: &str, help: &str, value: &dyn Fn(&ClusterMetricsInput<'_>) -> Option<f64>| {
        text.family(name, help);
        for cluster in clusters {
            if let Some(value) = value(cluster) {
                text.sample(name, &[("cluster", &cluster.view.name)], value);
            }
        }
    };
    let max_of = |cluster: &ClusterMetricsInput<'_>, field: fn(&quorate_domain::clusters::MemberStatus) -> u64| {
        cluster.view.members.iter().filter_map(|m| m.status.as_ref()).map(field).max().map(|value| value as f64)
    };
    gauge("quorate_cluster_db_size_bytes", "Largest database size among the members.", &|input| {
        max_of(input, |status| status.db_size.0)
    });
    gauge("quorate_cluster_db_in_use_bytes", "Largest database size in use among the members.", &|input| {
        max_of(input, |status| status.db_size_in_use.0)
    });
    gauge(
        "quorate_cluster_db_quota_bytes",
        "Backend quota: the database size at which etcd rejects writes.",
        &|input| input.view.quota.map(|quota| quota.0 as f64),
    );
    gauge("quorate_cluster_revision", "Latest revision.", &|input| max_of(input, |status| status.revision.0));
    gauge("quorate_cluster_raft_term", "Latest Raft term.", &|input| max_of(input, |status| status.raft_term.0));
    let micros = |value: Option<u32>| value.map(|micros| f64::from(micros) / 1e6);
    gauge(
        "quorate_cluster_commit_p99_seconds",
        "99th percentile of the disk commit latency on the slowest member.",
        &|input| micros(input.latencies.0),
    );
    gauge("quorate_cluster_peer_rtt_p99_seconds", "99th percentile of the round-trip time between peers.", &|input| {
        micros(input.latencies.1)
    });
}

fn write_backups(text: &mut MetricsWriter, clusters: &[ClusterMetricsInput<'_>], now: Timestamp) {
    let mut gauge = |name: &str, help: &str, value: &dyn Fn(&BackupHealth) -> Option<f64>| {
        text.family(name, help);
        for cluster in clusters {
            if let Some(value) = cluster.backups.and_then(value) {
                text.sample(name, &[("cluster", &cluster.view.name)], value);
            }
        }
    };
    let age = |at: Option<Timestamp>| at.map(|at| millis_to_seconds(now.since(at)));
    gauge("quorate_cluster_backup_age_seconds", "Time since the latest successful snapshot started.", &|b| {
        age(b.last_good)
    });
    gauge("quorate_cluster_backup_missing", "Whether the cluster has no successful snapshot.", &|b| {
        Some(bool_to_gauge(b.last_good.is_none()))
    });
    gauge("quorate_cluster_backup_overdue", "Whether a scheduled snapshot is overdue.", &|b| {
        Some(bool_to_gauge(b.overdue_since.is_some()))
    });
    gauge("quorate_cluster_backup_failed", "Whether the latest snapshot failed.", &|b| {
        Some(bool_to_gauge(!b.problem.is_empty()))
    });
    gauge("quorate_cluster_drill_age_seconds", "Time since the latest successful restore drill.", &|b| {
        age(b.last_drill)
    });
    gauge("quorate_cluster_drill_overdue", "Whether a restore drill is overdue.", &|b| {
        Some(bool_to_gauge(b.drill_overdue_since.is_some()))
    });
    gauge("quorate_cluster_drill_failed", "Whether the latest restore drill failed.", &|b| {
        Some(bool_to_gauge(!b.drill_problem.is_empty()))
    });
}

fn write_members(text: &mut MetricsWriter, clusters: &[ClusterMetricsInput<'_>]) {
    let name = "quorate_cluster_members";
    text.family(name, "Number of members by role and reachability.");
    for cluster in clusters {
        let members = || cluster.view.members.iter();
        let is_reachable = |m: &quorate_domain::clusters::MemberView| m.reachability == Reachability::Answering;
        let counts = [
            ("answering", members().filter(|m| m.role == MemberRole::Voter && is_reachable(m)).count()),
            ("unreachable", members().filter(|m| m.role == MemberRole::Voter && !is_reachable(m)).count()),
            ("learner_answering", members().filter(|m| m.role == MemberRole::Learner && is_reachable(m)).count()),
            ("learner_unreachable", members().filter(|m| m.role == MemberRole::Learner && !is_reachable(m)).count()),
        ];
        for (state, count) in counts {
            text.sample(name, &[("cluster", &cluster.view.name), ("state", state)], count as f64);
        }
    }
    let name = "quorate_member_up";
    text.family(name, "Whether the member responds. The version label is empty if the version is unknown.");
    for cluster in clusters {
        for member in &cluster.view.members {
            let id = member.id.to_string();
            let version = member.status.as_ref().map_or("", |status| status.version.as_str());
            let labels =
                [("cluster", cluster.view.name.as_str()), ("member", &member.name), ("id", &id), ("version", version)];
            text.sample(name, &labels, bool_to_gauge(member.reachability == Reachability::Answering));
        }
    }
}

#[cfg(test)]
mod tests;
