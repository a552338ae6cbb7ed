//! Snapshot records. The files are in backup storage.
//!
//! A cluster has at most one snapshot in progress (the unique index `claim_of_snapshot`), which moves once from
//! `taking` to `good` or `failed`. Protected and in-progress snapshots cannot be deleted. The column `of_cluster` keeps
//! the cluster ID after the cluster is removed.

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::backups::snapshots::{ARCHIVED_ERROR, ContentSummary, Snapshot, SnapshotCursor, SnapshotState};
use quorate_domain::ids::{OperationId, ScheduleId, SnapshotId, VaultId};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, ClusterVisibility};
use sqlx::sqlite::SqliteRow;

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SnapshotFilter {
    pub cluster: Option<ClusterId>,
    pub vault: Option<VaultId>,
    pub state: Option<SnapshotState>,
    pub after: Option<SnapshotCursor>,
    /// The clusters whose snapshots are visible, including removed clusters. Snapshots without a cluster are always
    /// visible.
    pub visibility: ClusterVisibility,
}

const READ_ACTION: &str = "reading snapshots";
/// A row takes several times the memory of its snapshot, so a long list is read in batches.
const BATCH_ROWS: u32 = 1000;

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, vault, cluster, cluster_name, name, state, at, actor, origin, member, etcd_cluster, version, revision,
                 bytes, expected, sha256, sealed_by_etcd, content, encrypted, refused, protected, problem,
                 alarms, omits_v2_data, required_keys, discovered, archived, after_loss, note,
                (SELECT v.problem FROM vaults v WHERE v.id = snapshots.vault AND v.unavailable) AS unavailable,
                discarded_by IS NOT NULL AS discarded,
                (SELECT f.hold FROM snapshot_folders f WHERE f.snapshot = snapshots.id AND snapshots.cluster IS NOT NULL) AS hold,
                (SELECT coalesce(c.running_version, c.version) FROM clusters c WHERE c.id = snapshots.cluster) AS running,
                iif(cluster IS NULL, of_cluster, NULL) AS roles_of,
                 encrypted AND (SELECT v.identity IS NULL FROM vaults v WHERE v.id = snapshots.vault) AS locked
             FROM snapshots ",
            $tail
        ))
    };
}

fn snapshot_from_row(row: &SqliteRow) -> Result<Snapshot> {
    let to_json_u64 = |number: i64| JsonU64(u64::try_from(number).unwrap_or_default());
    let state: String = row.cell("state")?;
    let content: Option<String> = row.cell("content")?;
    let alarms: Option<String> = row.cell("alarms")?;
    let hold: Option<String> = row.cell("hold")?;
    let archived: bool = row.cell("archived")?;
    let snapshot = Snapshot {
        id: row.parsed("id")?,
        vault: row.parsed("vault")?,
        cluster: row.parsed_opt("cluster")?,
        roles_of: row.parsed_opt("roles_of")?,
        cluster_name: row.cell("cluster_name")?,
        name: row.cell("name")?,
        state: SnapshotState::parse(&state).ok_or_else(|| StoreError::Corrupt { detail: format!("state: {state}") })?,
        at: row.timestamp("at")?,
        actor: row.cell("actor")?,
        note: row.cell("note")?,
        origin: row.json("origin")?,
        member: row.cell("member")?,
        etcd_cluster: row.cell("etcd_cluster")?,
        version: row.parsed_opt("version")?,
        revision: row.cell::<Option<i64>>("revision")?.map(to_json_u64),
        bytes: to_json_u64(row.cell("bytes")?),
        expected: to_json_u64(row.cell("expected")?),
        sha256: row.cell("sha256")?,
        etcd_checksum_valid: row.cell("sealed_by_etcd")?,
        alarms: alarms.map(|text| cells::from_json("alarms", &text)).transpose()?,
        omits_v2_data: row.cell("omits_v2_data")?,
        required_keys: row.json("required_keys")?,
        discovered: row.cell("discovered")?,
        unavailable: row.cell::<Option<String>>("unavailable")?.or_else(|| archived.then(|| ARCHIVED_ERROR.into())),
        archived,
        content: content.map(|text| cells::from_json("content", &text)).transpose()?,
        encrypted: row.cell("encrypted")?,
        locked: row.cell("locked")?,
        rejected_by_etcd: row.cell("refused")?,
        protected: row.cell("protected")?,
        hold: hold.map(|text| cells::from_json("hold", &text)).transpose()?,
        problem: row.cell("problem")?,
        discarded: row.cell("discarded")?,
        after_loss: row.cell("after_loss")?,
        too_new_for: None,
    };
    let too_new_for = row.parsed_opt("running")?.filter(|running| snapshot.is_too_new_for(*running));
    Ok(Snapshot { too_new_for, ..snapshot })
}

fn alarms_json(snapshot: &Snapshot) -> Option<String> {
    snapshot.alarms.clone().map(|names| serde_json::Value::from(names).to_string())
}

fn to_i64(value: JsonU64) -> i64 {
    i64::try_from(value.0).unwrap_or(i64::MAX)
}

async fn fetch_optional(db: &mut impl RowReader, query: Query) -> Result<Option<Snapshot>> {
    db.optional(query, READ_ACTION).await?.as_ref().map(snapshot_from_row).transpose()
}

async fn fetch_all(db: &mut impl RowReader, query: Query) -> Result<Vec<Snapshot>> {
    db.all(query, READ_ACTION).await?.iter().map(snapshot_from_row).collect()
}

/// The newest snapshot of each registered cluster, excluding uploads.
pub(crate) async fn newest_per_cluster(db: &mut impl RowReader) -> Result<Vec<Snapshot>> {
    let query = select!(
        "WHERE rowid IN (SELECT (
             SELECT s.rowid FROM snapshots s
             WHERE s.cluster = clusters.id
                 AND json_extract(s.origin, '$.from') NOT IN ('upload', 'point_in_time', 'fenced')
             ORDER BY s.at DESC, s.rowid DESC LIMIT 1
         ) FROM clusters)"
    );
    fetch_all(db, query).await
}

#[quorate_macros::boxed_futures]
impl Store {
    /// At most `limit` snapshots, newest first.
    pub async fn snapshots(&self, filter: &SnapshotFilter, limit: u32) -> Result<Vec<Snapshot>> {
        let (mut filter, mut snapshots) = (filter.clone(), Vec::<Snapshot>::new());
        loop {
            let batch = self.snapshot_batch(&filter, (limit - snapshots.len() as u32).min(BATCH_ROWS)).await?;
            let is_last = batch.len() < BATCH_ROWS as usize;
            filter.after = batch.last().map(|last| SnapshotCursor { at: last.at, id: last.id.clone() });
            snapshots.extend(batch);
            if is_last {
                return Ok(snapshots);
            }
        }
    }

    async fn snapshot_batch(&self, filter: &SnapshotFilter, limit: u32) -> Result<Vec<Snapshot>> {
        let query = select!(
            "WHERE (?1 IS NULL OR cluster = ?1) AND (?2 IS NULL OR vault = ?2) AND (?3 IS NULL OR state = ?3)
                 AND (?4 IS NULL OR (at, id) < (?4, ?5))
                 AND (of_cluster IS NULL OR (of_cluster IN (SELECT value FROM json_each(?7))) = ?8)
             ORDER BY at DESC, id DESC LIMIT ?6"
        );
        let indexed = [(1, filter.cluster.is_some()), (3, filter.state.is_some()), (4, filter.after.is_some())];
        let query = cells::with_indexed_filters(query, &indexed)
            .bind(filter.cluster.as_ref().map(|id| id.as_str().to_owned()))
            .bind(filter.vault.as_ref().map(|id| id.as_str().to_owned()))
            .bind(filter.state.map(SnapshotState::as_str))
            .bind(filter.after.as_ref().map(|after| after.at.0))
            .bind(filter.after.as_ref().map(|after| after.id.as_str().to_owned()))
            .bind(limit);
        let query = cells::bind_visibility(query, &filter.visibility)?;
        fetch_all(&mut self.reader(), query).await
    }

    pub async fn snapshot(&self, id: &SnapshotId) -> Result<Option<Snapshot>> {
        fetch_optional(&mut self.reader(), select!("WHERE id = ?").bind(id.as_str())).await
    }

    /// The snapshot with this name in the given backup storage, in any state.
    pub async fn snapshot_by_name(&self, vault: &VaultId, name: &str) -> Result<Option<Snapshot>> {
        let query = select!("WHERE vault = ? AND name = ?").bind(vault.as_str()).bind(name.to_owned());
        fetch_optional(&mut self.reader(), query).await
    }

    /// The unencrypted snapshots in backup storage, in any state and without discovered ones, newest first.
    pub async fn own_plain_snapshots(&self, vault: &VaultId) -> Result<Vec<Snapshot>> {
        let query = select!("WHERE vault = ? AND NOT encrypted AND NOT discovered ORDER BY at DESC");
        fetch_all(&mut self.reader(), query.bind(vault.as_str())).await
    }

    /// The snapshots in progress. At startup, these are the snapshots that the last shutdown interrupted.
    pub async fn snapshots_in_progress(&self) -> Result<Vec<Snapshot>> {
        fetch_all(&mut self.reader(), select!("WHERE state = 'taking' ORDER BY at, rowid")).await
    }

    /// A cluster's newest snapshot, optionally in a given state, excluding uploads. A snapshot that etcd rejected does
    /// not count as good.
    pub async fn newest_snapshot(&self, cluster: &ClusterId, state: Option<SnapshotState>) -> Result<Option<Snapshot>> {
        let query = select!(
            "WHERE cluster = ?1 AND (?2 IS NULL OR state = ?2) AND (?2 IS NOT 'good' OR NOT refused)
                 AND json_extract(origin, '$.from') NOT IN ('upload', 'point_in_time', 'fenced')
             ORDER BY at DESC, rowid DESC LIMIT 1"
        );
        fetch_optional(&mut self.reader(), query.bind(cluster.as_str()).bind(state.map(SnapshotState::as_str))).await
    }

    /// The newest snapshot that counts as a backup, of one cluster or of each, apart from those in `ignored` storage.
    pub async fn newest_backups(&self, cluster: Option<&ClusterId>, ignored: &[VaultId]) -> Result<Vec<Snapshot>> {
        // The query only finds a likely candidate, so that one query usually serves all clusters.
        let query = select!(
            "WHERE rowid IN (SELECT (
                 SELECT s.rowid FROM snapshots s
                 WHERE s.cluster = clusters.id AND s.state = 'good' AND s.discarded_by IS NULL
                     AND s.vault NOT IN (SELECT id FROM vaults WHERE unavailable UNION SELECT value FROM json_each(?2))
                     AND s.origin ->> 'from' NOT IN ('upload', 'point_in_time', 'fenced')
                 ORDER BY s.at DESC, s.rowid DESC LIMIT 1
             ) FROM clusters WHERE ?1 IS NULL OR clusters.id = ?1)"
        );
        let query = query.bind(cluster.map(ClusterId::as_str)).bind(cells::json("vault", &ignored)?);
        let (mut backups, rejected): (Vec<_>, Vec<_>) =
            fetch_all(&mut self.reader(), query).await?.into_iter().partition(Snapshot::counts_as_backup);

        for Snapshot { cluster, .. } in rejected {
            let query = select!("WHERE cluster = ? AND state = 'good' ORDER BY at DESC, rowid DESC");
            let older = fetch_all(&mut self.reader(), query.bind(cluster.as_ref().map(ClusterId::as_str))).await?;
            backups.extend(older.into_iter().find(|row| row.counts_as_backup() && !ignored.contains(&row.vault)));
        }
        Ok(backups)
    }

    /// The snapshot of the previous data that the restore with this token took.
    pub async fn safety_snapshot(&self, cluster: &ClusterId, token: &str) -> Result<Option<Snapshot>> {
        let query = select!(
            "WHERE cluster = ?1 AND state = 'good' AND origin ->> 'operation' IN
                 (SELECT o.id FROM operations o WHERE o.cluster = ?1 AND o.plan_json ->> '$.params.token' = ?2)"
        );
        fetch_optional(&mut self.reader(), query.bind(cluster.as_str()).bind(token)).await
    }

    /// The newest good snapshot of each cluster that is not registered in this console.
    pub async fn newest_unattached_snapshots(&self) -> Result<Vec<Snapshot>> {
        let query = select!(
            "WHERE id IN (SELECT id FROM (
                 SELECT id, max(at) FROM snapshots
                 WHERE cluster IS NULL AND of_cluster IS NOT NULL AND state = 'good'
                     AND origin ->> 'from' NOT IN ('upload', 'point_in_time', 'fenced')
                     AND (discovered OR origin ->> 'from' <> 'continuous')
                 GROUP BY of_cluster))"
        );
        fetch_all(&mut self.reader(), query).await
    }

    /// The good snapshots of a schedule, newest first.
    pub async fn good_snapshots_by_schedule(&self, schedule: &ScheduleId) -> Result<Vec<Snapshot>> {
        let query = select!(
            "WHERE state = 'good' AND NOT discovered AND json_extract(origin, '$.schedule') = ? ORDER BY at DESC, rowid DESC"
        );
        fetch_all(&mut self.reader(), query.bind(schedule.as_str())).await
    }

    /// The base snapshots of a cluster's continuous backup, in any state, oldest first.
    pub async fn base_snapshots(&self, cluster: &ClusterId) -> Result<Vec<Snapshot>> {
        let query = select!(
            "WHERE cluster = ? AND NOT discovered AND json_extract(origin, '$.from') = 'continuous' ORDER BY at, rowid"
        );
        fetch_all(&mut self.reader(), query.bind(cluster.as_str())).await
    }

    /// The snapshots of a schedule whose deletion started but did not finish, oldest first.
    pub async fn partly_deleted_snapshots(&self, schedule: &ScheduleId) -> Result<Vec<Snapshot>> {
        let query = select!("WHERE deleting AND json_extract(origin, '$.schedule') = ? ORDER BY at, rowid");
        fetch_all(&mut self.reader(), query.bind(schedule.as_str())).await
    }

    /// The good snapshots whose content is not verified yet, newest first. Excludes those that etcd rejected or that
    /// cannot be decrypted.
    pub async fn unverified_snapshots(&self) -> Result<Vec<Snapshot>> {
        let query = select!(
            "WHERE state = 'good' AND content IS NULL AND NOT refused AND NOT discovered ORDER BY at DESC, rowid DESC"
        );
        let mut snapshots = fetch_all(&mut self.reader(), query).await?;
        snapshots.retain(|row| !row.locked && !row.archived);
        Ok(snapshots)
    }

    /// The newest snapshot that an operation took of a member, excluding failed ones.
    pub async fn snapshot_by_operation(&self, operation: &OperationId, member: &str) -> Result<Option<Snapshot>> {
        let query = select!(
            "WHERE json_extract(origin, '$.operation') = ? AND member = ? AND state <> 'failed'
             ORDER BY at DESC, rowid DESC LIMIT 1"
        );
        fetch_optional(&mut self.reader(), query.bind(operation.as_str()).bind(member.to_owned())).await
    }

    /// The snapshots that operations took, in any state.
    pub async fn safety_snapshots(&self) -> Result<Vec<Snapshot>> {
        fetch_all(&mut self.reader(), select!("WHERE json_extract(origin, '$.from') = 'operation'")).await
    }

    /// The good snapshots of fenced members, oldest first.
    pub async fn fenced_snapshots(&self) -> Result<Vec<Snapshot>> {
        let query = select!(
            "WHERE json_extract(origin, '$.from') = 'fenced' AND state = 'good' AND NOT discovered ORDER BY at"
        );
        fetch_all(&mut self.reader(), query).await
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn snapshot(&mut self, id: &SnapshotId) -> Result<Option<Snapshot>> {
        fetch_optional(self, select!("WHERE id = ?").bind(id.as_str())).await
    }

    /// Inserts a snapshot record. Fails with `Conflict` if its cluster has a snapshot in progress, or on `name` if the
    /// backup storage already has a snapshot with that name.
    pub async fn insert_snapshot(&mut self, new: &Snapshot) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO snapshots (id, vault, cluster, of_cluster, cluster_name, name, state, at, actor, origin, member,
                 etcd_cluster, version, revision, bytes, expected, sha256, sealed_by_etcd, alarms, omits_v2_data,
                 content, encrypted, refused, protected, problem, required_keys, discovered, after_loss, note)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(new.id.as_str())
        .bind(new.vault.as_str())
        .bind(new.cluster.as_ref().map(ClusterId::as_str))
        .bind(new.owning_cluster().map(ClusterId::as_str))
        .bind(new.cluster_name.clone())
        .bind(new.name.clone())
        .bind(new.state.as_str())
        .bind(new.at.0)
        .bind(new.actor.clone())
        .bind(cells::json("origin", &new.origin)?)
        .bind(new.member.clone())
        .bind(new.etcd_cluster.clone())
        .bind(new.version.map(|version| version.to_string()))
        .bind(new.revision.map(to_i64))
        .bind(to_i64(new.bytes))
        .bind(to_i64(new.expected))
        .bind(new.sha256.clone())
        .bind(new.etcd_checksum_valid)
        .bind(alarms_json(new))
        .bind(new.omits_v2_data)
        .bind(content_json(new.content.as_ref())?)
        .bind(new.encrypted)
        .bind(new.rejected_by_etcd)
        .bind(new.protected)
        .bind(new.problem.clone())
        .bind(cells::json("required_keys", &new.required_keys)?)
        .bind(new.discovered)
        .bind(new.after_loss)
        .bind(new.note.clone());
        self.execute(query, "starting a snapshot").await?;
        if new.discarded {
            self.set_discarded_by(&new.id, Some("")).await?;
        }
        Ok(())
    }

    /// Updates the source member, progress and expected size of a snapshot. Fails with `NotFound` if it is no longer in
    /// progress.
    pub async fn update_snapshot_progress(&mut self, snapshot: &Snapshot) -> Result<()> {
        let query = sqlx::query(
            "UPDATE snapshots SET member = ?, etcd_cluster = ?, version = ?, bytes = ?, expected = ?
             WHERE id = ? AND state = 'taking'",
        )
        .bind(snapshot.member.clone())
        .bind(snapshot.etcd_cluster.clone())
        .bind(snapshot.version.map(|version| version.to_string()))
        .bind(to_i64(snapshot.bytes))
        .bind(to_i64(snapshot.expected))
        .bind(snapshot.id.as_str());
        self.execute_on_snapshot(query, &snapshot.id).await
    }

    /// Marks a completed snapshot as good and stores its metadata. Fails with `NotFound` if it is no longer in
    /// progress.
    pub async fn finish_snapshot(&mut self, snapshot: &Snapshot) -> Result<()> {
        let query = sqlx::query(
            "UPDATE snapshots SET state = 'good', version = COALESCE(?, version), revision = ?, bytes = ?, sha256 = ?,
                 sealed_by_etcd = ?, alarms = ?, omits_v2_data = ?, required_keys = ?, encrypted = ?, problem = ?
             WHERE id = ? AND state = 'taking'",
        )
        .bind(snapshot.version.map(|version| version.to_string()))
        .bind(snapshot.revision.map(to_i64))
        .bind(to_i64(snapshot.bytes))
        .bind(snapshot.sha256.clone())
        .bind(snapshot.etcd_checksum_valid)
        .bind(alarms_json(snapshot))
        .bind(snapshot.omits_v2_data)
        .bind(cells::json("required_keys", &snapshot.required_keys)?)
        .bind(snapshot.encrypted)
        .bind(snapshot.problem.clone())
        .bind(snapshot.id.as_str());
        self.execute_on_snapshot(query, &snapshot.id).await
    }

    /// Marks a snapshot as failed, because it was not completed or its file is damaged.
    pub async fn mark_snapshot_failed(&mut self, id: &SnapshotId, problem: &str) -> Result<()> {
        let query = sqlx::query("UPDATE snapshots SET state = 'failed', deleting = 0, problem = ? WHERE id = ?")
            .bind(problem.to_owned())
            .bind(id.as_str());
        self.execute_on_snapshot(query, id).await
    }

    /// Marks a snapshot as failed because its file is about to be deleted.
    pub async fn start_deleting_snapshot(&mut self, id: &SnapshotId, problem: &str) -> Result<()> {
        self.mark_snapshot_failed(id, problem).await?;
        let query = sqlx::query("UPDATE snapshots SET deleting = 1 WHERE id = ?").bind(id.as_str());
        self.execute_on_snapshot(query, id).await
    }

    pub async fn is_deleting_snapshot(&mut self, id: &SnapshotId) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM snapshots WHERE deleting AND id = ?").bind(id.as_str());
        Ok(self.optional(query, "reading a snapshot").await?.is_some())
    }

    /// Marks a failed snapshot as good again after its file was found intact. Fails with `NotFound` if it is no longer
    /// failed.
    pub async fn mark_snapshot_good_again(&mut self, snapshot: &Snapshot) -> Result<()> {
        let query = sqlx::query(
            "UPDATE snapshots SET state = 'good', version = COALESCE(?, version), revision = ?, bytes = ?, expected = ?,
                 sha256 = ?, sealed_by_etcd = ?, alarms = ?, omits_v2_data = ?, required_keys = ?, refused = 0, deleting = 0, problem = ''
             WHERE id = ? AND state = 'failed'",
        )
        .bind(snapshot.version.map(|version| version.to_string()))
        .bind(snapshot.revision.map(to_i64))
        .bind(to_i64(snapshot.bytes))
        .bind(to_i64(snapshot.expected))
        .bind(snapshot.sha256.clone())
        .bind(snapshot.etcd_checksum_valid)
        .bind(alarms_json(snapshot))
        .bind(snapshot.omits_v2_data).bind(cells::json("required_keys", &snapshot.required_keys)?)
        .bind(snapshot.id.as_str());
        self.execute_on_snapshot(query, &snapshot.id).await
    }

    /// Stores the verified content and revision of a good snapshot, or the reason why verification failed. Fails with
    /// `NotFound` if it is no longer good.
    pub async fn set_snapshot_content(
        &mut self,
        id: &SnapshotId,
        revision: Option<JsonU64>,
        content: Option<&ContentSummary>,
        problem: &str,
    ) -> Result<()> {
        let query = sqlx::query(
            "UPDATE snapshots SET revision = COALESCE(?, revision), content = COALESCE(?, content), problem = ?, refused = 0
             WHERE id = ? AND state = 'good'",
        )
        .bind(revision.map(to_i64))
        .bind(content_json(content)?)
        .bind(problem.to_owned())
        .bind(id.as_str());
        self.execute_on_snapshot(query, id).await
    }

    /// Records that etcd could not restore or start a good snapshot. It does not count as a backup until it is
    /// verified. Fails with `NotFound` if it is no longer good.
    pub async fn mark_snapshot_rejected_by_etcd(&mut self, id: &SnapshotId, problem: &str) -> Result<()> {
        let query = sqlx::query("UPDATE snapshots SET refused = 1, problem = ? WHERE id = ? AND state = 'good'")
            .bind(problem.to_owned())
            .bind(id.as_str());
        self.execute_on_snapshot(query, id).await
    }

    /// Assigns a snapshot to a cluster. An upload has no cluster while it is in progress, so that it does not block
    /// other snapshots of that cluster.
    pub async fn assign_snapshot_to_cluster(&mut self, id: &SnapshotId, cluster: &ClusterId) -> Result<()> {
        let query = sqlx::query("UPDATE snapshots SET cluster = ?1, of_cluster = ?1, discovered = 0 WHERE id = ?2")
            .bind(cluster.as_str())
            .bind(id.as_str());
        self.execute_on_snapshot(query, id).await
    }

    /// Points a snapshot's record to an encrypted copy of its file.
    pub async fn set_encrypted_snapshot_file(&mut self, id: &SnapshotId, name: &str) -> Result<()> {
        let query = sqlx::query("UPDATE snapshots SET name = ?, encrypted = 1 WHERE id = ?");
        self.execute_on_snapshot(query.bind(name.to_owned()).bind(id.as_str()), id).await
    }

    /// Sets whether a snapshot is exempt from retention.
    pub async fn protect_snapshot(&mut self, id: &SnapshotId, protected: bool) -> Result<()> {
        let query = sqlx::query("UPDATE snapshots SET protected = ? WHERE id = ?").bind(protected).bind(id.as_str());
        self.execute_on_snapshot(query, id).await
    }

    /// Deletes a snapshot record. Fails with `Conflict` if it is protected or in progress.
    pub async fn delete_snapshot(&mut self, id: &SnapshotId) -> Result<()> {
        let row = self.snapshot(id).await?.ok_or_else(|| StoreError::not_found("snapshot", id))?;
        if row.protected || row.state == SnapshotState::Taking {
            let reason = if row.protected { "is protected" } else { "is still in progress" };
            return Err(StoreError::Conflict { field: "", message: format!("snapshot {} {reason}", row.name) });
        }
        let query = sqlx::query("DELETE FROM snapshots WHERE id = ?").bind(id.as_str());
        self.execute_on_snapshot(query, id).await
    }

    async fn execute_on_snapshot(&mut self, query: Query, id: &SnapshotId) -> Result<()> {
        self.execute_expecting_change(query, "changing a snapshot", || StoreError::not_found("snapshot", id)).await
    }
}

fn content_json(content: Option<&ContentSummary>) -> Result<Option<String>> {
    content.map(|content| cells::json("content", content)).transpose()
}
