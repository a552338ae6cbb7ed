//! Adding hosts. Invariant: all lines of a request become hosts or none does, and each that is wrong is named by its place; what follows
//! (their keys, a look at them) nobody waits for.

use super::{check_password, pasted, taken, way_in_words};
use crate::{
    audit::AuditDraft,
    error::CoreError,
    hosts::Hosts,
    permit::{Permit, act},
};
use quorate_domain::{
    HostId, Problem, Timestamp,
    fleet::tidy_labels,
    host::{Contact, Elevation, HostSummary, NewHost, Trust},
    host_ca::KnownHostsLines,
    host_history::HostEventKind,
    jump,
    names::{SshTarget, check_name},
    problem::FieldError,
};
use quorate_store::NewHostEvent;
use secrecy::SecretString;
use std::collections::HashSet;

/// How many hosts one request may add.
const ADD_MAX: usize = 100;

impl Hosts {
    /// Registers hosts; all or none. `sudo_password` is kept for those that ask for one. Their keys are fetched in the
    /// background, and held against pasted known_hosts `lines` where there are some.
    ///
    /// # Errors
    /// `Invalid` at `hosts.<n>.target` or `.name`, for each line that is wrong, doubled or registered already; at `known_hosts`.
    pub async fn add_hosts(
        &self,
        permit: &Permit<act::ManageHosts>,
        hosts: Vec<NewHost>,
        sudo_password: Option<SecretString>,
        lines: &KnownHostsLines,
    ) -> Result<Vec<HostSummary>, CoreError> {
        check_password(sudo_password.as_ref())?;
        let now = self.clock.now();
        let mut rows = self.new_rows(&hosts, now).await?;
        let pasted = self.read_lines(permit.actor(), lines, &rows).await?;
        for (i, row) in rows.iter().enumerate() {
            self.know_ssh_key(&format!("hosts.{i}.key"), row.key.as_ref()).await?;
        }
        let mut tx = self.store.begin().await?;
        let mut known = tx.hosts().await?;
        for (i, row) in rows.iter_mut().enumerate() {
            jump::check(&known, row).map_err(|why| Problem::field(format!("hosts.{i}.jump"), why))?;
            let (way, actor) = (way_in_words(&known, row), permit.actor());
            AuditDraft::by(actor, "host.add", &row.name).detail(&way).write(&mut tx, now).await?;
            tx.insert_host(row).await.map_err(|error| taken(error, &format!("hosts.{i}.")))?;
            let text = format!("Added as {way}");
            let event = NewHostEvent { at: now, kind: HostEventKind::Added, actor: &actor.label(), text: &text };
            tx.insert_host_event(&row.id, event).await?;
            if row.elevation == Elevation::SudoPassword && sudo_password.is_some() {
                self.keep_password(permit, &mut tx, &row.id, &row.name, sudo_password.as_ref()).await?;
                row.has_password = true;
            }
            if let Some(keys) = pasted.hosts.get(i) {
                pasted::keep(&mut tx, row, keys).await?;
            }
            known.push(row.clone());
        }
        let authorities = self.trust_authorities(&mut tx, permit, &pasted.authorities).await?;
        tx.commit().await?;
        if authorities.is_empty() {
            for row in &rows {
                self.fetch_in_background(row.id.clone());
            }
        } else {
            self.ask_untrusted().await?;
        }
        Ok(rows)
    }

    async fn new_rows(&self, hosts: &[NewHost], now: Timestamp) -> Result<Vec<HostSummary>, CoreError> {
        if hosts.is_empty() || hosts.len() > ADD_MAX {
            return Err(Problem::field("hosts", format!("Enter 1 to {ADD_MAX} hosts, one per line")).into());
        }
        let known = self.store.hosts().await?;
        let mut places: HashSet<(String, u16)> = known.iter().map(|h| (h.address.clone(), h.port)).collect();
        let mut names: HashSet<String> = known.iter().map(|h| h.name.to_ascii_lowercase()).collect();
        let (mut rows, mut errors) = (Vec::new(), Vec::new());
        for (i, host) in hosts.iter().enumerate() {
            let mut wrong = |field: &str, message: String| {
                errors.push(FieldError { field: format!("hosts.{i}.{field}"), message });
            };
            let target = match SshTarget::parse(&host.target) {
                Ok(target) => target,
                Err(message) => {
                    wrong("target", message);
                    continue;
                }
            };
            if !places.insert((target.address.clone(), target.port)) {
                wrong(
                    "target",
                    format!("{} port {} is already registered or is listed twice", target.address, target.port),
                );
                continue;
            }
            let labels = tidy_labels(&host.labels).unwrap_or_else(|why| {
                wrong("labels", why);
                Vec::new()
            });
            let name = if host.name.is_empty() { target.address.replace(':', "-") } else { host.name.clone() };
            if let Err(message) = check_name(&name) {
                wrong("name", message);
            } else if !names.insert(name.to_ascii_lowercase()) {
                wrong("name", format!("A host named {name} is already registered or is listed twice"));
            } else {
                let (jump, key) = (host.jump.clone(), host.key.clone());
                rows.push(HostSummary { jump, key, labels, ..self.new_row(target, name, host.elevation, now) });
            }
        }
        if errors.is_empty() { Ok(rows) } else { Err(Problem::invalid(errors).into()) }
    }

    pub(super) fn new_row(
        &self,
        target: SshTarget,
        name: String,
        elevation: Option<Elevation>,
        now: Timestamp,
    ) -> HostSummary {
        let by_login = if target.user == "root" { Elevation::Root } else { Elevation::Sudo };
        HostSummary {
            id: HostId::from_random(self.random()),
            name,
            address: target.address,
            port: target.port,
            user: target.user,
            jump: None,
            key: None,
            labels: Vec::new(),
            elevation: elevation.unwrap_or(by_login),
            has_password: false,
            trust: Trust::Waiting { offered: Vec::new() },
            contact: Contact::Never,
            facts: None,
            cluster: None,
            operation: None,
            created_at: now,
        }
    }
}
