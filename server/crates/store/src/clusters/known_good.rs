//! The files with which the members of a cluster last worked, as one encrypted document. `operations` defines its shape.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, Tx};
use quorate_domain::operations::OperationKind;
use quorate_domain::{ClusterId, Timestamp};
use secrecy::{ExposeSecret, SecretString};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::ops::RangeInclusive;

pub(crate) const PURPOSE: &str = "proven files";

fn encryption_context(cluster: &ClusterId) -> EncryptionContext<'_> {
    EncryptionContext { table: "proven_files", row: cluster.as_str(), purpose: PURPOSE }
}

#[quorate_macros::boxed_futures]
impl Store {
    /// When the latest successful operation of each kind ran on a cluster.
    pub async fn latest_successes(
        &self,
        cluster: &ClusterId,
    ) -> Result<Vec<(OperationKind, RangeInclusive<Timestamp>)>> {
        // SQLite takes the other columns from the row with the maximum.
        let query = sqlx::query(
            "SELECT kind, started_at, updated_at, max(seq) FROM operations
             WHERE cluster = ? AND state = 'done' GROUP BY kind",
        );
        let mut successes = Vec::new();
        for row in self.reader().all(query.bind(cluster.as_str()), "reading operations").await? {
            let span = row.timestamp("started_at")?..=row.timestamp("updated_at")?;
            successes.extend(OperationKind::parse(row.cell("kind")?).map(|kind| (kind, span)));
        }
        Ok(successes)
    }
}

impl Store {
    /// A document of another shape counts as empty, because the next inspection of a healthy cluster replaces it.
    pub async fn known_good_files<T: DeserializeOwned + Default>(&self, cluster: &ClusterId) -> Result<T> {
        let query = sqlx::query("SELECT key_id, sealed FROM proven_files WHERE cluster = ?").bind(cluster.as_str());
        let Some(row) = self.reader().optional(query, "reading the files that worked").await? else {
            return Ok(T::default());
        };
        let json = self.decrypt(encryption_context(cluster), &encrypted_from_row(&row)?)?;
        Ok(serde_json::from_str(json.expose_secret()).unwrap_or_default())
    }
}

impl Tx {
    /// Stores nothing if the cluster was removed.
    pub async fn set_known_good_files<T: Serialize + Sync>(&mut self, cluster: &ClusterId, files: &T) -> Result<()> {
        let encrypted = self.encrypt(encryption_context(cluster), &SecretString::from(cells::json("files", files)?))?;
        let query = sqlx::query("INSERT OR REPLACE INTO proven_files SELECT id, ?, ? FROM clusters WHERE id = ?");
        let query = query.bind(encrypted.key_id).bind(encrypted.bytes).bind(cluster.as_str());
        self.execute(query, "recording the files that work").await.map(drop)
    }
}
