//! Tests the finding rules together with the alert timing, as the console uses them.

use super::*;
use crate::clusters::at_work::AtWork;
use crate::monitoring::diagnosis::{Cause, Diagnosis, MemberDiagnosis, Remedy, Repair};
use quorate_domain::backups::snapshots::BackupHealth;
use quorate_domain::clusters::consistency::{ConsistencyReport, MemberHash};
use quorate_domain::clusters::quorum::Tolerance;
use quorate_domain::clusters::{
    ClusterMemberRecord, ClusterRecord, ClusterView, MemberRole, MemberStatus, MemberView, Reachability,
};
use quorate_domain::ids::SilenceId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::monitoring::findings::{Disk, FindingCode as Code, FindingSettings, LoginFailure, NewSilence};
use quorate_domain::monitoring::history::{RecentMemberMetrics, RecentMetrics};
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::operations::{OperationState, OperationSummary};
use quorate_domain::{MemberId, Timestamp, fixtures};
use serde_json::json;

const GIB: u64 = 1 << 30;

/// A healthy three-member cluster and its alerts.
struct SimulatedCluster {
    view: ClusterView,
    recent: RecentMetrics,
    backups: BackupHealth,
    inspection: Option<Inspection>,
    diagnosis: Diagnosis,
    comparison: Option<Comparison>,
    operation: Option<OperationSummary>,
    settings: FindingSettings,
    silenced: bool,
    incidents: Incidents,
    fence_problem: String,
    now: Timestamp,
}

impl SimulatedCluster {
    fn new() -> Self {
        let mut cluster = Self {
            view: fixtures::cluster_view(),
            recent: RecentMetrics::default(),
            backups: BackupHealth { scheduled: true, ..BackupHealth::default() },
            inspection: Some(Inspection::default()),
            diagnosis: Diagnosis::default(),
            comparison: None,
            operation: None,
            settings: FindingSettings::default(),
            silenced: false,
            incidents: Incidents::default(),
            fence_problem: String::new(),
            now: Timestamp(0),
        };
        cluster.set_responding(3);
        cluster
    }

    /// Only the first `up` members respond.
    fn set_responding(&mut self, up: u64) {
        let leader = (up >= 2).then_some(MemberId(1));
        let member = |n: u64| MemberView {
            id: MemberId(n),
            name: format!("m{n}"),
            role: MemberRole::Voter,
            peer_urls: Vec::new(),
            client_urls: vec![format!("http://m{n}:2379")],
            host: None,
            reachability: if n <= up {
                Reachability::Answering
            } else {
                Reachability::Unreachable { since: Timestamp(0), reason: "refused".into() }
            },
            status: Some(MemberStatus { version: "3.5.37".into(), leader, ..fixtures::member_status() }),
            last_seen: Some(Timestamp(0)),
            verdict: Default::default(),
            unit: None,
        };
        let tolerance = Tolerance::new(3, if up >= 2 { up as usize } else { 0 });
        let (members, quota) = ((1..=3).map(member).collect(), Some(JsonU64(100 * GIB)));
        self.view = ClusterView { members, leader, tolerance, quota, ..fixtures::cluster_view() };
    }

    fn status(&mut self) -> &mut MemberStatus {
        self.view.members[1].status.as_mut().expect("a status")
    }

    fn set_db_size_gib(&mut self, size: u64, in_use: u64) {
        // The others store the same history, in slightly less space.
        for status in self.view.members.iter_mut().filter_map(|member| member.status.as_mut()) {
            (status.db_size, status.db_size_in_use) = (JsonU64((size - 1) * GIB), JsonU64((size - 1) * GIB));
        }

        let status = self.status();
        (status.db_size, status.db_size_in_use) = (JsonU64(size * GIB), JsonU64(in_use * GIB));
    }

    fn set_operation(&mut self, kind: &str, state: OperationState) {
        self.operation = Some(OperationSummary { kind: kind.into(), state, ..fixtures::operation() });
    }

    fn evaluate(&self) -> Evaluation {
        evaluate(&ClusterObservation {
            investigation: &Investigation::default(),
            comparison: self.comparison.as_ref(),
            fenced_snapshots: &[],
            losses: &Default::default(),
            view: &self.view,
            recent: &self.recent,
            backups: Some(&self.backups),
            inspection: self.inspection.as_ref(),
            diagnosis: Some(&self.diagnosis),
            at_work: at_work(&self.view, self.operation.as_ref()),
            tasks: &[HostTask {
                cluster: self.view.id.clone(),
                fences_member: true,
                problem: self.fence_problem.clone(),
                ..fixtures::host_task()
            }],
            thresholds: &self.settings.thresholds,
            now: self.now,
        })
    }

    fn only_finding(&self) -> Finding {
        let mut findings = self.evaluate().findings;
        assert_eq!(findings.len(), 1, "{findings:?}");
        findings.remove(0)
    }

    /// Advances the clock, and returns the notifications: `+code` for a fired alert and `-code` for a resolved alert.
    fn advance_and_collect_alerts(&mut self, seconds: u32) -> Vec<String> {
        let mut sent = Vec::new();
        for _ in 0..seconds {
            self.now = self.now.plus_millis(1000);
            let Evaluation { findings, unevaluated_codes } = self.evaluate();
            let status = |finding: Finding| FindingStatus {
                cluster: None,
                cluster_name: String::new(),
                silenced: self.silenced,
                dismissed: self.settings.dismisses(&finding),
                finding,
            };
            let current: Vec<_> = findings.into_iter().map(status).collect();
            for alert in self.incidents.advance(&current, &unevaluated_codes, &[], self.now) {
                sent.push(format!(
                    "{}{}",
                    if alert.resolved_at.is_some() { '-' } else { '+' },
                    alert.finding.code.name()
                ));
                self.incidents.record(alert);
            }
        }
        sent
    }

    fn restart_console(&mut self) {
        let stored = std::mem::take(&mut self.incidents);
        stored.firing().for_each(|alert| self.incidents.record(alert.clone()));
        (self.recent, self.inspection) = (RecentMetrics::default(), None);
    }
}

fn empty_member_metrics() -> RecentMemberMetrics {
    RecentMemberMetrics {
        outcomes: Vec::new(),
        latest: Default::default(),
        id: MemberId(2),
        fsync_micros: None,
        commit_micros: None,
        peer_rtt_micros: None,
        growth: None,
        quota: None,
        scrape_error: None,
    }
}

#[test]
fn outage_alternating_between_no_quorum_and_unreachable_fires_one_alert() {
    let mut cluster = SimulatedCluster::new();
    assert_eq!(cluster.evaluate().findings, []);
    let mut sent = Vec::new();
    for (up, seconds) in [(2, 4), (1, 60), (0, 60), (1, 10), (2, 10), (3, 600)] {
        cluster.set_responding(up);
        cluster.backups.problem = if up == 0 { "no leader".into() } else { String::new() };
        sent.extend(cluster.advance_and_collect_alerts(seconds));
    }
    assert_eq!(sent, ["+no_quorum", "-no_quorum"]);
}

#[test]
fn an_election_gives_no_alert_but_a_crash_loop_does() {
    let mut cluster = SimulatedCluster::new();
    let mut sent = Vec::new();
    for (up, seconds) in [(1, 3), (3, 60)].into_iter().chain([(2, 6), (3, 2)].repeat(10)) {
        cluster.set_responding(up);
        sent.extend(cluster.advance_and_collect_alerts(seconds));
    }
    assert_eq!(sent, ["+member_down"]);
}

#[test]
fn operation_suppresses_alerts_for_planned_restarts_but_not_for_unplanned_outages() {
    let mut cluster = SimulatedCluster::new();
    cluster.set_operation("rolling_restart", OperationState::Running);
    cluster.set_responding(2);
    assert!(cluster.advance_and_collect_alerts(600).is_empty());
    cluster.set_operation("rolling_restart", OperationState::Stuck);
    assert_eq!(cluster.advance_and_collect_alerts(60), ["+member_down", "+operation_paused"]);

    let mut cluster = SimulatedCluster::new();
    cluster.set_responding(1);
    cluster.set_operation("restore_in_place", OperationState::Running);
    assert!(cluster.advance_and_collect_alerts(600).is_empty());
    cluster.set_operation("rolling_restart", OperationState::Running);
    assert_eq!(cluster.advance_and_collect_alerts(10), ["+no_quorum"]);
}

#[test]
fn cluster_that_stays_closed_to_clients_alerts_and_becomes_critical() {
    for kind in ["restore_in_place", "rescue_cluster"] {
        let mut cluster = SimulatedCluster::new();
        cluster.set_responding(0);
        cluster.set_operation(kind, OperationState::Waiting);
        assert!(cluster.advance_and_collect_alerts(290).is_empty());

        for (seconds, severity) in [(60, Severity::Warning), (600, Severity::Critical)] {
            assert_eq!(cluster.advance_and_collect_alerts(seconds), ["+operation_paused"]);
            assert_eq!(cluster.only_finding().severity, severity);
        }

        cluster.set_operation(kind, OperationState::Running);
        assert_eq!(cluster.advance_and_collect_alerts(20), ["-operation_paused"]);
    }
}

#[test]
fn majority_that_returns_during_a_recovery_alerts_and_advises_a_rollback() {
    let mut cluster = SimulatedCluster::new();
    cluster.set_responding(2);
    cluster.set_operation("rescue_cluster", OperationState::Waiting);
    assert_eq!(cluster.advance_and_collect_alerts(60), ["+operation_paused"]);

    let finding = cluster.only_finding();
    assert!(
        finding.severity == Severity::Critical && finding.evidence.contains("Roll back the recovery"),
        "{finding:?}"
    );
}

#[test]
fn overdue_confirmation_fires_an_alert() {
    let mut cluster = SimulatedCluster::new();
    cluster.set_operation("rotate_ca", OperationState::Waiting);
    assert!(cluster.advance_and_collect_alerts(890).is_empty());
    assert_eq!(cluster.advance_and_collect_alerts(60), ["+operation_paused"]);
}

#[test]
fn a_maintenance_window_delays_alerts_but_not_resolutions() {
    let mut cluster = SimulatedCluster::new();
    cluster.silenced = true;
    cluster.set_responding(1);
    assert!(cluster.advance_and_collect_alerts(600).is_empty());
    cluster.silenced = false;
    assert_eq!(cluster.advance_and_collect_alerts(10), ["+no_quorum"]);
    cluster.silenced = true;
    assert!(cluster.advance_and_collect_alerts(600).is_empty());
    cluster.set_responding(3);
    assert_eq!(cluster.advance_and_collect_alerts(10), ["-no_quorum"]);
}

#[test]
fn missing_data_after_a_console_restart_does_not_resolve_alerts_early() {
    let mut cluster = SimulatedCluster::new();
    let disks = vec![Disk { member: "m1".into(), size: 100 * GIB, free: GIB }];
    cluster.inspection = Some(Inspection { disks, ..Inspection::default() });
    cluster.recent.members = vec![RecentMemberMetrics { growth: Some(GIB as f64 / 60.0), ..empty_member_metrics() }];
    assert_eq!(cluster.advance_and_collect_alerts(60), ["+quota_usage", "+low_disk"]);
    cluster.restart_console();
    assert!(cluster.advance_and_collect_alerts(800).is_empty());
    assert_eq!(cluster.advance_and_collect_alerts(200), ["-quota_usage"]);
}

#[test]
fn quota_alert_escalates_once_and_a_nospace_alarm_replaces_the_quota_finding() {
    let mut cluster = SimulatedCluster::new();
    cluster.set_db_size_gib(76, 76);
    cluster.recent.members = vec![RecentMemberMetrics { growth: Some(GIB as f64 / 3600.0), ..empty_member_metrics() }];
    let evidence =
        "The database on m2 uses 76% of its 100 GiB quota. At its current growth, it is full in about 24 hours.";
    assert!(cluster.only_finding().evidence.starts_with(evidence));
    let mut sent = Vec::new();
    for size in [76, 86, 76, 86] {
        cluster.set_db_size_gib(size, size);
        sent.extend(cluster.advance_and_collect_alerts(100));
    }
    assert_eq!(sent, ["+quota_usage", "+quota_usage"]);
    cluster.status().errors = vec!["memberID:2 alarm:NOSPACE ".into(), "memberID:3 alarm:NOSPACE ".into()];
    let alarm = cluster.only_finding();
    assert_eq!((alarm.code, alarm.fix.as_deref()), (Code::NoSpace, Some("reclaim_space")));
    assert!(alarm.evidence.ends_with("Raised for m2, m3."), "{alarm:?}");
}

#[test]
fn finding_rules_report_the_expected_code_and_severity() {
    use Severity::*;
    let check = |code, severity, change: fn(&mut SimulatedCluster)| {
        let mut cluster = SimulatedCluster::new();
        change(&mut cluster);
        let finding = cluster.only_finding();
        assert_eq!((finding.code, finding.severity), (code, severity), "{finding:?}");
    };
    check(Code::Unreachable, Critical, |c| c.set_responding(0));
    check(Code::MemberDown, Warning, |c| c.status().leader = None);
    check(Code::Corrupt, Critical, |c| c.status().errors = vec!["memberID:0 alarm:CORRUPT".into()]);
    check(Code::Unfenced, Critical, |c| c.view.unfenced = vec!["db3".into()]);
    check(Code::Fragmentation, Advice, |c| c.set_db_size_gib(10, 4));
    check(Code::FrequentElections, Warning, |c| c.recent.elections = 4);
    check(Code::SlowFsync, Critical, |c| {
        c.recent.members.push(RecentMemberMetrics { fsync_micros: Some(1_100_000), ..empty_member_metrics() })
    });
    check(Code::SlowCommit, Warning, |c| {
        c.recent.members.push(RecentMemberMetrics { commit_micros: Some(300_000), ..empty_member_metrics() })
    });
    check(Code::SlowPeers, Warning, |c| {
        c.recent.members.push(RecentMemberMetrics { peer_rtt_micros: Some(200_000), ..empty_member_metrics() })
    });
    check(Code::MetricsUnavailable, Warning, |c| {
        c.recent
            .members
            .push(RecentMemberMetrics { scrape_error: Some("connection refused".into()), ..empty_member_metrics() })
    });
    check(Code::BackupFailed, Warning, |c| c.backups.problem = "disk full".into());
    check(Code::BackupOverdue, Critical, |c| c.backups.overdue_since = Some(Timestamp(0)));
    check(Code::DrillFailed, Warning, |c| c.backups.drill_problem = "keys are missing".into());
    check(Code::DrillOverdue, Warning, |c| c.backups.drill_overdue_since = Some(Timestamp(0)));
    check(Code::BackupsOnConsoleDisk, Advice, |c| c.backups.only_on_console_disk = true);
    check(Code::HostLoginFailed, Warning, |c| {
        let failure =
            |member: &str, is_confirmed| LoginFailure { member: member.into(), error: "denied".into(), is_confirmed };
        c.inspection.get_or_insert_default().login_failures = vec![failure("m1", true), failure("m2", false)];
    });
    check(Code::VersionIssues, Advice, |c| c.status().version = "3.5.36".into());
    check(Code::SnapshotOmitsV2, Warning, |c| c.backups.omits_v2_data = true);
    check(Code::NoBackup, Advice, |c| c.backups.scheduled = false);
    check(Code::OperationPaused, Advice, |c| c.set_operation("rotate_ca", OperationState::Waiting));
    check(Code::OperationPaused, Warning, |c| c.set_operation("restore_in_place", OperationState::Waiting));
    check(Code::VersionIssues, Advice, |c| c.status().version = "3.5.16".into());
    check(Code::VersionIssues, Warning, |c| c.status().version = "3.5.2".into());
    check(Code::VersionIssues, Warning, |c| c.status().version = "3.8.0".into());
    check(Code::Drift, Advice, |c| {
        c.inspection.get_or_insert_default().drift = vec![("m1".into(), vec!["name".into()])]
    });
    check(Code::EphemeralData, Warning, |c| {
        c.inspection.get_or_insert_default().members_without_volume = vec!["lab1".into()]
    });
    check(Code::NotRestorable, Advice, |c| {
        let member = ClusterMemberRecord {
            name: "m1".into(),
            host: None,
            client_url: String::new(),
            peer_url: String::new(),
            data_dir: String::new(),
            layout: Default::default(),
        };
        let record = ClusterRecord { members: vec![member], ..fixtures::cluster_record() };
        update_restorability(c.inspection.get_or_insert_default(), &record);
    });
}

#[test]
fn raised_thresholds_and_dismissals_suppress_alerts_but_no_quorum_cannot_be_dismissed() {
    let mut cluster = SimulatedCluster::new();
    cluster.recent.elections = 4;
    cluster.status().version = "3.5.2".into();
    cluster.settings.thresholds.elections_per_hour = 5;
    cluster.settings.dismissed = vec![Code::VersionIssues];
    assert!(cluster.advance_and_collect_alerts(1000).is_empty() && cluster.settings.validate().is_empty());
    assert_eq!(cluster.settings.summary(), "elections_per_hour=5, version_issues dismissed");
    cluster.settings.thresholds.fsync_millis = 0;
    cluster.settings.dismissed.push(Code::NoQuorum);
    let fields: Vec<String> = cluster.settings.validate().into_iter().map(|error| error.field).collect();
    assert_eq!(fields, ["thresholds.fsync_millis", "dismissed"]);
}

#[test]
fn outage_offers_the_least_destructive_fix_that_restores_quorum() {
    let cause = |kind, remedy| vec![Cause::new(kind, "evidence", remedy)];
    let stopped =
        || vec![Cause { severity: Severity::Warning, ..Cause::new(CauseKind::Stopped, "stopped", Remedy::Start) }];
    let lost = || cause(CauseKind::DataLost, Remedy::Replace);
    for (second, third, fix) in [
        (stopped(), lost(), Some("start_members")),
        (cause(CauseKind::Permissions, Remedy::Repair(Repair::DataOwner)), lost(), Some("repair_drift")),
        (cause(CauseKind::CertificateExpired, Remedy::Renew), lost(), Some("renew_certificates")),
        (cause(CauseKind::Disk, Remedy::Manual), lost(), None),
        (lost(), lost(), Some("rescue_cluster")),
        (cause(CauseKind::Address, Remedy::Manual), cause(CauseKind::Address, Remedy::Manual), Some("rescue_cluster")),
        (stopped(), cause(CauseKind::Address, Remedy::Manual), Some("start_members")),
    ] {
        let mut cluster = SimulatedCluster::new();
        cluster.set_responding(1);
        let member = |name: &str, running, causes| MemberDiagnosis {
            member: name.into(),
            running,
            causes,
            ..MemberDiagnosis::default()
        };
        cluster.diagnosis.members =
            vec![member("m1", true, Vec::new()), member("m2", false, second), member("m3", false, third)];
        let finding = cluster.only_finding();
        assert_eq!(finding.fix.as_deref(), fix, "{finding:?}");
        let names_m3 = |text: &str| text.contains("m3 cannot start: evidence.") || text.contains("m3: evidence.");
        assert!(names_m3(&finding.evidence), "{finding:?}");
        assert_eq!(finding.fix_params.map(|params| params["cluster"].clone()), fix.map(|_| json!(cluster.view.id)));
    }
}

#[test]
fn findings_that_suggest_fencing_or_a_patch_upgrade_include_valid_operation_parameters() {
    let params = |change: fn(&mut SimulatedCluster)| {
        let mut cluster = SimulatedCluster::new();
        change(&mut cluster);
        let finding = cluster.only_finding();
        let kind =
            quorate_domain::operations::OperationKind::parse(finding.fix.as_deref().expect("a fix")).expect("a kind");
        finding.fix_params.inspect(|params| assert!(kind.params(params).is_ok(), "{params}"))
    };
    let fence =
        params(|cluster| (cluster.view.unfenced, cluster.fence_problem) = (vec!["lab3".into()], "No sudo.".into()))
            .expect("parameters");
    assert_eq!(fence["task"], fixtures::host_task().id.as_str());
    let upgrade = params(|cluster| cluster.status().version = "3.5.2".into()).expect("parameters");
    let version: quorate_domain::etcd::version::Version =
        upgrade["version"].as_str().expect("text").parse().expect("a version");
    assert_eq!(version.latest_patch(), Some(version));
}

#[test]
fn fence_that_only_waits_for_its_host_offers_no_plan() {
    let mut cluster = SimulatedCluster::new();
    cluster.view.unfenced = vec!["lab3".into()];

    let finding = cluster.only_finding();
    assert!(finding.fix.is_none() && finding.advice.contains("as soon as the host is reachable"), "{finding:?}");
}

#[test]
fn version_finding_reports_the_most_serious_issue() {
    let mut cluster = SimulatedCluster::new();
    cluster.status().version = "3.5.16".into();
    let evidence = cluster.only_finding().evidence;
    assert!(evidence.contains("can corrupt its data"), "{evidence}");
}

#[test]
fn diverged_data_needs_a_choice_without_a_majority_and_withholds_replacements() {
    let mut cluster = SimulatedCluster::new();
    let compare = |hashes: [u32; 3]| {
        let members = (1..).zip(hashes).map(|(id, hash)| MemberHash::sample(id, hash));
        Some(Ok(ConsistencyReport::compare(JsonU64(105), members.collect())))
    };
    cluster.comparison = compare([1, 1, 9]);
    let finding = cluster.only_finding();
    assert!(finding.evidence.starts_with("The data of m3 differs") && finding.fix_params.is_some(), "{finding:?}");

    cluster.set_responding(2);
    cluster.view.members[2].verdict.state = quorate_domain::clusters::verdict::VerdictState::Lost;
    cluster.comparison = compare([9, 1, 0]);
    let fixes: Vec<_> =
        cluster.evaluate().findings.into_iter().map(|finding| (finding.fix, finding.fix_params)).collect();
    assert_eq!(fixes, [(None, None), (Some("repair_corruption".into()), None)]);
}

#[test]
fn fault_that_locks_clients_out_of_a_working_member_keeps_its_fix() {
    let mut cluster = SimulatedCluster::new();
    cluster.set_responding(2);
    cluster.view.members[2].verdict.state = quorate_domain::clusters::verdict::VerdictState::WorkingUnreachable;
    assert_eq!(cluster.only_finding().code, Code::MemberUnreachable);

    let causes = vec![Cause::new(CauseKind::CertificateExpired, "expired", Remedy::Renew)];
    cluster.diagnosis.members =
        vec![MemberDiagnosis { member: "m3".into(), running: true, causes, ..Default::default() }];
    assert_eq!(cluster.only_finding().fix.as_deref(), Some("renew_certificates"));
}

#[test]
fn maintenance_excuses_only_its_own_member_until_it_is_overdue() {
    for (locked, state, expected) in [
        (2, OperationState::Waiting, &[][..]),
        (1, OperationState::Waiting, &["+member_down"]),
        (2, OperationState::Stuck, &["+member_down", "+operation_paused"]),
    ] {
        let (mut cluster, host) = (SimulatedCluster::new(), Some(quorate_domain::HostId::from_random([1; 10])));
        cluster.set_responding(2);
        cluster.view.members[locked].host.clone_from(&host);
        let (kind, actor) = ("maintain_host".into(), "patch-job".into());
        cluster.operation = Some(OperationSummary {
            kind,
            actor,
            state,
            started_at: cluster.now,
            maintained_host: host,
            ..fixtures::operation()
        });

        assert_eq!(cluster.advance_and_collect_alerts(60), expected);
        if expected.is_empty() {
            assert_eq!(cluster.advance_and_collect_alerts(3530), expected);
            assert_eq!(cluster.advance_and_collect_alerts(20), ["+maintenance_overdue"]);
            assert!(cluster.only_finding().evidence.starts_with("patch-job has held"));
        }
    }
}

#[test]
fn lock_of_a_host_without_a_member_becomes_overdue() {
    let mut cluster = SimulatedCluster::new();
    cluster.set_operation("maintain_host", OperationState::Waiting);
    cluster.operation.as_mut().expect("a lock").maintained_host = Some(quorate_domain::HostId::from_random([1; 10]));

    assert!(cluster.advance_and_collect_alerts(3590).is_empty());
    assert_eq!(cluster.advance_and_collect_alerts(20), ["+maintenance_overdue"]);
}

#[test]
fn lock_excuses_silence_and_a_clean_stop_but_no_failure() {
    use OperationState::{Running, Waiting};
    use quorate_domain::monitoring::diagnosis::CauseKind;

    let host = Some(quorate_domain::HostId::from_random([1; 10]));
    let down = |failed, kind, remedy| {
        let causes = vec![Cause { severity: Severity::Warning, ..Cause::new(kind, "the cause", remedy) }];
        MemberDiagnosis { failed, causes, ..Default::default() }
    };
    let silent = MemberDiagnosis { problem: "timed out".into(), host_unreachable: true, ..Default::default() };
    let running = |kind| MemberDiagnosis { running: true, ..down(false, kind, Remedy::Manual) };
    let expired = vec![Cause::manual(CauseKind::CertificateExpired, "the cause", "Renew it")];

    for (state, member, expected) in [
        (Running, silent, None),
        (Running, running(CauseKind::Unknown), None),
        (Waiting, down(false, CauseKind::Stopped, Remedy::Start), None),
        (Waiting, down(false, CauseKind::DataLost, Remedy::Replace), None),
        (Waiting, down(true, CauseKind::Unknown, Remedy::Start), Some(("the cause", Some("start_members")))),
        (Waiting, down(true, CauseKind::DataLost, Remedy::Replace), Some(("Ask the lock's owner", None))),
        (Waiting, running(CauseKind::PeerNetwork), Some(("the cause", None))),
        (Waiting, MemberDiagnosis { running: true, causes: expired, ..Default::default() }, Some(("the cause", None))),
        (Running, down(false, CauseKind::Stopped, Remedy::Start), Some(("Cancel it", None))),
    ] {
        let mut cluster = SimulatedCluster::new();
        cluster.set_responding(2);
        cluster.view.members[2].host.clone_from(&host);
        cluster.diagnosis.members = vec![MemberDiagnosis { member: "m3".into(), host: host.clone(), ..member }];
        let (kind, maintained_host) = ("maintain_host".into(), host.clone());
        cluster.operation =
            Some(OperationSummary { kind, state, steps_done: 1, maintained_host, ..fixtures::operation() });

        let Some((evidence, fix)) = expected else {
            assert!(cluster.evaluate().findings.is_empty(), "{:?}", cluster.diagnosis);
            continue;
        };
        let finding = cluster.only_finding();
        assert!(finding.evidence.contains(evidence) && finding.fix.as_deref() == fix, "{finding:?}");
    }
}

#[test]
fn retention_without_a_mode_does_not_compact_in_the_yaml_of_etcd_3_5() {
    let settings = [("auto-compaction-retention".to_owned(), "1".to_owned())].into();
    for (is_yaml, version, compacts) in [(true, "3.5.36", false), (false, "3.5.36", true), (true, "3.6.17", true)] {
        let mode = quorate_domain::etcd::settings::default_compaction_mode(is_yaml, version.parse().unwrap());
        assert_eq!(crate::monitoring::diagnosis::Tuning::of(&settings, mode).compacts, compacts, "{version}");
    }
}

#[test]
fn defragmentation_schedule_on_a_release_that_it_can_corrupt_is_reported() {
    let is_blocked = |version: &str, has_defrag_schedule| {
        let mut cluster = SimulatedCluster::new();
        cluster.status().version = version.into();
        cluster.inspection = Some(Inspection { has_defrag_schedule, ..Inspection::default() });
        cluster.evaluate().findings.iter().any(|finding| finding.code == Code::DefragBlocked)
    };
    assert!(is_blocked("3.5.22", true) && is_blocked("3.6.4", true));
    assert!(!is_blocked("3.5.22", false) && !is_blocked("3.5.23", true));
}

#[test]
fn scheduled_defragmentation_that_a_check_has_refused_is_reported() {
    let mut cluster = SimulatedCluster::new();
    cluster.status().version = "3.5.23".into();
    let defrag_refusal = Some("10 MiB free".to_owned());
    cluster.inspection = Some(Inspection { has_defrag_schedule: true, defrag_refusal, ..Inspection::default() });
    let findings = cluster.evaluate().findings;
    assert!(
        findings.iter().any(|finding| finding.code == Code::DefragBlocked && finding.problem.contains("10 MiB free"))
    );
}

#[test]
fn worse_finding_fires_beside_a_silenced_one_of_its_incident() {
    let (code, severity, until) = (Code::MemberDown, Severity::Warning, Timestamp(1));
    let request = NewSilence { cluster: None, code, subject: "db1".into(), severity, until, reason: "disk".into() };
    let silence = request.into_silence(SilenceId::from_random([1; 10]), String::new(), "anna".into());
    let worse = Finding::new(Code::SplitCluster, Severity::Critical, "").with_subject("db1");
    let current = [silence.finding(), worse].map(|finding| {
        let silenced = silence.covers(None, &finding);
        FindingStatus { cluster: None, cluster_name: String::new(), finding, silenced, dismissed: false }
    });

    let mut incidents = Incidents::default();
    let fired = [0, 60_000].map(|now| incidents.advance(&current, &[], &[], Timestamp(now))).concat();
    assert_eq!(fired.iter().map(|alert| alert.finding.code).collect::<Vec<_>>(), [Code::SplitCluster]);
}

/// The work of `operation`, and of the view's maintenance window.
pub fn at_work<'a>(view: &'a ClusterView, operation: Option<&'a OperationSummary>) -> AtWork<'a> {
    AtWork { operation, ..AtWork::new(&view.id, &view.notes, &[], view.taken_at) }
}
