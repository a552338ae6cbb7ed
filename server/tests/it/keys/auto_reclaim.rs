//! Automatic space reclamation in clusters without hosts.

use super::ClusterFixture;
use crate::ctl::Ctl;
use quorate_domain::Role;
use quorate_domain::json_u64::JsonU64;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT, VERSION};
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until_some;
use reqwest::Method;
use serde_json::{Value, json};

/// Writes values of the given sizes, and stops when etcd raises the NOSPACE alarm.
async fn write_until_full(etcd: &EtcdCluster, writes: impl Iterator<Item = (String, usize)>) {
    let client = etcd.client(0);
    for (key, bytes) in writes {
        let put = client.call(CALL_TIMEOUT, async move |etcd| {
            Ok(etcd.kv_client().put(key.clone(), vec![b'x'; bytes], None).await.map(drop)?)
        });
        if let Err(error) = put.await {
            assert!(error.to_string().contains("space"), "{error}");
            break;
        }
    }
}

impl ClusterFixture {
    /// A cluster whose 16 MiB quota was filled with writes to `keys` different keys.
    async fn with_full_quota(keys: usize) -> Self {
        let etcd = EtcdCluster::start_with_flags(VERSION, 3, &["--quota-backend-bytes=16777216".into()]).await;
        let fixture = Self::with_cluster(etcd, Value::Null).await;
        write_until_full(&fixture.etcd, (0..usize::MAX).map(|n| (format!("/data/{}", n % keys), 50_000))).await;
        fixture
    }

    /// Waits for a `no_space` finding with a cause, whose evidence has `text`.
    async fn explained_alarm(&self, text: &str) -> Value {
        let is_explained = |finding: &&Value| {
            finding["code"] == "no_space"
                && !finding["cause"].is_null()
                && finding["evidence"].expect_str().contains(text)
        };
        until_some(SETTLE_TIMEOUT, "the alarm is explained", async || {
            self.get("/findings", &[]).await.items().map(|status| &status["finding"]).find(is_explained).cloned()
        })
        .await
    }

    async fn enable_auto_reclaim_until(&self, is_reached: impl Fn(&Value) -> bool) -> Value {
        let path = format!("/clusters/{}/auto-reclaim", self.cluster);
        self.admin.call_ok(Method::PUT, &path, json!({"enabled": true})).await;
        until_some(SETTLE_TIMEOUT, "the job decides", async || Some(self.admin.get(&path).await).filter(&is_reached))
            .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn setting_is_off_by_default_and_ctl_switches_it() {
    let fixture = ClusterFixture::new(1).await;
    let ctl = Ctl { url: fixture.app.url(""), token: fixture.app.token(Role::Admin, false).await };
    assert_eq!(ctl.json(0, "auto-reclaim orders").await, json!({"enabled": false, "attempt": null, "blocked": ""}));
    assert_eq!(ctl.run(0, "auto-reclaim orders on").await.0.trim(), "Automatic space reclamation is on.");
    assert_eq!(ctl.json(0, "auto-reclaim orders off").await["enabled"], false);
    assert_eq!(fixture.app.audit_log().await.iter().filter(|row| row.starts_with("cluster.auto_reclaim")).count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_live_keys_that_fill_the_quota_start_nothing() {
    let fixture = ClusterFixture::with_full_quota(usize::MAX).await;
    let state = fixture.enable_auto_reclaim_until(|state| state["blocked"] != "" || !state["attempt"].is_null()).await;
    assert!(state["blocked"].expect_str().starts_with("Current keys need about"), "{state}");
    assert!(state["attempt"].is_null(), "{state}");
    assert_eq!(fixture.explained_alarm("“/data/” holds").await["fix"], "edit_settings");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_kubernetes_database_that_is_half_history_names_its_culprits_and_is_reclaimed() {
    const MIB: u64 = 1 << 20;
    let etcd = EtcdCluster::start_with_flags(VERSION, 1, &[format!("--quota-backend-bytes={}", 48 * MIB)]).await;
    let markers = ["compact_rev_key", "/registry/namespaces/kube-system"].map(|key| (key.to_owned(), 1));
    write_until_full(&etcd, markers.into_iter()).await;
    let fixture = ClusterFixture::with_cluster(etcd, Value::Null).await;

    let reports = (0..750).map(|n| (format!("/registry/wgpolicyk8s.io/policyreports/scanner/r{n}"), 20_000));
    let secrets = (0..14).map(|n| (format!("/registry/secrets/charts/s{n}"), 500_000));
    let rewrites = std::iter::repeat(("/registry/configmaps/ops/state".to_owned(), 200_000));
    write_until_full(&fixture.etcd, reports.chain(secrets).chain(rewrites)).await;

    let finding = fixture.explained_alarm("The key “/registry/configmaps/ops/state” holds").await;
    let evidence = finding["evidence"].expect_str();
    assert!(
        evidence.contains("The namespace “/registry/wgpolicyk8s.io/policyreports/scanner/” holds 14 MiB"),
        "{evidence}"
    );
    assert!(finding["fix"] == "reclaim_space" && finding["space"].is_object(), "{finding}");
    let predicted = evidence.split_once(" and leave ").and_then(|(_, rest)| rest.split_once(" MiB")).expect("a size").0;
    let predicted: u64 = predicted.parse().expect("a number");

    let state = fixture.enable_auto_reclaim_until(|state| state["blocked"] != "" || !state["attempt"].is_null()).await;
    assert_eq!(state["blocked"], "");
    fixture.admin.wait_until_done(state["attempt"]["id"].expect_str()).await;
    fixture.create_key("/after", "yes").await;
    let size = fixture.etcd.status(0).await.expect("status").status.db_size.0 / MIB;
    assert!(predicted.abs_diff(size) * 100 <= size * 15, "predicted {predicted} MiB, but got {size} MiB");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_free_pages_are_reclaimed_without_compaction_and_only_once_the_setting_is_on() {
    let fixture = ClusterFixture::with_full_quota(1).await;
    // Half of the history stays, and a second compaction makes etcd count the free pages.
    let oldest = fixture.etcd.status(0).await.expect("status").status.revision.0 / 2;
    for (member, revision) in [oldest - 1, oldest].into_iter().flat_map(|to| [(0, to), (1, to), (2, to)]) {
        fixture.etcd.client(member).compact(JsonU64(revision), CALL_TIMEOUT).await.expect("compacted");
    }
    until_some(SETTLE_TIMEOUT, "the alarm is reported", async || {
        fixture.get("/findings", &[]).await.items().find(|status| status["finding"]["code"] == "no_space").cloned()
    })
    .await;
    // The job has had three turns.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert!(fixture.get("/auto-reclaim", &[]).await["attempt"].is_null());

    let state = fixture.enable_auto_reclaim_until(|state| state["blocked"] != "" || !state["attempt"].is_null()).await;
    assert_eq!(state["blocked"], "");
    fixture.admin.wait_until_done(state["attempt"]["id"].expect_str()).await;
    fixture.create_key("/after", "yes").await;
    let is_lost = fixture.etcd.client(0).is_compacted_to(JsonU64(oldest + 1), CALL_TIMEOUT).await;
    assert!(!is_lost.expect("a response"));
}
