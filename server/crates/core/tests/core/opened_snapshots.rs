//! Restore drills and opened snapshots against real etcd processes.

use crate::bulk_fixture::BulkFixture;
use crate::orders;
use quorate_core::clock::SystemClock;
use quorate_core::permit::{Act, Permit};
use quorate_core::{Actor, Console, act};
use quorate_domain::backups::snapshots::{
    ContentSummary, Drill, ExtractKeysRequest, NewDrill, OpenedSnapshot, OpeningPhase, Snapshot, SnapshotState,
    VaultLocation,
};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    CompareQuery, DifferenceKind, ImportMode, Key, KeyQuery, KeySearch, PreviewQuery, ValueQuery,
};
use quorate_domain::{ClusterId, DrillId, Problem, ProblemKind, Role, Scope, SnapshotId, Timestamp};
use quorate_etcd::content;
use quorate_store::Store;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT, VERSION};
use quorate_testkit::until::{until, until_some};
use sha2::{Digest, Sha256};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

/// A console with one registered cluster.
struct OpenedSnapshotFixture {
    etcd: EtcdCluster,
    console: Console,
    store: Store,
    dir: TempDir,
}

impl OpenedSnapshotFixture {
    async fn new() -> Self {
        let etcd = EtcdCluster::start(1).await;
        let (console, store, dir) = orders::console(&etcd, Arc::new(SystemClock)).await;
        Self { etcd, console, store, dir }
    }

    async fn put(&self, key: &str, value: &str) {
        self.etcd.client(0).canary_put(key.as_bytes(), value.as_bytes(), CALL_TIMEOUT).await.expect("put");
    }

    async fn permit<A: Act>(&self, actor: &Actor, scope: Scope) -> Permit<A> {
        self.console.auth.permit(actor, scope).await.expect("a permit")
    }

    fn cluster(&self) -> ClusterId {
        orders::record(&self.etcd).id
    }

    /// Takes a snapshot of the cluster and stores it as a good snapshot in the default local vault.
    async fn snapshot(&self, name: &str) -> Snapshot {
        let client = self.etcd.client(0);
        let download = client.call(SETTLE_TIMEOUT, async |etcd| {
            let (mut stream, mut bytes) = (etcd.maintenance_client().snapshot().await?, Vec::new());
            while let Some(part) = stream.message().await? {
                bytes.extend_from_slice(part.blob());
            }
            Ok(bytes)
        });
        let bytes = download.await.expect("a snapshot");
        let vault = self.store.vaults().await.expect("vaults").into_iter().next().expect("the local vault").vault;
        let VaultLocation::Local { directory } = &vault.location else { panic!("{vault:?}") };
        std::fs::write(Path::new(directory).join(name), &bytes).expect("write");
        let mut id = [0; 10];
        id.copy_from_slice(&Sha256::digest(name)[..10]);
        let snapshot = Snapshot {
            id: SnapshotId::from_random(id),
            vault: vault.id,
            cluster: Some(self.cluster()),
            cluster_name: "orders".into(),
            name: name.into(),
            state: SnapshotState::Taking,
            at: Timestamp(1),
            member: "m0".into(),
            version: VERSION.parse().ok(),
            bytes: JsonU64(bytes.len() as u64),
            expected: JsonU64(bytes.len() as u64),
            sha256: hex::encode(Sha256::digest(&bytes)),
            ..quorate_domain::fixtures::snapshot()
        };
        let mut tx = self.store.begin().await.expect("a change");
        tx.insert_snapshot(&snapshot).await.expect("inserted");
        tx.finish_snapshot(&snapshot).await.expect("good");
        tx.commit().await.expect("commit");
        snapshot
    }

    async fn run_drill(&self, id: &SnapshotId) -> Drill {
        let permit = self.permit::<act::TakeSnapshots>(&Actor::cli(), Scope::Global).await;
        let started = self.console.backups.start_drill(&permit, id, &NewDrill::default()).await.expect("begun");
        assert!(started.ended_at.is_none() && started.problem.is_empty());
        self.wait_for_drill(&started.id).await
    }

    async fn wait_for_drill(&self, id: &DrillId) -> Drill {
        let permit = self.permit::<act::ViewSnapshots>(&Actor::cli(), Scope::Global).await;
        let finished =
            async || self.console.backups.get_drill(&permit, id).await.ok().filter(|drill| drill.ended_at.is_some());
        until_some(SETTLE_TIMEOUT, "the drill ends", finished).await
    }

    async fn open_snapshot(&self, id: &SnapshotId) -> OpenedSnapshot {
        let permit = self.permit::<act::ReadSnapshots>(&Actor::cli(), Scope::Global).await;
        let started = self.console.keys.open_snapshot(&permit, id).await.expect("begun");
        until_some(SETTLE_TIMEOUT, "the snapshot is open", async || {
            let current = self.console.keys.opened_snapshot(&permit, &started.id).await.expect("still there");
            assert_ne!(current.phase, OpeningPhase::Failed, "{}", current.problem);
            (current.phase == OpeningPhase::Open).then_some(current)
        })
        .await
    }
}

fn expect_problem<T>(result: Result<T, quorate_core::error::CoreError>) -> Problem {
    Problem::from(result.err().expect("refused"))
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_checks_that_the_restored_content_matches() {
    let fixture = OpenedSnapshotFixture::new().await;
    for n in 0..50 {
        fixture.put(&format!("/a/{n}"), "x").await;
    }
    let live = content(&fixture.etcd.client(0), None).await.expect("content");
    let snapshot = fixture.snapshot("one.db").await;
    fixture.put("/a/0", "changed later").await;
    let first = fixture.run_drill(&snapshot.id).await;
    assert_eq!((first.problem.as_str(), first.content.as_ref()), ("", Some(&live.content)));
    assert!(first.recovered_millis.is_some_and(|millis| millis > JsonU64(0)));
    let stored = fixture.store.snapshot(&snapshot.id).await.expect("read").expect("there");
    assert_eq!(
        (stored.content, stored.revision),
        (Some(live.content.clone()), Some(live.revision)),
        "noted for the next"
    );
    assert_eq!(fixture.run_drill(&snapshot.id).await.problem, "");

    let other = ContentSummary { digest: "ab".repeat(32), ..live.content };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.set_snapshot_content(&snapshot.id, None, Some(&other), "").await.expect("set");
    tx.commit().await.expect("commit");
    assert!(fixture.run_drill(&snapshot.id).await.problem.contains("checksum"));
    let missing = fixture.snapshot("gone.db").await;
    let vault = fixture.dir.path().join("vault/gone.db");
    std::fs::remove_file(vault).expect("removed");
    assert!(!fixture.run_drill(&missing.id).await.problem.is_empty());

    let view = fixture.permit::<act::ViewSnapshots>(&Actor::cli(), Scope::Global).await;
    let drills = fixture.console.backups.drills(&view, Some(&fixture.cluster())).await.expect("drills");
    assert_eq!(drills.iter().map(|drill| drill.problem.is_empty()).collect::<Vec<_>>(), [false, false, true, true]);
    let scratch_dir = fixture.dir.path().join("throwaway");
    let is_empty = async || std::fs::read_dir(&scratch_dir).expect("read").count() == 0;
    until(SETTLE_TIMEOUT, "nothing is left on the disk", is_empty).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn opened_snapshot_is_read_only_and_supports_browse_compare_and_import() {
    let fixture = OpenedSnapshotFixture::new().await;
    let cli = Actor::cli();
    for key in ["/app/a", "/app/ab", "/app/b", "/registry/secrets/x"] {
        fixture.put(key, "then").await;
    }
    let snapshot = fixture.snapshot("one.db").await;
    fixture.put("/app/a", "now").await;
    fixture.etcd.client(0).canary_delete(b"/app/b", CALL_TIMEOUT).await.expect("deleted");
    let open = fixture.open_snapshot(&snapshot.id).await;
    let read = fixture.permit::<act::ReadSnapshots>(&cli, Scope::Global).await;
    let reopened = fixture.console.keys.open_snapshot(&read, &snapshot.id).await.expect("the same");
    assert_eq!((reopened.id.clone(), open.bytes, open.revision.is_some()), (open.id.clone(), snapshot.bytes, true));

    let view_keys = fixture.permit::<act::ViewKeys>(&cli, Scope::Cluster(open.id.clone())).await;
    let query = KeyQuery {
        prefix: Key::default(),
        separator: Key::raw("/"),
        after: None,
        revision: None,
        limit: 10,
        descending: false,
    };
    let page = fixture.console.keys.keys_page(&view_keys, &query).await.expect("a page");
    let names: Vec<String> = page.entries.iter().map(|entry| entry.name.to_string()).collect();
    assert_eq!((names.join(" "), page.keys), ("/app/ /registry/".into(), Some(JsonU64(4))));
    let search = KeySearch { pattern: "pp/b".into(), ..KeySearch::default() };
    let results = fixture.console.keys.search_keys(&view_keys, &search).await.expect("searched");
    let results: Vec<String> = results.hits.iter().map(|hit| hit.key.to_string()).collect();
    assert_eq!(results, ["/app/b"], "which the cluster has no more");
    let key_scope = |key: &str| Scope::Keys(open.id.clone(), key.into());
    let value_permit = fixture.permit::<act::ReadValues>(&cli, key_scope("/app/a")).await;
    let value = ValueQuery { key: Key::raw("/app/a"), revision: None, form: None, all: false, reveal: false };
    assert_eq!(fixture.console.keys.value(&value_permit, &value).await.expect("the value").text, "then");
    let secret = fixture.permit::<act::ReadValues>(&cli, key_scope("/registry/secrets/x")).await;
    let masked = ValueQuery { key: Key::raw("/registry/secrets/x"), ..value };
    assert!(fixture.console.keys.value(&secret, &masked).await.expect("masked").masked, "as in its cluster");

    let snapshot_permit = fixture.permit::<act::ReadValues>(&cli, key_scope("/app/")).await;
    let cluster_permit =
        fixture.permit::<act::ReadValues>(&cli, Scope::Keys(fixture.cluster(), b"/app/".to_vec())).await;
    let compare = CompareQuery { prefix: Key::raw("/app/"), other: Some(fixture.cluster()), ..CompareQuery::default() };
    let page = fixture.console.keys.compare_keys(&snapshot_permit, &cluster_permit, &compare).await.expect("compared");
    let diff: Vec<_> = page.differences.iter().map(|diff| (diff.key.to_string(), diff.kind)).collect();
    assert_eq!(diff, [("a".into(), DifferenceKind::Differs), ("b".into(), DifferenceKind::OnlyHere)]);

    let write = fixture.permit::<act::WriteKeys>(&cli, Scope::Cluster(fixture.cluster())).await;
    for (prefix, exact, keys, expected) in [("/app/a", true, 1, (0, 1, 0)), ("/app/", false, 3, (1, 1, 1))] {
        let from = fixture.permit::<act::ReadValues>(&cli, key_scope(prefix)).await;
        let take = ExtractKeysRequest { cluster: fixture.cluster(), prefix: Key::raw(prefix), exact };
        let file = fixture.console.keys.keys_from_snapshot(&from, &write, &take).await.expect("kept");
        assert_eq!(file.keys, JsonU64(keys));
        let preview_query = PreviewQuery { mode: ImportMode::Overwrite, ..PreviewQuery::default() };
        let preview = fixture.console.keys.preview_import(&write, &file.id, &preview_query).await.expect("a preview");
        assert_eq!((preview.adds.0, preview.changes.0, preview.same.0), expected, "{prefix}");
    }

    let put = fixture.console.auth.permit::<act::WriteKeys>(&cli, key_scope("/app/a")).await;
    assert!(expect_problem(put).title.contains("read-only"));
    for role in [Role::Viewer, Role::Operator] {
        let anna = BulkFixture::actor(role, Vec::new());
        let names = fixture.console.auth.permit::<act::ViewKeys>(&anna, Scope::Cluster(open.id.clone())).await;
        assert_eq!(expect_problem(names).kind, ProblemKind::Forbidden, "{role}");
    }
    fixture.console.keys.close_snapshot(&read, &open.id).await.expect("closed");
    assert_eq!(expect_problem(fixture.console.keys.keys_page(&view_keys, &query).await).kind, ProblemKind::NotFound);
    let scratch_dir = fixture.dir.path().join("throwaway");
    until(SETTLE_TIMEOUT, "its etcd is gone", async || std::fs::read_dir(&scratch_dir).expect("read").count() == 0)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_interrupted_by_a_console_stop_is_reported() {
    let fixture = OpenedSnapshotFixture::new().await;
    let drill = Drill {
        id: DrillId::from_random([3; 10]),
        snapshot: SnapshotId::from_random([3; 10]),
        snapshot_name: "one.db".into(),
        cluster: Some(fixture.cluster()),
        at: Timestamp(1),
        actor: "anna".into(),
        ..quorate_domain::fixtures::drill()
    };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_drill(&drill).await.expect("inserted");
    tx.commit().await.expect("commit");
    fixture.console.stop().await;
    let config = quorate_core::Config::new(fixture.dir.path().to_owned());
    let restarted = Console::new(fixture.store.clone(), Arc::new(SystemClock), config);
    restarted.start().await.expect("up");
    let finished = fixture.wait_for_drill(&drill.id).await;
    assert!(
        finished.cancelled && finished.problem.contains("console stopped during the drill"),
        "its snapshot is gone: {finished:?}"
    );
    restarted.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_the_console_removes_the_plaintext_of_opened_snapshots() {
    let fixture = OpenedSnapshotFixture::new().await;
    fixture.put("/secret", "in clear").await;
    let snapshot = fixture.snapshot("one.db").await;
    fixture.open_snapshot(&snapshot.id).await;
    let scratch_dir = fixture.dir.path().join("throwaway");
    assert_eq!(std::fs::read_dir(&scratch_dir).expect("read").count(), 1);
    fixture.console.stop().await;
    assert_eq!(std::fs::read_dir(&scratch_dir).expect("read").count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_content_verification_restarts_with_the_console() {
    let fixture = OpenedSnapshotFixture::new().await;
    fixture.put("/a", "x").await;
    // The snapshot is good, but its content has not been verified.
    let snapshot = fixture.snapshot("one.db").await;
    fixture.console.stop().await;
    let config = quorate_core::Config::new(fixture.dir.path().to_owned());
    let restarted = Console::new(fixture.store.clone(), Arc::new(SystemClock), config);
    restarted.start().await.expect("up");
    let content = until_some(SETTLE_TIMEOUT, "it was gone through", async || {
        fixture.store.snapshot(&snapshot.id).await.expect("read").expect("a row").content
    })
    .await;
    assert_eq!(
        content,
        quorate_etcd::content(&fixture.etcd.client(0), None).await.map(|state| state.content).expect("content")
    );
    restarted.stop().await;
}
