//! Changes to etcd's authentication. Passwords are generated at execution time and never appear in a plan.

use quorate_domain::SecretId;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuthCall {
    /// Adds a login with a generated password to the console's credentials, unless a login for this user is already
    /// stored.
    StoreLogin {
        /// The ID of the credentials, which are created if they do not exist.
        access: SecretId,
        user: String,
    },
    /// Rolls back `StoreLogin` for credentials that had no login, or makes it generate a new password.
    RemoveLogin {
        access: SecretId,
    },
    /// Copies the login from a source cluster's credentials to the credentials of a cluster restored from its snapshot.
    CopyLogin {
        /// The source cluster's credentials.
        from: SecretId,
        /// The new cluster's credentials, which are created if they do not exist.
        to: SecretId,
    },
    /// After a revert, logs in as the console did before that restore, and sets the current login again.
    RenewLogin {
        restore_token: String,
    },
    /// Adds the user and the role `root` if they are missing. A new user gets a random password that is not kept.
    EnsureRoot,
    /// Creates the user of the console's stored login, with the role `root`.
    RegisterLogin,
    /// Enables authentication if the console's user has the role `root`.
    Enable,
    Disable,
}

impl AuthCall {
    pub fn summary(&self) -> String {
        match self {
            Self::StoreLogin { user, .. } => {
                format!("store an encrypted login for the etcd user {user}; generate a password if none is stored")
            }
            Self::RemoveLogin { .. } => "remove any stored etcd login of this cluster".into(),
            Self::CopyLogin { .. } => "store the source cluster's etcd login for the new cluster".into(),
            Self::RenewLogin { .. } => "user passwd  # if the console's login has changed since the restore".into(),
            Self::EnsureRoot => "role add root, user add root, user grant-role root root  # unless they exist".into(),
            Self::RegisterLogin => "user add, user grant-role root  # for the console's stored login".into(),
            Self::Enable => "auth enable".into(),
            Self::Disable => "auth disable".into(),
        }
    }
}
