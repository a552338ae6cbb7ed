//! Browser sessions. The secret ID in the cookie is stored only as a hash, and can be rotated during a session. Lists
//! and event streams use a separate public ID, which grants no access. Expiry is stored as a number, never as text.

use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::{SessionId, Timestamp, UserId};
use sha2::{Digest, Sha256};
use sqlx::sqlite::SqliteRow;

#[derive(Clone, PartialEq, Eq)]
pub struct SessionRow {
    /// The secret ID in the cookie. Only its SHA-256 is stored.
    pub id: String,
    /// The public ID, which stays the same for the session's lifetime.
    pub public_id: SessionId,
    pub user: Option<UserId>,
    /// The server's session data, which is opaque to the store.
    pub data: Vec<u8>,
    pub created_at: Timestamp,
    pub expires_at: Timestamp,
    pub seen_at: Timestamp,
    pub source: String,
    pub browser: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionListEntry {
    pub id: SessionId,
    pub user: UserId,
    pub created_at: Timestamp,
    pub seen_at: Timestamp,
    pub source: String,
    pub browser: String,
}

fn entry_from_row(row: &SqliteRow) -> Result<SessionListEntry> {
    Ok(SessionListEntry {
        id: row.parsed("listed")?,
        user: row.parsed("user")?,
        created_at: row.timestamp("created_at")?,
        seen_at: row.timestamp("seen_at")?,
        source: row.cell("source")?,
        browser: row.cell("browser")?,
    })
}

fn id_hash(id: &str) -> String {
    hex::encode(Sha256::digest(id.as_bytes()))
}

#[quorate_macros::boxed_futures]
impl Store {
    /// Finds a session by its secret ID, even if it has expired.
    pub async fn session(&self, id: &str) -> Result<Option<SessionRow>> {
        let query = sqlx::query(
            "SELECT listed, user, data, created_at, expires_at, seen_at, source, browser FROM sessions WHERE id_hash = ?",
        );
        let row = self.reader().optional(query.bind(id_hash(id)), "reading a session").await?;
        let Some(row) = row else { return Ok(None) };
        Ok(Some(SessionRow {
            id: id.to_owned(),
            public_id: row.parsed("listed")?,
            user: row.parsed_opt("user")?,
            data: row.cell("data")?,
            created_at: row.timestamp("created_at")?,
            expires_at: row.timestamp("expires_at")?,
            seen_at: row.timestamp("seen_at")?,
            source: row.cell("source")?,
            browser: row.cell("browser")?,
        }))
    }

    pub async fn session_data_by_public_id(&self, id: &SessionId, now: Timestamp) -> Result<Option<Vec<u8>>> {
        let query = sqlx::query("SELECT data FROM sessions WHERE listed = ? AND expires_at > ?");
        let row = self.reader().optional(query.bind(id.as_str()).bind(now.0), "reading a session").await?;
        row.map(|row| row.cell("data")).transpose()
    }

    /// The unexpired sessions of one user or of all users, most recently used first.
    pub async fn sessions(&self, user: Option<&UserId>, now: Timestamp) -> Result<Vec<SessionListEntry>> {
        let query = sqlx::query(
            "SELECT listed, user, created_at, seen_at, source, browser FROM sessions
             WHERE user IS NOT NULL AND (?1 IS NULL OR user = ?1) AND expires_at > ?2 ORDER BY seen_at DESC, listed",
        );
        let query = query.bind(user.map(|id| id.as_str().to_owned())).bind(now.0);
        let rows = self.reader().all(query, "reading sessions").await?;
        rows.iter().map(entry_from_row).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn insert_session(&mut self, session: &SessionRow) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO sessions (id_hash, listed, user, data, created_at, expires_at, seen_at, source, browser)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(id_hash(&session.id))
        .bind(session.public_id.as_str())
        .bind(session.user.as_ref().map(UserId::as_str))
        .bind(session.data.as_slice())
        .bind(session.created_at.0)
        .bind(session.expires_at.0)
        .bind(session.seen_at.0)
        .bind(session.source.as_str())
        .bind(session.browser.as_str());
        self.execute(query, "saving a session").await?;
        Ok(())
    }

    /// Updates a session's user, data and timestamps. Returns `false` if it was deleted in the meantime; it is not
    /// recreated.
    pub async fn update_session(&mut self, session: &SessionRow) -> Result<bool> {
        let query =
            sqlx::query("UPDATE sessions SET user = ?, data = ?, expires_at = ?, seen_at = ? WHERE id_hash = ?")
                .bind(session.user.as_ref().map(UserId::as_str))
                .bind(session.data.as_slice())
                .bind(session.expires_at.0)
                .bind(session.seen_at.0)
                .bind(id_hash(&session.id));
        Ok(self.execute(query, "updating a session").await? > 0)
    }

    /// Rotates the secret ID from `old_id` to `session.id`, and updates the session. Returns `false` if it was deleted
    /// in the meantime; it is not recreated.
    pub async fn renew_session(&mut self, old_id: &str, session: &SessionRow) -> Result<bool> {
        let query =
            sqlx::query("UPDATE sessions SET id_hash = ?, data = ?, expires_at = ?, seen_at = ? WHERE id_hash = ?")
                .bind(id_hash(&session.id))
                .bind(session.data.as_slice())
                .bind(session.expires_at.0)
                .bind(session.seen_at.0)
                .bind(id_hash(old_id));
        Ok(self.execute(query, "renewing a session").await? > 0)
    }

    /// Deletes a session by its secret ID. Returns whether it existed.
    pub async fn delete_session(&mut self, id: &str) -> Result<bool> {
        let query = sqlx::query("DELETE FROM sessions WHERE id_hash = ?").bind(id_hash(id));
        Ok(self.execute(query, "ending a session").await? > 0)
    }

    /// Deletes a user's session by its public ID. Returns whether it existed.
    pub async fn delete_session_by_public_id(&mut self, user: &UserId, id: &SessionId) -> Result<bool> {
        let query = sqlx::query("DELETE FROM sessions WHERE user = ? AND listed = ?");
        Ok(self.execute(query.bind(user.as_str()).bind(id.as_str()), "ending a session").await? > 0)
    }

    /// Deletes all of a user's sessions except `current`. Returns the number deleted.
    pub async fn delete_other_sessions(&mut self, user: &UserId, current: Option<&SessionId>) -> Result<u64> {
        let query = sqlx::query("DELETE FROM sessions WHERE user = ?1 AND (?2 IS NULL OR listed <> ?2)");
        let query = query.bind(user.as_str()).bind(current.map(|id| id.as_str().to_owned()));
        self.execute(query, "ending sessions").await
    }

    /// Deletes all of a user's sessions. Returns the number deleted.
    pub async fn delete_user_sessions(&mut self, user: &UserId) -> Result<u64> {
        let query = sqlx::query("DELETE FROM sessions WHERE user = ?").bind(user.as_str());
        self.execute(query, "ending sessions").await
    }

    /// Deletes the sessions of all users. Returns the number deleted.
    pub async fn delete_all_sessions(&mut self) -> Result<u64> {
        self.execute(sqlx::query("DELETE FROM sessions"), "ending sessions").await
    }

    /// Deletes the expired sessions. Returns the number deleted.
    pub async fn delete_expired_sessions(&mut self, now: Timestamp) -> Result<u64> {
        let query = sqlx::query("DELETE FROM sessions WHERE expires_at <= ?").bind(now.0);
        self.execute(query, "ending sessions").await
    }
}
