//! Lists and ends sessions. A listing contains nothing that could be used as a session cookie. Ending a session is
//! audited.

use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::auth::Auth;
use crate::auth::users::load_user;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::auth::users::SessionSummary;
use quorate_domain::{SessionId, UserId};

const MAX_USER_AGENT_CHARS: usize = 60;

#[quorate_macros::boxed_futures]
impl Auth {
    /// Lists the actor's sessions, most recently used first. `current` is the session that makes the request.
    pub async fn own_sessions(
        &self,
        actor: &Actor,
        current: Option<&SessionId>,
    ) -> Result<Vec<SessionSummary>, CoreError> {
        self.session_summaries(Some(&actor.user), current).await
    }

    pub async fn end_own_session(&self, actor: &Actor, id: &SessionId) -> Result<(), CoreError> {
        self.end_session_by_id(actor, &actor.user, id).await
    }

    pub async fn end_other_sessions(&self, actor: &Actor, current: Option<&SessionId>) -> Result<u64, CoreError> {
        let mut tx = self.store.begin().await?;
        let ended = tx.delete_other_sessions(&actor.user, current).await?;
        let draft = AuditDraft::by(actor, "session.end_others", &actor.name).detail(&ended.to_string());
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(ended)
    }

    /// Lists the sessions of one user or of all users, most recently used first. `current` is the session that makes
    /// the request.
    pub async fn sessions(
        &self,
        _permit: &Permit<act::ViewUsers>,
        user: Option<&UserId>,
        current: Option<&SessionId>,
    ) -> Result<Vec<SessionSummary>, CoreError> {
        self.session_summaries(user, current).await
    }

    pub async fn end_session(
        &self,
        permit: &Permit<act::ManageUsers>,
        user: &UserId,
        id: &SessionId,
    ) -> Result<(), CoreError> {
        self.end_session_by_id(permit.actor(), user, id).await
    }

    /// Ends all sessions of a user, and returns how many were ended.
    pub async fn end_sessions(&self, permit: &Permit<act::ManageUsers>, user: &UserId) -> Result<u64, CoreError> {
        let mut tx = self.store.begin().await?;
        let row = load_user(&mut tx, user).await?;
        // Raising the epoch also invalidates pending logins.
        tx.increment_auth_epoch(user).await?;
        let ended = tx.delete_user_sessions(user).await?;
        let draft = AuditDraft::by(permit.actor(), "session.end_all", &row.name).detail(&ended.to_string());
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(ended)
    }

    async fn end_session_by_id(&self, actor: &Actor, user: &UserId, id: &SessionId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        let row = load_user(&mut tx, user).await?;
        if !tx.delete_session_by_public_id(user, id).await? {
            return Err(CoreError::not_found("session", id));
        }
        let draft = AuditDraft::by(actor, "session.end", &row.name).detail(id.as_str());
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    async fn session_summaries(
        &self,
        user: Option<&UserId>,
        current: Option<&SessionId>,
    ) -> Result<Vec<SessionSummary>, CoreError> {
        let users = self.store.users().await?;
        let name = |id: &UserId| users.iter().find(|user| user.id == *id).map(|user| user.name.clone());
        let rows = self.store.sessions(user, self.clock.now()).await?;
        let summary = |row: quorate_store::SessionListEntry| {
            Some(SessionSummary {
                name: name(&row.user)?,
                is_current: Some(&row.id) == current,
                id: row.id,
                user: row.user,
                since: row.created_at,
                last_seen: row.seen_at,
                source: row.source,
                browser: row.browser,
            })
        };
        Ok(rows.into_iter().filter_map(summary).collect())
    }
}

/// Describes a user agent, for example `Firefox on Linux`. An unrecognized one is returned truncated and without
/// control characters.
pub fn describe_user_agent(agent: &str) -> String {
    // Order matters: most browsers also claim to be Safari, and some claim to be Chrome.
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
    let detect = |patterns: &[(&str, &'static str)]| {
        patterns.iter().find(|(pattern, _)| agent.contains(pattern)).map(|(_, label)| *label)
    };
    match (detect(&browsers), detect(&systems)) {
        (Some(browser), Some(system)) => format!("{browser} on {system}"),
        (Some(browser), None) => browser.to_owned(),
        _ => agent.chars().filter(|c| !c.is_control()).take(MAX_USER_AGENT_CHARS).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_browser_and_system_from_the_user_agent() {
        let chrome =
            "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";
        assert_eq!(describe_user_agent(chrome), "Chrome on Linux");
        assert_eq!(describe_user_agent(&format!("{chrome} Edg/140.0")), "Edge on Linux");
        let iphone =
            "Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) AppleWebKit/605.1.15 Version/18.0 Safari/604.1";
        assert_eq!(describe_user_agent(iphone), "Safari on iPhone");
        assert_eq!(describe_user_agent("Mozilla/5.0 (Macintosh; rv:130.0) Gecko/20100101 Firefox/130.0"), "Firefox");
        assert_eq!(describe_user_agent("curl/8\n.1"), "curl/8.1");
        assert_eq!(describe_user_agent(&"x".repeat(500)).len(), MAX_USER_AGENT_CHARS);
    }
}
