//! Clean-up that removals and recoveries left for unreachable hosts. When a host returns, the confirmed task runs once
//! as a `finish_removal` operation if all checks pass; otherwise it waits for a user.

use crate::{
    audit::{AuditDraft, CONSOLE},
    error::{CoreError, chain},
    jobs::Jobs,
    operations::Operations,
    permit::{Permit, act},
};
use futures::future::join_all;
use quorate_domain::{
    HostId, HostTaskId, Problem, ProblemKind,
    host::HostSummary,
    host_task::{FinishRemovalParams, HostTask},
    live::LiveMessage,
    operation::{Choice, OperationParams, OperationState},
    plan::Verdict,
};
use quorate_operations::Plan;
use quorate_store::OperationRow;
use std::{collections::HashMap, time::Duration};
use tokio::time::Instant;

/// How often open tasks are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(3);
/// A host that stays away, or where something is wrong, is asked this seldom in the end.
const SELDOM: Duration = Duration::from_secs(60);

/// What is to be done about a task now, as far as the console's own rows say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    /// An operation works on the host.
    Claimed,
    /// The host carries a member again: what the old one left is the new one's.
    Void,
    /// It is of before this database was restored from a copy: it may be done, or undone on purpose, since.
    Restored,
    /// A fence is under way, or rests stuck: an etcd that may serve old data is not left to whoever looks in by chance.
    Fencing,
    /// It was tried, and a person ended that: the next try is a person's, too.
    Tried,
    /// The host is asked.
    Due,
}

/// What came of looking at a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// Nothing to ask the host for now.
    Settled,
    /// The host is away.
    Away,
    /// The host is back, and something is wrong.
    Refused,
    /// The operation that does it works.
    UnderWay,
    /// It had got stuck, and was told to go on.
    TriedAgain,
}

/// When each task may be tried next.
pub(super) type Pauses = tokio::sync::Mutex<HashMap<HostTaskId, Pause>>;

/// How long a host is left alone.
pub(super) struct Pause {
    until: Instant,
    length: Duration,
}

fn turn(task: &HostTask, host: &HostSummary, restored: bool) -> Turn {
    match (&host.operation, &host.cluster, &task.attempt) {
        (Some(by), _, Some(own)) if task.rescued && by == own && !restored => Turn::Fencing,
        (Some(_), ..) => Turn::Claimed,
        (None, Some(_), _) => Turn::Void,
        (None, None, _) if restored => Turn::Restored,
        (None, None, Some(_)) => Turn::Tried,
        (None, None, None) => Turn::Due,
    }
}

/// The next pause after `outcome`: longer each time, and none when there was nothing to wait for. A fence is not put off: each
/// second that its host is back is one in which old data is served. Only one that gets stuck again and again is tried less often.
fn next_pause(before: Option<Duration>, outcome: Outcome, fence: bool) -> Option<Duration> {
    let longer = || before.map_or(LOOK_EVERY, |length| (length * 2).clamp(LOOK_EVERY, SELDOM));
    match outcome {
        Outcome::Settled => None,
        Outcome::UnderWay => before,
        Outcome::TriedAgain => Some(longer()),
        _ if fence => Some(Duration::ZERO),
        Outcome::Away => Some(longer()),
        Outcome::Refused => Some(SELDOM),
    }
}

/// Why the console does not start `plan` by itself; none when every check passes. A warning is for a person to read.
fn reason(plan: &Plan) -> Option<String> {
    let check = plan.checks.iter().find(|check| check.verdict != Verdict::Pass)?;
    Some(format!("{}. {}", check.answer, check.advice))
}

impl Operations {
    pub(crate) fn start_host_task_job(&self, jobs: &Jobs) {
        jobs.every("host_task", LOOK_EVERY, self, |service| async move { service.run_due_host_tasks().await });
    }

    async fn run_due_host_tasks(&self) -> Result<(), CoreError> {
        let tasks = self.store.host_tasks().await?;
        self.show_unfenced(&tasks);
        let mut pauses = self.host_task_pauses.lock().await;
        pauses.retain(|id, _| tasks.iter().any(|task| task.id == *id));
        let now = Instant::now();
        let rested = |task: &HostTask| pauses.get(&task.id).is_none_or(|pause| pause.until <= now);
        let due: Vec<HostTask> = tasks.into_iter().filter(rested).collect();
        let outcomes = join_all(due.iter().map(|task| self.look_at_task(task))).await;
        for (task, outcome) in due.into_iter().zip(outcomes) {
            match next_pause(pauses.get(&task.id).map(|pause| pause.length), outcome, task.rescued) {
                Some(length) => pauses.insert(task.id, Pause { until: Instant::now() + length, length }),
                None => pauses.remove(&task.id),
            };
        }
        Ok(())
    }

    /// What is still to be done on a host, oldest first.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn host_tasks(&self, permit: &Permit<act::ViewHosts>, id: &HostId) -> Result<Vec<HostTask>, CoreError> {
        self.hosts.host_summary(id).await?;
        let mut tasks = self.store.host_tasks_of(id).await?;
        tasks.retain(|task| permit.actor().rights.sees(&task.cluster));
        Ok(tasks)
    }

    /// What removals from the permit's cluster left to be done on hosts, oldest first.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn cluster_host_tasks(&self, permit: &Permit<act::ViewClusters>) -> Result<Vec<HostTask>, CoreError> {
        Ok(self.store.host_tasks_left_by(permit.cluster()?).await?)
    }

    /// Drops a task: nobody does it. The host is not touched.
    ///
    /// # Errors
    /// `NotFound`, or `Conflict` while an operation works on the host.
    pub async fn forget_host_task(
        &self,
        permit: &Permit<act::ManageHosts>,
        host: &HostId,
        id: &HostTaskId,
    ) -> Result<(), CoreError> {
        let row = self.hosts.host_summary(host).await?;
        let task = self.store.host_task(id).await?;
        let mine = |task: &HostTask| task.host == *host && permit.actor().rights.sees(&task.cluster);
        let task = task.filter(mine);
        let task = task.ok_or_else(|| CoreError::not_found("task", id))?;
        if let Some(by) = &row.operation {
            return Err(CoreError::conflict(format!(
                "Operation {by} is in progress on {}; wait for it to finish",
                row.name
            )));
        }
        self.drop_task(&task, AuditDraft::by(permit.actor(), "host_task.forget", &row.name)).await
    }

    async fn drop_task(&self, task: &HostTask, draft: AuditDraft) -> Result<(), CoreError> {
        let detail = format!("{} of {}, data in {}", task.member, task.cluster_name, task.data_dir);
        let mut tx = self.store.begin().await?;
        tx.delete_host_task(&task.id).await?;
        draft.detail(&detail).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        self.tasks_changed(&task.host).await;
        Ok(())
    }

    /// Says with each cluster which hosts are not fenced, of all that is left to be done on hosts.
    fn show_unfenced(&self, tasks: &[HostTask]) {
        let Ok(live) = self.live() else { return };
        for view in live.views() {
            let of = |task: &&HostTask| task.rescued && task.cluster == view.id;
            let hosts: Vec<String> = tasks.iter().filter(of).map(|task| task.host_name.clone()).collect();
            if hosts != view.unfenced {
                live.set_unfenced(&view.id, hosts);
            }
        }
    }

    /// The same now: a task came or went.
    pub(crate) async fn tasks_changed(&self, host: &HostId) {
        match self.store.host_tasks().await {
            Ok(tasks) => self.show_unfenced(&tasks),
            Err(error) => tracing::warn!(error = chain(&error), "cannot read host tasks"),
        }
        self.publish(LiveMessage::HostChanged { host: host.clone() });
    }

    async fn look_at_task(&self, task: &HostTask) -> Outcome {
        match self.advance_task(task).await {
            Ok(outcome) => outcome,
            Err(error) => {
                tracing::warn!(task = %task.id, error = chain(&error), "cannot process a host task");
                Outcome::Refused
            }
        }
    }

    async fn advance_task(&self, task: &HostTask) -> Result<Outcome, CoreError> {
        let Some(host) = self.store.host(&task.host).await? else { return Ok(Outcome::Settled) };
        // After the host: an operation that ended in between has closed its task before it freed the host.
        let Some(task) = self.store.host_task(&task.id).await? else { return Ok(Outcome::Settled) };
        let restored = self.backups.waits_since_restore(&task.id).await?;
        match turn(&task, &host, restored) {
            Turn::Claimed => Ok(Outcome::Settled),
            Turn::Restored => {
                let why = "The console was restored from a backup, so this task may be out of date. Check the host, then \
                 retry or discard the task";
                self.note_problem(&task, why).await?;
                Ok(Outcome::Settled)
            }
            Turn::Fencing => match self.stuck_fence(&task).await? {
                None => Ok(Outcome::UnderWay),
                Some(stuck) => match self.hosts.connected(&task.host).await {
                    Ok(_) => self.fence_again(&stuck).await,
                    Err(_) => Ok(Outcome::Away),
                },
            },
            Turn::Void => {
                // Registering the member has dropped it already; what is here was left at the same moment.
                self.drop_task(&task, AuditDraft::by_console("host_task.void", &host.name)).await?;
                Ok(Outcome::Settled)
            }
            Turn::Tried => {
                let why = "A user stopped the previous attempt before it finished. Retry or discard the task";
                self.note_problem(&task, why).await?;
                Ok(Outcome::Settled)
            }
            Turn::Due => match self.hosts.connected(&task.host).await {
                Ok(_) => self.try_task(&task).await,
                Err(_) => Ok(Outcome::Away),
            },
        }
    }

    async fn try_task(&self, task: &HostTask) -> Result<Outcome, CoreError> {
        // A fence protects data, and is never put off.
        if !task.rescued && self.clusters.maintenance_of(&task.cluster).await?.is_some() {
            self.note_problem(task, "Waiting for the cluster's maintenance window to end").await?;
            return Ok(Outcome::Refused);
        }
        let params = OperationParams::FinishRemoval(FinishRemovalParams { task: task.id.clone() });
        let plan = self.engine()?.plan(params).await?;
        if let Some(why) = reason(&plan) {
            self.note_problem(task, &why).await?;
            return Ok(Outcome::Refused);
        }
        match self.accept(&plan, CONSOLE, AuditDraft::by_console("operation.start", &plan.title)).await {
            Ok(operation) => {
                tracing::info!(%operation, host = %task.host, "host is reachable again; finishing the member removal");
                Ok(Outcome::Settled)
            }
            // Somebody claimed the host since the plan was made.
            Err(CoreError::Problem(Problem { kind: ProblemKind::Conflict, .. })) => Ok(Outcome::Settled),
            Err(error) => Err(error),
        }
    }

    /// The operation that fences, if it rests stuck.
    async fn stuck_fence(&self, task: &HostTask) -> Result<Option<OperationRow>, CoreError> {
        let Some(own) = &task.attempt else { return Ok(None) };
        let row = self.store.operation(own).await?;
        Ok(row.filter(|row| row.state == OperationState::Stuck))
    }

    /// Lets it go on from the step that failed.
    async fn fence_again(&self, stuck: &OperationRow) -> Result<Outcome, CoreError> {
        let draft = AuditDraft::by_console("operation.retry", &stuck.title);
        match self.steer_by(stuck, Choice::Retry, CONSOLE, draft).await {
            // A person decided in the same moment.
            Err(CoreError::Problem(Problem { kind: ProblemKind::Conflict, .. })) => Ok(Outcome::Settled),
            Err(error) => Err(error),
            Ok(()) => {
                tracing::info!(operation = %stuck.id, "retrying a paused fencing operation");
                Ok(Outcome::TriedAgain)
            }
        }
    }

    async fn note_problem(&self, task: &HostTask, why: &str) -> Result<(), CoreError> {
        if task.problem == why {
            return Ok(());
        }
        let mut tx = self.store.begin().await?;
        tx.set_host_task_problem(&task.id, why).await?;
        tx.commit().await?;
        self.publish(LiveMessage::HostChanged { host: task.host.clone() });
        Ok(())
    }
}

#[cfg(test)]
mod tests;
