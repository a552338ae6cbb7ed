//! Decides which cluster a snapshot belongs to, and whether retention may delete it.
//!
//! etcd derives its cluster ID from the peer URLs and the token, so unrelated clusters can share it. A snapshot changes
//! its owner only if the cluster also has its keys, or if an admin of the console confirms.

use super::locked;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::CoreError;
use crate::jobs::Jobs;
use crate::permit::{Permit, act, scope_of};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::plural::pluralize;
use quorate_domain::{Action, ClusterId, SnapshotId};
use quorate_store::SnapshotFilter;
use std::collections::BTreeMap;
use std::time::Duration;

const ATTACH_INTERVAL: Duration = Duration::from_secs(2);

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn start_ownership_job(&self, jobs: &Jobs) {
        jobs.every(
            "snapshot_ownership",
            ATTACH_INTERVAL,
            self,
            |service| async move { service.attach_snapshots().await },
        );
    }

    /// Attaches snapshots to a cluster that was adopted again.
    async fn attach_snapshots(&self) -> Result<(), CoreError> {
        let views = self.live()?.views();
        let mut owners: BTreeMap<SnapshotId, Vec<(Snapshot, ClusterRecord)>> = BTreeMap::new();
        let unattached = self.store.unattached_etcd_clusters().await?;
        for view in views.iter().filter(|view| view.cluster_id_hex.as_ref().is_some_and(|id| unattached.contains(id))) {
            let Some(record) = self.store.cluster(&view.id).await? else { continue };
            for snapshot in self.possible_snapshots_of(&record).await? {
                let has_keys = self.has_keys_of(&record.id, &snapshot).await;
                // Restrictions grant nothing, so they need no proof.
                if has_keys != Some(false) {
                    self.inherit_from_owner_of(&snapshot, &record, has_keys == Some(true)).await?;
                }
                if has_keys == Some(true) {
                    owners.entry(snapshot.id.clone()).or_default().push((snapshot, record.clone()));
                }
            }
        }

        for candidates in owners.values() {
            if let [(snapshot, record)] = candidates.as_slice() {
                let draft = AuditDraft::by_console("cluster.attach_snapshots", &record.name);
                self.change_owner(snapshot, Some(&record.id), draft).await?;
            }
        }
        Ok(())
    }

    /// Gives a cluster the access restrictions and the CAs of the removed cluster that `snapshot` belongs to.
    async fn inherit_from_owner_of(
        &self,
        snapshot: &Snapshot,
        record: &ClusterRecord,
        is_proven: bool,
    ) -> Result<(), CoreError> {
        let Some(predecessor) = &snapshot.roles_of else { return Ok(()) };

        // Inherit only once, so that an admin can lift a restriction.
        let marker = format!("inherited:{}:{predecessor}", record.id);
        if self.store.setting::<bool>(&marker).await?.is_none() {
            let mut tx = self.store.begin().await?;
            tx.inherit_restrictions(&record.id, predecessor).await?;
            tx.set_setting(&marker, &true).await?;
            let detail = format!("from the removed cluster {} ({predecessor})", snapshot.cluster_name);
            let draft = AuditDraft::by_console("cluster.inherit_restrictions", &record.name).detail(&detail);
            draft.write(&mut tx, self.now()).await?;
            tx.commit().await?;
        }
        self.pki.inherit_cas(record, predecessor, is_proven).await
    }

    /// The newest snapshot of each unregistered cluster that may be this cluster.
    async fn possible_snapshots_of(&self, record: &ClusterRecord) -> Result<Vec<Snapshot>, CoreError> {
        let etcd_cluster = self.clusters.latest_view(&record.id).ok().and_then(|view| view.cluster_id_hex.clone());
        let mut snapshots = self.store.newest_unattached_snapshots().await?;
        snapshots.retain(|snapshot| Some(&snapshot.etcd_cluster) == etcd_cluster.as_ref());
        // Two clusters that this console managed at the same time are different clusters.
        snapshots.retain(|snapshot| snapshot.discovered || snapshot.at <= record.created_at);

        let compared = locked(&self.snapshots.key_comparisons);
        snapshots.retain(|snapshot| compared.get(&(record.id.clone(), snapshot.id.clone())) != Some(&Some(false)));
        Ok(snapshots)
    }

    /// Whether the cluster had exactly the snapshot's keys at its revision. All new clusters agree on having no keys.
    async fn has_keys_of(&self, cluster: &ClusterId, snapshot: &Snapshot) -> Option<bool> {
        let expected = snapshot.content.as_ref().filter(|content| content.keys.0 > 0)?;
        let pair = (cluster.clone(), snapshot.id.clone());
        if let Some(known) = locked(&self.snapshots.key_comparisons).get(&pair) {
            return *known;
        }

        let client = self.connect_to_best_member(cluster).await.ok()?;
        let matches = quorate_etcd::content(&client, snapshot.revision).await.ok().map(|at| at.content == *expected);
        locked(&self.snapshots.key_comparisons).insert(pair, matches);
        matches
    }

    /// The snapshots that the caller could confirm as those of the permit's cluster, one for each former cluster.
    pub async fn attachable_snapshots(&self, permit: &Permit<act::ViewSnapshots>) -> Result<Vec<Snapshot>, CoreError> {
        let rights = &permit.actor().rights;
        let can_manage = |cluster: Option<&ClusterId>| rights.allows(Action::ManageSnapshots, &scope_of(cluster));
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;

        let mut snapshots = self.possible_snapshots_of(&record).await?;
        snapshots.retain(|row| can_manage(None) && can_manage(Some(&record.id)) && can_manage(row.owning_cluster()));
        Ok(snapshots)
    }

    /// Gives a snapshot to a cluster, or to none. The caller must be an admin of the console and of both clusters.
    pub async fn set_snapshot_owner(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &SnapshotId,
        cluster: Option<&ClusterId>,
    ) -> Result<Snapshot, CoreError> {
        permit.ensure_covers(None, || CoreError::not_found("snapshot", id))?;
        let snapshot = self.load_permitted_snapshot(permit, id).await?;
        if snapshot.state == SnapshotState::Taking {
            return Err(CoreError::conflict(format!("{} is still in progress; wait for it to finish", snapshot.name)));
        }

        let draft = match cluster {
            Some(cluster) => {
                permit.ensure_covers(Some(cluster), || CoreError::not_found("cluster", cluster))?;
                let record = self.clusters.load_cluster_record(cluster).await?;
                self.inherit_from_owner_of(&snapshot, &record, true).await?;
                AuditDraft::by(permit.actor(), "cluster.attach_snapshots", &record.name)
            }
            None if snapshot.cluster.is_none() => return Ok(snapshot),
            None => AuditDraft::by(permit.actor(), "snapshot.detach", &snapshot.name),
        };
        self.change_owner(&snapshot, cluster, draft).await?;
        self.publish_snapshot(id).await
    }

    async fn change_owner(
        &self,
        snapshot: &Snapshot,
        cluster: Option<&ClusterId>,
        draft: AuditDraft,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        let count = pluralize(tx.set_snapshot_owner(snapshot, cluster).await?, "snapshot");
        draft.detail(&format!("{count} of {}", snapshot.cluster_name)).write(&mut tx, self.now()).await?;
        tx.commit().await?;
        self.publish_newest(&SnapshotFilter { cluster: cluster.cloned(), ..Default::default() }).await
    }

    pub async fn discovered_snapshot_count(&self, permit: &Permit<act::ViewSnapshots>) -> Result<u32, CoreError> {
        Ok(self.store.discovered_snapshot_count(permit.cluster()?).await?)
    }

    /// Puts the discovered snapshots of the permit's cluster under retention, from its next scheduled snapshot on.
    pub async fn take_over_snapshots(&self, permit: &Permit<act::ManageSnapshots>) -> Result<(), CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let Some(schedule) = self.store.schedules_of_cluster(&record.id).await?.pop() else {
            return Err(CoreError::conflict(format!("{} has no retention rules; add a schedule first", record.name)));
        };

        let mut tx = self.store.begin().await?;
        let count = tx.take_over_snapshots(&record.id, &schedule.id).await?;
        let draft = AuditDraft::by(permit.actor(), "cluster.take_over_snapshots", &record.name);
        draft.detail(&pluralize(count, "snapshot")).write(&mut tx, self.now()).await?;
        tx.commit().await?;
        self.publish_newest(&SnapshotFilter { cluster: Some(record.id), ..Default::default() }).await
    }
}
