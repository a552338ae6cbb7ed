//! The key counts and holds of snapshots. They contain folder names, so they are encrypted.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, Tx};
use quorate_domain::backups::snapshots::RetentionHold;
use quorate_domain::{ClusterId, SnapshotId};
use quorate_rules::backups::snapshots::{CountedSnapshot, SnapshotFolders};
use secrecy::{ExposeSecret, SecretString};
use std::collections::BTreeSet;

pub(crate) const PURPOSE: &str = "folders of a snapshot";
const READ_ACTION: &str = "reading the key counts of snapshots";

fn encryption_context(id: &SnapshotId) -> EncryptionContext<'_> {
    EncryptionContext { table: "snapshot_folders", row: id.as_str(), purpose: PURPOSE }
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn snapshot_folders(&self, id: &SnapshotId) -> Result<Option<SnapshotFolders>> {
        let query = sqlx::query("SELECT key_id, sealed FROM snapshot_folders WHERE snapshot = ?").bind(id.as_str());
        let Some(row) = self.reader().optional(query, READ_ACTION).await? else { return Ok(None) };
        let text = self.decrypt(encryption_context(id), &encrypted_from_row(&row)?)?;
        cells::from_json("sealed", text.expose_secret()).map(Some)
    }

    pub async fn counted_snapshot_ids(&self, cluster: &ClusterId) -> Result<BTreeSet<SnapshotId>> {
        let query = sqlx::query("SELECT id FROM snapshots JOIN snapshot_folders ON snapshot = id WHERE cluster = ?");
        self.reader().all(query.bind(cluster.as_str()), READ_ACTION).await?.iter().map(|row| row.parsed("id")).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// The snapshots to compare with `new`, and `new` itself, oldest first: the 100 newest that were taken from the
    /// cluster, and the held ones.
    pub async fn counted_snapshots(&mut self, cluster: &ClusterId, new: &SnapshotId) -> Result<Vec<CountedSnapshot>> {
        let query = sqlx::query(
            "SELECT id, at, is_usable, key_id, sealed FROM (
                 SELECT id, at, NOT refused AND NOT archived AND vault NOT IN (SELECT v.id FROM vaults v WHERE v.unavailable)
                         AS is_usable,
                     row_number() OVER (ORDER BY at DESC, rowid DESC) AS position
                 FROM snapshots
                 WHERE cluster = ?1 AND state = 'good' AND NOT discovered
                     AND origin ->> 'from' NOT IN ('upload', 'point_in_time', 'fenced')
                     AND EXISTS (SELECT 1 FROM snapshot_folders WHERE snapshot = snapshots.id)
             ) JOIN snapshot_folders ON snapshot = id
             WHERE position <= 100 OR hold IS NOT NULL OR id = ?2 ORDER BY position DESC",
        );

        let mut history = Vec::new();
        for row in self.all(query.bind(cluster.as_str()).bind(new.as_str()), READ_ACTION).await? {
            let id: SnapshotId = row.parsed("id")?;
            let text = self.decrypt(encryption_context(&id), &encrypted_from_row(&row)?)?;
            let folders = cells::from_json("sealed", text.expose_secret())?;
            history.push(CountedSnapshot { id, at: row.timestamp("at")?, is_usable: row.cell("is_usable")?, folders });
        }
        Ok(history)
    }

    pub async fn set_snapshot_folders(&mut self, id: &SnapshotId, folders: &SnapshotFolders) -> Result<()> {
        let encrypted = self.encrypt(encryption_context(id), &SecretString::from(cells::json("sealed", folders)?))?;
        let hold = folders
            .retention_hold()
            .map(|hold| cells::json("hold", &RetentionHold { folder: None, ..hold }))
            .transpose()?;
        let query =
            sqlx::query("INSERT OR REPLACE INTO snapshot_folders (snapshot, hold, key_id, sealed) VALUES (?, ?, ?, ?)");
        let query = query.bind(id.as_str()).bind(hold).bind(encrypted.key_id).bind(encrypted.bytes);
        self.execute(query, "saving the key counts of a snapshot").await.map(drop)
    }
}
