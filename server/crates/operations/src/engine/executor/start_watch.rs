//! Samples the members that a lane waits for, so that neither the console nor systemd cuts off a start that makes
//! progress. Plans keep their fixed timeouts, so a digest does not depend on the size of the database.

use super::StepExecutor;
use crate::error::OperationError;
use crate::inspection;
use crate::plan::effect::{ClusterTarget, Condition, Effect, HostState, LaneLocation, MemberTarget};
use crate::plan::service;
use futures::future::join_all;
use quorate_domain::HostId;
use quorate_domain::clusters::{ClusterMemberRecord, Layout};
use quorate_domain::etcd::progress::{ProcessSample, SAMPLE_INTERVAL, StartProgress};
use quorate_remote::{Command, Host, RemoteError};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// An unreachable host must not delay the next extension of the other members.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(15);
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout of the wait that takes over from a restart command.
const AFTER_RESTART_SECONDS: u32 = 60;

#[derive(Clone, Copy)]
pub(super) enum Awaited<'a> {
    /// The member on the lane's host.
    Restart,
    /// The members that do not respond.
    Cluster(&'a ClusterTarget),
    Condition(&'a Condition),
}

/// A member whose process runs, but does not serve yet.
struct Starting {
    name: String,
    host: Arc<Host>,
    unit: String,
    main_pid: String,
    sample: ProcessSample,
}

pub(super) struct StartWatch<'a> {
    executor: &'a StepExecutor,
    location: &'a LaneLocation,
    started: Instant,
    progress: Mutex<StartProgress>,
}

/// Every service manager restarts etcd with this verb.
pub(super) fn is_restart(effect: &Effect) -> bool {
    matches!(effect, Effect::Run(run) if run.argv.iter().any(|argument| argument == "restart"))
}

impl<'a> StartWatch<'a> {
    pub fn new(executor: &'a StepExecutor, location: &'a LaneLocation) -> Self {
        Self { executor, location, started: Instant::now(), progress: Mutex::default() }
    }

    /// Runs `work` and samples meanwhile. Work that ends within one interval costs no request.
    pub async fn during<T>(&self, awaited: Awaited<'_>, work: impl Future<Output = T>) -> T {
        tokio::select! {
            result = work => result,
            never = Box::pin(self.keep_sampling(awaited)) => match never {},
        }
    }

    pub fn has_timed_out(&self, limit: Duration) -> bool {
        self.progress().has_timed_out(limit, self.started.elapsed())
    }

    /// If `effect` is a restart that timed out while etcd was loading, waits for that start, because a second restart
    /// would lose the progress. Otherwise returns `error`.
    pub async fn finish_restart(&self, effect: &Effect, error: OperationError) -> Result<(), OperationError> {
        let is_timeout = match &error {
            OperationError::Host { source, .. } => matches!(source, RemoteError::Deadline { .. }),
            // The scripts for pods and containers have a timeout of their own.
            OperationError::Command { .. } => matches!(effect, Effect::Run(run) if run.job),
            _ => false,
        };
        let has_progressed = self.progress().has_progressed();
        let LaneLocation::Host { id, .. } = self.location else { return Err(error) };
        if !(is_restart(effect) && is_timeout && has_progressed) {
            return Err(error);
        }

        let records = self.records().await;
        let is_ready = service::of(&layout_on(&records, id)).is_ready();
        self.executor.wait(self.location, &is_ready, AFTER_RESTART_SECONDS).await
    }

    fn progress(&self) -> MutexGuard<'_, StartProgress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn keep_sampling(&self, awaited: Awaited<'_>) -> Infallible {
        let mut reported_at = None::<Instant>;
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let members = self.starting_members(awaited).await;
            let mut loading = Vec::new();
            for member in &members {
                if self.progress().record(&member.name, member.sample, self.started.elapsed()) {
                    loading.push(member.name.as_str());
                }
            }
            if loading.is_empty() {
                continue;
            }

            // A member that has loaded its data is not ready before a quorum has, so it needs the extension too.
            let notes = join_all(Vec::from_iter(members.iter().map(Starting::extend_unit_timeout))).await;
            if reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
                self.executor
                    .print(self.location, format!("waiting: etcd is loading its data on {}", loading.join(", ")));
                for note in notes.into_iter().flatten().filter(|_| reported_at.is_none()) {
                    self.executor.print(self.location, note);
                }
                reported_at = Some(Instant::now());
            }
        }
    }

    async fn starting_members(&self, awaited: Awaited<'_>) -> Vec<Starting> {
        let records = self.records().await;
        let cluster = match awaited {
            Awaited::Cluster(cluster)
            | Awaited::Condition(
                Condition::MembersAgree { cluster, .. }
                | Condition::CaughtUp { cluster, .. }
                | Condition::Host(HostState::Rejoined { cluster, .. }),
            ) => cluster,
            _ => return Vec::from_iter(self.sample_own_member(awaited, &records).await),
        };

        let mut samples = Vec::new();
        for member in &cluster.members {
            samples.push(timeout(SAMPLE_TIMEOUT, self.sample_if_silent(cluster, member, &records)));
        }
        join_all(samples).await.into_iter().filter_map(|sample| sample.ok().flatten()).collect()
    }

    async fn sample_own_member(&self, awaited: Awaited<'_>, records: &[ClusterMemberRecord]) -> Option<Starting> {
        let LaneLocation::Host { id, name } = self.location else { return None };
        let layout = layout_on(records, id);
        if matches!(awaited, Awaited::Condition(condition) if *condition != service::of(&layout).is_ready()) {
            return None;
        }

        let (member, is_ready) = self.sample(id, name, layout).await?;
        (!is_ready).then_some(member)
    }

    /// The I/O of a member that responds comes from its clients, and says nothing about a start.
    async fn sample_if_silent(
        &self,
        cluster: &ClusterTarget,
        member: &MemberTarget,
        records: &[ClusterMemberRecord],
    ) -> Option<Starting> {
        let id = member.host.as_ref()?;
        if let Ok(client) = self.executor.planner.client(cluster, member).await
            && client.status(STATUS_TIMEOUT).await.is_ok()
        {
            return None;
        }
        Some(self.sample(id, &member.name, layout_on(records, id)).await?.0)
    }

    /// Also returns whether the service manager considers the member ready.
    async fn sample(&self, id: &HostId, name: &str, layout: Layout) -> Option<(Starting, bool)> {
        let host = self.executor.planner.connect(id, name).await.ok()?;
        let status = inspection::service::status(&host, &layout).await.ok().filter(|status| status.pid != 0)?;

        let main_pid = status.pid.to_string();
        let output = host.run(Command::script(include_str!("process_sample.sh"), &[&main_pid]).root()).await.ok()?;
        let sample = ProcessSample::parse(&output.text())?;
        Some((Starting { name: name.to_owned(), host, unit: layout.unit, main_pid, sample }, status.ready))
    }

    async fn records(&self) -> Vec<ClusterMemberRecord> {
        let Some(id) = &self.executor.task.cluster else { return Vec::new() };
        let record = self.executor.planner.clusters.cluster(id).await.ok().flatten();
        record.map(|record| record.members).unwrap_or_default()
    }
}

/// A member that is not in the inventory yet has the layout of the others, or that of a new installation.
fn layout_on(records: &[ClusterMemberRecord], host: &HostId) -> Layout {
    let own = records.iter().find(|record| record.host.as_ref() == Some(host));
    own.or(records.first()).map(|record| record.layout.clone()).unwrap_or_default()
}

impl Starting {
    /// Returns a line for the log if the unit has a start timeout.
    async fn extend_unit_timeout(&self) -> Option<String> {
        let Self { name, host, unit, main_pid, .. } = self;
        let command = Command::script(include_str!("extend_start.sh"), &[unit, main_pid]).root();
        let limit = host.run_ok(command).await.ok()?.text().trim().to_owned();

        (!limit.is_empty()).then(|| {
            format!(
                "{name}: extending the start timeout of {unit} ({limit}) for this start only. Set \
                 TimeoutStartSec=infinity in the unit, so that systemd cannot interrupt a slow start after a reboot"
            )
        })
    }
}
