//! Browser sessions. Invariant: the id, which is what the cookie proves, is kept as a hash only, and can change while the session
//! goes on: lists and streams know it by another one that proves nothing; expiry is a number, never text. What a session means and
//! when it ends lives in `core::sessions` and the server.

use crate::{Result, Store, Tx, cells::Cells, tx::Db};
use quorate_domain::{SessionId, Timestamp, UserId};
use sha2::{Digest, Sha256};
use sqlx::sqlite::SqliteRow;

/// A session.
#[derive(Clone, PartialEq, Eq)]
pub struct SessionRow {
    /// The cookie's id. Only its SHA-256 is stored.
    pub id: String,
    /// What lists call it, as long as it lives.
    pub public_id: SessionId,
    /// Who is logged in.
    pub user: Option<UserId>,
    /// Whatever the server keeps in it.
    pub data: Vec<u8>,
    /// When it began.
    pub created_at: Timestamp,
    /// Good while this is later than now.
    pub expires_at: Timestamp,
    /// Last request.
    pub seen_at: Timestamp,
    /// Where it was begun from.
    pub source: String,
    /// With what it was begun, as words for a list.
    pub browser: String,
}

/// A session in a list: nothing of it is a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionEntry {
    /// What lists call it.
    pub id: SessionId,
    /// Who is logged in.
    pub user: UserId,
    /// When it began.
    pub created_at: Timestamp,
    /// Last request.
    pub seen_at: Timestamp,
    /// Where it was begun from.
    pub source: String,
    /// With what it was begun.
    pub browser: String,
}

fn entry_from_row(row: &SqliteRow) -> Result<SessionEntry> {
    Ok(SessionEntry {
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

impl Store {
    /// The session of this id, expired or not.
    ///
    /// # Errors
    /// The database failed.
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

    /// What is kept in the session that lists call `id`, if it is good at `now`.
    ///
    /// # Errors
    /// The database failed.
    pub async fn session_data_by_public_id(&self, id: &SessionId, now: Timestamp) -> Result<Option<Vec<u8>>> {
        let query = sqlx::query("SELECT data FROM sessions WHERE listed = ? AND expires_at > ?");
        let row = self.reader().optional(query.bind(id.as_str()).bind(now.0), "reading a session").await?;
        row.map(|row| row.cell("data")).transpose()
    }

    /// The sessions that are good at `now`, of one user or of all; last used first.
    ///
    /// # Errors
    /// The database failed.
    pub async fn sessions(&self, user: Option<&UserId>, now: Timestamp) -> Result<Vec<SessionEntry>> {
        let query = sqlx::query(
            "SELECT listed, user, created_at, seen_at, source, browser FROM sessions
             WHERE user IS NOT NULL AND (?1 IS NULL OR user = ?1) AND expires_at > ?2 ORDER BY seen_at DESC, listed",
        );
        let query = query.bind(user.map(|id| id.as_str().to_owned())).bind(now.0);
        let rows = self.reader().all(query, "reading sessions").await?;
        rows.iter().map(entry_from_row).collect()
    }
}

impl Tx {
    /// Keeps a new session.
    ///
    /// # Errors
    /// `Conflict` for an id that is there; `NotFound` when its user is gone.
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

    /// Updates a session, all but where and with what it was begun; false when it was deleted meanwhile, and it stays deleted.
    ///
    /// # Errors
    /// `NotFound` when its user is gone.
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

    /// Goes on with the session of the id `before` under that of `session`, with what that one holds; false when it was deleted
    /// meanwhile, and it stays deleted.
    ///
    /// # Errors
    /// `Conflict` for an id that is there.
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

    /// Ends a session; false when there was none.
    ///
    /// # Errors
    /// The database failed.
    pub async fn delete_session(&mut self, id: &str) -> Result<bool> {
        let query = sqlx::query("DELETE FROM sessions WHERE id_hash = ?").bind(id_hash(id));
        Ok(self.execute(query, "ending a session").await? > 0)
    }

    /// Ends a session of `user` that lists call `id`; false when there was none.
    ///
    /// # Errors
    /// The database failed.
    pub async fn delete_session_by_public_id(&mut self, user: &UserId, id: &SessionId) -> Result<bool> {
        let query = sqlx::query("DELETE FROM sessions WHERE user = ? AND listed = ?");
        Ok(self.execute(query.bind(user.as_str()).bind(id.as_str()), "ending a session").await? > 0)
    }

    /// Ends all sessions of a user but the one that lists call `kept`; answers how many.
    ///
    /// # Errors
    /// The database failed.
    pub async fn delete_other_sessions(&mut self, user: &UserId, current: Option<&SessionId>) -> Result<u64> {
        let query = sqlx::query("DELETE FROM sessions WHERE user = ?1 AND (?2 IS NULL OR listed <> ?2)");
        let query = query.bind(user.as_str()).bind(current.map(|id| id.as_str().to_owned()));
        self.execute(query, "ending sessions").await
    }

    /// Ends all sessions of a user; answers how many.
    ///
    /// # Errors
    /// The database failed.
    pub async fn delete_sessions_of(&mut self, user: &UserId) -> Result<u64> {
        let query = sqlx::query("DELETE FROM sessions WHERE user = ?").bind(user.as_str());
        self.execute(query, "ending sessions").await
    }

    /// Ends all sessions of all users; answers how many.
    ///
    /// # Errors
    /// The database failed.
    pub async fn delete_all_sessions(&mut self) -> Result<u64> {
        self.execute(sqlx::query("DELETE FROM sessions"), "ending sessions").await
    }

    /// Deletes the sessions that have run out; answers how many.
    ///
    /// # Errors
    /// The database failed.
    pub async fn delete_expired_sessions(&mut self, now: Timestamp) -> Result<u64> {
        let query = sqlx::query("DELETE FROM sessions WHERE expires_at <= ?").bind(now.0);
        self.execute(query, "ending sessions").await
    }
}
