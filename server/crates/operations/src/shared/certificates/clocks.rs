//! The console's clock dates a new certificate, but the hosts' clocks decide whether it is valid.

use crate::error::CallError;
use crate::plan::Plan;
use crate::plan::effect::{Effect, Issuer, LaneLocation, PkiWork};
use crate::planner::Planner;
use futures::future::join_all;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::tls::{DEFAULT_LIFETIME_DAYS, clock_rejection};
use quorate_domain::{HostId, Timestamp};
use quorate_remote::{Command, Host, RemoteError};
use std::collections::BTreeMap;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(10);
pub(crate) const CLOCK_ADVICE: &str = "Synchronize the clocks of the console and the host";

/// The time on `host`; `None` if `date` prints something else.
pub(crate) async fn host_time(host: &Host) -> Result<Option<Timestamp>, RemoteError> {
    let output = host.run(Command::new(["date", "+%s"]).any_user().deadline(DEADLINE)).await?;
    let seconds = output.text().trim().parse::<i64>().ok();
    Ok(seconds.map(|seconds| Timestamp(seconds.saturating_mul(1000))))
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// Returns a failed check for each host that would reject the dates of a certificate that `plan` issues for it.
    pub(crate) async fn check_certificate_clocks(&self, plan: &Plan) -> Vec<Check> {
        let recipients = recipients(plan);
        let checks: Vec<_> = recipients.iter().map(|(id, (name, days))| self.clock_check(id, name, *days)).collect();
        join_all(checks).await.into_iter().flatten().collect()
    }

    async fn clock_check(&self, id: &HostId, name: &str, lifetime_days: u32) -> Option<Check> {
        match self.read_clock(id).await {
            Ok(host_now) => clock_rejection(self.environment.now(), host_now, lifetime_days)
                .map(|message| Check::new(CheckKind::CertificateDates, name, Verdict::Fail, message, CLOCK_ADVICE)),
            Err(error) => Some(Check::undecided(CheckKind::CertificateDates, name, "the clock", error)),
        }
    }

    async fn read_clock(&self, id: &HostId) -> Result<Timestamp, CallError> {
        let host = self.usable_host(id).await?;
        Ok(host_time(&host).await?.ok_or("`date +%s` printed no time")?)
    }
}

/// The hosts that get a certificate from a CA, with their names and the certificate's lifetime in days.
fn recipients(plan: &Plan) -> BTreeMap<HostId, (String, u32)> {
    let mut recipients = BTreeMap::new();
    for lane in plan.steps.iter().flat_map(|step| &step.lanes) {
        let LaneLocation::Host { id, name } = &lane.location else { continue };
        for action in &lane.actions {
            if let Effect::Pki(PkiWork::WriteCertificate { issuer: Issuer::Ca(_), lifetime_days, .. }) = &action.effect
            {
                recipients.insert(id.clone(), (name.clone(), lifetime_days.unwrap_or(DEFAULT_LIFETIME_DAYS)));
            }
        }
    }
    recipients
}
