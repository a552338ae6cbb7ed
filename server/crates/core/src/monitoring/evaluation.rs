//! Applies the rules to all clusters, publishes the findings, and stores the alerts that fire or resolve.

use super::Monitoring;
use crate::error::CoreError;
use quorate_domain::clusters::{ClusterView, LossSummary};
use quorate_domain::live::LiveMessage;
use quorate_domain::monitoring::findings::{
    Alert, Finding, FindingCode, FindingSettings, FindingStatus, Silence, Thresholds,
};
use quorate_domain::notifications::ChannelKind;
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::operations::{OperationState, OperationSummary};
use quorate_domain::{ClusterId, Severity, Timestamp};
use quorate_rules::clusters::at_work::AtWork;
use quorate_rules::clusters::verdict::Assessment;
use quorate_rules::monitoring::findings::{
    ClusterObservation, Evaluation, Incidents, RuleInput, evaluate, failed_console_backup_finding,
    failing_channel_finding, paused_operation_finding, release_list_finding, unprotected_console_finding,
    unverified_snapshot_finding,
};
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tokio::sync::MutexGuard;

/// The finding settings and open incidents. They are loaded once and then kept in sync with the database.
#[derive(Default)]
pub(super) struct Evaluator {
    loaded: bool,
    pub settings: HashMap<ClusterId, FindingSettings>,
    /// The open incidents of each cluster. The key `None` holds those of the console itself.
    incidents: HashMap<Option<ClusterId>, Incidents>,
    /// Each cluster's comparison schedule, and the assessment that its poller has.
    clusters: HashMap<ClusterId, (super::comparison::Schedule, Assessment)>,
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) async fn evaluator(&self) -> Result<MutexGuard<'_, Evaluator>, CoreError> {
        let mut evaluator = self.evaluator.lock().await;
        if !evaluator.loaded {
            evaluator.settings = self.store.finding_settings().await?.into_iter().collect();
            let firing = self.store.firing_alerts().await?;
            self.record(&mut evaluator, firing);
            evaluator.loaded = true;
        }
        Ok(evaluator)
    }

    pub(super) async fn evaluate(&self) -> Result<(), CoreError> {
        let mut evaluator = self.evaluator().await?;
        let operations = self.store.unfinished_operation_summaries().await?;
        let tasks = self.store.host_tasks().await?;
        let channels = self.store.channels().await?;
        let backup = failed_console_backup_finding(&self.backups.load_console_backups().await?.health);
        let console: Vec<Finding> = channels.iter().filter_map(failing_channel_finding).chain(backup).collect();
        let now = self.now();
        let silences = Arc::new(self.store.silences(now).await?);
        let previous_silences = self.active_silences.send_replace(silences.clone());
        let (findings, mut changes) = self.evaluate_all(&mut evaluator, &operations, &tasks, console, now)?;
        // Publish the findings before storing alerts, so that pages still update when the disk is full.
        if *self.all_findings() != findings || previous_silences != silences {
            self.findings.send_replace(Arc::new(findings));
            self.publish(LiveMessage::Findings);
        }

        if changes.is_empty() {
            return Ok(());
        }

        let firing = self.firing_alerts();
        let mut tx = self.store.begin().await?;
        for alert in &mut changes {
            let has_only_new_evidence = alert.resolved_at.is_none()
                && firing.iter().any(|known| {
                    known.id == alert.id
                        && (known.finding.severity, known.finding.code) == (alert.finding.severity, alert.finding.code)
                });
            alert.id = tx.save_alert(alert).await?;
            if !has_only_new_evidence {
                tx.enqueue_notifications(alert, now).await?;
            }
        }
        for alert in resolved_by_namesake(&firing, &changes) {
            for channel in &channels {
                if channel.kind == ChannelKind::Alertmanager
                    && channel.settings.accepts(alert)
                    && alert.silenced_by(&silences).is_none()
                {
                    tx.enqueue_notification(&channel.id, alert, now).await?;
                }
            }
        }
        tx.commit().await?;
        for Alert { cluster_name, finding, resolved_at, cluster_removed, .. } in &changes {
            let state = match resolved_at {
                Some(_) if *cluster_removed => "removed",
                Some(_) => "resolved",
                None => "firing",
            };
            tracing::info!(
                cluster = cluster_name,
                code = finding.code.name(),
                subject = finding.subject,
                "alert {state}"
            );
        }
        self.record(&mut evaluator, changes);
        self.publish(LiveMessage::Findings);
        Ok(())
    }

    fn record(&self, evaluator: &mut Evaluator, alerts: Vec<Alert>) {
        for alert in alerts {
            evaluator.incidents.entry(alert.cluster.clone()).or_default().record(alert);
        }
        let firing = evaluator.incidents.values().flat_map(Incidents::firing);
        self.firing.send_replace(Arc::new(firing.cloned().collect()));
    }

    /// Passes the current input of the rules to `read`.
    fn observe<T>(
        &self,
        view: &ClusterView,
        operations: &[OperationSummary],
        tasks: &[HostTask],
        thresholds: &Thresholds,
        now: Timestamp,
        read: impl FnOnce(&ClusterObservation<'_>) -> T,
    ) -> Result<T, CoreError> {
        // Each lock is released before `read` runs.
        let inspection = self.inspections().result(&view.id);
        let diagnosis = self.diagnoses().result(view);
        let investigation = self.investigations().result(&view.id);
        let fenced_snapshots = self.fenced_snapshots.borrow().clone();

        Ok(read(&ClusterObservation {
            view,
            recent: &self.live()?.recent(&view.id),
            backups: self.backup_status().get(&view.id),
            inspection: inspection.as_deref(),
            diagnosis: diagnosis.as_deref(),
            investigation: &investigation,
            comparison: self.operations.last_comparison(view).as_deref(),
            fenced_snapshots: &fenced_snapshots,
            at_work: AtWork::new(&view.id, &view.notes, operations, now),
            losses: &self.losses(&view.id),
            tasks,
            thresholds,
            now,
        }))
    }

    pub(crate) async fn rule_input(&self, cluster: &ClusterId) -> Result<RuleInput, CoreError> {
        let (operations, tasks) = (self.store.unfinished_operation_summaries().await?, self.store.host_tasks().await?);
        let settings = self.evaluator().await?.settings.get(cluster).cloned().unwrap_or_default();
        let view = self.clusters.latest_view(cluster)?;
        self.observe(&view, &operations, &tasks, &settings.thresholds, self.now(), RuleInput::redacted)
    }

    /// Returns all findings, worst first, and the alerts that fire or resolve.
    fn evaluate_all(
        &self,
        evaluator: &mut Evaluator,
        operations: &[OperationSummary],
        tasks: &[HostTask],
        console_findings: Vec<Finding>,
        now: Timestamp,
    ) -> Result<(Vec<FindingStatus>, Vec<Alert>), CoreError> {
        let Evaluator { settings, incidents, clusters, .. } = evaluator;
        let live = self.live()?;
        let (views, backups, defaults) = (live.views(), self.backup_status(), FindingSettings::default());
        let (mut all, mut changes) = (Vec::new(), Vec::new());
        let silences = self.active_silences();
        let mut add = |view: Option<&ClusterView>, settings: &FindingSettings, evaluation: Evaluation| {
            let status = |finding| status(view, settings, &silences, finding, now);
            let current: Vec<FindingStatus> = evaluation.findings.into_iter().map(status).collect();
            let labels = view.map(|view| view.notes.labels.as_slice()).unwrap_or_default();
            let open = incidents.entry(view.map(|view| view.id.clone())).or_default();
            changes.extend(open.advance(&current, &evaluation.unevaluated_codes, labels, now));
            all.extend(current);
        };
        let (firing, records) = (self.firing_alerts(), self.records.borrow().clone());
        let old_releases = release_list_finding(self.backups.now()).filter(|_| self.config.report_old_release_list);
        for view in &views {
            let settings = settings.get(&view.id).unwrap_or(&defaults);
            let (schedule, known) = clusters.entry(view.id.clone()).or_default();
            let mut evaluation = self.observe(view, operations, tasks, &settings.thresholds, now, |observed| {
                live.update_metrics_listeners(&view.id, &settings.metrics_url, observed.diagnosis);
                if let Some(paused) = observed
                    .at_work
                    .operation
                    .filter(|operation| operation.state == OperationState::Stuck && operation.updated_at <= now)
                {
                    self.diagnoses().mark_paused(&view.id, paused.updated_at);
                }
                self.sample_if_due(observed);
                self.compare_if_due(schedule, observed, &firing);

                // A restarted poller has lost its assessment, which matters only while a member is silent.
                let assessment = observed.assessment();
                if assessment != *known || view.members.iter().any(|member| member.poll_failed()) {
                    known.clone_from(&assessment);
                    live.set_assessment(&view.id, assessment);
                }
                self.add_compaction_finding(observed, evaluate(observed))
            })?;
            self.diagnoses().mark_failures(view, &evaluation.findings);
            // Clients are shut out of a restore, so the log misses no write.
            let is_restoring = AtWork::new(&view.id, &view.notes, operations, now).is_restoring;
            let log = self.backups.continuous_findings(&view.id, self.backups.now()).into_iter();
            evaluation
                .findings
                .extend(log.filter(|found| !is_restoring || found.code != FindingCode::ContinuousBackupLag));
            evaluation.findings.extend(records.findings(&view.id, &settings.thresholds, now));
            if records.followups_of(&view.id).any(|followup| followup.is_undecided()) {
                evaluation.unevaluated_codes.push(FindingCode::ApplicationSilent);
            }
            evaluation.findings.extend(old_releases.clone().map(|old| Finding { severity: Severity::Advice, ..old }));
            evaluation.findings.extend(self.stale_endpoint_findings(&view.id));
            evaluation.findings.extend(backups.get(&view.id).and_then(unverified_snapshot_finding));
            // While a new snapshot is in progress, the backup status hides the previous failure. Leave the findings
            // undecided, because this attempt can fail too.
            if self.clusters_taking_snapshots.borrow().contains(&view.id)
                && backups
                    .get(&view.id)
                    .is_some_and(|health| health.overdue_since.is_none() && health.problem.is_empty())
            {
                evaluation.unevaluated_codes.extend([FindingCode::BackupFailed, FindingCode::BackupOverdue]);
            }
            let hazards: Vec<String> =
                evaluation.findings.iter().filter(puts_cluster_at_risk).map(Finding::title).collect();
            let loss = worst_loss(&evaluation.findings);
            if hazards != view.hazards || loss != view.loss {
                live.set_risk_findings(&view.id, hazards, loss);
            }
            add(Some(view), settings, evaluation);
        }

        let polled_clusters: HashSet<&ClusterId> = views.iter().map(|view| &view.id).collect();
        self.investigations().retain(&polled_clusters);
        self.endpoint_uses().retain(|id, _| polled_clusters.contains(id));
        clusters.retain(|id, _| polled_clusters.contains(id));
        let is_polled_cluster =
            |cluster: &Option<ClusterId>| cluster.as_ref().is_some_and(|id| polled_clusters.contains(id));
        // Some operations have no polled cluster. For example, an installation can pause before its cluster is
        // registered.
        let others = operations.iter().filter(|operation| !is_polled_cluster(&operation.cluster));
        let mut findings: Vec<Finding> =
            others.filter_map(|operation| paused_operation_console_finding(operation, now)).collect();
        findings.extend(self.jobs.unhealthy_jobs().into_iter().map(unhealthy_job_finding));
        findings.extend(console_findings);
        findings.extend(self.console_disk.borrow().finding());
        findings.extend(self.clusters.clock_record().finding());
        findings.extend_from_slice(&records.storage_findings);
        findings.extend_from_slice(&records.host_findings);
        findings.extend_from_slice(&records.expiry_findings);
        // The clusters show the same finding as advice, so that a fleet sends only one alert.
        findings.extend(old_releases.filter(|old| {
            old.severity > Severity::Advice
                && views.iter().any(|view| !settings.get(&view.id).unwrap_or(&defaults).dismisses(old))
        }));
        // A console without clusters is still being set up, and has the checklist.
        let unprotected = self.backups.unprotected().filter(|_| !views.is_empty());
        findings.extend(unprotected.as_ref().and_then(unprotected_console_finding));
        add(None, &defaults, Evaluation { findings, unevaluated_codes: Vec::new() });

        // The alerts of a removed cluster end, although their problems may continue.
        incidents.retain(|cluster, open| {
            let removed = cluster.is_some() && !is_polled_cluster(cluster);
            if removed {
                let ended = open.advance(&[], &[], &[], now);
                changes.extend(ended.into_iter().map(|alert| Alert { cluster_removed: true, ..alert }));
            }
            !(removed && open.is_empty())
        });
        all.sort_by_key(|status| (Reverse(status.finding.severity), status.finding.code));
        Ok((all, changes))
    }
}

/// The firing alerts that Alertmanager would resolve together with another cluster's, unless they are sent again. An
/// alert keeps its cluster's name after a rename, and another cluster can take that name.
fn resolved_by_namesake<'a>(firing: &'a [Alert], changes: &[Alert]) -> Vec<&'a Alert> {
    let resolved = || changes.iter().filter(|change| change.resolved_at.is_some());
    let has_namesake = |alert: &Alert| {
        resolved().any(|other| {
            other.cluster != alert.cluster
                && other.cluster_name == alert.cluster_name
                && other.finding.code == alert.finding.code
        })
    };
    firing.iter().filter(|alert| has_namesake(alert) && resolved().all(|other| other.id != alert.id)).collect()
}

/// Whether a cluster with this finding must not be shown as healthy, although all its members respond.
fn puts_cluster_at_risk(finding: &&Finding) -> bool {
    finding.severity == Severity::Critical && finding.code.policy().is_hazard
}

fn worst_loss(findings: &[Finding]) -> Option<LossSummary> {
    let losses = findings.iter().filter(|finding| finding.code.policy().is_loss && finding.severity > Severity::Advice);
    let worst = losses.min_by_key(|finding| (Reverse(finding.severity), finding.code))?;
    Some(LossSummary { severity: worst.severity, title: worst.code.title().to_owned() })
}

fn status(
    view: Option<&ClusterView>,
    settings: &FindingSettings,
    silences: &[Silence],
    finding: Finding,
    now: Timestamp,
) -> FindingStatus {
    let is_covered = view.is_some_and(|view| view.is_silenced(now))
        || silences.iter().any(|silence| silence.covers(view.map(|view| &view.id), &finding));
    FindingStatus {
        cluster: view.map(|view| view.id.clone()),
        cluster_name: view.map(|view| view.name.clone()).unwrap_or_default(),
        silenced: !finding.code.policy().always_alerts && is_covered,
        dismissed: settings.dismisses(&finding),
        finding,
    }
}

/// Builds the console-level finding for a paused operation without a polled cluster. Every user sees the console's
/// findings, so the details of a cluster's operation are omitted.
fn paused_operation_console_finding(operation: &OperationSummary, now: Timestamp) -> Option<Finding> {
    let mut finding = paused_operation_finding(operation, now)?;
    if operation.cluster.is_some() {
        finding.rewrite("An operation needs a decision. Open the operation for details.");
    }
    Some(finding)
}

/// Builds the finding for a failing or stalled job. Omits the job's error, which can name a cluster that the user may
/// not see.
fn unhealthy_job_finding((name, state): (String, &str)) -> Finding {
    let evidence = format!("The job {state}. See the console's log for the cause.");
    Finding::new(FindingCode::JobStopped, Severity::Warning, evidence).with_subject(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alert_is_sent_again_when_its_namesake_in_another_cluster_resolves() {
        let alert = |id: u8, name: &str| Alert {
            id: id.into(),
            cluster: Some(ClusterId::from_random([id; 10])),
            cluster_name: name.into(),
            labels: Vec::new(),
            finding: Finding::new(FindingCode::NoQuorum, Severity::Critical, ""),
            started_at: Timestamp(0),
            resolved_at: None,
            silence: None,
            cluster_removed: false,
        };
        let firing = [alert(1, "orders"), alert(2, "orders"), alert(3, "billing")];
        let resolved = firing.clone().map(|alert| Alert { resolved_at: Some(Timestamp(1)), ..alert });
        assert_eq!(resolved_by_namesake(&firing, &resolved[1..]), [&firing[0]]);
        assert!(resolved_by_namesake(&firing, &resolved).is_empty());
        assert!(resolved_by_namesake(&firing, &firing).is_empty());
    }
}
