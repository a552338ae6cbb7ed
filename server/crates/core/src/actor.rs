//! The authenticated caller of a request. An `Actor` is created once per request, by `sessions`, `tokens` or the CLI,
//! and holds the user's rights at that moment. Only `permit` makes authorization decisions.

use quorate_domain::auth::users::SessionInfo;
use quorate_domain::operations::host_maintenance::LockOwner;
use quorate_domain::{ClusterRole, Rights, Role, Timestamp, TokenId, UserId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthMethod {
    Session,
    Token {
        id: TokenId,
        name: String,
        /// Whether the token may start destructive operations.
        destructive: bool,
        /// Whether the token was created with the CLI. Only such tokens may manage users and tokens.
        cli: bool,
        /// `None` if the token never expires.
        expires_at: Option<Timestamp>,
    },
    /// A shell on the console's machine. The caller can already read the database.
    Cli,
}

/// The user, API token or CLI invocation that makes the current request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// The user's ID. For a token, the ID of the token's owner.
    pub user: UserId,
    pub name: String,
    /// For a token, the owner's rights limited by the token's role.
    pub rights: Rights,
    pub has_second_factor: bool,
    /// False for a user who authenticates only through single sign-on.
    pub has_password: bool,
    pub auth_method: AuthMethod,
    /// The client's address, or empty.
    pub source: String,
    /// When the last re-authentication expires. `None` if the user must re-authenticate.
    pub reauthenticated_until: Option<Timestamp>,
}

impl Actor {
    /// The actor for `quorate` commands that run in a shell.
    pub fn cli() -> Self {
        Self {
            user: UserId::from_random([0; 10]),
            name: "cli".into(),
            rights: Rights::from_role(Role::Admin),
            has_second_factor: false,
            has_password: true,
            auth_method: AuthMethod::Cli,
            source: String::new(),
            reauthenticated_until: None,
        }
    }

    /// Returns the token's expiry time. Returns `None` for the CLI and for sessions, which are extended on each use.
    pub fn expires_at(&self) -> Option<Timestamp> {
        match &self.auth_method {
            AuthMethod::Token { expires_at, .. } => *expires_at,
            AuthMethod::Session | AuthMethod::Cli => None,
        }
    }

    /// Returns the name used in audit records and operations: `anna`, `token:ci (anna)` or `cli`.
    pub fn label(&self) -> String {
        match &self.auth_method {
            AuthMethod::Session => self.name.clone(),
            AuthMethod::Token { name, .. } => token_label(name, &self.name),
            AuthMethod::Cli => "cli".into(),
        }
    }

    pub(crate) fn lock_owner(&self) -> LockOwner {
        let token = match &self.auth_method {
            AuthMethod::Token { name, .. } => Some(name.clone()),
            AuthMethod::Session | AuthMethod::Cli => None,
        };
        LockOwner { user: self.user.clone(), token, job: None }
    }

    /// Returns the details that are sent to the browser. Hidden clusters are omitted, including their IDs.
    pub fn session_info(&self) -> SessionInfo {
        let visible = self.rights.clusters.iter().filter(|cluster_role| cluster_role.role != ClusterRole::None);
        let rules = self.rights.key_rules.iter().filter(|rule| self.rights.can_see_object_in(rule.cluster.as_ref()));
        SessionInfo {
            user: self.user.clone(),
            name: self.name.clone(),
            role: self.rights.console_role(),
            clusters: visible.cloned().collect(),
            key_rules: rules.cloned().collect(),
            second_factor: self.has_second_factor,
            password: self.has_password,
            reauthenticated_until: self.reauthenticated_until,
        }
    }
}

/// Formats a token and its owner for audit records.
pub(crate) fn token_label(token: &str, owner: &str) -> String {
    format!("token:{token} ({owner})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::auth::key_rules::KeyRule;
    use quorate_domain::keys::Key;
    use quorate_domain::{ClusterId, RoleAssignment};

    #[test]
    fn session_info_omits_hidden_clusters_and_their_key_rules() {
        let cluster = |n| ClusterId::from_random([n; 10]);
        let rule = |cluster| KeyRule { cluster, prefix: Key::raw("/app/"), read: true, write: false, delete: false };
        let hidden = RoleAssignment { cluster: cluster(1), role: ClusterRole::None };
        let key_rules = vec![rule(Some(cluster(1))), rule(Some(cluster(2))), rule(None)];
        let rights = Rights { clusters: vec![hidden], key_rules, ..Rights::from_role(Role::Viewer) };
        let info = Actor { rights, ..Actor::cli() }.session_info();
        assert_eq!(info.key_rules, [rule(Some(cluster(2))), rule(None)]);
        assert_eq!(info.clusters, []);
    }

    #[test]
    fn actor_label_of_a_token_includes_the_token_name_and_its_owner() {
        let mut actor = Actor { name: "anna".into(), auth_method: AuthMethod::Session, ..Actor::cli() };
        assert_eq!(actor.label(), "anna");
        let id = TokenId::from_random([1; 10]);
        actor.auth_method =
            AuthMethod::Token { id, name: "ci".into(), destructive: false, cli: false, expires_at: None };
        assert_eq!(actor.label(), "token:ci (anna)");
        assert_eq!(Actor::cli().label(), "cli");
    }
}
