//! API tokens. Invariant: only hashes are kept; a token goes with its owner. What a token may lives in `core::tokens`.

use crate::{
    Result, Store, StoreError, Tx,
    cells::{self, Cells},
    tx::Db,
};
use quorate_domain::{ClusterId, Role, Timestamp, TokenId, TokenScope, UserId};
use sqlx::sqlite::SqliteRow;
use std::collections::BTreeMap;

/// A token that was handed out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRow {
    /// Id.
    pub id: TokenId,
    /// Name given by its owner.
    pub name: String,
    /// Whose it is.
    pub owner: UserId,
    /// Its role; at most the owner's counts.
    pub role: Role,
    /// The clusters it is for; all that its owner sees when there is none.
    pub clusters: Vec<ClusterId>,
    /// Whether it may start destructive operations.
    pub destructive: bool,
    /// Whether the command line made it.
    pub cli: bool,
    /// Hash of the token.
    pub hash: String,
    /// When it was made.
    pub created_at: Timestamp,
    /// Who made it, as rows of the audit trail name one.
    pub created_by: String,
    /// The person behind it: its owner, or who made it for a program; none where that was the console's own machine.
    pub responsible_user: Option<UserId>,
    /// When it ends; none for never.
    pub expires_at: Option<Timestamp>,
    /// When it was last used.
    pub last_used: Option<Timestamp>,
    /// From where; empty before.
    pub last_source: String,
    /// When it was revoked; dead since then.
    pub revoked_at: Option<Timestamp>,
    /// The word for the use after its end that was noted last; empty before.
    pub last_rejection: String,
}

impl TokenRow {
    /// What it was given of what its owner may.
    pub fn scope(&self) -> TokenScope {
        TokenScope { role: self.role, clusters: self.clusters.clone() }
    }
}

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, name, owner, role, clusters, destructive, cli, hash, created_at, made_by, person, expires_at,
                 last_used, last_source, revoked_at, refused FROM tokens ",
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
        cli: row.cell("cli")?,
        hash: row.cell("hash")?,
        created_at: row.timestamp("created_at")?,
        created_by: row.cell("made_by")?,
        responsible_user: row.parsed_opt("person")?,
        expires_at: row.timestamp_opt("expires_at")?,
        last_used: row.timestamp_opt("last_used")?,
        last_source: row.cell("last_source")?,
        revoked_at: row.timestamp_opt("revoked_at")?,
        last_rejection: row.cell("refused")?,
    })
}

impl Store {
    /// All tokens, revoked ones too, oldest first.
    ///
    /// # Errors
    /// The database failed.
    pub async fn tokens(&self) -> Result<Vec<TokenRow>> {
        let rows = self.reader().all(select!("ORDER BY created_at, id"), "reading tokens").await?;
        rows.iter().map(token_from_row).collect()
    }

    /// How many tokens each user has that are neither revoked nor over at `now`; of users who have any.
    ///
    /// # Errors
    /// The database failed.
    pub async fn count_tokens(&self, now: Timestamp) -> Result<BTreeMap<UserId, u32>> {
        let query = sqlx::query(
            "SELECT owner, COUNT(*) AS count FROM tokens
             WHERE revoked_at IS NULL AND (expires_at IS NULL OR expires_at > ?) GROUP BY owner",
        );
        let rows = self.reader().all(query.bind(now.0), "counting tokens").await?;
        rows.iter().map(|row| Ok((row.parsed("owner")?, row.unsigned("count")?))).collect()
    }

    /// The token of this id, revoked or not.
    ///
    /// # Errors
    /// The database failed.
    pub async fn token(&self, id: &TokenId) -> Result<Option<TokenRow>> {
        let row = self.reader().optional(select!("WHERE id = ?").bind(id.as_str()), "reading a token").await?;
        row.as_ref().map(token_from_row).transpose()
    }

    /// The token of this hash, revoked or not.
    ///
    /// # Errors
    /// The database failed.
    pub async fn token_by_hash(&self, hash: &str) -> Result<Option<TokenRow>> {
        let row = self.reader().optional(select!("WHERE hash = ?").bind(hash), "reading a token").await?;
        row.as_ref().map(token_from_row).transpose()
    }
}

impl Tx {
    /// Keeps a new token.
    ///
    /// # Errors
    /// `NotFound` when its owner is gone; `Conflict` for a hash that is there.
    pub async fn insert_token(&mut self, token: &TokenRow) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO tokens (id, name, owner, role, clusters, destructive, cli, hash, created_at, made_by, person,
                 expires_at, last_used, last_source, revoked_at, refused)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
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
        .bind(token.last_rejection.as_str());
        self.execute(query, "saving a token").await?;
        Ok(())
    }

    /// Ends a token; the first time of revoking stays.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn revoke_token(&mut self, id: &TokenId, now: Timestamp) -> Result<()> {
        let query = sqlx::query("UPDATE tokens SET revoked_at = coalesce(revoked_at, ?) WHERE id = ?");
        let query = query.bind(now.0).bind(id.as_str());
        self.execute_one(query, "revoking a token", || StoreError::not_found("token", id)).await
    }

    /// Notes that a token was used, and from where; uses after its end count anew from now on.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn set_token_used(&mut self, id: &TokenId, source: &str, now: Timestamp) -> Result<()> {
        let query = sqlx::query("UPDATE tokens SET last_used = ?, last_source = ?, refused = '' WHERE id = ?");
        let query = query.bind(now.0).bind(source).bind(id.as_str());
        self.execute_one(query, "recording token use", || StoreError::not_found("token", id)).await
    }

    /// Notes that a token was used after its end, which `why` is the word for; answers whether that was not noted yet.
    ///
    /// # Errors
    /// The database failed.
    pub async fn set_token_refused(&mut self, id: &TokenId, reason: &str) -> Result<bool> {
        let query = sqlx::query("UPDATE tokens SET refused = ?1 WHERE id = ?2 AND refused <> ?1");
        Ok(self.execute(query.bind(reason).bind(id.as_str()), "recording token use").await? > 0)
    }
}
