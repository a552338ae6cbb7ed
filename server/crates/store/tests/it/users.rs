//! Users, one-time codes, sessions, tokens and the audit log.

use crate::support;
use crate::support::{Fixture, assert_conflict, assert_not_found, audit, cluster_id, open, user};
use quorate_domain::audit::AuditFilter;
use quorate_domain::auth::users::UserState;
use quorate_domain::{ClusterRole, Rights, Role, RoleAssignment, Timestamp, TokenId};
use quorate_store::{AuditRedaction, CodePurpose, NewAuditEntry, OneTimeCodeRow, SessionRow, TokenRow};

#[tokio::test]
async fn user_names_are_unique_ignoring_case() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&user("Anna")).await.unwrap();
    assert_conflict(tx.insert_user(&user("aNNa")).await, "name");
    tx.insert_user(&user("bert")).await.unwrap();
    tx.commit().await.unwrap();
    assert!(f.store.user_by_name("ANNA").await.unwrap() == Some(user("Anna")));
    assert_eq!(f.store.users().await.unwrap().len(), 2);
}

#[tokio::test]
async fn password_role_and_state_changes_increment_the_users_auth_epoch() {
    let f = Fixture::new().await;
    let anna = user("anna");
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&anna).await.unwrap();
    assert_eq!(tx.set_user_password(&anna.id, Some("$new")).await.unwrap(), 2);
    assert_eq!(tx.set_user_role(&anna.id, Role::Viewer).await.unwrap(), 3);
    assert_eq!(tx.set_user_state(&anna.id, UserState::Disabled).await.unwrap(), 4);
    tx.set_last_login(&anna.id, Timestamp(50)).await.unwrap();
    assert_not_found(tx.set_user_role(&user("nobody").id, Role::Admin).await);
    tx.commit().await.unwrap();
    let row = f.store.user(&anna.id).await.unwrap().unwrap();
    assert_eq!((row.role, row.state, row.auth_epoch), (Role::Viewer, UserState::Disabled, 4));
    assert_eq!((row.last_login, row.password_hash.as_deref()), (Some(Timestamp(50)), Some("$new")));
}

#[tokio::test]
async fn one_time_code_is_redeemed_once_when_two_store_instances_race() {
    let f = Fixture::new().await;
    let second_store = open(f.dir.path()).await;
    let code = OneTimeCodeRow { hash: "h".into(), purpose: CodePurpose::Setup, user: None, expires_at: Timestamp(100) };
    f.commit(async |tx| tx.insert_code(&code).await).await;
    let attempts: Vec<_> = (0..10)
        .map(|i| {
            let store = if i % 2 == 0 { f.store.clone() } else { second_store.clone() };
            tokio::spawn(async move {
                let mut tx = store.begin().await.unwrap();
                let redeemed = tx.redeem_code("h", CodePurpose::Setup, Timestamp(99)).await.unwrap();
                tx.commit().await.unwrap();
                redeemed
            })
        })
        .collect();
    let mut redeemed = Vec::new();
    for attempt in attempts {
        redeemed.extend(attempt.await.unwrap());
    }
    assert_eq!(redeemed, [code]);
}

#[tokio::test]
async fn one_time_code_is_valid_only_for_its_purpose_and_until_it_expires() {
    let f = Fixture::new().await;
    let anna = user("anna");
    let code = OneTimeCodeRow {
        hash: "h".into(),
        purpose: CodePurpose::Invite,
        user: Some(anna.id.clone()),
        expires_at: Timestamp(100),
    };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&anna).await.unwrap();
    tx.insert_code(&code).await.unwrap();
    assert_eq!(tx.redeem_code("h", CodePurpose::Setup, Timestamp(1)).await.unwrap(), None);
    assert_eq!(tx.redeem_code("h", CodePurpose::Invite, Timestamp(100)).await.unwrap(), None);
    assert_eq!(tx.delete_setup_codes().await.unwrap(), 0);
    assert_eq!(tx.redeem_code("h", CodePurpose::Invite, Timestamp(99)).await.unwrap(), Some(code.clone()));
    tx.insert_code(&code).await.unwrap();
    assert_eq!(tx.delete_user_codes(&anna.id).await.unwrap(), 1);
    tx.rollback().await.unwrap();
    assert!(f.store.users().await.unwrap().is_empty());
}

fn session(id: &str, expires_at: i64) -> SessionRow {
    SessionRow { user: Some(user("anna").id), expires_at: Timestamp(expires_at), ..support::session(id) }
}

#[tokio::test]
async fn expired_sessions_are_deleted_and_an_update_does_not_recreate_a_deleted_session() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&user("anna")).await.unwrap();
    // Compared as text, "9" would be later than "10".
    for (id, expires_at) in [("a", 9), ("b", 10), ("c", 11), ("d", 1_000)] {
        tx.insert_session(&session(id, expires_at)).await.unwrap();
    }
    assert_eq!(tx.delete_expired_sessions(Timestamp(10)).await.unwrap(), 2);
    assert!(tx.delete_session("c").await.unwrap());
    assert!(!tx.update_session(&session("c", 5_000)).await.unwrap());
    assert!(tx.update_session(&session("d", 2_000)).await.unwrap());
    tx.commit().await.unwrap();
    assert!(f.store.session("a").await.unwrap().is_none());
    assert!(f.store.session("c").await.unwrap().is_none());
    assert!(f.store.session("d").await.unwrap() == Some(session("d", 2_000)));

    let mut tx = f.store.begin().await.unwrap();
    assert_eq!(tx.delete_user_sessions(&user("anna").id).await.unwrap(), 1);
    tx.commit().await.unwrap();
    assert!(f.store.session("d").await.unwrap().is_none());
}

#[tokio::test]
async fn token_is_found_by_hash_and_deleted_with_its_owner() {
    let f = Fixture::new().await;
    let token = TokenRow {
        id: TokenId::from_random([1; 10]),
        name: "ci".into(),
        owner: user("anna").id,
        role: Role::Operator,
        destructive: true,
        locks_only: true,
        cli: false,
        hash: "hash".into(),
        clusters: vec![cluster_id("demo")],
        created_at: Timestamp(1),
        created_by: "otto".into(),
        responsible_user: Some(user("otto").id),
        expires_at: Some(Timestamp(90)),
        last_used: None,
        last_source: String::new(),
        revoked_at: None,
        suspended: false,
        last_rejection: String::new(),
    };
    let mut tx = f.store.begin().await.unwrap();
    assert_not_found(tx.insert_token(&token).await);
    tx.insert_user(&user("anna")).await.unwrap();
    tx.insert_token(&token).await.unwrap();
    assert!(tx.mark_token_rejected(&token.id, "expired").await.unwrap());
    assert!(!tx.mark_token_rejected(&token.id, "expired").await.unwrap(), "a repeated rejection is not recorded");
    tx.mark_token_used(&token.id, "10.0.0.1", Timestamp(20)).await.unwrap();
    assert!(tx.mark_token_rejected(&token.id, "expired").await.unwrap(), "a successful use clears the rejection");
    tx.revoke_token(&token.id, Timestamp(30)).await.unwrap();
    tx.revoke_token(&token.id, Timestamp(40)).await.unwrap();
    tx.commit().await.unwrap();
    let row = f.store.token_by_hash("hash").await.unwrap().unwrap();
    let expected_usage = (Some(Timestamp(20)), "10.0.0.1".to_owned(), Some(Timestamp(30)));
    assert_eq!((row.last_used, row.last_source.clone(), row.revoked_at), expected_usage);
    assert_eq!((&row.clusters, row.expires_at, row.created_by.as_str()), (&token.clusters, token.expires_at, "otto"));
    assert_eq!(f.store.tokens().await.unwrap(), [row]);

    f.commit(async |tx| tx.delete_user(&user("anna").id).await).await;
    assert!(f.store.tokens().await.unwrap().is_empty());
}

#[tokio::test]
async fn audit_pages_are_newest_first() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    for i in 0..5 {
        assert_eq!(tx.insert_audit(&audit("anna", &format!("noun.verb{i}"))).await.unwrap(), i + 1);
    }
    tx.commit().await.unwrap();
    let page = f.store.audit_page(None, 3).await.unwrap();
    assert_eq!(page.iter().map(|e| e.seq).collect::<Vec<_>>(), [5, 4, 3]);
    let rest = f.store.audit_page(Some(3), 3).await.unwrap();
    assert_eq!(rest.iter().map(|e| e.action.as_str()).collect::<Vec<_>>(), ["noun.verb1", "noun.verb0"]);
}

#[tokio::test]
async fn users_own_audit_entries_include_actions_of_their_tokens() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    for actor in ["anna", "token:ci (anna)", "ann", "token:ci (joanna)", "token:anna (otto)", "console", "cli"] {
        tx.insert_audit(&audit(actor, "noun.verb")).await.unwrap();
    }
    tx.commit().await.unwrap();
    let hidden = RoleAssignment { cluster: cluster_id("demo"), role: ClusterRole::None };
    let rights = Rights { clusters: vec![hidden], ..Rights::from_role(Role::Admin) };
    let redaction = AuditRedaction { user: "anna".into(), rights };
    let no_filter = AuditFilter::default();
    let rows = f.store.search_audit(&no_filter, Some(&redaction), None, 10).await.unwrap();
    assert_eq!(rows.iter().map(|e| e.actor.as_str()).collect::<Vec<_>>(), ["token:ci (anna)", "anna"]);
    assert!(rows.iter().all(|e| e.hash.is_empty()), "a hash would confirm a guessed previous entry");
    let ascending = f.store.audit_entries_after(&no_filter, Some(&redaction), (0, i64::MAX), 10).await.unwrap();
    assert!(ascending.iter().rev().eq(rows.iter()), "both orders return the same entries");
    let others = AuditFilter { text: "otto".into(), ..no_filter.clone() };
    assert_eq!(
        f.store.search_audit(&others, Some(&redaction), None, 10).await.unwrap(),
        [],
        "a filter cannot reveal other users' entries"
    );
    assert_eq!(f.store.audit_page(None, 10).await.unwrap().len(), 7);

    // A new user with a deleted user's name does not see that user's entries.
    let anna = user("anna");
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&anna).await.unwrap();
    tx.insert_audit(&NewAuditEntry { at: anna.created_at, ..audit("anna", "noun.later") }).await.unwrap();
    tx.commit().await.unwrap();
    let rows = f.store.search_audit(&no_filter, Some(&redaction), None, 10).await.unwrap();
    assert_eq!(rows.iter().map(|e| e.action.as_str()).collect::<Vec<_>>(), ["noun.later"]);
}
