//! Samples a cluster's activity while someone looks at it, or when a metric gives a reason. Each cluster has at most one
//! sampling task, whatever the number of viewers.

mod clients;
mod host;
mod log;
mod member;
mod sampler;
mod schedule;
mod space;
mod writes;

use super::{Monitoring, visible_keys};
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use quorate_domain::clusters::{ClusterView, MemberView};
use quorate_domain::monitoring::activity::Activity;
use quorate_domain::monitoring::findings::{FindingCode, Thresholds};
use quorate_domain::{ClusterId, OperationId, Problem, ProblemKind};
use quorate_rules::monitoring::findings::{ClusterObservation, Investigation, culprit_findings, signals};
use sampler::Sampler;
use schedule::Schedule;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

const SAMPLE_SECONDS: u32 = 4;
/// Someone may be waiting for the first sample.
const FIRST_SAMPLE_SECONDS: u32 = 2;
/// Without a viewer, a run has between these numbers of samples.
const MIN_SAMPLES: u32 = 2;
const MAX_SAMPLES: u32 = 10;
const MAX_UNATTENDED_RUNS: usize = 16;
/// Sampling continues for this long after a request, and a request accepts a sample of this age.
const VIEWER_TIMEOUT: Duration = Duration::from_secs(8);
const FIRST_SAMPLE_TIMEOUT: Duration = Duration::from_secs(40);
const LAST_WRITES_RETENTION: Duration = Duration::from_secs(600);
const RECENT_CRASH_SECONDS: f64 = 600.0;

#[derive(Default)]
pub(super) struct Investigations {
    clusters: HashMap<ClusterId, Entry>,
    /// Each sampling task holds a clone.
    runs: Arc<()>,
}

#[derive(Default)]
struct Entry {
    result: Arc<Investigation>,
    thresholds: Thresholds,
    schedule: Schedule,
    task: Option<JoinHandle<()>>,
    viewed_at: Option<Instant>,
    sampled_at: watch::Sender<Option<Instant>>,
    writes_at: Option<Instant>,
    analysis: space::AnalysisState,
    /// A paused operation that changes no member, and therefore explains no activity.
    idle_operation: Option<OperationId>,
}

fn is_within(period: Duration, at: Option<Instant>) -> bool {
    at.is_some_and(|at| at.elapsed() < period)
}

impl Investigations {
    pub fn result(&self, cluster: &ClusterId) -> Arc<Investigation> {
        self.clusters.get(cluster).map(|entry| entry.result.clone()).unwrap_or_default()
    }

    pub fn retain(&mut self, clusters: &HashSet<&ClusterId>) {
        self.clusters.retain(|id, _| clusters.contains(id));
    }

    fn entry(&mut self, cluster: &ClusterId) -> &mut Entry {
        self.clusters.entry(cluster.clone()).or_default()
    }
}

impl Entry {
    fn is_sampling(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
    }

    /// An operation restarts members and moves data.
    fn is_undisturbed(&self, view: &ClusterView) -> bool {
        view.operation.is_none() || view.operation == self.idle_operation
    }

    fn record(&mut self, activity: Activity, sampled: &[MemberView], view: &ClusterView) {
        let findings =
            if self.is_undisturbed(view) { culprit_findings(&activity, view, &self.thresholds) } else { Vec::new() };

        let result = Arc::make_mut(&mut self.result);
        if let Some(writes) =
            findings.iter().find(|finding| finding.code == FindingCode::RunawayWrites && finding.cause.is_some())
        {
            result.last_writes = Some(writes.clone());
            self.writes_at = Some(Instant::now());
        }
        result.suspects.observe(findings, sampled);
        result.latest = Some(Arc::new(activity));
        self.sampled_at.send_replace(Some(Instant::now()));
    }

    fn needs_follow_up(&self, view: &ClusterView) -> bool {
        let Some(activity) = &self.result.latest else { return false };
        let mut symptoms = activity.members.iter().map(|member| &member.symptoms);
        let has_crashed = symptoms.clone().flat_map(|seen| &seen.crash_ages).any(|age| *age < RECENT_CRASH_SECONDS);

        // Rejections are counted over a minute, so a fault that has just begun is still below its threshold.
        let rejects_clients = symptoms.any(|seen| seen.login_still_fails)
            || activity.clients.iter().any(|client| client.is_still_rejected && client.has_tls_error());
        self.result.suspects.confirmed(&view.members).next().is_some() || has_crashed || rejects_clients
    }
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) fn investigations(&self) -> MutexGuard<'_, Investigations> {
        self.investigations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The latest activity sample of the permit's cluster. Waits for one if there is no recent sample.
    pub async fn activity(&self, permit: &Permit<act::ViewClusters>) -> Result<Activity, CoreError> {
        let id = &self.clusters.latest_view(permit.cluster()?)?.id;
        let mut samples = {
            let mut all = self.investigations();
            all.entry(id).viewed_at = Some(Instant::now());
            self.start_sampling(&mut all, id);
            all.entry(id).sampled_at.subscribe()
        };

        let is_recent =
            timeout(FIRST_SAMPLE_TIMEOUT, samples.wait_for(|at| is_within(VIEWER_TIMEOUT, *at))).await.is_ok();
        let latest = self.investigations().result(id).latest.clone().filter(|_| is_recent);
        let timed_out =
            || Problem::new(ProblemKind::Unreachable, "The members and their hosts did not respond in time");
        let mut activity = Arc::unwrap_or_clone(latest.ok_or_else(timed_out)?);
        activity.hide_keys(visible_keys(&permit.actor().rights, Some(id)));
        Ok(activity)
    }

    pub(super) fn sample_if_due(&self, observed: &ClusterObservation<'_>) {
        let view = observed.view;
        let mut all = self.investigations();
        let has_capacity = Arc::strong_count(&all.runs) <= MAX_UNATTENDED_RUNS;
        let entry = all.entry(&view.id);
        entry.thresholds = *observed.thresholds;
        if view.alarms.is_empty() && entry.writes_at.take_if(|at| at.elapsed() > LAST_WRITES_RETENTION).is_some() {
            Arc::make_mut(&mut entry.result).last_writes = None;
        }
        let idle = observed.at_work.operation.filter(|own| !own.state.is_active() && !own.changes_members());
        entry.idle_operation = idle.map(|operation| operation.id.clone());
        if !entry.is_undisturbed(view) || !view.has_poll_result() {
            return entry.schedule.hasten();
        }

        self.analyze_if_due(entry, view);
        let mut signals = signals(observed);
        signals.extend(entry.schedule.growth_signal(view));
        if has_capacity && !entry.is_sampling() && entry.schedule.take_turn(&signals) {
            self.start_sampling(&mut all, &view.id);
        }
    }

    fn start_sampling(&self, all: &mut Investigations, id: &ClusterId) {
        if all.entry(id).is_sampling() {
            return;
        }
        let (service, cluster, run) = (self.clone(), id.clone(), all.runs.clone());
        all.entry(id).task = Some(tokio::spawn(async move {
            if let Some(Err(error)) = service.stop.run_until_cancelled(service.sample_while_needed(&cluster)).await {
                tracing::debug!(%cluster, error = chain(&error), "cannot sample the activity");
            }
            drop(run);
        }));
    }

    async fn sample_while_needed(&self, id: &ClusterId) -> Result<(), CoreError> {
        let mut sampler = Sampler::new(self).await?;
        for count in 1.. {
            let sampled = self.clusters.latest_view(id)?;
            let activity =
                sampler.sample(&sampled, if count == 1 { FIRST_SAMPLE_SECONDS } else { SAMPLE_SECONDS }).await?;
            let view = self.clusters.latest_view(id)?;

            let mut all = self.investigations();
            let entry = all.entry(id);
            entry.record(activity, &sampled.members, &view);
            let is_undecided = count < MIN_SAMPLES || entry.result.suspects.needs_another_sample();
            let is_needed = is_undecided && count < MAX_SAMPLES && entry.is_undisturbed(&view);
            if !is_needed && !is_within(VIEWER_TIMEOUT, entry.viewed_at) {
                entry.schedule.finish_run(entry.needs_follow_up(&view));
                entry.task = None;
                break;
            }
        }
        Ok(())
    }
}
