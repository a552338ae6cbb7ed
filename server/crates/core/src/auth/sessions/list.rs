//! Lists and ends sessions. A listing contains nothing that could replace the cookie, and ending a session is audited.

use crate::{
    actor::Actor,
    audit::AuditDraft,
    auth::{Auth, users::user_in},
    error::CoreError,
    permit::{Permit, act},
};
use quorate_domain::{SessionId, UserId, users::SessionSummary};

/// The most characters of a browser's own words that are kept.
const WORDS_MAX: usize = 60;

impl Auth {
    /// The actor's own sessions, last used first; `this` is the one that asks.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn own_sessions(
        &self,
        actor: &Actor,
        this: Option<&SessionId>,
    ) -> Result<Vec<SessionSummary>, CoreError> {
        self.listed(Some(&actor.user), this).await
    }

    /// Ends one of the actor's own sessions.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn end_own_session(&self, actor: &Actor, id: &SessionId) -> Result<(), CoreError> {
        self.end_listed(actor, &actor.user, id).await
    }

    /// Ends the actor's own sessions but `this`; answers how many.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn end_other_sessions(&self, actor: &Actor, this: Option<&SessionId>) -> Result<u64, CoreError> {
        let mut tx = self.store.begin().await?;
        let ended = tx.delete_other_sessions(&actor.user, this).await?;
        let draft = AuditDraft::by(actor, "session.end_others", &actor.name).detail(&ended.to_string());
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(ended)
    }

    /// The sessions of a user, or of all, last used first; `this` is the one that asks.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn sessions(
        &self,
        _permit: &Permit<act::ViewUsers>,
        user: Option<&UserId>,
        this: Option<&SessionId>,
    ) -> Result<Vec<SessionSummary>, CoreError> {
        self.listed(user, this).await
    }

    /// Ends a session of a user.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn end_session(
        &self,
        permit: &Permit<act::ManageUsers>,
        user: &UserId,
        id: &SessionId,
    ) -> Result<(), CoreError> {
        self.end_listed(permit.actor(), user, id).await
    }

    /// Ends all sessions of a user; answers how many.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn end_sessions(&self, permit: &Permit<act::ManageUsers>, user: &UserId) -> Result<u64, CoreError> {
        let mut tx = self.store.begin().await?;
        let row = user_in(&mut tx, user).await?;
        // A login that is halfway ends, too.
        tx.raise_epoch(user).await?;
        let ended = tx.delete_sessions_of(user).await?;
        let draft = AuditDraft::by(permit.actor(), "session.end_all", &row.name).detail(&ended.to_string());
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(ended)
    }

    async fn end_listed(&self, actor: &Actor, user: &UserId, id: &SessionId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        let row = user_in(&mut tx, user).await?;
        if !tx.delete_listed_session(user, id).await? {
            return Err(CoreError::not_found("session", id));
        }
        let draft = AuditDraft::by(actor, "session.end", &row.name).detail(id.as_str());
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    async fn listed(&self, user: Option<&UserId>, this: Option<&SessionId>) -> Result<Vec<SessionSummary>, CoreError> {
        let users = self.store.users().await?;
        let name = |id: &UserId| users.iter().find(|user| user.id == *id).map(|user| user.name.clone());
        let rows = self.store.sessions(user, self.clock.now()).await?;
        let summary = |row: quorate_store::SessionEntry| {
            Some(SessionSummary {
                name: name(&row.user)?,
                this: Some(&row.id) == this,
                id: row.id,
                user: row.user,
                since: row.created_at,
                seen: row.seen_at,
                source: row.source,
                browser: row.browser,
            })
        };
        Ok(rows.into_iter().filter_map(summary).collect())
    }
}

/// A browser in words: `Firefox on Linux`. What nobody knows is kept as it calls itself, cut and without control characters.
pub fn browser_words(agent: &str) -> String {
    // In this order: most browsers also claim to be Safari, and some to be Chrome.
    let browsers = [
        ("Firefox/", "Firefox"),
        ("Edg/", "Edge"),
        ("OPR/", "Opera"),
        ("Chrome/", "Chrome"),
        ("Chromium/", "Chromium"),
        ("Safari/", "Safari"),
    ];
    let systems = [
        ("Windows", "Windows"),
        ("Android", "Android"),
        ("iPhone", "iPhone"),
        ("iPad", "iPad"),
        ("Mac OS X", "macOS"),
        ("CrOS", "ChromeOS"),
        ("Linux", "Linux"),
    ];
    let found = |of: &[(&str, &'static str)]| of.iter().find(|(part, _)| agent.contains(part)).map(|(_, word)| *word);
    match (found(&browsers), found(&systems)) {
        (Some(browser), Some(system)) => format!("{browser} on {system}"),
        (Some(browser), None) => browser.to_owned(),
        _ => agent.chars().filter(|c| !c.is_control()).take(WORDS_MAX).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_are_told_by_what_only_they_say() {
        let chrome =
            "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";
        assert_eq!(browser_words(chrome), "Chrome on Linux");
        assert_eq!(browser_words(&format!("{chrome} Edg/140.0")), "Edge on Linux");
        let iphone =
            "Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) AppleWebKit/605.1.15 Version/18.0 Safari/604.1";
        assert_eq!(browser_words(iphone), "Safari on iPhone");
        assert_eq!(browser_words("Mozilla/5.0 (Macintosh; rv:130.0) Gecko/20100101 Firefox/130.0"), "Firefox");
        assert_eq!(browser_words("curl/8\n.1"), "curl/8.1");
        assert_eq!(browser_words(&"x".repeat(500)).len(), WORDS_MAX);
    }
}
