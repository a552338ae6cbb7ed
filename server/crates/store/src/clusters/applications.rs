//! The applications of clusters. Their passwords and keys are not stored.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::ClusterId;
use quorate_domain::clusters::applications::Application;
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading applications";

/// Selects the rows for `application_from_row`.
macro_rules! select_applications {
    ($rest:literal) => {
        sqlx::query(concat!(
            "SELECT *, (SELECT json_group_array(u.name) FROM etcd_user_names u
                 WHERE u.cluster = a.cluster AND u.application = a.name AND u.name != a.etcd_user) AS old_users
             FROM applications a ",
            $rest
        ))
    };
}

fn application_from_row(row: &SqliteRow) -> Result<(ClusterId, Application)> {
    let application = Application {
        name: row.cell("name")?,
        user: row.cell("etcd_user")?,
        old_users: row.json("old_users")?,
        client: row.variant("client")?,
        prefixes: row.json("prefixes")?,
        tls: row.cell("tls")?,
        issued_at: row.timestamp("issued_at")?,
    };
    Ok((row.parsed("cluster")?, application))
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The complete applications of one cluster or of all clusters, sorted by cluster and name. Their `old_users` include
    /// those that etcd no longer has.
    pub async fn applications(&self, cluster: Option<&ClusterId>) -> Result<Vec<(ClusterId, Application)>> {
        let query = match cluster {
            Some(id) => select_applications!("WHERE cluster = ? AND complete ORDER BY name").bind(id.as_str()),
            None => select_applications!("WHERE complete ORDER BY cluster, name"),
        };
        self.reader().all(query, READ_ACTION).await?.iter().map(application_from_row).collect()
    }

    /// The attempts to add an application that may have left a user or a role in etcd.
    pub async fn incomplete_applications(&self, cluster: &ClusterId) -> Result<Vec<Application>> {
        let query = select_applications!("WHERE cluster = ? AND NOT complete").bind(cluster.as_str());
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok(application_from_row(row)?.1)).collect()
    }

    /// Whether an application's user or a certificate has had this name.
    pub async fn was_user_name_used(&self, cluster: &ClusterId, name: &str) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM etcd_user_names WHERE cluster = ? AND name = ?");
        Ok(self.reader().optional(query.bind(cluster.as_str()).bind(name), READ_ACTION).await?.is_some())
    }

    /// Whether an application's user has had this name, and has it no longer.
    pub async fn is_old_application_user(&self, cluster: &ClusterId, name: &str) -> Result<bool> {
        let query = sqlx::query(
            "SELECT 1 FROM etcd_user_names WHERE cluster = ?1 AND name = ?2 AND application IS NOT NULL
                 AND NOT EXISTS (SELECT 1 FROM applications WHERE cluster = ?1 AND etcd_user = ?2)",
        );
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
            "INSERT OR REPLACE INTO applications (cluster, name, client, prefixes, tls, issued_at, complete, etcd_user)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(cluster.as_str())
        .bind(application.name.as_str())
        .bind(cells::variant_name("client", &application.client)?)
        .bind(cells::json("prefixes", &application.prefixes)?)
        .bind(application.tls)
        .bind(application.issued_at.0)
        .bind(is_complete)
        .bind(application.user.as_str());
        self.execute(query, "saving an application").await?;
        self.record_application_user(cluster, application).await
    }

    /// Remembers the name of the application's user, which counts as an old user unless the application is saved with it.
    pub async fn record_application_user(&mut self, cluster: &ClusterId, application: &Application) -> Result<()> {
        let query = sqlx::query("INSERT OR IGNORE INTO etcd_user_names VALUES (?, ?, ?, 0)").bind(cluster.as_str());
        let query = query.bind(application.user.as_str()).bind(application.name.as_str());
        self.execute(query, "saving a user's name").await.map(drop)
    }

    /// Remembers for good that a certificate logs in with this name.
    pub async fn record_common_name(&mut self, cluster: &ClusterId, name: &str) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO etcd_user_names VALUES (?, ?, NULL, 1) ON CONFLICT DO UPDATE SET in_certificate = 1",
        );
        self.execute(query.bind(cluster.as_str()).bind(name), "saving a user's name").await.map(drop)
    }

    /// Also retires the application's certificate, of which an incomplete application has none, and frees the names of
    /// its users that are in no certificate.
    pub async fn delete_application(&mut self, cluster: &ClusterId, name: &str) -> Result<()> {
        let query = sqlx::query(
            "DELETE FROM client_certificates WHERE cluster = ?1 AND name = ?2
                 AND EXISTS (SELECT 1 FROM applications WHERE cluster = ?1 AND name = ?2 AND complete)",
        );
        self.execute(query.bind(cluster.as_str()).bind(name), "deleting a certificate").await?;

        let query =
            sqlx::query("DELETE FROM etcd_user_names WHERE cluster = ? AND application = ? AND NOT in_certificate");
        self.execute(query.bind(cluster.as_str()).bind(name), "deleting the names of users").await?;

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
