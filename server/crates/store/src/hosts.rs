//! Registered hosts. Names and address-port pairs are unique. A host cannot be deleted while it has a member, is
//! locked by an unfinished operation, or is a jump host. Its encrypted sudo password is bound to its ID.

pub(crate) mod cas;
pub(crate) mod events;
pub(crate) mod ssh_keys;
pub(crate) mod tasks;

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::hosts::{Contact, Elevation, HostFacts, HostSummary, Trust};
use quorate_domain::{ClusterId, HostId, SecretId, SshKeyId, Timestamp};
use quorate_rules::hosts::jump;
use secrecy::SecretString;
use sqlx::sqlite::SqliteRow;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostConnectionSettings {
    pub name: String,
    pub address: String,
    pub port: u16,
    pub user: String,
    pub jump: Option<HostId>,
    pub key: Option<SshKeyId>,
    pub elevation: Elevation,
}

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, name, address, port, login, jump, login_key, labels, elevation, sudo_secret, trust, contact, facts, created_at,
                 (SELECT json_group_array(c.id ORDER BY c.created_at, c.id)
                     FROM clusters c WHERE c.id IN (SELECT cluster FROM cluster_members WHERE host = hosts.id)) AS clusters,
                 (SELECT operation FROM operation_hosts INDEXED BY claim_of_host
                     WHERE host = hosts.id AND held = 1) AS operation
             FROM hosts ",
            $tail
        ))
    };
}

const READ_ACTION: &str = "reading hosts";

fn host_from_row(row: &SqliteRow) -> Result<HostSummary> {
    let port = row.unsigned("port")?;
    let clusters: Vec<ClusterId> = row.json("clusters")?;
    Ok(HostSummary {
        id: row.parsed("id")?,
        name: row.cell("name")?,
        address: row.cell("address")?,
        port: u16::try_from(port).map_err(|_| StoreError::Corrupt { detail: format!("port is {port}") })?,
        user: row.cell("login")?,
        jump: row.parsed_opt("jump")?,
        key: row.parsed_opt("login_key")?,
        labels: row.json("labels")?,
        elevation: row.variant("elevation")?,
        has_password: row.cell::<Option<String>>("sudo_secret")?.is_some(),
        trust: row.json("trust")?,
        contact: row.json("contact")?,
        facts: row.cell::<Option<String>>("facts")?.map(|text| cells::from_json("facts", &text)).transpose()?,
        cluster: clusters.first().cloned(),
        clusters,
        operation: row.parsed_opt("operation")?,
        created_at: row.timestamp("created_at")?,
    })
}

async fn fetch_all(db: &mut impl RowReader) -> Result<Vec<HostSummary>> {
    db.all(select!("ORDER BY name"), READ_ACTION).await?.iter().map(host_from_row).collect()
}

async fn fetch_by_id(db: &mut impl RowReader, id: &HostId) -> Result<Option<HostSummary>> {
    db.optional(select!("WHERE id = ?").bind(id.as_str()), READ_ACTION).await?.as_ref().map(host_from_row).transpose()
}

/// The encryption context of a sudo password. The password cannot be decrypted for another host.
fn password_purpose(host: &HostId) -> String {
    format!("sudo password of {host}")
}

#[quorate_macros::boxed_futures]
impl Store {
    /// All hosts, sorted by name. Fails with `Corrupt` if a later release wrote facts that this release cannot read.
    pub async fn hosts(&self) -> Result<Vec<HostSummary>> {
        fetch_all(&mut self.reader()).await
    }

    pub async fn host(&self, id: &HostId) -> Result<Option<HostSummary>> {
        fetch_by_id(&mut self.reader(), id).await
    }

    pub async fn host_sudo_password(&self, id: &HostId) -> Result<Option<SecretString>> {
        let query = sqlx::query("SELECT sudo_secret FROM hosts WHERE id = ? AND sudo_secret IS NOT NULL");
        match self.reader().optional(query.bind(id.as_str()), READ_ACTION).await? {
            Some(row) => self.secret(&row.parsed("sudo_secret")?, &password_purpose(id)).await,
            None => Ok(None),
        }
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn hosts(&mut self) -> Result<Vec<HostSummary>> {
        fetch_all(self).await
    }

    pub async fn host(&mut self, id: &HostId) -> Result<Option<HostSummary>> {
        fetch_by_id(self, id).await
    }

    /// Adds a host. The derived fields `has_password`, `cluster`, `clusters` and `operation` are ignored. Fails with
    /// `Conflict` on `name` or `target`.
    pub async fn insert_host(&mut self, host: &HostSummary) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO hosts (id, name, address, port, login, jump, login_key, labels, elevation, trust, contact, facts,
                 created_at)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(host.id.as_str())
        .bind(host.name.as_str())
        .bind(host.address.as_str())
        .bind(i64::from(host.port))
        .bind(host.user.as_str())
        .bind(host.jump.as_ref().map(HostId::as_str))
        .bind(host.key.as_ref().map(SshKeyId::as_str))
        .bind(cells::json("labels", &host.labels)?)
        .bind(cells::variant_name("elevation", &host.elevation)?)
        .bind(cells::json("trust", &host.trust)?)
        .bind(cells::json("contact", &host.contact)?)
        .bind(host.facts.as_ref().map(|facts| cells::json("facts", facts)).transpose()?)
        .bind(host.created_at.0);
        self.execute(query, "adding a host").await?;
        Ok(())
    }

    /// Updates a host's connection settings. The caller must update its trust if needed. Fails with `Conflict` on
    /// `name` or `target`.
    pub async fn edit_host(&mut self, id: &HostId, settings: &HostConnectionSettings) -> Result<()> {
        let query = sqlx::query(
            "UPDATE hosts SET name = ?, address = ?, port = ?, login = ?, jump = ?, login_key = ?, elevation = ? WHERE id = ?",
        )
        .bind(settings.name.as_str())
        .bind(settings.address.as_str())
        .bind(i64::from(settings.port))
        .bind(settings.user.as_str())
        .bind(settings.jump.as_ref().map(HostId::as_str))
        .bind(settings.key.as_ref().map(SshKeyId::as_str))
        .bind(cells::variant_name("elevation", &settings.elevation)?);
        self.execute_on_host(id, query).await
    }

    pub async fn set_host_labels(&mut self, id: &HostId, labels: &[String]) -> Result<()> {
        let query = sqlx::query("UPDATE hosts SET labels = ? WHERE id = ?").bind(cells::json("labels", &labels)?);
        self.execute_on_host(id, query).await
    }

    pub async fn set_host_trust(&mut self, id: &HostId, trust: &Trust) -> Result<()> {
        let query = sqlx::query("UPDATE hosts SET trust = ? WHERE id = ?").bind(cells::json("trust", trust)?);
        self.execute_on_host(id, query).await
    }

    /// Stores the result of the last connection attempt.
    pub async fn set_host_contact(&mut self, id: &HostId, contact: &Contact) -> Result<()> {
        let query = sqlx::query("UPDATE hosts SET contact = ? WHERE id = ?").bind(cells::json("contact", contact)?);
        self.execute_on_host(id, query).await
    }

    pub async fn set_host_facts(&mut self, id: &HostId, facts: Option<&HostFacts>) -> Result<()> {
        let facts = facts.map(|facts| cells::json("facts", facts)).transpose()?;
        self.execute_on_host(id, sqlx::query("UPDATE hosts SET facts = ? WHERE id = ?").bind(facts)).await
    }

    /// Deletes the current sudo password, and stores the new one, if any, encrypted under a new ID.
    pub async fn set_host_sudo_password(
        &mut self,
        id: &HostId,
        password: Option<(SecretId, &SecretString)>,
        now: Timestamp,
    ) -> Result<()> {
        self.savepoint().await?;
        let result = self.replace_sudo_password(id, password, now).await;
        self.end_savepoint(result).await
    }

    async fn replace_sudo_password(
        &mut self,
        id: &HostId,
        password: Option<(SecretId, &SecretString)>,
        now: Timestamp,
    ) -> Result<()> {
        self.delete_sudo_password(id).await?;
        let secret = match password {
            Some((secret, value)) => {
                self.put_secret(&secret, &password_purpose(id), value, now).await?;
                Some(secret)
            }
            None => None,
        };
        let query = sqlx::query("UPDATE hosts SET sudo_secret = ? WHERE id = ?");
        self.execute_on_host(id, query.bind(secret.as_ref().map(SecretId::as_str))).await
    }

    /// Deletes a host's record and its sudo password. Nothing is changed on the machine.
    ///
    /// Fails with `Locked` during an unfinished operation, and with `Conflict` while the host has a member or is a
    /// jump host.
    pub async fn delete_host(&mut self, id: &HostId) -> Result<()> {
        let host = self.host(id).await?.ok_or_else(|| StoreError::not_found("host", id))?;
        if let Some(holder) = host.operation {
            return Err(StoreError::Locked { holder, object: format!("host {}", host.name) });
        }
        if host.cluster.is_some() {
            let message = format!(
                "{} runs a cluster member; remove the member, or remove the cluster from the console first",
                host.name
            );
            return Err(StoreError::Conflict { field: "", message });
        }
        if let Some(message) = jump::removal_blocker(&self.hosts().await?, &host) {
            return Err(StoreError::Conflict { field: "", message });
        }
        self.savepoint().await?;
        let result = async {
            self.delete_sudo_password(id).await?;
            self.execute_on_host(id, sqlx::query("DELETE FROM hosts WHERE id = ?")).await
        }
        .await;
        self.end_savepoint(result).await
    }

    async fn delete_sudo_password(&mut self, id: &HostId) -> Result<()> {
        let query = sqlx::query("DELETE FROM secrets WHERE id = (SELECT sudo_secret FROM hosts WHERE id = ?)");
        self.execute(query.bind(id.as_str()), "deleting a sudo password").await?;
        Ok(())
    }

    async fn execute_on_host(&mut self, id: &HostId, query: Query) -> Result<()> {
        self.execute_expecting_change(query.bind(id.as_str()), "changing a host", || StoreError::not_found("host", id))
            .await
    }
}
