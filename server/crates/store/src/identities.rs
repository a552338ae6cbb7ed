//! Users that a provider of single sign-on vouches for. Invariant: an issuer's subject is one user, and a user has one identity
//! at most; it goes with its user. Who may come in is decided in `core::oidc`.

use crate::{
    Result, Store, Tx,
    cells::Cells,
    tx::{Db, Query},
};
use quorate_domain::{Timestamp, UserId};
use sqlx::sqlite::SqliteRow;

const READING: &str = "reading identities";

/// An identity with its user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityRow {
    /// The provider, as it calls itself.
    pub issuer: String,
    /// What the provider calls the person by, never given to another one.
    pub subject: String,
    /// The user.
    pub user: UserId,
    /// When it was noted.
    pub at: Timestamp,
}

fn identity_from_row(row: &SqliteRow) -> Result<IdentityRow> {
    Ok(IdentityRow {
        issuer: row.cell("issuer")?,
        subject: row.cell("subject")?,
        user: row.parsed("user")?,
        at: row.timestamp("at")?,
    })
}

fn select_by_user(user: &UserId) -> Query {
    sqlx::query("SELECT issuer, subject, user, at FROM identities WHERE user = ?").bind(user.as_str())
}

impl Store {
    /// A user's identity, if a provider vouches for it.
    ///
    /// # Errors
    /// The database failed.
    pub async fn identity_of(&self, user: &UserId) -> Result<Option<IdentityRow>> {
        self.reader().optional(select_by_user(user), READING).await?.as_ref().map(identity_from_row).transpose()
    }

    /// Those who have one.
    ///
    /// # Errors
    /// The database failed.
    pub async fn users_with_identity(&self) -> Result<Vec<UserId>> {
        let query = sqlx::query("SELECT user FROM identities");
        self.reader().all(query, READING).await?.iter().map(|row| row.parsed("user")).collect()
    }
}

impl Tx {
    /// A user's identity, as this change sees it.
    ///
    /// # Errors
    /// The database failed.
    pub async fn identity_of(&mut self, user: &UserId) -> Result<Option<IdentityRow>> {
        self.optional(select_by_user(user), READING).await?.as_ref().map(identity_from_row).transpose()
    }

    /// Whom an issuer means by a subject, as this change sees it.
    ///
    /// # Errors
    /// The database failed.
    pub async fn identity(&mut self, issuer: &str, subject: &str) -> Result<Option<IdentityRow>> {
        let query = sqlx::query("SELECT issuer, subject, user, at FROM identities WHERE issuer = ? AND subject = ?")
            .bind(issuer.to_owned())
            .bind(subject.to_owned());
        self.optional(query, READING).await?.as_ref().map(identity_from_row).transpose()
    }

    /// Notes whom an issuer means.
    ///
    /// # Errors
    /// `Conflict` when the subject is another user already, or the user has an identity; `NotFound` when there is no such user.
    pub async fn insert_identity(&mut self, row: &IdentityRow) -> Result<()> {
        let query = sqlx::query("INSERT INTO identities (issuer, subject, user, at) VALUES (?, ?, ?, ?)")
            .bind(row.issuer.clone())
            .bind(row.subject.clone())
            .bind(row.user.as_str().to_owned())
            .bind(row.at.0);
        self.execute(query, "saving an identity").await?;
        Ok(())
    }
}
