//! Records that the database was restored from a console backup, and which clusters have changed since that backup.

use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::backups::console_backup::ConsoleRestore;
use quorate_domain::live::LiveMessage;
use quorate_domain::{ClusterId, HostTaskId};
use quorate_rules::backups::protection::{changes_since_backup, is_listed};
use quorate_rules::clusters::expected::is_comparable;
use quorate_store::Tx;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};

pub(crate) const RESTORED_SETTING: &str = "restored";

#[derive(Serialize, Deserialize)]
pub(crate) struct RestoreMarker {
    pub restored: ConsoleRestore,
    /// The cleanup tasks on hosts that were pending in the backup. They do not run until a user confirms them.
    pub host_tasks: Vec<HostTaskId>,
    /// The clusters whose records are not known to be current, each with etcd's cluster ID from its newest snapshot.
    #[serde(default)]
    pub behind: BTreeMap<ClusterId, Option<String>>,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Returns the console backup that this database was restored from, if any.
    pub(crate) async fn restored(&self) -> Result<Option<ConsoleRestore>, CoreError> {
        let marker: Option<RestoreMarker> = self.store.setting(RESTORED_SETTING).await?;
        Ok(marker.map(|marker| marker.restored))
    }

    /// Two consoles do not see each other's locks, so each could take down another host of one cluster.
    pub(crate) async fn ensure_only_console(&self) -> Result<(), CoreError> {
        if self.restored().await?.is_some_and(|restored| restored.awaits_confirmation) {
            return Err(CoreError::conflict(
                "This console was restored from a backup, and locks or reboots no host until an admin confirms that the \
                 old console is gone. Confirm under Settings → Console backups, or run `quorate ctl confirm-restore`",
            ));
        }
        Ok(())
    }

    /// Records that the console from which this one was restored no longer runs.
    pub async fn confirm_restore(&self, permit: &Permit<act::ManageHosts>) -> Result<ConsoleRestore, CoreError> {
        let mut tx = self.store.begin().await?;
        let Some(mut marker) = tx.setting::<RestoreMarker>(RESTORED_SETTING).await? else {
            return Err(CoreError::conflict(
                "This console was not restored from a backup, so it needs no confirmation",
            ));
        };

        marker.restored.awaits_confirmation = false;
        tx.set_setting(RESTORED_SETTING, &marker).await?;
        AuditDraft::by(permit.actor(), "console.confirm_restore", "console").write(&mut tx, self.now()).await?;
        tx.commit().await?;

        self.publish(LiveMessage::ConsoleBackups);
        Ok(marker.restored)
    }

    pub(crate) async fn predates_restore(&self, task: &HostTaskId) -> Result<bool, CoreError> {
        let marker: Option<RestoreMarker> = self.store.setting(RESTORED_SETTING).await?;
        Ok(marker.is_some_and(|marker| marker.host_tasks.contains(task)))
    }

    pub(crate) async fn clusters_behind(&self) -> Result<BTreeMap<ClusterId, Option<String>>, CoreError> {
        let marker: Option<RestoreMarker> = self.store.setting(RESTORED_SETTING).await?;
        Ok(marker.map(|marker| marker.behind).unwrap_or_default())
    }

    /// While this is true, no scheduled job may change the cluster's hosts or delete its backups.
    pub(crate) async fn is_behind(&self, cluster: &ClusterId) -> Result<bool, CoreError> {
        Ok(self.clusters_behind().await?.contains_key(cluster))
    }

    /// Releases the clusters that match their records, and returns the changes of the others.
    pub(crate) async fn compare_restored_records(&self) -> Result<HashMap<ClusterId, Vec<String>>, CoreError> {
        let (mut changed, mut current) = (HashMap::new(), Vec::new());
        for (id, etcd_cluster) in self.clusters_behind().await? {
            let changes = match (self.store.cluster(&id).await?, self.clusters.latest_view(&id)) {
                (None, _) => Vec::new(),
                (Some(record), Ok(view)) if view.has_poll_result() => {
                    changes_since_backup(&record, &view, etcd_cluster.as_deref())
                }
                _ => continue,
            };
            if changes.is_empty() { current.push(id) } else { _ = changed.insert(id, changes) }
        }

        if !current.is_empty() {
            let mut tx = self.store.begin().await?;
            release(&mut tx, &current).await?;
            tx.commit().await?;
        }
        Ok(changed)
    }

    /// Resumes the scheduled jobs of the permit's cluster, and drops the records of members that have left it.
    pub async fn accept_changes(&self, permit: &Permit<act::ManageSnapshots>) -> Result<(), CoreError> {
        let id = permit.cluster()?;
        let view = self.clusters.latest_view(id)?;
        let Some(etcd_cluster) = self.clusters_behind().await?.remove(id) else {
            return Err(CoreError::conflict(format!("{} has no changes to accept", view.name)));
        };

        let mut tx = self.store.begin().await?;
        if let Some(operation) = tx.unfinished_operation_on(id).await? {
            return Err(CoreError::conflict(format!("Operation {} is in progress; finish it first", operation.id)));
        }
        let mut record = tx.cluster(id).await?.ok_or_else(|| CoreError::not_found("cluster", id))?;
        let changes = changes_since_backup(&record, &view, etcd_cluster.as_deref()).join(" ");

        // The poller needs at least one recorded address after a restart.
        if is_comparable(&view) && record.members.iter().any(|member| is_listed(&view, member)) {
            record.members.retain(|member| is_listed(&view, member));
            tx.set_cluster_members(id, &record.members).await?;
        }
        release(&mut tx, std::slice::from_ref(id)).await?;
        AuditDraft::by(permit.actor(), "cluster.accept_changes", &record.name)
            .detail(&changes)
            .write(&mut tx, self.now())
            .await?;
        tx.commit().await?;

        self.live()?.set_record(record);
        Ok(())
    }
}

async fn release(tx: &mut Tx, clusters: &[ClusterId]) -> Result<(), CoreError> {
    let Some(mut marker) = tx.setting::<RestoreMarker>(RESTORED_SETTING).await? else { return Ok(()) };
    marker.behind.retain(|id, _| !clusters.contains(id));
    Ok(tx.set_setting(RESTORED_SETTING, &marker).await?)
}
