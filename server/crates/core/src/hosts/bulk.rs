//! Filters and labels many hosts at once. A filter matches only what the actor may see. Labels change on all selected
//! hosts or on none.

use super::history;
use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::hosts::Hosts;
use crate::permit::{Permit, act};
use quorate_domain::hosts::HostSummary;
use quorate_domain::live::LiveMessage;
use quorate_domain::names::normalize_labels;
use quorate_domain::operations::bulk_hosts::{HostSelection, update_labels};
use quorate_domain::{HostId, Problem};

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Lists the hosts that match a filter, sorted by name.
    pub async fn filtered_hosts(
        &self,
        permit: &Permit<act::ViewHosts>,
        filter: &str,
    ) -> Result<Vec<HostSummary>, CoreError> {
        let selection = HostSelection { hosts: None, filter: Some(filter.to_owned()) };
        Ok(selection.select(self.hosts(permit).await?))
    }

    /// Lists all hosts, or the registered hosts in `only`, sorted by name. File contents are removed from their facts.
    pub async fn hosts_without_file_contents(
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

    /// Resolves a selection to hosts, redacted for `actor`. Fails if a host is not registered or nothing matches.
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

    /// Replaces the labels of a host, and returns them in normalized form.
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

    /// Adds the labels in `set` to the selected hosts, and removes the labels whose keys are in `drop`. Returns the
    /// number of changed hosts.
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
            history::record_host_changes(&mut tx, &before, &actor.label(), now).await?;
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
