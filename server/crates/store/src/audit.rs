//! The audit log. It is append-only: the database itself rejects updates and deletes. Each entry's hash covers the
//! previous entry (`chain`), so that changes made outside the console are detected.

mod chain;
mod cursors;
mod search;

pub use chain::AuditAnchor;
pub use cursors::AuditCursor;
pub use search::AuditRedaction;

use crate::database::cells::RowExt;
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, StoreError, Tx};
use chain::{ChainVerifier, HASH_FORMAT};
use quorate_domain::audit::{AuditEvent, AuditFilter, AuditOutcome, AuditVerdict};
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, Timestamp};
use sqlx::sqlite::SqliteRow;

const BATCH_ROWS: i64 = 2000;
const READ_ACTION: &str = "reading the audit log";
const WRITE_ACTION: &str = "writing the audit log";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewAuditEntry {
    pub at: Timestamp,
    pub actor: String,
    pub source: String,
    /// The action name, in the form `noun.verb`.
    pub action: String,
    pub object: String,
    pub outcome: AuditOutcome,
    /// Free-text details, which must never contain a secret.
    pub detail: String,
}

fn event_from_row(row: &SqliteRow) -> Result<AuditEvent> {
    Ok(AuditEvent {
        seq: row.cell("seq")?,
        at: row.timestamp("at")?,
        actor: row.cell("actor")?,
        source: row.cell("source")?,
        action: row.cell("action")?,
        object: row.cell("object")?,
        outcome: row.variant("outcome")?,
        detail: row.cell("detail")?,
        hash: row.cell::<Option<String>>("hash")?.unwrap_or_default(),
    })
}

fn select_batch_after(after: i64) -> Query {
    sqlx::query(
        "SELECT seq, at, actor, source, action, object, outcome, detail, form, hash FROM audit
         WHERE seq > ? ORDER BY seq LIMIT ?",
    )
    .bind(after)
    .bind(BATCH_ROWS)
}

/// The highest sequence number that was ever assigned, including those of deleted rows.
async fn highest_seq(db: &mut impl RowReader) -> Result<i64> {
    let query = sqlx::query(
        "SELECT max(COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'audit'), 0),
             COALESCE((SELECT max(seq) FROM audit), 0)) AS seq",
    );
    db.optional(query, READ_ACTION).await?.map_or(Ok(0), |row| row.cell("seq"))
}

async fn newest_entry(db: &mut impl RowReader) -> Result<Option<(i64, Option<String>)>> {
    let query = sqlx::query("SELECT seq, hash FROM audit ORDER BY seq DESC LIMIT 1");
    db.optional(query, READ_ACTION).await?.map(|row| Ok((row.cell("seq")?, row.cell("hash")?))).transpose()
}

#[quorate_macros::boxed_futures]
impl Store {
    /// A page of entries before `before`, or the latest page, newest first.
    pub async fn audit_page(&self, before: Option<i64>, limit: u32) -> Result<Vec<AuditEvent>> {
        self.search_audit(&AuditFilter::default(), None, before, limit).await
    }

    /// The newest entry's sequence number and anchor (`v1:<seq>:<hash>`), or `None` if the log is empty.
    pub async fn audit_head(&self) -> Result<Option<(i64, String)>> {
        let newest = newest_entry(&mut self.reader()).await?;
        Ok(newest.map(|(seq, hash)| (seq, chain::anchor(seq, &hash.unwrap_or_default()))))
    }

    /// Verifies the hash chain and reports the first inconsistency. `anchor` is a head or hash that was stored outside
    /// the console.
    pub async fn verify_audit(&self, anchor: Option<AuditAnchor>) -> Result<AuditVerdict> {
        let highest_seq = highest_seq(&mut self.reader()).await?;
        let mut verifier = ChainVerifier::new(anchor);
        loop {
            let rows = self.reader().all(select_batch_after(verifier.last_seq()), READ_ACTION).await?;
            for row in &rows {
                if let Some(verdict) = verifier.verify_next(&event_from_row(row)?, row.cell("form")?) {
                    return Ok(verdict);
                }
            }
            if (rows.len() as i64) < BATCH_ROWS {
                return Ok(verifier.finish(highest_seq));
            }
        }
    }

    /// Adds hashes to entries that older releases wrote, and records the backfill in the audit log. Does nothing if all
    /// entries have hashes.
    pub async fn backfill_audit_hashes(&self, now: Timestamp) -> Result<()> {
        if !matches!(newest_entry(&mut self.reader()).await?, Some((_, None))) {
            return Ok(());
        }
        let mut tx = self.begin().await?;
        tx.backfill_and_get_head_hash(now).await?;
        tx.commit().await
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Appends an entry and returns its sequence number. If this fails, the transaction must not be committed.
    pub async fn insert_audit(&mut self, new: &NewAuditEntry) -> Result<i64> {
        let previous_hash = self.backfill_and_get_head_hash(new.at).await?;
        Ok(self.append_audit(new, &previous_hash).await?.seq)
    }

    /// Records what entry `seq` is about. Without a key, that is the cluster of the entry's operation or snapshot, or the
    /// cluster whose name begins its object.
    pub async fn set_audit_subject(&mut self, seq: i64, key: Option<(ClusterId, Key)>) -> Result<()> {
        let (cluster, key) = key.map(|(cluster, key)| (cluster.to_string(), key.0)).unzip();
        let query = sqlx::query(
            "INSERT OR REPLACE INTO audit_subjects (seq, cluster, key_name)
             SELECT seq, cluster, ?3 FROM (SELECT seq, COALESCE(?2,
                 (SELECT cluster FROM operations WHERE audit.action LIKE 'operation.%' AND id = substr(audit.detail, 1, 19)),
                 (SELECT COALESCE(cluster, of_cluster) FROM snapshots
                  WHERE vault IN (SELECT id FROM vaults) AND name = audit.object),
                 (SELECT id FROM clusters WHERE name = rtrim(substr(audit.object, 1, instr(audit.object || ' ', ' ') - 1), ':'))
             ) AS cluster FROM audit WHERE seq = ?1) WHERE cluster IS NOT NULL",
        );
        self.execute(query.bind(seq).bind(cluster).bind(key), WRITE_ACTION).await.map(drop)
    }

    async fn backfill_and_get_head_hash(&mut self, now: Timestamp) -> Result<String> {
        match newest_entry(self).await? {
            None => Ok(String::new()),
            Some((_, Some(hash))) => Ok(hash),
            Some((last, None)) => {
                let previous_hash = self.backfill_hashes().await?;
                let entry = NewAuditEntry {
                    at: now,
                    actor: "console".into(),
                    source: String::new(),
                    action: "audit.chain".into(),
                    object: format!("entries up to {last}"),
                    outcome: AuditOutcome::Ok,
                    detail: "An earlier release wrote these entries without hashes; changes made before now cannot \
                         be detected"
                        .into(),
                };
                Ok(self.append_audit(&entry, &previous_hash).await?.hash)
            }
        }
    }

    async fn backfill_hashes(&mut self) -> Result<String> {
        let (mut previous_hash, mut last) = (String::new(), 0);
        loop {
            let rows = self.all(select_batch_after(last), READ_ACTION).await?;
            for row in &rows {
                let row = event_from_row(row)?;
                last = row.seq;
                if !row.hash.is_empty() {
                    previous_hash = row.hash;
                    continue;
                }
                previous_hash = chain::hash(&previous_hash, &row);
                let query = sqlx::query("UPDATE audit SET form = ?, hash = ? WHERE seq = ?");
                self.execute(query.bind(HASH_FORMAT).bind(previous_hash.clone()).bind(last), WRITE_ACTION).await?;
            }
            if (rows.len() as i64) < BATCH_ROWS {
                return Ok(previous_hash);
            }
        }
    }

    async fn append_audit(&mut self, new: &NewAuditEntry, previous_hash: &str) -> Result<AuditEvent> {
        let mut row = AuditEvent {
            seq: highest_seq(self).await? + 1,
            at: new.at,
            actor: new.actor.clone(),
            source: new.source.clone(),
            action: new.action.clone(),
            object: new.object.clone(),
            outcome: new.outcome,
            detail: new.detail.clone(),
            hash: String::new(),
        };
        row.hash = chain::hash(previous_hash, &row);
        let query = sqlx::query(
            "INSERT INTO audit (seq, at, actor, source, action, object, outcome, detail, form, hash)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(row.seq)
        .bind(row.at.0)
        .bind(new.actor.clone())
        .bind(new.source.clone())
        .bind(new.action.clone())
        .bind(new.object.clone())
        .bind(row.outcome.as_str())
        .bind(new.detail.clone())
        .bind(HASH_FORMAT)
        .bind(row.hash.clone());
        match self.execute(query, WRITE_ACTION).await? {
            1 => Ok(row),
            _ => Err(StoreError::Corrupt { detail: "an audit log entry was not written".into() }),
        }
    }
}
