//! Registered clusters and their expected members. Names are unique, ignoring case, and a host has at most one member
//! of each cluster. This is the inventory, not the live status.

mod applications;
mod baselines;
pub(crate) mod events;
pub(crate) mod expected;
pub(crate) mod fleet;
pub(crate) mod known_good;
pub(crate) mod profiles;
mod protections;
mod readiness;
mod rename;
pub(crate) mod revision_samples;

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ConnectionMode};
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, HostId, SecretId};
use sqlx::sqlite::SqliteRow;

// The members are read in the same statement, so that the result is consistent.
macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, name, scheme, reach, version, token, quota, created_at, adopted, access,
                 (SELECT json_group_array(json_object('name', m.name, 'host', m.host, 'client_url', m.client_url,
                         'peer_url', m.peer_url, 'data_dir', m.data_dir, 'layout', json(m.layout)) ORDER BY m.position)
                     FROM cluster_members m WHERE m.cluster = clusters.id) AS members
             FROM clusters ",
            $tail
        ))
    };
}

const READ_ACTION: &str = "reading clusters";

fn cluster_from_row(row: &SqliteRow) -> Result<ClusterRecord> {
    Ok(ClusterRecord {
        id: row.parsed("id")?,
        name: row.cell("name")?,
        scheme: row.variant("scheme")?,
        reach: row.variant("reach")?,
        version: row.parsed("version")?,
        token: row.cell("token")?,
        quota: JsonU64(row.parsed("quota")?),
        members: row.json("members")?,
        created_at: row.timestamp("created_at")?,
        adopted: row.cell("adopted")?,
        access: row.parsed_opt("access")?,
    })
}

async fn fetch_all(db: &mut impl RowReader) -> Result<Vec<ClusterRecord>> {
    db.all(select!("ORDER BY name"), READ_ACTION).await?.iter().map(cluster_from_row).collect()
}

async fn fetch_optional(db: &mut impl RowReader, query: Query) -> Result<Option<ClusterRecord>> {
    db.optional(query, READ_ACTION).await?.as_ref().map(cluster_from_row).transpose()
}

fn select_by_id(id: &ClusterId) -> Query {
    select!("WHERE id = ?").bind(id.as_str())
}

fn select_by_name(name: &str) -> Query {
    select!("WHERE name = ?").bind(name)
}

#[quorate_macros::boxed_futures]
impl Store {
    /// All clusters, sorted by name. Members are in installation order.
    pub async fn clusters(&self) -> Result<Vec<ClusterRecord>> {
        fetch_all(&mut self.reader()).await
    }

    pub async fn cluster(&self, id: &ClusterId) -> Result<Option<ClusterRecord>> {
        fetch_optional(&mut self.reader(), select_by_id(id)).await
    }

    /// Finds a cluster by name, ignoring case.
    pub async fn cluster_by_name(&self, name: &str) -> Result<Option<ClusterRecord>> {
        fetch_optional(&mut self.reader(), select_by_name(name)).await
    }

    /// The clusters that have a member on `host`.
    pub async fn clusters_on_host(&self, host: &HostId) -> Result<Vec<ClusterRecord>> {
        let query = select!("WHERE id IN (SELECT cluster FROM cluster_members WHERE host = ?) ORDER BY name");
        self.reader().all(query.bind(host.as_str()), READ_ACTION).await?.iter().map(cluster_from_row).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn clusters(&mut self) -> Result<Vec<ClusterRecord>> {
        fetch_all(self).await
    }

    pub async fn cluster(&mut self, id: &ClusterId) -> Result<Option<ClusterRecord>> {
        fetch_optional(self, select_by_id(id)).await
    }

    /// Finds a cluster by name, ignoring case.
    pub async fn cluster_by_name(&mut self, name: &str) -> Result<Option<ClusterRecord>> {
        fetch_optional(self, select_by_name(name)).await
    }

    /// Registers a cluster. Returns `false` and changes nothing if the ID already exists.
    ///
    /// Fails with `Conflict` on `name`, `host` or `members`, or with `NotFound` if a host is not registered.
    pub async fn insert_cluster(&mut self, new: &ClusterRecord) -> Result<bool> {
        if self.optional(select_by_id(&new.id), READ_ACTION).await?.is_some() {
            return Ok(false);
        }
        self.savepoint().await?;
        let result = self.insert_cluster_inner(new).await;
        self.end_savepoint(result).await?;
        Ok(true)
    }

    async fn insert_cluster_inner(&mut self, new: &ClusterRecord) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO clusters (id, name, scheme, reach, version, token, quota, created_at, adopted, access)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(new.id.as_str())
        .bind(new.name.as_str())
        .bind(cells::variant_name("scheme", &new.scheme)?)
        .bind(cells::variant_name("reach", &new.reach)?)
        .bind(new.version.to_string())
        .bind(new.token.as_str())
        .bind(new.quota.to_string())
        .bind(new.created_at.0)
        .bind(new.adopted)
        .bind(new.access.as_ref().map(SecretId::as_str));
        self.execute(query, "adding a cluster").await?;
        self.insert_members(&new.id, &new.members).await
    }

    async fn insert_members(&mut self, id: &ClusterId, members: &[ClusterMemberRecord]) -> Result<()> {
        for (position, member) in (0i64..).zip(members) {
            let query = sqlx::query(
                "INSERT INTO cluster_members (cluster, position, name, host, client_url, peer_url, data_dir, layout)
                 VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            )
            .bind(id.as_str())
            .bind(position)
            .bind(member.name.as_str())
            .bind(member.host.as_ref().map(HostId::as_str))
            .bind(member.client_url.as_str())
            .bind(member.peer_url.as_str())
            .bind(member.data_dir.as_str())
            .bind(cells::json("layout", &member.layout)?);
            self.execute(query, "adding a member").await?;
            // Files that an earlier member left on the host now belong to the new member.
            self.delete_tasks_superseded_by(id, member).await?;
        }
        Ok(())
    }

    /// Replaces the expected members. Fails with `Conflict` on `host` or `members`.
    pub async fn set_cluster_members(&mut self, id: &ClusterId, members: &[ClusterMemberRecord]) -> Result<()> {
        if self.optional(select_by_id(id), READ_ACTION).await?.is_none() {
            return Err(StoreError::not_found("cluster", id));
        }
        self.savepoint().await?;
        let result = async {
            let query = sqlx::query("DELETE FROM cluster_members WHERE cluster = ?").bind(id.as_str());
            self.execute(query, "replacing members").await?;
            self.insert_members(id, members).await
        }
        .await;
        self.end_savepoint(result).await
    }

    /// Sets the quota in bytes and the `initial-cluster-token`. `None` keeps the current value.
    pub async fn update_cluster(&mut self, id: &ClusterId, quota: Option<JsonU64>, token: Option<&str>) -> Result<()> {
        let query =
            sqlx::query("UPDATE clusters SET quota = coalesce(?, quota), token = coalesce(?, token) WHERE id = ?");
        let query = query.bind(quota.map(|quota| quota.to_string())).bind(token).bind(id.as_str());
        self.execute_expecting_change(query, "changing a cluster", || StoreError::not_found("cluster", id)).await
    }

    pub async fn set_cluster_version(&mut self, id: &ClusterId, version: Version) -> Result<()> {
        let query = sqlx::query("UPDATE clusters SET version = ?, running_version = NULL WHERE id = ?");
        let query = query.bind(version.to_string()).bind(id.as_str());
        self.execute_expecting_change(query, "changing a cluster's version", || StoreError::not_found("cluster", id))
            .await
    }

    /// Sets the connection mode, and the credentials unless they are `None`.
    pub async fn set_cluster_connection(
        &mut self,
        id: &ClusterId,
        mode: ConnectionMode,
        access: Option<&SecretId>,
    ) -> Result<()> {
        let query = sqlx::query("UPDATE clusters SET reach = ?, access = coalesce(?, access) WHERE id = ?");
        let query =
            query.bind(cells::variant_name("reach", &mode)?).bind(access.map(SecretId::as_str)).bind(id.as_str());
        self.execute_expecting_change(query, "changing a cluster's connection", || StoreError::not_found("cluster", id))
            .await
    }

    /// Unregisters a cluster for the operation that locks it. A missing cluster is not an error. CAs and notes
    /// are kept, because a rollback may register the cluster again with the same ID.
    pub async fn unregister_cluster(&mut self, id: &ClusterId) -> Result<()> {
        if self.cluster(id).await?.is_none() {
            return Ok(());
        }
        self.delete_open_approvals_of(id).await?;
        let query = sqlx::query("DELETE FROM clusters WHERE id = ?").bind(id.as_str());
        self.execute_expecting_change(query, "rolling back a cluster registration", || {
            StoreError::not_found("cluster", id)
        })
        .await
    }

    /// Permanently deletes a cluster with its members, events and notes. Its operations, audit entries, snapshots and
    /// access restrictions are kept, and the hosts are not changed. Fails with `Locked` if the cluster has an unfinished operation.
    pub async fn delete_cluster(&mut self, id: &ClusterId) -> Result<()> {
        let record = self.cluster(id).await?.ok_or_else(|| StoreError::not_found("cluster", id))?;
        if let Some(holder) = self.cluster_lock_holder(Some(id), &record.name).await? {
            return Err(StoreError::Locked { holder, object: format!("cluster {}", record.name) });
        }
        self.savepoint().await?;
        let result = async {
            self.delete_cluster_notes(id).await?;
            self.delete_certificates_of_removed_cluster(id).await?;
            self.delete_open_approvals_of(id).await?;
            let query = sqlx::query("DELETE FROM clusters WHERE id = ?").bind(id.as_str());
            self.execute_expecting_change(query, "removing a cluster", || StoreError::not_found("cluster", id)).await
        }
        .await;
        self.end_savepoint(result).await
    }
}
