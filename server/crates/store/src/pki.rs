//! A cluster's CAs and uploaded member certificates. Their private keys are encrypted.

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::clusters::Scheme;
use quorate_domain::pki::CaSlot;
use quorate_domain::{ClusterId, SecretId, SnapshotId, Timestamp};
use secrecy::SecretString;

pub(crate) const PURPOSE: &str = "private key of a certificate";
const MEMBER_PREFIX: &str = "member:";
const READ_ACTION: &str = "reading certificates";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateName {
    Ca(CaSlot),
    /// The uploaded certificate of this member.
    Member(String),
}

impl CertificateName {
    fn text(&self) -> String {
        match self {
            Self::Ca(slot) => slot.as_str().to_owned(),
            Self::Member(member) => format!("{MEMBER_PREFIX}{member}"),
        }
    }

    fn parse(text: &str) -> Self {
        match text.strip_prefix(MEMBER_PREFIX) {
            Some(member) => Self::Member(member.to_owned()),
            None if text == CaSlot::Next.as_str() => Self::Ca(CaSlot::Next),
            None => Self::Ca(CaSlot::Current),
        }
    }
}

pub(crate) fn row_id(cluster: &str, name: &str) -> String {
    format!("{cluster}/{name}")
}

fn encryption_context(row: &str) -> EncryptionContext<'_> {
    EncryptionContext { table: "cluster_certificates", row, purpose: PURPOSE }
}

fn select_certificate(cluster: &ClusterId, name: &CertificateName) -> (Query, String) {
    let query =
        sqlx::query("SELECT certificate, key_id, sealed FROM cluster_certificates WHERE cluster = ? AND name = ?");
    (query.bind(cluster.as_str()).bind(name.text()), row_id(cluster.as_str(), &name.text()))
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The certificates of a cluster in PEM, without their keys.
    pub async fn certificates(&self, cluster: &ClusterId) -> Result<Vec<(CertificateName, String)>> {
        let query = sqlx::query("SELECT name, certificate FROM cluster_certificates WHERE cluster = ?");
        let rows = self.reader().all(query.bind(cluster.as_str()), READ_ACTION).await?;
        rows.iter()
            .map(|row| Ok((CertificateName::parse(&row.cell::<String>("name")?), row.cell("certificate")?)))
            .collect()
    }

    /// Whether only `snapshot` keeps the CA key of a cluster that was removed, but not uninstalled.
    pub async fn is_last_snapshot_with_ca_key(&self, snapshot: &SnapshotId) -> Result<bool> {
        let query = sqlx::query(
            "SELECT 1 FROM snapshots s CROSS JOIN cluster_certificates c ON c.cluster = s.of_cluster
             WHERE s.id = ?1 AND s.cluster IS NULL
                 AND s.id = (SELECT group_concat(id) FROM snapshots WHERE of_cluster = s.of_cluster AND state = 'good'
                     AND (discovered OR origin ->> 'from' <> 'continuous'))
                 AND c.certificate NOT IN (SELECT certificate FROM cluster_certificates
                     WHERE cluster IN (SELECT id FROM clusters))
                 AND NOT EXISTS (SELECT 1 FROM operations o
                     WHERE o.cluster = c.cluster AND o.kind = 'uninstall_cluster' AND o.state = 'done')
             LIMIT 1",
        );
        Ok(self.reader().optional(query.bind(snapshot.as_str()), READ_ACTION).await?.is_some())
    }

    /// The other registered clusters that have one of the CAs of `cluster`.
    pub async fn clusters_sharing_a_ca_with(&self, cluster: &ClusterId) -> Result<Vec<ClusterId>> {
        let query = sqlx::query(
            "SELECT DISTINCT cluster FROM cluster_certificates WHERE cluster != ?1 AND cluster IN (SELECT id FROM clusters)
                 AND certificate IN (SELECT certificate FROM cluster_certificates WHERE cluster = ?1 AND instr(name, ?2) != 1)",
        );
        let rows = self.reader().all(query.bind(cluster.as_str()).bind(MEMBER_PREFIX), READ_ACTION).await?;
        rows.iter().map(|row| row.parsed("cluster")).collect()
    }

    pub async fn certificate_with_key(
        &self,
        cluster: &ClusterId,
        name: &CertificateName,
    ) -> Result<Option<(String, SecretString)>> {
        let (query, row_id) = select_certificate(cluster, name);
        let Some(row) = self.reader().optional(query, READ_ACTION).await? else { return Ok(None) };
        Ok(Some((row.cell("certificate")?, self.decrypt(encryption_context(&row_id), &encrypted_from_row(&row)?)?)))
    }

    /// The cluster, name and expiry of the newest client certificate of each name, of one cluster or of all clusters.
    pub async fn client_certificates(
        &self,
        cluster: Option<&ClusterId>,
    ) -> Result<Vec<(ClusterId, String, Timestamp)>> {
        let query = match cluster {
            Some(id) => sqlx::query(
                "SELECT cluster, name, max(not_after) AS not_after FROM client_certificates
                 WHERE cluster = ? GROUP BY name",
            )
            .bind(id.as_str()),
            None => sqlx::query(
                "SELECT cluster, name, max(not_after) AS not_after FROM client_certificates GROUP BY cluster, name",
            ),
        };
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("cluster")?, row.cell("name")?, row.timestamp("not_after")?))).collect()
    }

    /// The cluster and the error of each renewal by `actor` that failed and was rolled back after `since`, oldest first.
    /// A later successful renewal or CA rotation, or disabling automatic renewal, removes it from the list.
    pub async fn failed_renewals(&self, actor: &str, since: Timestamp) -> Result<Vec<(ClusterId, String)>> {
        let query = sqlx::query(
            "SELECT o.cluster, l.detail FROM operations o INDEXED BY operations_by_update
             CROSS JOIN clusters c ON c.id = o.cluster AND c.auto_renew
             CROSS JOIN operation_log l ON l.operation = o.id AND l.kind = 'failed'
             WHERE o.updated_at > ? AND o.kind = 'renew_certificates' AND o.state = 'unwound' AND o.actor = ?
                 AND NOT EXISTS (SELECT 1 FROM operations later WHERE later.cluster = o.cluster AND later.seq > o.seq
                     AND later.kind IN ('renew_certificates', 'rotate_ca') AND later.state = 'done')
             ORDER BY o.seq, l.seq",
        );
        let rows = self.reader().all(query.bind(since.0).bind(actor), "reading failed renewals").await?;
        rows.iter().map(|row| Ok((row.parsed("cluster")?, row.cell("detail")?))).collect()
    }

    /// Whether a cluster's certificates are renewed automatically. True for a cluster that is not registered yet.
    pub async fn auto_renew(&self, cluster: &ClusterId) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM clusters WHERE id = ? AND NOT auto_renew").bind(cluster.as_str());
        Ok(self.reader().optional(query, READ_ACTION).await?.is_none())
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// A certificate with its decrypted key, as this transaction sees it.
    pub async fn certificate_with_key(
        &mut self,
        cluster: &ClusterId,
        name: &CertificateName,
    ) -> Result<Option<(String, SecretString)>> {
        let (query, row_id) = select_certificate(cluster, name);
        let Some(row) = self.optional(query, READ_ACTION).await? else { return Ok(None) };
        Ok(Some((row.cell("certificate")?, self.decrypt(encryption_context(&row_id), &encrypted_from_row(&row)?)?)))
    }

    pub async fn put_certificate(
        &mut self,
        cluster: &ClusterId,
        name: &CertificateName,
        certificate: &str,
        key: &SecretString,
    ) -> Result<()> {
        let key = self.encrypt(encryption_context(&row_id(cluster.as_str(), &name.text())), key)?;
        let query = sqlx::query(
            "INSERT OR REPLACE INTO cluster_certificates (cluster, name, certificate, key_id, sealed)
             VALUES (?, ?, ?, ?, ?)",
        );
        let query = query.bind(cluster.as_str()).bind(name.text()).bind(certificate).bind(key.key_id).bind(key.bytes);
        self.execute(query, "saving a certificate").await.map(drop)
    }

    /// Deletes a certificate with its key. Returns whether it existed.
    pub async fn delete_certificate(&mut self, cluster: &ClusterId, name: &CertificateName) -> Result<bool> {
        let query = sqlx::query("DELETE FROM cluster_certificates WHERE cluster = ? AND name = ?");
        Ok(self.execute(query.bind(cluster.as_str()).bind(name.text()), "deleting a certificate").await? > 0)
    }

    pub async fn delete_certificates(&mut self, cluster: &ClusterId) -> Result<()> {
        let query = sqlx::query("DELETE FROM cluster_certificates WHERE cluster = ?").bind(cluster.as_str());
        self.execute(query, "deleting certificates").await.map(drop)
    }

    /// Keeps only the CAs, and only if the cluster has snapshots.
    pub(crate) async fn delete_certificates_of_removed_cluster(&mut self, cluster: &ClusterId) -> Result<()> {
        let query = sqlx::query(
            "DELETE FROM cluster_certificates WHERE cluster = ?1
                 AND (instr(name, ?2) = 1 OR NOT EXISTS (SELECT 1 FROM snapshots WHERE of_cluster = ?1))",
        );
        self.execute(query.bind(cluster.as_str()).bind(MEMBER_PREFIX), "deleting certificates").await.map(drop)
    }

    pub async fn put_client_certificate(
        &mut self,
        cluster: &ClusterId,
        name: &str,
        ca: CaSlot,
        not_after: Timestamp,
    ) -> Result<()> {
        let query = sqlx::query(
            "INSERT OR REPLACE INTO client_certificates (cluster, name, ca, not_after) VALUES (?, ?, ?, ?)",
        );
        let query = query.bind(cluster.as_str()).bind(name).bind(ca.as_str()).bind(not_after.0);
        self.execute(query, "saving a certificate").await.map(drop)
    }

    /// Keeps only the client certificates from the CA in `kept`, which is the current CA from now on.
    pub async fn keep_client_certificates_of(&mut self, cluster: &ClusterId, kept: CaSlot) -> Result<()> {
        let query = sqlx::query("DELETE FROM client_certificates WHERE cluster = ? AND ca != ?");
        self.execute(query.bind(cluster.as_str()).bind(kept.as_str()), "deleting certificates").await?;

        let query = sqlx::query("UPDATE client_certificates SET ca = ? WHERE cluster = ?");
        self.execute(query.bind(CaSlot::Current.as_str()).bind(cluster.as_str()), "saving certificates").await.map(drop)
    }

    pub async fn delete_client_certificate(&mut self, cluster: &ClusterId, name: &str) -> Result<()> {
        let query = sqlx::query("DELETE FROM client_certificates WHERE cluster = ? AND name = ?");
        let missing = || StoreError::not_found("client certificate", name);
        self.execute_expecting_change(query.bind(cluster.as_str()).bind(name), "deleting a certificate", missing).await
    }

    pub async fn set_auto_renew(&mut self, cluster: &ClusterId, enabled: bool) -> Result<()> {
        let query = sqlx::query("UPDATE clusters SET auto_renew = ? WHERE id = ?").bind(enabled).bind(cluster.as_str());
        self.execute_expecting_change(query, "changing a cluster", || StoreError::not_found("cluster", cluster)).await
    }

    pub async fn set_cluster_tls(
        &mut self,
        cluster: &ClusterId,
        scheme: Option<Scheme>,
        access: Option<&SecretId>,
    ) -> Result<()> {
        let query =
            sqlx::query("UPDATE clusters SET scheme = coalesce(?, scheme), access = coalesce(?, access) WHERE id = ?")
                .bind(scheme.map(|scheme| cells::variant_name("scheme", &scheme)).transpose()?)
                .bind(access.map(SecretId::as_str))
                .bind(cluster.as_str());
        self.execute_expecting_change(query, "changing a cluster", || StoreError::not_found("cluster", cluster)).await
    }
}
