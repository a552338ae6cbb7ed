//! Searches the audit log. Filters apply after redaction, so that a search cannot reveal hidden content.

use super::event_from_row;
use crate::database::cells;
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store};
use quorate_domain::audit::{AuditEvent, AuditFilter};

/// The parts of the audit log that a reader may not see: other users' entries, and the object and detail of some
/// actions. Hashes are hidden too, because they could confirm a guess of the hidden content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRedaction {
    /// Restricts the log to the entries of this user and the user's tokens, since the account was created. `None` shows
    /// all entries.
    pub only_user: Option<String>,
    /// The actions to redact, as GLOB patterns such as `key.*`.
    pub actions: Vec<String>,
    pub detail: String,
}

macro_rules! search_query {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT seq, at, actor, source, action, object, outcome, detail, hash FROM (
                 SELECT seq, at, actor, source, action, outcome,
                     CASE WHEN hidden THEN '' ELSE object END AS object,
                     CASE WHEN hidden THEN ?2 ELSE detail END AS detail,
                     CASE WHEN ?1 THEN '' ELSE COALESCE(hash, '') END AS hash
                 FROM (SELECT *, ?1 AND EXISTS (SELECT 1 FROM json_each(?3) WHERE action GLOB value) AS hidden FROM audit
                     WHERE ?11 IS NULL OR ((actor = ?11
                         -- `token:ci (anna)` is how `core` writes a token of anna's; names of users hold neither brackets nor spaces.
                         OR (actor LIKE 'token:%' AND substr(actor, -length(?11) - 3) = ' (' || ?11 || ')'))
                         -- Before that the name was somebody else's, who was deleted.
                         AND at >= COALESCE((SELECT created_at FROM users WHERE name = ?11), at)))
             ) AS seen
             WHERE (?4 = '' OR instr(lower(actor), ?4)) AND (?5 = '' OR instr(lower(action), ?5))
                 AND (?6 = '' OR instr(lower(object), ?6)) AND (?7 = '' OR outcome = ?7)
                 AND at >= ?8 AND at < ?9
                 AND NOT EXISTS (SELECT 1 FROM json_each(?10) AS word WHERE NOT instr(
                     lower(seq || char(10) || actor || char(10) || source || char(10) || action || char(10) || object
                         || char(10) || outcome || char(10) || detail), word.value))
                 AND ",
            $tail
        ))
    };
}

fn bind_filter(query: Query, filter: &AuditFilter, redaction: Option<&AuditRedaction>) -> Result<Query> {
    // SQLite's `lower()` handles only ASCII.
    let lowercase = |text: &str| text.trim().to_ascii_lowercase();
    let words: Vec<String> = filter.text.split_whitespace().map(lowercase).collect();
    Ok(query
        .bind(redaction.is_some())
        .bind(redaction.map(|redaction| redaction.detail.clone()).unwrap_or_default())
        .bind(cells::json("actions", &redaction.map(|redaction| redaction.actions.as_slice()).unwrap_or_default())?)
        .bind(lowercase(&filter.actor))
        .bind(lowercase(&filter.action))
        .bind(lowercase(&filter.object))
        .bind(filter.outcome.map(|outcome| outcome.as_str()).unwrap_or_default())
        .bind(filter.from.map_or(i64::MIN, |at| at.0))
        .bind(filter.until.map_or(i64::MAX, |at| at.0))
        .bind(cells::json("words", &words)?)
        .bind(redaction.and_then(|redaction| redaction.only_user.clone())))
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
        let query = bind_filter(search_query!("seq < ?12 ORDER BY seq DESC LIMIT ?13"), filter, redaction)?;
        let query = query.bind(before.unwrap_or(i64::MAX)).bind(limit);
        self.reader().all(query, "reading the audit log").await?.iter().map(event_from_row).collect()
    }

    /// Matching entries after `after` and up to `last`, oldest first.
    pub async fn audit_entries_after(
        &self,
        filter: &AuditFilter,
        redaction: Option<&AuditRedaction>,
        (after, last): (i64, i64),
        limit: u32,
    ) -> Result<Vec<AuditEvent>> {
        let query = bind_filter(search_query!("seq > ?12 AND seq <= ?13 ORDER BY seq LIMIT ?14"), filter, redaction)?;
        let query = query.bind(after).bind(last).bind(limit);
        self.reader().all(query, "reading the audit log").await?.iter().map(event_from_row).collect()
    }
}
