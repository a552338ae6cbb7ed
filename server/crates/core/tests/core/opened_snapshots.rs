//! Restore drills and opened snapshots against real etcd processes.

use crate::support::keys::{key_query, value_query};
use crate::support::snapshots::download_database;
use crate::support::{Fixture, actor, expect_problem};
use quorate_core::{Actor, act};
use quorate_domain::backups::snapshots::{
    ContentSummary, Drill, ExtractKeysRequest, NewDrill, OpenedSnapshot, OpeningPhase, Snapshot, SnapshotState,
};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    CompareQuery, DifferenceKind, ImportMode, Key, KeyQuery, KeySearch, PreviewQuery, ValueQuery,
};
use quorate_domain::{DrillId, ProblemKind, Role, Scope, SnapshotId, Timestamp};
use quorate_etcd::content;
use quorate_testkit::etcd::{CALL_TIMEOUT, SETTLE_TIMEOUT, VERSION};
use quorate_testkit::until::{until, until_some};
use sha2::{Digest, Sha256};

impl Fixture {
    /// Takes a snapshot of the cluster and stores it as a good snapshot in the default local backup storage.
    async fn snapshot(&self, name: &str) -> Snapshot {
        let bytes = download_database(&self.etcd.client(0)).await;
        let mut id = [0; 10];
        id.copy_from_slice(&Sha256::digest(name)[..10]);
        let snapshot = Snapshot {
            id: SnapshotId::from_random(id),
            vault: self.vault().await.id,
            cluster: Some(self.id.clone()),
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
        self.insert_good_snapshot(&snapshot, &bytes).await;
        snapshot
    }

    async fn run_drill(&self, id: &SnapshotId) -> Drill {
        let permit = self.global_permit::<act::TakeSnapshots>().await;
        let started = self.console.backups.start_drill(&permit, id, &NewDrill::default()).await.unwrap();
        assert!(started.ended_at.is_none() && started.problem.is_empty());
        self.wait_for_drill_by_id(&started.id).await
    }

    async fn wait_for_drill_by_id(&self, id: &DrillId) -> Drill {
        let permit = self.global_permit::<act::ViewSnapshots>().await;
        let finished =
            async || self.console.backups.get_drill(&permit, id).await.ok().filter(|drill| drill.ended_at.is_some());
        until_some(SETTLE_TIMEOUT, "the drill ends", finished).await
    }

    async fn open_snapshot(&self, id: &SnapshotId) -> OpenedSnapshot {
        let permit = self.global_permit::<act::ReadSnapshots>().await;
        let started = self.console.keys.open_snapshot(&permit, id).await.unwrap();
        until_some(SETTLE_TIMEOUT, "the snapshot is open", async || {
            let current = self.console.keys.opened_snapshot(&permit, &started.id).await.unwrap();
            assert_ne!(current.phase, OpeningPhase::Failed, "{}", current.problem);
            (current.phase == OpeningPhase::Open).then_some(current)
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_drill_compares_the_restored_keys_with_the_recorded_checksum() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for n in 0..50 {
        fixture.put(&format!("/a/{n}"), "x").await;
    }
    let live_state = content(&fixture.etcd.client(0), None).await.unwrap();
    let snapshot = fixture.snapshot("one.db").await;
    fixture.put("/a/0", "changed later").await;
    let first = fixture.run_drill(&snapshot.id).await;
    assert_eq!((first.problem.as_str(), first.content.as_ref()), ("", Some(&live_state.content)));
    assert!(first.recovered_millis.is_some_and(|millis| millis > JsonU64(0)));
    let stored = fixture.row(&snapshot.id).await;
    assert_eq!(
        (stored.content, stored.revision),
        (Some(live_state.content.clone()), Some(live_state.revision)),
        "the drill stores the content summary"
    );
    assert_eq!(fixture.run_drill(&snapshot.id).await.problem, "");

    let other = ContentSummary { digest: "ab".repeat(32), ..live_state.content };
    fixture.commit(async |tx| tx.set_snapshot_content(&snapshot.id, None, Some(&other), "").await).await;
    assert!(fixture.run_drill(&snapshot.id).await.problem.contains("checksum"));
    let missing = fixture.snapshot("gone.db").await;
    let vault = fixture.dir.path().join("vault/gone.db");
    std::fs::remove_file(vault).unwrap();
    assert!(!fixture.run_drill(&missing.id).await.problem.is_empty());

    let view = fixture.global_permit::<act::ViewSnapshots>().await;
    let drills = fixture.console.backups.drills(&view, Some(&fixture.id)).await.unwrap();
    assert_eq!(drills.iter().map(|drill| drill.problem.is_empty()).collect::<Vec<_>>(), [false, false, true, true]);
    let scratch_dir = fixture.dir.path().join("throwaway");
    let is_empty = async || std::fs::read_dir(&scratch_dir).unwrap().count() == 0;
    until(SETTLE_TIMEOUT, "the scratch directory is empty", is_empty).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn opened_snapshot_is_read_only_and_supports_browse_compare_and_import() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for key in ["/app/a", "/app/ab", "/app/b", "/registry/secrets/x"] {
        fixture.put(key, "then").await;
    }
    let snapshot = fixture.snapshot("one.db").await;
    fixture.put("/app/a", "now").await;
    fixture.etcd.client(0).canary_delete(b"/app/b", CALL_TIMEOUT).await.unwrap();
    let open = fixture.open_snapshot(&snapshot.id).await;
    let read = fixture.global_permit::<act::ReadSnapshots>().await;
    let reopened = fixture.console.keys.open_snapshot(&read, &snapshot.id).await.unwrap();
    assert_eq!((reopened.id.clone(), open.bytes, open.revision.is_some()), (open.id.clone(), snapshot.bytes, true));

    let view_keys = fixture.permit_as::<act::ViewKeys>(&Actor::cli(), Scope::Cluster(open.id.clone())).await;
    let query = KeyQuery { limit: 10, ..key_query("") };
    let page = fixture.console.keys.keys_page(&view_keys, &query).await.unwrap();
    let names: Vec<String> = page.entries.iter().map(|entry| entry.name.to_string()).collect();
    assert_eq!((names.join(" "), page.keys), ("/app/ /registry/".into(), Some(JsonU64(4))));
    let search = KeySearch { pattern: "pp/b".into(), ..KeySearch::default() };
    let results = fixture.console.keys.search_keys(&view_keys, &search).await.unwrap();
    let results: Vec<String> = results.hits.iter().map(|hit| hit.key.to_string()).collect();
    assert_eq!(results, ["/app/b"], "the key exists only in the snapshot");
    let key_scope = |key: &str| Scope::Keys(open.id.clone(), key.into());
    let value_permit = fixture.permit_as::<act::ReadValues>(&Actor::cli(), key_scope("/app/a")).await;
    let value = value_query("/app/a", false);
    assert_eq!(fixture.console.keys.value(&value_permit, &value).await.unwrap().text, "then");
    let secret = fixture.permit_as::<act::ReadValues>(&Actor::cli(), key_scope("/registry/secrets/x")).await;
    let masked = ValueQuery { key: Key::raw("/registry/secrets/x"), ..value };
    assert!(fixture.console.keys.value(&secret, &masked).await.unwrap().masked, "the cluster's masking applies");

    let snapshot_permit = fixture.permit_as::<act::ReadValues>(&Actor::cli(), key_scope("/app/")).await;
    let cluster_permit =
        fixture.permit_as::<act::ReadValues>(&Actor::cli(), Scope::Keys(fixture.id.clone(), b"/app/".to_vec())).await;
    let compare =
        CompareQuery { prefix: Key::raw("/app/"), other: Some(fixture.id.clone()), ..CompareQuery::default() };
    let page = fixture.console.keys.compare_keys(&snapshot_permit, &cluster_permit, &compare).await.unwrap();
    let diff: Vec<_> = page.differences.iter().map(|diff| (diff.key.to_string(), diff.kind)).collect();
    assert_eq!(diff, [("a".into(), DifferenceKind::Differs), ("b".into(), DifferenceKind::OnlyHere)]);

    let write = fixture.permit::<act::WriteKeys>().await;
    for (prefix, exact, keys, expected) in [("/app/a", true, 1, (0, 1, 0)), ("/app/", false, 3, (1, 1, 1))] {
        let from = fixture.permit_as::<act::ReadValues>(&Actor::cli(), key_scope(prefix)).await;
        let take = ExtractKeysRequest { cluster: fixture.id.clone(), prefix: Key::raw(prefix), exact, revision: None };
        let file = fixture.console.keys.keys_from_snapshot(&from, &write, &take).await.unwrap();
        assert_eq!(file.keys, JsonU64(keys));
        let preview_query = PreviewQuery { mode: ImportMode::Overwrite, ..PreviewQuery::default() };
        let preview = fixture.console.keys.preview_import(&write, &file.id, &preview_query).await.unwrap();
        assert_eq!((preview.adds.0, preview.changes.0, preview.same.0), expected, "{prefix}");
    }

    // Each revision from 2 on created one key.
    let revision = Some(JsonU64(2));
    let take = ExtractKeysRequest { cluster: fixture.id.clone(), prefix: Key::raw("/app/"), exact: false, revision };
    let earlier = fixture.console.keys.keys_from_snapshot(&snapshot_permit, &write, &take).await.unwrap();
    assert_eq!(earlier.keys, JsonU64(1));

    let put = fixture.console.auth.permit::<act::WriteKeys>(&Actor::cli(), key_scope("/app/a")).await;
    assert!(expect_problem(put).title.contains("read-only"));
    for role in [Role::Viewer, Role::Operator] {
        let anna = actor(role, Vec::new());
        let names = fixture.console.auth.permit::<act::ViewKeys>(&anna, Scope::Cluster(open.id.clone())).await;
        assert_eq!(expect_problem(names).kind, ProblemKind::Forbidden, "{role}");
    }
    fixture.console.keys.close_snapshot(&read, &open.id).await.unwrap();
    assert_eq!(expect_problem(fixture.console.keys.keys_page(&view_keys, &query).await).kind, ProblemKind::NotFound);
    let scratch_dir = fixture.dir.path().join("throwaway");
    until(SETTLE_TIMEOUT, "the temporary etcd is removed", async || {
        std::fs::read_dir(&scratch_dir).unwrap().count() == 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_interrupted_by_a_console_stop_is_reported() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    let drill = Drill {
        id: DrillId::from_random([3; 10]),
        snapshot: SnapshotId::from_random([3; 10]),
        snapshot_name: "one.db".into(),
        cluster: Some(fixture.id.clone()),
        at: Timestamp(1),
        actor: "anna".into(),
        ..quorate_domain::fixtures::drill()
    };
    fixture.commit(async |tx| tx.insert_drill(&drill).await).await;
    let fixture = fixture.restart().await;
    let finished = fixture.wait_for_drill_by_id(&drill.id).await;
    assert!(finished.cancelled && finished.problem.contains("console stopped during the drill"), "{finished:?}");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_the_console_removes_the_plaintext_of_opened_snapshots() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    fixture.put("/secret", "in clear").await;
    let snapshot = fixture.snapshot("one.db").await;
    fixture.open_snapshot(&snapshot.id).await;
    let scratch_dir = fixture.dir.path().join("throwaway");
    assert_eq!(std::fs::read_dir(&scratch_dir).unwrap().count(), 1);
    fixture.console.stop().await;
    assert_eq!(std::fs::read_dir(&scratch_dir).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_content_verification_restarts_with_the_console() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    fixture.put("/a", "x").await;
    // The snapshot is good, but its content has not been verified.
    let snapshot = fixture.snapshot("one.db").await;
    let fixture = fixture.restart().await;
    let content = fixture.wait_for_content_verification(&snapshot.id).await.content.unwrap();
    assert_eq!(content, quorate_etcd::content(&fixture.etcd.client(0), None).await.map(|state| state.content).unwrap());
    fixture.console.stop().await;
}
