//! Cluster labels, saved filters and the last hour's metrics. Users see only their own filters.

use crate::audit::AuditDraft;
use crate::clusters::Clusters;
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use quorate_domain::clusters::fleet::{ClusterNotes, Filter, SavedFilter, normalize_managed_by, search_text};
use quorate_domain::clusters::{ClusterRecord, ClusterView};
use quorate_domain::monitoring::trend::Trend;
use quorate_domain::names::normalize_labels;
use quorate_domain::{ClusterId, HostId, Problem, ProblemKind};
use std::collections::BTreeMap;
use std::sync::Arc;

#[quorate_macros::boxed_futures]
impl Clusters {
    /// Returns the latest views of the clusters that match a filter.
    pub async fn filtered_fleet(
        &self,
        permit: &Permit<act::ViewClusters>,
        filter: &str,
    ) -> Result<Vec<ClusterView>, CoreError> {
        let mut views = Vec::new();
        for view in self.matching_clusters(permit, filter).await?.0 {
            views.push(self.clear_finished_operation(&view).await);
        }
        Ok(views)
    }

    /// Returns the clusters that match a filter, sorted by name, and the total number of visible clusters.
    pub async fn matching_clusters(
        &self,
        permit: &Permit<act::ViewClusters>,
        filter: &str,
    ) -> Result<(Vec<Arc<ClusterView>>, usize), CoreError> {
        let mut views = self.live()?.views();
        views.retain(|view| permit.actor().rights.can_see(&view.id));
        let (total, filter) = (views.len(), Filter::parse(filter));
        if !filter.is_empty() {
            let names: BTreeMap<_, _> = self.store.host_names().await?.into_iter().collect();
            let now = self.clock.now();
            views.retain(|view| {
                let hosts = view.members.iter().filter_map(|member| names.get_key_value(member.host.as_ref()?));
                let hosts: Vec<_> = hosts.map(|(id, name)| (id.clone(), name.clone())).collect();
                filter.matches(&view.notes.labels, &search_text(view, now, &hosts))
            });
        }
        Ok((views, total))
    }

    pub async fn host_names(&self, _permit: &Permit<act::ViewHosts>) -> Result<Vec<(HostId, String)>, CoreError> {
        Ok(self.store.host_names().await?)
    }

    /// Replaces the labels of the permit's cluster, and returns them in normalized form.
    pub async fn set_labels(
        &self,
        permit: &Permit<act::ConfigureClusters>,
        labels: &[String],
    ) -> Result<Vec<String>, CoreError> {
        let id = permit.cluster()?;
        let record = self.load_cluster_record(id).await?;
        let labels = normalize_labels(labels).map_err(|reason| Problem::field("labels", reason))?;
        let mut tx = self.store.begin().await?;
        tx.set_labels(id, &labels).await?;
        let detail = if labels.is_empty() { "none".to_owned() } else { labels.join(", ") };
        AuditDraft::by(permit.actor(), "cluster.labels", &record.name)
            .detail(&detail)
            .write(&mut tx, self.clock.now())
            .await?;
        let notes = tx.cluster_notes(id).await?;
        tx.commit().await?;
        self.publish_notes(id, notes);
        Ok(labels)
    }

    /// Records the other tool that manages the permit's cluster, and returns its trimmed name. An empty name clears it.
    pub async fn set_managed_by(
        &self,
        permit: &Permit<act::ConfigureClusters>,
        tool: &str,
    ) -> Result<String, CoreError> {
        let id = permit.cluster()?;
        let record = self.load_cluster_record(id).await?;
        let tool = normalize_managed_by(tool).map_err(|reason| Problem::field("managed_by", reason))?;
        let mut tx = self.store.begin().await?;
        tx.set_managed_by(id, &tool).await?;
        let detail = if tool.is_empty() { "none".to_owned() } else { tool.clone() };
        AuditDraft::by(permit.actor(), "cluster.managed_by", &record.name)
            .detail(&detail)
            .write(&mut tx, self.clock.now())
            .await?;
        let notes = tx.cluster_notes(id).await?;
        tx.commit().await?;
        self.publish_notes(id, notes);
        Ok(tool)
    }

    /// Lists the actor's saved filters, sorted by name.
    pub async fn saved_filters(&self, permit: &Permit<act::ViewClusters>) -> Result<Vec<SavedFilter>, CoreError> {
        Ok(self.store.saved_filters(&permit.actor().user).await?)
    }

    /// Saves a filter for the actor, replacing any with the same name. Returns all of the actor's filters.
    pub async fn save_filter(
        &self,
        permit: &Permit<act::ViewClusters>,
        filter: SavedFilter,
    ) -> Result<Vec<SavedFilter>, CoreError> {
        let filter = filter.normalize().map_err(Problem::invalid)?;
        let user = &permit.actor().user;
        let mut tx = self.store.begin().await?;
        tx.save_filter(user, &filter).await?;
        let filters = tx.saved_filters(user).await?;
        if filters.len() > SavedFilter::MAX_PER_USER {
            let title = format!("You have reached the limit of {} saved filters", SavedFilter::MAX_PER_USER);
            return Err(Problem::new(ProblemKind::Conflict, title).with_detail("Delete a filter first.").into());
        }
        let draft = AuditDraft::by(permit.actor(), "filter.save", &filter.name).detail(&filter.query);
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(filters)
    }

    /// Deletes one of the actor's filters and returns the remaining ones.
    pub async fn delete_filter(
        &self,
        permit: &Permit<act::ViewClusters>,
        name: &str,
    ) -> Result<Vec<SavedFilter>, CoreError> {
        let user = &permit.actor().user;
        let mut tx = self.store.begin().await?;
        tx.delete_filter(user, name).await?;
        let remaining = tx.saved_filters(user).await?;
        AuditDraft::by(permit.actor(), "filter.delete", name).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(remaining)
    }

    /// Returns the last hour of metrics for the permit's cluster. `step_seconds` is rounded to a multiple of ten,
    /// between ten seconds and 30 minutes.
    pub async fn trend(&self, permit: &Permit<act::ViewClusters>, step_seconds: u32) -> Result<Trend, CoreError> {
        let id = self.cluster(permit).await?.id;
        let trend = self.live()?.trend(&id, step_seconds);
        trend.ok_or_else(|| CoreError::not_found("cluster", &id))
    }

    /// Starts polling all stored clusters. Loads their labels and maintenance windows in bulk, because a query per
    /// cluster would exhaust the database connections in a large fleet.
    pub(crate) async fn start_polling_all_clusters(&self) -> Result<(), CoreError> {
        let mut notes = self.store.all_cluster_notes().await?;
        let with_notes = |record: ClusterRecord| {
            let notes = notes.remove(&record.id).unwrap_or_default();
            (record, notes)
        };
        let clusters = self.store.clusters().await?.into_iter().map(with_notes).collect();
        self.live()?.add_all(clusters);
        Ok(())
    }

    pub(crate) fn publish_notes(&self, id: &ClusterId, notes: ClusterNotes) {
        if let Ok(live) = self.live() {
            live.set_notes(id, notes);
        }
    }

    /// Loads and publishes the labels and maintenance window of a newly polled cluster in the background.
    pub(crate) fn spawn_notes_publish(&self, id: &ClusterId) {
        let (service, id) = (self.clone(), id.clone());
        tokio::spawn(async move {
            match service.store.cluster_notes(&id).await {
                Ok(notes) => service.publish_notes(&id, notes),
                Err(error) => {
                    tracing::warn!(cluster = %id, error = chain(&error), "cannot read the labels and maintenance window of a cluster")
                }
            }
        });
    }
}
