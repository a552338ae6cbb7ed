//! The record of what each cluster should be, and the rows that a comparison with it reads or marks.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::operations::state_from_row;
use crate::{Result, Store, StoreError, Tx, settings};
use quorate_domain::clusters::baseline::VolumeChange;
use quorate_domain::clusters::expected::{Expected, OwnOperation};
use quorate_domain::operations::OperationKind;
use quorate_domain::{ClusterId, SnapshotId, Timestamp};
use secrecy::{ExposeSecret, SecretString};
use sqlx::SqlitePool;

const READ_ACTION: &str = "reading the expected state of clusters";
const WRITE_ACTION: &str = "recording the expected state of a cluster";
/// The encrypted setting that holds all records in a console backup.
const BACKUP_SETTING: &str = "expected_states";

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn expected_states(&self) -> Result<Vec<(ClusterId, Expected)>> {
        let rows = self.reader().all(sqlx::query("SELECT cluster, expected FROM expected_states"), READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("cluster")?, row.json("expected")?))).collect()
    }

    /// Moves the records in a copy of the database to an encrypted setting, because they contain key names.
    pub(crate) async fn encrypt_expected_states(&self, backup: &SqlitePool) -> Result<()> {
        let to_error = |error| StoreError::driver(WRITE_ACTION, error);
        let query = sqlx::query("SELECT json_group_object(cluster, expected) AS records FROM expected_states");
        let records: String = query.fetch_one(backup).await.map_err(to_error)?.cell("records")?;
        if records == "{}" {
            return Ok(());
        }

        let encrypted = self.encrypt(settings::encryption_context(BACKUP_SETTING), &SecretString::from(records))?;
        settings::upsert_encrypted(BACKUP_SETTING, encrypted).execute(backup).await.map_err(to_error)?;
        sqlx::query("DELETE FROM expected_states").execute(backup).await.map(drop).map_err(to_error)
    }

    /// A cluster's operations after the sequence number `after`, oldest first.
    pub async fn own_operations(&self, cluster: &ClusterId, after: i64) -> Result<Vec<OwnOperation>> {
        let query = sqlx::query(
            "SELECT seq, kind, state, kind IN ('restore_in_place', 'rescue_cluster') AND EXISTS (
                 SELECT 1 FROM snapshots WHERE NOT after_loss
                     AND id = coalesce(plan_json ->> '$.params.snapshot', plan_json ->> '$.params.way.snapshot')
             ) AS intact
             FROM operations WHERE cluster = ? AND seq > ? ORDER BY seq",
        );

        let mut operations = Vec::new();
        for row in self.reader().all(query.bind(cluster.as_str()).bind(after), READ_ACTION).await? {
            if let Some(kind) = OperationKind::parse(row.cell("kind")?) {
                let (seq, state) = (row.cell("seq")?, state_from_row(&row)?);
                operations.push(OwnOperation { seq, kind, state, restores_intact_snapshot: row.cell("intact")? });
            }
        }
        Ok(operations)
    }

    /// The volumes that current members work without, with the cluster and the member's name.
    pub async fn lost_volumes(&self) -> Result<Vec<(ClusterId, String, VolumeChange)>> {
        let query = sqlx::query(
            "SELECT cluster, name, baseline -> 'lost_volume' AS change
             FROM member_baselines JOIN cluster_members USING (cluster, host, name, data_dir)
             WHERE baseline ->> 'lost_volume' IS NOT NULL ORDER BY cluster, name",
        );
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("cluster")?, row.cell("name")?, row.json("change")?))).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Stores nothing if the cluster was removed.
    pub async fn set_expected_state(&mut self, cluster: &ClusterId, expected: &Expected) -> Result<()> {
        let query = sqlx::query("INSERT OR REPLACE INTO expected_states SELECT id, ? FROM clusters WHERE id = ?");
        let query = query.bind(cells::json("expected", expected)?).bind(cluster.as_str());
        self.execute(query, WRITE_ACTION).await.map(drop)
    }

    /// Puts back the records that a console backup holds in encrypted form.
    pub async fn decrypt_expected_states(&mut self) -> Result<()> {
        let Some(records) = self.encrypted_setting(BACKUP_SETTING).await? else { return Ok(()) };
        let query = sqlx::query(
            "INSERT OR REPLACE INTO expected_states
             SELECT clusters.id, record.value FROM json_each(?) AS record JOIN clusters ON clusters.id = record.key",
        );
        self.execute(query.bind(records.expose_secret().to_owned()), WRITE_ACTION).await?;
        self.delete_setting(BACKUP_SETTING).await.map(drop)
    }

    pub async fn accept_lost_volume(&mut self, cluster: &ClusterId, member: &str) -> Result<()> {
        let query = sqlx::query(
            "UPDATE member_baselines SET baseline = json_remove(baseline, '$.lost_volume') WHERE cluster = ? AND name = ?",
        );
        self.execute(query.bind(cluster.as_str()).bind(member), WRITE_ACTION).await.map(drop)
    }

    /// Marks or unmarks the snapshots that may have been taken after a loss. Returns the good ones that changed.
    pub async fn set_snapshots_after_loss(
        &mut self,
        cluster: &ClusterId,
        intact_until: Timestamp,
        is_lost: bool,
    ) -> Result<Vec<SnapshotId>> {
        let query = sqlx::query(
            "UPDATE snapshots SET after_loss = ?3
             WHERE cluster = ?1 AND after_loss <> ?3 AND (at > ?2 OR state = 'taking' OR NOT ?3)
                 AND origin ->> 'from' NOT IN ('upload', 'point_in_time', 'fenced')
             RETURNING id, state",
        );
        let rows = self.all(query.bind(cluster.as_str()).bind(intact_until.0).bind(is_lost), WRITE_ACTION).await?;
        let good = rows.iter().filter(|row| row.cell::<&str>("state").is_ok_and(|state| state == "good"));
        good.map(|row| row.parsed("id")).collect()
    }
}
