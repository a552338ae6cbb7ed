//! Opening databases that other releases wrote.

use crate::support::{database_at_schema, migrated_store, open, raw};
use quorate_domain::auth::users::UserKind;
use quorate_domain::backups::snapshots::{Drill, Snapshot, SnapshotState};
use quorate_domain::clusters::Layout;
use quorate_domain::hosts::Contact;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::OperationState;
use quorate_domain::operations::host_history::HistoryCursor;
use quorate_domain::operations::host_maintenance::LockOwner;
use quorate_domain::{ClusterVisibility, Role, Timestamp, fixtures};
use quorate_rules::clusters::expected::RestoredSnapshot;
use quorate_rules::monitoring::changes::{Fact, FactKind, Health, Reading, Topic};
use quorate_store::{BackupStamp, DATABASE_FILE, KEY_FILE, MasterKey, StagedBackup, Store, StoreError, VaultRow};
use sqlx::Connection;

/// Rows as the first release wrote them. They are literal SQL, so that changes to the code cannot affect them.
const FIRST_RELEASE_ROWS: &str = r#"
    INSERT INTO users VALUES ('u-aaaa', 'anna', 'admin', 'active', '$argon2id$', 3, 1000, 2000);
    INSERT INTO hosts VALUES ('h-aaaa', 'lab1', '10.77.0.11', 22, 'root', 'root', NULL,
        '{"state":"trusted","keys":[{"algorithm":"ssh-ed25519","fingerprint":"SHA256:x","public_key":"ssh-ed25519 A"}]}',
        '{"state":"ok","at":1500}', NULL, 1000);
    INSERT INTO clusters VALUES ('c-aaaa', 'demo', 'http', 'ssh', '3.5.16', 'token', '2147483648', 1000);
    INSERT INTO cluster_members VALUES ('c-aaaa', 0, 'lab1', 'h-aaaa', 'http://10.77.0.11:2379',
        'http://10.77.0.11:2380', '/var/lib/etcd');
    INSERT INTO cluster_events VALUES (1, 'c-aaaa', 1000, 'leader_changed', 'lab1 leads (term 2)');
    INSERT INTO operations (id, kind, kind_version, class, title, cluster, cluster_name, actor, plan_json, view_json,
        step_count, state, reason, steps_done, at_step, started_at, updated_at)
        VALUES ('op-aaaa', 'install_cluster', 1, 'dangerous', 'Install demo', 'c-aaaa', 'demo', 'anna', '{}',
        '{"steps":[{"title":"Install"}]}', 1, 'stuck', 'no route', 0, 0, 1000, 1100);
    INSERT INTO operation_hosts VALUES ('op-aaaa', 'h-aaaa', 1);
    INSERT INTO operation_log VALUES ('op-aaaa', 1, 1000, 0, 'started', ''), ('op-aaaa', 2, 1100, 0, 'failed', 'no route');
    INSERT INTO operation_output VALUES ('op-aaaa', 1, 1050, 0, 'lab1', 'hello');
    INSERT INTO audit VALUES (1, 1000, 'anna', '127.0.0.1', 'operation.start', 'demo', 'ok', '');
"#;

#[tokio::test]
async fn migrates_a_database_of_the_first_release() {
    let (dir, store) = migrated_store(1, FIRST_RELEASE_ROWS).await;
    assert_eq!(store.users().await.unwrap()[0].name, "anna");
    let host = &store.hosts().await.unwrap()[0];
    assert!(matches!(host.contact, Contact::Ok { .. }));
    assert_eq!((&host.jump, &host.key), (&None, &None));
    let operation = &store.unfinished_operations().await.unwrap()[0];
    assert_eq!((operation.state, host.operation.as_ref()), (OperationState::Stuck, Some(&operation.id)));
    assert_eq!(store.operation_summary(&operation.id).await.unwrap().unwrap().current, "Install");
    assert_eq!(store.log(&operation.id).await.unwrap().len(), 2);
    assert_eq!(store.output(&operation.id, 0, 10).await.unwrap()[0].text, "hello");
    let cluster = &store.clusters().await.unwrap()[0];
    assert_eq!((cluster.members.len(), cluster.quota.0), (1, 2_147_483_648));
    let member = &cluster.members[0];
    assert!(member.layout == Layout::default() && member.host.as_ref() == Some(&host.id));
    assert!(!cluster.adopted && cluster.access.is_none());
    assert_eq!(store.cluster_events(&cluster.id, None, 10).await.unwrap().len(), 1);
    assert_eq!(store.audit_page(None, 10).await.unwrap().len(), 1);
    store.close().await;
    open(dir.path()).await;
}

/// Rows from the last release without the key browser, for the tables that differ from the first release.
const ROWS_BEFORE_KEY_BROWSER: &str = r#"
    INSERT INTO users VALUES ('u-aaaa', 'anna', 'operator', 'active', '$argon2id$', 3, 1000, 2000);
    INSERT INTO secrets VALUES ('s-aaaa', 'access to a cluster', 'key', x'01', 900);
    INSERT INTO clusters VALUES ('c-aaaa', 'demo', 'https', 'direct', '3.5.16', 'token', '2147483648', 1000, 1, 's-aaaa');
    INSERT INTO cluster_members VALUES ('c-aaaa', 0, 'm0', NULL, 'https://10.0.0.1:2379', 'https://10.0.0.1:2380',
        '/var/lib/etcd', '{"unit":"","conf":"","not_here":"no host"}');
    INSERT INTO audit VALUES (1, 1000, 'anna', '127.0.0.1', 'cluster.adopt', 'demo', 'ok', '');
"#;

#[tokio::test]
async fn migrates_a_database_from_before_the_key_browser() {
    let (_dir, store) = migrated_store(3, ROWS_BEFORE_KEY_BROWSER).await;
    let (anna, cluster) = (&store.users().await.unwrap()[0], &store.clusters().await.unwrap()[0]);
    assert_eq!((anna.name.as_str(), cluster.members.len(), cluster.adopted), ("anna", 1, true));
    assert_eq!(cluster.access.as_ref().map(|id| id.as_str()), Some("s-aaaa"));
    assert_eq!(store.audit_page(None, 10).await.unwrap().len(), 1);
    assert_eq!(store.key_rules(&anna.id).await.unwrap(), [], "an upgrade adds no key rules");
    assert_eq!(store.key_settings(&cluster.id).await.unwrap(), None);
    assert_eq!(store.cluster_notes(&cluster.id).await.unwrap(), Default::default());
    assert_eq!(store.saved_filters(&anna.id).await.unwrap(), []);
}

/// Rows from the last release without console backups, for the tables added since the first release.
const ROWS_BEFORE_CONSOLE_BACKUPS: &str = r#"
    INSERT INTO vaults VALUES ('v-aaaa', 'disk', '{"kind":"local","directory":"/srv/vault"}', NULL, NULL, NULL, NULL, 5, '');
    INSERT INTO clusters VALUES ('c-aaaa', 'demo', 'http', 'ssh', '3.5.16', 'token', '2147483648', 1000, 0, NULL);
    INSERT INTO snapshots VALUES ('sn-aaaa', 'v-aaaa', 'c-aaaa', 'demo', 'x.db', 'good', 7, 'anna', '{"from":"asked"}', 'm0', '1',
        '3.5.16', 9, 20, 20, 'ab', 1, NULL, 0, 1, '');
    INSERT INTO snapshot_schedules VALUES ('sc-aaaa', 'c-aaaa', 'v-aaaa', '{"vault":"v-aaaa","cron":"0 3 * * *",
        "time_zone":"UTC","retention":{"last":5,"hourly":0,"daily":0,"weekly":0,"monthly":0},"enabled":true}', 6, 8, NULL, NULL);
"#;

#[tokio::test]
async fn backs_up_and_migrates_a_database_from_before_console_backups() {
    let (dir, key, mut conn) = database_at_schema(6).await;
    sqlx::raw_sql(ROWS_BEFORE_CONSOLE_BACKUPS).execute(&mut conn).await.unwrap();
    conn.close().await.unwrap();

    // An upgrade starts with a backup, possibly by the new release while the old one still runs.
    let unmigrated =
        Store::open_without_migrating(dir.path(), MasterKey::read(&dir.path().join(KEY_FILE)).unwrap()).await.unwrap();
    let backup = unmigrated.create_backup(&BackupStamp { at: Timestamp(9), release: "0.1.0".into() }).await.unwrap();
    assert_eq!(backup.schema, 6);
    unmigrated.close().await;
    let mut conn = raw(&dir.path().join(DATABASE_FILE)).await;
    let schema: i64 =
        sqlx::query_scalar("SELECT MAX(version) FROM _sqlx_migrations").fetch_one(&mut conn).await.unwrap();
    assert_eq!(schema, 6, "a backup does not migrate the database");
    conn.close().await.unwrap();

    let store = Store::open(dir.path(), key).await.unwrap();
    let vault = &store.vaults().await.unwrap()[0].vault;
    assert_eq!((vault.name.as_str(), vault.snapshots, vault.used.0), ("disk", 1, 20));
    assert_eq!(store.schedules().await.unwrap()[0].settings.cron, "0 3 * * *");
    assert_eq!((store.console_backups(9).await.unwrap(), store.console_schedule().await.unwrap()), (vec![], None));
    assert_eq!(store.backup_stamp().await.unwrap(), None);
}

/// Rows from the last release without the audit hash chain.
const ROWS_BEFORE_AUDIT_CHAIN: &str = r#"
    INSERT INTO users VALUES ('u-aaaa', 'anna', 'admin', 'active', '$argon2id$', 3, 1000, 2000);
    INSERT INTO tokens VALUES ('t-aaaa', 'ci', 'u-aaaa', 'admin', 1, 1, 'hash', 1000, NULL, NULL);
    INSERT INTO clusters VALUES ('c-aaaa', 'demo', 'http', 'ssh', '3.5.16', 'token', '2147483648', 1000, 0, NULL);
    INSERT INTO key_settings VALUES ('c-aaaa', '{}');
    INSERT INTO settings VALUES ('something', '[1,2]');
    INSERT INTO audit VALUES (1, 1000, 'anna', '127.0.0.1', 'cluster.adopt', 'demo', 'ok', ''),
        (2, 2000, 'token:ci (anna)', '', 'host.trust', 'lab1', 'denied', 'The role viewer does not allow this');
"#;

#[tokio::test]
async fn migration_keeps_all_data_and_chains_the_audit_log() {
    let (_dir, store) = migrated_store(6, ROWS_BEFORE_AUDIT_CHAIN).await;
    assert_eq!(store.users().await.unwrap()[0].name, "anna");
    assert_eq!(store.tokens().await.unwrap()[0].name, "ci");
    assert_eq!(store.clusters().await.unwrap()[0].name, "demo");
    assert_eq!(store.setting::<Vec<u32>>("something").await.unwrap(), Some(vec![1, 2]));
    store.backfill_audit_hashes(Timestamp(3000)).await.unwrap();
    let audit_log = store.audit_page(None, 10).await.unwrap();
    assert_eq!(
        audit_log.iter().map(|row| row.action.as_str()).collect::<Vec<_>>(),
        ["audit.chain", "host.trust", "cluster.adopt"]
    );
    assert_eq!(audit_log[1].detail, "The role viewer does not allow this");
    assert!(store.verify_audit(None).await.unwrap().is_intact());
}

/// Rows from the last release without cluster roles.
const ROWS_BEFORE_CLUSTER_ROLES: &str = r#"
    INSERT INTO users VALUES ('u-aaaa', 'anna', 'admin', 'active', '$argon2id$', 3, 1000, 2000);
    INSERT INTO sessions VALUES ('00112233445566778899aabbccddeeff', 'u-aaaa', x'7b7d', 1500, 9000);
    INSERT INTO tokens VALUES ('t-aaaa', 'ci', 'u-aaaa', 'operator', 1, 0, 'hash', 1000, NULL, NULL);
"#;

#[tokio::test]
async fn cluster_roles_migration_keeps_permissions_and_sessions() {
    let (_dir, store) = migrated_store(6, ROWS_BEFORE_CLUSTER_ROLES).await;
    let anna = &store.users().await.unwrap()[0];
    assert_eq!(store.cluster_roles(&anna.id).await.unwrap(), []);
    assert!(store.second_factor(&anna.id).await.unwrap().is_none() && store.tokens().await.unwrap().len() == 1);
    let session = &store.sessions(Some(&anna.id), Timestamp(2000)).await.unwrap()[0];
    assert_eq!((session.created_at, session.seen_at), (Timestamp(1500), Timestamp(1500)));
    assert_eq!((session.source.as_str(), session.browser.as_str()), ("", ""));
}

/// Rows from the last release without public session IDs, which stored only the name of a token's creator.
const ROWS_BEFORE_TOKEN_USERS: &str = r#"
    INSERT INTO users (id, name, role, state, auth_epoch, created_at, kind) VALUES
        ('u-aaaa', 'anna', 'admin', 'active', 1, 1, 'person'), ('u-bbbb', 'bot', 'admin', 'active', 1, 1, 'service');
    INSERT INTO sessions (id_hash, user, data, created_at, expires_at) VALUES
        ('00112233445566778899aabbccddeeff', 'u-aaaa', CAST('{"login":{"user":"u-aaaa"}}' AS BLOB), 1, 9000),
        ('ff112233445566778899aabbccddeeff', NULL, x'7b7d', 1, 9000);
    INSERT INTO tokens (id, name, owner, role, destructive, cli, hash, created_at, made_by) VALUES
        ('t-a', 'a', 'u-aaaa', 'admin', 0, 1, 'a', 1, 'cli'), ('t-b', 'b', 'u-bbbb', 'admin', 0, 0, 'b', 2, 'anna'),
        ('t-c', 'c', 'u-bbbb', 'admin', 0, 0, 'c', 3, 'token:ci (anna)'), ('t-d', 'd', 'u-bbbb', 'admin', 0, 1, 'd', 4, 'cli');
"#;

#[tokio::test]
async fn migration_keeps_sessions_and_sets_the_responsible_user_of_each_token() {
    let (_dir, store) = migrated_store(17, ROWS_BEFORE_TOKEN_USERS).await;
    let sessions = store.sessions(None, Timestamp(2)).await.unwrap();
    assert_eq!(sessions.len(), 1);
    let session_data = store.session_data_by_public_id(&sessions[0].id, Timestamp(2)).await.unwrap().unwrap();
    let session_data: serde_json::Value = serde_json::from_slice(&session_data).unwrap();
    assert_eq!(session_data["login"], serde_json::json!({"user": "u-aaaa", "listed": sessions[0].id}));
    let tokens = store.tokens().await.unwrap();
    let responsible_users: Vec<_> =
        tokens.iter().map(|token| token.responsible_user.as_ref().map(|id| id.as_str())).collect();
    assert_eq!(
        responsible_users,
        [Some("u-aaaa"), Some("u-aaaa"), Some("u-aaaa"), None],
        "a CLI token of a service account has no known user"
    );
}

/// Rows from the last release without the two-person rule.
const ROWS_BEFORE_APPROVALS: &str = r#"
    INSERT INTO clusters VALUES ('c-aaaa', 'demo', 'http', 'ssh', '3.5.16', 'token', '2147483648', 1000, 0, NULL);
    INSERT INTO cluster_notes VALUES ('c-aaaa', '["env=prod"]', NULL);
    INSERT INTO operations (id, kind, kind_version, class, title, cluster, cluster_name, actor, plan_json, view_json,
        step_count, state, reason, steps_done, at_step, started_at, updated_at)
        VALUES ('op-aaaa', 'rolling_restart', 1, 'dangerous', 'Restart demo', 'c-aaaa', 'demo', 'anna', '{}',
        '{"steps":[{"title":"Restart"}]}', 1, 'running', '', 0, 0, 1000, 1100);
"#;

#[tokio::test]
async fn migration_leaves_the_two_person_rule_disabled() {
    let (_dir, store) = migrated_store(12, ROWS_BEFORE_APPROVALS).await;
    let cluster = &store.clusters().await.unwrap()[0];
    let notes = store.cluster_notes(&cluster.id).await.unwrap();
    assert_eq!((notes.labels, notes.two_person_rule, notes.requests), (vec!["env=prod".to_owned()], false, 0));
    let operation = &store.operation_summaries(9, None, None, &ClusterVisibility::default()).await.unwrap()[0];
    assert_eq!((operation.actor.as_str(), operation.approved_by.as_str()), ("anna", ""));
    assert_eq!(
        (
            store.approvals(None, &ClusterVisibility::default(), 9).await.unwrap(),
            store.clusters_with_two_person_rule().await.unwrap()
        ),
        (vec![], vec![])
    );
}

/// Rows from the last release without drills on hosts.
const ROWS_BEFORE_DRILL_HOSTS: &str = r#"
    INSERT INTO vaults VALUES ('v-aaaa', 'disk', '{"kind":"local","directory":"/srv/vault"}', NULL, NULL, NULL, NULL, 5, '');
    INSERT INTO clusters VALUES ('c-aaaa', 'demo', 'http', 'ssh', '3.5.16', 'token', '2147483648', 1000, 0, NULL);
    INSERT INTO snapshot_schedules VALUES ('sc-aaaa', 'c-aaaa', 'v-aaaa', '{"vault":"v-aaaa","cron":"0 3 * * *","time_zone":"UTC",
        "jitter_seconds":9,"retention":{"last":5,"hourly":0,"daily":0,"weekly":0,"monthly":0},"drill_cron":"0 4 * * 0",
        "enabled":true}', 6, 8, NULL, 9);
    INSERT INTO drills VALUES ('dr-aaaa', 'sn-aaaa', 'x.db', 'c-aaaa', 7, 8, 900, '{"keys":"2","digest":"ab"}', '', 'anna'),
        ('dr-bbbb', 'sn-aaaa', 'x.db', 'c-aaaa', 9, NULL, NULL, NULL, '', 'console');
"#;

#[tokio::test]
async fn migration_treats_existing_restore_drills_as_run_on_the_console_host() {
    let (_dir, store) = migrated_store(12, ROWS_BEFORE_DRILL_HOSTS).await;
    let drills = store.drills(None, &ClusterVisibility::default(), 9).await.unwrap();
    let is_local =
        |drill: &Drill| drill.host.is_none() && drill.host_name.is_empty() && !drill.needs_cleanup && !drill.cancelled;
    assert!(drills.len() == 2 && drills.iter().all(is_local), "{drills:?}");
    assert_eq!(drills[1].recovered_millis, Some(JsonU64(900)));
    assert_eq!(store.running_drills().await.unwrap().len(), 1);
    assert_eq!(store.drills_with_leftovers().await.unwrap(), []);
    let settings = &store.schedules().await.unwrap()[0].settings;
    assert_eq!((settings.drill_cron.as_str(), &settings.drill_host), ("0 4 * * 0", &None));
}

/// Rows from the last release without token expiry.
const ROWS_BEFORE_TOKEN_EXPIRY: &str = r#"
    INSERT INTO users VALUES ('u-aaaa', 'anna', 'admin', 'active', '$argon2id$', 3, 1000, 2000);
    INSERT INTO tokens VALUES ('t-aaaa', 'ci', 'u-aaaa', 'operator', 1, 0, 'hash', 1000, 1500, NULL),
        ('t-bbbb', 'old', 'u-aaaa', 'admin', 0, 1, 'other', 2000, NULL, 2500);
"#;

#[tokio::test]
async fn migrated_tokens_have_no_expiry_or_cluster_limit() {
    let (_dir, store) = migrated_store(12, ROWS_BEFORE_TOKEN_EXPIRY).await;
    let anna = &store.users().await.unwrap()[0];
    assert!(anna.kind == UserKind::Person && anna.may_log_in());
    let [ci, old] = &store.tokens().await.unwrap()[..] else { panic!("two tokens") };
    assert_eq!((ci.clusters.len(), ci.expires_at, ci.revoked_at, ci.last_used), (0, None, None, Some(Timestamp(1500))));
    assert_eq!((ci.role, ci.destructive, ci.cli, ci.last_source.as_str()), (Role::Operator, true, false, ""));
    assert_eq!((ci.created_by.as_str(), old.created_by.as_str()), ("anna", "cli"));
    assert_eq!(old.revoked_at, Some(Timestamp(2500)));
    assert!(store.token_by_hash("hash").await.unwrap().is_some());
}

/// Rows from the last release without host labels.
const ROWS_BEFORE_HOST_LABELS: &str = r#"
    INSERT INTO hosts (id, name, address, port, login, elevation, trust, contact, created_at)
        VALUES ('h-aaaa', 'lab1', '10.77.0.11', 22, 'root', 'root', '{"state":"waiting","offered":[]}', '{"state":"never"}', 1000);
    INSERT INTO operations (id, kind, kind_version, class, title, cluster, cluster_name, actor, plan_json, view_json,
        step_count, state, started_at, updated_at)
        VALUES ('op-aaaa', 'install_cluster', 1, 'dangerous', 'Install demo', 'c-aaaa', 'demo', 'anna', '{}', '{"steps":[]}', 1,
        'done', 1000, 1100);
    INSERT INTO operation_hosts VALUES ('op-aaaa', 'h-aaaa', 0);
"#;

#[tokio::test]
async fn migrated_hosts_have_no_labels_and_show_past_operations() {
    let (_dir, store) = migrated_store(17, ROWS_BEFORE_HOST_LABELS).await;
    let host = &store.hosts().await.unwrap()[0];
    assert_eq!(host.labels, Vec::<String>::new());
    let history = store.host_history(&host.id, HistoryCursor::END, 9, &ClusterVisibility::default()).await.unwrap();
    assert_eq!(history.iter().map(|event| event.text.as_str()).collect::<Vec<_>>(), ["Install demo"]);
}

/// Rows from the last release that lost a snapshot's cluster ID when the cluster was removed.
const ROWS_BEFORE_SNAPSHOT_OWNERS: &str = r#"
    INSERT INTO vaults VALUES ('v-aaaa', 'disk', '{"kind":"local","directory":"/srv/vault"}', NULL, NULL, NULL, NULL, 5, '');
    INSERT INTO operations (id, kind, kind_version, class, title, cluster, cluster_name, actor, plan_json, view_json,
        step_count, state, started_at, updated_at) VALUES
        ('op-aaaa', 'install_cluster', 1, 'dangerous', 'Install demo', 'c-aaaa', 'demo', 'anna', '{}', '{}', 1, 'done', 5, 6),
        ('op-bbbb', 'install_cluster', 1, 'dangerous', 'Install demo', 'c-bbbb', 'demo', 'anna', '{}', '{}', 1, 'done', 9, 9);
    INSERT INTO snapshots VALUES
        ('sn-aaaa', 'v-aaaa', NULL, 'demo', 'a.db', 'good', 7, 'anna', '{"from":"asked"}', 'm0', '1', '3.5.16', 9, 20, 20,
            'ab', 1, NULL, 0, 1, '', 0),
        ('sn-bbbb', 'v-aaaa', NULL, 'demo', 'b.db', 'good', 7, 'anna', '{"from":"upload"}', '', '', '3.5.0', 9, 20, 20,
            'ab', 1, NULL, 0, 1, '', 0);
    INSERT INTO drills (id, snapshot, snapshot_name, at, ended_at, problem, actor)
        VALUES ('dr-aaaa', 'sn-aaaa', 'a.db', 7, 8, '', 'anna');
"#;

#[tokio::test]
async fn migration_recovers_the_cluster_of_orphaned_snapshots() {
    let (_dir, store) = migrated_store(23, ROWS_BEFORE_SNAPSHOT_OWNERS).await;
    let owner_of = async |id: &str| {
        let row = store.snapshot(&id.parse().unwrap()).await.unwrap().unwrap();
        row.owning_cluster().map(ToString::to_string)
    };
    assert_eq!(owner_of("sn-aaaa").await.as_deref(), Some("c-aaaa"), "not the later cluster with the same name");
    assert_eq!(owner_of("sn-bbbb").await, None, "an upload may never have had a cluster");
    let drill = &store.drills(None, &ClusterVisibility::default(), 9).await.unwrap()[0];
    assert_eq!(drill.cluster.as_ref().map(|id| id.as_str()), Some("c-aaaa"));
}

#[tokio::test]
async fn rejects_a_newer_database_without_changing_it() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).await.close().await;
    let mut conn = raw(&dir.path().join(DATABASE_FILE)).await;
    sqlx::query(
        "INSERT INTO _sqlx_migrations (version, description, success, checksum, execution_time)
         VALUES (9999, 'later', TRUE, x'00', 0)",
    )
    .execute(&mut conn)
    .await
    .unwrap();
    conn.close().await.unwrap();
    let key = MasterKey::load_or_create(dir.path(), None).unwrap();
    let before = std::fs::read(dir.path().join(DATABASE_FILE)).unwrap();
    let error = Store::open(dir.path(), key).await.unwrap_err();
    assert!(matches!(error, StoreError::NewerSchema { .. }), "{error:?}");
    assert!(error.to_string().contains("another release of Quorate; start that one or a later one"), "{error}");
    assert_eq!(std::fs::read(dir.path().join(DATABASE_FILE)).unwrap(), before, "nothing was changed");
}

#[tokio::test]
async fn invalid_database_file_is_reported_as_corrupt() {
    let dir = tempfile::tempdir().unwrap();
    let key = MasterKey::load_or_create(dir.path(), None).unwrap();
    std::fs::write(dir.path().join(DATABASE_FILE), "not a database, but long enough to be taken for one\n".repeat(200))
        .unwrap();
    let error = Store::open(dir.path(), key).await.unwrap_err();
    assert!(matches!(error, StoreError::Corrupt { .. }), "{error:?}");
}

/// Host text as release 0.3.0 stored it. The deleted output stays in free pages.
const ROWS_WITH_PASSWORDS: &str = r#"
    INSERT INTO hosts (id, name, address, port, login, elevation, trust, contact, facts, created_at)
        VALUES ('h-aaaa', 'lab1', '10.77.0.11', 22, 'root', 'root', '{}', '{}', '{"etcd":{"conf":"A=s3cret"}}', 1);
    INSERT INTO operations (id, kind, kind_version, class, title, cluster_name, actor, plan_json, view_json,
        step_count, state, reason, started_at, updated_at)
        SELECT column1, 'edit_settings', 1, 'dangerous', 'Edit', 'demo', 'anna',
            '{"steps":[{"put_file":{"before":null,"content":"ETCD_USER=s3cret"}}]}',
            '{"runbook":"s3cret","steps":[{"effects":[{"diff":[{"change":"same","text":"ETCD_USER=s3cret"}]}]}]}',
            1, column2, 'http://a:s3cret@b', 1, 1 FROM (VALUES ('op-aaaa', 'stuck'), ('op-bbbb', 'done'));
    INSERT INTO approvals (id, cluster, cluster_name, kind, class, title, digest, params, view, user, requested_by,
        reason, requested_at, expires_at, state)
        SELECT 'ap-aaaa', 'c-aaaa', 'demo', kind, class, title, '', '{}', view_json, 'u-aaaa', actor, '', 1, 2, 'open'
        FROM operations LIMIT 1;
    INSERT INTO operation_log VALUES ('op-aaaa', 1, 1, 0, 'failed', 'http://a:s3cret@b');
    INSERT INTO operation_output (operation, seq, at, step, host, text) VALUES
        ('op-aaaa', 1, 1, 0, 'lab1', 'Ignoring invalid environment assignment ''export KEY=s3cret'),
        ('op-aaaa', 2, 1, 0, 'lab1', 's3cret'),
        ('op-aaaa', 4, 1, 0, 'lab1', 's3cret'': /etc/default/etcd'),
        ('op-aaaa', 3, 1, 0, 'lab1', replace(hex(zeroblob(50000)), '00', 's3cret'));
    DELETE FROM operation_output WHERE seq = 3;
"#;

#[tokio::test]
async fn migration_erases_stored_passwords_and_keeps_a_paused_plan_through_a_key_rotation() {
    let (dir, store) = migrated_store(39, ROWS_WITH_PASSWORDS).await;
    for file in std::fs::read_dir(dir.path()).unwrap() {
        let path = file.unwrap().path();
        assert!(!String::from_utf8_lossy(&std::fs::read(&path).unwrap()).contains("s3cret"), "{path:?}");
    }

    store.close().await;
    quorate_store::rotate_master_key(dir.path(), None, "anna", Timestamp(5)).await.unwrap();
    let store = open(dir.path()).await;
    for (id, value) in [("op-aaaa", "ETCD_USER=s3cret"), ("op-bbbb", "ETCD_USER=<hidden>")] {
        assert!(store.operation(&id.parse().unwrap()).await.unwrap().unwrap().plan_json.contains(value));
    }

    let mut conn = raw(store.path()).await;
    assert!(sqlx::query("UPDATE operation_log SET detail = ''").execute(&mut conn).await.is_err());
}

#[tokio::test]
async fn migration_finds_client_certificates_in_the_audit_log() {
    let rows = "INSERT INTO clusters (id, name, scheme, reach, version, token, quota, created_at)
            VALUES ('c-demo', 'demo', 'https', 'direct', '3.5.16', 't', 1, 100);
        INSERT INTO audit (at, actor, source, action, object, outcome, detail)
            SELECT column1, 'anna', '', 'client_certificate.issue', 'demo', 'ok', column2 FROM (VALUES
                (50, 'O=Quorate, OU=former, SHA-256 AA'), (200, 'O=Quorate, OU=app, SHA-256 BB'),
                (300, 'O=Quorate, OU=app, CN=root, SHA-256 CC'), (400, ''));";
    let (_dir, store) = migrated_store(6, rows).await;
    let expected = ("c-demo".parse().unwrap(), "app".to_owned(), Timestamp(300 + 365 * 86_400_000));
    assert_eq!(store.client_certificates(None).await.unwrap(), [expected]);
    let cluster = "c-demo".parse().unwrap();
    assert!(store.was_user_name_used(&cluster, "root").await.unwrap());
    assert!(!store.was_user_name_used(&cluster, "app").await.unwrap());
}

#[tokio::test]
async fn migrated_profile_has_kinds_and_reports_only_real_changes() {
    let rows = r#"INSERT INTO clusters (id, name, scheme, reach, version, token, quota, created_at)
            VALUES ('c-demo', 'demo', 'https', 'direct', '3.5.16', 't', 1, 100);
        INSERT INTO member_profiles VALUES ('c-demo', 'db1', '{"healthy_at": 1, "facts": {
            "settings": {"wal-dir": {"value": "/wal"}, "log-level": {"value": "info"}}, "environment": {},
            "firewall": {"a general rule": {"value": "type filter hook input priority filter; policy drop;"}}
        }, "changes": [{"topic": "service", "name": "TimeoutStartSec", "before": null, "after": {"value": "1"},
            "at": 1, "not_before": 1, "stage": "applied"}]}');"#;
    let (_dir, store) = migrated_store(62, rows).await;
    let mut profile = store.profiles(&"c-demo".parse().unwrap()).await.unwrap().remove("db1").unwrap();

    let fact = |name: &str, value: &str| [(name.to_owned(), Fact { value: value.into(), ..Fact::default() })];
    let mut reading = Reading::default();
    reading.add(Topic::Settings, fact("log-level", "info"));
    reading.add(Topic::Firewall, fact("a general rule", "input policy drop"));
    profile.update(&reading, Health::Down);

    let differences = profile.differences(Some(&reading), Timestamp(2));
    let found =
        Vec::from_iter(differences.facts.iter().map(|fact| (fact.name.as_str(), fact.kind, fact.before.is_some())));
    assert_eq!(found, [("TimeoutStartSec", FactKind::Timeout, false), ("wal-dir", FactKind::DataLocation, true)]);
    assert_eq!(differences.unchanged, [] as [Topic; 0]);
}

/// The schema of release 0.7.0.
const SCHEMA_0_7: i64 = 57;

#[tokio::test]
async fn migrated_locks_keep_their_owners() {
    let rows = "INSERT INTO users (id, name, role, state, auth_epoch, created_at)
            VALUES ('u-anna', 'anna', 'operator', 'active', 1, 1), ('u-hanna', 'hanna', 'operator', 'active', 1, 1);
        INSERT INTO operations (id, kind, kind_version, class, title, cluster_name, actor, plan_json, view_json,
            step_count, state, started_at, updated_at)
            SELECT column1, column2, 1, 'guarded', 'Lock', column1, column3, '{}', '{}', 3, 'waiting', 1, 1 FROM (VALUES
                ('op-aaaa', 'maintain_host', 'anna'), ('op-bbbb', 'maintain_host', 'token:anna (hanna)'),
                ('op-cccc', 'maintain_host', 'token:ci (anna), job patch-7'), ('op-dddd', 'maintain_host', 'deleted'),
                ('op-eeee', 'reboot_hosts', 'anna'));";
    let (_dir, store) = migrated_store(SCHEMA_0_7, rows).await;

    let owner = |user: &str, token: Option<&str>, job| {
        LockOwner { user: user.parse().unwrap(), token: token.map(str::to_owned), job: None }.in_job(job).ok()
    };
    let owners = Vec::from_iter(store.unfinished_operations().await.unwrap().into_iter().map(|row| row.lock_owner));
    let job = owner("u-anna", Some("ci"), Some("patch-7"));
    assert_eq!(owners, [owner("u-anna", None, None), owner("u-hanna", Some("anna"), None), job, None, None]);
}

#[tokio::test]
async fn migrated_console_backups_keep_their_retention() {
    let rows = "INSERT INTO console_backups VALUES
        ('cb-aaaa', NULL, 'a.db', 'good', 2, 'console, after a change', 1, 'ab', 0, ''),
        ('cb-bbbb', NULL, 'b.db', 'good', 1, 'console', 1, 'ab', 0, '');";
    let (_dir, store) = migrated_store(SCHEMA_0_7, rows).await;
    let backups = store.console_backups(9).await.unwrap();
    assert_eq!(Vec::from_iter(backups.iter().map(|backup| backup.is_after_change)), [true, false]);
}

#[tokio::test]
async fn backup_before_an_upgrade_is_recorded_in_the_old_schema() {
    let (dir, key, conn) = database_at_schema(SCHEMA_0_7).await;
    conn.close().await.unwrap();
    let backup = crate::database_backup::backup_record(2, SnapshotState::Good, None);

    let unmigrated = Store::open_without_migrating(dir.path(), key).await.unwrap();
    let mut tx = unmigrated.begin().await.unwrap();
    tx.insert_console_backup(&backup).await.unwrap();
    tx.finish_console_backup(&backup).await.unwrap();
    tx.commit().await.unwrap();
    unmigrated.close().await;
    assert_eq!(open(dir.path()).await.console_backups(9).await.unwrap(), [backup]);
}

#[tokio::test]
async fn restores_of_an_earlier_release_name_their_snapshots() {
    let rows = r#"INSERT INTO operations (id, kind, kind_version, class, title, cluster, cluster_name, actor, plan_json,
            view_json, step_count, state, started_at, updated_at)
        SELECT column1, column2, 1, 'dangerous', 'Restore', 'c-demo', 'demo', 'anna',
            json_object('params', json_set(column3, '$.cluster', 'c-demo')), '{}', 1, 'done', 1, 1
        FROM (VALUES ('op-aaaa', 'restore_in_place', '{"snapshot": "sn-aaaa", "token": "t"}'),
            ('op-bbbb', 'rescue_cluster', '{"way": {"from": "snapshot", "snapshot": "sn-aaaa"}, "left_out": []}'),
            ('op-cccc', 'rescue_cluster', '{"way": {"from": "survivor", "host": "h-aaaa"}}'));"#;
    let (id, vault) = ("sn-aaaa".parse().unwrap(), fixtures::vault().id);
    let snapshot = Snapshot { id, vault, after_loss: true, ..fixtures::snapshot() };
    let (_dir, store) = migrated_store(SCHEMA_0_7, rows).await;
    let mut tx = store.begin().await.unwrap();
    tx.insert_vault(&VaultRow { vault: fixtures::vault(), secret: None, identity: None }).await.unwrap();
    tx.insert_snapshot(&snapshot).await.unwrap();
    tx.commit().await.unwrap();

    let operations = store.own_operations(&"c-demo".parse().unwrap(), 0).await.unwrap();
    let restored = Some(RestoredSnapshot { at: snapshot.at, after_loss: true });
    assert_eq!(Vec::from_iter(operations.iter().map(|own| own.restores)), [restored, restored, None]);
}

#[tokio::test]
async fn cron_expressions_are_converted_by_an_upgrade_and_by_a_restore() {
    let rows = r#"
        INSERT INTO vaults VALUES ('v-aaaa', 'disk', '{"kind":"local","directory":"/srv/vault"}', NULL, NULL, NULL, NULL, 5, '');
        INSERT INTO clusters VALUES ('c-aaaa', 'demo', 'http', 'ssh', '3.5.16', 'token', '2147483648', 1000, 0, NULL);
        INSERT INTO snapshot_schedules VALUES ('sc-aaaa', 'c-aaaa', 'v-aaaa', '{"vault":"v-aaaa","cron":"0 2, * * *",
            "time_zone":"UTC","retention":{"last":5},"drill_cron":"0 4 * * SUN-SUN","enabled":true}', 6, 8, NULL, NULL);"#;
    let later_rows = r#"
        INSERT INTO console_schedule (id, vault, given)
            VALUES (1, 'v-aaaa', '{"vault":"v-aaaa","cron":"0, 3 * * *","time_zone":"UTC","keep":7,"enabled":true}');
        INSERT INTO defrag_schedules (cluster, settings) VALUES ('c-aaaa', '{"cron":"0 5 * * 1,L"}');"#;
    let (dir, key, mut conn) = database_at_schema(6).await;
    sqlx::raw_sql(rows).execute(&mut conn).await.unwrap();
    quorate_store::MIGRATOR.run_to(SCHEMA_0_7, &mut conn).await.unwrap();
    sqlx::raw_sql(later_rows).execute(&mut conn).await.unwrap();
    conn.close().await.unwrap();

    let (target, backup) = (tempfile::tempdir().unwrap(), std::fs::File::open(dir.path().join(DATABASE_FILE)).unwrap());
    let staged = StagedBackup::read(target.path(), backup, true, false).unwrap();
    for store in [staged.open(key, Timestamp(9)).await.unwrap(), open(dir.path()).await] {
        let snapshots = store.schedules().await.unwrap().remove(0).settings;
        let console = store.console_schedule().await.unwrap().unwrap().settings;
        let defrag = store.defrag_schedule(&"c-aaaa".parse().unwrap()).await.unwrap().unwrap().settings;
        let expressions = [snapshots.cron, snapshots.drill_cron, console.cron, defrag.cron];
        assert_eq!(expressions, ["0 2 * * *", "0 4 * * 0-7", "0 3 * * *", "0 5 * * 1"]);
    }
}
