//! Operations and their exclusive locks on clusters and hosts. Unique indexes allow one unfinished operation
//! per cluster (by ID and by name) and per host, and a conflict names the holder. Operations that lock neither are
//! limited to one per kind. On a host with members of several clusters, a lock can cover only one member.

pub(crate) mod approvals;
mod auto_reclaim;
pub(crate) mod defrag_schedules;
pub(crate) mod followups;
mod lists;
mod log;
pub(crate) mod observations;
pub(crate) mod output;
pub(crate) mod private_plans;

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::operations::host_maintenance::LockOwner;
use quorate_domain::operations::plan::OperationClass;
use quorate_domain::operations::{OperationKind, OperationState, Progress};
use quorate_domain::redaction::HIDDEN;
use quorate_domain::{ClusterId, HostId, OperationId, Timestamp};
use sqlx::sqlite::SqliteRow;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewOperation {
    pub id: OperationId,
    pub kind: String,
    pub kind_version: u32,
    pub class: OperationClass,
    pub title: String,
    pub cluster: Option<ClusterId>,
    /// The cluster's name. Empty if the operation has no cluster.
    pub cluster_name: String,
    pub actor: String,
    /// The approving user. Empty if no approval was required.
    pub approved_by: String,
    pub plan_json: String,
    pub view_json: String,
    pub step_count: u32,
    /// Further clusters to lock.
    pub other_clusters: Vec<ClusterId>,
    /// The hosts to lock. Each must be registered.
    pub hosts: Vec<HostId>,
    pub started_at: Timestamp,
}

/// The cluster whose member an operation of `kind` locks on `host`. Empty if the operation locks the whole host.
async fn lock_scope(db: &mut impl RowReader, host: &HostId, kind: &str, cluster: Option<&ClusterId>) -> Result<String> {
    let can_run_on_shared_hosts = OperationKind::parse(kind).is_some_and(OperationKind::can_run_on_shared_hosts);
    let Some(cluster) = cluster.filter(|_| can_run_on_shared_hosts) else { return Ok(String::new()) };
    let query = sqlx::query("SELECT 1 FROM cluster_members WHERE host = ? AND cluster = ?");
    let member = db.optional(query.bind(host.as_str()).bind(cluster.as_str()), READ_ACTION).await?;
    Ok(if member.is_some() { cluster.as_str().to_owned() } else { String::new() })
}

async fn fetch_blocking_lock_holders(
    db: &mut impl RowReader,
    host: &HostId,
    kind: &str,
    cluster: Option<&ClusterId>,
) -> Result<Vec<OperationId>> {
    let scope = lock_scope(db, host, kind, cluster).await?;
    let query = sqlx::query(
        "SELECT operation FROM operation_hosts INDEXED BY claim_of_host
         WHERE host = ?1 AND held = 1 AND (?2 = '' OR scope IN ('', ?2))",
    );
    let rows = db.all(query.bind(host.as_str()).bind(scope), READ_ACTION).await?;
    rows.iter().map(|row| row.parsed("operation")).collect()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationRow {
    /// An increasing number, used as the paging cursor.
    pub seq: i64,
    pub id: OperationId,
    pub kind: String,
    pub kind_version: u32,
    pub class: OperationClass,
    pub title: String,
    pub cluster: Option<ClusterId>,
    /// The cluster's name. Empty if the operation has no cluster.
    pub cluster_name: String,
    pub actor: String,
    /// `None` unless the operation is a host lock.
    pub lock_owner: Option<LockOwner>,
    /// The plan with redacted files. Only [`Store::operation`] returns a plan that can be run.
    pub plan_json: String,
    pub view_json: String,
    pub step_count: u32,
    /// A cache of the state that is derived from the log.
    pub state: OperationState,
    /// Why the operation is paused or waiting. Empty otherwise.
    pub reason: String,
    /// The number of completed steps, including skipped steps.
    pub steps_done: u32,
    /// Whether the cluster stayed healthy during the 30 s after the operation reached `done`. `None` until that is
    /// known.
    pub recheck_passed: Option<bool>,
    pub started_at: Timestamp,
    /// The time of the latest log entry.
    pub updated_at: Timestamp,
}

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT seq, id, kind, kind_version, class, title, cluster, cluster_name, actor, plan_json, view_json,
                 step_count, state, reason, steps_done, soaked, started_at, updated_at, lock_owner
             FROM operations ",
            $tail
        ))
    };
}
use select;

const READ_ACTION: &str = "reading operations";

pub(crate) fn state_from_row(row: &SqliteRow) -> Result<OperationState> {
    let text: String = row.cell("state")?;
    OperationState::parse(&text)
        .ok_or_else(|| StoreError::Corrupt { detail: format!("unknown operation state: {text}") })
}

fn operation_from_row(row: &SqliteRow) -> Result<OperationRow> {
    Ok(OperationRow {
        seq: row.cell("seq")?,
        id: row.parsed("id")?,
        kind: row.cell("kind")?,
        kind_version: row.unsigned("kind_version")?,
        class: row.variant("class")?,
        title: row.cell("title")?,
        cluster: row.parsed_opt("cluster")?,
        cluster_name: row.cell("cluster_name")?,
        actor: row.cell("actor")?,
        lock_owner: row.json("lock_owner")?,
        plan_json: row.cell("plan_json")?,
        view_json: row.cell("view_json")?,
        step_count: row.unsigned("step_count")?,
        state: state_from_row(row)?,
        reason: row.cell("reason")?,
        steps_done: row.unsigned("steps_done")?,
        recheck_passed: row.cell("soaked")?,
        started_at: row.timestamp("started_at")?,
        updated_at: row.timestamp("updated_at")?,
    })
}

async fn fetch_by_id(db: &mut impl RowReader, id: &OperationId) -> Result<Option<OperationRow>> {
    db.optional(select!("WHERE id = ?").bind(id.as_str()), READ_ACTION)
        .await?
        .as_ref()
        .map(operation_from_row)
        .transpose()
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn lock_boot_id(&self, id: &OperationId) -> Result<Option<String>> {
        let query = sqlx::query("SELECT boot_id FROM operations WHERE id = ?").bind(id.as_str());
        self.reader().optional(query, READ_ACTION).await?.map_or(Ok(None), |row| row.cell("boot_id"))
    }

    /// The unfinished operations whose locks on `host` block an operation of `kind` on `cluster`.
    pub async fn blocking_lock_holders(
        &self,
        host: &HostId,
        kind: &str,
        cluster: Option<&ClusterId>,
    ) -> Result<Vec<OperationId>> {
        fetch_blocking_lock_holders(&mut self.reader(), host, kind, cluster).await
    }

    pub async fn operation(&self, id: &OperationId) -> Result<Option<OperationRow>> {
        let Some(mut row) = fetch_by_id(&mut self.reader(), id).await? else { return Ok(None) };
        if row.plan_json.contains(HIDDEN)
            && let Some(plan) = self.private_plan(id.as_str()).await?
        {
            row.plan_json = plan;
        }
        Ok(Some(row))
    }

    pub async fn operation_state(&self, id: &OperationId) -> Result<Option<OperationState>> {
        let query = sqlx::query("SELECT state FROM operations WHERE id = ?").bind(id.as_str());
        self.reader().optional(query, READ_ACTION).await?.as_ref().map(state_from_row).transpose()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn operation(&mut self, id: &OperationId) -> Result<Option<OperationRow>> {
        fetch_by_id(self, id).await
    }

    pub async fn unfinished_operation_on(&mut self, cluster: &ClusterId) -> Result<Option<OperationRow>> {
        match self.cluster_lock_holder(Some(cluster), "").await? {
            Some(id) => self.operation(&id).await,
            None => Ok(None),
        }
    }

    /// Finds an unfinished operation whose plan contains `text`, such as the ID of an object that it needs.
    /// A cleanup does not count, because it names the objects that it deletes.
    pub async fn unfinished_operation_referencing(&mut self, text: &str) -> Result<Option<OperationId>> {
        let query = sqlx::query(
            "SELECT id FROM operations WHERE state NOT IN ('done', 'unwound', 'handed_over') AND instr(plan_json, ?) > 0
                 AND kind <> 'clean_up' LIMIT 1",
        );
        let row = self.optional(query.bind(text.to_owned()), READ_ACTION).await?;
        row.map(|row| row.parsed("id")).transpose()
    }

    /// Inserts a running operation and locks its cluster (by ID and by name) and its hosts. Fails with `Locked` if
    /// another unfinished operation holds one of them.
    pub async fn insert_operation(&mut self, new: &NewOperation) -> Result<()> {
        self.check_locks(new).await?;
        self.savepoint().await?;
        let result = self.insert_operation_inner(new).await;
        self.end_savepoint(result).await
    }

    async fn check_locks(&mut self, new: &NewOperation) -> Result<()> {
        if let Some(holder) = self.cluster_lock_holder(new.cluster.as_ref(), &new.cluster_name).await? {
            return Err(StoreError::Locked { holder, object: format!("cluster {}", new.cluster_name) });
        }
        for cluster in &new.other_clusters {
            if let Some(holder) = self.cluster_lock_holder(Some(cluster), "").await? {
                return Err(StoreError::Locked { holder, object: "another cluster on the host".into() });
            }
        }
        for id in &new.hosts {
            let host = self.host(id).await?.ok_or_else(|| StoreError::not_found("host", id))?;
            if let Some(holder) = fetch_blocking_lock_holders(self, id, &new.kind, new.cluster.as_ref()).await?.pop() {
                return Err(StoreError::Locked { holder, object: format!("host {}", host.name) });
            }
        }
        if new.cluster_name.is_empty()
            && new.hosts.is_empty()
            && let Some(holder) = self.console_wide_lock_holder(&new.kind).await?
        {
            return Err(StoreError::Locked { holder, object: "this kind of operation".into() });
        }
        Ok(())
    }

    /// Returns the unfinished operation of this kind that locks neither a cluster nor a host. At most one such
    /// operation exists per kind.
    async fn console_wide_lock_holder(&mut self, kind: &str) -> Result<Option<OperationId>> {
        let query = sqlx::query(
            "SELECT id FROM operations WHERE state NOT IN ('done', 'unwound', 'handed_over') AND cluster_name = '' AND kind = ?
                 AND id NOT IN (SELECT operation FROM operation_hosts) LIMIT 1",
        );
        self.optional(query.bind(kind.to_owned()), READ_ACTION).await?.map(|row| row.parsed("id")).transpose()
    }

    /// The unfinished operation on a cluster, matched by ID or by name. A suspended operation has lent only the
    /// cluster that is being repaired.
    pub(crate) async fn cluster_lock_holder(
        &mut self,
        id: Option<&ClusterId>,
        name: &str,
    ) -> Result<Option<OperationId>> {
        let query = sqlx::query(
            "SELECT id FROM operations o WHERE state NOT IN ('done', 'unwound', 'handed_over')
             AND (suspended_by IS NULL OR (SELECT cluster FROM operations WHERE id = o.suspended_by) <> ?1)
             AND (cluster = ?1 OR (cluster_name <> '' AND cluster_name = ?2)
                  OR ?1 IN (SELECT value FROM json_each(other_clusters))) LIMIT 1",
        )
        .bind(id.map(ClusterId::as_str))
        .bind(name);
        self.optional(query, READ_ACTION).await?.map(|row| row.parsed("id")).transpose()
    }

    async fn insert_operation_inner(&mut self, new: &NewOperation) -> Result<()> {
        let redacted_plan = private_plans::edit_json(&new.plan_json, private_plans::redact_plan_files);
        let query = sqlx::query(
            "INSERT INTO operations (id, kind, kind_version, class, title, cluster, cluster_name, actor, approved_by, plan_json,
                 view_json, step_count, state, started_at, updated_at, other_clusters)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(new.id.as_str())
        .bind(new.kind.as_str())
        .bind(new.kind_version)
        .bind(cells::variant_name("class", &new.class)?)
        .bind(new.title.as_str())
        .bind(new.cluster.as_ref().map(ClusterId::as_str))
        .bind(new.cluster_name.as_str())
        .bind(new.actor.as_str())
        .bind(new.approved_by.as_str())
        .bind(redacted_plan.as_deref().unwrap_or(&new.plan_json))
        .bind(new.view_json.as_str())
        .bind(new.step_count)
        .bind(OperationState::Running.as_str())
        .bind(new.started_at.0)
        .bind(new.started_at.0).bind(serde_json::json!(new.other_clusters).to_string());
        self.execute(query, "creating an operation").await?;
        if redacted_plan.is_some() {
            self.insert_private_plan(new.id.as_str(), &new.plan_json).await?;
        }

        for host in &new.hosts {
            let scope = lock_scope(self, host, &new.kind, new.cluster.as_ref()).await?;
            let query = sqlx::query("INSERT INTO operation_hosts (operation, host, scope) VALUES (?, ?, ?)");
            let query = query.bind(new.id.as_str()).bind(host.as_str()).bind(scope);
            self.execute(query, "locking a host").await?;
        }
        Ok(())
    }

    /// Lends the claims of `paused` to `repair`, which must be inserted in the same transaction. An operation that has
    /// resumed keeps its claims, so that the insert fails.
    pub async fn suspend_operation(&mut self, paused: &OperationId, repair: &NewOperation) -> Result<()> {
        let query = sqlx::query(
            "UPDATE operations SET suspended_by = COALESCE(suspended_by, ?) WHERE id = ? AND state IN ('stuck', 'waiting')",
        );
        self.execute(query.bind(repair.id.as_str()).bind(paused.as_str()), "suspending an operation").await?;

        for host in &repair.hosts {
            let query = sqlx::query("UPDATE operation_hosts SET held = 0 WHERE operation = ? AND host = ?");
            self.execute(query.bind(paused.as_str()).bind(host.as_str()), "suspending an operation").await?;
        }
        Ok(())
    }

    /// Records what is still wrong after an operation whose last log entry cannot say so.
    pub async fn set_outcome_problems(&mut self, id: &OperationId, problems: &str) -> Result<()> {
        let query = sqlx::query("UPDATE operations SET reason = ? WHERE id = ?").bind(problems);
        self.execute_on_operation(id, query).await
    }

    /// Records whether the cluster stayed healthy during the 30 s soak period after the operation reached `done`.
    pub async fn set_soak_result(&mut self, id: &OperationId, stayed_healthy: bool) -> Result<()> {
        let query = sqlx::query("UPDATE operations SET soaked = ? WHERE id = ?").bind(stayed_healthy);
        self.execute_on_operation(id, query).await
    }

    pub async fn set_lock_owner(&mut self, id: &OperationId, owner: &LockOwner) -> Result<()> {
        let query = sqlx::query("UPDATE operations SET lock_owner = ? WHERE id = ?");
        self.execute_on_operation(id, query.bind(cells::json("lock_owner", owner)?)).await
    }

    pub async fn set_lock_boot_id(&mut self, id: &OperationId, boot_id: &str) -> Result<()> {
        let query = sqlx::query("UPDATE operations SET boot_id = ? WHERE id = ?").bind(boot_id.to_owned());
        self.execute_on_operation(id, query).await
    }

    /// Updates the cached progress. A final state releases the host locks through a trigger, and the cluster lock
    /// through its partial index.
    async fn set_progress(
        &mut self,
        id: &OperationId,
        progress: &Progress,
        reason: &str,
        steps: (u32, u32),
        at: Timestamp,
    ) -> Result<()> {
        let query = sqlx::query(
            "UPDATE operations SET state = ?, reason = ?, steps_done = ?, at_step = ?, updated_at = ? WHERE id = ?",
        )
        .bind(progress.state.as_str())
        .bind(reason)
        .bind(steps.0)
        .bind(steps.1)
        .bind(at.0);
        self.execute_on_operation(id, query).await
    }

    async fn execute_on_operation(&mut self, id: &OperationId, query: Query) -> Result<()> {
        let query = query.bind(id.as_str());
        self.execute_expecting_change(query, "changing an operation", || StoreError::not_found("operation", id)).await
    }
}
