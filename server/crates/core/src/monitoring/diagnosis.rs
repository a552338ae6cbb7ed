//! Decides when the hosts of a cluster's members are inspected, and keeps the latest diagnosis.

use super::{Monitoring, changes, known_good};
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use crate::retry_delays::RetryDelays;
use futures::{StreamExt, stream};
use quorate_domain::clusters::{ClusterRecord, ClusterView, MemberView};
use quorate_domain::etcd::version::Version;
use quorate_domain::live::LiveMessage;
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_domain::{ClusterId, MemberId, OperationId, Timestamp};
use quorate_operations::ReadingRequest;
use quorate_rules::monitoring::diagnosis::Diagnosis;
use std::collections::HashMap;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The delay between a health change and its diagnosis. Most changes are elections or restarts, which end within this
/// time.
const DIAGNOSIS_DELAY: Duration = Duration::from_secs(2);
/// The delay before a diagnosis during an operation. Operations stop members on purpose, but a member stays down this
/// long only if the operation has paused.
const DIAGNOSIS_DELAY_DURING_OPERATION: Duration = Duration::from_secs(20);
/// The initial delay between inspections of a cluster with a failed member. The delay doubles each time, because hosts
/// log every use of sudo.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5 * 60);
/// Only an inspection can end the excuse of a member in maintenance, and its host can return at any moment.
const MAX_RETRY_DELAY_DURING_MAINTENANCE: Duration = Duration::from_secs(20);
const MAX_CONCURRENT_DIAGNOSES: usize = 16;
/// The maximum number of clusters diagnosed per run, so that an outage of many clusters does not delay the diagnosis of
/// a new failure.
const MAX_CLUSTERS_PER_RUN: usize = 32;

/// The cluster state that a diagnosis was made for. The diagnosis is outdated when this state changes.
#[derive(Clone, Default, PartialEq, Eq)]
struct Symptoms {
    operation: Option<OperationId>,
    /// The members that are not healthy, and whether each responds.
    unhealthy_members: Vec<(MemberId, bool)>,
}

impl Symptoms {
    fn of(view: &ClusterView) -> Self {
        let unhealthy_members = view.members.iter().filter(|member| !member.is_healthy());
        Self {
            operation: view.operation.clone(),
            unhealthy_members: unhealthy_members.map(|member| (member.id, !member.poll_failed())).collect(),
        }
    }
}

/// Whether all members are healthy and no operation runs.
pub(super) fn is_at_rest(view: &ClusterView) -> bool {
    Symptoms::of(view) == Symptoms::default()
}

#[derive(Default)]
struct DiagnosisEntry {
    symptoms: Symptoms,
    result: Option<Arc<Diagnosis>>,
    due: Option<Instant>,
    retry_delay: Duration,
    /// The findings that report a failure although all members work.
    failures: Vec<FindingCode>,
}

#[derive(Default)]
pub(super) struct Diagnoses(HashMap<ClusterId, DiagnosisEntry>);

impl Diagnoses {
    /// The diagnosis of the cluster's current symptoms, if there is one.
    pub fn result(&self, view: &ClusterView) -> Option<Arc<Diagnosis>> {
        self.0.get(&view.id).filter(|entry| entry.symptoms == Symptoms::of(view))?.result.clone()
    }

    /// Schedules a diagnosis after an operation has paused, because a fault of a running member has no symptom.
    pub fn mark_paused(&mut self, cluster: &ClusterId, paused_at: Timestamp) {
        if let Some(entry) = self.0.get_mut(cluster)
            && entry.result.as_ref().is_none_or(|result| result.taken_at < paused_at)
        {
            entry.due = Some(Instant::now());
        }
    }

    /// Schedules a diagnosis when a cluster begins to fail without a symptom, because a change may explain it.
    pub fn mark_failures(&mut self, view: &ClusterView, findings: &[Finding]) {
        let is_working = view.operation.is_none() && view.members.iter().all(MemberView::is_healthy);
        let Some(entry) = self.0.get_mut(&view.id).filter(|_| is_working) else { return };

        let failures =
            Vec::from_iter(findings.iter().map(|finding| finding.code).filter(|code| code.policy().is_failure));
        if failures.iter().any(|code| !entry.failures.contains(code)) {
            entry.due = Some(Instant::now());
        }
        entry.failures = failures;
    }

    /// Resets the retry delay when a user views the cluster, because the user is probably repairing the failure.
    pub fn mark_viewed(&mut self, cluster: &ClusterId) {
        if let Some(DiagnosisEntry { due: Some(due), retry_delay, .. }) = self.0.get_mut(cluster) {
            (*due, *retry_delay) = ((*due).min(Instant::now() + MIN_RETRY_DELAY), Duration::ZERO);
        }
    }

    /// Returns the clusters to inspect now, those with new symptoms first. Drops the entries of removed clusters.
    fn due_clusters(&mut self, views: Vec<Arc<ClusterView>>) -> Vec<Arc<ClusterView>> {
        self.0 = views.iter().filter_map(|view| self.0.remove_entry(&view.id)).collect();
        let (now, mut due) = (Instant::now(), Vec::new());
        for view in views.into_iter().filter(|view| view.has_poll_result()) {
            let (entry, symptoms) = (self.0.entry(view.id.clone()).or_default(), Symptoms::of(&view));
            if entry.symptoms != symptoms {
                let due = match &symptoms.operation {
                    None => Some(now + DIAGNOSIS_DELAY),
                    Some(_) => (!symptoms.unhealthy_members.is_empty()).then(|| now + DIAGNOSIS_DELAY_DURING_OPERATION),
                };
                *entry = DiagnosisEntry { symptoms, due, ..DiagnosisEntry::default() };
            }
            due.extend(entry.due.filter(|due| *due <= now).map(|at| ((entry.result.is_some(), at), view)));
        }
        due.sort_by_key(|(order, _)| *order);
        due.into_iter().take(MAX_CLUSTERS_PER_RUN).map(|(_, view)| view).collect()
    }

    fn record(&mut self, view: &ClusterView, diagnosis: Arc<Diagnosis>, now: Timestamp) {
        let (entry, symptoms) = (self.0.entry(view.id.clone()).or_default(), Symptoms::of(view));
        if entry.result.as_ref().is_some_and(|newer| newer.taken_at > diagnosis.taken_at && newer.taken_at <= now) {
            return;
        }
        let retry_delay = RetryDelays::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY).after(entry.retry_delay);
        let is_maintained = |member: &MemberView| member.verdict.maintenance.is_some() && !member.is_healthy();
        let retry_delay = match view.members.iter().any(is_maintained) {
            true => retry_delay.min(MAX_RETRY_DELAY_DURING_MAINTENANCE),
            false => retry_delay,
        };
        let has_fault =
            diagnosis.members.iter().any(|member| member.blockers().next().is_some() || member.has_wrong_clock());
        let should_repeat = !symptoms.unhealthy_members.is_empty() || has_fault || diagnosis.console.is_some();
        *entry = DiagnosisEntry {
            symptoms,
            result: Some(diagnosis),
            due: should_repeat.then(|| Instant::now() + retry_delay),
            retry_delay,
            failures: std::mem::take(&mut entry.failures),
        };
    }
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) fn diagnoses(&self) -> MutexGuard<'_, Diagnoses> {
        self.diagnoses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn diagnose_due_clusters(&self) -> Result<(), CoreError> {
        let due = self.diagnoses().due_clusters(self.live()?.views());
        let runs: Vec<_> = due.into_iter().map(|view| self.diagnose_cluster(view, false)).collect();
        let results: Vec<_> = stream::iter(runs).buffer_unordered(MAX_CONCURRENT_DIAGNOSES).collect().await;
        results.into_iter().try_for_each(|result| result.map(drop))
    }

    /// A user who asks for a diagnosis may just have changed something, so `is_requested` reads all facts.
    pub(super) async fn diagnose_cluster(
        &self,
        view: Arc<ClusterView>,
        is_requested: bool,
    ) -> Result<Option<Arc<Diagnosis>>, CoreError> {
        let Some(mut record) = self.store.cluster(&view.id).await? else { return Ok(None) };
        self.update_recorded_version(&view, &mut record).await?;
        let is_paused = match &view.operation {
            Some(id) => self.operations.operation_summary(id).await?.leaves_members_alone(),
            None => false,
        };
        let known = self.diagnoses().0.get(&view.id).map(|entry| (entry.result.clone(), entry.failures.clone()));
        let (previous, failures) = known.unwrap_or_default();

        let request = ReadingRequest {
            profiles: &changes::current(self.store.profiles(&record.id).await?, &record),
            health: &|member| changes::health(&view, member, !failures.is_empty()),
            is_thorough: is_requested || previous.is_none(),
            fingerprint: &|text| self.store.fingerprint(text),
        };
        let (planner, before) = (self.operations.engine()?.planner(), (&*view, Instant::now()));
        let (mut diagnosis, readings, inspected) =
            Box::pin(planner.diagnose(&record, &view, is_paused, previous.as_deref(), &request)).await;
        // The causes are needed most when the console's own disk is full too.
        if let Err(error) = self.compare_with_profiles(&record, &mut diagnosis, &readings, request.health).await {
            tracing::warn!(
                cluster = record.name,
                error = chain(&error),
                "cannot compare the members with their profiles"
            );
        }
        if let Err(error) = self
            .compare_with_known_good_files(&record, before, &mut diagnosis, (&inspected, &readings), &failures)
            .await
        {
            tracing::warn!(cluster = record.name, error = chain(&error), "cannot record the files that work");
        }

        let diagnosis = Arc::new(diagnosis);
        self.diagnoses().record(&view, diagnosis.clone(), self.now());
        // Pages reload the revert previews with the findings, but a harmless change has no finding.
        if known_good::revert_previews(Some(&diagnosis)) != known_good::revert_previews(previous.as_deref()) {
            self.publish(LiveMessage::Findings);
        }
        Ok(Some(diagnosis))
    }

    /// Records a version that another tool installed. When all members are down, a repair installs the recorded
    /// version.
    async fn update_recorded_version(&self, view: &ClusterView, record: &mut ClusterRecord) -> Result<(), CoreError> {
        let version =
            |member: &MemberView| member.status.as_ref().filter(|_| member.is_healthy())?.version.parse().ok();
        let oldest: Option<Version> = view.members.iter().map(version).min().flatten();
        let Some(version) = oldest.filter(|version| *version != record.version && view.operation.is_none()) else {
            return Ok(());
        };
        if self.backups.is_behind(&record.id).await? {
            return Ok(());
        }
        let mut tx = self.store.begin().await?;
        tx.set_cluster_version(&record.id, version).await?;
        tx.commit().await?;
        record.version = version;
        Ok(())
    }

    /// Inspects the hosts of the permit's cluster now. The findings reflect the result when this returns.
    pub async fn diagnose(&self, permit: &Permit<act::CheckHosts>) -> Result<Diagnosis, CoreError> {
        let id = permit.cluster()?;
        self.live()?.synchronize(id).await;
        let view = self.clusters.latest_view(id)?;
        let (diagnosis, ()) =
            tokio::try_join!(self.diagnose_cluster(view.clone(), true), self.inspect(view, false, true))?;
        self.follow_protections(id, true).await?;
        self.refresh().await?;
        Ok(Arc::unwrap_or_clone(diagnosis.ok_or_else(|| CoreError::not_found("cluster", id))?))
    }
}
