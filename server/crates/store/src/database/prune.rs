//! Deletes old and expired data.
//!
//! Events, revision samples and failed snapshots are kept for 90 days, and the output of finished operations for 30.
//! Audit entries, operations and their logs are never deleted. Deletes run in small transactions, so that other writers
//! do not wait long.

use crate::database::tx::Query;
use crate::keys::files::DELETE_EXPIRED_KEY_FILE_SQL;
use crate::keys::undo::UNDO_QUOTA_BYTES;
use crate::keys::writes::KEY_WRITE_RETENTION_DAYS;
use crate::{
    RESERVED_PAGES, REVISION_DOWNSAMPLE_AFTER_DAYS, REVISION_SAMPLE_RETENTION_DAYS, Result, Store, StoreError,
};
use quorate_domain::Timestamp;
use sqlx::Executor;

pub const EVENT_RETENTION_DAYS: i64 = 90;
pub const OUTPUT_RETENTION_DAYS: i64 = 30;
const DAY_MILLIS: i64 = 24 * 60 * 60 * 1000;
const BATCH_ROWS: i64 = 2000;
/// The SQL statement that returns one batch of free 4 KiB pages to the file system.
const VACUUM_BATCH_SQL: &str = "PRAGMA incremental_vacuum(500)";
const VACUUM_BATCH_PAGES: u32 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct PruneCounts {
    pub events: u64,
    pub host_events: u64,
    pub output_lines: u64,
    pub sessions: u64,
    pub codes: u64,
    pub credentials: u64,
    pub key_undos: u64,
    pub key_files: u64,
    /// Expired revision samples, and old samples that were downsampled to one per hour.
    pub revision_samples: u64,
    pub failed_snapshots: u64,
}

#[quorate_macros::boxed_futures]
impl Store {
    /// Deletes old data and returns the space to the file system. Safe to cancel: the next call continues the work.
    pub async fn prune(&self, now: Timestamp) -> Result<PruneCounts> {
        let days_ago = |days: i64| now.0.saturating_sub(days * DAY_MILLIS);
        let events = self
            .delete_in_batches(days_ago(EVENT_RETENTION_DAYS), || {
                sqlx::query(
                    "DELETE FROM cluster_events WHERE seq IN (SELECT seq FROM cluster_events WHERE at < ? LIMIT ?)",
                )
            })
            .await?;
        let host_events = self
            .delete_in_batches(days_ago(EVENT_RETENTION_DAYS), || {
                sqlx::query("DELETE FROM host_events WHERE seq IN (SELECT seq FROM host_events WHERE at < ? LIMIT ?)")
            })
            .await?;
        let output_lines = self
            .delete_in_batches(days_ago(OUTPUT_RETENTION_DAYS), || {
                sqlx::query(
                    "DELETE FROM operation_output WHERE rowid IN (
                         SELECT o.rowid FROM operation_output o JOIN operations ON operations.id = o.operation
                         WHERE o.at < ? AND operations.state IN ('done', 'unwound', 'handed_over') LIMIT ?)",
                )
            })
            .await?;
        let sessions = self
            .delete_in_batches(now.0, || {
                sqlx::query(
                    "DELETE FROM sessions WHERE rowid IN (SELECT rowid FROM sessions WHERE expires_at <= ? LIMIT ?)",
                )
            })
            .await?;
        let codes = self
            .delete_in_batches(now.0, || {
                sqlx::query("DELETE FROM codes WHERE rowid IN (SELECT rowid FROM codes WHERE expires_at <= ? LIMIT ?)")
            })
            .await?;
        let credentials = self
            .delete_in_batches(now.0.saturating_sub(DAY_MILLIS), || {
                // Keep credentials that the plan of an unfinished operation refers to, because the operation may
                // register its cluster again with them.
                sqlx::query(
                    "DELETE FROM secrets WHERE id IN (SELECT s.id FROM secrets s
                         WHERE s.purpose = 'access to a cluster' AND s.updated_at < ?
                         AND NOT EXISTS (SELECT 1 FROM clusters WHERE access = s.id)
                         AND NOT EXISTS (SELECT 1 FROM operations WHERE state NOT IN ('done', 'unwound', 'handed_over')
                             AND instr(plan_json, s.id) > 0)
                         LIMIT ?)",
                )
            })
            .await?;
        self.prune_alerts(Timestamp(days_ago(EVENT_RETENTION_DAYS))).await?;
        self.delete_unused_certificates().await?;
        let key_undos = self
            .delete_in_batches(now.0, || {
                sqlx::query("DELETE FROM key_undo WHERE rowid IN (SELECT rowid FROM key_undo WHERE until <= ? LIMIT ?)")
            })
            .await?;
        let over_quota = self
            .delete_in_batches(UNDO_QUOTA_BYTES, || {
                sqlx::query(
                    "DELETE FROM key_undo WHERE rowid IN (SELECT id FROM (
                         SELECT rowid AS id,
                             SUM(LENGTH(sealed)) OVER (PARTITION BY cluster ORDER BY at DESC, rowid DESC) AS kept
                         FROM key_undo) WHERE kept > ? ORDER BY kept DESC LIMIT ?)",
                )
            })
            .await?;
        let key_undos = key_undos + over_quota;
        self.delete_in_batches(days_ago(KEY_WRITE_RETENTION_DAYS), || {
            sqlx::query("DELETE FROM key_writes WHERE id IN (SELECT id FROM key_writes WHERE at < ? LIMIT ?)")
        })
        .await?;
        // Deleted one at a time, because a file can be 256 MiB.
        let key_files = self.delete_in_batches(now.0, || sqlx::query(DELETE_EXPIRED_KEY_FILE_SQL)).await?;
        let expired_samples = self
            .delete_in_batches(days_ago(REVISION_SAMPLE_RETENTION_DAYS), || {
                sqlx::query(
                    "DELETE FROM revision_marks WHERE rowid IN (SELECT rowid FROM revision_marks WHERE at < ? LIMIT ?)",
                )
            })
            .await?;
        let downsampled_samples = self
            .delete_in_batches(days_ago(REVISION_DOWNSAMPLE_AFTER_DAYS), || {
                sqlx::query(
                    "DELETE FROM revision_marks WHERE rowid IN (SELECT m.rowid FROM revision_marks m WHERE m.at < ?
                         AND EXISTS (SELECT 1 FROM revision_marks l WHERE l.cluster = m.cluster AND l.at > m.at
                             AND l.at < (m.at / 3600000 + 1) * 3600000) LIMIT ?)",
                )
            })
            .await?;
        let revision_samples = expired_samples + downsampled_samples;
        // A snapshot that was once good has a digest and may still have a file in backup storage, so only a user may
        // delete it.
        let failed_snapshots = self
            .delete_in_batches(days_ago(EVENT_RETENTION_DAYS), || {
                sqlx::query(
                    "DELETE FROM snapshots WHERE rowid IN (SELECT rowid FROM snapshots
                         WHERE state = 'failed' AND sha256 = '' AND at < ? LIMIT ?)",
                )
            })
            .await?;
        self.release_free_pages().await?;
        Ok(PruneCounts {
            events,
            host_events,
            output_lines,
            sessions,
            codes,
            credentials,
            key_undos,
            key_files,
            revision_samples,
            failed_snapshots,
        })
    }

    /// Deletes the certificates of unregistered clusters without snapshots. Those of unfinished operations are kept, because the
    /// operation may still register its cluster or restore it in a rollback.
    async fn delete_unused_certificates(&self) -> Result<()> {
        let query = sqlx::query(
            "DELETE FROM cluster_certificates WHERE cluster NOT IN (SELECT id FROM clusters)
                 AND cluster NOT IN (SELECT of_cluster FROM snapshots WHERE cluster IS NULL AND of_cluster IS NOT NULL)
                 AND NOT EXISTS (SELECT 1 FROM operations o WHERE o.cluster = cluster_certificates.cluster
                     AND o.state NOT IN ('done', 'unwound', 'handed_over'))",
        );
        let mut tx = self.begin().await?;
        tx.execute(query, "pruning").await?;
        tx.commit().await
    }

    /// Releases the free pages beyond the reserve in batches, so that other writers can run in between.
    async fn release_free_pages(&self) -> Result<()> {
        const ACTION: &str = "shrinking the database";
        let to_error = |error| StoreError::driver(ACTION, error);
        let mut previous_free_pages = u32::MAX;
        loop {
            let free_pages = self.free_pages().await?;
            if free_pages < RESERVED_PAGES + VACUUM_BATCH_PAGES || free_pages >= previous_free_pages {
                // The file shrinks only at a checkpoint. A passive checkpoint does not block other connections.
                self.writer().execute("PRAGMA wal_checkpoint(PASSIVE)").await.map_err(to_error)?;
                return Ok(());
            }
            self.writer().execute(VACUUM_BATCH_SQL).await.map_err(to_error)?;
            previous_free_pages = free_pages;
        }
    }

    async fn delete_in_batches(&self, threshold: i64, query: impl Fn() -> Query) -> Result<u64> {
        let mut deleted = 0;
        loop {
            let mut tx = self.begin().await?;
            let rows = tx.execute(query().bind(threshold).bind(BATCH_ROWS), "pruning").await?;
            tx.commit().await?;
            deleted += rows;
            if rows == 0 {
                return Ok(deleted);
            }
        }
    }
}
