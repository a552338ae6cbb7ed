//! `undo_changes` on a cluster with continuous backup.

use super::{ClusterFixture, error_field};
use quorate_domain::Role;
use quorate_etcd::{GuardedTxn, PutLease, Range, RangeEnd, Write};
use quorate_testkit::etcd::{CALL_TIMEOUT, SETTLE_TIMEOUT};
use quorate_testkit::json::{ValueExt, start_request_body};
use quorate_testkit::until::{until, until_some};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// etcd's default `--max-request-bytes`.
const MAX_REQUEST_BYTES: usize = 1_572_864;

fn put(key: &str, value: &str) -> Write {
    Write::Put { key: key.into(), value: value.into(), lease: PutLease::None }
}

fn delete(key: &str) -> Write {
    Write::Delete { key: key.into() }
}

impl ClusterFixture {
    /// Commits `writes` directly in etcd and returns their revision.
    pub(super) async fn write_in_etcd(&self, writes: Vec<Write>) -> i64 {
        let change = GuardedTxn { guards: Vec::new(), writes };
        self.etcd.client(0).guarded_txn(&change, CALL_TIMEOUT).await.expect("written").revision
    }

    pub(super) async fn enable_continuous_backup(&self) {
        let path = format!("/clusters/{}/continuous-backup", self.cluster);
        self.admin.call_ok(Method::PUT, &path, json!({"enabled": true})).await;
        until(SETTLE_TIMEOUT, "the first window exists", async || {
            self.admin.get(&path).await["windows"][0].is_object()
        })
        .await;
    }

    pub(super) async fn wait_until_recorded(&self, revision: i64) {
        // A request to `/changes` makes continuous backup flush its change log.
        let revision = revision.to_string();
        let query = [("from_revision", revision.as_str()), ("to_revision", revision.as_str())];
        until(SETTLE_TIMEOUT, "the revision is recorded", async || {
            self.query(Role::Admin, Method::GET, "/changes", &query).await.0 == StatusCode::OK
        })
        .await;
    }

    pub(super) fn undo_params(&self, from: i64, to: i64, prefix: &str) -> Value {
        let (from, to) = (from.to_string(), to.to_string());
        json!({"cluster": self.cluster, "from_revision": from, "to_revision": to, "prefix": prefix})
    }

    /// Starts `plan` and returns the operation's ID.
    async fn start_undo(&self, plan: &Value) -> String {
        self.admin.post("/operations", start_request_body("undo_changes", plan)).await["operation"]
            .expect_str()
            .to_owned()
    }

    async fn wait_for_undo(&self, operation: &str, state: &str) -> Value {
        let path = format!("/operations/{operation}");
        until_some(SETTLE_TIMEOUT, state, async || {
            Some(self.admin.get(&path).await).filter(|detail| detail["summary"]["state"] == state)
        })
        .await
    }

    /// Lists the keys under `/app` as `key=value`, with a `*` for a leased key.
    async fn format_app_keys(&self) -> String {
        let range = Range { from: b"/app".to_vec(), end: RangeEnd::of_prefix(b"/app"), ..Range::default() };
        let mut entries = Vec::new();
        for pair in self.etcd.client(0).range(&range, CALL_TIMEOUT).await.expect("keys").pairs {
            let (key, value) = (String::from_utf8_lossy(&pair.key), String::from_utf8_lossy(&pair.value));
            entries.push(format!("{key}={value}{}", if pair.lease == 0 { "" } else { "*" }));
        }
        entries.join(" ")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_reverts_a_revision_range_but_skips_leased_keys_and_keys_changed_later() {
    let fixture = ClusterFixture::new(1).await;
    let lease = fixture.etcd.client(0).grant_lease(600, CALL_TIMEOUT).await.expect("a lease");
    let lock = Write::Put { key: "/app/lock".into(), value: "old".into(), lease: PutLease::Id(lease) };
    let keys = ["/app/again", "/app/deleted", "/app/later", "/app/overwritten", "/apple"];
    fixture.write_in_etcd(keys.into_iter().map(|key| put(key, "old")).chain([lock]).collect()).await;
    fixture.enable_continuous_backup().await;
    let from = fixture.write_in_etcd(vec![delete("/app/again"), delete("/app/deleted"), delete("/app/lock")]).await;
    let keys = ["/app/created", "/app/later", "/app/overwritten", "/apple"];
    let to = fixture.write_in_etcd(keys.into_iter().map(|key| put(key, "bad")).collect()).await;
    fixture.write_in_etcd(vec![put("/app/again", "new"), put("/app/later", "new")]).await;
    let last = fixture.write_in_etcd(vec![delete("/app/again")]).await;
    fixture.wait_until_recorded(last).await;
    let keys_before_undo = fixture.format_app_keys().await;

    let mut params = fixture.undo_params(from, to, "/app/");
    let request = json!({"kind": "undo_changes", "params": params});
    assert_eq!(fixture.send_as(Role::Operator, Method::POST, "/plans", &request).await.0, StatusCode::FORBIDDEN);
    let request = json!({"kind": "undo_changes", "params": fixture.undo_params(to, from, "/app/")});
    assert_eq!(error_field(&fixture.admin.try_post("/plans", request).await.1), "from_revision");
    let plan = fixture.admin.plan("undo_changes", params.clone()).await;
    let counts = "1 to recreate, 1 to overwrite, 1 to delete, 2 to skip (changed later), 1 to skip (leased)";
    assert!(plan["checks"].items().any(|check| check["answer"] == counts), "{plan}");
    let operation = fixture.start_undo(&plan).await;
    fixture.admin.wait_until_done(&operation).await;
    assert_eq!(fixture.format_app_keys().await, "/app/deleted=old /app/later=new /app/overwritten=old /apple=bad");
    let output = fixture.wait_for_undo(&operation, "done").await["output"].to_string();
    assert!(output.contains(&format!("wrote revisions {} to {}", last + 1, last + 2)), "{output}");

    fixture.wait_until_recorded(last + 2).await;
    fixture.admin.run("undo_changes", fixture.undo_params(last + 1, last + 2, "/app/")).await;
    assert_eq!(fixture.format_app_keys().await, keys_before_undo, "a finished undo can be undone");

    params["include_leased"] = json!(true);
    fixture.admin.run("undo_changes", params).await;
    assert_eq!(
        fixture.format_app_keys().await,
        keys_before_undo.replace("/app/overwritten", "/app/lock=old* /app/overwritten")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_undo_rolls_back_its_writes() {
    let fixture = ClusterFixture::new(1).await;
    // The undo transaction contains the key twice, in its comparison and in its write. This put therefore fits etcd's
    // request size limit, but its undo, which is in the last batch, does not.
    let large = format!("/app/{}", "z".repeat(1000));
    fixture.write_in_etcd(vec![put(&large, &"x".repeat(MAX_REQUEST_BYTES - 1500))]).await;
    fixture.write_in_etcd(vec![put("/app/a", "old"), put("/app/b", "old"), put("/app/c", "old")]).await;
    fixture.enable_continuous_backup().await;
    let accidental_writes =
        vec![delete("/app/a"), put("/app/b", "bad"), put("/app/c", "bad"), put("/app/d", "bad"), delete(&large)];
    let revision = fixture.write_in_etcd(accidental_writes).await;
    fixture.wait_until_recorded(revision).await;

    let plan = fixture.admin.plan("undo_changes", fixture.undo_params(revision, revision, "/app/")).await;
    let operation = fixture.start_undo(&plan).await;
    fixture.wait_for_undo(&operation, "stuck").await;
    assert_eq!(fixture.format_app_keys().await, "/app/a=old /app/b=old /app/c=old");
    fixture.write_in_etcd(vec![put("/app/c", "new")]).await;
    fixture.admin.post(&format!("/operations/{operation}/undo"), json!({})).await;
    fixture.wait_for_undo(&operation, "unwound").await;
    assert_eq!(fixture.format_app_keys().await, "/app/b=bad /app/c=new /app/d=bad");
}
