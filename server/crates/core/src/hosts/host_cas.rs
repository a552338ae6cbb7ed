//! SSH certificate authorities for host keys. An authority applies only to its address patterns, and removing it
//! revokes the trust that depends on it.

use crate::audit::AuditDraft;
use crate::error::{CoreError, capitalize};
use crate::hosts::{Hosts, record_host_changes};
use crate::permit::{Permit, act};
use quorate_domain::hosts::ca::{HostCa, NewHostCa, normalize_address_patterns};
use quorate_domain::hosts::ssh_key::SshPublicKey;
use quorate_domain::hosts::{HostSummary, Trust};
use quorate_domain::names::check_name;
use quorate_domain::plural::pluralize;
use quorate_domain::{HostCaId, Problem};
use quorate_remote::host_key;
use quorate_remote::known_hosts::KnownHostsLine;
use quorate_store::{HostCaRow, Tx};

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Lists all CAs, sorted by name, each with the hosts that are trusted through it.
    pub async fn host_cas(&self, _permit: &Permit<act::ManageHosts>) -> Result<Vec<HostCa>, CoreError> {
        let (rows, hosts) = (self.store.host_cas().await?, self.store.hosts().await?);
        Ok(rows.into_iter().map(|row| to_host_ca(row, &hosts)).collect())
    }

    /// Adds a trusted CA, and scans the untrusted hosts again for certificates from it.
    pub async fn add_host_ca(&self, permit: &Permit<act::ManageHosts>, new: NewHostCa) -> Result<HostCa, CoreError> {
        check_name(&new.name).map_err(|reason| Problem::field("name", reason))?;
        let patterns =
            normalize_address_patterns(&new.patterns).map_err(|reason| Problem::field("patterns", reason))?;
        let key = host_key(&new.public_key)
            .map_err(|reason| Problem::field("public_key", capitalize(&reason.to_string())))?;
        let row = self.new_ca(new.name, patterns, SshPublicKey { line: key.public_key, fingerprint: key.fingerprint });
        let mut tx = self.store.begin().await?;
        if let Some(existing) = tx.host_cas().await?.iter().find(|existing| is_same_ca(existing, &row)) {
            let message = format!("This certificate authority already exists as {}", existing.name);
            return Err(Problem::field("public_key", message).into());
        }
        insert_ca(&mut tx, permit, &row).await?;
        tx.commit().await?;
        self.rescan_untrusted_hosts().await?;
        Ok(to_host_ca(row, &[]))
    }

    /// Adds the CAs from pasted `@cert-authority` lines, except those that already exist. Returns the names of the
    /// added CAs.
    pub(crate) async fn add_pasted_host_cas(
        &self,
        tx: &mut Tx,
        permit: &Permit<act::ManageHosts>,
        lines: &[KnownHostsLine],
    ) -> Result<Vec<String>, CoreError> {
        let (mut existing, mut added) = (tx.host_cas().await?, Vec::new());
        for line in lines {
            let patterns =
                normalize_address_patterns(&line.names).map_err(|reason| Problem::field("known_hosts", reason))?;
            let key = SshPublicKey { line: line.key.public_key.clone(), fingerprint: line.key.fingerprint.clone() };
            let row = self.new_ca(ca_name_for(line, &existing), patterns, key);
            if existing.iter().any(|existing| is_same_ca(existing, &row)) {
                continue;
            }
            insert_ca(tx, permit, &row).await?;
            added.push(row.name.clone());
            existing.push(row);
        }
        Ok(added)
    }

    fn new_ca(&self, name: String, patterns: String, key: SshPublicKey) -> HostCaRow {
        HostCaRow { id: HostCaId::from_random(self.random()), name, patterns, key, created_at: self.clock.now() }
    }

    /// Removes a CA. If hosts are trusted through the CA, `distrust` must be set. A user must then trust those hosts
    /// again, unless another CA has also signed their keys. Returns `Conflict` while an operation uses such a host.
    pub async fn remove_host_ca(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostCaId,
        distrust: bool,
    ) -> Result<(), CoreError> {
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let row = tx.host_cas().await?.into_iter().find(|ca| ca.id == *id);
        let row = row.ok_or_else(|| CoreError::not_found("host certificate authority", id))?;
        let mut hosts = tx.hosts().await?;
        hosts.retain(|host| is_trusted_through(host, id));
        let count = pluralize(hosts.len() as u64, "host");
        if !hosts.is_empty() && !distrust {
            let title = format!(
                "{} trusted through {}; set `distrust` to remove it anyway, and {count} must then be trusted \
                 again",
                host_names_with_is_or_are(&hosts),
                row.name
            );
            return Err(CoreError::conflict(title));
        }
        if let Some(host) = hosts.iter().find(|host| host.operation.is_some()) {
            let title = format!("An operation is using {}, which is trusted through {}", host.name, row.name);
            return Err(CoreError::conflict(title));
        }
        for host in &hosts {
            if let Trust::Trusted { keys, .. } = &host.trust {
                tx.set_host_trust(&host.id, &Trust::Waiting { offered: keys.clone() }).await?;
                record_host_changes(&mut tx, host, &permit.actor().label(), now).await?;
            }
        }
        tx.delete_host_ca(id).await?;
        let draft = AuditDraft::by(permit.actor(), "host_ca.remove", &row.name);
        draft.detail(&format!("{count} affected")).write(&mut tx, now).await?;
        tx.commit().await?;
        for host in hosts {
            self.on_trust_revoked(host.id).await?;
        }
        Ok(())
    }
}

async fn insert_ca(tx: &mut Tx, permit: &Permit<act::ManageHosts>, row: &HostCaRow) -> Result<(), CoreError> {
    tx.insert_host_ca(row).await?;
    let detail = format!("{} for {}", row.key.fingerprint, row.patterns);
    AuditDraft::by(permit.actor(), "host_ca.add", &row.name).detail(&detail).write(tx, row.created_at).await
}

/// Whether two CAs have the same key and address patterns. One CA key can appear in several known_hosts lines.
fn is_same_ca(a: &HostCaRow, b: &HostCaRow) -> bool {
    (&a.key.line, &a.patterns) == (&b.key.line, &b.patterns)
}

/// Chooses a name for the CA in a pasted line: the line's comment if that is a valid, unused name, and otherwise a name
/// based on the fingerprint.
fn ca_name_for(line: &KnownHostsLine, existing: &[HostCaRow]) -> String {
    let is_unused = |name: &str| existing.iter().all(|ca| !ca.name.eq_ignore_ascii_case(name));
    if check_name(&line.comment).is_ok() && is_unused(&line.comment) {
        return line.comment.clone();
    }
    let fingerprint_prefix: String =
        line.key.fingerprint.chars().skip(7).filter(char::is_ascii_alphanumeric).take(8).collect();
    let numbered = (2..).map(|n| format!("ca-{fingerprint_prefix}-{n}"));
    std::iter::once(format!("ca-{fingerprint_prefix}")).chain(numbered).find(|name| is_unused(name)).unwrap_or_default()
}

fn is_trusted_through(host: &HostSummary, id: &HostCaId) -> bool {
    matches!(&host.trust, Trust::Trusted { ca: Some(ca), .. } if ca == id)
}

fn host_names_with_is_or_are(hosts: &[HostSummary]) -> String {
    let names: Vec<&str> = hosts.iter().take(5).map(|host| host.name.as_str()).collect();
    let more = if hosts.len() > names.len() { " and others" } else { "" };
    format!("{}{more} {}", names.join(", "), if hosts.len() == 1 { "is" } else { "are" })
}

fn to_host_ca(row: HostCaRow, hosts: &[HostSummary]) -> HostCa {
    let HostCaRow { id, name, patterns, key, created_at } = row;
    let hosts = hosts.iter().filter(|host| is_trusted_through(host, &id)).map(|host| host.name.clone()).collect();
    HostCa { id, name, patterns, key, hosts, created_at }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;
    use quorate_remote::KnownHosts;

    #[test]
    fn certificate_authorities_from_known_hosts_lines_get_unique_names() {
        const ED25519_PUBLIC_KEY: &str =
            "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl";
        let text = format!(
            "@cert-authority * {ED25519_PUBLIC_KEY} corp\n@cert-authority a {ED25519_PUBLIC_KEY} our ca\n@cert-authority b {ED25519_PUBLIC_KEY}\n"
        );
        let lines = KnownHosts::parse(&text).unwrap_or_else(|errors| panic!("{errors:?}"));
        let mut cas = Vec::new();
        for line in lines.lines().iter().chain(&lines.lines()[..1]) {
            let key = SshPublicKey { line: line.key.public_key.clone(), fingerprint: String::new() };
            let (id, patterns) = (HostCaId::from_random([cas.len() as u8; 10]), line.names.clone());
            cas.push(HostCaRow { id, name: ca_name_for(line, &cas), patterns, key, created_at: Timestamp(0) });
        }
        let names: Vec<&str> = cas.iter().map(|ca| ca.name.as_str()).collect();
        assert_eq!(names, ["corp", "ca-DiY3wvvV", "ca-DiY3wvvV-2", "ca-DiY3wvvV-3"]);
        assert!(names.iter().all(|name| check_name(name).is_ok()));
        assert!(is_same_ca(&cas[0], &cas[3]) && !is_same_ca(&cas[0], &cas[1]));
    }
}
