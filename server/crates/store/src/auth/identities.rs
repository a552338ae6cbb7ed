//! Single sign-on identities. An issuer's subject maps to one user, and a user has at most one identity, which is
//! deleted with the user.

use crate::database::cells::RowExt;
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, Tx};
use quorate_domain::{Timestamp, UserId};
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading identities";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityRow {
    pub issuer: String,
    /// The provider's ID for the user, which is never reassigned.
    pub subject: String,
    pub user: UserId,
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

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn identity_by_user(&self, user: &UserId) -> Result<Option<IdentityRow>> {
        self.reader().optional(select_by_user(user), READ_ACTION).await?.as_ref().map(identity_from_row).transpose()
    }

    pub async fn users_with_identity(&self) -> Result<Vec<UserId>> {
        let query = sqlx::query("SELECT user FROM identities");
        self.reader().all(query, READ_ACTION).await?.iter().map(|row| row.parsed("user")).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn identity_by_user(&mut self, user: &UserId) -> Result<Option<IdentityRow>> {
        self.optional(select_by_user(user), READ_ACTION).await?.as_ref().map(identity_from_row).transpose()
    }

    pub async fn identity(&mut self, issuer: &str, subject: &str) -> Result<Option<IdentityRow>> {
        let query = sqlx::query("SELECT issuer, subject, user, at FROM identities WHERE issuer = ? AND subject = ?")
            .bind(issuer.to_owned())
            .bind(subject.to_owned());
        self.optional(query, READ_ACTION).await?.as_ref().map(identity_from_row).transpose()
    }

    /// Links an identity to a user. Fails with `Conflict` if either is already linked.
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
