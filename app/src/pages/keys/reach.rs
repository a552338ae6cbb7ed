//! What somebody may do with which keys, as the page knows it. Invariant: the rule is `Rights`' own, the one that the server asks, so that
//! nothing is offered that would be refused; the server asks all the same.

use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::{
    Action, ClusterId, Problem, Rights, Role, Scope,
    keys::{Key, about_keys},
};

/// The most prefixes that are named.
const NAMED: usize = 5;

/// What somebody may do with keys of one cluster, or of an opened snapshot.
#[derive(Clone, Copy)]
pub(super) struct Reach {
    /// Whether some values may be read. Of which keys is [`Reach::may`]'s to say, as for the next one.
    pub(super) values: bool,
    pub(super) write: bool,
    pub(super) manage: bool,
    /// Whether operations may be started, such as those on many keys.
    pub(super) run: bool,
    rights: StoredValue<Held>,
}

/// The rights in a cluster; none for an opened snapshot, which is read whole and never written.
struct Held(Option<(Rights, ClusterId)>);

impl Reach {
    /// Of whoever looks at the page, in `cluster`.
    pub(super) fn of(cluster: &ClusterId) -> Self {
        let rights = Session::get().rights().unwrap_or_else(|| Rights::of(Role::Viewer));
        Self::new(Held(Some((rights, cluster.clone()))))
    }

    /// Of whoever opened a snapshot.
    pub(super) fn snapshot() -> Self {
        Self::new(Held(None))
    }

    fn new(held: Held) -> Self {
        Self {
            values: held.somewhere(Action::ReadValues),
            write: held.somewhere(Action::WriteKeys),
            manage: held.somewhere(Action::ManageKeys),
            run: held.somewhere(Action::RunGuarded),
            rights: StoredValue::new(held),
        }
    }

    /// Whether `action` may be done with every key that starts with `key`, and so with `key` itself.
    pub(super) fn may(self, action: Action, key: &Key) -> bool {
        self.rights.with_value(|held| held.may(action, key))
    }

    /// The same for what was typed.
    ///
    /// # Errors
    /// At `field`, with what the rules allow instead.
    pub(super) fn check(self, action: Action, key: &Key, field: &'static str) -> Result<(), Problem> {
        if self.may(action, key) { Ok(()) } else { Err(Problem::field(field, self.allowed(action))) }
    }

    /// Whether rules for keys say what may be done, and not the role alone.
    pub(super) fn ruled(self) -> bool {
        self.rights.with_value(|held| held.0.as_ref().is_some_and(|(rights, cluster)| rights.ruled_in(cluster)))
    }

    /// Where `action` may be done, for somebody who may not do it everywhere.
    pub(super) fn allowed(self, action: Action) -> String {
        self.rights.with_value(|held| held.allowed(action))
    }
}

impl Held {
    fn somewhere(&self, action: Action) -> bool {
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

    fn allowed(&self, action: Action) -> String {
        match &self.0 {
            Some((rights, cluster)) if about_keys(action) && rights.ruled_in(cluster) => {
                rule_words(action, &rights.prefixes(action, cluster).unwrap_or_default())
            }
            _ => "Your role does not allow this action in this cluster".to_owned(),
        }
    }
}

fn rule_words(action: Action, prefixes: &[Key]) -> String {
    let doing = match action {
        Action::ReadValues => "read values",
        Action::WriteKeys => "write keys",
        Action::DeleteKeys => "delete keys",
        _ => "list keys",
    };
    let mut named: Vec<String> = prefixes.iter().take(NAMED).map(Key::to_string).collect();
    match prefixes.len().saturating_sub(NAMED) {
        0 => {}
        1 => named.push("1 more prefix".to_owned()),
        more => named.push(format!("{more} more prefixes")),
    }
    match named.as_slice() {
        [] => format!("Your key rules do not allow you to {doing} in this cluster"),
        named => format!("In this cluster, your key rules allow you to {doing} only under {}", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::keys::KeyRule;

    fn held(role: Role, prefixes: &[&str]) -> Held {
        let rule =
            |prefix: &&str| KeyRule { cluster: None, prefix: Key::raw(prefix), read: true, write: true, delete: false };
        let rights = Rights { key_rules: prefixes.iter().map(rule).collect(), ..Rights::of(role) };
        Held(Some((rights, ClusterId::from_random([1; 10]))))
    }

    #[test]
    fn a_rule_widens_a_viewer_and_narrows_an_operator_to_the_same() {
        for role in [Role::Viewer, Role::Operator] {
            let held = held(role, &["/app/"]);
            assert!(held.somewhere(Action::WriteKeys) && !held.somewhere(Action::DeleteKeys));
            assert!(held.may(Action::WriteKeys, &Key::raw("/app/a")) && !held.may(Action::ReadValues, &Key::raw("/b")));
            assert!(!held.may(Action::ReadValues, &Key::default()), "not all of them");
            assert_eq!(
                held.somewhere(Action::RunGuarded),
                role == Role::Operator,
                "rules for keys start no operations"
            );
        }
        let plain = held(Role::Viewer, &[]);
        assert!(!plain.somewhere(Action::ReadValues) && plain.may(Action::ViewKeys, &Key::raw("/b")));
    }

    #[test]
    fn a_refusal_says_what_would_do() {
        let told = held(Role::Operator, &["/app/"]).allowed(Action::WriteKeys);
        assert_eq!(told, "In this cluster, your key rules allow you to write keys only under /app/");
        assert!(held(Role::Viewer, &[]).allowed(Action::ReadValues).starts_with("Your role"));
        let many: Vec<Key> = (0..7).map(|n| Key::raw(&format!("/{n}"))).collect();
        assert!(rule_words(Action::ViewKeys, &many).ends_with("/4, 2 more prefixes"));
        assert!(rule_words(Action::DeleteKeys, &[]).contains("do not allow you to delete"));
    }

    #[test]
    fn an_opened_snapshot_is_read_whole_and_never_written() {
        let open = Held(None);
        assert!(open.may(Action::ReadValues, &Key::default()) && !open.somewhere(Action::WriteKeys));
        assert!(!open.somewhere(Action::ManageKeys) && !open.somewhere(Action::RunGuarded));
    }
}
