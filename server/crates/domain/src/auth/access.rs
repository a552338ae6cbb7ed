//! The permission table. No other code maps roles to actions: the server uses it to issue a `Permit`, the UI uses it to
//! hide buttons, and a test checks that it covers the API. Per-cluster roles are applied in `rights`, and key access
//! rules in `keys`.
//!
//! The scope of an action determines which role applies:
//! - A cluster and its keys, operations, snapshots and drills ([`Scope::Cluster`], [`Scope::Keys`]) use the cluster
//!   role. With the role `none`, they are omitted from all lists and streams, and requests for them return "not found".
//! - Console-wide resources ([`Scope::Global`]) use the console role: hosts, backup storage, users, tokens, audit log,
//!   snapshots of clusters that the console never managed, and operations that create a cluster.
//! - Starting an operation requires the permission for its class in each affected cluster. Hosts belong to the console,
//!   so a host without a member of that cluster also requires that permission console-wide. Restoring requires
//!   `ReadSnapshots`.
//! - Continuing, rolling back or cancelling an operation requires only the cluster role, so that hosts are not left
//!   half changed.
//! - A token never exceeds its own role. A token that is limited to specific clusters cannot see other clusters, and is
//!   at most a viewer in the console.

mod rights;

pub use rights::{ClusterRole, ClusterVisibility, Rights, RoleAssignment, TokenScope};

use crate::ids::ClusterId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The role of a user or API token. Each role includes the permissions of the roles before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Can view status and key names, but not values.
    Viewer,
    /// Can read values and make routine changes: check hosts, cancel operations, take snapshots and transfer
    /// leadership.
    Operator,
    /// Can run dangerous operations and manage users, hosts and secrets.
    Admin,
}

impl Role {
    /// All roles, weakest first.
    pub const ALL: [Role; 3] = [Role::Viewer, Role::Operator, Role::Admin];

    pub fn as_str(self) -> &'static str {
        match self {
            Role::Viewer => "viewer",
            Role::Operator => "operator",
            Role::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL
            .into_iter()
            .find(|role| role.as_str() == text)
            .ok_or_else(|| format!("Invalid role '{text}'; use viewer, operator or admin"))
    }
}

/// A permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// View clusters, members, health and events.
    ViewClusters,
    /// View hosts, host facts and the console's public SSH key.
    ViewHosts,
    /// View operations, their plans and their output.
    ViewOperations,
    /// View the audit log.
    ViewAudit,
    /// Read current facts, configuration and logs from hosts.
    CheckHosts,
    /// Add, trust, edit and remove hosts, and set their sudo passwords.
    ManageHosts,
    /// Plan and run operations of the `guarded` class.
    RunGuarded,
    /// Plan and run operations of the `dangerous` class, including installation, and turn the two-person rule on or
    /// off.
    RunDangerous,
    /// Cancel a running operation, or retry a paused operation.
    #[serde(rename = "steer_operations")]
    ControlOperations,
    /// Skip a step, roll back an operation, or finish it manually.
    OverrideOperations,
    /// Remove a cluster from the console without changing its hosts.
    ForgetClusters,
    /// Set cluster labels, maintenance windows and thresholds for findings.
    #[serde(rename = "tend_clusters")]
    ConfigureClusters,
    /// View key names, key counts and leases.
    ViewKeys,
    /// Read values and their history, and watch changes.
    ReadValues,
    /// Write keys, grant and renew leases, and undo any user's key changes.
    WriteKeys,
    /// Delete keys and revoke leases.
    DeleteKeys,
    /// Manage key access rules, masked prefixes and the undo period.
    ManageKeys,
    /// View snapshots, backup storage, schedules and restore drills.
    ViewSnapshots,
    /// Take and verify snapshots, and run restore drills.
    TakeSnapshots,
    /// Download or browse a snapshot, including all secrets of its cluster.
    ReadSnapshots,
    /// Manage backup storage and schedules; upload, protect and delete snapshots.
    ManageSnapshots,
    /// View users and API tokens.
    ViewUsers,
    /// Invite, edit, disable and delete users, and end their sessions.
    ManageUsers,
    /// Create and revoke your own API tokens.
    ManageOwnTokens,
    /// View, edit and test notification channels.
    ManageNotifications,
}

impl Action {
    pub const ALL: [Action; 25] = [
        Action::ViewClusters,
        Action::ViewHosts,
        Action::ViewOperations,
        Action::ViewAudit,
        Action::CheckHosts,
        Action::ManageHosts,
        Action::RunGuarded,
        Action::RunDangerous,
        Action::ControlOperations,
        Action::OverrideOperations,
        Action::ForgetClusters,
        Action::ConfigureClusters,
        Action::ViewKeys,
        Action::ReadValues,
        Action::WriteKeys,
        Action::DeleteKeys,
        Action::ManageKeys,
        Action::ViewSnapshots,
        Action::TakeSnapshots,
        Action::ReadSnapshots,
        Action::ManageSnapshots,
        Action::ViewUsers,
        Action::ManageUsers,
        Action::ManageOwnTokens,
        Action::ManageNotifications,
    ];

    /// Returns the weakest role that is allowed this action.
    pub fn min_role(self) -> Role {
        match self {
            Action::ViewClusters
            | Action::ViewHosts
            | Action::ViewOperations
            | Action::ViewKeys
            | Action::ViewSnapshots
            | Action::ManageOwnTokens => Role::Viewer,
            Action::CheckHosts
            | Action::RunGuarded
            | Action::ControlOperations
            | Action::ConfigureClusters
            | Action::ReadValues
            | Action::WriteKeys
            | Action::DeleteKeys
            | Action::TakeSnapshots
            | Action::ViewAudit => Role::Operator,
            Action::ManageHosts
            | Action::RunDangerous
            | Action::OverrideOperations
            | Action::ForgetClusters
            | Action::ManageKeys
            | Action::ReadSnapshots
            | Action::ManageSnapshots
            | Action::ViewUsers
            | Action::ManageNotifications
            | Action::ManageUsers => Role::Admin,
        }
    }
}

/// The resource that a permission applies to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// The whole console.
    Global,
    /// One cluster.
    Cluster(ClusterId),
    /// The keys of one cluster under a prefix (bytes).
    Keys(ClusterId, Vec<u8>),
}

/// Whether `role` allows `action`, ignoring key access rules.
pub fn allows(role: Role, action: Action) -> bool {
    role >= action.min_role()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stronger_roles_include_all_permissions_of_weaker_roles() {
        for action in Action::ALL {
            let allowed: Vec<bool> = Role::ALL.iter().map(|&r| allows(r, action)).collect();
            assert!(allowed.windows(2).all(|w| w[0] <= w[1]), "{action:?}");
            assert!(allowed[2], "an admin may {action:?}");
        }
    }

    #[test]
    fn viewer_can_change_only_own_tokens() {
        let allowed: Vec<Action> = Action::ALL.into_iter().filter(|&a| allows(Role::Viewer, a)).collect();
        let view_actions =
            [Action::ViewClusters, Action::ViewHosts, Action::ViewOperations, Action::ViewKeys, Action::ViewSnapshots];
        assert_eq!(allowed, [&view_actions[..], &[Action::ManageOwnTokens]].concat());
    }

    #[test]
    fn role_names_round_trip() {
        for role in Role::ALL {
            assert_eq!(role.to_string().parse(), Ok(role));
        }
        assert!("root".parse::<Role>().is_err());
    }
}
