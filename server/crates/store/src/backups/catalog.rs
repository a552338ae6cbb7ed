//! Keeps the snapshot records in step with backup storage.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::backups::snapshots::{Snapshot, StorageScan, VaultLocation};
use quorate_domain::{ClusterId, ScheduleId, SnapshotId, VaultId};
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading the snapshot catalog";
const WRITE_ACTION: &str = "updating the snapshot catalog";

/// Backup storage without its usage, which is too costly to calculate every few seconds.
pub struct VaultStatus {
    pub id: VaultId,
    pub name: String,
    pub location: VaultLocation,
    /// Why the storage cannot be read.
    pub unavailable: Option<String>,
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn vault_statuses(&self) -> Result<Vec<VaultStatus>> {
        let query = sqlx::query(
            "SELECT id, name, place, iif(unavailable, problem, NULL) AS reason FROM vaults ORDER BY at, rowid",
        );
        let status = |row: &SqliteRow| {
            Ok(VaultStatus {
                id: row.parsed("id")?,
                name: row.cell("name")?,
                location: row.json("place")?,
                unavailable: row.cell("reason")?,
            })
        };
        self.reader().all(query, READ_ACTION).await?.iter().map(status).collect()
    }

    /// etcd's cluster IDs of the snapshots that belong to no registered cluster.
    pub async fn unattached_etcd_clusters(&self) -> Result<Vec<String>> {
        let query = sqlx::query(
            "SELECT DISTINCT etcd_cluster FROM snapshots
             WHERE cluster IS NULL AND state <> 'taking' AND (discovered OR origin ->> 'from' <> 'continuous')",
        );
        self.reader().all(query, READ_ACTION).await?.iter().map(|row| row.cell("etcd_cluster")).collect()
    }

    /// The number of snapshots that [`Tx::take_over_snapshots`] would change.
    pub async fn discovered_snapshot_count(&self, cluster: &ClusterId) -> Result<u32> {
        let query = sqlx::query(
            "SELECT COUNT(*) AS count FROM snapshots WHERE cluster = ? AND discovered AND origin ->> 'from' <> 'continuous'",
        );
        let row = self.reader().optional(query.bind(cluster.as_str()), READ_ACTION).await?;
        row.map_or(Ok(0), |row| row.unsigned("count"))
    }

    pub async fn vault_denies_deletion(&self, id: &VaultId) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM vaults WHERE id = ? AND last_scan ->> 'deletion_denied'");
        Ok(self.reader().optional(query.bind(id.as_str()), READ_ACTION).await?.is_some())
    }

    pub async fn default_vault_of(&self, cluster: &ClusterId) -> Result<Option<VaultId>> {
        let query = sqlx::query("SELECT default_vault FROM clusters WHERE id = ?").bind(cluster.as_str());
        self.reader().optional(query, READ_ACTION).await?.map_or(Ok(None), |row| row.parsed_opt("default_vault"))
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// The storage that any cluster has as its own default.
    pub async fn cluster_default_vaults(&mut self) -> Result<Vec<VaultId>> {
        let query = sqlx::query("SELECT DISTINCT default_vault FROM clusters WHERE default_vault IS NOT NULL");
        self.all(query, READ_ACTION).await?.iter().map(|row| row.parsed("default_vault")).collect()
    }

    pub async fn set_default_vault(&mut self, cluster: &ClusterId, vault: Option<&VaultId>) -> Result<()> {
        let query = sqlx::query("UPDATE clusters SET default_vault = ? WHERE id = ?");
        self.execute(query.bind(vault.map(VaultId::as_str)).bind(cluster.as_str()), "changing a cluster")
            .await
            .map(drop)
    }

    /// Clearing the storage's problem makes it available again.
    pub async fn mark_vault_unavailable(&mut self, id: &VaultId, problem: &str) -> Result<()> {
        let query = sqlx::query("UPDATE vaults SET unavailable = 1, problem = ? WHERE id = ?");
        self.execute(query.bind(problem).bind(id.as_str()), WRITE_ACTION).await.map(drop)
    }

    pub async fn set_vault_scan(&mut self, id: &VaultId, scan: &StorageScan) -> Result<()> {
        let query = sqlx::query("UPDATE vaults SET last_scan = ? WHERE id = ?");
        self.execute(query.bind(cells::json("last_scan", scan)?).bind(id.as_str()), WRITE_ACTION).await.map(drop)
    }

    /// Makes a snapshot good again, and suspends retention in its storage until the next scan.
    pub async fn record_denied_deletion(&mut self, snapshot: &Snapshot) -> Result<()> {
        let query =
            sqlx::query("UPDATE snapshots SET state = 'good', deleting = 0, problem = ? WHERE id = ? AND deleting");
        self.execute(query.bind(snapshot.problem.as_str()).bind(snapshot.id.as_str()), WRITE_ACTION).await?;

        let query = sqlx::query(
            "UPDATE vaults SET last_scan = json_set(last_scan, '$.deletion_denied', json('true')) WHERE id = ?",
        );
        self.execute(query.bind(snapshot.vault.as_str()), WRITE_ACTION).await.map(drop)
    }

    pub async fn set_snapshot_archived(&mut self, id: &SnapshotId, archived: bool) -> Result<()> {
        let query = sqlx::query("UPDATE snapshots SET archived = ? WHERE id = ?");
        self.execute(query.bind(archived).bind(id.as_str()), WRITE_ACTION).await.map(drop)
    }

    /// Returns false if the catalog has the snapshot already. A copy replaces an original that cannot be read.
    pub async fn insert_discovered_snapshot(&mut self, new: &Snapshot) -> Result<bool> {
        let query = sqlx::query(
            "SELECT vault <> ?2 AND (state = 'failed' AND NOT deleting OR vault IN (SELECT id FROM vaults WHERE unavailable)) AS is_lost
             FROM snapshots WHERE id = ?1 OR (vault = ?2 AND name = ?3) ORDER BY is_lost",
        );
        let query = query.bind(new.id.as_str()).bind(new.vault.as_str()).bind(new.name.as_str());
        if let Some(existing) = self.optional(query, READ_ACTION).await? {
            if !existing.cell::<bool>("is_lost")? {
                return Ok(false);
            }
            self.execute(sqlx::query("DELETE FROM snapshots WHERE id = ?").bind(new.id.as_str()), WRITE_ACTION).await?;
        }
        self.insert_snapshot(new).await.map(|()| true)
    }

    /// Marks a good snapshot as failed. If its expiry `is_expected`, an unprotected snapshot is forgotten instead.
    pub async fn record_missing_file(&mut self, id: &SnapshotId, is_expected: bool, problem: &str) -> Result<()> {
        let query = sqlx::query("DELETE FROM snapshots WHERE id = ? AND ? AND NOT protected AND NOT deleting");
        self.execute(query.bind(id.as_str()).bind(is_expected), WRITE_ACTION).await?;
        let query = sqlx::query("UPDATE snapshots SET state = 'failed', problem = ? WHERE id = ? AND state = 'good'");
        self.execute(query.bind(problem).bind(id.as_str()), WRITE_ACTION).await.map(drop)
    }

    /// Reverses [`Self::record_missing_file`].
    pub async fn record_returned_file(&mut self, id: &SnapshotId) -> Result<()> {
        let query = sqlx::query(
            "UPDATE snapshots SET state = 'good', problem = '' WHERE id = ? AND state = 'failed' AND NOT deleting",
        );
        self.execute(query.bind(id.as_str()), WRITE_ACTION).await.map(drop)
    }

    /// Sets the cluster of a snapshot. If it had none, the other snapshots of its former cluster follow it. Returns the
    /// number of snapshots.
    pub async fn set_snapshot_owner(&mut self, snapshot: &Snapshot, cluster: Option<&ClusterId>) -> Result<u64> {
        let query = sqlx::query(
            "UPDATE snapshots SET cluster = ?1, of_cluster = ?1
             WHERE state <> 'taking' AND cluster IS ?4
                 AND (id = ?2 OR of_cluster = ?3 AND (discovered OR origin ->> 'from' <> 'continuous'))",
        );
        let query = query.bind(cluster.map(ClusterId::as_str)).bind(snapshot.id.as_str());
        let query = query.bind(snapshot.roles_of.as_ref().map(ClusterId::as_str));
        self.execute(query.bind(snapshot.cluster.as_ref().map(ClusterId::as_str)), WRITE_ACTION).await
    }

    /// Makes a cluster's discovered snapshots this console's own. Those of an unknown schedule pass to `schedule`.
    pub async fn take_over_snapshots(&mut self, cluster: &ClusterId, schedule: &ScheduleId) -> Result<u64> {
        let query = sqlx::query(
            "UPDATE snapshots SET discovered = 0, origin = iif(
                origin ->> 'schedule' IN (SELECT id FROM snapshot_schedules), origin, json_replace(origin, '$.schedule', ?2))
             WHERE cluster = ?1 AND discovered AND origin ->> 'from' <> 'continuous'",
        );
        self.execute(query.bind(cluster.as_str()).bind(schedule.as_str()), WRITE_ACTION).await
    }
}
