//! Pasted known_hosts lines. Their keys are stored with the matching hosts, because a host may present its keys much
//! later; `trust_verdict` evaluates them. If any line cannot be parsed, it is reported and nothing is changed.

use super::history;
use super::trust_verdict::{CertificateStatus, PresentedKeys};
use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::hosts::Hosts;
use crate::permit::{Permit, act};
use quorate_domain::Problem;
use quorate_domain::hosts::ca::{KnownHostsImportResult, KnownHostsLines, normalize_address_patterns};
use quorate_domain::hosts::{Contact, HostKey, HostSummary, Trust};
use quorate_domain::plural::pluralize;
use quorate_remote::KnownHosts;
use quorate_remote::known_hosts::{KnownHostsLine, Marker};
use quorate_store::{PastedHostKeys, Tx};

/// The size limit for pasted text. A file with a thousand hosts is a few hundred KiB.
const MAX_TEXT_BYTES: usize = 1 << 20;
const MAX_REPORTED_LINES: usize = 5;

#[derive(Default)]
pub(super) struct ParsedKnownHosts {
    /// The keys for each host, in the order of the hosts that were passed in.
    pub hosts: Vec<PastedHostKeys>,
    /// The CAs to trust.
    pub authorities: Vec<KnownHostsLine>,
}

fn known_hosts_error(message: impl Into<String>) -> CoreError {
    Problem::field("known_hosts", message).into()
}

/// Reports the first few invalid lines as `Line 3: …`.
fn invalid_lines_error(lines: Vec<(usize, String)>) -> CoreError {
    let more = lines.len().saturating_sub(MAX_REPORTED_LINES);
    let mut messages: Vec<String> =
        lines.into_iter().take(MAX_REPORTED_LINES).map(|(number, reason)| format!("Line {number}: {reason}")).collect();
    messages.extend((more > 0).then(|| format!("And {more} more")));
    known_hosts_error(messages.join(". "))
}

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Parses `lines` and matches them to `rows`. Empty input gives an empty result. Fails if a line is invalid or no
    /// line applies.
    pub(super) async fn parse_known_hosts(
        &self,
        actor: &Actor,
        lines: &KnownHostsLines,
        rows: &[HostSummary],
    ) -> Result<ParsedKnownHosts, CoreError> {
        if lines.known_hosts.trim().is_empty() {
            return Ok(ParsedKnownHosts::default());
        }
        if lines.known_hosts.len() > MAX_TEXT_BYTES {
            return Err(known_hosts_error("Paste at most 1 MiB of lines"));
        }
        let known = KnownHosts::parse(&lines.known_hosts).map_err(|errors| {
            invalid_lines_error(errors.into_iter().map(|(number, reason)| (number, reason.to_owned())).collect())
        })?;
        let mut hosts = Vec::new();
        for row in rows {
            let matching = known.matching(&row.address, row.port).await;
            let matching = matching.map_err(|error| {
                CoreError::internal_with_source("cannot search the pasted known_hosts lines", error)
            })?;
            let keys_with =
                |marker: Marker| matching.iter().filter(move |line| line.marker == marker).map(|line| line.key.clone());
            let by = actor.label();
            hosts.push(PastedHostKeys {
                keys: keys_with(Marker::Key).collect(),
                revoked: keys_with(Marker::Revoked).collect(),
                pasted_by: by,
            });
        }
        let ca_lines = || known.lines().iter().filter(|line| line.marker == Marker::Authority);
        let mut authorities = Vec::new();
        if lines.host_cas {
            let invalid = ca_lines()
                .filter_map(|line| normalize_address_patterns(&line.names).err().map(|reason| (line.number, reason)));
            let invalid: Vec<(usize, String)> = invalid.collect();
            if !invalid.is_empty() {
                return Err(invalid_lines_error(invalid));
            }
            authorities.extend(ca_lines().cloned());
        }
        if authorities.is_empty() && hosts.iter().all(has_no_keys) {
            let hint = if ca_lines().next().is_some() { ", or trust their certificate authorities" } else { "" };
            return Err(known_hosts_error(format!(
                "None of these lines matches a host. Hosts are matched by their registered address, and by \
                 port unless it is 22. Paste lines for those addresses{hint}"
            )));
        }
        Ok(ParsedKnownHosts { hosts, authorities })
    }

    /// Compares hosts with pasted known_hosts lines. This includes trusted hosts, which lose their trust if their key
    /// is revoked. A host that has not presented a key yet is evaluated when it does.
    pub async fn paste_known_hosts(
        &self,
        permit: &Permit<act::ManageHosts>,
        lines: &KnownHostsLines,
    ) -> Result<KnownHostsImportResult, CoreError> {
        if lines.known_hosts.trim().is_empty() {
            return Err(known_hosts_error("Paste lines from a known_hosts file"));
        }
        let rows = self.store.hosts().await?;
        let pasted = self.parse_known_hosts(permit.actor(), lines, &rows).await?;
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let host_cas = self.add_pasted_host_cas(&mut tx, permit, &pasted.authorities).await?;
        let mut result = KnownHostsImportResult { host_cas, ..KnownHostsImportResult::default() };
        let (mut changed, mut trusted) = (Vec::new(), Vec::new());
        for (row, keys) in rows.iter().zip(&pasted.hosts).filter(|(_, keys)| !has_no_keys(keys)) {
            let Some(row) = tx.host(&row.id).await?.filter(|now| (&now.address, now.port) == (&row.address, row.port))
            else {
                continue;
            };
            store_pasted_keys(&mut tx, &row, keys).await?;
            let offered = last_presented_keys(&row.trust);
            if offered.is_empty() {
                result.waiting.push(row.name);
                continue;
            }
            let presented = PresentedKeys { keys: offered.to_vec(), certificate: CertificateStatus::Unknown };
            let verdict = self.update_trust(&mut tx, &row, &presented, now).await?;
            if verdict.newly_trusted() {
                result.trusted.push(row.name.clone());
                trusted.push(row.id.clone());
            }
            if let Some(reason) = verdict.warning {
                tx.set_host_contact(&row.id, &Contact::Failed { at: now, reason }).await?;
                result.refused.push(row.name.clone());
            }
            history::record_host_changes(&mut tx, &row, &permit.actor().label(), now).await?;
            changed.push(row.id);
        }
        let detail = format!("{}, {} trusted", pluralize(changed.len() as u64, "host"), result.trusted.len());
        AuditDraft::by(permit.actor(), "host.known_hosts", "").detail(&detail).write(&mut tx, now).await?;
        tx.commit().await?;
        for id in &changed {
            self.on_trust_changed(id).await?;
            self.publish_host_change(id).await?;
        }
        for id in &trusted {
            self.inspect_in_background(id);
        }
        if !result.host_cas.is_empty() {
            self.rescan_untrusted_hosts().await?;
        }
        Ok(result)
    }

    /// Scans the keys of all untrusted hosts again, after a CA was added.
    pub(crate) async fn rescan_untrusted_hosts(&self) -> Result<(), CoreError> {
        for host in self.store.hosts().await? {
            if !matches!(host.trust, Trust::Trusted { .. }) {
                self.scan_keys_in_background(host.id);
            }
        }
        Ok(())
    }
}

/// Stores the pasted keys of a host. Keys that were revoked earlier stay revoked.
pub(super) async fn store_pasted_keys(tx: &mut Tx, row: &HostSummary, new: &PastedHostKeys) -> Result<(), CoreError> {
    let mut keys = new.clone();
    let before = tx.pasted_keys(&row.id).await?;
    keys.revoked.extend(before.revoked.into_iter().filter(|key| !new.revoked.contains(key)));
    Ok(tx.set_pasted_keys(&row.id, &keys).await?)
}

fn has_no_keys(keys: &PastedHostKeys) -> bool {
    keys.keys.is_empty() && keys.revoked.is_empty()
}

/// Returns the keys that the host last presented.
fn last_presented_keys(trust: &Trust) -> &[HostKey] {
    match trust {
        Trust::Waiting { offered } | Trust::Changed { offered, .. } => offered,
        Trust::Trusted { keys, .. } => keys,
    }
}
