//! What a host is trusted by: a person who compared its keys, pasted known_hosts lines, or an authority that signed one. Invariant:
//! what a host showed is judged by its row as the writing transaction finds it, so that a trust given meanwhile stays and nothing
//! is kept of another machine. It never opens a connection: ssh holds each one against what is pinned (`reach`).

use super::{
    history,
    judge::{Certificate, Shown, Verdict, Voucher, judge},
};
use crate::{
    audit::AuditDraft,
    error::CoreError,
    hosts::Hosts,
    permit::{Permit, act},
};
use quorate_domain::{
    HostId, Problem, ProblemKind, Timestamp,
    audit::AuditOutcome,
    host::{Contact, HostKey, HostSummary, Trust},
};
use quorate_remote::{KnownHosts, RemoteError, Target};
use quorate_store::{PastedKeys, Tx};
use std::{fmt::Write, time::Duration};

/// Fetching host keys takes one TCP connection a key type.
const SCAN_DEADLINE: Duration = Duration::from_secs(8);

/// What asking a host for its keys came to.
pub(super) struct Asked {
    pub host: HostSummary,
    pub newly_trusted: bool,
    /// Why it was not reached, or cannot be entered although it is trusted.
    pub failed: Option<String>,
}

impl Hosts {
    pub(super) fn fetch_in_background(&self, id: HostId) {
        let service = self.clone();
        tokio::spawn(async move {
            if !service.is_running() {
                return;
            }
            let _turn = service.tasks.turn().await;
            if let Err(error) = service.fetch_keys(&id).await {
                tracing::warn!(host = %id, error = crate::error::chain(&error), "cannot fetch host keys");
            }
        });
    }

    /// Asks the hosts for their keys that an ended console had just been told of.
    pub(crate) async fn ask_new_hosts(&self) -> Result<(), CoreError> {
        for host in self.store.hosts().await? {
            if matches!((&host.trust, &host.contact), (Trust::Waiting { .. }, Contact::Never)) {
                self.fetch_in_background(host.id);
            }
        }
        Ok(())
    }

    /// Asks a host for its public keys again, without logging in.
    ///
    /// # Errors
    /// `NotFound`, or `Unreachable` with the reason.
    pub async fn fetch_host_keys(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
    ) -> Result<HostSummary, CoreError> {
        let row = self.host_summary(id).await?;
        self.audit.record(AuditDraft::by(permit.actor(), "host.fetch_keys", &row.name)).await?;
        let Asked { host, failed, .. } = self.fetch_keys(id).await?;
        match failed {
            Some(reason) => Err(Problem::new(ProblemKind::Unreachable, reason).into()),
            None => self.shown_to(permit.actor(), host).await,
        }
    }

    /// Asks a host for its keys, and looks at it if it is trusted by them.
    async fn fetch_keys(&self, id: &HostId) -> Result<Asked, CoreError> {
        let asked = self.ask_keys(id).await?;
        if asked.newly_trusted {
            self.look_again(id);
        }
        Ok(asked)
    }

    /// Asks a host for its keys and judges them.
    pub(super) async fn ask_keys(&self, id: &HostId) -> Result<Asked, CoreError> {
        let row = self.host_summary(id).await?;
        let shown = self.shown(&row).await;
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let before = history::row(&mut tx, id).await?;
        let place = |host: &HostSummary| (host.address.clone(), host.port, host.jump.clone());
        if place(&before) != place(&row) {
            // Whoever gave it another place has it asked there.
            return Ok(Asked { host: before, newly_trusted: false, failed: None });
        }
        let (mut newly_trusted, mut failed) = (false, None);
        match shown {
            Ok(shown) => {
                let verdict = self.judge_shown(&mut tx, &before, &shown, now).await?;
                newly_trusted = verdict.newly_trusted();
                if let Some(reason) = verdict.warning {
                    failed = matches!(verdict.trust, Trust::Trusted { .. }).then(|| reason.clone());
                    tx.set_host_contact(id, &Contact::Failed { at: now, reason }).await?;
                } else if !matches!(verdict.trust, Trust::Trusted { .. }) {
                    tx.set_host_contact(id, &Contact::Ok { at: now }).await?;
                }
            }
            Err(reason) => {
                tx.set_host_contact(id, &Contact::Failed { at: now, reason: reason.clone() }).await?;
                failed = Some(reason);
            }
        }
        history::tell(&mut tx, &before, "", now).await?;
        tx.commit().await?;
        if newly_trusted {
            self.enter_anew(id).await?;
        }
        Ok(Asked { host: self.told(id).await?, newly_trusted, failed })
    }

    /// Writes what follows from what a host showed; `row` is its row as `tx` sees it.
    pub(super) async fn judge_shown(
        &self,
        tx: &mut Tx,
        row: &HostSummary,
        shown: &Shown,
        now: Timestamp,
    ) -> Result<Verdict, CoreError> {
        let pasted = tx.pasted_keys(&row.id).await?;
        let verdict = judge(&row.trust, &pasted, shown);
        tx.set_host_trust(&row.id, &verdict.trust).await?;
        let by_lines = || AuditDraft::of(&pasted.by, "", "host.trust", &row.name);
        let told = |warning: &String| matches!(&row.contact, Contact::Failed { reason, .. } if reason == warning);
        let draft = match (&verdict.by, &verdict.warning) {
            (Some(Voucher::Lines), _) => {
                let said = format!("by pasted known_hosts lines: {}", fingerprints(&verdict.trust));
                Some(by_lines().detail(&said))
            }
            (Some(Voucher::Authority(name)), _) => {
                let said = format!("by a certificate from {name}");
                Some(AuditDraft::by_console("host.trust", &row.name).detail(&said))
            }
            (None, Some(warning)) if !pasted.by.is_empty() && !told(warning) => {
                Some(by_lines().detail(warning).outcome(AuditOutcome::Failed))
            }
            _ => None,
        };
        if let Some(draft) = draft {
            draft.write(tx, now).await?;
        }
        if verdict.newly_trusted() {
            tx.set_pasted_keys(&row.id, &PastedKeys { keys: Vec::new(), ..pasted }).await?;
        }
        Ok(verdict)
    }

    /// The keys that a host offers and what its certificate is worth, asked for the way that leads there.
    async fn shown(&self, row: &HostSummary) -> Result<Shown, String> {
        let pool = self.pool().map_err(|error| error.to_string())?;
        let target = self.unpinned(row.clone()).await?;
        let keys = pool.scan(&target, SCAN_DEADLINE).await;
        // A direct scan names the address, and a scan through a jump host names the host.
        let keys = keys.map_err(|error| quorate_remote::beside(&row.name, error.beside(&row.address)))?;
        Ok(Shown { keys, certificate: self.certificate(row).await })
    }

    /// What a host's certificate is worth: ssh tries each authority that may vouch for its address.
    pub(super) async fn certificate(&self, row: &HostSummary) -> Certificate {
        self.try_authorities(row).await.unwrap_or_else(|why| {
            tracing::info!(host = %row.id, why, "cannot fetch the host certificate");
            Certificate::Unknown
        })
    }

    async fn try_authorities(&self, row: &HostSummary) -> Result<Certificate, String> {
        let words = |error: &dyn std::error::Error| crate::error::chain(error);
        let cas = self.store.host_cas().await.map_err(|error| words(&error))?;
        if cas.is_empty() {
            return Ok(Certificate::None);
        }
        let mut lines = String::new();
        for ca in &cas {
            let _ = writeln!(lines, "@cert-authority {} {}", ca.patterns, ca.key.line);
        }
        let known = KnownHosts::read(&lines).map_err(|_| "cannot parse a certificate authority")?;
        // Its port says nothing of whom an authority may vouch for, unless a pattern names it.
        let mut naming = known.naming(&row.address, 22).await.map_err(|error| words(&error))?;
        if row.port != 22 {
            naming.extend(known.naming(&row.address, row.port).await.map_err(|error| words(&error))?);
        }
        let (mut bad, pool) = (None, self.pool().map_err(|error| words(&error))?);
        for ca in naming.iter().filter_map(|line| cas.get(line.number - 1)) {
            let pinned = self.certified_by(&row.id, ca).await?;
            let target = Target { pinned, ..self.unpinned(row.clone()).await? };
            match pool.greet(&target, SCAN_DEADLINE).await {
                Ok(()) => return Ok(Certificate::Of(ca.id.clone(), ca.name.clone())),
                Err(RemoteError::HostKeyChanged { .. }) => {}
                Err(error @ RemoteError::Certificate { .. }) => bad = Some(error.to_string()),
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(bad.map_or(Certificate::None, Certificate::Bad))
    }

    /// Pins the offered keys with these fingerprints; what was pinned before is replaced.
    ///
    /// # Errors
    /// `Invalid` when the host has offered no keys, a fingerprint is not among the offered keys, or pasted lines revoke a key.
    pub async fn trust_host(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
        fingerprints: Vec<String>,
    ) -> Result<HostSummary, CoreError> {
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let row = history::row(&mut tx, id).await?;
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
        tx.set_pasted_keys(id, &PastedKeys { keys: Vec::new(), ..pasted }).await?;
        let draft = AuditDraft::by(permit.actor(), "host.trust", &row.name).detail(&fingerprints.join(", "));
        draft.write(&mut tx, now).await?;
        history::tell(&mut tx, &row, &permit.actor().label(), now).await?;
        tx.commit().await?;
        self.enter_anew(id).await?;
        self.look_again(id);
        self.shown_to(permit.actor(), self.told(id).await?).await
    }

    /// Lets go of connections that were held against another pin, and asks for the keys of the hosts that are reached through `id` and
    /// could not be asked before.
    pub(super) async fn enter_anew(&self, id: &HostId) -> Result<(), CoreError> {
        self.pool()?.forget(id).await;
        self.fetch_behind(id).await
    }

    /// Lets go of a host whose trust was taken away, and asks it for its keys: something else may speak for it.
    pub(crate) async fn no_longer_trusted(&self, id: HostId) -> Result<(), CoreError> {
        self.pool()?.forget(&id).await;
        self.told(&id).await?;
        self.fetch_in_background(id);
        Ok(())
    }

    /// Asks for the keys of the hosts that are reached through `id` and could not be asked before.
    pub(super) async fn fetch_behind(&self, id: &HostId) -> Result<(), CoreError> {
        for host in self.store.hosts().await? {
            let waits = matches!(&host.trust, Trust::Waiting { offered } if offered.is_empty());
            if waits && host.jump.as_ref() == Some(id) {
                self.fetch_in_background(host.id);
            }
        }
        Ok(())
    }
}

fn fingerprints(trust: &Trust) -> String {
    let Trust::Trusted { keys, .. } = trust else { return String::new() };
    keys.iter().map(|key| key.fingerprint.as_str()).collect::<Vec<_>>().join(", ")
}
