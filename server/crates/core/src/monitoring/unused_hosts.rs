//! Tests the login to hosts without a member, such as spare hosts, jump hosts and the hosts of drills.

use super::Monitoring;
use crate::error::CoreError;
use futures::{StreamExt, stream};
use quorate_domain::HostId;
use quorate_domain::hosts::{Contact, HostSummary};
use quorate_domain::monitoring::findings::Finding;
use quorate_domain::redaction::redact_message;
use quorate_operations::CallError;
use quorate_rules::monitoring::findings::unused_host_finding;
use std::time::Duration;

const FIRST_CHECK_DELAY: Duration = Duration::from_mins(2);
const CHECK_INTERVAL: Duration = Duration::from_mins(15);
const MAX_CONCURRENT_LOGINS: usize = 8;

#[derive(Clone)]
pub(super) struct RejectedLogin {
    host: HostId,
    /// The host's state before the login.
    contact: Contact,
    finding: Finding,
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) fn start_unused_host_job(&self) {
        self.jobs.every_with_initial_delay(
            "unused_hosts",
            FIRST_CHECK_DELAY,
            CHECK_INTERVAL,
            self,
            |service| async move { service.check_unused_hosts().await },
        );
    }

    pub async fn check_unused_hosts(&self) -> Result<(), CoreError> {
        let mut hosts = self.store.hosts().await?;
        // A host without facts has never worked.
        hosts.retain(|host| host.cluster.is_none() && host.operation.is_none() && host.facts.is_some());
        let logins: Vec<_> = hosts.into_iter().map(|host| self.rejected_login(host)).collect();
        let results: Vec<_> = stream::iter(logins).buffered(MAX_CONCURRENT_LOGINS).collect().await;
        self.rejected_logins.send_replace(results.into_iter().flatten().collect());
        Ok(())
    }

    async fn rejected_login(&self, host: HostSummary) -> Option<RejectedLogin> {
        let error = self.hosts.check_access(&host.id, true).await.err()?;
        // A spare host may be powered off.
        if matches!(&error, CallError::Remote(error) if error.is_unreachable()) {
            return None;
        }
        let finding = unused_host_finding(&host.name, &redact_message(&error.to_string()));
        Some(RejectedLogin { host: host.id, contact: host.contact, finding })
    }

    /// A removal, a new member or a successful check ends a finding before the next login.
    pub(super) async fn unused_host_findings(&self) -> Result<Vec<Finding>, CoreError> {
        let logins = self.rejected_logins.borrow().clone();
        let mut findings = Vec::new();
        for login in logins {
            let Some(host) = self.store.host(&login.host).await? else { continue };
            let is_repaired = matches!(host.contact, Contact::Ok { .. }) && host.contact != login.contact;
            findings.extend((host.cluster.is_none() && !is_repaired).then_some(login.finding));
        }
        Ok(findings)
    }
}
