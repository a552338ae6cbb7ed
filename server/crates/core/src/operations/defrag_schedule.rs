//! Scheduled defragmentation: starts a normal `defragment` operation for the members that are fragmented enough.

use crate::audit::AuditDraft;
use crate::backups::snapshots::calendar;
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::operations::Operations;
use crate::permit::{Permit, act};
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::space::DefragmentParams;
use quorate_domain::operations::OperationParams;
use quorate_domain::operations::defrag_schedule::{DefragRun, DefragSchedule, DefragSettings, corruption_risk};
use quorate_domain::operations::plan::Verdict;
use quorate_domain::problem::FieldError;
use quorate_domain::{ClusterId, MemberId, OperationId, Problem, ProblemKind, Timestamp};
use quorate_rules::clusters::at_work::AtWork;
use quorate_rules::unattended::{Delay, Work};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How long a scheduled run may be delayed. After that it is skipped, because the user chose a time with little load.
const MAX_START_DELAY_MILLIS: u64 = 3_600_000;

#[derive(Debug, PartialEq)]
enum DefragDecision {
    Wait,
    Skip(String),
    Start(Vec<MemberId>),
}

fn decide_defrag_run(
    settings: &DefragSettings,
    view: &ClusterView,
    at_work: &AtWork<'_>,
    due: Timestamp,
    now: Timestamp,
) -> DefragDecision {
    let obstacle = if at_work.window.is_some() {
        Some("A maintenance window was active")
    } else if at_work.operation.is_some() {
        Some("Another operation was in progress")
    } else if view.leader.is_none() || view.tolerance.healthy < view.tolerance.voters {
        Some("A voting member was not healthy")
    } else {
        None
    };
    if now.since(due) >= MAX_START_DELAY_MILLIS {
        return DefragDecision::Skip(obstacle.unwrap_or("The console was not running at the scheduled time").into());
    }
    match settings.fragmented_members(view) {
        _ if obstacle.is_some() => DefragDecision::Wait,
        members if members.is_empty() => DefragDecision::Skip("No member reached the thresholds".into()),
        members => corruption_risk(view).map_or(DefragDecision::Start(members), DefragDecision::Skip),
    }
}

#[quorate_macros::boxed_futures]
impl Operations {
    pub(crate) fn start_defrag_schedule_job(&self, jobs: &Jobs) {
        // Delay the first check, so that each cluster has been polled by then.
        let run = |service: Self| async move { service.run_due_defrags().await };
        jobs.every_with_initial_delay("defrag_schedule", CHECK_INTERVAL, CHECK_INTERVAL, self, run);
    }

    /// The defragmentation schedule of the permit's cluster, if it has one.
    pub async fn defrag_schedule(
        &self,
        permit: &Permit<act::ViewClusters>,
    ) -> Result<Option<DefragSchedule>, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        Ok(self.store.defrag_schedule(&record.id).await?)
    }

    /// Creates or replaces the schedule of the permit's cluster.
    pub async fn set_defrag_schedule(
        &self,
        permit: &Permit<act::RunGuarded>,
        settings: DefragSettings,
    ) -> Result<DefragSchedule, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let DefragSettings { cron, time_zone, min_percent, min_bytes } = &settings;
        let mut errors = calendar::validate_cron(cron, time_zone);
        if !(1..=99).contains(min_percent) {
            errors.push(FieldError { field: "min_percent".into(), message: "Enter a percentage from 1 to 99".into() });
        }
        if !errors.is_empty() {
            return Err(Problem::invalid(errors).into());
        }
        let now = self.clock.now();
        let next_at = calendar::next_occurrence(cron, time_zone, now);
        let mut tx = self.store.begin().await?;
        tx.set_defrag_schedule(&record.id, &settings, next_at).await?;
        let detail = format!("{cron} in {time_zone}, from {min_percent}% and {min_bytes} bytes not in use");
        AuditDraft::by(permit.actor(), "defrag_schedule.set", &record.name).detail(&detail).write(&mut tx, now).await?;
        tx.commit().await?;
        let last_run = self.store.defrag_schedule(&record.id).await?.and_then(|stored| stored.last_run);
        Ok(DefragSchedule { settings, next_at, last_run })
    }

    /// Deletes the schedule of the permit's cluster.
    pub async fn delete_defrag_schedule(&self, permit: &Permit<act::RunGuarded>) -> Result<(), CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let mut tx = self.store.begin().await?;
        if !tx.delete_defrag_schedule(&record.id).await? {
            let title = format!("{} has no defragmentation schedule", record.name);
            return Err(Problem::new(ProblemKind::NotFound, title).into());
        }
        let draft = AuditDraft::by(permit.actor(), "defrag_schedule.delete", &record.name);
        draft.write(&mut tx, self.clock.now()).await?;
        Ok(tx.commit().await?)
    }

    async fn run_due_defrags(&self) -> Result<(), CoreError> {
        for (cluster, schedule) in self.store.due_defrag_schedules(self.clock.now()).await? {
            let (Some(due), Ok(view)) = (schedule.next_at, self.clusters.latest_view(&cluster)) else { continue };
            // Without a trusted clock, the run is not known to be due, and must not be recorded as skipped.
            if self.backups.unattended_delay(Work::ChangeCluster, Some(&cluster)).await? == Some(Delay::Clock) {
                continue;
            }

            let (settings, now) = (schedule.settings, self.clock.now());
            let decide = |at_work: &AtWork<'_>| decide_defrag_run(&settings, &view, at_work, due, now);
            let (operation, skipped, blocked) = match self.clusters.at_work(&cluster, decide).await? {
                DefragDecision::Wait => continue,
                DefragDecision::Skip(reason) => (None, reason, false),
                DefragDecision::Start(members) => match self.start_defrag(&cluster, members).await {
                    Ok(operation) => (Some(operation), String::new(), false),
                    Err(error) => {
                        tracing::warn!(cluster = view.name, error = chain(&error), "scheduled defragmentation skipped");
                        (None, Problem::from(error).title, true)
                    }
                },
            };
            let next_at = calendar::next_occurrence(&settings.cron, &settings.time_zone, now);
            let mut tx = self.store.begin().await?;
            tx.record_defrag_run(&cluster, due, &DefragRun { at: now, operation, skipped, blocked }, next_at).await?;
            tx.commit().await?;
        }
        Ok(())
    }

    async fn start_defrag(&self, cluster: &ClusterId, members: Vec<MemberId>) -> Result<OperationId, CoreError> {
        let params = DefragmentParams { cluster: cluster.clone(), members };
        let plan = self.engine()?.plan(OperationParams::Defragment(params)).await?;
        if let Some(check) = plan.checks.iter().find(|check| check.verdict == Verdict::Fail) {
            return Err(CoreError::conflict(format!("{}. {}", check.message, check.advice)));
        }
        if plan.confirm.is_some() {
            return Err(CoreError::conflict("Defragmentation would cause an outage, which a user must confirm"));
        }
        self.start_by_console(&plan, Work::ChangeCluster).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::clusters::quorum::Tolerance;
    use quorate_domain::clusters::{MemberRole, MemberStatus, MemberView, Reachability};
    use quorate_domain::fixtures;
    use quorate_domain::json_u64::JsonU64;

    const DUE_AT: Timestamp = Timestamp(1_000_000);

    /// Builds a view of three members. `sizes` has each member's database size and size in use, in MiB.
    fn view(healthy: usize, sizes: [(u64, u64); 3]) -> ClusterView {
        let member = |(id, (size, in_use)): (u64, (u64, u64))| MemberView {
            id: MemberId(id),
            name: format!("m{id}"),
            role: MemberRole::Voter,
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            host: None,
            reachability: Reachability::Answering,
            status: Some(MemberStatus {
                version: "3.5.23".into(),
                db_size: JsonU64(size << 20),
                db_size_in_use: JsonU64(in_use << 20),
                ..fixtures::member_status()
            }),
            last_seen: None,
            verdict: Default::default(),
            unit: None,
        };
        let members = (1..).zip(sizes).map(member).collect();
        ClusterView { members, tolerance: Tolerance::new(3, healthy), ..fixtures::cluster_view() }
    }

    fn decision_after(minutes: i64, view: &ClusterView) -> DefragDecision {
        let operation = view.operation.as_ref().map(|_| fixtures::operation());
        let at_work = AtWork { operation: operation.as_ref(), ..AtWork::default() };
        decide_defrag_run(&DefragSettings::default(), view, &at_work, DUE_AT, DUE_AT.plus_millis(minutes * 60_000))
    }

    #[test]
    fn only_members_that_reach_both_thresholds_are_defragmented() {
        let mixed = view(3, [(1000, 600), (1000, 500), (100, 10)]);
        assert_eq!(decision_after(0, &mixed), DefragDecision::Start(vec![mixed.members[1].id]));
        assert!(matches!(decision_after(0, &view(3, [(1000, 900); 3])), DefragDecision::Skip(_)));
    }

    #[test]
    fn scheduled_defrag_is_skipped_on_a_release_that_it_can_corrupt() {
        let mut affected = view(3, [(1000, 100); 3]);
        affected.members[2].status.as_mut().expect("a status").version = "3.5.22".into();
        let decision = decision_after(0, &affected);
        assert!(
            matches!(&decision, DefragDecision::Skip(reason) if reason.starts_with("etcd 3.5.22: ")),
            "{decision:?}"
        );
    }

    #[test]
    fn scheduled_defrag_waits_up_to_an_hour_for_an_idle_healthy_cluster() {
        let ready = view(3, [(1000, 100); 3]);
        let busy = ClusterView { operation: Some(OperationId::from_random([1; 10])), ..ready.clone() };
        for blocked in [busy, view(2, [(1000, 100); 3])] {
            assert_eq!(decision_after(59, &blocked), DefragDecision::Wait);
            assert!(matches!(decision_after(60, &blocked), DefragDecision::Skip(_)));
        }
        assert!(matches!(
            (decision_after(59, &ready), decision_after(60, &ready)),
            (DefragDecision::Start(_), DefragDecision::Skip(_))
        ));
    }
}
