//! Snapshots that somebody brings, held against the etcd that is installed.

use super::{PATIENCE, cluster::Cluster};
use quorate_testkit::{app::text, until::until_some};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// What etcd notes of its cluster, key and value.
const OWN: &[u8] = b"clusterVersion3.5.0";

impl Cluster {
    /// A snapshot that names the etcd it is of, as it lies in the vault.
    async fn named(&self) -> Vec<u8> {
        let app = &self.site.app;
        until_some(PATIENCE, "a snapshot that names its etcd", async || {
            let begun = app.post(&format!("/clusters/{}/snapshots", self.id), json!({})).await;
            let path = format!("/snapshots/{}", text(&begun["id"]));
            let good = until_some(PATIENCE, "it is good", async || {
                Some(app.get(&path).await).filter(|row| row["state"] == "good")
            })
            .await;
            let bytes = std::fs::read(app.data_dir().join("vault").join(text(&good["name"]))).expect("the file");
            bytes.windows(OWN.len()).any(|found| found == OWN).then_some(bytes)
        })
        .await
    }

    /// Brings a file of the cluster.
    async fn bring(&self, bytes: Vec<u8>) -> Value {
        let app = &self.site.app;
        let url = app.url(&format!("/api/v1/snapshots?cluster={}", self.id));
        let sent =
            reqwest::Client::new().post(url).bearer_auth(app.token()).body(bytes).send().await.expect("an answer");
        assert_eq!(sent.status(), StatusCode::CREATED);
        sent.json().await.expect("a snapshot")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_newer_than_the_etcd_installed_is_refused_in_words() {
    let cluster = Cluster::on(1, 1).await;
    let mut newer = cluster.named().await;
    // As 3.6 writes it; without etcd's digest, which would be another.
    newer.truncate(newer.len() - 32);
    while let Some(at) = newer.windows(OWN.len()).position(|found| found == OWN) {
        newer[at + OWN.len() - 5..][..5].copy_from_slice(b"3.6.0");
    }
    let brought = cluster.bring(newer).await;
    assert_eq!((&brought["version"], &brought["cluster"]), (&json!("3.6.0"), &json!(cluster.id)));

    let words = "snapshot is from etcd 3.6; target version is 3.5.";
    let params = json!({"cluster": cluster.id, "snapshot": brought["id"]});
    let plan = cluster.plan("restore_in_place", params).await;
    let checks = plan["checks"].as_array().expect("checks");
    let version = checks.iter().find(|check| check["name"] == "version").expect("a check of the version");
    assert!(version["verdict"] == "fail" && text(&version["answer"]).starts_with(words), "{version}");
    let body = json!({
        "kind": "restore_in_place",
        "params": plan["params"],
        "digest": plan["digest"],
        "confirm": plan["confirm"],
    });
    let (status, refused) = cluster.site.app.request(Method::POST, "/operations", Some(body)).await;
    assert_eq!(status, StatusCode::CONFLICT, "{refused}");

    // A rescue offers it, and says why it is no way.
    let left = cluster.site.app.get(&format!("/clusters/{}/survivors", cluster.id)).await;
    let ways = left["ways"].as_array().expect("ways");
    let way = |id: &Value| ways.iter().find(|way| way["way"]["snapshot"] == *id).expect("a way");
    assert!(text(&way(&brought["id"])["refused"]).starts_with(words), "{left}");
    assert!(ways.iter().any(|way| way["way"]["from"] == "snapshot" && way["refused"] == ""), "{left}");
}
