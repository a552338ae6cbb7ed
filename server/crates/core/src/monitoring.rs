//! Findings and alerts. One job evaluates all clusters every second from memory, and the pages, the API and `/metrics`
//! read its latest result.

mod activity;
mod changes;
mod clones;
mod compaction;
mod comparison;
mod console_disk;
mod diagnosis;
mod endpoints;
mod evaluation;
mod expiry;
mod former_members;
mod heartbeat;
mod inspection;
mod known_good;
mod losses;
mod protections;
mod readers;
mod readiness;
mod records;
mod silences;
mod unused_hosts;

use crate::audit::{Audit, AuditDraft};
use crate::auth::Auth;
use crate::backups::Backups;
use crate::clusters::Clusters;
use crate::context::area;
use crate::error::CoreError;
use crate::hosts::Hosts;
use crate::jobs::Jobs;
use crate::keys::Keys;
use crate::operations::Operations;
use crate::permit::{Permit, act};
use crate::pki::Pki;
use quorate_domain::backups::snapshots::{BackupHealth, Snapshot};
use quorate_domain::etcd::restored_auth::AuthState;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::{
    Alert, AlertState, FindingCode, FindingSettings, FindingStatus, FleetFindings, Silence,
};
use quorate_domain::{Action, ClusterId, Problem, Rights};
use quorate_rules::monitoring::findings::{ConsoleDisk, Protection};
use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

const EVALUATE_INTERVAL: Duration = Duration::from_secs(1);
const BACKUP_STATUS_INTERVAL: Duration = Duration::from_secs(5);
const INSPECT_INTERVAL: Duration = Duration::from_secs(5);
const MAX_ALERTS: u32 = 1000;
const MAX_FLEET_FINDINGS: usize = 20;

area! {
    Monitoring { audit: Audit, auth: Auth, hosts: Hosts, clusters: Clusters, pki: Pki, backups: Backups, keys: Keys, operations: Operations, jobs: Jobs }
    state {
        backup_status: watch::Sender<Arc<BTreeMap<ClusterId, BackupHealth>>>,
        clusters_taking_snapshots: watch::Sender<HashSet<ClusterId>>,
        fenced_snapshots: watch::Sender<Arc<Vec<Snapshot>>>,
        console_disk: watch::Sender<ConsoleDisk>,
        uncompacted: watch::Sender<compaction::Uncompacted>,
        probes: watch::Sender<readiness::Probes>,
        rejected_logins: watch::Sender<Vec<unused_hosts::RejectedLogin>>,
        records: watch::Sender<Arc<records::Records>>,
        findings: watch::Sender<Arc<Vec<FindingStatus>>>,
        firing: watch::Sender<Arc<Vec<Alert>>>,
        active_silences: watch::Sender<Arc<Vec<Silence>>>,
        diagnoses: Mutex<diagnosis::Diagnoses>,
        recorded_inspections: tokio::sync::Mutex<known_good::RecordedInspections>,
        endpoint_uses: Mutex<endpoints::EndpointUses>,
        investigations: Mutex<activity::Investigations>,
        inspections: Mutex<inspection::Inspections>,
        evaluator: tokio::sync::Mutex<evaluation::Evaluator>,
    }
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(crate) fn start_jobs(&self) {
        self.jobs.every("backup_status", BACKUP_STATUS_INTERVAL, self, |service| async move {
            service.read_backup_status().await
        });
        // Delay the first inspection until after the first poll, because drift is read only from clusters with quorum.
        self.jobs.every_with_initial_delay(
            "inspection",
            INSPECT_INTERVAL,
            INSPECT_INTERVAL,
            self,
            |service| async move { service.inspect_due_clusters().await },
        );
        self.jobs.every("diagnosis", EVALUATE_INTERVAL, self, |service| async move {
            service.diagnose_due_clusters().await
        });
        self.jobs.every("findings", EVALUATE_INTERVAL, self, |service| async move { service.evaluate().await });
        self.start_heartbeat_job();
        self.start_disk_jobs();
        self.start_unused_host_job();
    }

    async fn read_backup_status(&self) -> Result<(), CoreError> {
        self.read_records().await?;
        let mut fenced = self.store.fenced_snapshots().await?;
        fenced.retain(|snapshot| snapshot.protected);
        self.fenced_snapshots.send_replace(Arc::new(fenced));

        // Query the snapshots in progress before and after reading the backup status, because a snapshot can start
        // or end in between.
        let mut in_progress = self.store.snapshots_in_progress().await?;
        let facts = self.backups.all_backup_facts().await?;
        in_progress.extend(self.store.snapshots_in_progress().await?);
        self.clusters_taking_snapshots
            .send_replace(in_progress.into_iter().filter_map(|snapshot| snapshot.cluster).collect());
        self.backup_status.send_replace(Arc::new(self.backups.healths_of(&facts).into_iter().collect()));
        self.backups.replace_superseded_backups(facts).await
    }

    /// Updates the findings from the console's records, without waiting for the jobs that do so.
    pub async fn refresh(&self) -> Result<(), CoreError> {
        self.read_backup_status().await?;
        self.evaluate().await
    }

    /// Returns the cached backup status of all clusters, which can be a few seconds old.
    pub(crate) fn backup_status(&self) -> Arc<BTreeMap<ClusterId, BackupHealth>> {
        self.backup_status.borrow().clone()
    }

    /// All findings, worst first.
    fn all_findings(&self) -> Arc<Vec<FindingStatus>> {
        self.findings.borrow().clone()
    }

    /// All alerts that are firing.
    fn firing_alerts(&self) -> Arc<Vec<Alert>> {
        self.firing.borrow().clone()
    }

    /// Counts the firing alerts that are visible with `rights` and not silenced.
    pub fn alert_count(&self, rights: &Rights) -> u32 {
        let (alerts, silences) = (self.firing_alerts(), self.active_silences());
        let visible = alerts.iter().filter(|alert| rights.can_see_object_in(alert.cluster.as_ref()));
        visible.map(|alert| u32::from(alert.silenced_by(&silences).is_none())).sum()
    }

    fn inspections(&self) -> MutexGuard<'_, inspection::Inspections> {
        self.inspections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The findings of the console and of all clusters that the caller sees, worst first.
    pub fn findings(&self, permit: &Permit<act::ViewClusters>) -> Vec<FindingStatus> {
        let rights = &permit.actor().rights;
        self.all_findings()
            .iter()
            .filter(|status| rights.can_see_object_in(status.cluster.as_ref()))
            .map(readers::shown_to(rights))
            .collect()
    }

    /// The most urgent findings that the caller sees.
    pub fn fleet_findings(&self, permit: &Permit<act::ViewClusters>) -> FleetFindings {
        let (all, rights) = (self.all_findings(), &permit.actor().rights);
        let mut urgent: Vec<&FindingStatus> = all
            .iter()
            .filter(|status| status.needs_attention() && rights.can_see_object_in(status.cluster.as_ref()))
            .collect();
        urgent.sort_by_key(|status| status.silenced);
        let more = urgent.len().saturating_sub(MAX_FLEET_FINDINGS);
        FleetFindings {
            findings: urgent.into_iter().take(MAX_FLEET_FINDINGS).map(readers::shown_to(rights)).collect(),
            more,
        }
    }

    /// The findings of the permit's cluster, worst first.
    pub fn cluster_findings(&self, permit: &Permit<act::ViewClusters>) -> Result<Vec<FindingStatus>, CoreError> {
        let view = self.clusters.latest_view(permit.cluster()?)?;
        self.inspections().mark_viewed(&view.id);
        self.diagnoses().mark_viewed(&view.id);
        Ok(self
            .all_findings()
            .iter()
            .filter(|status| status.cluster.as_ref() == Some(&view.id))
            .map(readers::shown_to(&permit.actor().rights))
            .collect())
    }

    /// A page of the alerts that the caller sees, newest first.
    pub async fn alerts(
        &self,
        permit: &Permit<act::ViewClusters>,
        state: AlertState,
        cluster: Option<&ClusterId>,
        before: Option<i64>,
        limit: u32,
    ) -> Result<Vec<Alert>, CoreError> {
        let visibility = permit.actor().rights.visible_clusters();
        let mut alerts = self.store.alerts(state, cluster, before, limit.clamp(1, MAX_ALERTS), &visibility).await?;
        let silences = self.store.silences(self.now()).await?;
        let current = self.all_findings();
        for alert in &mut alerts {
            // The stored alert lacks the name of the folder.
            if alert.resolved_at.is_none()
                && alert.finding.code == FindingCode::KeysDeleted
                && let Some(status) = current.iter().find(|status| alert.is_about(status))
            {
                alert.finding = status.finding.clone();
            }
            alert.silence = alert.silenced_by(&silences).map(|silence| silence.id.clone());
            alert.finding =
                readers::finding_shown_to(&permit.actor().rights, alert.cluster.as_ref(), alert.finding.clone());
        }
        Ok(alerts)
    }

    /// The thresholds and dismissed findings of the permit's cluster.
    pub async fn settings(&self, permit: &Permit<act::ViewClusters>) -> Result<FindingSettings, CoreError> {
        let view = self.clusters.latest_view(permit.cluster()?)?;
        Ok(self.evaluator().await?.settings.get(&view.id).cloned().unwrap_or_default())
    }

    /// Changes the settings of the permit's cluster. The findings reflect the change when this returns.
    pub async fn change_settings(
        &self,
        permit: &Permit<act::ConfigureClusters>,
        change: impl FnOnce(&mut FindingSettings),
    ) -> Result<FindingSettings, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let mut evaluator = self.evaluator().await?;
        let mut settings = evaluator.settings.get(&record.id).cloned().unwrap_or_default();
        change(&mut settings);
        settings.dismissed =
            FindingCode::ALL.iter().copied().filter(|code| settings.dismissed.contains(code)).collect();
        settings.not_needed.sort();
        settings.not_needed.dedup();
        // The dismissal ends only the current findings, so that the next change of members is checked again.
        let dismisses_endpoints = settings.dismissed.contains(&FindingCode::StaleEndpoints);
        let errors = settings.validate();
        if !errors.is_empty() {
            return Err(Problem::invalid(errors).into());
        }
        let mut tx = self.store.begin().await?;
        let draft = AuditDraft::by(permit.actor(), "cluster.finding_settings", &record.name);
        draft.detail(&settings.summary()).write(&mut tx, self.now()).await?;

        // The dismissal accepts only this loss, so that a later one is reported again.
        let mut protections = self.store.protections(&record.id).await?;
        if protections.lost.contains_key(&Protection::Authentication)
            && settings.dismissed.contains(&FindingCode::AuthenticationLost)
        {
            tx.set_auth_state(&record.id, AuthState::Disabled).await?;
        }
        protections.accept(&settings.dismissed);
        tx.set_protections(&record.id, &protections).await?;
        // Likewise, a later gap or silence is reported again.
        let dismisses_gap = settings.dismissed.contains(&FindingCode::ContinuousBackupGap);
        let dismisses_silence = settings.dismissed.contains(&FindingCode::ApplicationSilent);
        settings.dismissed.retain(|code| *code != FindingCode::ApplicationSilent);
        settings.dismissed.retain(|code| {
            !matches!(code, FindingCode::AuthenticationLost | FindingCode::TlsLost | FindingCode::ContinuousBackupGap)
        });

        settings.dismissed.retain(|code| *code != FindingCode::StaleEndpoints);
        tx.set_finding_settings(&record.id, &settings).await?;
        if dismisses_gap {
            self.backups.commit_gap_dismissal(tx, &record.id).await?;
        } else {
            tx.commit().await?;
        }
        if dismisses_endpoints && let Some(known) = self.endpoint_uses().get_mut(&record.id) {
            known.dismiss();
        }
        evaluator.settings.insert(record.id.clone(), settings.clone());
        drop(evaluator);
        if dismisses_silence {
            self.operations.dismiss_silent_applications(&record.id).await?;
        }
        self.read_records().await?;
        self.evaluate().await?;
        Ok(settings)
    }
}

fn visible_keys(rights: &Rights, cluster: Option<&ClusterId>) -> impl Fn(&Key) -> bool {
    move |key| cluster.is_some_and(|cluster| rights.allows_key(Action::ViewKeys, cluster, key.as_bytes()))
}
