//! The records of deleted Kubernetes namespaces and CRDs. They have key names, so they are encrypted.

use crate::database::cells;
use crate::database::tx::RowReader;
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, Tx};
use quorate_domain::ClusterId;
use quorate_rules::keys::deletions::FolderRecord;
use secrecy::{ExposeSecret, SecretString};

const READ_ACTION: &str = "reading the deletions in Kubernetes";
const WRITE_ACTION: &str = "recording the deletions in Kubernetes";
pub(crate) const PURPOSE: &str = "deletions in Kubernetes";

fn encryption_context(cluster: &ClusterId) -> EncryptionContext<'_> {
    EncryptionContext { table: "kubernetes_deletions", row: cluster.as_str(), purpose: PURPOSE }
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn kubernetes_deletions(&self, cluster: &ClusterId) -> Result<Vec<FolderRecord>> {
        let query = sqlx::query("SELECT * FROM kubernetes_deletions WHERE cluster = ?").bind(cluster.as_str());
        let Some(row) = self.reader().optional(query, READ_ACTION).await? else { return Ok(Vec::new()) };
        let json = self.decrypt(encryption_context(cluster), &encrypted_from_row(&row)?)?;
        cells::from_json("sealed", json.expose_secret())
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Stores nothing if the cluster was removed.
    pub async fn set_kubernetes_deletions(&mut self, cluster: &ClusterId, records: &[FolderRecord]) -> Result<()> {
        let json = SecretString::from(cells::json("sealed", &records)?);
        let encrypted = self.encrypt(encryption_context(cluster), &json)?;
        let query =
            sqlx::query("INSERT OR REPLACE INTO kubernetes_deletions SELECT id, ?2, ?3 FROM clusters WHERE id = ?1");
        let query = query.bind(cluster.as_str()).bind(encrypted.key_id).bind(encrypted.bytes);
        self.execute(query, WRITE_ACTION).await.map(drop)
    }
}
