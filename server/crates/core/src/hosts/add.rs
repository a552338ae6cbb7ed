//! Registers hosts. A request adds all of its hosts or none, and each error names its line. Host keys are fetched and
//! the hosts are inspected in the background.

use super::{check_sudo_password, conflict_to_field_error, describe_route, known_hosts};
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::hosts::Hosts;
use crate::permit::{Permit, act};
use quorate_domain::hosts::ca::KnownHostsLines;
use quorate_domain::hosts::{Contact, Elevation, HostSummary, NewHost, Trust};
use quorate_domain::names::{SshTarget, check_name, normalize_labels};
use quorate_domain::operations::host_history::HostEventKind;
use quorate_domain::problem::FieldError;
use quorate_domain::{HostId, Problem, Timestamp};
use quorate_rules::hosts::jump;
use quorate_store::NewHostEvent;
use secrecy::SecretString;
use std::collections::HashSet;

const MAX_HOSTS_PER_REQUEST: usize = 100;

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Registers hosts, all or none. `sudo_password` is stored for the hosts that need one. Host keys are fetched in
    /// the background and compared with the pasted known_hosts `lines`, if any.
    pub async fn add_hosts(
        &self,
        permit: &Permit<act::ManageHosts>,
        hosts: Vec<NewHost>,
        sudo_password: Option<SecretString>,
        lines: &KnownHostsLines,
    ) -> Result<Vec<HostSummary>, CoreError> {
        check_sudo_password(sudo_password.as_ref())?;
        let now = self.clock.now();
        let mut rows = self.new_host_rows(&hosts, now).await?;
        let pasted = self.parse_known_hosts(permit.actor(), lines, &rows).await?;
        for (i, row) in rows.iter().enumerate() {
            self.ensure_ssh_key_exists(&format!("hosts.{i}.key"), row.key.as_ref()).await?;
        }
        let mut tx = self.store.begin().await?;
        let mut all_hosts = tx.hosts().await?;
        for (i, row) in rows.iter_mut().enumerate() {
            jump::check_jump_host(&all_hosts, row)
                .map_err(|reason| Problem::field(format!("hosts.{i}.jump"), reason))?;
            let (route, actor) = (describe_route(&all_hosts, row), permit.actor());
            AuditDraft::by(actor, "host.add", &row.name).detail(&route).write(&mut tx, now).await?;
            tx.insert_host(row).await.map_err(|error| conflict_to_field_error(error, &format!("hosts.{i}.")))?;
            let text = format!("Added as {route}");
            let event = NewHostEvent { at: now, kind: HostEventKind::Added, actor: &actor.label(), text: &text };
            tx.insert_host_event(&row.id, event).await?;
            if row.elevation == Elevation::SudoPassword && sudo_password.is_some() {
                self.store_sudo_password(permit, &mut tx, &row.id, &row.name, sudo_password.as_ref()).await?;
                row.has_password = true;
            }
            if let Some(keys) = pasted.hosts.get(i) {
                known_hosts::store_pasted_keys(&mut tx, row, keys).await?;
            }
            all_hosts.push(row.clone());
        }
        let authorities = self.add_pasted_host_cas(&mut tx, permit, &pasted.authorities).await?;
        tx.commit().await?;
        if authorities.is_empty() {
            for row in &rows {
                self.scan_keys_in_background(row.id.clone());
            }
        } else {
            self.rescan_untrusted_hosts().await?;
        }
        Ok(rows)
    }

    async fn new_host_rows(&self, hosts: &[NewHost], now: Timestamp) -> Result<Vec<HostSummary>, CoreError> {
        if hosts.is_empty() || hosts.len() > MAX_HOSTS_PER_REQUEST {
            return Err(
                Problem::field("hosts", format!("Enter 1 to {MAX_HOSTS_PER_REQUEST} hosts, one per line")).into()
            );
        }
        let existing = self.store.hosts().await?;
        let mut addresses: HashSet<(String, u16)> = existing.iter().map(|h| (h.address.clone(), h.port)).collect();
        let mut names: HashSet<String> = existing.iter().map(|h| h.name.to_ascii_lowercase()).collect();
        let (mut rows, mut errors) = (Vec::new(), Vec::new());
        for (i, host) in hosts.iter().enumerate() {
            let mut add_error = |field: &str, message: String| {
                errors.push(FieldError { field: format!("hosts.{i}.{field}"), message });
            };
            let target = match SshTarget::parse(&host.target) {
                Ok(target) => target,
                Err(message) => {
                    add_error("target", message);
                    continue;
                }
            };
            if !addresses.insert((target.address.clone(), target.port)) {
                add_error(
                    "target",
                    format!("{} port {} is already registered or is listed twice", target.address, target.port),
                );
                continue;
            }
            let labels = normalize_labels(&host.labels).unwrap_or_else(|reason| {
                add_error("labels", reason);
                Vec::new()
            });
            let name = if host.name.is_empty() { target.address.replace(':', "-") } else { host.name.clone() };
            if let Err(message) = check_name(&name) {
                add_error("name", message);
            } else if !names.insert(name.to_ascii_lowercase()) {
                add_error("name", format!("A host named {name} is already registered or is listed twice"));
            } else {
                let (jump, key) = (host.jump.clone(), host.key.clone());
                rows.push(HostSummary { jump, key, labels, ..self.new_host_row(target, name, host.elevation, now) });
            }
        }
        if errors.is_empty() { Ok(rows) } else { Err(Problem::invalid(errors).into()) }
    }

    pub(super) fn new_host_row(
        &self,
        target: SshTarget,
        name: String,
        elevation: Option<Elevation>,
        now: Timestamp,
    ) -> HostSummary {
        let default_elevation = if target.user == "root" { Elevation::Root } else { Elevation::Sudo };
        HostSummary {
            id: HostId::from_random(self.random()),
            name,
            address: target.address,
            port: target.port,
            user: target.user,
            jump: None,
            key: None,
            labels: Vec::new(),
            elevation: elevation.unwrap_or(default_elevation),
            has_password: false,
            trust: Trust::Waiting { offered: Vec::new() },
            contact: Contact::Never,
            facts: None,
            cluster: None,
            clusters: Vec::new(),
            operation: None,
            created_at: now,
        }
    }
}
