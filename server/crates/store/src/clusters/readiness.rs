//! The settings of clusters that their readiness lists need.

use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store};
use quorate_domain::{ClusterId, VaultId};

#[quorate_macros::boxed_futures]
impl Store {
    /// For one cluster or all: whether the console reclaims space by itself, and the default storage that applies.
    pub async fn readiness_settings(
        &self,
        cluster: Option<&ClusterId>,
    ) -> Result<Vec<(ClusterId, (bool, Option<VaultId>))>> {
        let query = sqlx::query(
            "SELECT id, auto_reclaim, coalesce(default_vault, (SELECT id FROM vaults WHERE is_default)) AS vault
             FROM clusters WHERE ?1 IS NULL OR id = ?1",
        );
        let rows = self.reader().all(query.bind(cluster.map(ClusterId::as_str)), "reading cluster settings").await?;
        rows.iter().map(|row| Ok((row.parsed("id")?, (row.cell("auto_reclaim")?, row.parsed_opt("vault")?)))).collect()
    }
}
