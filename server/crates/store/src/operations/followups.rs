//! The checks of the applications after operations. They have key names, so they are encrypted.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, Tx};
use quorate_domain::{ClusterId, OperationId};
use quorate_rules::operations::followup::Followup;
use secrecy::{ExposeSecret, SecretString};
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading the check of applications";
const WRITE_ACTION: &str = "recording the check of applications";
pub(crate) const PURPOSE: &str = "followup";

fn encryption_context(operation: &OperationId) -> EncryptionContext<'_> {
    EncryptionContext { table: "followups", row: operation.as_str(), purpose: PURPOSE }
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn followup(&self, operation: &OperationId) -> Result<Option<Followup>> {
        let query = sqlx::query("SELECT * FROM followups WHERE operation = ?").bind(operation.as_str());
        self.reader().optional(query, READ_ACTION).await?.map(|row| self.followup_from_row(&row)).transpose()
    }

    /// The cluster's newest check, apart from that of `operation`.
    pub async fn previous_followup(&self, cluster: &ClusterId, operation: &OperationId) -> Result<Option<Followup>> {
        let query = sqlx::query(
            "SELECT followups.* FROM operations JOIN followups ON followups.operation = operations.id
             WHERE operations.cluster = ? AND operations.id <> ? ORDER BY operations.seq DESC LIMIT 1",
        );
        let query = query.bind(cluster.as_str()).bind(operation.as_str());
        self.reader().optional(query, READ_ACTION).await?.map(|row| self.followup_from_row(&row)).transpose()
    }

    /// The checks that still have work to do, oldest first.
    pub async fn open_followups(&self) -> Result<Vec<Followup>> {
        let query = sqlx::query("SELECT * FROM followups WHERE is_open = 1 ORDER BY rowid");
        self.reader().all(query, READ_ACTION).await?.iter().map(|row| self.followup_from_row(row)).collect()
    }

    fn followup_from_row(&self, row: &SqliteRow) -> Result<Followup> {
        let operation: OperationId = row.parsed("operation")?;
        let json = self.decrypt(encryption_context(&operation), &encrypted_from_row(row)?)?;
        cells::from_json("sealed", json.expose_secret())
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Stores nothing if the operation was deleted.
    pub async fn set_followup(&mut self, followup: &Followup) -> Result<()> {
        let json = SecretString::from(cells::json("sealed", followup)?);
        let encrypted = self.encrypt(encryption_context(&followup.operation), &json)?;
        let query = sqlx::query(
            "INSERT INTO followups SELECT id, ?2, ?3, ?4 FROM operations WHERE id = ?1
             ON CONFLICT DO UPDATE SET is_open = ?2, key_id = ?3, sealed = ?4",
        );
        let query = query.bind(followup.operation.as_str()).bind(followup.is_open());
        self.execute(query.bind(encrypted.key_id).bind(encrypted.bytes), WRITE_ACTION).await.map(drop)
    }
}
