//! What restores and downgrades mean for a cluster's snapshots and authentication.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::etcd::restored_auth::{AuthHistory, AuthState, SnapshotAuth};
use quorate_domain::etcd::version::Version;
use quorate_domain::{ClusterId, SecretId, SnapshotId, Timestamp};
use secrecy::SecretString;
use std::collections::HashMap;

const READ_ACTION: &str = "reading the records of restores";
const WRITE_ACTION: &str = "updating the records of restores";
const LOGIN_PURPOSE: &str = "etcd login before a restore";

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn snapshot_auth(&self, id: &SnapshotId) -> Result<Option<SnapshotAuth>> {
        let query = sqlx::query("SELECT auth FROM snapshots WHERE id = ? AND auth IS NOT NULL").bind(id.as_str());
        self.reader().optional(query, READ_ACTION).await?.map(|row| row.json("auth")).transpose()
    }

    pub async fn auth_history(&self, cluster: &ClusterId) -> Result<AuthHistory> {
        let query = sqlx::query("SELECT json_quote(auth_state) AS state, password_changes FROM clusters WHERE id = ?");
        let Some(row) = self.reader().optional(query.bind(cluster.as_str()), READ_ACTION).await? else {
            return Ok(AuthHistory::default());
        };
        Ok(AuthHistory { state: row.json("state")?, password_changes: row.json("password_changes")? })
    }

    pub async fn login_before_restore(&self, cluster: &ClusterId, token: &str) -> Result<Option<SecretString>> {
        let query = sqlx::query("SELECT login FROM restores WHERE cluster = ? AND token = ? AND login IS NOT NULL");
        let row = self.reader().optional(query.bind(cluster.as_str()).bind(token), READ_ACTION).await?;
        match row.map(|row| row.parsed::<SecretId>("login")).transpose()? {
            Some(id) => self.secret(&id, LOGIN_PURPOSE).await,
            None => Ok(None),
        }
    }

    pub async fn running_versions(&self) -> Result<HashMap<ClusterId, Version>> {
        let query = sqlx::query("SELECT id, coalesce(running_version, version) AS version FROM clusters");
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("id")?, row.parsed("version")?))).collect()
    }

    pub async fn recovered_at(&self) -> Result<HashMap<ClusterId, Timestamp>> {
        let query = sqlx::query("SELECT id, recovered_at AS at FROM clusters WHERE at IS NOT NULL");
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("id")?, row.timestamp("at")?))).collect()
    }

    pub async fn backups_superseded_at(&self) -> Result<HashMap<ClusterId, Timestamp>> {
        let query = sqlx::query("SELECT id, backups_superseded_at AS at FROM clusters WHERE at IS NOT NULL");
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("id")?, row.timestamp("at")?))).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn set_snapshot_auth(&mut self, id: &SnapshotId, auth: &SnapshotAuth) -> Result<()> {
        let query = sqlx::query("UPDATE snapshots SET auth = ? WHERE id = ?").bind(cells::json("auth", auth)?);
        self.execute(query.bind(id.as_str()), WRITE_ACTION).await.map(drop)
    }

    pub async fn set_recovered(&mut self, cluster: &ClusterId, at: Timestamp) -> Result<()> {
        let query = sqlx::query("UPDATE clusters SET recovered_at = ? WHERE id = ?").bind(at.0);
        self.execute(query.bind(cluster.as_str()), WRITE_ACTION).await.map(drop)
    }

    pub async fn set_auth_state(&mut self, cluster: &ClusterId, state: AuthState) -> Result<()> {
        let state = cells::variant_name("auth_state", &state)?;
        let query = sqlx::query("UPDATE clusters SET auth_state = ? WHERE id = ?").bind(state);
        self.execute(query.bind(cluster.as_str()), WRITE_ACTION).await.map(drop)
    }

    pub async fn record_password_change(&mut self, cluster: &ClusterId, user: &str, at: Timestamp) -> Result<()> {
        let change = cells::json("password_changes", &HashMap::from([(user, at)]))?;
        let query = sqlx::query("UPDATE clusters SET password_changes = json_patch(password_changes, ?) WHERE id = ?");
        self.execute(query.bind(change).bind(cluster.as_str()), WRITE_ACTION).await.map(drop)
    }

    pub async fn set_running_version(&mut self, cluster: &ClusterId, version: Version) -> Result<()> {
        let query = sqlx::query("UPDATE clusters SET running_version = ? WHERE id = ?").bind(version.to_string());
        self.execute(query.bind(cluster.as_str()), WRITE_ACTION).await.map(drop)
    }

    pub async fn set_backups_superseded(&mut self, cluster: &ClusterId, at: Timestamp) -> Result<()> {
        let query = sqlx::query("UPDATE clusters SET backups_superseded_at = ? WHERE id = ?").bind(at.0);
        self.execute(query.bind(cluster.as_str()), WRITE_ACTION).await.map(drop)
    }

    /// Returns false if the restore is recorded already.
    pub async fn insert_restore(
        &mut self,
        cluster: &ClusterId,
        token: &str,
        login: Option<(SecretId, SecretString)>,
        at: Timestamp,
    ) -> Result<bool> {
        let query = sqlx::query("INSERT OR IGNORE INTO restores VALUES (?, ?, ?, ?)").bind(cluster.as_str());
        let query = query.bind(token).bind(at.0).bind(login.as_ref().map(|(id, _)| id.to_string()));
        let is_new = self.execute(query, WRITE_ACTION).await? > 0;

        if is_new && let Some((id, text)) = login {
            self.put_secret(&id, LOGIN_PURPOSE, &text, at).await?;
        }
        Ok(is_new)
    }

    pub async fn set_discarded_by(&mut self, id: &SnapshotId, token: Option<&str>) -> Result<()> {
        let query = sqlx::query("UPDATE snapshots SET discarded_by = ? WHERE id = ?").bind(token);
        self.execute(query.bind(id.as_str()), WRITE_ACTION).await.map(drop)
    }

    /// Brings back the snapshots that the restore `reverted` discarded, and discards those taken since.
    pub async fn revert_discarded(&mut self, cluster: &ClusterId, reverted: &str, token: &str) -> Result<()> {
        let query = sqlx::query(
            "UPDATE snapshots SET discarded_by = iif(discarded_by IS NULL, ?3, NULL)
             WHERE cluster = ?1 AND (discarded_by = ?2 OR discarded_by IS NULL
                 AND origin ->> 'from' NOT IN ('upload', 'point_in_time', 'fenced')
                 AND at > coalesce((SELECT r.at FROM restores r WHERE r.cluster = ?1 AND r.token = ?2), 0))",
        );
        self.execute(query.bind(cluster.as_str()).bind(reverted).bind(token), WRITE_ACTION).await.map(drop)
    }
}
