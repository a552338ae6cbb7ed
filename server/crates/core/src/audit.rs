//! The audit log. A record is committed in the same transaction as the change that it describes. It never contains a
//! secret, a key's value or a line break.

mod export;
mod object_names;
mod ship;
mod syslog;
mod transfer;
mod unauthenticated;

pub use crate::config::audit_sinks::{AuditSink, SyslogServer, SyslogTransport, WebhookUrl};
pub use export::{AuditExport, AuditFormat};
pub use object_names::AuditObject;
pub use transfer::FileParts;
pub(crate) use transfer::PartSender;

use crate::actor::Actor;
use crate::context::{OpenedSnapshots, area};
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::audit::{AuditFilter, AuditOutcome, AuditPage, AuditVerdict};
use quorate_domain::{Problem, Rights, Timestamp};
use quorate_store::{AuditAnchor, AuditRedaction, NewAuditEntry, Tx};
use std::sync::Arc;

/// The maximum number of records per page. A full page is a few megabytes of JSON.
pub const MAX_PAGE_SIZE: u32 = 10_000;
const MAX_FIELD_CHARS: usize = 400;

pub(crate) const CONSOLE_ACTOR: &str = "console";

/// An audit record that has not been written yet. Readers with key rules or hidden clusters see it only as far as
/// [`quorate_rules::audit::Content`] declares its action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditDraft {
    actor: String,
    source: String,
    action: String,
    object: AuditObject,
    outcome: AuditOutcome,
    detail: String,
}

#[quorate_macros::boxed_futures]
impl AuditDraft {
    /// Creates a record with the outcome `Ok`. `action` has the form `noun.verb`.
    pub fn by(actor: &Actor, action: &str, object: impl Into<AuditObject>) -> Self {
        Self::by_name(&actor.label(), &actor.source, action, object)
    }

    pub fn by_console(action: &str, object: impl Into<AuditObject>) -> Self {
        Self::by_name(CONSOLE_ACTOR, "", action, object)
    }

    /// Creates a record for a caller that has no `Actor` yet, such as a login attempt or the use of a setup code.
    pub fn by_name(actor: &str, source: &str, action: &str, object: impl Into<AuditObject>) -> Self {
        Self {
            actor: sanitize(actor),
            source: sanitize(source),
            action: action.to_owned(),
            object: object.into(),
            outcome: AuditOutcome::Ok,
            detail: String::new(),
        }
    }

    pub(crate) fn with_same_actor(&self, action: &str, object: impl Into<AuditObject>) -> Self {
        Self::by_name(&self.actor, &self.source, action, object)
    }

    #[must_use]
    pub fn outcome(mut self, outcome: AuditOutcome) -> Self {
        self.outcome = outcome;
        self
    }

    /// Sets the detail text, which must not contain secrets.
    #[must_use]
    pub fn detail(mut self, detail: &str) -> Self {
        self.detail = sanitize(detail);
        self
    }

    /// Writes the record in the transaction of the audited change. The caller must not commit if this fails.
    pub async fn write(self, tx: &mut Tx, at: Timestamp) -> Result<(), CoreError> {
        let Self { actor, source, action, object: AuditObject { text, key }, outcome, detail } = self;
        let entry = NewAuditEntry { at, actor, source, action, object: sanitize(&text), outcome, detail };
        let seq = tx.insert_audit(&entry).await?;
        Ok(tx.set_audit_subject(seq, key).await?)
    }
}

fn sanitize(text: &str) -> String {
    text.chars().take(MAX_FIELD_CHARS).map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect()
}

area! {
    Audit { opened: Arc<dyn OpenedSnapshots> }
    state { unauthenticated: unauthenticated::AuditRateLimiter }
}

#[quorate_macros::boxed_futures]
impl Audit {
    pub(crate) async fn record_denial(&self, actor: &Actor, action: &str, object: &str, reason: &str) {
        let draft = AuditDraft::by(actor, action, object).outcome(AuditOutcome::Denied).detail(reason);
        if let Err(error) = self.record(draft).await {
            tracing::error!(error = %error, "cannot write a denial to the audit log");
        }
    }

    /// Writes a record in its own transaction. Used for denials, failed attempts and other events that change nothing.
    pub async fn record(&self, draft: AuditDraft) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Returns one page of the audit log as far as the reader may see it, newest first. `before` is the cursor from the
    /// previous page.
    pub async fn audit_page(
        &self,
        permit: &Permit<act::ViewAudit>,
        before: Option<i64>,
        limit: u32,
    ) -> Result<AuditPage, CoreError> {
        self.search_audit(permit, &AuditFilter::default(), before, limit).await
    }

    /// Like `audit_page`, but returns only records that match `filter`. The filter never matches redacted content.
    pub async fn search_audit(
        &self,
        permit: &Permit<act::ViewAudit>,
        filter: &AuditFilter,
        before: Option<i64>,
        limit: u32,
    ) -> Result<AuditPage, CoreError> {
        let limit = limit.clamp(1, MAX_PAGE_SIZE);
        let redaction = redaction_for(permit.actor());
        // Fetch one extra record to detect whether there is another page.
        let mut events = self.store.search_audit(filter, redaction.as_ref(), before, limit + 1).await?;
        let has_more = events.len() > limit as usize;
        events.truncate(limit as usize);
        let next = events.last().map(|event| event.seq).filter(|_| has_more);
        let (newest, head) = self.store.audit_head().await?.unwrap_or_default();
        let head = if redaction.is_some() { String::new() } else { head };
        let (shipping, notice) = (self.forwarding_statuses(newest).await?, notice_for(&permit.actor().rights));
        Ok(AuditPage { events, next, head, shipping, notice })
    }

    /// Verifies the hash chain of the entire audit log. `anchor` is empty, or a chain head or record hash that was
    /// saved outside the console. The record that the anchor identifies must still exist.
    pub async fn verify_audit(&self, permit: &Permit<act::ViewAudit>, anchor: &str) -> Result<AuditVerdict, CoreError> {
        let anchor = Some(anchor.trim()).filter(|anchor| !anchor.is_empty()).map(str::parse::<AuditAnchor>).transpose();
        let anchor = anchor.map_err(|reason| Problem::field("anchor", reason))?;
        let mut verdict = self.store.verify_audit(anchor).await?;
        if redaction_for(permit.actor()).is_some() {
            verdict.head.clear();
        }
        if !verdict.is_intact() {
            tracing::error!(verdict = verdict.text, "audit log integrity check failed");
        }
        Ok(verdict)
    }
}

/// `None` for an actor who sees the entire log.
fn redaction_for(actor: &Actor) -> Option<AuditRedaction> {
    let is_restricted = actor.rights.has_key_rules() || !actor.rights.visible_clusters().is_all();
    is_restricted.then(|| AuditRedaction { user: actor.name.clone(), rights: actor.rights.clone() })
}

fn notice_for(rights: &Rights) -> String {
    let omitted = (!rights.visible_clusters().is_all())
        .then_some("Records of other users are omitted if they can name a cluster to which the reader has no access.");
    let redacted =
        rights.has_key_rules().then_some("Records are redacted if they can name a key outside the reader's key rules.");
    Vec::from_iter(omitted.into_iter().chain(redacted)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_fields_are_single_line_and_truncated() {
        let draft = AuditDraft::by_name("anna\nadmin ok", "10.0.0.1", "login.failed", "").detail(&"x".repeat(5000));
        assert_eq!(draft.actor, "anna\u{fffd}admin ok");
        assert_eq!(draft.detail.len(), MAX_FIELD_CHARS);
    }
}
