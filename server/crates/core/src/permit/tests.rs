//! Who is refused, and in which words.

use super::*;
use quorate_domain::{ClusterRole, Rights, Role, RoleIn, TokenId, TokenScope, keys::KeyRule};

#[test]
fn every_action_has_its_marker_type() {
    assert_eq!(act::ALL, Action::ALL);
}

#[test]
fn a_token_manages_no_accounts_unless_the_command_line_made_it() {
    let via = |cli| Via::Token {
        id: TokenId::from_random([1; 10]),
        name: "ci".into(),
        destructive: true,
        cli,
        expires_at: None,
    };
    let token = |cli| Actor { via: via(cli), ..Actor::cli() };
    for action in Action::ALL {
        let refused = refusal(&token(false), action, &Scope::Global).is_some();
        assert_eq!(refused, matches!(action, Action::ManageUsers | Action::ManageOwnTokens), "{action:?}");
        assert_eq!(refusal(&token(true), action, &Scope::Global), None);
        let scope = TokenScope { role: Role::Admin, clusters: vec![ClusterId::from_random([1; 10])] };
        let limited = Actor { rights: Rights { token: Some(scope), ..Rights::of(Role::Admin) }, ..token(true) };
        let why = refusal(&limited, action, &Scope::Global);
        let allowed = allows(Role::Viewer, action) && action != Action::ManageOwnTokens;
        assert_eq!(why.is_none(), allowed, "{action:?}");
        assert!(why.is_none_or(|why| why.contains("limited to specific clusters")), "{action:?}");
    }
}

#[test]
fn a_token_for_some_clusters_hears_the_same_of_another_one_and_of_none() {
    let (mine, gone) = (ClusterId::from_random([1; 10]), ClusterId::from_random([2; 10]));
    let clusters = vec![RoleIn { cluster: gone.clone(), role: ClusterRole::None }];
    let scope = TokenScope { role: Role::Operator, clusters: vec![mine.clone()] };
    let rights = Rights { clusters, token: Some(scope), ..Rights::of(Role::Admin) };
    let id = TokenId::from_random([1; 10]);
    let via = Via::Token { id, name: "ci".into(), destructive: false, cli: false, expires_at: None };
    let token = Actor { name: "anna".into(), rights, via, ..Actor::cli() };
    for action in Action::ALL {
        for other in [gone.clone(), ClusterId::from_random([3; 10])] {
            let scope = Scope::Cluster(other);
            let why = "The token ci is limited to specific clusters, and this cluster is not one of them";
            assert_eq!(refusal(&token, action, &scope).as_deref(), Some(why), "{action:?}");
            assert!(hidden(&token, action, &scope).is_none(), "{action:?}");
        }
    }
    let why = refusal(&token, Action::RunDangerous, &Scope::Cluster(mine.clone())).expect("refused");
    assert_eq!(why, format!("The role operator in {mine} does not allow this action; admin is required"));
    let why = refusal(&token, Action::ViewAudit, &Scope::Global).expect("refused");
    assert_eq!(why, "The token ci is limited to specific clusters, and this action applies to the entire console");
}

#[test]
fn a_refusal_names_the_role_it_takes() {
    let viewer = Actor { rights: Rights::of(Role::Viewer), via: Via::Session, ..Actor::cli() };
    let why = refusal(&viewer, Action::ManageHosts, &Scope::Global).expect("refused");
    assert!(why.contains("viewer") && why.contains("admin"), "{why}");
}

#[test]
fn a_cluster_that_is_not_seen_answers_as_one_that_is_not_there() {
    let (gone, narrow) = (ClusterId::from_random([1; 10]), ClusterId::from_random([2; 10]));
    let clusters = vec![
        RoleIn { cluster: gone.clone(), role: ClusterRole::None },
        RoleIn { cluster: narrow.clone(), role: ClusterRole::Viewer },
    ];
    let rights = Rights { clusters, ..Rights::of(Role::Operator) };
    let anna = Actor { name: "anna".into(), rights, via: Via::Session, ..Actor::cli() };
    let nowhere = Scope::Cluster(ClusterId::from_random([3; 10]));
    for action in Action::ALL {
        let scope = Scope::Cluster(gone.clone());
        let why = refusal(&anna, action, &scope).expect("refused");
        assert_eq!(hidden(&anna, action, &scope).is_some(), refusal(&anna, action, &nowhere).is_none(), "{action:?}");
        if hidden(&anna, action, &scope).is_none() {
            assert_eq!(Some(why), refusal(&anna, action, &nowhere), "the same words");
        }
    }
    let why = refusal(&anna, Action::RunGuarded, &Scope::Cluster(narrow.clone())).expect("refused");
    assert_eq!(why, format!("The role viewer in {narrow} does not allow this action; operator is required"));
    assert!(hidden(&anna, Action::RunGuarded, &Scope::Cluster(narrow)).is_none());
}

#[test]
fn a_refusal_by_rules_names_the_range_of_keys_and_not_the_key() {
    let cluster = ClusterId::from_random([1; 10]);
    let rule =
        |prefix: &str| KeyRule { cluster: None, prefix: Key::raw(prefix), read: true, write: false, delete: false };
    let key_rules = vec![rule("/app/"), rule("/shared/")];
    let rights = Rights { key_rules, ..Rights::of(Role::Operator) };
    let anna = Actor { name: "anna".into(), rights, via: Via::Session, ..Actor::cli() };
    let asked = Scope::Keys(cluster.clone(), b"/other/secret".to_vec());
    let why = refusal(&anna, Action::ReadValues, &asked).expect("refused");
    assert_eq!(why, "In this cluster, key rules allow anna to read values only under /app/, /shared/");
    let why = refusal(&anna, Action::WriteKeys, &Scope::Keys(cluster.clone(), b"/app/x".to_vec())).expect("refused");
    assert_eq!(why, "Key rules do not allow anna to write keys in this cluster");
    assert_eq!(refusal(&anna, Action::ReadValues, &Scope::Keys(cluster.clone(), b"/app/x".to_vec())), None);
    assert_eq!(refusal(&anna, Action::ReadValues, &Scope::Cluster(cluster)), None, "somewhere in it");
}
