//! The effective permissions of a user or token: console role, per-cluster roles, key access rules and token scope.
//!
//! A per-cluster role replaces the console role in that cluster. A token never exceeds its owner's permissions, and a
//! token that is limited to specific clusters is at most a viewer in the console. No action is allowed on a hidden
//! cluster.

use super::{Action, Role, Scope, allows};
use crate::auth::key_rules::{self, KeyRule};
use crate::ids::ClusterId;
use crate::keys::Key;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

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
    /// All roles, weakest first.
    pub const ALL: [ClusterRole; 4] =
        [ClusterRole::None, ClusterRole::Viewer, ClusterRole::Operator, ClusterRole::Admin];

    /// Returns `None` if the cluster is hidden.
    pub fn role(self) -> Option<Role> {
        match self {
            ClusterRole::None => None,
            ClusterRole::Viewer => Some(Role::Viewer),
            ClusterRole::Operator => Some(Role::Operator),
            ClusterRole::Admin => Some(Role::Admin),
        }
    }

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

/// The limits that a token places on its owner's permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenScope {
    /// The token's maximum role.
    pub role: Role,
    /// The clusters that the token is limited to; empty for all of its owner's clusters. A limited token cannot see
    /// other clusters, and is at most a viewer in the console.
    pub clusters: Vec<ClusterId>,
    /// The token's role applies only to the calls that lock a host. Elsewhere, it can only view clusters and hosts.
    pub locks_only: bool,
}

impl TokenScope {
    /// Whether the token is limited to specific clusters.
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

/// The clusters that are visible to a caller. Objects that belong to no cluster are always visible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterVisibility {
    AllExcept(Vec<ClusterId>),
    Only(Vec<ClusterId>),
}

impl Default for ClusterVisibility {
    fn default() -> Self {
        Self::AllExcept(Vec::new())
    }
}

impl ClusterVisibility {
    pub fn is_all(&self) -> bool {
        *self == Self::default()
    }

    pub fn can_see(&self, cluster: &ClusterId) -> bool {
        match self {
            Self::AllExcept(hidden) => !hidden.contains(cluster),
            Self::Only(visible) => visible.contains(cluster),
        }
    }
}

/// The permissions of a user or token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rights {
    /// The console role. It also applies to every cluster that is not in `clusters`.
    pub role: Role,
    /// Per-cluster roles, at most one for each cluster.
    pub clusters: Vec<RoleAssignment>,
    /// Rules that narrow or widen the role's access to keys.
    pub key_rules: Vec<KeyRule>,
    /// Set for a token. The other fields then describe the token's owner.
    pub token: Option<TokenScope>,
}

impl Rights {
    /// Returns the permissions of a user who has `role` everywhere.
    pub fn from_role(role: Role) -> Self {
        Self { role, clusters: Vec::new(), key_rules: Vec::new(), token: None }
    }

    /// Whether `action` is allowed in `scope`.
    ///
    /// For key actions, [`Scope::Cluster`] means "on any key in the cluster" and [`Scope::Keys`] means "on every key
    /// with this prefix". Key access rules affect no other actions. If a token's role is weaker than its owner's, the
    /// token's role must also allow the action.
    pub fn allows(&self, action: Action, scope: &Scope) -> bool {
        match scope {
            _ if self.lock_scope_excludes(action) => false,
            Scope::Global => {
                let token = self.token.as_ref().map(TokenScope::console_role);
                allows(self.role, action) && token_allows(token, Some(self.role), action)
            }
            Scope::Cluster(cluster) => self
                .allows_in(action, cluster, |role| key_rules::allows_any_key(role, &self.key_rules, action, cluster)),
            Scope::Keys(cluster, key) => self.allows_key(action, cluster, key),
        }
    }

    /// Whether `action` is allowed on every key in `cluster` that starts with `key`.
    pub fn allows_key(&self, action: Action, cluster: &ClusterId, key: &[u8]) -> bool {
        self.allows_in(action, cluster, |role| key_rules::allows_prefix(role, &self.key_rules, action, cluster, key))
    }

    /// Whether `action` is allowed in `cluster`. `owner_allows` evaluates the owner's role in that cluster.
    fn allows_in(&self, action: Action, cluster: &ClusterId, owner_allows: impl FnOnce(Role) -> bool) -> bool {
        let (role, token) = (self.owner_role_in(cluster), self.token.as_ref().map(|token| token.role));
        !self.lock_scope_excludes(action) && role.is_some_and(owner_allows) && token_allows(token, role, action)
    }

    /// Returns the effective role in `cluster`, or `None` if the cluster is hidden.
    pub fn role_in(&self, cluster: &ClusterId) -> Option<Role> {
        let token = self.token.as_ref().map(|token| token.role);
        self.owner_role_in(cluster).map(|role| cap_to_token_role(token, role))
    }

    /// Returns the effective role in `scope`, or `None` if its cluster is hidden.
    pub fn role_for(&self, scope: &Scope) -> Option<Role> {
        match scope {
            Scope::Global => Some(self.console_role()),
            Scope::Cluster(cluster) | Scope::Keys(cluster, _) => self.role_in(cluster),
        }
    }

    pub fn console_role(&self) -> Role {
        cap_to_token_role(self.token.as_ref().map(TokenScope::console_role), self.role)
    }

    pub fn can_see(&self, cluster: &ClusterId) -> bool {
        self.owner_role_in(cluster).is_some()
    }

    /// Whether an object that belongs to `cluster` is visible. Objects without a cluster always are.
    pub fn can_see_object_in(&self, cluster: Option<&ClusterId>) -> bool {
        cluster.is_none_or(|cluster| self.can_see(cluster))
    }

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

    /// Whether this is a token whose scope excludes `cluster`. Callers report the same scope error whether or not
    /// `cluster` exists.
    pub fn token_excludes(&self, cluster: &ClusterId) -> bool {
        self.token.as_ref().is_some_and(|token| !token.covers(cluster))
    }

    /// Whether this is a token for host locks, and `action` is more than a patch job needs for its inventory.
    pub fn lock_scope_excludes(&self, action: Action) -> bool {
        self.token.as_ref().is_some_and(|token| token.locks_only)
            && !matches!(action, Action::ViewClusters | Action::ViewHosts)
    }

    /// The permissions within a call that takes or releases a host's lock.
    pub fn for_host_lock(&self) -> Self {
        Self { token: self.token.clone().map(|token| TokenScope { locks_only: false, ..token }), ..self.clone() }
    }

    /// Returns the strongest effective role in the console or in any cluster.
    pub fn highest_role(&self) -> Role {
        let console = self.console_role();
        match self.token.as_ref().filter(|token| token.is_limited()) {
            Some(token) => token.clusters.iter().filter_map(|cluster| self.role_in(cluster)).fold(console, Role::max),
            None => {
                self.clusters.iter().filter_map(|assignment| self.role_in(&assignment.cluster)).fold(console, Role::max)
            }
        }
    }

    /// Returns the key prefixes on which `action` is allowed. `None` means all keys, and an empty list means no keys.
    pub fn prefixes(&self, action: Action, cluster: &ClusterId) -> Option<Vec<Key>> {
        match self.owner_role_in(cluster) {
            _ if self.lock_scope_excludes(action) => Some(Vec::new()),
            Some(role) if token_allows(self.token.as_ref().map(|token| token.role), Some(role), action) => {
                key_rules::allowed_prefixes(role, &self.key_rules, action, cluster)
            }
            _ => Some(Vec::new()),
        }
    }

    /// Whether key access rules apply in `cluster`. They never restrict an admin.
    pub fn has_key_rules_in(&self, cluster: &ClusterId) -> bool {
        self.owner_role_in(cluster) != Some(Role::Admin) && self.key_rules.iter().any(|rule| rule.applies_to(cluster))
    }

    /// Whether key access rules can restrict the caller in any cluster.
    pub fn has_key_rules(&self) -> bool {
        !self.is_admin_everywhere() && !self.key_rules.is_empty()
    }

    /// Whether key access rules allow writes or deletes where the user is a viewer. The user's tokens inherit these
    /// rules, so even a viewer token can then change keys.
    pub fn can_write_as_viewer(&self) -> bool {
        let is_viewer =
            self.role == Role::Viewer || self.clusters.iter().any(|assignment| assignment.role == ClusterRole::Viewer);
        is_viewer && self.key_rules.iter().any(|rule| rule.write || rule.delete)
    }

    /// Whether the user, or the token's owner, is an admin in the console and in every cluster.
    pub fn is_admin_everywhere(&self) -> bool {
        self.role == Role::Admin && self.clusters.iter().all(|assignment| assignment.role == ClusterRole::Admin)
    }

    /// Returns the owner's role in `cluster`, or `None` if the cluster is hidden from the owner or outside the token's
    /// scope.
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

/// Whether a token with the role `token` may perform an action that its owner, with the role `owner`, is allowed.
fn token_allows(token: Option<Role>, owner: Option<Role>, action: Action) -> bool {
    token.is_none_or(|token| owner.is_some_and(|owner| token >= owner) || allows(token, action))
}

#[cfg(test)]
mod tests;
