//! Pasted known_hosts lines. Invariant: what they say is kept with the hosts that they name, because a host may show its keys much later;
//! what follows from it is judged in one place (`judge`). Lines that cannot be read are named, and nothing is done then.

use super::{
    history,
    judge::{Certificate, Shown},
};
use crate::{
    actor::Actor,
    audit::AuditDraft,
    error::CoreError,
    hosts::Hosts,
    permit::{Permit, act},
};
use quorate_domain::{
    Problem,
    host::{Contact, HostKey, HostSummary, Trust},
    host_ca::{KnownHostsLines, LinesTaken, tidy_patterns},
    words::counted,
};
use quorate_remote::{
    KnownHosts,
    known_hosts::{KnownLine, Marker},
};
use quorate_store::{PastedKeys, Tx};

/// Files of a thousand hosts are some hundred KiB.
const TEXT_MAX: usize = 1 << 20;
/// So many wrong lines are named at the field.
const WRONG_MAX: usize = 5;

/// What lines say.
#[derive(Default)]
pub(super) struct Pasted {
    /// Of each host, in the order in which they were asked about.
    pub hosts: Vec<PastedKeys>,
    /// The authorities that are to be trusted.
    pub authorities: Vec<KnownLine>,
}

fn wrong(message: impl Into<String>) -> CoreError {
    Problem::field("known_hosts", message).into()
}

/// `Line 3: …` for the first wrong ones.
fn wrong_lines(lines: Vec<(usize, String)>) -> CoreError {
    let more = lines.len().saturating_sub(WRONG_MAX);
    let mut said: Vec<String> =
        lines.into_iter().take(WRONG_MAX).map(|(number, why)| format!("Line {number}: {why}")).collect();
    said.extend((more > 0).then(|| format!("And {more} more")));
    wrong(said.join(". "))
}

impl Hosts {
    /// What `lines` say of `rows`; nothing where nothing was pasted.
    ///
    /// # Errors
    /// `Invalid` at `known_hosts`, for lines that cannot be read or say nothing of these hosts.
    pub(super) async fn read_lines(
        &self,
        actor: &Actor,
        lines: &KnownHostsLines,
        rows: &[HostSummary],
    ) -> Result<Pasted, CoreError> {
        if lines.known_hosts.trim().is_empty() {
            return Ok(Pasted::default());
        }
        if lines.known_hosts.len() > TEXT_MAX {
            return Err(wrong("Paste at most 1 MiB of lines"));
        }
        let known = KnownHosts::read(&lines.known_hosts)
            .map_err(|all| wrong_lines(all.into_iter().map(|(number, why)| (number, why.to_owned())).collect()))?;
        let mut hosts = Vec::new();
        for row in rows {
            let naming = known.naming(&row.address, row.port).await;
            let naming =
                naming.map_err(|error| CoreError::caused("cannot search the pasted known_hosts lines", error))?;
            let of =
                |marker: Marker| naming.iter().filter(move |line| line.marker == marker).map(|line| line.key.clone());
            let by = actor.label();
            hosts.push(PastedKeys { keys: of(Marker::Key).collect(), revoked: of(Marker::Revoked).collect(), by });
        }
        let signed = || known.lines().iter().filter(|line| line.marker == Marker::Authority);
        let mut authorities = Vec::new();
        if lines.host_cas {
            let odd = signed().filter_map(|line| tidy_patterns(&line.names).err().map(|why| (line.number, why)));
            let odd: Vec<(usize, String)> = odd.collect();
            if !odd.is_empty() {
                return Err(wrong_lines(odd));
            }
            authorities.extend(signed().cloned());
        }
        if authorities.is_empty() && hosts.iter().all(says_nothing) {
            let more = if signed().next().is_some() { ", or trust their certificate authorities" } else { "" };
            return Err(wrong(format!(
                "None of these lines matches a host. Hosts are matched by their registered address, and by \
                 port unless it is 22. Paste lines for those addresses{more}"
            )));
        }
        Ok(Pasted { hosts, authorities })
    }

    /// Holds the hosts that wait for trust against pasted lines. Trusted ones are looked at, too: a key that lines revoke is trusted no
    /// more. Those that have shown no key yet are judged when they do.
    ///
    /// # Errors
    /// `Invalid` at `known_hosts`, for lines that cannot be read or name no host; nothing is done then.
    pub async fn paste_known_hosts(
        &self,
        permit: &Permit<act::ManageHosts>,
        lines: &KnownHostsLines,
    ) -> Result<LinesTaken, CoreError> {
        if lines.known_hosts.trim().is_empty() {
            return Err(wrong("Paste lines from a known_hosts file"));
        }
        let rows = self.store.hosts().await?;
        let pasted = self.read_lines(permit.actor(), lines, &rows).await?;
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let host_cas = self.trust_authorities(&mut tx, permit, &pasted.authorities).await?;
        let mut taken = LinesTaken { host_cas, ..LinesTaken::default() };
        let (mut changed, mut trusted) = (Vec::new(), Vec::new());
        for (row, keys) in rows.iter().zip(&pasted.hosts).filter(|(_, keys)| !says_nothing(keys)) {
            let Some(row) = tx.host(&row.id).await?.filter(|now| (&now.address, now.port) == (&row.address, row.port))
            else {
                continue;
            };
            keep(&mut tx, &row, keys).await?;
            let offered = offered(&row.trust);
            if offered.is_empty() {
                taken.waiting.push(row.name);
                continue;
            }
            let shown = Shown { keys: offered.to_vec(), certificate: Certificate::Unknown };
            let verdict = self.judge_shown(&mut tx, &row, &shown, now).await?;
            if verdict.newly_trusted() {
                taken.trusted.push(row.name.clone());
                trusted.push(row.id.clone());
            }
            if let Some(reason) = verdict.warning {
                tx.set_host_contact(&row.id, &Contact::Failed { at: now, reason }).await?;
                taken.refused.push(row.name.clone());
            }
            history::tell(&mut tx, &row, &permit.actor().label(), now).await?;
            changed.push(row.id);
        }
        let said = format!("{}, {} trusted", counted(changed.len() as u64, "host"), taken.trusted.len());
        AuditDraft::by(permit.actor(), "host.known_hosts", "").detail(&said).write(&mut tx, now).await?;
        tx.commit().await?;
        for id in &changed {
            self.enter_anew(id).await?;
            self.told(id).await?;
        }
        for id in &trusted {
            self.look_again(id);
        }
        if !taken.host_cas.is_empty() {
            self.ask_untrusted().await?;
        }
        Ok(taken)
    }

    /// Asks all hosts that are not trusted for their keys: there is another authority.
    pub(crate) async fn ask_untrusted(&self) -> Result<(), CoreError> {
        for host in self.store.hosts().await? {
            if !matches!(host.trust, Trust::Trusted { .. }) {
                self.fetch_in_background(host.id);
            }
        }
        Ok(())
    }
}

/// Keeps what lines say of a host. What earlier ones revoked stays revoked.
pub(super) async fn keep(tx: &mut Tx, row: &HostSummary, new: &PastedKeys) -> Result<(), CoreError> {
    let mut keys = new.clone();
    let before = tx.pasted_keys(&row.id).await?;
    keys.revoked.extend(before.revoked.into_iter().filter(|key| !new.revoked.contains(key)));
    Ok(tx.set_pasted_keys(&row.id, &keys).await?)
}

fn says_nothing(keys: &PastedKeys) -> bool {
    keys.keys.is_empty() && keys.revoked.is_empty()
}

/// What a host has shown, as far as its row knows.
fn offered(trust: &Trust) -> &[HostKey] {
    match trust {
        Trust::Waiting { offered } | Trust::Changed { offered, .. } => offered,
        Trust::Trusted { keys, .. } => keys,
    }
}
