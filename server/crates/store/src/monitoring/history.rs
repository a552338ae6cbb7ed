//! Metric history. It has a database file of its own, so that it is absent from console backups and its writes never
//! delay an operation. Samples are kept per minute for a day and per hour for 30 days.

use crate::database::cells::{self, RowExt};
use crate::database::data_dir;
use crate::database::reserve::ensure_free_space;
use crate::database::tx::{Query, RowReader};
use crate::store::{base_options, single_connection_pool};
use crate::{Result, Store, StoreError};
use quorate_domain::monitoring::history::{
    HOURLY_SAMPLE_RETENTION_SECONDS, MINUTE_SAMPLE_RETENTION_SECONDS, Metric, MetricMark, MetricWindow, Sample,
};
use quorate_domain::{ClusterId, Timestamp};
use sqlx::sqlite::{SqliteJournalMode, SqliteRow, SqliteSynchronous};
use sqlx::{Executor, Row, SqlitePool};
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

pub const METRICS_DATABASE_FILE: &str = "metrics.db";

const MINUTE_SECONDS: i64 = 60;
const HOUR_SECONDS: i64 = 3600;
const READ_ACTION: &str = "reading the metric history";
const WRITE_ACTION: &str = "writing the metric history";

/// The schema of the history database. `step` and `at` are in seconds. The value columns are in the order of
/// `Metric::ALL`.
const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS samples (
    cluster TEXT NOT NULL, step INTEGER NOT NULL, at INTEGER NOT NULL, member TEXT NOT NULL,
    db_size REAL, db_in_use REAL, quota REAL, requests REAL, wal_fsync REAL, backend_commit REAL, peer_rtt REAL,
    watchers REAL, memory REAL,
    PRIMARY KEY (cluster, step, at, member)
) STRICT, WITHOUT ROWID";

/// Summarizes the rows of cluster `?1` and step `?2`, from time `?3`, in intervals of `?4` seconds. Maxima keep short
/// peaks visible.
macro_rules! downsample {
    ($head:literal) => {
        sqlx::query(concat!(
            $head,
            " at / ?4 * ?4, member, max(db_size), max(db_in_use), max(quota), round(avg(requests), 3), max(wal_fsync),
                 max(backend_commit), max(peer_rtt), max(watchers), max(memory)
             FROM samples WHERE cluster = ?1 AND step = ?2 AND at >= ?3 GROUP BY at / ?4, member"
        ))
    };
}

#[derive(Debug)]
pub struct MetricStore(SqlitePool);

#[quorate_macros::boxed_futures]
impl MetricStore {
    pub async fn open(data_dir: &Path) -> Result<Self> {
        data_dir::prepare(data_dir)?;
        let path = data_dir.join(METRICS_DATABASE_FILE);
        // SQLite would create a file that everybody can read.
        OpenOptions::new()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path)
            .map_err(StoreError::io("opening", &path))?;
        // Losing the newest samples in a power cut is better than a sync for each batch.
        let options = base_options(&path).journal_mode(SqliteJournalMode::Wal).synchronous(SqliteSynchronous::Normal);
        let pool = single_connection_pool(options);
        pool.execute(SCHEMA).await.map_err(|error| StoreError::driver("opening metrics.db", error))?;
        Ok(Self(pool))
    }

    /// Stores samples, oldest first, and updates the hourly aggregates. A sample replaces an earlier sample of the same
    /// member and minute.
    pub async fn save(&self, cluster: &ClusterId, samples: &[Sample]) -> Result<()> {
        let minute = |sample: &Sample| sample.at.0 / 1000 / MINUTE_SECONDS * MINUTE_SECONDS;
        let Some(first) = samples.iter().map(minute).min() else { return Ok(()) };
        ensure_free_space(self.0.connect_options().get_filename(), 0)?;
        let rows: Vec<_> = samples.iter().map(|sample| (minute(sample), &sample.member, sample.values)).collect();
        let insert = sqlx::query(
            "INSERT OR REPLACE INTO samples SELECT ?1, ?2, value ->> 0, value ->> 1, value ->> '$[2][0]', value ->> '$[2][1]',
                 value ->> '$[2][2]', value ->> '$[2][3]', value ->> '$[2][4]', value ->> '$[2][5]', value ->> '$[2][6]',
                 value ->> '$[2][7]', value ->> '$[2][8]'
             FROM json_each(?3)",
        );
        self.write(insert.bind(cluster.as_str()).bind(MINUTE_SECONDS).bind(cells::json("samples", &rows)?)).await?;
        let update_hourly_samples = downsample!("INSERT OR REPLACE INTO samples SELECT ?1, ?4,");
        self.write(
            update_hourly_samples
                .bind(cluster.as_str())
                .bind(MINUTE_SECONDS)
                .bind(first / HOUR_SECONDS * HOUR_SECONDS)
                .bind(HOUR_SECONDS),
        )
        .await
    }

    /// One sample for each member and interval that has data, from the start of the window on.
    pub async fn samples(&self, cluster: &ClusterId, window: MetricWindow) -> Result<Vec<Sample>> {
        let interval = i64::from(window.step_seconds);
        let step = if interval < HOUR_SECONDS { MINUTE_SECONDS } else { HOUR_SECONDS };
        let query = downsample!("SELECT").bind(cluster.as_str()).bind(step).bind(window.from.0 / 1000).bind(interval);
        let rows = query.fetch_all(&self.0).await;
        rows.and_then(|rows| rows.iter().map(sample_from_row).collect())
            .map_err(|error| StoreError::driver(READ_ACTION, error))
    }

    /// Deletes expired samples, including those of removed clusters. Deletes one cluster's samples at a time, so that
    /// chart queries are not blocked for long.
    pub async fn prune(&self, now: Timestamp) -> Result<()> {
        let mut cluster = String::new();
        loop {
            let next = sqlx::query_scalar::<_, String>(
                "SELECT cluster FROM samples WHERE cluster > ? ORDER BY cluster LIMIT 1",
            );
            let next = next.bind(cluster).fetch_optional(&self.0).await;
            let Some(next) = next.map_err(|error| StoreError::driver(READ_ACTION, error))? else { return Ok(()) };
            cluster = next;
            for (step, retention) in
                [(MINUTE_SECONDS, MINUTE_SAMPLE_RETENTION_SECONDS), (HOUR_SECONDS, HOURLY_SAMPLE_RETENTION_SECONDS)]
            {
                let delete = sqlx::query("DELETE FROM samples WHERE cluster = ? AND step = ? AND at < ?");
                self.write(delete.bind(cluster.as_str()).bind(step).bind(now.0 / 1000 - retention)).await?;
            }
        }
    }

    pub async fn close(&self) {
        self.0.close().await;
    }

    async fn write(&self, query: Query) -> Result<()> {
        query.execute(&self.0).await.map(drop).map_err(|error| StoreError::driver(WRITE_ACTION, error))
    }
}

fn sample_from_row(row: &SqliteRow) -> sqlx::Result<Sample> {
    let mut values = [None; Metric::ALL.len()];
    for (index, value) in values.iter_mut().enumerate() {
        *value = row.try_get(index + 2)?;
    }
    Ok(Sample { at: Timestamp(row.try_get::<i64, _>(0)? * 1000), member: row.try_get(1)?, values })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The latest 200 elections and operations of a cluster in the window, newest first.
    pub async fn metric_marks(&self, cluster: &ClusterId, window: MetricWindow) -> Result<Vec<MetricMark>> {
        let query = sqlx::query(
            "SELECT at, text, NULL AS operation FROM cluster_events
             WHERE cluster = ?1 AND at >= ?2 AND at < ?3 AND kind = 'leader_changed'
             UNION ALL SELECT started_at, title, id FROM operations WHERE cluster = ?1 AND started_at >= ?2 AND started_at < ?3
             ORDER BY 1 DESC LIMIT 200",
        );
        self.read_marks(query, cluster, window).await
    }

    /// The latest 200 changes by others in the window, newest first.
    pub async fn change_marks(&self, cluster: &ClusterId, window: MetricWindow) -> Result<Vec<MetricMark>> {
        let query = sqlx::query(
            "SELECT at, text, operation FROM cluster_events
             WHERE cluster = ?1 AND at >= ?2 AND at < ?3 AND kind = 'member_changed' AND operation IS NULL
             ORDER BY at DESC LIMIT 200",
        );
        self.read_marks(query, cluster, window).await
    }

    async fn read_marks(&self, query: Query, cluster: &ClusterId, window: MetricWindow) -> Result<Vec<MetricMark>> {
        let query = query.bind(cluster.as_str()).bind(window.from.0).bind(window.until().0);
        let rows = self.reader().all(query, READ_ACTION).await?;
        let mark = |row: &SqliteRow| {
            Ok(MetricMark {
                at: row.timestamp("at")?,
                text: row.cell("text")?,
                operation: row.parsed_opt("operation")?,
            })
        };
        rows.iter().map(mark).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::monitoring::history::MetricRange;

    const DAY_SECONDS: i64 = 24 * HOUR_SECONDS;

    fn sample_at_minute(minute: i64, value: Option<f64>) -> Sample {
        Sample { at: Timestamp(minute * 60_000), member: "it's m1".into(), values: [value; 9] }
    }

    #[tokio::test]
    async fn samples_are_downsampled_survive_a_restart_and_expire() {
        let (dir, cluster) = (tempfile::tempdir().expect("a directory"), ClusterId::from_random([1; 10]));
        let store = MetricStore::open(dir.path()).await.expect("open");
        let sample_with_distinct_values =
            Sample { values: std::array::from_fn(|index| Some(index as f64 + 0.5)), ..sample_at_minute(120, None) };
        store
            .save(
                &cluster,
                &[sample_at_minute(60, Some(9.0)), sample_at_minute(60, Some(4.0)), sample_at_minute(61, None)],
            )
            .await
            .expect("save");
        store
            .save(&cluster, &[sample_at_minute(62, Some(2.0)), sample_with_distinct_values.clone()])
            .await
            .expect("save");
        store.close().await;

        let store = MetricStore::open(dir.path()).await.expect("open again");
        let now = Timestamp(120 * 60_000);
        let read = async |range: MetricRange| store.samples(&cluster, range.window(now)).await.expect("read");
        assert_eq!(
            read(MetricRange::Hour).await,
            [sample_at_minute(61, None), sample_at_minute(62, Some(2.0)), sample_with_distinct_values.clone()]
        );
        let mut summary = sample_at_minute(60, Some(4.0));
        summary.values[Metric::RequestsPerSecond as usize] = Some(3.0);
        let summaries = [summary, sample_with_distinct_values];
        assert_eq!(read(MetricRange::Day).await, summaries);
        assert_eq!(
            store.samples(&ClusterId::from_random([2; 10]), MetricRange::Day.window(now)).await.expect("read"),
            []
        );

        store.prune(now.plus_millis(2 * DAY_SECONDS * 1000)).await.expect("prune");
        assert_eq!(read(MetricRange::Day).await, []);
        assert_eq!(read(MetricRange::Month).await, summaries);
        store.prune(now.plus_millis(31 * DAY_SECONDS * 1000)).await.expect("prune");
        assert_eq!(read(MetricRange::Month).await, []);
    }
}
