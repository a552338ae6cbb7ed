//! Table-driven and property-based tests of per-cluster roles.

use super::*;
use crate::auth::key_rules::is_key_action;
use proptest::prelude::*;

fn cluster(n: u8) -> ClusterId {
    ClusterId::from_random([n; 10])
}

fn assignment(n: u8, role: ClusterRole) -> RoleAssignment {
    RoleAssignment { cluster: cluster(n), role }
}

fn all_clusters_scope(role: Role) -> TokenScope {
    TokenScope { role, clusters: Vec::new(), locks_only: false }
}

fn rule(cluster_number: Option<u8>, prefix: &str, read: bool, write: bool) -> KeyRule {
    KeyRule { cluster: cluster_number.map(cluster), prefix: Key::raw(prefix), read, write, delete: false }
}

#[test]
fn cluster_role_applies_only_to_its_cluster() {
    let clusters = vec![
        assignment(1, ClusterRole::None),
        assignment(2, ClusterRole::Viewer),
        assignment(3, ClusterRole::Operator),
        assignment(4, ClusterRole::Admin),
    ];
    for role in Role::ALL {
        let rights = Rights { clusters: clusters.clone(), ..Rights::from_role(role) };
        for action in Action::ALL {
            for (n, cluster_role) in
                [(1, None), (2, Some(Role::Viewer)), (3, Some(Role::Operator)), (4, Some(Role::Admin)), (5, Some(role))]
            {
                let expected = cluster_role.is_some_and(|cluster_role| allows(cluster_role, action));
                for scope in [Scope::Cluster(cluster(n)), Scope::Keys(cluster(n), b"/a".to_vec())] {
                    assert_eq!(rights.allows(action, &scope), expected, "{role} in {n}: {action:?}");
                }
                assert_eq!(rights.role_in(&cluster(n)), cluster_role);
            }
            assert_eq!(rights.allows(action, &Scope::Global), allows(role, action));
        }
        assert_eq!(
            (rights.visible_clusters(), rights.highest_role()),
            (ClusterVisibility::AllExcept(vec![cluster(1)]), Role::Admin)
        );
    }
}

#[test]
fn key_rules_apply_on_top_of_the_cluster_role() {
    let clusters =
        vec![assignment(1, ClusterRole::Viewer), assignment(2, ClusterRole::Admin), assignment(3, ClusterRole::None)];
    let key_rules = vec![rule(None, "/app/", true, true)];
    let rights = Rights { clusters, key_rules, ..Rights::from_role(Role::Admin) };
    let allowed = |action, n, key: &str| rights.allows(action, &Scope::Keys(cluster(n), key.as_bytes().to_vec()));
    assert!(
        allowed(Action::WriteKeys, 1, "/app/x") && !allowed(Action::ReadValues, 1, "/other"),
        "the rule grants writes under /app/ and hides other keys"
    );
    assert!(allowed(Action::DeleteKeys, 2, "/other"), "key rules do not restrict a cluster admin");
    assert!(!allowed(Action::ViewKeys, 3, "/app/x"), "key rules grant nothing in a hidden cluster");
    assert!(allowed(Action::DeleteKeys, 4, "/other"));
    assert_eq!(rights.prefixes(Action::ReadValues, &cluster(1)), Some(vec![Key::raw("/app/")]));
    assert_eq!(rights.prefixes(Action::ReadValues, &cluster(2)), None);
    assert_eq!(rights.prefixes(Action::ReadValues, &cluster(3)), Some(vec![]));
    assert!(rights.has_key_rules() && rights.has_key_rules_in(&cluster(1)) && !rights.has_key_rules_in(&cluster(2)));
}

#[test]
fn token_is_limited_by_its_role_and_its_owner() {
    let key_rules = vec![rule(None, "/app/", true, true)];
    let owner = |role| Rights { key_rules: key_rules.clone(), ..Rights::from_role(role) };
    let token = |token, role| Rights { token: Some(all_clusters_scope(token)), ..owner(role) };
    let scope = Scope::Keys(cluster(1), b"/app/x".to_vec());
    let can_read = |rights: Rights| rights.allows(Action::ReadValues, &scope);
    assert!(can_read(token(Role::Operator, Role::Operator)));
    assert!(!can_read(token(Role::Viewer, Role::Operator)) && can_read(token(Role::Viewer, Role::Viewer)));
    let viewer_token = token(Role::Viewer, Role::Operator);
    assert!(viewer_token.allows(Action::ViewKeys, &scope));
    assert_eq!(viewer_token.prefixes(Action::ReadValues, &cluster(1)), Some(vec![]));
    assert_eq!(viewer_token.prefixes(Action::ViewKeys, &cluster(1)), Some(vec![Key::raw("/app/")]));
    assert!(token(Role::Operator, Role::Admin).allows(Action::DeleteKeys, &Scope::Keys(cluster(1), b"/x".to_vec())));
}

#[test]
fn cluster_scoped_token_gets_the_lower_of_its_own_and_its_owners_role_in_its_clusters() {
    let clusters = vec![
        assignment(1, ClusterRole::None),
        assignment(2, ClusterRole::Viewer),
        assignment(3, ClusterRole::Operator),
        assignment(4, ClusterRole::Admin),
    ];
    let mut scope = TokenScope {
        role: Role::Operator,
        clusters: vec![cluster(1), cluster(2), cluster(4), cluster(5)],
        locks_only: false,
    };
    let rights = |token: &TokenScope| Rights {
        clusters: clusters.clone(),
        token: Some(token.clone()),
        ..Rights::from_role(Role::Admin)
    };
    let token = rights(&scope);
    // Cluster 3 is visible to the owner but outside the token's scope. Cluster 6 is in neither the owner's roles nor
    // the token's scope.
    let expected_roles = [
        (1, None),
        (2, Some(Role::Viewer)),
        (3, None),
        (4, Some(Role::Operator)),
        (5, Some(Role::Operator)),
        (6, None),
    ];
    for (n, role) in expected_roles {
        assert_eq!((token.role_in(&cluster(n)), token.can_see(&cluster(n))), (role, role.is_some()), "in {n}");
        assert_eq!(token.visible_clusters().can_see(&cluster(n)), role.is_some(), "in {n}");
        assert_eq!(token.token_excludes(&cluster(n)), [3, 6].contains(&n));
        for action in Action::ALL {
            let expected = role.is_some_and(|role| allows(role, action));
            assert_eq!(token.allows(action, &Scope::Cluster(cluster(n))), expected, "{action:?} in {n}");
        }
    }
    for action in Action::ALL {
        assert_eq!(
            token.allows(action, &Scope::Global),
            allows(Role::Viewer, action),
            "a cluster token is only a viewer in the console: {action:?}"
        );
    }
    assert_eq!((token.console_role(), token.highest_role()), (Role::Viewer, Role::Operator));
    assert_eq!(token.visible_clusters(), ClusterVisibility::Only(vec![cluster(2), cluster(4), cluster(5)]));
    assert_eq!(token.prefixes(Action::ViewKeys, &cluster(3)), Some(vec![]));

    scope.clusters.clear();
    let token = rights(&scope);
    assert_eq!((token.console_role(), token.role_in(&cluster(6))), (Role::Operator, Some(Role::Operator)));
    assert!(
        token.visible_clusters() == ClusterVisibility::AllExcept(vec![cluster(1)])
            && !token.visible_clusters().is_all()
            && Rights::from_role(Role::Viewer).visible_clusters().is_all()
    );
}

fn any_token() -> impl Strategy<Value = Option<TokenScope>> {
    let clusters = proptest::collection::btree_set(0..5u8, 0..4).prop_map(|all| all.into_iter().map(cluster).collect());
    let scope = (prop::sample::select(Role::ALL.to_vec()), clusters).prop_map(|(role, clusters)| TokenScope {
        role,
        clusters,
        locks_only: false,
    });
    proptest::option::of(scope)
}

fn any_rights() -> impl Strategy<Value = Rights> {
    let role = || prop::sample::select(Role::ALL.to_vec());
    let cluster_roles = proptest::collection::btree_map(0..4u8, prop::sample::select(ClusterRole::ALL.to_vec()), 0..4);
    let rules = proptest::collection::vec(
        (proptest::option::of(0..4u8), prop::sample::select(vec!["", "/", "/a"]), any::<bool>(), any::<bool>()),
        0..3,
    );
    (role(), cluster_roles, rules, any_token()).prop_map(|(role, cluster_roles, rules, token)| Rights {
        role,
        clusters: cluster_roles.into_iter().map(|(n, role)| assignment(n, role)).collect(),
        key_rules: rules
            .into_iter()
            .map(|(cluster_number, prefix, read, write)| rule(cluster_number, prefix, read, write))
            .collect(),
        token,
    })
}

proptest! {
    #[test]
    fn cluster_roles_do_not_affect_other_clusters(rights in any_rights(), n in 0..5u8, key in "[/a]{0,3}") {
        let cluster_id = cluster(n);
        let without_cluster_roles = Rights {
            clusters: Vec::new(),
            key_rules: rights.key_rules.iter().filter(|rule| rule.applies_to(&cluster_id)).cloned().collect(),
            ..rights.clone()
        };
        let assigned = rights.clusters.iter().find(|assigned| assigned.cluster == cluster_id).map(|assigned| assigned.role);
        for action in Action::ALL {
            for scope in [Scope::Cluster(cluster_id.clone()), Scope::Keys(cluster_id.clone(), key.clone().into_bytes())] {
                let allowed = rights.allows(action, &scope);
                match assigned.map(ClusterRole::role) {
                    Some(None) => prop_assert!(!allowed && !rights.can_see(&cluster_id)),
                    Some(Some(role)) => prop_assert_eq!(allowed, Rights { role, ..without_cluster_roles.clone() }.allows(action, &scope)),
                    None => prop_assert_eq!(allowed, without_cluster_roles.allows(action, &scope)),
                }
                let owner = Rights { token: None, ..rights.clone() };
                prop_assert!(owner.allows(action, &scope) || !allowed, "a token never exceeds its owner's permissions");
                if !is_key_action(action) {
                    prop_assert_eq!(allowed, rights.role_in(&cluster_id).is_some_and(|role| allows(role, action)));
                }
            }
            prop_assert_eq!(rights.allows(action, &Scope::Global), allows(rights.console_role(), action));
        }
        prop_assert!(rights.highest_role() >= rights.console_role());
        prop_assert_eq!(rights.visible_clusters().can_see(&cluster_id), rights.can_see(&cluster_id));
    }

    #[test]
    fn token_allows_only_actions_that_its_owner_its_role_and_its_cluster_list_all_allow(rights in any_rights(), n in 0..6u8, key in "[/a]{0,3}") {
        let Some(token) = rights.token.clone() else { return Ok(()) };
        let cluster_id = cluster(n);
        let owner = Rights { token: None, ..rights.clone() };
        let unlimited = Rights { token: Some(all_clusters_scope(token.role)), ..rights.clone() };
        let in_scope = token.clusters.is_empty() || token.clusters.contains(&cluster_id);
        for action in Action::ALL {
            for scope in [Scope::Cluster(cluster_id.clone()), Scope::Keys(cluster_id.clone(), key.clone().into_bytes())] {
                prop_assert_eq!(rights.allows(action, &scope), in_scope && unlimited.allows(action, &scope), "{:?}", action);
                prop_assert!(owner.allows(action, &scope) || !rights.allows(action, &scope));
            }
            let console = if token.clusters.is_empty() { token.role } else { Role::Viewer };
            prop_assert_eq!(rights.allows(action, &Scope::Global), owner.allows(action, &Scope::Global) && allows(console, action));
        }
        prop_assert!(rights.highest_role() <= owner.highest_role().min(token.role));
    }

    #[test]
    fn allowed_prefixes_agree_with_per_key_checks(rights in any_rights(), n in 0..5u8, key in "[/ab]{0,3}") {
        for action in [Action::ViewKeys, Action::ReadValues, Action::WriteKeys, Action::DeleteKeys] {
            let allowed = rights.allows(action, &Scope::Keys(cluster(n), key.clone().into_bytes()));
            let prefixes = rights.prefixes(action, &cluster(n));
            let covered = prefixes.is_none_or(|all| all.iter().any(|prefix| prefix.is_prefix_of(key.as_bytes())));
            prop_assert_eq!(allowed, covered, "{:?}", action);
        }
    }
}

#[test]
fn lock_token_has_its_role_only_in_a_lock_call() {
    let token = TokenScope { role: Role::Operator, clusters: vec![cluster(1)], locks_only: true };
    let rights = Rights { token: Some(token), ..Rights::from_role(Role::Admin) };
    for scope in [Scope::Global, Scope::Cluster(cluster(1))] {
        let allowed = Vec::from_iter(Action::ALL.into_iter().filter(|action| rights.allows(*action, &scope)));
        assert_eq!(allowed, [Action::ViewClusters, Action::ViewHosts]);
    }
    assert!(!rights.allows_key(Action::ViewKeys, &cluster(1), b"/a"));
    assert_eq!(rights.prefixes(Action::ViewKeys, &cluster(1)), Some(Vec::new()));

    let may_lock = |n| rights.for_host_lock().allows(Action::RunGuarded, &Scope::Cluster(cluster(n)));
    assert_eq!([1, 2].map(may_lock), [true, false]);
}
