//! Taking and verifying snapshots of real clusters, and the ways in which a snapshot can fail.

use crate::orders;
use quorate_core::clock::TestClock;
use quorate_core::{Actor, Config, Console, Permit, SnapshotFilter, act};
use quorate_domain::backups::snapshots::{
    Manifest, NewVault, Snapshot, SnapshotOrigin, SnapshotState, Vault, VaultLocation,
};
use quorate_domain::clusters::live::LiveMessage;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::plan::OperationClass;
use quorate_domain::operations::{LogKind, OperationAction};
use quorate_domain::{OperationId, Problem, Scope, SnapshotId, VaultId};
use quorate_store::{NewOperation, Store, VaultRow};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::{until, until_some};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

/// A database size that exceeds the connection buffers and keeps a transfer running long enough for a test to interrupt
/// it.
pub const LARGE_DB_MIB: usize = 64;

/// Returns the sorted file names in `folder`, without the vault marker.
pub fn files(folder: &Path) -> Vec<String> {
    let names = std::fs::read_dir(folder).expect("the folder");
    let names = names.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned());
    let mut names: Vec<String> = names.filter(|name| !name.starts_with(".quorate-vault-")).collect();
    names.sort();
    names
}

/// A console with one registered cluster and a test clock.
pub struct SnapshotFixture {
    pub etcd: EtcdCluster,
    pub console: Console,
    pub store: Store,
    pub clock: TestClock,
    pub dir: TempDir,
}

impl SnapshotFixture {
    pub async fn new(size: usize, megabytes: usize) -> Self {
        let etcd = EtcdCluster::start(size).await;
        let value = vec![7; 1 << 20];
        for n in 0..megabytes {
            etcd.client(0).canary_put(format!("/blob/{n}").as_bytes(), &value, SETTLE_TIMEOUT).await.expect("put");
        }
        let clock = TestClock::default();
        let (console, store, dir) = orders::console(&etcd, Arc::new(clock.clone())).await;
        let fixture = Self { etcd, console, store, clock, dir };
        fixture.wait_until_healthy(size).await;
        fixture
    }

    /// Waits until the console sees a leader and `size` healthy members.
    pub async fn wait_until_healthy(&self, size: usize) {
        let view =
            self.console.auth.permit::<act::ViewClusters>(&Actor::cli(), self.cluster_scope()).await.expect("permit");
        until(SETTLE_TIMEOUT, "all members are seen", async || {
            let view = self.console.clusters.cluster(&view).await;
            view.is_ok_and(|v| {
                v.leader.is_some() && v.members.len() == size && v.members.iter().all(|m| m.is_healthy())
            })
        })
        .await;
    }

    pub fn cluster_scope(&self) -> Scope {
        Scope::Cluster(orders::record(&self.etcd).id)
    }

    pub async fn view_permit(&self) -> Permit<act::ViewSnapshots> {
        self.console.auth.permit(&Actor::cli(), self.cluster_scope()).await.expect("permit")
    }

    pub async fn manage_permit(&self) -> Permit<act::ManageSnapshots> {
        self.console.auth.permit(&Actor::cli(), self.cluster_scope()).await.expect("permit")
    }

    pub async fn take_permit(&self) -> Permit<act::TakeSnapshots> {
        self.console.auth.permit(&Actor::cli(), self.cluster_scope()).await.expect("permit")
    }

    pub async fn start_snapshot(&self) -> Result<Snapshot, Problem> {
        self.console.backups.take_snapshot(&self.take_permit().await, None).await.map_err(Problem::from)
    }

    /// Waits until the snapshot is no longer in progress, and returns its row.
    pub async fn wait_for_snapshot(&self, id: &SnapshotId) -> Snapshot {
        until_some(SETTLE_TIMEOUT, "the snapshot has ended", async || {
            let row = self.store.snapshot(id).await.expect("read").expect("a row");
            (row.state != SnapshotState::Taking).then_some(row)
        })
        .await
    }

    pub async fn take_snapshot(&self) -> Snapshot {
        let row = self.wait_for_snapshot(&self.start_snapshot().await.expect("begun").id).await;
        assert!(row.is_good(), "{}", row.problem);
        row
    }

    /// Waits for the background content check, which reads the snapshot and then rewrites its manifest through a
    /// `.part` file.
    pub async fn wait_until_verified(&self, row: Snapshot) -> Snapshot {
        let path = self.vault_dir().join(format!("{}.manifest.json", row.name));
        until(SETTLE_TIMEOUT, "the content check has finished", async || {
            let manifest = std::fs::read(&path).ok().and_then(|json| serde_json::from_slice::<Manifest>(&json).ok());
            manifest.is_some_and(|manifest| manifest.snapshot.content.is_some())
        })
        .await;
        row
    }

    pub fn vault_dir(&self) -> PathBuf {
        self.dir.path().join("vault")
    }

    /// Returns the file names in the default vault, without the vault marker.
    pub fn files(&self) -> Vec<String> {
        files(&self.vault_dir())
    }

    /// Stops the console and starts a new one on the same data.
    pub async fn restart(mut self) -> Self {
        self.console.stop().await;
        self.console = self.new_console();
        self.console.start().await.expect("up");
        self
    }

    /// Creates a console on the same store without starting it.
    pub fn new_console(&self) -> Console {
        // Tests must not download releases from the internet.
        let config =
            Config { etcd_download_url: "http://127.0.0.1:1".into(), ..Config::new(self.dir.path().to_owned()) };
        Console::new(self.store.clone(), Arc::new(self.clock.clone()), config)
    }

    pub fn clock_now(&self) -> quorate_domain::Timestamp {
        use quorate_core::clock::Clock;
        self.clock.now()
    }

    pub async fn read_permit(&self) -> Permit<act::ReadSnapshots> {
        self.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit")
    }

    pub async fn row(&self, id: &SnapshotId) -> Snapshot {
        self.store.snapshot(id).await.expect("read").expect("a row")
    }

    /// Resets a good snapshot's row to "in progress", as it was before the result was stored.
    pub async fn reset_to_in_progress(&self, good: &Snapshot) {
        let in_progress = Snapshot {
            state: SnapshotState::Taking,
            cluster: good.cluster.clone().filter(|_| good.origin != SnapshotOrigin::Upload),
            sha256: String::new(),
            bytes: JsonU64(0),
            revision: None,
            etcd_checksum_valid: None,
            content: None,
            ..good.clone()
        };
        let mut tx = self.store.begin().await.expect("a change");
        tx.delete_snapshot(&good.id).await.expect("deleted");
        tx.insert_snapshot(&in_progress).await.expect("inserted");
        tx.commit().await.expect("commit");
    }

    /// Returns the audited actions on `object`, newest first.
    pub async fn audited_actions(&self, object: &str) -> Vec<String> {
        let audit = self.console.auth.permit::<act::ViewAudit>(&Actor::cli(), Scope::Global).await.expect("permit");
        let page = self.console.audit.audit_page(&audit, None, 100).await.expect("a page");
        page.events.into_iter().filter(|event| event.object == object).map(|event| event.action).collect()
    }

    pub async fn vault(&self) -> Vault {
        self.console.backups.vaults(&self.view_permit().await).await.expect("vaults").remove(0)
    }

    /// Sets the size limit of the first vault.
    pub async fn set_budget(&self, budget: u64) {
        let Vault { id, name, location: place, .. } = self.vault().await;
        let new_vault = NewVault { name, location: place, budget: Some(JsonU64(budget)), recipient: None };
        self.console
            .backups
            .edit_vault(&self.manage_permit().await, &id, new_vault, Default::default())
            .await
            .expect("edited");
    }

    /// Starts a snapshot and returns when the first bytes have arrived from a member.
    pub async fn start_transfer(&self) -> Snapshot {
        let permit = self.console.auth.permit::<act::ViewClusters>(&Actor::cli(), Scope::Global).await.expect("permit");
        let mut live = self.console.clusters.subscribe(&permit, CancellationToken::new()).expect("live");
        self.start_snapshot().await.expect("begun");
        loop {
            match live.next().await.expect("a message") {
                LiveMessage::Snapshot { snapshot } if !snapshot.member.is_empty() => return *snapshot,
                _ => {}
            }
        }
    }
}

#[tokio::test]
async fn snapshot_is_intact_private_and_has_a_manifest() {
    let fixture = SnapshotFixture::new(3, 2).await;
    let leader = fixture.etcd.member(fixture.etcd.leader_among(&[0, 1, 2]).await).name().to_owned();
    let row = fixture.take_snapshot().await;
    assert!(row.name.ends_with("-orders-etcd-backup.db"), "{}", row.name);
    assert_ne!(row.member, leader, "a follower has less to do");
    assert_eq!((row.etcd_checksum_valid, row.sha256.len(), row.bytes), (Some(true), 64, row.expected));
    let revision = fixture.etcd.status(0).await.expect("status").status.revision;
    assert_eq!(row.revision, Some(revision), "known before anybody has looked into it");
    assert_eq!(row.version.map(|version| version.to_string()).as_deref(), Some(quorate_testkit::etcd::VERSION));
    let file = std::fs::metadata(fixture.vault_dir().join(&row.name)).expect("the file");
    assert_eq!((file.len(), file.permissions().mode() & 0o777), (row.bytes.0, 0o600));
    let folder = std::fs::metadata(fixture.vault_dir()).expect("the folder");
    assert_eq!(folder.permissions().mode() & 0o777, 0o700);
    let manifest = std::fs::read(fixture.vault_dir().join(format!("{}.manifest.json", row.name))).expect("a manifest");
    let manifest: Manifest = serde_json::from_slice(&manifest).expect("json");
    assert_eq!((manifest.snapshot, manifest.configurations), (row.clone(), None), "no member has a host here");
    let health = fixture.console.backups.backup_health(&fixture.view_permit().await).await.expect("health");
    assert_eq!((health.last_good, health.needs_attention()), (Some(row.at), false));
    let listed = fixture
        .console
        .backups
        .snapshots(&fixture.view_permit().await, &SnapshotFilter::default(), 10)
        .await
        .expect("a list");
    assert_eq!(listed, [row]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn member_crash_fails_the_snapshot_and_leaves_no_files() {
    let mut fixture = SnapshotFixture::new(1, LARGE_DB_MIB).await;
    let row = fixture.start_transfer().await;
    fixture.etcd.member_mut(0).kill();
    let row = fixture.wait_for_snapshot(&row.id).await;
    assert_eq!(row.state, SnapshotState::Failed);
    assert!(row.problem.contains("was interrupted") && row.problem.contains("Take a new snapshot"), "{}", row.problem);
    assert_eq!(fixture.files(), Vec::<String>::new());
    let health = fixture.console.backups.backup_health(&fixture.view_permit().await).await.expect("health");
    assert_eq!((health.problem, health.last_good), (row.problem, None));
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_cancelled_snapshot_is_reported_and_leaves_no_files() {
    let fixture = SnapshotFixture::new(1, LARGE_DB_MIB).await;
    let row = fixture.start_transfer().await;
    fixture.console.backups.cancel_snapshot(&fixture.take_permit().await, &row.id).await.expect("cancelled");
    let row = fixture.wait_for_snapshot(&row.id).await;
    assert_eq!((row.state, row.problem.as_str()), (SnapshotState::Failed, "The snapshot was cancelled"));
    assert_eq!(fixture.files(), Vec::<String>::new());
    let second_cancel =
        fixture.console.backups.cancel_snapshot(&fixture.take_permit().await, &row.id).await.map_err(Problem::from);
    assert!(second_cancel.is_err_and(|problem| problem.title.contains("no longer in progress")));
    fixture.take_snapshot().await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_over_the_budget_is_rejected_before_writing() {
    let fixture = SnapshotFixture::new(1, 2).await;
    fixture.set_budget(4096).await;
    let rejected = fixture.start_snapshot().await.expect_err("too small");
    assert!(rejected.title.contains("size limit of 1 MiB"), "{rejected:?}");
    assert_eq!((fixture.files(), fixture.store.snapshots_in_progress().await.expect("rows")), (Vec::new(), Vec::new()));
    fixture.console.stop().await;
}

#[tokio::test]
async fn interrupted_snapshot_is_failed_and_removed_at_startup() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let good = fixture.take_snapshot().await;
    let interrupted = Snapshot {
        id: SnapshotId::from_random([9; 10]),
        name: "20260101-000000-orders-etcd-backup.db".into(),
        state: SnapshotState::Taking,
        ..good.clone()
    };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_snapshot(&interrupted).await.expect("a row");
    tx.commit().await.expect("commit");
    assert!(
        fixture.start_snapshot().await.is_err_and(|problem| problem.title.contains("already in progress")),
        "one at a time"
    );
    fixture.console.stop().await;
    // Simulate a crash after the last byte was written but before the row was updated.
    std::fs::write(fixture.vault_dir().join(&interrupted.name), b"whole, and not known to be").expect("a file");
    let console = Console::new(
        fixture.store.clone(),
        Arc::new(fixture.clock.clone()),
        Config::new(fixture.dir.path().to_owned()),
    );
    console.start().await.expect("up");
    let row = fixture.store.snapshot(&interrupted.id).await.expect("read").expect("a row");
    assert_eq!(row.state, SnapshotState::Failed);
    assert!(row.problem.contains("console stopped"), "{}", row.problem);
    assert_eq!(fixture.files(), [good.name.clone(), format!("{}.manifest.json", good.name)]);
    console.stop().await;
}

#[tokio::test]
async fn snapshot_cleanup_keeps_another_vaults_file_with_the_same_name() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let good = fixture.take_snapshot().await;
    // Insert the vault directly, because the console rejects overlapping vaults.
    let overlapping = Vault { id: VaultId::from_random([9; 10]), name: "twin".into(), ..fixture.vault().await };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_vault(&VaultRow { vault: overlapping.clone(), secret: None, identity: None }).await.expect("a vault");
    tx.commit().await.expect("commit");
    let interrupted = Snapshot {
        id: SnapshotId::from_random([9; 10]),
        vault: overlapping.id,
        cluster: None,
        state: SnapshotState::Taking,
        ..good.clone()
    };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_snapshot(&interrupted).await.expect("a row");
    tx.commit().await.expect("commit");
    fixture.console.stop().await;
    let console = Console::new(
        fixture.store.clone(),
        Arc::new(fixture.clock.clone()),
        Config::new(fixture.dir.path().to_owned()),
    );
    console.start().await.expect("up");
    assert_eq!(
        fixture.store.snapshot(&interrupted.id).await.expect("read").expect("a row").state,
        SnapshotState::Failed
    );
    assert_eq!(fixture.files(), [good.name.clone(), format!("{}.manifest.json", good.name)]);
    console.stop().await;
}

/// Inserts a running operation of the given kind on the cluster.
pub async fn insert_running_operation(fixture: &SnapshotFixture, n: u8, kind: &str) -> OperationId {
    let operation = OperationId::from_random([n; 10]);
    let new_operation = NewOperation {
        id: operation.clone(),
        kind: kind.into(),
        kind_version: 1,
        class: OperationClass::Dangerous,
        title: format!("{kind} of orders"),
        cluster: Some(orders::record(&fixture.etcd).id),
        cluster_name: "orders".into(),
        actor: "anna".into(),
        approved_by: String::new(),
        plan_json: "{}".into(),
        view_json: "{\"steps\":[{\"title\":\"first\"}]}".into(),
        step_count: 1,
        hosts: Vec::new(),
        started_at: quorate_domain::Timestamp(100),
    };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_operation(&new_operation).await.expect("an operation");
    tx.commit().await.expect("commit");
    operation
}

#[tokio::test]
async fn finishing_a_restore_manually_removes_its_plaintext_snapshot() {
    let fixture = SnapshotFixture::new(1, 0).await;
    let operation = insert_running_operation(&fixture, 5, "restore_in_place").await;
    let scratch = fixture.dir.path().join("scratch");
    let (own, other) = (scratch.join(format!("{operation}-sn-a.db")), scratch.join("op-other-sn-a.db"));
    for file in [&own, &other] {
        std::fs::write(file, b"every secret of a cluster").expect("a file");
    }
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.append_log(&operation, 0, LogKind::Failed, "", quorate_domain::Timestamp(101)).await.expect("failed");
    tx.commit().await.expect("commit");
    fixture
        .console
        .operations
        .apply_action(&Actor::cli(), &operation, OperationAction::FinishManually)
        .await
        .expect("handed over");
    until(SETTLE_TIMEOUT, "its file is removed", async || !own.exists()).await;
    assert!(other.exists(), "another operation needs its own");
    fixture.console.stop().await;
}

#[tokio::test]
async fn protected_snapshot_cannot_be_deleted_and_deletion_leaves_no_files() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let row = fixture.take_snapshot().await;
    let manage = fixture.manage_permit().await;
    fixture.console.backups.protect_snapshot(&manage, &row.id, true).await.expect("protected");
    let rejected = fixture.console.backups.delete_snapshot(&manage, &row.id, false).await.map_err(Problem::from);
    assert!(rejected.is_err_and(|problem| problem.title.contains("protected")));
    fixture.console.backups.protect_snapshot(&manage, &row.id, false).await.expect("not any more");
    fixture.console.backups.delete_snapshot(&manage, &row.id, false).await.expect("deleted");
    assert_eq!((fixture.files(), fixture.store.snapshot(&row.id).await.expect("read")), (Vec::new(), None));
    let vault = fixture.vault().await;
    assert_eq!((vault.used, vault.snapshots, vault.name.as_str()), (JsonU64(0), 0, "local"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn unusable_vault_is_not_created() {
    let fixture = SnapshotFixture::new(1, 0).await;
    let file = fixture.dir.path().join("a-file");
    std::fs::write(&file, b"").expect("a file");
    let place = VaultLocation::Local { directory: file.display().to_string() };
    let new_vault = NewVault { name: "other".into(), location: place, budget: None, recipient: None };
    let manage = fixture.manage_permit().await;
    let rejected = fixture.console.backups.create_vault(&manage, new_vault, Default::default()).await;
    assert!(rejected.is_err(), "a file is no folder");
    assert_eq!(fixture.console.backups.vaults(&fixture.view_permit().await).await.expect("vaults").len(), 1);
    fixture.etcd.client(0).status(CALL_TIMEOUT).await.expect("etcd is there");
    fixture.console.stop().await;
}
