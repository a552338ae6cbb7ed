//! etcd keeps users, roles and the authentication setting in its database, so a restore would bring the old ones back.

use super::auth::{EtcdAuth, EtcdRole, EtcdUser, ROOT};
use crate::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The users and roles in a snapshot. Does not implement `Debug`, to keep the hashes out of logs.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SnapshotAuth {
    pub auth: EtcdAuth,
    /// The bcrypt hashes of the users with the role `root`, which show whether the console's login would work.
    pub root_password_hashes: BTreeMap<String, String>,
    /// The hashes of all users. They are never stored, so only a database that has just been read has them.
    #[serde(skip)]
    pub password_hashes: BTreeMap<String, Vec<u8>>,
}

impl SnapshotAuth {
    /// The users whose password is known to have been set between the two states.
    pub fn changed_passwords<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a String> {
        let differs =
            |name: &String, hash: &Vec<u8>| other.password_hashes.get(name).is_some_and(|other| other != hash);
        self.password_hashes.iter().filter(move |(name, hash)| differs(name, hash)).map(|(name, _)| name)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuthState {
    Enabled,
    Disabled,
    /// A restore may have disabled authentication unasked.
    Lost,
}

impl AuthState {
    /// The state to record after a restore. `restored` is `None` if the snapshot's setting is unknown.
    pub fn after_restore(was_enabled: bool, restored: Option<bool>) -> Option<Self> {
        if restored == Some(true) { Some(Self::Enabled) } else { was_enabled.then_some(Self::Lost) }
    }
}

/// The console's own changes to a cluster's authentication. etcd reports no passwords, and nothing without quorum.
#[derive(Clone, Debug, Default)]
pub struct AuthHistory {
    pub state: Option<AuthState>,
    pub password_changes: BTreeMap<String, Timestamp>,
}

/// What the caller of a restore asked for, by name.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuthChoice {
    pub snapshot_users: bool,
    pub disable_authentication: bool,
}

/// How the restored data differs from the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthDecision {
    pub keeps_current_users: bool,
    /// The setting, if it may differ from the snapshot's.
    pub enabled: Option<bool>,
}

impl AuthChoice {
    /// A restore never widens access unasked. `current` and `restored` are `None` if they cannot be read.
    pub fn decide(self, was_enabled: bool, current: Option<&EtcdAuth>, restored: Option<&EtcdAuth>) -> AuthDecision {
        let enabled = if self.disable_authentication { Some(false) } else { was_enabled.then_some(true) };
        AuthDecision {
            // A cluster that has lost its data has no users either.
            keeps_current_users: !self.snapshot_users && current.is_some_and(|current| !current.users.is_empty()),
            enabled: enabled.filter(|enabled| restored.is_none_or(|restored| restored.enabled != *enabled)),
        }
    }
}

/// Describes what clients notice after a restore. `current` is `None` if the cluster's users cannot be read.
pub fn restore_warnings(
    was_enabled: bool,
    current: Option<&EtcdAuth>,
    restored: &EtcdAuth,
    changed_passwords: &[&str],
) -> Vec<String> {
    let setting = match (was_enabled, restored.enabled) {
        (false, false) => return Vec::new(),
        (true, false) => "Authentication will be off. Every client that can connect can then read and change all keys.",
        (false, true) => {
            "Authentication will be on, as it is in the restored data. Clients without a login lose access."
        }
        (true, true) => "A password that was changed later goes back, except for the console's own.",
    };

    let mut differences = match current {
        Some(current) => differences(current, restored),
        None => vec![("Users in the restored data", restored.users.iter().map(|user| user.name.as_str()).collect())],
    };
    let reverted = changed_passwords.iter().copied().filter(|name| restored.user(name).is_some());
    differences.push(("Users whose password goes back", reverted.collect()));
    differences.retain(|(_, names)| !names.is_empty());

    let lists = differences.iter().map(|(label, names)| format!("{label}: {}.", names.join(", ")));
    [setting.to_owned()].into_iter().chain(lists).collect()
}

fn differences<'a>(current: &'a EtcdAuth, restored: &'a EtcdAuth) -> Vec<(&'static str, Vec<&'a str>)> {
    let is_kept = |user: &EtcdUser| restored.enabled && current.console_user.as_ref() == Some(&user.name);
    let names = |auth: &'a EtcdAuth, differs: &dyn Fn(&EtcdUser) -> bool| -> Vec<&'a str> {
        auth.users.iter().filter(|user| !is_kept(user) && differs(user)).map(|user| user.name.as_str()).collect()
    };
    let has_other_rights =
        |user: &EtcdUser| restored.user(&user.name).is_some_and(|old| rights(restored, old) != rights(current, user));

    vec![
        ("Users that are removed", names(current, &|user| restored.user(&user.name).is_none())),
        ("Users that come back", names(restored, &|user| current.user(&user.name).is_none())),
        ("Users whose permissions change", names(current, &has_other_rights)),
    ]
}

fn rights(auth: &EtcdAuth, user: &EtcdUser) -> BTreeSet<String> {
    if user.is_root() {
        return BTreeSet::from([ROOT.to_owned()]);
    }
    let roles = user.roles.iter().filter_map(|name| auth.role(name));
    roles.flat_map(|EtcdRole { permissions, .. }| permissions).map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auth(enabled: bool, users: &[(&str, &str)]) -> EtcdAuth {
        let users = users.iter().map(|&(name, role)| EtcdUser { name: name.into(), roles: vec![role.into()] });
        EtcdAuth { enabled, console_user: Some("quorate".into()), users: users.collect(), roles: Vec::new() }
    }

    #[test]
    fn a_restore_keeps_the_current_users_and_never_disables_authentication_unasked() {
        let decide = |choice: AuthChoice, was_enabled, current: Option<&EtcdAuth>, restored: Option<&EtcdAuth>| {
            let AuthDecision { keeps_current_users, enabled } = choice.decide(was_enabled, current, restored);
            (keeps_current_users, enabled.or(restored.map(|restored| restored.enabled)))
        };
        let (on, off, empty) = (auth(true, &[("a", ROOT)]), auth(false, &[("a", ROOT)]), auth(false, &[]));
        let default = AuthChoice::default();
        assert_eq!(decide(default, true, Some(&on), Some(&empty)), (true, Some(true)));
        assert_eq!(decide(default, true, Some(&on), None), (true, Some(true)));
        assert_eq!(decide(default, false, Some(&off), Some(&on)), (true, Some(true)));
        assert_eq!(decide(default, false, Some(&off), Some(&off)), (true, Some(false)));
        for lost in [Some(&empty), None] {
            assert_eq!(decide(default, true, lost, Some(&off)), (false, Some(true)));
            assert_eq!(decide(default, false, lost, Some(&on)), (false, Some(true)));
        }

        let old_users = AuthChoice { snapshot_users: true, ..default };
        assert_eq!(decide(old_users, true, Some(&on), Some(&off)), (false, Some(true)));
        let open = AuthChoice { disable_authentication: true, ..default };
        assert_eq!(decide(open, true, Some(&on), Some(&on)), (true, Some(false)));

        let unchanged = AuthDecision { keeps_current_users: false, enabled: None };
        assert_eq!(default.decide(false, Some(&empty), Some(&empty)), unchanged);
    }

    #[test]
    fn warnings_name_each_user_that_differs() {
        let current = auth(true, &[("new", "app"), ("promoted", ROOT), ("quorate", ROOT), ("same", "app")]);
        let restored = auth(true, &[("deleted", "app"), ("promoted", "app"), ("same", "app")]);
        let expected = [
            "Users that are removed: new.",
            "Users that come back: deleted.",
            "Users whose permissions change: promoted.",
            "Users whose password goes back: same.",
        ];
        assert_eq!(restore_warnings(true, Some(&current), &restored, &["new", "same"])[1..], expected);
    }

    #[test]
    fn warnings_appear_only_with_authentication() {
        let warnings = |before, after| restore_warnings(before, None, &auth(after, &[("app", "app")]), &[]).join(" ");
        assert_eq!(warnings(false, false), "");
        assert!(warnings(true, false).starts_with("Authentication will be off"));
        assert!(warnings(false, true).starts_with("Authentication will be on"));
    }

    #[test]
    fn second_restore_without_authentication_keeps_the_loss_on_record() {
        assert_eq!(AuthState::after_restore(true, Some(false)), Some(AuthState::Lost));
        assert_eq!(AuthState::after_restore(false, Some(false)), None);
        assert_eq!(AuthState::after_restore(false, Some(true)), Some(AuthState::Enabled));
    }
}
