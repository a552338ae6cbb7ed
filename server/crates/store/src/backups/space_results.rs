//! The analyses of snapshots and clusters. They contain key names, so they are encrypted.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, StoreError, Tx};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder};
use quorate_domain::backups::snapshots::SnapshotOrigin;
use quorate_domain::time::DAY_MILLIS;
use quorate_domain::{ClusterId, SnapshotId, Timestamp};
use quorate_rules::backups::space_results::{SpaceResult, SpaceSubject};
use quorate_space::Analysis;
use secrecy::{ExposeSecret, SecretString};
use sqlx::sqlite::SqliteRow;
use std::io::{self, Read};

pub(crate) const PURPOSE: &str = "analysis of a database";
const READ_ACTION: &str = "reading the analyses of databases";
const WRITE_ACTION: &str = "saving the analysis of a database";
/// A cluster keeps this many of the results that were stored last, and like retention the last one of each day.
const RECENT_RESULTS: i64 = 100;

fn encryption_context(subject: &str) -> EncryptionContext<'_> {
    EncryptionContext { table: "space_results", row: subject, purpose: PURPOSE }
}

/// The cipher takes text, hence Base64.
fn compress(json: &str) -> io::Result<String> {
    let mut bytes = Vec::new();
    DeflateEncoder::new(json.as_bytes(), Compression::default()).read_to_end(&mut bytes)?;
    Ok(BASE64_STANDARD.encode(bytes))
}

fn decompress(text: &str) -> io::Result<String> {
    let bytes = BASE64_STANDARD.decode(text).map_err(|error| io::Error::other(error.to_string()))?;
    io::read_to_string(DeflateDecoder::new(bytes.as_slice()))
}

fn compression_error(error: io::Error) -> StoreError {
    StoreError::Corrupt { detail: format!("sealed: {error}") }
}

fn result_from_row(row: &SqliteRow) -> Result<SpaceResult> {
    let (subject, is_from_member) = match row.parsed_opt::<SnapshotId>("snapshot")? {
        Some(id) => (SpaceSubject::Snapshot(id), row.json::<SnapshotOrigin>("origin")?.is_from_member()),
        None => (SpaceSubject::Cluster(row.parsed("cluster")?), true),
    };
    Ok(SpaceResult {
        subject,
        at: row.timestamp("at")?,
        etcd_cluster: is_from_member.then_some(row.cell::<String>("etcd_cluster")?),
        revision: u64::try_from(row.cell::<i64>("revision")?).unwrap_or_default(),
        discarded: row.cell("discarded")?,
    })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The results of a present or removed cluster and of its good snapshots, and that of `snapshot`, newest first.
    pub async fn space_results(
        &self,
        cluster: Option<&ClusterId>,
        snapshot: Option<&SnapshotId>,
    ) -> Result<Vec<SpaceResult>> {
        let query = sqlx::query(
            "SELECT snapshot, cluster, at, etcd_cluster, revision, NULL AS origin, 0 AS discarded
             FROM space_results WHERE cluster = ?1
             UNION ALL
             SELECT s.id, NULL, s.at, s.etcd_cluster, r.revision, s.origin, s.discarded_by IS NOT NULL
             FROM snapshots s CROSS JOIN space_results r ON r.snapshot = s.id
             WHERE (s.cluster = ?1 OR s.cluster IS NULL AND s.of_cluster = ?1 OR s.id = ?2)
                 AND (s.state = 'good' OR s.id = ?2)
             ORDER BY at DESC, revision DESC, snapshot",
        );
        let query = query.bind(cluster.map(ClusterId::as_str)).bind(snapshot.map(SnapshotId::as_str));
        self.reader().all(query, READ_ACTION).await?.iter().map(result_from_row).collect()
    }

    pub async fn has_analysis(&self, id: &SnapshotId) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM space_results WHERE snapshot = ?").bind(id.as_str());
        Ok(self.reader().optional(query, READ_ACTION).await?.is_some())
    }

    pub async fn analysis(&self, subject: &SpaceSubject) -> Result<Option<Analysis>> {
        let query = sqlx::query("SELECT key_id, sealed FROM space_results WHERE snapshot = ?1 OR cluster = ?1");
        let Some(row) = self.reader().optional(query.bind(subject.id()), READ_ACTION).await? else { return Ok(None) };
        let text = self.decrypt(encryption_context(subject.id()), &encrypted_from_row(&row)?)?;
        cells::from_json("sealed", &decompress(text.expose_secret()).map_err(compression_error)?).map(Some)
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Also deletes the results that the snapshot's cluster no longer keeps, so that a frequent schedule cannot fill
    /// the database.
    pub async fn set_snapshot_analysis(&mut self, id: &SnapshotId, analysis: &Analysis) -> Result<()> {
        self.set_analysis(id.as_str(), None, analysis).await?;

        let query = sqlx::query(
            "DELETE FROM space_results WHERE snapshot IN (SELECT id FROM (
                 SELECT s.id, row_number() OVER (ORDER BY r.rowid DESC) AS position,
                     row_number() OVER (PARTITION BY s.at / ?3, s.discarded_by ORDER BY s.at DESC) AS in_day
                 FROM snapshots s CROSS JOIN space_results r ON r.snapshot = s.id
                 WHERE s.cluster = (SELECT cluster FROM snapshots WHERE id = ?1) AND s.origin ->> 'from' <> 'upload'
             ) WHERE position > ?2 AND in_day > 1)",
        );
        self.execute(query.bind(id.as_str()).bind(RECENT_RESULTS).bind(DAY_MILLIS), WRITE_ACTION).await.map(drop)
    }

    pub async fn set_cluster_analysis(
        &mut self,
        id: &ClusterId,
        at: Timestamp,
        etcd_cluster: &str,
        analysis: &Analysis,
    ) -> Result<()> {
        self.set_analysis(id.as_str(), Some((at, etcd_cluster)), analysis).await
    }

    pub async fn delete_cluster_analysis(&mut self, id: &ClusterId) -> Result<()> {
        let query = sqlx::query("DELETE FROM space_results WHERE cluster = ?").bind(id.as_str());
        self.execute(query, WRITE_ACTION).await.map(drop)
    }

    /// Stores nothing if the snapshot or the cluster was deleted during the analysis.
    async fn set_analysis(
        &mut self,
        subject: &str,
        taken: Option<(Timestamp, &str)>,
        analysis: &Analysis,
    ) -> Result<()> {
        let text = compress(&cells::json("sealed", analysis)?).map_err(compression_error)?;
        self.ensure_free_space(text.len())?;
        let encrypted = self.encrypt(encryption_context(subject), &SecretString::from(text))?;
        let (at, etcd_cluster) = taken.map(|(at, etcd_cluster)| (at.0, etcd_cluster)).unzip();
        let revision = i64::try_from(analysis.database.revision.0).unwrap_or(i64::MAX);

        let query = sqlx::query(
            "INSERT OR REPLACE INTO space_results (snapshot, cluster, at, etcd_cluster, revision, key_id, sealed)
             SELECT id, NULL, ?2, ?3, ?4, ?5, ?6 FROM snapshots WHERE id = ?1
             UNION ALL SELECT NULL, id, ?2, ?3, ?4, ?5, ?6 FROM clusters WHERE id = ?1",
        );
        let query = query.bind(subject).bind(at).bind(etcd_cluster).bind(revision);
        self.execute(query.bind(encrypted.key_id).bind(encrypted.bytes), WRITE_ACTION).await.map(drop)
    }
}
