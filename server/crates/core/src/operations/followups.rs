//! Checks the applications after an operation that can cut clients off. `rules::operations::followup` decides.
//!
//! A check is stored with its operation, and holds no claim. Without an open check, the job does nothing.

mod reader;
mod sample;

use crate::error::CoreError;
use crate::jobs::Jobs;
use crate::operations::Operations;
use crate::permit::{Permit, act};
use futures::future::join_all;
use quorate_domain::auth::private::Private;
use quorate_domain::operations::followup::{ApplicationVerdicts, ClientRisk};
use quorate_domain::operations::{Disruption, OperationKind, OperationParams, OperationSummary};
use quorate_domain::{ClusterId, OperationId, Timestamp};
use quorate_operations::Plan;
use quorate_rules::operations::followup::{Followup, Stage};
use reader::Reader;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::timeout;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two polls once only silent applications are left.
const SILENT_INTERVAL_MILLIS: u64 = 5000;
const POLL_TIMEOUT: Duration = Duration::from_secs(15);
/// A longer time between two polls counts only as this much, because the console may have been suspended.
const MAX_STEP_MILLIS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Followups {
    /// Oldest first.
    open: tokio::sync::Mutex<Vec<OpenCheck>>,
    /// Whether `open` has every open check in the database.
    is_loaded: AtomicBool,
    lease_samples: Mutex<sample::LeaseSamples>,
}

impl Followups {
    /// Makes the job read the checks that were committed since its last run.
    pub(super) fn reload(&self) {
        self.is_loaded.store(false, Ordering::SeqCst);
    }
}

struct OpenCheck {
    record: Followup,
    stored: Followup,
    /// `None` after a failed poll.
    reader: Option<Reader>,
    polled_at: Option<Timestamp>,
    /// For how long the polls have all succeeded, or all failed.
    streak_millis: u64,
}

#[quorate_macros::boxed_futures]
impl Operations {
    pub(crate) fn start_followup_job(&self, jobs: &Jobs) {
        jobs.every("applications", CHECK_INTERVAL, self, |service| async move { service.check_applications().await });
    }

    /// Returns the verdicts on the applications that the caller's key rules show.
    pub async fn application_verdicts(
        &self,
        permit: &Permit<act::ViewOperations>,
        id: &OperationId,
    ) -> Result<ApplicationVerdicts, CoreError> {
        let row = self.load_permitted_operation(permit, id).await?;
        let Some(record) = self.store.followup(id).await? else { return Ok(ApplicationVerdicts::default()) };
        Ok(Private::new(record.cluster.clone().or(row.cluster), record.verdicts()).shown_to(&permit.actor().rights))
    }

    /// How `plan` can cut clients off, and the cluster that they use now, if it is known.
    async fn clients_at_risk(&self, plan: &Plan) -> Result<Option<(ClientRisk, Option<ClusterId>)>, CoreError> {
        let Some(risk) = plan.kind().and_then(OperationKind::client_risk) else { return Ok(None) };
        let cluster = match plan.params() {
            Some(OperationParams::RestoreNew(params)) if params.is_copy() => return Ok(None),
            Some(OperationParams::RestoreNew(params)) => match &params.snapshot {
                Some(id) => self.store.snapshot(id).await?.and_then(|snapshot| snapshot.owning_cluster().cloned()),
                None => params.from.clone(),
            },
            _ => plan.cluster.clone(),
        };
        Ok(Some((risk, cluster.filter(|id| self.clusters.latest_view(id).is_ok()))))
    }

    /// The check to store with the new operation `id`. It reads no member, so it cannot delay a recovery.
    pub(super) async fn new_followup(&self, plan: &Plan, id: &OperationId) -> Result<Option<Followup>, CoreError> {
        let Some((risk, cluster)) = self.clients_at_risk(plan).await? else { return Ok(None) };
        let mut record = Followup::new(id.clone(), risk, cluster.clone(), self.clock.now());
        if let Some(cluster) = &cluster {
            record.expect(&self.clusters.known_applications(cluster));
            let registered = self.store.cluster(cluster).await?;
            record.leaves_api_servers_stale = registered.is_some_and(|cluster| plan.leaves_api_servers_stale(&cluster));
        }
        Ok(Some(record))
    }

    /// Advances every open check by one step, without waiting for the job that does so.
    pub async fn check_applications(&self) -> Result<(), CoreError> {
        let mut open = self.followups.open.lock().await;
        self.load_checks(&mut open).await?;
        if open.is_empty() {
            return Ok(());
        }

        let unfinished = self.store.unfinished_operation_summaries().await?;
        for index in 0..open.len() {
            let record = &mut open[index].record;
            self.add_lease_periods(record);
            if record.stage == Stage::Sampled && !unfinished.iter().any(|other| other.id == record.operation) {
                self.begin_check(&mut open, index).await?;
            }
        }

        let mut steps = Vec::new();
        for check in open.iter_mut() {
            steps.push(self.advance_check(check, &unfinished));
        }
        let results = join_all(steps).await;
        self.save_checks(&mut open).await?;
        results.into_iter().collect()
    }

    /// Ends the cluster's finding, and the polls of the applications that it names.
    pub(crate) async fn dismiss_silent_applications(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        let mut open = self.followups.open.lock().await;
        self.load_checks(&mut open).await?;
        for check in open.iter_mut() {
            if check.record.cluster.as_ref() == Some(cluster) {
                check.record.dismiss();
            }
        }
        self.save_checks(&mut open).await
    }

    async fn load_checks(&self, open: &mut Vec<OpenCheck>) -> Result<(), CoreError> {
        if self.followups.is_loaded.swap(true, Ordering::SeqCst) {
            return Ok(());
        }
        let records = self.store.open_followups().await.inspect_err(|_| self.followups.reload())?;
        for record in records {
            if open.iter().all(|check| check.record.operation != record.operation) {
                open.push(OpenCheck {
                    stored: record.clone(),
                    record,
                    reader: None,
                    polled_at: None,
                    streak_millis: 0,
                });
            }
        }
        Ok(())
    }

    /// One transaction stores all changes, so that a crash loses no application that was taken over.
    async fn save_checks(&self, open: &mut Vec<OpenCheck>) -> Result<(), CoreError> {
        if open.iter().all(|check| check.record == check.stored) {
            return Ok(());
        }
        let mut tx = self.store.begin().await?;
        for check in open.iter() {
            if check.record != check.stored {
                tx.set_followup(&check.record).await?;
            }
        }
        tx.commit().await?;

        open.retain(|check| check.record.is_open());
        open.iter_mut().for_each(|check| check.stored.clone_from(&check.record));
        Ok(())
    }

    async fn begin_check(&self, open: &mut [OpenCheck], index: usize) -> Result<(), CoreError> {
        let mut record = open[index].record.clone();
        let (source, ended) = (record.cluster.clone(), self.operation_summary(&record.operation).await?);
        record.begin(&ended);

        if let Some(cluster) = record.cluster.clone() {
            if record.needs_second_list() {
                record.add(&self.engine()?.planner().applications(&cluster).await);
            }
            for other in open.iter_mut() {
                if other.record.stage == Stage::Checking && source.is_some() && other.record.cluster == source {
                    record.take_over(&mut other.record);
                }
            }
        }
        open[index].record = record;
        Ok(())
    }

    async fn advance_check(&self, check: &mut OpenCheck, unfinished: &[OperationSummary]) -> Result<(), CoreError> {
        match check.record.stage {
            Stage::New => {
                // A second attempt could sample the restored data.
                check.record.stage = Stage::Sampled;
                self.sample_applications(&mut check.record).await?;
            }
            Stage::Checking if check.record.is_open() => self.poll_applications(check, unfinished).await?,
            Stage::Sampled | Stage::Checking => {}
        }
        Ok(())
    }

    async fn poll_applications(&self, check: &mut OpenCheck, unfinished: &[OperationSummary]) -> Result<(), CoreError> {
        let now = self.clock.now();
        let elapsed = check.polled_at.map(|at| now.0.abs_diff(at.0));
        let is_urgent = check.record.is_waiting() || check.record.awaits_restart();
        if !is_urgent && elapsed.is_some_and(|millis| millis < SILENT_INTERVAL_MILLIS) {
            return Ok(());
        }
        let step = check.polled_at.replace(now).map_or(0, |at| now.since(at)).min(MAX_STEP_MILLIS);

        let (live, previous) = (self.live()?, check.reader.take());
        let registered = match &check.record.cluster {
            Some(id) => self.store.cluster(id).await?,
            None => None,
        };
        let Some(cluster) = registered.map(|record| record.id) else {
            check.record.abandon();
            return Ok(());
        };
        // The console can read a cluster that a restore has closed to clients.
        if unfinished.iter().any(|operation| stops_cluster(operation, &cluster)) {
            check.streak_millis = 0;
            check.record.miss(0);
            return Ok(());
        }

        let has_succeeded = previous.is_some();
        let mut reader = previous.or_else(|| {
            let client = live.voter_clients(&cluster).into_iter().next()?;
            Some(Reader::new(self.store.clone(), self.keys.clone(), cluster.clone(), client))
        });
        let applications = check.record.polled();
        let readings = match &mut reader {
            Some(reader) => timeout(POLL_TIMEOUT, reader.read(&applications)).await.ok().flatten(),
            None => None,
        };

        check.streak_millis = if readings.is_some() == has_succeeded { check.streak_millis + step } else { 0 };
        match readings {
            Some(readings) => {
                check.record.observe(&readings, check.streak_millis);
                check.reader = reader;
            }
            None => check.record.miss(check.streak_millis),
        }
        Ok(())
    }
}

fn stops_cluster(operation: &OperationSummary, cluster: &ClusterId) -> bool {
    operation.cluster.as_ref() == Some(cluster)
        && OperationKind::parse(&operation.kind).is_some_and(|kind| kind.disruption() == Disruption::ClusterDown)
}
