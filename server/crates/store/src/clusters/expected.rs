//! The record of what each cluster should be, and the rows that a comparison with it reads or marks.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::operations::state_from_row;
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, StoreError, Tx, settings};
use quorate_domain::operations::{OperationKind, Replaces};
use quorate_domain::{ClusterId, SnapshotId, Timestamp};
use quorate_rules::clusters::expected::{Expected, OwnDeletion, OwnOperation, RestoredSnapshot, VolumeChange};
use secrecy::{ExposeSecret, SecretString};
use sqlx::SqlitePool;

const READ_ACTION: &str = "reading the expected state of clusters";
const WRITE_ACTION: &str = "recording the expected state of a cluster";
/// The encrypted setting that holds the unencrypted records of earlier releases in a console backup.
const BACKUP_SETTING: &str = "expected_states";
pub(crate) const PURPOSE: &str = "expected state";

fn encryption_context(cluster: &ClusterId) -> EncryptionContext<'_> {
    EncryptionContext { table: "encrypted_expected_states", row: cluster.as_str(), purpose: PURPOSE }
}

fn parse(json: &str) -> Result<Expected> {
    Expected::from_json(json)
        .map_err(|error| StoreError::Corrupt { detail: format!("invalid expected state: {error}") })
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn expected_states(&self) -> Result<Vec<(ClusterId, Expected)>> {
        let mut records = Vec::new();
        for row in self.reader().all(sqlx::query("SELECT cluster, expected FROM expected_states"), READ_ACTION).await? {
            records.push((row.parsed("cluster")?, parse(row.cell("expected")?)?));
        }

        let query = sqlx::query("SELECT cluster, key_id, sealed FROM encrypted_expected_states");
        for row in self.reader().all(query, READ_ACTION).await? {
            let cluster: ClusterId = row.parsed("cluster")?;
            let json = self.decrypt(encryption_context(&cluster), &encrypted_from_row(&row)?)?;
            records.push((cluster, parse(json.expose_secret())?));
        }
        Ok(records)
    }

    /// Moves the unencrypted records in a copy of the database to an encrypted setting, because they contain key names.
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
            "SELECT seq, kind, state, plan_json -> '$.params' AS params FROM operations
             WHERE cluster = ? AND seq > ? ORDER BY seq",
        );

        let mut operations = Vec::new();
        for row in self.reader().all(query.bind(cluster.as_str()).bind(after), READ_ACTION).await? {
            let Some(kind) = OperationKind::parse(row.cell("kind")?) else { continue };
            let (seq, state) = (row.cell("seq")?, state_from_row(&row)?);
            let params = row.cell::<Option<&str>>("params")?.filter(|_| kind.replaces() != Replaces::Nothing);
            let params = params.and_then(|json| kind.params(&serde_json::from_str(json).ok()?).ok());

            let snapshot = match params.as_ref().and_then(RestoredSnapshot::id_in) {
                Some(id) => self.snapshot(id).await?,
                None => None,
            };
            let restores = snapshot.map(|it| RestoredSnapshot { at: it.at, after_loss: it.after_loss });
            let deletes = params.and_then(|params| OwnDeletion::of(&params, state));
            operations.push(OwnOperation { seq, kind, state, restores, deletes });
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
        let json = SecretString::from(cells::json("expected", expected)?);
        let encrypted = self.encrypt(encryption_context(cluster), &json)?;
        let query =
            sqlx::query("INSERT OR REPLACE INTO encrypted_expected_states SELECT id, ?, ? FROM clusters WHERE id = ?");
        self.execute(query.bind(encrypted.key_id).bind(encrypted.bytes).bind(cluster.as_str()), WRITE_ACTION).await?;

        let query = sqlx::query("DELETE FROM expected_states WHERE cluster = ?").bind(cluster.as_str());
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
