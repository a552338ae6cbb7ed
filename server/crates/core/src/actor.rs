//! Who is asking. Invariant: an `Actor` is made once a request, by `sessions`, `tokens` or the command line, and
//! says what was true at that moment; what it may do is decided by `permit` alone.

use quorate_domain::{ClusterRole, Rights, Role, Timestamp, TokenId, UserId, users::SessionInfo};

/// How the actor proved who it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthMethod {
    /// A browser session.
    Session,
    /// An API token.
    Token {
        /// The token.
        id: TokenId,
        /// Its name.
        name: String,
        /// Whether it may start destructive operations.
        destructive: bool,
        /// Whether the command line made it; only such a token may manage users and tokens.
        cli: bool,
        /// When it ends; none for never.
        expires_at: Option<Timestamp>,
    },
    /// A shell on the console's own machine, which can read the database anyway.
    Cli,
}

/// A person, a token or the command line, as of this request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// The user; for a token its owner.
    pub user: UserId,
    /// The user's name.
    pub name: String,
    /// What it may; for a token as much of its owner's as its own role leaves.
    pub rights: Rights,
    /// Whether the user has a second factor.
    pub has_second_factor: bool,
    /// Whether the user has a password; without one, a provider proves who it is.
    pub has_password: bool,
    /// How it was proved.
    pub auth_method: AuthMethod,
    /// Where from: the client's address, or empty.
    pub source: String,
    /// Until when the password needs not be given again; none if it does.
    pub reauthenticated_until: Option<Timestamp>,
}

impl Actor {
    /// Whoever runs `quorate` in a shell.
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

    /// When what it was proved with ends by itself; none for what does not, and for sessions, which go on with each use.
    pub fn expires_at(&self) -> Option<Timestamp> {
        match &self.auth_method {
            AuthMethod::Token { expires_at, .. } => *expires_at,
            AuthMethod::Session | AuthMethod::Cli => None,
        }
    }

    /// As it stands in audit rows and operations: `anna`, `token:ci (anna)` or `cli`.
    pub fn label(&self) -> String {
        match &self.auth_method {
            AuthMethod::Session => self.name.clone(),
            AuthMethod::Token { name, .. } => token_label(name, &self.name),
            AuthMethod::Cli => "cli".into(),
        }
    }

    /// What the page may know of it; of a cluster that is not seen not even the id.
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

/// A token of an owner, as it stands in audit rows.
pub(crate) fn token_label(token: &str, owner: &str) -> String {
    format!("token:{token} ({owner})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::{
        ClusterId, RoleAssignment,
        keys::{Key, KeyRule},
    };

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
    fn label_distinguishes_a_token_from_its_owner() {
        let mut actor = Actor { name: "anna".into(), auth_method: AuthMethod::Session, ..Actor::cli() };
        assert_eq!(actor.label(), "anna");
        let id = TokenId::from_random([1; 10]);
        actor.auth_method =
            AuthMethod::Token { id, name: "ci".into(), destructive: false, cli: false, expires_at: None };
        assert_eq!(actor.label(), "token:ci (anna)");
        assert_eq!(Actor::cli().label(), "cli");
    }
}
