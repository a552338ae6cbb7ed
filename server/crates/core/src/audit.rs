//! The audit log. A record is committed in the same transaction as the change that it describes. It never contains a
//! secret, a key's value or a line break.

mod export;
mod object_names;
mod ship;
mod syslog;
mod transfer;
mod unauthenticated;

pub use crate::config::audit_sinks::{AuditSink, SyslogServer, SyslogTransport, WebhookUrl};
pub use export::AuditFormat;
pub use transfer::FileParts;
pub(crate) use transfer::PartSender;

use crate::actor::Actor;
use crate::context::{OpenedSnapshots, area};
use crate::error::CoreError;
use crate::permit::{Permit, act, denial_audit_action};
use quorate_domain::audit::{AuditFilter, AuditOutcome, AuditPage, AuditVerdict};
use quorate_domain::keys::is_key_action;
use quorate_domain::{Action, Problem, Timestamp};
use quorate_store::{AuditAnchor, AuditRedaction, NewAuditEntry, Tx};
use std::sync::Arc;

/// The maximum number of records per page. A full page is a few megabytes of JSON.
pub const MAX_PAGE_SIZE: u32 = 10_000;
const MAX_FIELD_CHARS: usize = 400;

pub(crate) const CONSOLE_ACTOR: &str = "console";

/// An audit record that has not been written yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditDraft {
    actor: String,
    source: String,
    action: String,
    object: String,
    outcome: AuditOutcome,
    detail: String,
}

#[quorate_macros::boxed_futures]
impl AuditDraft {
    /// Creates a record with the outcome `Ok`. `action` has the form `noun.verb`.
    pub fn by(actor: &Actor, action: &str, object: &str) -> Self {
        Self::by_name(&actor.label(), &actor.source, action, object)
    }

    pub fn by_console(action: &str, object: &str) -> Self {
        Self::by_name(CONSOLE_ACTOR, "", action, object)
    }

    /// Creates a record for a caller that has no `Actor` yet, such as a login attempt or the use of a setup code.
    pub fn by_name(actor: &str, source: &str, action: &str, object: &str) -> Self {
        Self {
            actor: sanitize(actor),
            source: sanitize(source),
            action: action.to_owned(),
            object: sanitize(object),
            outcome: AuditOutcome::Ok,
            detail: String::new(),
        }
    }

    pub(crate) fn with_same_actor(&self, action: &str, object: &str) -> Self {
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
        let Self { actor, source, action, object, outcome, detail } = self;
        tx.insert_audit(&NewAuditEntry { at, actor, source, action, object, outcome, detail }).await?;
        Ok(())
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

    /// Returns one page of the audit log, newest first. `before` is the cursor from the previous page.
    ///
    /// Key names are redacted for readers with key rules. Readers who cannot see every cluster get only their own
    /// records, because other users' records may name any cluster.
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
        Ok(AuditPage { events, next, head, shipping: self.forwarding_statuses(newest).await? })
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

/// Returns the redaction for an actor who has key rules or cannot see every cluster, and `None` for other actors. An
/// actor with hidden clusters sees no records of other users, because those may name any cluster.
fn redaction_for(actor: &Actor) -> Option<AuditRedaction> {
    let (has_key_rules, has_hidden_clusters) =
        (actor.rights.has_key_rules(), !actor.rights.visible_clusters().is_all());
    (has_key_rules || has_hidden_clusters).then(|| AuditRedaction {
        only_user: has_hidden_clusters.then(|| actor.name.clone()),
        actions: if has_key_rules { actions_that_name_keys() } else { Vec::new() },
        detail: "Redacted: your key rules restrict which keys you can see".to_owned(),
    })
}

fn actions_that_name_keys() -> Vec<String> {
    let denial_action_names = Action::ALL.into_iter().filter(|action| is_key_action(*action)).map(denial_audit_action);
    ["key.*", "lease.*", "user.key_rules"].into_iter().map(str::to_owned).chain(denial_action_names).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_actions_that_contain_key_names_are_listed_for_redaction() {
        let actions = actions_that_name_keys();
        assert!(actions.contains(&"permit.read_values".to_owned()) && actions.contains(&"user.key_rules".to_owned()));
        assert!(!actions.contains(&"permit.view_hosts".to_owned()));
        assert!(actions.iter().all(|action| !action.contains(['?', '['])), "{actions:?}");
    }

    #[test]
    fn record_fields_are_single_line_and_truncated() {
        let draft = AuditDraft::by_name("anna\nadmin ok", "10.0.0.1", "login.failed", &"x".repeat(5000));
        assert_eq!(draft.actor, "anna\u{fffd}admin ok");
        assert_eq!(draft.object.len(), MAX_FIELD_CHARS);
    }
}
