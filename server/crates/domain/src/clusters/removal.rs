//! The credentials that only the console has, and that a running cluster would lose with its removal.

use crate::backups::snapshots::{Snapshot, SnapshotOrigin};
use crate::etcd::auth::{CONSOLE_USER, ROOT};
use crate::etcd::restored_auth::{AuthHistory, AuthState};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CredentialLoss {
    CaKey,
    RootLogin,
}

impl CredentialLoss {
    pub const ALL: [Self; 2] = [Self::CaKey, Self::RootLogin];

    /// `snapshots` are the cluster's good snapshots, and `login` is the console's etcd user.
    pub fn find(has_ca_key: bool, snapshots: &[Snapshot], login: Option<&str>, auth: &AuthHistory) -> Vec<Self> {
        // An adoption recognizes a removed cluster only by these snapshots.
        let keeps_ca_key = snapshots.iter().any(|snapshot| {
            snapshot.origin.is_from_member()
                && (snapshot.discovered || !matches!(snapshot.origin, SnapshotOrigin::Continuous { .. }))
        });
        // The console generates the passwords of both users. etcd cannot show whether anybody knows another one.
        let is_known = [CONSOLE_USER, ROOT].iter().any(|user| auth.password_changes.contains_key(*user));
        let needs_login = auth.state.is_none_or(|state| state == AuthState::Enabled);

        let ca_key = (has_ca_key && !keeps_ca_key).then_some(Self::CaKey);
        let root_login = (login == Some(CONSOLE_USER) && needs_login && !is_known).then_some(Self::RootLogin);
        ca_key.into_iter().chain(root_login).collect()
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::CaKey => "ca_key",
            Self::RootLogin => "root_login",
        }
    }

    /// The loss, and how to avoid it.
    pub fn message(self) -> &'static str {
        match self {
            Self::CaKey => {
                "The CA key is deleted, so the console could never renew the certificates. To keep the key for a new \
                 adoption, take a snapshot first."
            }
            Self::RootLogin => {
                "The console's generated etcd password is deleted, and it may be the only root login. To keep access, \
                 first set a password for the etcd user root on the Security tab."
            }
        }
    }

    pub const fn label(self) -> &'static str {
        match self {
            Self::CaKey => "Accept the loss of the CA key",
            Self::RootLogin => "Accept the loss of the root login",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timestamp;

    #[test]
    fn root_login_is_lost_only_if_it_is_needed_and_nobody_has_set_a_password() {
        let is_lost = |login: Option<&str>, state: Option<AuthState>, set: &str| {
            let auth = AuthHistory { state, password_changes: [(set.to_owned(), Timestamp(1))].into() };
            CredentialLoss::find(false, &[], login, &auth) == [CredentialLoss::RootLogin]
        };
        let (own, on) = (Some(CONSOLE_USER), Some(AuthState::Enabled));
        assert!(is_lost(own, on, "app") && is_lost(own, None, "app"));
        assert!(!is_lost(own, on, ROOT) && !is_lost(own, on, CONSOLE_USER));
        assert!(!is_lost(own, Some(AuthState::Disabled), "app"));
        assert!(!is_lost(Some("admin"), on, "app") && !is_lost(None, on, "app"));
    }
}
