//! The applications of clusters. Their passwords and keys are not stored.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::ClusterId;
use quorate_domain::clusters::applications::Application;
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading applications";

fn application_from_row(row: &SqliteRow) -> Result<(ClusterId, Application)> {
    let application = Application {
        name: row.cell("name")?,
        client: row.variant("client")?,
        prefixes: row.json("prefixes")?,
        tls: row.cell("tls")?,
        issued_at: row.timestamp("issued_at")?,
    };
    Ok((row.parsed("cluster")?, application))
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The complete applications of one cluster or of all clusters, sorted by cluster and name.
    pub async fn applications(&self, cluster: Option<&ClusterId>) -> Result<Vec<(ClusterId, Application)>> {
        let query = match cluster {
            Some(id) => {
                sqlx::query("SELECT * FROM applications WHERE cluster = ? AND complete ORDER BY name").bind(id.as_str())
            }
            None => sqlx::query("SELECT * FROM applications WHERE complete ORDER BY cluster, name"),
        };
        self.reader().all(query, READ_ACTION).await?.iter().map(application_from_row).collect()
    }

    /// Whether an attempt to add this application may have left its user or role in etcd.
    pub async fn has_incomplete_application(&self, cluster: &ClusterId, name: &str) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM applications WHERE cluster = ? AND name = ? AND NOT complete");
        Ok(self.reader().optional(query.bind(cluster.as_str()).bind(name), READ_ACTION).await?.is_some())
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn put_application(
        &mut self,
        cluster: &ClusterId,
        application: &Application,
        is_complete: bool,
    ) -> Result<()> {
        let query = sqlx::query(
            "INSERT OR REPLACE INTO applications (cluster, name, client, prefixes, tls, issued_at, complete)
             VALUES (?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(cluster.as_str())
        .bind(application.name.as_str())
        .bind(cells::variant_name("client", &application.client)?)
        .bind(cells::json("prefixes", &application.prefixes)?)
        .bind(application.tls)
        .bind(application.issued_at.0)
        .bind(is_complete);
        self.execute(query, "saving an application").await.map(drop)
    }

    /// Also retires the application's certificate. An incomplete application has none.
    pub async fn delete_application(&mut self, cluster: &ClusterId, name: &str) -> Result<()> {
        let query = sqlx::query(
            "DELETE FROM client_certificates WHERE cluster = ?1 AND name = ?2
                 AND EXISTS (SELECT 1 FROM applications WHERE cluster = ?1 AND name = ?2 AND complete)",
        );
        self.execute(query.bind(cluster.as_str()).bind(name), "deleting a certificate").await?;

        let query = sqlx::query("DELETE FROM applications WHERE cluster = ? AND name = ?");
        self.execute(query.bind(cluster.as_str()).bind(name), "deleting an application").await.map(drop)
    }

    /// Whether a client has a certificate from the cluster's CA, or is about to get one.
    pub async fn has_client_certificates(&mut self, cluster: &ClusterId) -> Result<bool> {
        let query = sqlx::query(
            "SELECT 1 FROM client_certificates WHERE cluster = ?1
             UNION ALL SELECT 1 FROM applications WHERE cluster = ?1 AND tls",
        );
        Ok(self.optional(query.bind(cluster.as_str()), READ_ACTION).await?.is_some())
    }
}
