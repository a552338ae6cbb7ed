//! The console's own transactions in etcd, from which a key's history names the author of a change.
//!
//! A row is stored before its transaction is sent, so that a crash cannot make the change look like another client's. It
//! has a keyed hash of each key and value, because a restore can reuse the revision. The hash key is an encrypted
//! setting, so that a copy of the database cannot be used to guess values.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use hmac::{Hmac, KeyInit, Mac};
use quorate_domain::{ClusterId, OperationId, Timestamp};
use quorate_rules::keys::OwnWrite;
use secrecy::{ExposeSecret, SecretString};
use sha2::Sha256;
use std::collections::BTreeSet;

/// As long as the longest retention of a continuous backup.
pub(crate) const KEY_WRITE_RETENTION_DAYS: i64 = 366;
const SECRET_SETTING: &str = "key_write_secret";
const SINCE_SETTING: &str = "key_writes_since";
const FINGERPRINT_BYTES: usize = 8;
const READ_ACTION: &str = "reading the console's key writes";
const WRITE_ACTION: &str = "recording a key write";

#[derive(Clone, Copy, Debug, Default)]
pub struct KeyWriteId(i64);

/// The author of a transaction. An operation writes for the user who started it.
#[derive(Clone, Debug)]
pub enum KeyWriter {
    Actor(String),
    Operation(OperationId),
}

/// `value` is `None` for a deletion.
fn fingerprint(secret: &SecretString, key: &[u8], value: Option<&[u8]>) -> Vec<u8> {
    // HMAC takes keys of any length.
    let mac = <Hmac<Sha256> as KeyInit>::new_from_slice(secret.expose_secret().as_bytes()).map(|mac| {
        let mac = mac.chain_update((key.len() as u64).to_be_bytes()).chain_update(key);
        mac.chain_update([u8::from(value.is_some())]).chain_update(value.unwrap_or_default()).finalize().into_bytes()
    });
    mac.map(|hash| hash[..FINGERPRINT_BYTES].to_vec()).unwrap_or_default()
}

#[quorate_macros::boxed_futures]
impl Store {
    /// For each revision and value of `key`, returns the transactions that wrote this value and have either this
    /// revision or none. They are ordered oldest first.
    pub async fn key_writes(
        &self,
        cluster: &ClusterId,
        key: &[u8],
        versions: &[(i64, Option<&[u8]>)],
    ) -> Result<Vec<Vec<OwnWrite>>> {
        let mut found = vec![Vec::new(); versions.len()];
        let revisions: Vec<i64> = versions.iter().map(|version| version.0).chain([0]).collect();
        let query = sqlx::query(
            "SELECT * FROM key_writes INDEXED BY key_writes_by_revision
             WHERE cluster = ? AND revision IN (SELECT value FROM json_each(?)) ORDER BY id",
        );
        let query = query.bind(cluster.as_str()).bind(cells::json("revisions", &revisions)?);
        let rows = self.reader().all(query, READ_ACTION).await?;
        let Some(secret) = self.encrypted_setting(SECRET_SETTING).await? else { return Ok(found) };

        let wanted: Vec<Vec<u8>> = versions.iter().map(|version| fingerprint(&secret, key, version.1)).collect();
        for row in &rows {
            let (revision, fingerprints): (i64, &[u8]) = (row.cell("revision")?, row.cell("fingerprints")?);
            for ((version, wanted), writes) in versions.iter().zip(&wanted).zip(&mut found) {
                if [0, version.0].contains(&revision)
                    && fingerprints.chunks(FINGERPRINT_BYTES).any(|written| written == wanted.as_slice())
                {
                    writes.push(OwnWrite {
                        at: row.timestamp("at")?,
                        is_confirmed: revision != 0,
                        actor: row.cell("actor")?,
                        operation: row.parsed_opt("operation")?,
                    });
                }
            }
        }
        Ok(found)
    }

    /// The highest revisions that the console has written in a cluster.
    pub async fn key_write_revisions(&self, cluster: &ClusterId) -> Result<BTreeSet<i64>> {
        let query = sqlx::query(
            "SELECT revision FROM key_writes INDEXED BY key_writes_by_revision
             WHERE cluster = ? ORDER BY revision DESC LIMIT 20000",
        );
        let rows = self.reader().all(query.bind(cluster.as_str()), READ_ACTION).await?;
        rows.iter().map(|row| row.cell("revision")).collect()
    }

    /// The time from which no transaction is missing. A cluster's records also begin no earlier than the cluster.
    pub async fn key_writes_since(&self, now: Timestamp) -> Result<Timestamp> {
        let retained_since = now.plus_millis(-KEY_WRITE_RETENTION_DAYS * 86_400_000);
        Ok(self.setting::<Timestamp>(SINCE_SETTING).await?.map_or(retained_since, |since| since.max(retained_since)))
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Records a transaction that is about to be sent. A key without a value is deleted.
    pub async fn insert_key_write(
        &mut self,
        cluster: &ClusterId,
        writer: KeyWriter,
        writes: &[(&[u8], Option<&[u8]>)],
        at: Timestamp,
    ) -> Result<KeyWriteId> {
        let secret = match self.encrypted_setting(SECRET_SETTING).await? {
            Some(secret) => secret,
            None => {
                let secret = SecretString::from(hex::encode(rand::random::<[u8; 32]>()));
                self.set_encrypted_setting(SECRET_SETTING, &secret).await?;
                secret
            }
        };
        let fingerprints: Vec<u8> = writes.iter().flat_map(|write| fingerprint(&secret, write.0, write.1)).collect();
        let (actor, operation) = match writer {
            KeyWriter::Actor(actor) => (Some(actor), None),
            KeyWriter::Operation(id) => (None, Some(id.to_string())),
        };

        let query = sqlx::query(
            "INSERT INTO key_writes (cluster, at, actor, operation, fingerprints)
             SELECT id, ?2, coalesce(?3, (SELECT actor FROM operations WHERE id = ?4), ''), ?4, ?5
             FROM clusters WHERE id = ?1 RETURNING id",
        );
        let query = query.bind(cluster.as_str()).bind(at.0).bind(actor).bind(operation).bind(fingerprints);
        // A removed cluster gets no row, and no row has the ID 0.
        self.all(query, WRITE_ACTION).await?.first().map_or(Ok(0), |row| row.cell("id")).map(KeyWriteId)
    }

    /// Records etcd's response: the revision of the transaction, or `None` if it was certainly not applied.
    pub async fn finish_key_write(&mut self, id: KeyWriteId, revision: Option<i64>) -> Result<()> {
        let query = match revision {
            Some(revision) => sqlx::query("UPDATE key_writes SET revision = ? WHERE id = ?").bind(revision),
            None => sqlx::query("DELETE FROM key_writes WHERE id = ?"),
        };
        self.execute(query.bind(id.0), WRITE_ACTION).await.map(drop)
    }

    /// Records that transactions before `now` can be missing, as in a restored console backup.
    pub async fn mark_key_writes_incomplete(&mut self, now: Timestamp) -> Result<()> {
        self.set_setting(SINCE_SETTING, &now).await
    }
}
