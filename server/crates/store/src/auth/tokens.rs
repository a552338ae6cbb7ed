//! API tokens. Only their hashes are stored. A token is deleted with its owner.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::{ClusterId, Role, Timestamp, TokenId, TokenScope, UserId};
use sqlx::sqlite::SqliteRow;
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRow {
    pub id: TokenId,
    pub name: String,
    pub owner: UserId,
    /// The token's role, which is capped by the owner's role.
    pub role: Role,
    /// The clusters that the token is limited to. Empty means all clusters that its owner can see.
    pub clusters: Vec<ClusterId>,
    pub destructive: bool,
    pub locks_only: bool,
    pub cli: bool,
    pub hash: String,
    pub created_at: Timestamp,
    /// The creator, as named in the audit log.
    pub created_by: String,
    /// The owner or, for a service account's token, the user who created it. `None` if it was created on the console's
    /// machine.
    pub responsible_user: Option<UserId>,
    /// The expiry time. `None` if the token never expires.
    pub expires_at: Option<Timestamp>,
    pub last_used: Option<Timestamp>,
    /// The client address of the last use. Empty before the first use.
    pub last_source: String,
    pub revoked_at: Option<Timestamp>,
    /// The token comes from a console backup, and no admin has confirmed it since the restore.
    pub suspended: bool,
    /// The reason for the last recorded rejection of this token, such as expiry. Empty if there was none.
    pub last_rejection: String,
}

impl TokenRow {
    pub fn scope(&self) -> TokenScope {
        TokenScope { role: self.role, clusters: self.clusters.clone(), locks_only: self.locks_only }
    }
}

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, name, owner, role, clusters, destructive, cli, hash, created_at, made_by, person, expires_at,
                 last_used, last_source, revoked_at, refused, locks_only,
                 EXISTS (SELECT 1 FROM settings WHERE settings.name = 'token_suspended:' || tokens.id) AS suspended
             FROM tokens ",
            $tail
        ))
    };
}

fn token_from_row(row: &SqliteRow) -> Result<TokenRow> {
    Ok(TokenRow {
        id: row.parsed("id")?,
        name: row.cell("name")?,
        owner: row.parsed("owner")?,
        role: row.parsed("role")?,
        clusters: row.json("clusters")?,
        destructive: row.cell("destructive")?,
        locks_only: row.cell("locks_only")?,
        cli: row.cell("cli")?,
        hash: row.cell("hash")?,
        created_at: row.timestamp("created_at")?,
        created_by: row.cell("made_by")?,
        responsible_user: row.parsed_opt("person")?,
        expires_at: row.timestamp_opt("expires_at")?,
        last_used: row.timestamp_opt("last_used")?,
        last_source: row.cell("last_source")?,
        revoked_at: row.timestamp_opt("revoked_at")?,
        suspended: row.cell("suspended")?,
        last_rejection: row.cell("refused")?,
    })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// All tokens, including revoked ones, oldest first.
    pub async fn tokens(&self) -> Result<Vec<TokenRow>> {
        let rows = self.reader().all(select!("ORDER BY created_at, id"), "reading tokens").await?;
        rows.iter().map(token_from_row).collect()
    }

    pub async fn count_active_tokens_by_owner(&self, now: Timestamp) -> Result<BTreeMap<UserId, u32>> {
        let query = sqlx::query(
            "SELECT owner, COUNT(*) AS count FROM tokens
             WHERE revoked_at IS NULL AND (expires_at IS NULL OR expires_at > ?) GROUP BY owner",
        );
        let rows = self.reader().all(query.bind(now.0), "counting tokens").await?;
        rows.iter().map(|row| Ok((row.parsed("owner")?, row.unsigned("count")?))).collect()
    }

    /// Finds a token by ID, even if it is revoked.
    pub async fn token(&self, id: &TokenId) -> Result<Option<TokenRow>> {
        let row = self.reader().optional(select!("WHERE id = ?").bind(id.as_str()), "reading a token").await?;
        row.as_ref().map(token_from_row).transpose()
    }

    /// Finds a token by hash, even if it is revoked.
    pub async fn token_by_hash(&self, hash: &str) -> Result<Option<TokenRow>> {
        let row = self.reader().optional(select!("WHERE hash = ?").bind(hash), "reading a token").await?;
        row.as_ref().map(token_from_row).transpose()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn insert_token(&mut self, token: &TokenRow) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO tokens (id, name, owner, role, clusters, destructive, cli, hash, created_at, made_by, person,
                 expires_at, last_used, last_source, revoked_at, refused, locks_only)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(token.id.as_str())
        .bind(token.name.as_str())
        .bind(token.owner.as_str())
        .bind(token.role.as_str())
        .bind(cells::json("clusters", &token.clusters)?)
        .bind(token.destructive)
        .bind(token.cli)
        .bind(token.hash.as_str())
        .bind(token.created_at.0)
        .bind(token.created_by.as_str())
        .bind(token.responsible_user.as_ref().map(UserId::as_str))
        .bind(token.expires_at.map(|at| at.0))
        .bind(token.last_used.map(|at| at.0))
        .bind(token.last_source.as_str())
        .bind(token.revoked_at.map(|at| at.0))
        .bind(token.last_rejection.as_str())
        .bind(token.locks_only);
        self.execute(query, "saving a token").await?;
        Ok(())
    }

    /// Revokes a token. Revoking it again keeps the original revocation time.
    pub async fn revoke_token(&mut self, id: &TokenId, now: Timestamp) -> Result<()> {
        let query = sqlx::query("UPDATE tokens SET revoked_at = coalesce(revoked_at, ?) WHERE id = ?");
        let query = query.bind(now.0).bind(id.as_str());
        self.execute_expecting_change(query, "revoking a token", || StoreError::not_found("token", id)).await
    }

    /// Suspends every token that is not revoked.
    pub async fn suspend_all_tokens(&mut self) -> Result<()> {
        let query = sqlx::query(
            "INSERT OR IGNORE INTO settings (name, value)
             SELECT 'token_suspended:' || id, 'true' FROM tokens WHERE revoked_at IS NULL",
        );
        self.execute(query, "suspending tokens").await.map(drop)
    }

    /// Returns whether the token was suspended.
    pub async fn end_token_suspension(&mut self, id: &TokenId) -> Result<bool> {
        self.delete_setting(&format!("token_suspended:{id}")).await
    }

    /// Records a successful use and its source, and clears the last rejection.
    pub async fn mark_token_used(&mut self, id: &TokenId, source: &str, now: Timestamp) -> Result<()> {
        let query = sqlx::query("UPDATE tokens SET last_used = ?, last_source = ?, refused = '' WHERE id = ?");
        let query = query.bind(now.0).bind(source).bind(id.as_str());
        self.execute_expecting_change(query, "recording token use", || StoreError::not_found("token", id)).await
    }

    /// Records why a token was rejected. Returns whether the reason differs from the recorded one.
    pub async fn mark_token_rejected(&mut self, id: &TokenId, reason: &str) -> Result<bool> {
        let query = sqlx::query("UPDATE tokens SET refused = ?1 WHERE id = ?2 AND refused <> ?1");
        Ok(self.execute(query.bind(reason).bind(id.as_str()), "recording token use").await? > 0)
    }
}
