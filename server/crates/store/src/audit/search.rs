//! Searches the audit log. Filters apply after redaction, so that a search cannot reveal hidden content.

mod statement;

use super::{READ_ACTION, event_from_row};
use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store};
use quorate_domain::Rights;
use quorate_domain::audit::{AuditEvent, AuditFilter};
use statement::{Order, Statement};
use tokio::sync::Mutex;

/// The entries that one query examines. A cancelled search ends after its current query.
const ENTRIES_PER_QUERY: i64 = 20_000;

/// Long searches take turns, so that together they occupy one reader connection and one core.
static LONG_SEARCH: Mutex<()> = Mutex::const_new(());

/// A reader with key rules or hidden clusters. [`quorate_rules::audit::Content`] and an entry's subject decide what
/// the reader sees. Hashes are hidden too, because they could confirm a guess of the hidden content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRedaction {
    /// The entries of this user and the user's tokens are listed even if their cluster is unknown or hidden.
    pub user: String,
    pub rights: Rights,
}

#[quorate_macros::boxed_futures]
impl Store {
    /// A page of matching entries before `before`, or the latest page, newest first.
    pub async fn search_audit(
        &self,
        filter: &AuditFilter,
        redaction: Option<&AuditRedaction>,
        before: Option<i64>,
        limit: u32,
    ) -> Result<Vec<AuditEvent>> {
        let last = before.map_or(i64::MAX, |before| before.saturating_sub(1));
        self.scan_audit(&Statement::new(filter, redaction, Order::NewestFirst), i64::MIN, last, limit).await
    }

    /// Matching entries after `after` and up to `last`, oldest first.
    pub async fn audit_entries_after(
        &self,
        filter: &AuditFilter,
        redaction: Option<&AuditRedaction>,
        (after, last): (i64, i64),
        limit: u32,
    ) -> Result<Vec<AuditEvent>> {
        self.scan_audit(&Statement::new(filter, redaction, Order::OldestFirst), after.saturating_add(1), last, limit)
            .await
    }

    async fn scan_audit(
        &self,
        statement: &Statement,
        mut first: i64,
        mut last: i64,
        limit: u32,
    ) -> Result<Vec<AuditEvent>> {
        let mut events = Vec::new();
        // The first query is enough for an unfiltered page, which therefore never waits for a search.
        let (mut span, mut turn) = (i64::from(limit), None);

        while let Some((low, high)) = self.audit_bounds(first, last).await? {
            let (from, to) = match statement.order {
                Order::NewestFirst => (high.saturating_sub(span).max(low), high),
                Order::OldestFirst => (low, low.saturating_add(span).min(high)),
            };
            let query = statement.query(from, to, limit - events.len() as u32);
            for row in self.reader().all(query, READ_ACTION).await? {
                events.push(event_from_row(&row)?);
            }
            if events.len() == limit as usize || (from, to) == (low, high) {
                break;
            }

            match statement.order {
                Order::NewestFirst => last = from - 1,
                Order::OldestFirst => first = to + 1,
            }
            drop(turn);
            (span, turn) = (ENTRIES_PER_QUERY, Some(LONG_SEARCH.lock().await));
        }
        Ok(events)
    }

    /// The lowest and highest sequence numbers that exist in `first..=last`.
    async fn audit_bounds(&self, first: i64, last: i64) -> Result<Option<(i64, i64)>> {
        let query = sqlx::query(
            "SELECT (SELECT min(seq) FROM audit WHERE seq >= ?) AS low, (SELECT max(seq) FROM audit WHERE seq <= ?) AS high
             WHERE low <= high",
);
        let row = self.reader().optional(query.bind(first).bind(last), READ_ACTION).await?;
        row.map(|row| Ok((row.cell("low")?, row.cell("high")?))).transpose()
    }
}
