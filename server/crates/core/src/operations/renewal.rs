//! Automatic renewal: starts a normal `renew_certificates` operation for certificates that are due.

use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::operations::Operations;
use quorate_domain::clusters::{ClusterRecord, Scheme};
use quorate_domain::operations::plan::Verdict;
use quorate_domain::operations::tls::RenewParams;
use quorate_domain::operations::{OperationKind, OperationParams};
use quorate_domain::{Problem, ProblemKind};
use quorate_rules::unattended::{Delay, Work};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The delay before the first check, which lets unfinished operations resume first.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(10);
/// The interval between checks. It is long because each check reads the certificates over SSH, and renewal is due
/// months before a certificate expires.
const CHECK_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// How long a check waits for a trusted clock. It ends before the job would count as stalled.
const MAX_CLOCK_WAIT: Duration = CHECK_INTERVAL.saturating_sub(Duration::from_secs(600));
/// How long automatic renewal is suspended after any renewal, so that the next check or restart does not repeat a
/// renewal that a user rolled back.
const RENEWAL_COOLDOWN_MILLIS: u64 = 24 * 3_600_000;
/// How many of the cluster's latest operations are searched for a recent renewal.
const MAX_OPERATIONS_SEARCHED: u32 = 10;

#[quorate_macros::boxed_futures]
impl Operations {
    pub(crate) fn start_renewal_job(&self, jobs: &Jobs) {
        let run = |service: Self| async move { service.renew_due_certificates().await };
        jobs.every_with_initial_delay("certificate_renewal", FIRST_CHECK_DELAY, CHECK_INTERVAL, self, run);
    }

    /// Checks all clusters. Fails if a due certificate cannot be renewed in any of them.
    async fn renew_due_certificates(&self) -> Result<(), CoreError> {
        // After a long power cut, expired certificates must not wait for the next check because the hosts came up last.
        let deadline = Instant::now() + MAX_CLOCK_WAIT;
        while self.backups.unattended_delay(Work::ChangeCluster, None).await? == Some(Delay::Clock)
            && Instant::now() < deadline
        {
            sleep(FIRST_CHECK_DELAY).await;
        }

        let mut result = Ok(());
        for cluster in self.store.clusters().await?.iter().filter(|cluster| cluster.scheme == Scheme::Https) {
            if let Err(error) = self.renew_if_due(cluster).await {
                tracing::warn!(cluster = cluster.name, error = chain(&error), "cannot renew certificates");
                result = Err(error);
            }
        }
        result
    }

    async fn renew_if_due(&self, cluster: &ClusterRecord) -> Result<(), CoreError> {
        let pki = self.pki.load_cluster_pki(&cluster.id).await?;
        if !pki.auto_renew
            || pki.current.is_none()
            || self.backups.unattended_delay(Work::ChangeCluster, Some(&cluster.id)).await?.is_some()
        {
            return Ok(());
        }
        let (kind, now) = (OperationKind::RenewCertificates.name(), self.clock.now());
        let recent = self.store.operations(MAX_OPERATIONS_SEARCHED, None, Some(&cluster.id)).await?;
        if recent.iter().any(|row| row.kind == kind && now.0.abs_diff(row.started_at.0) < RENEWAL_COOLDOWN_MILLIS) {
            return Ok(());
        }
        let params = RenewParams { only_due: true, ..RenewParams::new(cluster.id.clone()) };
        let plan = self.engine()?.plan(OperationParams::RenewCertificates(params)).await?;
        if plan.steps.is_empty() {
            return Ok(());
        }
        if let Some(check) = plan.checks.iter().find(|check| check.verdict == Verdict::Fail) {
            return Err(CoreError::conflict(format!("{}. {}", check.message, check.advice)));
        }
        match self.start_by_console(&plan, Work::ChangeCluster).await {
            // A conflict means that another operation has started since the check.
            Ok(_) | Err(CoreError::Problem(Problem { kind: ProblemKind::Conflict, .. })) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
