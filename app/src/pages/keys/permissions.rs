//! The user's key permissions, evaluated in the UI.
//!
//! The page evaluates the same `Rights` as the server, so it offers nothing that would be denied. The server still
//! checks every request.

use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::auth::key_rules::is_key_action;
use quorate_domain::keys::Key;
use quorate_domain::{Action, ClusterId, Problem, Rights, Role, Scope};

/// The maximum number of prefixes listed in a denial message.
const MAX_LISTED_PREFIXES: usize = 5;

/// The user's permissions on the keys of one cluster or opened snapshot.
#[derive(Clone, Copy)]
pub(crate) struct KeyPermissions {
    /// Whether the user may read at least some values. Like `can_write`, this is not specific to a key; use
    /// [`KeyPermissions::may`] to check one key.
    pub(crate) can_read_values: bool,
    pub(crate) can_write: bool,
    pub(crate) can_manage: bool,
    /// Whether the user may start operations, such as bulk key changes.
    pub(crate) can_run_operations: bool,
    is_closed: bool,
    rights: StoredValue<ScopedRights>,
}

/// The user's rights in a cluster. `None` for an opened snapshot, which is fully readable and never writable.
struct ScopedRights(Option<(Rights, ClusterId)>);

impl KeyPermissions {
    /// The current user's permissions in `cluster`.
    pub(crate) fn for_cluster(cluster: &ClusterId) -> Self {
        let rights = Session::get().rights().unwrap_or_else(|| Rights::from_role(Role::Viewer));
        Self::new(ScopedRights(Some((rights, cluster.clone()))))
    }

    /// The permissions in a cluster that waits to be opened to clients.
    pub(crate) fn for_closed_cluster(cluster: &ClusterId) -> Self {
        Self { can_write: false, can_run_operations: false, is_closed: true, ..Self::for_cluster(cluster) }
    }

    /// The permissions in an opened snapshot.
    pub(crate) fn for_snapshot() -> Self {
        Self::new(ScopedRights(None))
    }

    fn new(scoped: ScopedRights) -> Self {
        Self {
            can_read_values: scoped.allows_anywhere(Action::ReadValues),
            can_write: scoped.allows_anywhere(Action::WriteKeys),
            can_manage: scoped.allows_anywhere(Action::ManageKeys),
            can_run_operations: scoped.allows_anywhere(Action::RunGuarded),
            is_closed: false,
            rights: StoredValue::new(scoped),
        }
    }

    /// Whether `action` is allowed on `key` and on every key with that prefix.
    pub(crate) fn may(self, action: Action, key: &Key) -> bool {
        let is_refused = self.is_closed && matches!(action, Action::WriteKeys | Action::DeleteKeys);
        !is_refused && self.rights.with_value(|scoped| scoped.may(action, key))
    }

    /// Like `may`, for form input. The error is reported at `field` and names the permitted prefixes.
    pub(crate) fn check(self, action: Action, key: &Key, field: &'static str) -> Result<(), Problem> {
        if self.may(action, key) { Ok(()) } else { Err(Problem::field(field, self.denial_message(action))) }
    }

    /// Whether key rules apply to the user in addition to the role.
    pub(crate) fn has_key_rules(self) -> bool {
        self.rights
            .with_value(|scoped| scoped.0.as_ref().is_some_and(|(rights, cluster)| rights.has_key_rules_in(cluster)))
    }

    /// Explains where `action` is allowed, for a user who has been denied.
    pub(crate) fn denial_message(self, action: Action) -> String {
        if self.is_closed && action != Action::ReadValues {
            return "The keys are read-only until the cluster is opened to clients.".into();
        }
        self.rights.with_value(|scoped| scoped.denial_message(action))
    }
}

impl ScopedRights {
    fn allows_anywhere(&self, action: Action) -> bool {
        match &self.0 {
            Some((rights, cluster)) => rights.allows(action, &Scope::Cluster(cluster.clone())),
            None => self.may(action, &Key::default()),
        }
    }

    fn may(&self, action: Action, key: &Key) -> bool {
        match &self.0 {
            Some((rights, cluster)) => rights.allows_key(action, cluster, key.as_bytes()),
            None => matches!(action, Action::ViewKeys | Action::ReadValues),
        }
    }

    fn denial_message(&self, action: Action) -> String {
        match &self.0 {
            Some((rights, cluster)) if is_key_action(action) && rights.has_key_rules_in(cluster) => {
                key_rule_message(action, &rights.prefixes(action, cluster).unwrap_or_default())
            }
            _ => "Your role does not allow this action in this cluster".to_owned(),
        }
    }
}

fn key_rule_message(action: Action, prefixes: &[Key]) -> String {
    let verb = match action {
        Action::ReadValues => "read values",
        Action::WriteKeys => "write keys",
        Action::DeleteKeys => "delete keys",
        _ => "list keys",
    };
    let mut listed: Vec<String> = prefixes.iter().take(MAX_LISTED_PREFIXES).map(Key::to_string).collect();
    match prefixes.len().saturating_sub(MAX_LISTED_PREFIXES) {
        0 => {}
        1 => listed.push("1 more prefix".to_owned()),
        more => listed.push(format!("{more} more prefixes")),
    }
    match listed.as_slice() {
        [] => format!("Your key rules do not allow you to {verb} in this cluster"),
        listed => format!("In this cluster, your key rules allow you to {verb} only under {}", listed.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::auth::key_rules::KeyRule;

    fn scoped_rights(role: Role, prefixes: &[&str]) -> ScopedRights {
        let rule =
            |prefix: &&str| KeyRule { cluster: None, prefix: Key::raw(prefix), read: true, write: true, delete: false };
        let rights = Rights { key_rules: prefixes.iter().map(rule).collect(), ..Rights::from_role(role) };
        ScopedRights(Some((rights, ClusterId::from_random([1; 10]))))
    }

    #[test]
    fn key_prefix_rule_grants_viewers_and_operators_the_same_key_access() {
        for role in [Role::Viewer, Role::Operator] {
            let scoped = scoped_rights(role, &["/app/"]);
            assert!(scoped.allows_anywhere(Action::WriteKeys) && !scoped.allows_anywhere(Action::DeleteKeys));
            assert!(
                scoped.may(Action::WriteKeys, &Key::raw("/app/a")) && !scoped.may(Action::ReadValues, &Key::raw("/b"))
            );
            assert!(!scoped.may(Action::ReadValues, &Key::default()), "the rule does not cover all keys");
            assert_eq!(
                scoped.allows_anywhere(Action::RunGuarded),
                role == Role::Operator,
                "key rules do not permit operations"
            );
        }
        let plain = scoped_rights(Role::Viewer, &[]);
        assert!(!plain.allows_anywhere(Action::ReadValues) && plain.may(Action::ViewKeys, &Key::raw("/b")));
    }

    #[test]
    fn denial_message_lists_the_permitted_prefixes() {
        let message = scoped_rights(Role::Operator, &["/app/"]).denial_message(Action::WriteKeys);
        assert_eq!(message, "In this cluster, your key rules allow you to write keys only under /app/");
        assert!(scoped_rights(Role::Viewer, &[]).denial_message(Action::ReadValues).starts_with("Your role"));
        let many: Vec<Key> = (0..7).map(|n| Key::raw(&format!("/{n}"))).collect();
        assert!(key_rule_message(Action::ViewKeys, &many).ends_with("/4, 2 more prefixes"));
        assert!(key_rule_message(Action::DeleteKeys, &[]).contains("do not allow you to delete"));
    }

    #[test]
    fn opened_snapshot_is_fully_readable_and_never_writable() {
        let snapshot = ScopedRights(None);
        assert!(snapshot.may(Action::ReadValues, &Key::default()) && !snapshot.allows_anywhere(Action::WriteKeys));
        assert!(!snapshot.allows_anywhere(Action::ManageKeys) && !snapshot.allows_anywhere(Action::RunGuarded));
    }
}
