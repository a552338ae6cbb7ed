//! Kills the console process during bulk key operations and restarts it. Every key must end up correct and be written
//! only once, and the file of saved keys must be complete.

use crate::support::start_process;
use quorate_etcd::{GuardedTxn, Pair, PutLease, Range, RangeEnd, Write};
use quorate_testkit::app::{App, text};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::json::{ReplyExt, ValueExt};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tempfile::TempDir;

/// The number of test keys. It is large enough that the operation is still running when the test kills the console.
const KEY_COUNT: usize = 20_000;
/// Keys per transaction.
const KEYS_PER_TXN: usize = 100;
/// Keys per range response.
const KEYS_PER_PAGE: i64 = 5000;

/// A console in a separate process, with a single-member cluster.
struct CrashFixture {
    app: App,
    etcd: EtcdCluster,
    cluster: String,
    _dir: TempDir,
}

impl CrashFixture {
    async fn new() -> Self {
        let etcd = EtcdCluster::start(1).await;
        let (_dir, app) = start_process(&[]).await;
        let params = json!({"name": "orders", "endpoint": etcd.member(0).client_url(), "daily_backup": false});
        app.run("adopt_cluster", params).await;
        let cluster = text(&app.get("/clusters").await[0]["id"]);
        Self { app, etcd, cluster, _dir }
    }

    /// Creates every `step`th key under `prefix`. Keys and values contain non-UTF-8 bytes.
    async fn create_keys(&self, prefix: &str, step: usize, value_prefix: &str) {
        let client = self.etcd.client(0);
        let numbers: Vec<usize> = (0..KEY_COUNT).step_by(step).collect();
        for batch in numbers.chunks(KEYS_PER_TXN) {
            let put = |n: &usize| {
                let key = [prefix.as_bytes(), format!("{n:05}").as_bytes(), b"\0\xff"].concat();
                let value = [value_prefix.as_bytes(), n.to_string().as_bytes(), b"\n\xff\0"].concat();
                Write::Put { key, value, lease: PutLease::None }
            };
            let change = GuardedTxn { guards: Vec::new(), writes: batch.iter().map(put).collect() };
            client.guarded_txn(&change, CALL_TIMEOUT).await.expect("written");
        }
    }

    async fn pairs(&self, prefix: &str) -> Vec<Pair> {
        let (client, end) = (self.etcd.client(0), RangeEnd::of_prefix(prefix.as_bytes()));
        let mut pairs: Vec<Pair> = Vec::new();
        loop {
            let from = pairs.last().map_or(prefix.as_bytes().to_vec(), |last| [last.key.as_slice(), b"\0"].concat());
            let range = Range { from, end: end.clone(), limit: KEYS_PER_PAGE, ..Range::default() };
            let page = client.range(&range, CALL_TIMEOUT).await.expect("page");
            pairs.extend(page.pairs);
            if !page.more {
                return pairs;
            }
        }
    }

    /// Returns the values under `prefix` by key suffix, and each key's version, which counts its writes.
    async fn values_and_versions(&self, prefix: &str) -> (BTreeMap<Vec<u8>, Vec<u8>>, Vec<i64>) {
        let pairs = self.pairs(prefix).await;
        let versions = pairs.iter().map(|pair| pair.version).collect();
        (pairs.into_iter().map(|pair| (pair.key[prefix.len()..].to_vec(), pair.value)).collect(), versions)
    }

    async fn count(&self, prefix: &str) -> usize {
        let (from, end) = (prefix.as_bytes().to_vec(), RangeEnd::of_prefix(prefix.as_bytes()));
        let range = Range { from, end, count_only: true, ..Range::default() };
        usize::try_from(self.etcd.client(0).range(&range, CALL_TIMEOUT).await.expect("count").count)
            .expect("small number")
    }

    /// Kills the console when the key count has moved a fifth of the way from `before` to `after`, and asserts that the
    /// operation is unfinished. A fifth leaves enough changed keys to also kill the console during the rollback.
    async fn kill_midway(&mut self, prefix: &str, before: usize, after: usize) {
        let changes_before_kill = (before.abs_diff(after) / 5).max(1);
        let progress = async { while self.count(prefix).await.abs_diff(before) < changes_before_kill {} };
        tokio::time::timeout(SETTLE_TIMEOUT, progress).await.expect("progress");
        self.app.kill().await;
        let current = self.count(prefix).await;
        assert!(current != before && current != after, "killed at {current} of {before} to {after}");
    }

    async fn start_operation(&self, kind: &str, mut params: Value) -> String {
        params["cluster"] = json!(self.cluster);
        self.app.start_operation(kind, params).await
    }

    async fn restart_and_finish(&mut self, operation: &str) {
        self.app.launch().await;
        let detail = self.app.wait_done(operation, SETTLE_TIMEOUT).await;
        let log = detail["log"].as_array().expect("log");
        let starts = log.iter().filter(|entry| entry["kind"] == "started").count();
        let steps = detail["steps"].as_array().expect("steps").len();
        assert!(starts > steps, "the interrupted step must restart: {log:?}");
    }

    /// Restarts the console while etcd is down, asserts that the operation pauses, and then starts etcd again.
    async fn restart_with_etcd_down(&mut self, operation: &str) {
        self.etcd.member_mut(0).kill();
        self.app.launch().await;
        let detail = self.app.wait_and_assert_state(operation, "stuck").await;
        assert_eq!(detail["choices"], json!(["retry", "undo", "hand_over"]));
        self.etcd.member_mut(0).run();
        self.etcd.wait_for_leader_among(&[0]).await;
    }

    /// Returns the ID and key count of the only key export whose reason starts with `reason`.
    async fn find_key_export(&self, reason: &str) -> (String, Value) {
        let files = self.app.get(&format!("/clusters/{}/keys/files", self.cluster)).await;
        let matches_reason =
            |file: &&Value| file["why"].as_str().is_some_and(|stored_reason| stored_reason.starts_with(reason));
        let files: Vec<&Value> = files.items().filter(matches_reason).collect();
        assert_eq!(files.len(), 1, "{reason}: {files:?}");
        (text(&files[0]["id"]), files[0]["keys"].clone())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_key_deletion_and_import_resume_after_a_console_crash() {
    let mut fixture = CrashFixture::new().await;
    fixture.create_keys("/app/", 1, "value ").await;
    fixture.create_keys("/apple/", KEY_COUNT, "stays ").await;
    let (expected, _) = fixture.values_and_versions("/app/").await;
    assert_eq!(expected.len(), KEY_COUNT);

    let operation = fixture.start_operation("delete_keys", json!({"prefix": "/app/"})).await;
    fixture.kill_midway("/app/", KEY_COUNT, 0).await;
    fixture.restart_and_finish(&operation).await;
    assert_eq!((fixture.count("/app/").await, fixture.count("/apple/").await), (0, 1));
    let (file, key_count) = fixture.find_key_export(&format!("before delete_keys {operation}")).await;
    assert_eq!(key_count, KEY_COUNT.to_string(), "the saved file is incomplete");

    let operation = fixture.start_operation("import_keys", json!({"file": file, "mode": "skip"})).await;
    fixture.kill_midway("/app/", 0, KEY_COUNT).await;
    fixture.restart_and_finish(&operation).await;
    let (actual, versions) = fixture.values_and_versions("/app/").await;
    assert!(actual == expected);
    assert!(versions.iter().all(|version| *version == 1), "a key was written twice");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_key_deletion_rolls_back_across_two_console_crashes() {
    let mut fixture = CrashFixture::new().await;
    fixture.create_keys("/app/", 1, "value ").await;
    let (expected, _) = fixture.values_and_versions("/app/").await;
    let operation = fixture.start_operation("delete_keys", json!({"prefix": "/app/"})).await;
    fixture.kill_midway("/app/", KEY_COUNT, 0).await;
    fixture.restart_with_etcd_down(&operation).await;
    let remaining = fixture.count("/app/").await;
    fixture.app.apply_action(&operation, "undo").await;
    fixture.kill_midway("/app/", remaining, KEY_COUNT).await;
    fixture.app.launch().await;
    fixture.app.wait_and_assert_state(&operation, "unwound").await;
    let (actual, versions) = fixture.values_and_versions("/app/").await;
    assert!(actual == expected);
    assert!(versions.iter().all(|version| *version == 1), "a key was written twice");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_key_copy_finishes_or_rolls_back_after_a_console_crash() {
    let mut fixture = CrashFixture::new().await;
    fixture.create_keys("/from/", 1, "new ").await;
    for prefix in ["/ends/", "/back/"] {
        fixture.create_keys(prefix, 2, "was there ").await;
    }
    let (expected, _) = fixture.values_and_versions("/from/").await;
    let (before, _) = fixture.values_and_versions("/back/").await;
    let copy = |to: &str, fixture: &CrashFixture| json!({"from": fixture.cluster, "prefix": "/from/", "to_prefix": to, "mode": "overwrite"});

    let operation = fixture.start_operation("copy_keys", copy("/ends/", &fixture)).await;
    fixture.kill_midway("/ends/", KEY_COUNT / 2, KEY_COUNT).await;
    fixture.restart_and_finish(&operation).await;
    let (actual, versions) = fixture.values_and_versions("/ends/").await;
    assert!(actual == expected);
    let wrong_version = versions.iter().enumerate().find(|(n, version)| **version != if n % 2 == 0 { 2 } else { 1 });
    assert_eq!(wrong_version, None, "each key is written once");
    assert_eq!(fixture.find_key_export(&format!("before copy_keys {operation}")).await.1, (KEY_COUNT / 2).to_string());
    assert_eq!(fixture.find_key_export(&format!("taken by copy_keys {operation}")).await.1, KEY_COUNT.to_string());

    let operation = fixture.start_operation("copy_keys", copy("/back/", &fixture)).await;
    fixture.kill_midway("/back/", KEY_COUNT / 2, KEY_COUNT).await;
    fixture.restart_with_etcd_down(&operation).await;
    let count_at_pause = fixture.count("/back/").await;
    fixture.app.apply_action(&operation, "undo").await;
    fixture.kill_midway("/back/", count_at_pause, KEY_COUNT / 2).await;
    fixture.app.launch().await;
    fixture.app.wait_and_assert_state(&operation, "unwound").await;
    let (actual, _) = fixture.values_and_versions("/back/").await;
    assert!(actual == before, "the rollback must restore the target");
    assert!(fixture.values_and_versions("/from/").await.0 == expected, "the source must not change");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_undo_changes_operation_finishes_or_rolls_back_after_a_console_crash() {
    let mut fixture = CrashFixture::new().await;
    for prefix in ["/ends/", "/back/"] {
        fixture.create_keys(prefix, 1, "value ").await;
    }
    let (expected, _) = fixture.values_and_versions("/ends/").await;
    let path = format!("/clusters/{}/continuous-backup", fixture.cluster);
    fixture.app.try_put(&path, json!({"enabled": true})).await.assert_success();
    fixture.app.wait_for(&path, |status| status["windows"][0].is_object()).await;
    let (mut pairs, mut revisions) = (fixture.pairs("/ends/").await, Vec::new());
    pairs.extend(fixture.pairs("/back/").await);
    for batch in pairs.chunks(KEYS_PER_TXN) {
        let writes = batch.iter().map(|pair| Write::Delete { key: pair.key.clone() }).collect();
        let change = GuardedTxn { guards: Vec::new(), writes };
        revisions.push(fixture.etcd.client(0).guarded_txn(&change, CALL_TIMEOUT).await.expect("deleted").revision);
    }
    let (from, to) = (revisions[0].to_string(), revisions[revisions.len() - 1].to_string());
    fixture.app.wait_for(&path, |status| status["windows"][0]["to_revision"] == to).await;
    let undo = |prefix: &str| json!({"from_revision": from, "to_revision": to, "prefix": prefix});

    let operation = fixture.start_operation("undo_changes", undo("/ends/")).await;
    fixture.kill_midway("/ends/", 0, KEY_COUNT).await;
    fixture.restart_and_finish(&operation).await;
    let (actual, versions) = fixture.values_and_versions("/ends/").await;
    assert!(actual == expected);
    assert!(versions.iter().all(|version| *version == 1), "a key was written twice");

    let operation = fixture.start_operation("undo_changes", undo("/back/")).await;
    fixture.kill_midway("/back/", 0, KEY_COUNT).await;
    fixture.restart_with_etcd_down(&operation).await;
    let count_at_pause = fixture.count("/back/").await;
    fixture.app.apply_action(&operation, "undo").await;
    fixture.kill_midway("/back/", count_at_pause, 0).await;
    fixture.app.launch().await;
    fixture.app.wait_and_assert_state(&operation, "unwound").await;
    assert_eq!((fixture.count("/back/").await, fixture.count("/ends/").await), (0, KEY_COUNT));
}
