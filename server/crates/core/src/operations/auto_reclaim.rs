//! Starts `reclaim_space` after a NOSPACE alarm, in the clusters whose admin has turned that on.
//! `rules::unattended::space` decides.

use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::error::CoreError;
use crate::jobs::Jobs;
use crate::operations::Operations;
use crate::permit::{Permit, act};
use futures::future::join_all;
use quorate_domain::clusters::space::ReclaimSpaceParams;
use quorate_domain::clusters::{ClusterView, NOSPACE};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::findings::Finding;
use quorate_domain::operations::plan::Verdict;
use quorate_domain::operations::{OperationParams, OperationSummary};
use quorate_domain::unattended::AutoReclaim;
use quorate_domain::{ClusterId, Problem};
use quorate_operations::Plan;
use quorate_operations::kinds::reclaim_space;
use quorate_rules::monitoring::findings::{blocked_reclaim_finding, reclaim_attempt_finding};
use quorate_rules::unattended::Work;
use quorate_rules::unattended::space::{
    ATTEMPT_INTERVAL_MILLIS, Compaction, Decision, Obstacle, Proposal, Situation, decide, has_alarm, is_recent,
};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A check reads only the latest polls, unless a cluster has the alarm.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A plan reads the hosts, so a refused one is not repeated at each check.
const PLAN_INTERVAL: Duration = Duration::from_secs(60);
const LOG_WAIT: Duration = Duration::from_secs(15);
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) type Alarms = Mutex<HashMap<ClusterId, AlarmState>>;

/// What is known about an alarm that has started nothing yet.
#[derive(Clone, Default)]
pub(super) struct AlarmState {
    obstacle: Option<Obstacle>,
    refused: Option<(Instant, Proposal)>,
}

#[quorate_macros::boxed_futures]
impl Operations {
    pub(crate) fn start_auto_reclaim_job(&self, jobs: &Jobs) {
        let run = |service: Self| async move { service.reclaim_full_clusters().await };
        jobs.every_with_initial_delay("auto_reclaim", CHECK_INTERVAL, CHECK_INTERVAL, self, run);
    }

    pub async fn auto_reclaim(&self, permit: &Permit<act::ViewClusters>) -> Result<AutoReclaim, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        self.auto_reclaim_state(&record.id).await
    }

    /// Needs no approval, because the two-person rule does not cover `reclaim_space` during an alarm either.
    pub async fn set_auto_reclaim(
        &self,
        permit: &Permit<act::RunDangerous>,
        enabled: bool,
    ) -> Result<AutoReclaim, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let mut tx = self.store.begin().await?;
        tx.set_auto_reclaim(&record.id, enabled).await?;
        let draft = AuditDraft::by(permit.actor(), "cluster.auto_reclaim", &record.name);
        draft.detail(if enabled { "on" } else { "off" }).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        self.auto_reclaim_state(&record.id).await
    }

    pub(crate) async fn auto_reclaim_findings(&self) -> Result<Vec<(ClusterId, Finding)>, CoreError> {
        let (attempts, now) = (self.recent_reclaim_attempts().await?, self.clock.now());
        let started = attempts
            .iter()
            .filter_map(|attempt| Some((attempt.cluster.clone()?, reclaim_attempt_finding(attempt, now))));

        let alarms = self.space_alarms();
        let blocked = alarms
            .iter()
            .filter_map(|(id, alarm)| Some((id.clone(), blocked_reclaim_finding(alarm.obstacle.as_ref()?))));
        Ok(started.chain(blocked).collect())
    }

    fn space_alarms(&self) -> MutexGuard<'_, HashMap<ClusterId, AlarmState>> {
        self.space_alarms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn auto_reclaim_state(&self, id: &ClusterId) -> Result<AutoReclaim, CoreError> {
        let (enabled, attempt) = (self.store.auto_reclaim(id).await?, self.recent_reclaim_attempt(id).await?);
        let obstacle = self.space_alarms().get(id).and_then(|alarm| alarm.obstacle.clone()).filter(|_| enabled);
        Ok(AutoReclaim { enabled, attempt, blocked: obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default() })
    }

    /// The operations are the record of the attempts, so that no crash can separate an attempt from its record.
    async fn recent_reclaim_attempts(&self) -> Result<Vec<OperationSummary>, CoreError> {
        let now = self.clock.now();
        let mut attempts =
            self.store.reclaim_attempts(CONSOLE_ACTOR, now.plus_millis(-ATTEMPT_INTERVAL_MILLIS)).await?;
        attempts.retain(|attempt| is_recent(attempt, now));
        Ok(attempts)
    }

    async fn recent_reclaim_attempt(&self, id: &ClusterId) -> Result<Option<OperationSummary>, CoreError> {
        Ok(self.recent_reclaim_attempts().await?.into_iter().find(|attempt| attempt.cluster.as_ref() == Some(id)))
    }

    async fn reclaim_full_clusters(&self) -> Result<(), CoreError> {
        let is_full = |view: &ClusterView| !view.alarms.is_empty() && has_alarm(view, NOSPACE);
        let full: Vec<ClusterId> =
            self.live()?.views().iter().filter(|view| is_full(view)).map(|view| view.id.clone()).collect();
        self.space_alarms().retain(|id, _| full.contains(id));

        let checks: Vec<_> = full.iter().map(|id| self.reclaim_if_safe(id)).collect();
        join_all(checks).await.into_iter().collect()
    }

    async fn reclaim_if_safe(&self, id: &ClusterId) -> Result<(), CoreError> {
        let mut refused = self.space_alarms().get(id).and_then(|alarm| alarm.refused.clone());
        let mut decision = self.decide_reclaim(id, None).await?;
        if decision == Decision::Plan {
            decision = match refused.clone() {
                Some((at, proposal)) if at.elapsed() < PLAN_INTERVAL => {
                    self.decide_reclaim(id, Some(&proposal)).await?
                }
                _ => {
                    let attempt = self.attempt_reclaim(id).await;
                    let proposal = attempt.unwrap_or_else(|error| Some(Proposal::Failed(Problem::from(error).title)));
                    refused = proposal.map(|proposal| (Instant::now(), proposal));
                    self.decide_reclaim(id, refused.as_ref().map(|(_, proposal)| proposal)).await?
                }
            };
        }

        let obstacle = match decision {
            Decision::Blocked(obstacle) => Some(obstacle),
            // Another obstacle has ended since the proposal was made. The next check plans again.
            Decision::Start => {
                refused = None;
                None
            }
            Decision::Nothing | Decision::Plan => None,
        };
        self.space_alarms().insert(id.clone(), AlarmState { obstacle, refused });
        Ok(())
    }

    async fn decide_reclaim(&self, id: &ClusterId, proposal: Option<&Proposal>) -> Result<Decision, CoreError> {
        if !self.store.auto_reclaim(id).await? {
            return Ok(Decision::Nothing);
        }
        let delay = self.backups.unattended_delay(Work::ChangeCluster, Some(id)).await?;
        let attempt = self.recent_reclaim_attempt(id).await?;
        // An operation refreshes the view before it ends, so the view is read after the operations.
        let (view, now) = (self.clusters.latest_view(id)?, self.clock.now());
        Ok(decide(&Situation { view: &view, delay, attempt: attempt.as_ref(), proposal, now }))
    }

    /// Plans, measures and starts the operation. Returns the proposal if nothing was started.
    async fn attempt_reclaim(&self, id: &ClusterId) -> Result<Option<Proposal>, CoreError> {
        let engine = self.engine()?;
        let mut plan = engine.plan(OperationParams::ReclaimSpace(ReclaimSpaceParams { cluster: id.clone() })).await?;
        let proposal = self.propose_reclaim(id, &mut plan).await?;

        // Planning and measuring take time, in which a member can fail or a person can disarm the alarm.
        engine.planner().clusters.refresh_status(id).await;
        if self.decide_reclaim(id, Some(&proposal)).await? != Decision::Start {
            return Ok(Some(proposal));
        }
        self.start_by_console(&plan, Work::ChangeCluster).await?;
        Ok(None)
    }

    async fn propose_reclaim(&self, id: &ClusterId, plan: &mut Plan) -> Result<Proposal, CoreError> {
        if let Some(check) = plan.checks.iter().find(|check| check.verdict == Verdict::Fail) {
            return Ok(Proposal::Failed(format!("A check failed: {}. {}", check.message, check.advice)));
        }
        let view = self.clusters.latest_view(id)?;
        let leader = view.leader_member().and_then(|leader| Some((&leader.name, leader.status.as_ref()?.revision.0)));
        let Some((leader, revision)) = leader.filter(|_| reclaim_space::is_complete(plan, view.tolerance.voters))
        else {
            return Ok(Proposal::Failed("The cluster changed during planning".into()));
        };
        let Some(quota) = reclaim_space::quota_if_compacting(plan) else { return Ok(Proposal::Defragment) };

        reclaim_space::back_up_before_compaction(plan, leader, JsonU64(revision));
        let reclaimed_bytes = match self.current_analysis(id).await {
            Ok((_, analysis)) => analysis.database.reclaimed_bytes.0,
            Err(error) => {
                return Ok(Proposal::Failed(format!("Cannot analyze the database: {}", Problem::from(error).title)));
            }
        };
        let recorded_revision = self.wait_for_backup_log(id, revision).await?;
        Ok(Proposal::Compact(Compaction { revision, recorded_revision, reclaimed_bytes, quota }))
    }

    /// Waits briefly for the log to reach `revision`, and returns its last revision; `None` without continuous backup.
    async fn wait_for_backup_log(&self, id: &ClusterId, revision: u64) -> Result<Option<u64>, CoreError> {
        let deadline = Instant::now() + LOG_WAIT;
        loop {
            self.backups.wait_for_recorder_flush(id).await;
            let Some(log) = self.store.continuous_backup(id).await?.filter(|log| log.enabled) else { return Ok(None) };
            let recorded = log.state.position.map_or(0, |position| position.revision);
            if recorded >= revision || Instant::now() >= deadline {
                return Ok(Some(recorded));
            }
            sleep(LOG_POLL_INTERVAL).await;
        }
    }
}
