//! Users. Names are unique, ignoring case. Every change of password, role or state increments `auth_epoch` in the same
//! statement, which ends the user's sessions.

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::auth::users::{UserKind, UserState};
use quorate_domain::{Role, Timestamp, UserId};
use sqlx::sqlite::SqliteRow;

#[derive(Clone, PartialEq, Eq)]
pub struct UserRow {
    pub id: UserId,
    pub name: String,
    pub kind: UserKind,
    pub role: Role,
    pub state: UserState,
    /// An Argon2 hash in PHC format. `None` until a password is set.
    pub password_hash: Option<String>,
    /// A counter that is incremented to end the user's sessions. Sessions from another epoch are invalid.
    pub auth_epoch: i64,
    pub created_at: Timestamp,
    pub last_login: Option<Timestamp>,
}

impl UserRow {
    /// Whether the user may log in. Every login method uses this check.
    pub fn may_log_in(&self) -> bool {
        self.kind.can_log_in() && self.state == UserState::Active
    }
}

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, name, kind, role, state, password_hash, auth_epoch, created_at, last_login FROM users ",
            $tail
        ))
    };
}

const READ_ACTION: &str = "reading users";

fn user_from_row(row: &SqliteRow) -> Result<UserRow> {
    Ok(UserRow {
        id: row.parsed("id")?,
        name: row.cell("name")?,
        kind: row.variant("kind")?,
        role: row.parsed("role")?,
        state: row.variant("state")?,
        password_hash: row.cell("password_hash")?,
        auth_epoch: row.cell("auth_epoch")?,
        created_at: row.timestamp("created_at")?,
        last_login: row.timestamp_opt("last_login")?,
    })
}

async fn fetch_all(db: &mut impl RowReader) -> Result<Vec<UserRow>> {
    db.all(select!("ORDER BY name"), READ_ACTION).await?.iter().map(user_from_row).collect()
}

async fn fetch_optional(db: &mut impl RowReader, query: Query) -> Result<Option<UserRow>> {
    db.optional(query, READ_ACTION).await?.as_ref().map(user_from_row).transpose()
}

fn select_by_id(id: &UserId) -> Query {
    select!("WHERE id = ?").bind(id.as_str())
}

fn select_by_name(name: &str) -> Query {
    select!("WHERE name = ?").bind(name)
}

#[quorate_macros::boxed_futures]
impl Store {
    /// All users, sorted by name.
    pub async fn users(&self) -> Result<Vec<UserRow>> {
        fetch_all(&mut self.reader()).await
    }

    pub async fn user(&self, id: &UserId) -> Result<Option<UserRow>> {
        fetch_optional(&mut self.reader(), select_by_id(id)).await
    }

    /// Finds a user by name, ignoring case.
    pub async fn user_by_name(&self, name: &str) -> Result<Option<UserRow>> {
        fetch_optional(&mut self.reader(), select_by_name(name)).await
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn users(&mut self) -> Result<Vec<UserRow>> {
        fetch_all(self).await
    }

    pub async fn user(&mut self, id: &UserId) -> Result<Option<UserRow>> {
        fetch_optional(self, select_by_id(id)).await
    }

    /// Finds a user by name, ignoring case.
    pub async fn user_by_name(&mut self, name: &str) -> Result<Option<UserRow>> {
        fetch_optional(self, select_by_name(name)).await
    }

    /// Adds a user. Fails with `Conflict` on `name`, ignoring case.
    pub async fn insert_user(&mut self, user: &UserRow) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO users (id, name, kind, role, state, password_hash, auth_epoch, created_at, last_login)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(user.id.as_str())
        .bind(user.name.as_str())
        .bind(cells::variant_name("kind", &user.kind)?)
        .bind(user.role.as_str())
        .bind(cells::variant_name("state", &user.state)?)
        .bind(user.password_hash.as_deref())
        .bind(user.auth_epoch)
        .bind(user.created_at.0)
        .bind(user.last_login.map(|at| at.0));
        self.execute(query, "adding a user").await?;
        Ok(())
    }

    /// Sets or clears the password hash. Returns the new epoch.
    pub async fn set_user_password(&mut self, id: &UserId, hash: Option<&str>) -> Result<i64> {
        let query = sqlx::query(
            "UPDATE users SET password_hash = ?, auth_epoch = auth_epoch + 1 WHERE id = ? RETURNING auth_epoch",
        );
        self.update_returning_epoch(id, query.bind(hash)).await
    }

    /// Sets the role. Returns the new epoch.
    pub async fn set_user_role(&mut self, id: &UserId, role: Role) -> Result<i64> {
        let query =
            sqlx::query("UPDATE users SET role = ?, auth_epoch = auth_epoch + 1 WHERE id = ? RETURNING auth_epoch");
        self.update_returning_epoch(id, query.bind(role.as_str())).await
    }

    /// Sets the account state. Returns the new epoch.
    pub async fn set_user_state(&mut self, id: &UserId, state: UserState) -> Result<i64> {
        let query =
            sqlx::query("UPDATE users SET state = ?, auth_epoch = auth_epoch + 1 WHERE id = ? RETURNING auth_epoch");
        self.update_returning_epoch(id, query.bind(cells::variant_name("state", &state)?)).await
    }

    /// Invalidates the user's sessions and pending logins. Returns the new epoch.
    pub async fn increment_auth_epoch(&mut self, id: &UserId) -> Result<i64> {
        let query = sqlx::query("UPDATE users SET auth_epoch = auth_epoch + 1 WHERE id = ? RETURNING auth_epoch");
        self.update_returning_epoch(id, query).await
    }

    async fn update_returning_epoch(&mut self, id: &UserId, query: Query) -> Result<i64> {
        let row = self.optional(query.bind(id.as_str()), "changing a user").await?;
        row.ok_or_else(|| StoreError::not_found("user", id))?.cell("auth_epoch")
    }

    /// Records a successful login, without changing the epoch.
    pub async fn set_last_login(&mut self, id: &UserId, at: Timestamp) -> Result<()> {
        let query = sqlx::query("UPDATE users SET last_login = ? WHERE id = ?").bind(at.0).bind(id.as_str());
        self.execute_expecting_change(query, "recording a login", || StoreError::not_found("user", id)).await
    }

    /// Deletes a user with all sessions, codes and tokens.
    pub async fn delete_user(&mut self, id: &UserId) -> Result<()> {
        let query = sqlx::query("DELETE FROM users WHERE id = ?").bind(id.as_str());
        self.execute_expecting_change(query, "deleting a user", || StoreError::not_found("user", id)).await
    }
}
