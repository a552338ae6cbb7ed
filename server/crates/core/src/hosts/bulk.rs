//! Many hosts at once: found by a filter, labelled together. Invariant: a filter sees of a host what its reader sees; labels are changed
//! on all hosts that were meant, or on none.

use super::history;
use crate::{
    actor::Actor,
    audit::AuditDraft,
    error::CoreError,
    hosts::Hosts,
    permit::{Permit, act},
};
use quorate_domain::{
    HostId, Problem,
    fleet::{HostSelection, normalize_labels, update_labels},
    host::HostSummary,
    live::LiveMessage,
};

impl Hosts {
    /// The hosts that a filter lets through, by name.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn filtered_hosts(
        &self,
        permit: &Permit<act::ViewHosts>,
        filter: &str,
    ) -> Result<Vec<HostSummary>, CoreError> {
        let selection = HostSelection { hosts: None, filter: Some(filter.to_owned()) };
        Ok(selection.select(self.hosts(permit).await?))
    }

    /// All hosts, or those of `only` that are registered, as lists show them: by name, and without the texts of files that their facts
    /// have.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn listed_hosts(
        &self,
        permit: &Permit<act::ViewHosts>,
        only: Option<&[HostId]>,
    ) -> Result<Vec<HostSummary>, CoreError> {
        let mut hosts = self.hosts(permit).await?;
        hosts.retain(|host| only.is_none_or(|only| only.contains(&host.id)));
        for facts in hosts.iter_mut().filter_map(|host| host.facts.as_mut()) {
            (facts.etcd.conf, facts.etcd.unit, facts.etcd.drop_in) = (None, None, None);
        }
        Ok(hosts)
    }

    /// The hosts that are meant, as `actor` sees them.
    ///
    /// # Errors
    /// `NotFound` for a host that is not registered; `Invalid` at `filter` where none is left.
    pub(super) async fn selected_hosts(
        &self,
        actor: &Actor,
        selection: &HostSelection,
    ) -> Result<Vec<HostSummary>, CoreError> {
        let hosts = self.redact_hosts(actor, self.store.hosts().await?).await?;
        let unknown = |id: &&HostId| hosts.iter().all(|host| host.id != **id);
        if let Some(id) = selection.hosts.iter().flatten().find(unknown) {
            return Err(CoreError::not_found("host", id));
        }
        let selected = selection.select(hosts);
        if selected.is_empty() {
            return Err(Problem::field("filter", "No hosts match the filter").into());
        }
        Ok(selected)
    }

    /// Replaces the labels of a host, and answers them as they are kept.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` at `labels`.
    pub async fn set_host_labels(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
        labels: &[String],
    ) -> Result<Vec<String>, CoreError> {
        let labels = normalize_labels(labels).map_err(|reason| Problem::field("labels", reason))?;
        let host = self.host_summary(id).await?;
        self.relabel(permit.actor(), vec![(host, labels.clone())]).await?;
        Ok(labels)
    }

    /// Gives the hosts that are meant the labels of `set`, and takes those with the keys of `drop` from them. Answers how many hosts
    /// have others than before.
    ///
    /// # Errors
    /// `NotFound` for a host that is not registered; `Invalid` at `set`, `drop` or `filter`.
    pub async fn label_hosts(
        &self,
        permit: &Permit<act::ManageHosts>,
        selection: &HostSelection,
        set: &[String],
        drop: &[String],
    ) -> Result<u32, CoreError> {
        if set.iter().chain(drop).all(|entry| entry.trim().is_empty()) {
            return Err(Problem::field("set", "Specify labels to set or label keys to remove").into());
        }
        if let Some(label) = drop.iter().find(|key| key.contains('=')) {
            return Err(
                Problem::field("drop", format!("“{label}” includes a value; specify only the label key")).into()
            );
        }
        let mut changes = Vec::new();
        for host in self.selected_hosts(permit.actor(), selection).await? {
            let labels = update_labels(&host.labels, set, drop).map_err(|reason| Problem::field("set", reason))?;
            if labels != host.labels {
                changes.push((host, labels));
            }
        }
        let changed = u32::try_from(changes.len()).unwrap_or(u32::MAX);
        self.relabel(permit.actor(), changes).await?;
        Ok(changed)
    }

    async fn relabel(&self, actor: &Actor, changes: Vec<(HostSummary, Vec<String>)>) -> Result<(), CoreError> {
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        for (host, labels) in &changes {
            let before = history::load_host(&mut tx, &host.id).await?;
            tx.set_host_labels(&host.id, labels).await?;
            history::record_changes(&mut tx, &before, &actor.label(), now).await?;
            let detail = if labels.is_empty() { "none".to_owned() } else { labels.join(", ") };
            AuditDraft::by(actor, "host.labels", &host.name).detail(&detail).write(&mut tx, now).await?;
        }
        tx.commit().await?;
        for (host, _) in changes {
            self.publish(LiveMessage::HostChanged { host: host.id });
        }
        Ok(())
    }
}
