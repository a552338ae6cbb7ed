//! Cluster roles, second factors and session lists.

use crate::support::{Fixture, assert_not_found, cluster, cluster_id, open, operation, raw, session, user};
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, ClusterRole, Role, RoleAssignment, Timestamp};
use quorate_store::{DATABASE_FILE, RoleInheritance, SessionRow, StoreError, UserRow};
use secrecy::{ExposeSecret, SecretString};

fn role(cluster: ClusterId, role: ClusterRole) -> RoleAssignment {
    RoleAssignment { cluster, role }
}

async fn fixture_with_user() -> Fixture {
    let f = Fixture::new().await;
    f.commit(async |tx| tx.insert_user(&user("anna")).await).await;
    f
}

#[tokio::test]
async fn cluster_roles_outlive_the_cluster_but_not_the_user() {
    let f = fixture_with_user().await;
    let anna = user("anna").id;
    let roles = [role(cluster_id("demo"), ClusterRole::None), role(cluster_id("other"), ClusterRole::Admin)];
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&cluster("demo", &[])).await.unwrap();
    tx.set_cluster_roles(&anna, &[role(cluster_id("third"), ClusterRole::Viewer)]).await.unwrap();
    tx.set_cluster_roles(&anna, &roles).await.unwrap();
    assert_not_found(tx.set_cluster_roles(&user("nobody").id, &roles).await);
    tx.delete_cluster(&cluster_id("demo")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.cluster_roles(&anna).await.unwrap(), roles);
    assert_eq!(f.store.all_cluster_roles().await.unwrap().remove(&anna).unwrap(), roles);
    assert_eq!(f.store.user(&anna).await.unwrap().unwrap().auth_epoch, user("anna").auth_epoch + 2);
    f.commit(async |tx| tx.delete_user(&anna).await).await;
    assert!(f.store.all_cluster_roles().await.unwrap().is_empty());
}

#[tokio::test]
async fn successor_cluster_inherits_roles_and_key_rules() {
    let f = fixture_with_user().await;
    let (anna, otto) = (user("anna").id, user("otto").id);
    let [old, unrelated, new] = ["old", "own", "new"].map(cluster_id);
    let rule = |entry: Option<&ClusterId>, prefix: &str| KeyRule {
        cluster: entry.cloned(),
        prefix: Key(prefix.into()),
        read: true,
        write: false,
        delete: false,
    };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&user("otto")).await.unwrap();
    tx.set_cluster_roles(&anna, &[role(old.clone(), ClusterRole::None)]).await.unwrap();
    tx.set_cluster_roles(&otto, &[role(old.clone(), ClusterRole::None), role(new.clone(), ClusterRole::Admin)])
        .await
        .unwrap();
    tx.set_key_rules(&anna, &[rule(Some(&unrelated), "/x"), rule(Some(&old), "/a"), rule(None, "/b")]).await.unwrap();
    // Inherit twice, because the same predecessor cluster can be found both by its snapshot and by its name.
    tx.inherit_roles(&new, &old, RoleInheritance::All).await.unwrap();
    tx.inherit_roles(&new, &old, RoleInheritance::All).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(
        f.store.cluster_roles(&anna).await.unwrap().into_iter().find(|entry| entry.cluster == new).unwrap().role,
        ClusterRole::None
    );
    let otto_roles = f.store.cluster_roles(&otto).await.unwrap();
    assert!(otto_roles.contains(&role(new.clone(), ClusterRole::Admin)), "an existing role is kept: {otto_roles:?}");
    let rules = f.store.key_rules(&anna).await.unwrap();
    let expected = [rule(Some(&unrelated), "/x"), rule(Some(&old), "/a"), rule(None, "/b"), rule(Some(&new), "/a")];
    assert_eq!(rules, expected);
}

#[tokio::test]
async fn cluster_that_reuses_a_name_inherits_no_role_above_the_users_console_role() {
    let f = Fixture::new().await;
    let [old, same_name_cluster, restored] = ["old", "named", "restored"].map(cluster_id);
    let rule = KeyRule { cluster: Some(old.clone()), prefix: Key::raw("/a"), read: true, write: true, delete: true };
    let mut tx = f.store.begin().await.unwrap();
    for (name, cluster_role) in [
        ("bob", ClusterRole::Admin),
        ("otto", ClusterRole::Viewer),
        ("eve", ClusterRole::None),
        ("viv", ClusterRole::Operator),
    ] {
        let console_role = if name == "viv" { Role::Viewer } else { Role::Operator };
        tx.insert_user(&UserRow { role: console_role, ..user(name) }).await.unwrap();
        tx.set_cluster_roles(&user(name).id, &[role(old.clone(), cluster_role)]).await.unwrap();
    }
    tx.set_key_rules(&user("viv").id, std::slice::from_ref(&rule)).await.unwrap();
    tx.inherit_roles(&same_name_cluster, &old, RoleInheritance::RestrictionsOnly).await.unwrap();
    tx.inherit_roles(&restored, &old, RoleInheritance::All).await.unwrap();
    tx.commit().await.unwrap();
    let all_roles = f.store.all_cluster_roles().await.unwrap();
    let role_in = |name: &str, cluster: &ClusterId| {
        all_roles[&user(name).id]
            .iter()
            .find(|role_in| role_in.cluster == *cluster)
            .map(|role_in| role_in.role.as_str())
    };
    let names = ["bob", "otto", "eve", "viv"];
    assert_eq!(names.map(|name| role_in(name, &same_name_cluster)), [None, Some("viewer"), Some("none"), None]);
    assert_eq!(names.map(|name| role_in(name, &restored)), ["admin", "viewer", "none", "operator"].map(Some));
    let rules = f.store.key_rules(&user("viv").id).await.unwrap();
    let can_write_in = |cluster: &ClusterId| {
        rules.iter().find(|role_in| role_in.cluster.as_ref() == Some(cluster)).map(|role_in| role_in.write)
    };
    assert_eq!((can_write_in(&same_name_cluster), can_write_in(&restored)), (Some(false), Some(true)));
}

#[tokio::test]
async fn former_cluster_lookup_by_name_ignores_case_and_excludes_registered_clusters() {
    let f = Fixture::new().await;
    let hosts = f.hosts(["h1", "h2"]).await;
    f.insert_operation(&operation("a", "first", &hosts[..1])).await;
    f.insert_operation(&operation("b", "second", &hosts[1..])).await;
    assert_eq!(f.store.former_clusters_named("FIRST").await.unwrap(), [cluster_id("first")]);
    f.commit(async |tx| tx.insert_cluster(&cluster("first", &[])).await).await;
    assert_eq!(f.store.former_clusters_named("first").await.unwrap(), [], "a registered cluster is not listed");
}

#[tokio::test]
async fn second_factor_needs_confirmation_and_is_bound_to_its_user() {
    let f = fixture_with_user().await;
    let (anna, key) = (user("anna").id, SecretString::from("JBSWY3DPEHPK3PXP"));
    let mut tx = f.store.begin().await.unwrap();
    assert!(!tx.confirm_second_factor(&anna, Timestamp(5), 7).await.unwrap(), "no factor was proposed");
    assert!(tx.put_unconfirmed_second_factor(&anna, &SecretString::from("another")).await.unwrap());
    assert!(tx.put_unconfirmed_second_factor(&anna, &key).await.unwrap(), "an unconfirmed factor is replaced");
    assert!(!tx.consume_totp_step(&anna, 7).await.unwrap(), "the factor is unconfirmed");
    tx.commit().await.unwrap();
    assert_eq!(f.store.users_with_second_factor().await.unwrap(), []);
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.confirm_second_factor(&anna, Timestamp(5), 7).await.unwrap());
    assert!(!tx.confirm_second_factor(&anna, Timestamp(6), 8).await.unwrap());
    assert!(!tx.put_unconfirmed_second_factor(&anna, &SecretString::from("another")).await.unwrap());
    tx.set_recovery_codes(&anna, &["a".into(), "b".into()]).await.unwrap();
    tx.commit().await.unwrap();
    let row = f.store.second_factor(&anna).await.unwrap().unwrap();
    assert_eq!(
        (row.confirmed_at, row.recovery_codes, row.key.expose_secret()),
        (Some(Timestamp(5)), 2, key.expose_secret())
    );
    assert_eq!(f.store.users_with_second_factor().await.unwrap(), std::slice::from_ref(&anna));
    let file = std::fs::read(f.dir.path().join(format!("{DATABASE_FILE}-wal"))).unwrap();
    assert!(
        !file.windows(key.expose_secret().len()).any(|part| part == key.expose_secret().as_bytes()),
        "the key is not stored in plain text"
    );

    // Write access to the database file must not be enough to copy one user's TOTP key to another user.
    f.commit(async |tx| tx.insert_user(&user("otto")).await).await;
    let mut conn = raw(&f.dir.path().join(DATABASE_FILE)).await;
    sqlx::query("INSERT INTO second_factors SELECT ?, key_id, sealed, confirmed_at, last_step FROM second_factors")
        .bind(user("otto").id.as_str())
        .execute(&mut conn)
        .await
        .unwrap();
    assert!(matches!(f.store.second_factor(&user("otto").id).await, Err(StoreError::Decrypt { .. })));

    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.delete_second_factor(&anna).await.unwrap());
    assert!(!tx.delete_second_factor(&anna).await.unwrap());
    assert!(!tx.consume_recovery_code(&anna, "a").await.unwrap(), "recovery codes are deleted with the factor");
    tx.commit().await.unwrap();
}

#[tokio::test]
async fn totp_and_recovery_codes_are_used_once_under_a_race() {
    let f = fixture_with_user().await;
    let anna = user("anna").id;
    let second_store = open(f.dir.path()).await;
    let mut tx = f.store.begin().await.unwrap();
    tx.put_unconfirmed_second_factor(&anna, &SecretString::from("key")).await.unwrap();
    tx.confirm_second_factor(&anna, Timestamp(1), 10).await.unwrap();
    tx.set_recovery_codes(&anna, &["a".into(), "b".into()]).await.unwrap();
    tx.commit().await.unwrap();
    let attempts: Vec<_> = (0..10)
        .map(|i| {
            let (store, anna) = (if i % 2 == 0 { f.store.clone() } else { second_store.clone() }, anna.clone());
            tokio::spawn(async move {
                let mut tx = store.begin().await.unwrap();
                let consumed = (
                    tx.consume_totp_step(&anna, 11).await.unwrap(),
                    tx.consume_recovery_code(&anna, "a").await.unwrap(),
                );
                tx.commit().await.unwrap();
                consumed
            })
        })
        .collect();
    let (mut steps, mut codes) = (0, 0);
    for attempt in attempts {
        let (step, code) = attempt.await.unwrap();
        (steps, codes) = (steps + usize::from(step), codes + usize::from(code));
    }
    assert_eq!((steps, codes), (1, 1));
    let mut tx = f.store.begin().await.unwrap();
    assert!(!tx.consume_totp_step(&anna, 10).await.unwrap(), "an earlier step is rejected");
    assert!(tx.consume_totp_step(&anna, 12).await.unwrap() && tx.consume_recovery_code(&anna, "b").await.unwrap());
    tx.commit().await.unwrap();
}

#[tokio::test]
async fn renewed_session_keeps_its_public_id() {
    let f = fixture_with_user().await;
    let anna = Some(user("anna").id);
    let before = SessionRow { user: anna.clone(), ..session("before") };
    let after = SessionRow { id: "after".into(), data: vec![1], expires_at: Timestamp(200), ..before.clone() };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_session(&before).await.unwrap();
    assert!(tx.renew_session("before", &after).await.unwrap());
    assert!(!tx.renew_session("before", &after).await.unwrap(), "the old ID is invalid");
    tx.commit().await.unwrap();
    assert!(f.store.session("before").await.unwrap().is_none());
    assert!(f.store.session("after").await.unwrap() == Some(after.clone()));
    assert_eq!(f.store.sessions(anna.as_ref(), Timestamp(9)).await.unwrap()[0].id, before.public_id);
    assert_eq!(f.store.session_data_by_public_id(&before.public_id, Timestamp(199)).await.unwrap(), Some(vec![1]));
    assert_eq!(f.store.session_data_by_public_id(&before.public_id, Timestamp(200)).await.unwrap(), None);
}

#[tokio::test]
async fn sessions_are_listed_and_deleted_by_public_id() {
    let f = fixture_with_user().await;
    let anna = user("anna").id;
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&user("otto")).await.unwrap();
    for (id, owner, last_seen, expiry) in
        [("a", "anna", 5, 100), ("b", "anna", 9, 100), ("c", "otto", 7, 100), ("late", "anna", 8, 50)]
    {
        let (seen_at, expires_at) = (Timestamp(last_seen), Timestamp(expiry));
        tx.insert_session(&SessionRow { user: Some(user(owner).id), seen_at, expires_at, ..session(id) })
            .await
            .unwrap();
    }
    tx.insert_session(&session("halfway")).await.unwrap();
    tx.commit().await.unwrap();
    let ids = async |owner| -> Vec<_> {
        f.store.sessions(owner, Timestamp(60)).await.unwrap().into_iter().map(|row| row.id).collect()
    };
    assert_eq!(
        ids(Some(&anna)).await,
        [session("b").public_id, session("a").public_id],
        "unexpired sessions, most recently used first"
    );
    assert_eq!(ids(None).await, [session("b").public_id, session("c").public_id, session("a").public_id]);
    let mut tx = f.store.begin().await.unwrap();
    assert!(
        !tx.delete_session_by_public_id(&anna, &session("c").public_id).await.unwrap(),
        "the session belongs to otto"
    );
    assert!(tx.delete_session_by_public_id(&anna, &session("a").public_id).await.unwrap());
    assert_eq!(tx.delete_other_sessions(&anna, Some(&session("b").public_id)).await.unwrap(), 1);
    tx.commit().await.unwrap();
    assert_eq!(ids(None).await, [session("b").public_id, session("c").public_id]);
    let mut tx = f.store.begin().await.unwrap();
    assert_eq!(tx.delete_other_sessions(&anna, None).await.unwrap(), 1);
    tx.commit().await.unwrap();
}
