use super::*;
use crate::live::fixtures;
use quorate_domain::clusters::fleet::{ClusterNotes, Maintenance};
use quorate_domain::ids::UserId;
use quorate_domain::json_u64::JsonU64;
use std::collections::BTreeSet;

const NOW: Timestamp = Timestamp(1_000_000);

fn view() -> ClusterView {
    let mut view = fixtures::view(vec![fixtures::member(1, 10), fixtures::member(2, 10), fixtures::member(3, 10)]);
    view.members[2].reachability = Reachability::Unreachable { since: Timestamp(5), reason: "gone".into() };
    view.taken_at = Timestamp(995_000);
    view.quota = Some(JsonU64(2 << 30));
    view
}

fn metrics_input<'a>(view: &'a ClusterView, backups: Option<&'a BackupHealth>) -> ClusterMetricsInput<'a> {
    ClusterMetricsInput { view, backups, operations: 1, latencies: (Some(2500), None) }
}

fn assert_line(text: &str, line: &str) {
    assert!(text.lines().any(|actual| actual == line), "no {line} in\n{text}");
}

#[test]
fn renders_cluster_metrics_and_omits_unknown_values() {
    let (view, backups) = (view(), BackupHealth { last_good: Some(Timestamp(400_000)), ..BackupHealth::default() });
    let view = ClusterView { unfenced: vec!["lab2".into()], ..view };
    let text = render(&[metrics_input(&view, Some(&backups))], 2, NOW);
    for line in [
        "quorate_cluster_unfenced_hosts{cluster=\"demo\"} 1",
        "quorate_cluster_health{cluster=\"demo\",level=\"at_risk\"} 1",
        "quorate_clusters 1",
        "quorate_operations_unfinished 2",
        "quorate_cluster_operations_unfinished{cluster=\"demo\"} 1",
        "quorate_cluster_members{cluster=\"demo\",state=\"answering\"} 2",
        "quorate_cluster_members{cluster=\"demo\",state=\"unreachable\"} 1",
        "quorate_cluster_has_leader{cluster=\"demo\"} 1",
        "quorate_cluster_view_age_seconds{cluster=\"demo\"} 5",
        "quorate_cluster_db_size_bytes{cluster=\"demo\"} 4096",
        "quorate_cluster_db_quota_bytes{cluster=\"demo\"} 2147483648",
        "quorate_cluster_revision{cluster=\"demo\"} 5",
        "quorate_cluster_commit_p99_seconds{cluster=\"demo\"} 0.0025",
        "quorate_cluster_backup_age_seconds{cluster=\"demo\"} 600",
        "quorate_cluster_backup_missing{cluster=\"demo\"} 0",
        "quorate_cluster_maintenance{cluster=\"demo\"} 0",
        "quorate_member_up{cluster=\"demo\",member=\"m3\",id=\"3\",version=\"3.5.16\"} 0",
    ] {
        assert_line(&text, line);
    }
    assert!(!text.contains("quorate_cluster_drill_age_seconds{"), "unknown values are omitted");
    assert!(!text.contains("quorate_cluster_peer_rtt_p99_seconds{"), "nor has this");
}

#[test]
fn samples_are_grouped_under_one_type_line_per_metric() {
    let view = view();
    let text = render(&[metrics_input(&view, None), metrics_input(&view, None)], 0, NOW);
    let (mut seen, mut current) = (BTreeSet::new(), "");
    for line in text.lines().filter(|line| !line.starts_with("# HELP")) {
        if let Some(name) = line.strip_prefix("# TYPE ").and_then(|rest| rest.strip_suffix(" gauge")) {
            assert!(seen.insert(name), "{name} twice");
            current = name;
        } else {
            assert_eq!(line.split(['{', ' ']).next(), Some(current));
        }
    }
    assert!(seen.len() > 20);
}

#[test]
fn exports_maintenance_and_health_level_for_alert_rules() {
    let mut view = view();
    let user = UserId::from_random([1; 10]);
    let maintenance = Maintenance {
        from: Timestamp(0),
        until: NOW.plus_millis(1),
        reason: "disks".into(),
        actor: "anna".into(),
        user,
    };
    view.notes = ClusterNotes { labels: Vec::new(), maintenance: Some(maintenance), ..ClusterNotes::default() };
    view.tolerance = quorate_domain::clusters::quorum::Tolerance::new(3, 2);
    let text = render(&[metrics_input(&view, None)], 0, NOW);
    assert_line(&text, "quorate_cluster_maintenance{cluster=\"demo\"} 1");
    assert_line(&text, "quorate_cluster_health{cluster=\"demo\",level=\"at_risk\"} 1");
    assert_line(&text, "quorate_cluster_health{cluster=\"demo\",level=\"healthy\"} 0");
    assert_line(&text, "quorate_cluster_fault_tolerance{cluster=\"demo\"} 0");
}
