//! Host trust, which comes from a user who verified the keys, from pasted known_hosts lines or from a CA. Presented
//! keys are evaluated against the host's record inside the writing transaction, so a concurrent trust decision is kept
//! and keys from a previous address are discarded. This module never logs in; ssh checks each connection against the
//! pinned keys (see `connection`).

use super::history;
use super::trust_verdict::{CertificateStatus, PresentedKeys, TrustSource, TrustVerdict, evaluate_trust};
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::hosts::Hosts;
use crate::permit::{Permit, act};
use quorate_domain::audit::AuditOutcome;
use quorate_domain::hosts::{Contact, HostKey, HostSummary, Trust};
use quorate_domain::{HostId, Problem, ProblemKind, Timestamp};
use quorate_operations::CallError;
use quorate_remote::{KnownHosts, RemoteError, Target};
use quorate_store::{PastedHostKeys, Tx};
use std::fmt::Write;
use std::time::Duration;

/// The timeout of a host key scan, which needs one TCP connection per key type.
const KEY_SCAN_TIMEOUT: Duration = Duration::from_secs(8);

/// The result of scanning a host's keys.
pub(super) struct KeyScan {
    pub host: HostSummary,
    pub newly_trusted: bool,
    /// The error message, if the host was unreachable, or is trusted but cannot be used.
    pub failure: Option<String>,
}

#[quorate_macros::boxed_futures]
impl Hosts {
    pub(super) fn scan_keys_in_background(&self, id: HostId) {
        let service = self.clone();
        tokio::spawn(async move {
            if !service.is_running() {
                return;
            }
            let _slot = service.tasks.acquire_slot().await;
            if let Err(error) = service.scan_keys_and_inspect(&id).await {
                tracing::warn!(host = %id, error = crate::error::chain(&error), "cannot fetch host keys");
            }
        });
    }

    /// Scans the keys of hosts that were added just before the console last stopped.
    pub(crate) async fn scan_new_hosts(&self) -> Result<(), CoreError> {
        for host in self.store.hosts().await? {
            if matches!((&host.trust, &host.contact), (Trust::Waiting { .. }, Contact::Never)) {
                self.scan_keys_in_background(host.id);
            }
        }
        Ok(())
    }

    /// Scans a host's public keys again, without logging in.
    pub async fn fetch_host_keys(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
    ) -> Result<HostSummary, CoreError> {
        let row = self.host_summary(id).await?;
        self.audit.record(AuditDraft::by(permit.actor(), "host.fetch_keys", &row.name)).await?;
        let KeyScan { host, failure, .. } = self.scan_keys_and_inspect(id).await?;
        match failure {
            Some(reason) => Err(Problem::new(ProblemKind::Unreachable, reason).into()),
            None => self.redact_host(permit.actor(), host).await,
        }
    }

    /// Scans a host's keys, and inspects the host if it has just become trusted.
    async fn scan_keys_and_inspect(&self, id: &HostId) -> Result<KeyScan, CoreError> {
        let scan = self.scan_keys(id).await?;
        if scan.newly_trusted {
            self.inspect_in_background(id);
        }
        Ok(scan)
    }

    /// Scans a host's keys and updates its trust.
    pub(super) async fn scan_keys(&self, id: &HostId) -> Result<KeyScan, CoreError> {
        let row = self.host_summary(id).await?;
        let presented = self.fetch_presented_keys(&row).await;
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let before = history::load_host(&mut tx, id).await?;
        let route = |host: &HostSummary| (host.address.clone(), host.port, host.jump.clone());
        if route(&before) != route(&row) {
            // The address or jump host changed during the scan. That change starts its own scan.
            return Ok(KeyScan { host: before, newly_trusted: false, failure: None });
        }
        let (mut newly_trusted, mut failure) = (false, None);
        match presented {
            Ok(presented) => {
                let verdict = self.update_trust(&mut tx, &before, &presented, now).await?;
                newly_trusted = verdict.newly_trusted();
                if let Some(reason) = verdict.warning {
                    failure = matches!(verdict.trust, Trust::Trusted { .. }).then(|| reason.clone());
                    tx.set_host_contact(id, &Contact::Failed { at: now, reason }).await?;
                } else if !matches!(verdict.trust, Trust::Trusted { .. }) {
                    tx.set_host_contact(id, &Contact::Ok { at: now }).await?;
                }
            }
            Err(reason) => {
                tx.set_host_contact(id, &Contact::Failed { at: now, reason: reason.to_string() }).await?;
                failure = Some(reason.to_string());
            }
        }
        history::record_host_changes(&mut tx, &before, "", now).await?;
        tx.commit().await?;
        if newly_trusted {
            self.on_trust_changed(id).await?;
        }
        Ok(KeyScan { host: self.publish_host_change(id).await?, newly_trusted, failure })
    }

    /// Evaluates the presented keys and stores the resulting trust. `row` must have been read in `tx`.
    pub(super) async fn update_trust(
        &self,
        tx: &mut Tx,
        row: &HostSummary,
        presented: &PresentedKeys,
        now: Timestamp,
    ) -> Result<TrustVerdict, CoreError> {
        let pasted = tx.pasted_keys(&row.id).await?;
        let verdict = evaluate_trust(&row.trust, &pasted, presented);
        tx.set_host_trust(&row.id, &verdict.trust).await?;
        let pasted_draft = || AuditDraft::by_name(&pasted.pasted_by, "", "host.trust", &row.name);
        let is_already_reported =
            |warning: &String| matches!(&row.contact, Contact::Failed { reason, .. } if reason == warning);
        let draft = match (&verdict.new_source, &verdict.warning) {
            (Some(TrustSource::KnownHosts), _) => {
                let detail = format!("by pasted known_hosts lines: {}", fingerprints(&verdict.trust));
                Some(pasted_draft().detail(&detail))
            }
            (Some(TrustSource::Authority(name)), _) => {
                let detail = format!("by a certificate from {name}");
                Some(AuditDraft::by_console("host.trust", &row.name).detail(&detail))
            }
            (None, Some(warning)) if !pasted.pasted_by.is_empty() && !is_already_reported(warning) => {
                Some(pasted_draft().detail(warning).outcome(AuditOutcome::Failed))
            }
            _ => None,
        };
        if let Some(draft) = draft {
            draft.write(tx, now).await?;
        }
        if verdict.newly_trusted() {
            tx.set_pasted_keys(&row.id, &PastedHostKeys { keys: Vec::new(), ..pasted }).await?;
        }
        Ok(verdict)
    }

    /// Fetches a host's keys and verifies its certificate, through its jump hosts.
    async fn fetch_presented_keys(&self, row: &HostSummary) -> Result<PresentedKeys, CallError> {
        let pool = self.pool()?;
        let target = self.unpinned_target(row.clone()).await?;
        let keys = self
            .tasks
            .limits
            .retry(&target.address, target.port, || pool.scan_host_keys(&target, KEY_SCAN_TIMEOUT))
            .await;
        // The error message starts with the address for a direct scan, and with the host name for a scan through a jump
        // host. Remove either prefix.
        let keys = keys
            .map_err(|error| quorate_remote::strip_host_prefix(&row.name, error.message_without_host(&row.address)))?;
        Ok(PresentedKeys { keys, certificate: self.certificate_status(row).await })
    }

    /// Verifies a host's certificate by letting ssh try each CA that is trusted for its address.
    pub(super) async fn certificate_status(&self, row: &HostSummary) -> CertificateStatus {
        self.check_certificate_against_cas(row).await.unwrap_or_else(|reason| {
            tracing::info!(host = %row.id, why = %reason, "cannot fetch the host certificate");
            CertificateStatus::Unknown
        })
    }

    async fn check_certificate_against_cas(&self, row: &HostSummary) -> Result<CertificateStatus, CallError> {
        let to_message = |error: &dyn std::error::Error| crate::error::chain(error);
        let cas = self.store.host_cas().await.map_err(|error| to_message(&error))?;
        if cas.is_empty() {
            return Ok(CertificateStatus::Missing);
        }
        let mut lines = String::new();
        for ca in &cas {
            let _ = writeln!(lines, "@cert-authority {} {}", ca.patterns, ca.key.line);
        }
        let known = KnownHosts::parse(&lines).map_err(|_| "cannot parse a certificate authority")?;
        // A pattern without a port applies to every port, so match port 22 as well as the host's own port.
        let mut matching = known.matching(&row.address, 22).await.map_err(|error| to_message(&error))?;
        if row.port != 22 {
            matching.extend(known.matching(&row.address, row.port).await.map_err(|error| to_message(&error))?);
        }
        let (mut rejection, pool) = (None, self.pool().map_err(|error| to_message(&error))?);
        for ca in matching.iter().filter_map(|line| cas.get(line.number - 1)) {
            let pinned = self.pinned_keys_for_ca(&row.id, ca).await?;
            let target = Target { pinned, ..self.unpinned_target(row.clone()).await? };
            match self
                .tasks
                .limits
                .retry(&target.address, target.port, || pool.verify_host_key(&target, KEY_SCAN_TIMEOUT))
                .await
            {
                Ok(()) => return Ok(CertificateStatus::Valid(ca.id.clone(), ca.name.clone())),
                Err(RemoteError::HostKeyChanged { .. }) => {}
                Err(error @ RemoteError::Certificate { .. }) => rejection = Some(error.to_string()),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(rejection.map_or(CertificateStatus::Missing, CertificateStatus::Invalid))
    }

    /// Pins the offered keys that have these fingerprints, replacing the previously pinned keys. Revoked keys are
    /// rejected.
    pub async fn trust_host(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
        fingerprints: Vec<String>,
    ) -> Result<HostSummary, CoreError> {
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let row = history::load_host(&mut tx, id).await?;
        let offered = match &row.trust {
            Trust::Waiting { offered } | Trust::Changed { offered, .. } => offered,
            Trust::Trusted { keys, .. } => keys,
        };
        if offered.is_empty() {
            let message =
                "The host has not offered any host keys; check that it is reachable, then fetch its host keys";
            return Err(Problem::field("fingerprints", message).into());
        }
        let keys: Vec<HostKey> = offered.iter().filter(|k| fingerprints.contains(&k.fingerprint)).cloned().collect();
        if keys.is_empty() || keys.len() != fingerprints.len() {
            let message =
                "The fingerprints do not match the offered host keys; fetch the host keys and verify them again";
            return Err(Problem::field("fingerprints", message).into());
        }
        let pasted = tx.pasted_keys(id).await?;
        if let Some(key) = keys.iter().find(|key| pasted.revoked.contains(key)) {
            let message =
                format!("{} is revoked by the pasted known_hosts lines; replace the host key", key.fingerprint);
            return Err(Problem::field("fingerprints", message).into());
        }
        tx.set_host_trust(id, &Trust::Trusted { keys, ca: None }).await?;
        tx.set_pasted_keys(id, &PastedHostKeys { keys: Vec::new(), ..pasted }).await?;
        let draft = AuditDraft::by(permit.actor(), "host.trust", &row.name).detail(&fingerprints.join(", "));
        draft.write(&mut tx, now).await?;
        history::record_host_changes(&mut tx, &row, &permit.actor().label(), now).await?;
        tx.commit().await?;
        self.on_trust_changed(id).await?;
        self.inspect_in_background(id);
        self.redact_host(permit.actor(), self.publish_host_change(id).await?).await
    }

    /// Closes connections that were verified against the old pinned keys, and scans the hosts behind `id` that could
    /// not be scanned before.
    pub(super) async fn on_trust_changed(&self, id: &HostId) -> Result<(), CoreError> {
        self.pool()?.remove(id).await;
        self.scan_hosts_behind_jump_host(id).await
    }

    /// Closes the connection to a host whose trust was revoked, and scans it again in case another source trusts it.
    pub(crate) async fn on_trust_revoked(&self, id: HostId) -> Result<(), CoreError> {
        self.pool()?.remove(&id).await;
        self.publish_host_change(&id).await?;
        self.scan_keys_in_background(id);
        Ok(())
    }

    /// Scans the hosts that use `id` as their jump host and have not presented any keys yet.
    pub(super) async fn scan_hosts_behind_jump_host(&self, id: &HostId) -> Result<(), CoreError> {
        for host in self.store.hosts().await? {
            let is_unscanned = matches!(&host.trust, Trust::Waiting { offered } if offered.is_empty());
            if is_unscanned && host.jump.as_ref() == Some(id) {
                self.scan_keys_in_background(host.id);
            }
        }
        Ok(())
    }
}

fn fingerprints(trust: &Trust) -> String {
    let Trust::Trusted { keys, .. } = trust else { return String::new() };
    keys.iter().map(|key| key.fingerprint.as_str()).collect::<Vec<_>>().join(", ")
}
