//! What somebody may, all told: a role in the console, other roles in some clusters, rules for keys, and for a token the role
//! and the clusters that it was given. Invariant: where a cluster has a role of its own, that one alone counts there; a token
//! may nothing that its owner may not, and one with clusters is a viewer at most outside of them; a cluster that is not seen is
//! seen by no action. What roles may is `access`' table, what rules change of it is `keys`' to say.

use super::{Action, Role, Scope, allows};
use crate::{
    ids::ClusterId,
    keys::{self, Key, KeyRule},
};
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// A user's role in one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ClusterRole {
    /// No access. The cluster is hidden from the user.
    None,
    /// The viewer role.
    Viewer,
    /// The operator role.
    Operator,
    /// The admin role.
    Admin,
}

impl ClusterRole {
    /// All, weakest first.
    pub const ALL: [ClusterRole; 4] =
        [ClusterRole::None, ClusterRole::Viewer, ClusterRole::Operator, ClusterRole::Admin];

    /// The role; none where the cluster is not seen.
    pub fn role(self) -> Option<Role> {
        match self {
            ClusterRole::None => None,
            ClusterRole::Viewer => Some(Role::Viewer),
            ClusterRole::Operator => Some(Role::Operator),
            ClusterRole::Admin => Some(Role::Admin),
        }
    }

    /// The word stored and shown.
    pub fn as_str(self) -> &'static str {
        self.role().map_or("none", Role::as_str)
    }
}

impl fmt::Display for ClusterRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for ClusterRole {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL
            .into_iter()
            .find(|role| role.as_str() == text)
            .ok_or_else(|| format!("Invalid cluster role '{text}'; use none, viewer, operator or admin"))
    }
}

/// A per-cluster role, which overrides the console role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = RoleIn))]
pub struct RoleAssignment {
    /// The cluster.
    pub cluster: ClusterId,
    /// The role in this cluster.
    pub role: ClusterRole,
}

/// What a token was given of what its owner may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenScope {
    /// Its role, at most.
    pub role: Role,
    /// The clusters it is for; all of its owner's when there is none. Other clusters are not there for it, and in the console,
    /// with its hosts, vaults and users, such a token is a viewer at most.
    pub clusters: Vec<ClusterId>,
}

impl TokenScope {
    /// Whether it is for some clusters only.
    pub fn is_limited(&self) -> bool {
        !self.clusters.is_empty()
    }

    fn covers(&self, cluster: &ClusterId) -> bool {
        !self.is_limited() || self.clusters.contains(cluster)
    }

    fn console_role(&self) -> Role {
        if self.is_limited() { Role::Viewer } else { self.role }
    }
}

/// Which clusters there are for somebody. What belongs to no cluster is there for all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterVisibility {
    /// All but these.
    AllExcept(Vec<ClusterId>),
    /// These, and no other.
    Only(Vec<ClusterId>),
}

impl Default for ClusterVisibility {
    fn default() -> Self {
        Self::AllExcept(Vec::new())
    }
}

impl ClusterVisibility {
    /// Whether there is nothing that is not seen.
    pub fn is_all(&self) -> bool {
        *self == Self::default()
    }

    /// Whether `cluster` is seen.
    pub fn can_see(&self, cluster: &ClusterId) -> bool {
        match self {
            Self::AllExcept(hidden) => !hidden.contains(cluster),
            Self::Only(visible) => visible.contains(cluster),
        }
    }
}

/// What somebody may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rights {
    /// The role in the console, and in every cluster that is not in `clusters`.
    pub role: Role,
    /// The clusters with a role of their own, each once.
    pub clusters: Vec<RoleAssignment>,
    /// What one may do with keys, where that is not what the role says.
    pub key_rules: Vec<KeyRule>,
    /// For a token what it was given; all above is its owner's.
    pub token: Option<TokenScope>,
}

impl Rights {
    /// Those of somebody who is `role` everywhere.
    pub fn from_role(role: Role) -> Self {
        Self { role, clusters: Vec::new(), key_rules: Vec::new(), token: None }
    }

    /// Whether `action` may be done in `scope`. About a cluster's keys, [`Scope::Cluster`] asks for "somewhere in it" and
    /// [`Scope::Keys`] for every key that starts so; rules for keys change nothing else. Where a token's role is less than its
    /// owner's, its role must allow it as well.
    pub fn allows(&self, action: Action, scope: &Scope) -> bool {
        match scope {
            Scope::Global => {
                let token = self.token.as_ref().map(TokenScope::console_role);
                allows(self.role, action) && token_allows(token, Some(self.role), action)
            }
            Scope::Cluster(cluster) => {
                self.allows_in(action, cluster, |role| keys::allows_any_key(role, &self.key_rules, action, cluster))
            }
            Scope::Keys(cluster, key) => self.allows_key(action, cluster, key),
        }
    }

    /// The same with every key of `cluster` that starts with `key`, as of [`Scope::Keys`].
    pub fn allows_key(&self, action: Action, cluster: &ClusterId, key: &[u8]) -> bool {
        self.allows_in(action, cluster, |role| keys::allows_prefix(role, &self.key_rules, action, cluster, key))
    }

    /// Whether `action` may be done in `cluster`, where `owner_may` says so of the owner's role there.
    fn allows_in(&self, action: Action, cluster: &ClusterId, owner_allows: impl FnOnce(Role) -> bool) -> bool {
        let (role, token) = (self.owner_role_in(cluster), self.token.as_ref().map(|token| token.role));
        role.is_some_and(owner_allows) && token_allows(token, role, action)
    }

    /// The role in `cluster`; none where it is not seen.
    pub fn role_in(&self, cluster: &ClusterId) -> Option<Role> {
        let token = self.token.as_ref().map(|token| token.role);
        self.owner_role_in(cluster).map(|role| cap_to_token_role(token, role))
    }

    /// The role in `scope`; none where its cluster is not seen.
    pub fn role_for(&self, scope: &Scope) -> Option<Role> {
        match scope {
            Scope::Global => Some(self.console_role()),
            Scope::Cluster(cluster) | Scope::Keys(cluster, _) => self.role_in(cluster),
        }
    }

    /// The role in the console.
    pub fn console_role(&self) -> Role {
        cap_to_token_role(self.token.as_ref().map(TokenScope::console_role), self.role)
    }

    /// Whether there is such a cluster for this one.
    pub fn can_see(&self, cluster: &ClusterId) -> bool {
        self.owner_role_in(cluster).is_some()
    }

    /// Whether it sees what belongs to `cluster`, or to none.
    pub fn can_see_object_in(&self, cluster: Option<&ClusterId>) -> bool {
        cluster.is_none_or(|cluster| self.can_see(cluster))
    }

    /// The clusters that are seen.
    pub fn visible_clusters(&self) -> ClusterVisibility {
        match self.token.as_ref().filter(|token| token.is_limited()) {
            Some(token) => ClusterVisibility::Only(
                token.clusters.iter().filter(|cluster| self.can_see(cluster)).cloned().collect(),
            ),
            None => {
                let hidden = self.clusters.iter().filter(|assignment| assignment.role == ClusterRole::None);
                ClusterVisibility::AllExcept(hidden.map(|assignment| assignment.cluster.clone()).collect())
            }
        }
    }

    /// Whether it is a token for other clusters than this one; then it is told so, whether there is such a cluster or not.
    pub fn token_excludes(&self, cluster: &ClusterId) -> bool {
        self.token.as_ref().is_some_and(|token| !token.covers(cluster))
    }

    /// The strongest role it has anywhere.
    pub fn highest_role(&self) -> Role {
        let console = self.console_role();
        match self.token.as_ref().filter(|token| token.is_limited()) {
            Some(token) => token.clusters.iter().filter_map(|cluster| self.role_in(cluster)).fold(console, Role::max),
            None => {
                self.clusters.iter().filter_map(|assignment| self.role_in(&assignment.cluster)).fold(console, Role::max)
            }
        }
    }

    /// The prefixes below which `action` may be done with keys of `cluster`; none for everywhere, no prefix for nowhere.
    pub fn prefixes(&self, action: Action, cluster: &ClusterId) -> Option<Vec<Key>> {
        match self.owner_role_in(cluster) {
            Some(role) if token_allows(self.token.as_ref().map(|token| token.role), Some(role), action) => {
                keys::allowed_prefixes(role, &self.key_rules, action, cluster)
            }
            _ => Some(Vec::new()),
        }
    }

    /// Whether rules for keys say anything about `cluster`: an admin there is never narrowed.
    pub fn has_key_rules_in(&self, cluster: &ClusterId) -> bool {
        self.owner_role_in(cluster) != Some(Role::Admin) && self.key_rules.iter().any(|rule| rule.applies_to(cluster))
    }

    /// Whether rules for keys can narrow it anywhere.
    pub fn has_key_rules(&self) -> bool {
        !self.is_admin_everywhere() && !self.key_rules.is_empty()
    }

    /// Whether rules for keys let it change keys where it is a viewer: there a token that is a viewer may do so, too.
    pub fn can_write_as_viewer(&self) -> bool {
        let is_viewer =
            self.role == Role::Viewer || self.clusters.iter().any(|assignment| assignment.role == ClusterRole::Viewer);
        is_viewer && self.key_rules.iter().any(|rule| rule.write || rule.delete)
    }

    /// Whether it is an admin in the console and in every cluster; a token's owner is, for a token.
    pub fn is_admin_everywhere(&self) -> bool {
        self.role == Role::Admin && self.clusters.iter().all(|assignment| assignment.role == ClusterRole::Admin)
    }

    /// The owner's role in `cluster`; none where the owner does not see it, or the token is for others.
    fn owner_role_in(&self, cluster: &ClusterId) -> Option<Role> {
        if self.token_excludes(cluster) {
            return None;
        }
        match self.clusters.iter().find(|assignment| assignment.cluster == *cluster) {
            Some(assignment) => assignment.role.role(),
            None => Some(self.role),
        }
    }
}

fn cap_to_token_role(token: Option<Role>, role: Role) -> Role {
    token.map_or(role, |token| token.min(role))
}

/// Whether what the owner may as `owner` may also be done by a token that is `token` there.
fn token_allows(token: Option<Role>, owner: Option<Role>, action: Action) -> bool {
    token.is_none_or(|token| owner.is_some_and(|owner| token >= owner) || allows(token, action))
}

#[cfg(test)]
mod tests;
