//! The authentication and TLS that each cluster has had, and the backup keys that have no copy.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::ClusterId;
use quorate_rules::monitoring::findings::Protections;
use std::collections::HashMap;

const READ_ACTION: &str = "reading the protections of clusters";

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn protections(&self, cluster: &ClusterId) -> Result<Protections> {
        let query = sqlx::query("SELECT protections FROM clusters WHERE id = ?").bind(cluster.as_str());
        let row = self.reader().optional(query, READ_ACTION).await?;
        row.map_or_else(|| Ok(Protections::default()), |row| row.json("protections"))
    }

    /// The records that have a lost protection.
    pub async fn lost_protections(&self) -> Result<HashMap<ClusterId, Protections>> {
        let query = sqlx::query("SELECT id, protections FROM clusters WHERE protections -> 'lost' <> '{}'");
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("id")?, row.json("protections")?))).collect()
    }

    /// The names of the storage locations whose generated identity nobody has saved.
    pub async fn vaults_with_unsaved_identity(&self) -> Result<Vec<String>> {
        let query = sqlx::query("SELECT name FROM vaults WHERE identity_unsaved ORDER BY name");
        self.reader().all(query, "reading backup storage").await?.iter().map(|row| row.cell("name")).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn set_protections(&mut self, cluster: &ClusterId, protections: &Protections) -> Result<()> {
        let query = sqlx::query("UPDATE clusters SET protections = ? WHERE id = ?")
            .bind(cells::json("protections", protections)?);
        self.execute(query.bind(cluster.as_str()), "recording the protections of a cluster").await.map(drop)
    }
}
