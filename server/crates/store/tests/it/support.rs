//! Test fixtures: a store in a temporary directory, sample rows, and a raw connection to the database file.

use quorate_domain::audit::AuditOutcome;
use quorate_domain::auth::users::{UserKind, UserState};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ConnectionMode};
use quorate_domain::hosts::ssh_key::SshPublicKey;
use quorate_domain::hosts::{Elevation, HostSummary, Trust};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::KeyFile;
use quorate_domain::operations::plan::OperationClass;
use quorate_domain::{ClusterId, HostId, KeyFileId, OperationId, Role, SessionId, SshKeyId, Timestamp, UserId};
use quorate_store::{
    DATABASE_FILE, MIGRATOR, MasterKey, NewAuditEntry, NewOperation, SessionRow, SshKeyKind, SshKeyRow, Store,
    StoreError, Tx, UserRow,
};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{Connection, SqliteConnection};
use std::path::Path;
use tempfile::TempDir;

pub struct Fixture {
    pub dir: TempDir,
    pub store: Store,
}

impl Fixture {
    pub async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open_for_test(dir.path()).await;
        Self { dir, store }
    }

    pub async fn raw(&self) -> SqliteConnection {
        raw(&self.dir.path().join(DATABASE_FILE)).await
    }

    /// Registers hosts with these names and returns their IDs.
    pub async fn hosts<const N: usize>(&self, names: [&str; N]) -> [HostId; N] {
        let mut tx = self.store.begin().await.unwrap();
        for name in names {
            tx.insert_host(&host(name)).await.unwrap();
        }
        tx.commit().await.unwrap();
        names.map(host_id)
    }

    /// Runs `change` in its own transaction and commits it.
    pub async fn commit<T>(&self, change: impl AsyncFnOnce(&mut Tx) -> Result<T, StoreError>) {
        let mut tx = self.store.begin().await.unwrap();
        change(&mut tx).await.unwrap();
        tx.commit().await.unwrap();
    }

    pub async fn insert_operation(&self, new: &NewOperation) {
        self.commit(async |tx| tx.insert_operation(new).await).await;
    }
}

/// A database migrated only up to `schema`, with its key and a raw connection.
pub async fn database_at_schema(schema: i64) -> (TempDir, MasterKey, SqliteConnection) {
    let dir = tempfile::tempdir().unwrap();
    let key = MasterKey::load_or_create(dir.path(), None).unwrap();
    let path = dir.path().join(DATABASE_FILE);
    std::fs::File::create(&path).unwrap();
    let mut conn = raw(&path).await;
    MIGRATOR.run_to(schema, &mut conn).await.unwrap();
    (dir, key, conn)
}

/// Inserts the rows `sql` into a database at `schema`, and opens it with the current release.
pub async fn migrated_store(schema: i64, sql: &'static str) -> (TempDir, Store) {
    let (dir, key, mut conn) = database_at_schema(schema).await;
    sqlx::raw_sql(sql).execute(&mut conn).await.unwrap();
    conn.close().await.unwrap();
    let store = Store::open(dir.path(), key).await.unwrap();
    (dir, store)
}

#[track_caller]
pub fn assert_not_found<T>(result: Result<T, StoreError>) {
    let error = result.err();
    assert!(matches!(error, Some(StoreError::NotFound { .. })), "{error:?}");
}

#[track_caller]
pub fn assert_conflict<T>(result: Result<T, StoreError>, expected_field: &str) {
    let error = result.err();
    assert!(matches!(&error, Some(StoreError::Conflict { field, .. }) if *field == expected_field), "{error:?}");
}

pub async fn open(dir: &Path) -> Store {
    let key = MasterKey::load_or_create(dir, None).unwrap();
    Store::open(dir, key).await.unwrap()
}

pub async fn raw(path: &Path) -> SqliteConnection {
    SqliteConnection::connect_with(&SqliteConnectOptions::new().filename(path)).await.unwrap()
}

fn id_bytes(name: &str) -> [u8; 10] {
    let mut bytes = [0; 10];
    for (slot, byte) in bytes.iter_mut().zip(name.bytes().rev()) {
        *slot = byte;
    }
    bytes
}

pub fn host_id(name: &str) -> HostId {
    HostId::from_random(id_bytes(name))
}

pub fn operation_id(name: &str) -> OperationId {
    OperationId::from_random(id_bytes(name))
}

pub fn cluster_id(name: &str) -> ClusterId {
    ClusterId::from_random(id_bytes(name))
}

/// A session without a user.
pub fn session(id: &str) -> SessionRow {
    SessionRow {
        id: id.into(),
        public_id: SessionId::from_random(id_bytes(id)),
        user: None,
        data: vec![0, 255, 7],
        created_at: Timestamp(1),
        expires_at: Timestamp(100),
        seen_at: Timestamp(1),
        source: "10.0.0.1".into(),
        browser: "Firefox on Linux".into(),
    }
}

pub fn host(name: &str) -> HostSummary {
    HostSummary {
        id: host_id(name),
        name: name.into(),
        address: format!("{name}.example.net"),
        user: "ops".into(),
        elevation: Elevation::Sudo,
        trust: Trust::Waiting { offered: vec![] },
        created_at: Timestamp(1),
        ..quorate_domain::fixtures::host()
    }
}

pub fn ssh_key(name: &str) -> SshKeyRow {
    let public_key = SshPublicKey { line: format!("ssh-ed25519 AAAA {name}"), fingerprint: "SHA256:x".into() };
    SshKeyRow {
        id: SshKeyId::from_random(id_bytes(name)),
        name: name.into(),
        kind: SshKeyKind::Imported(public_key),
        created_at: Timestamp(1),
        console_key_retired_at: None,
    }
}

pub fn cluster(name: &str, hosts: &[HostId]) -> ClusterRecord {
    let member = |(i, host): (usize, &HostId)| ClusterMemberRecord {
        name: format!("m{i}"),
        host: Some(host.clone()),
        client_url: format!("http://10.77.0.1{i}:2379"),
        peer_url: format!("http://10.77.0.1{i}:2380"),
        data_dir: "/var/lib/etcd".into(),
        layout: Default::default(),
    };
    ClusterRecord {
        id: cluster_id(name),
        name: name.into(),
        reach: ConnectionMode::Ssh,
        token: "token-1".into(),
        quota: JsonU64(u64::MAX),
        members: hosts.iter().enumerate().map(member).collect(),
        created_at: Timestamp(7),
        ..quorate_domain::fixtures::cluster_record()
    }
}

pub fn operation(name: &str, cluster_name: &str, hosts: &[HostId]) -> NewOperation {
    NewOperation {
        id: operation_id(name),
        kind: "install_cluster".into(),
        kind_version: 1,
        class: OperationClass::Dangerous,
        title: format!("Install {cluster_name}"),
        cluster: Some(cluster_id(&cluster_name.to_lowercase())),
        cluster_name: cluster_name.into(),
        actor: "anna".into(),
        approved_by: String::new(),
        plan_json: "{}".into(),
        view_json: r#"{"steps":[{"title":"first"},{"title":"second"}]}"#.into(),
        other_clusters: Vec::new(),
        step_count: 2,
        hosts: hosts.to_vec(),
        started_at: Timestamp(100),
    }
}

pub fn user(name: &str) -> UserRow {
    UserRow {
        id: UserId::from_random(id_bytes(name)),
        name: name.into(),
        role: Role::Operator,
        kind: UserKind::Person,
        state: UserState::Active,
        password_hash: Some("$argon2id$v=19$x".into()),
        auth_epoch: 1,
        created_at: Timestamp(5),
        last_login: None,
    }
}

pub fn audit(actor: &str, action: &str) -> NewAuditEntry {
    NewAuditEntry {
        at: Timestamp(3),
        actor: actor.into(),
        source: "127.0.0.1".into(),
        action: action.into(),
        object: "demo".into(),
        outcome: AuditOutcome::Ok,
        detail: String::new(),
    }
}

pub fn key_file(n: u8) -> KeyFile {
    KeyFile {
        id: KeyFileId::from_random([n; 10]),
        cluster: cluster_id("demo"),
        name: "keys.ndjson".into(),
        bytes: JsonU64(0),
        keys: JsonU64(0),
        at: Timestamp(i64::from(n)),
        actor: "anna".into(),
        origin: "uploaded".into(),
        until: Timestamp(500),
        parsed: None,
    }
}
