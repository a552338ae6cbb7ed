//! A renamed cluster keeps what belongs to it, also after another cluster has taken its old name.

use crate::console_loss::{api, download_by_sheet, take_snapshot};
use crate::ctl::Ctl;
use crate::support::{assert_contains_all, start_process};
use quorate_testkit::app::{App, text};
use quorate_testkit::etcd::{EtcdCluster, VERSION, link_etcd_binaries};
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::path::Path;

async fn rename(app: &App, cluster: &str, name: &str) -> (StatusCode, Value) {
    app.try_put(&format!("/clusters/{cluster}/name"), json!({"name": name})).await
}

async fn add_storage(app: &App, offsite: &Path) -> String {
    let place = json!({"kind": "local", "directory": offsite.join("storage")});
    text(&app.post("/vaults", json!({"name": "offsite", "place": place, "encryption": "none"})).await["id"])
}

async fn adopt(app: &App, name: &str, etcd: &EtcdCluster) -> String {
    api(app).adopt(name, etcd.member(0).client_url(), Value::Null).await
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_cluster_keeps_its_snapshots_and_silences_when_another_takes_its_name() {
    let offsite = tempfile::tempdir_in("/dev/shm").unwrap();
    let (old, new, (_dir, app)) = tokio::join!(EtcdCluster::start(1), EtcdCluster::start(1), start_process(&[]));
    let (first, second) = (adopt(&app, "orders", &old).await, adopt(&app, "restored", &new).await);
    let vault = add_storage(&app, offsite.path()).await;
    let snapshot = take_snapshot(&app, &first, Some(&vault)).await;
    let until = snapshot["at"].as_i64().unwrap() + 3_600_000;
    let silence =
        json!({"cluster": first, "code": "no_quorum", "severity": "critical", "until": until, "reason": "move"});
    app.post("/silences", silence).await;

    for invalid in ["RESTORED", "", "two words"] {
        rename(&app, &first, invalid).await.assert_invalid("name");
    }
    assert_eq!(rename(&app, &first, " archive ").await.assert_success(), json!({"name": "archive"}));
    let ctl = Ctl { url: app.url(""), token: app.token().into() };
    assert_eq!(ctl.json(0, "rename restored orders").await["name"], "orders");
    take_snapshot(&app, &second, Some(&vault)).await;

    assert_eq!(app.get("/clusters").await.find_by("name", "archive")["id"], first);
    let stored = app.get(&format!("/snapshots/{}", text(&snapshot["id"]))).await;
    assert_eq!((&stored["cluster"], &stored["cluster_name"]), (&json!(first), &json!("archive")));
    assert_eq!(app.get("/silences").await[0]["cluster_name"], "archive");
    assert_contains_all(&app.get("/audit").await.to_string(), &["cluster.rename", "from orders", "from restored"]);

    // The sheet's first cluster is `archive`. Both files have the name `orders`, and the other cluster's is newer.
    let (_, output) = download_by_sheet(&app, offsite.path()).await;
    assert_eq!(output, format!("{}\nChecksum OK\n", text(&snapshot["name"])));
}

#[tokio::test(flavor = "multi_thread")]
async fn report_names_who_waived_a_step_under_an_earlier_name() {
    let (etcd, (_dir, app)) = tokio::join!(EtcdCluster::start(1), start_process(&[]));
    let cluster = adopt(&app, "orders", &etcd).await;
    let settings = format!("/clusters/{cluster}/finding-settings");
    app.try_put(&settings, json!({"not_needed": ["tls"]})).await.assert_success();
    let waivers = async || app.get("/report").await["clusters"][0]["waivers"].clone();
    let before = waivers().await;
    assert_eq!(before.items().count(), 1);

    for name in ["billing", "archive"] {
        rename(&app, &cluster, name).await.assert_success();
        assert_eq!(waivers().await, before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_new_console_finds_the_log_from_before_a_rename() {
    let offsite = tempfile::tempdir().unwrap();
    let (etcd, (_dir, mut lost), (_other, app)) =
        tokio::join!(EtcdCluster::start(1), start_process(&[]), start_process(&[]));
    let record = async |app: &App, cluster: &str, vault: &str| {
        link_etcd_binaries(app.data_dir(), VERSION);
        let path = format!("/clusters/{cluster}/continuous-backup");
        app.try_put(&path, json!({"enabled": true, "vault": vault})).await.assert_success();
        app.wait_for(&path, |status| status["windows"][0].is_object()).await["windows"][0]["timeline"].clone()
    };
    let (cluster, vault) = (adopt(&lost, "orders", &etcd).await, add_storage(&lost, offsite.path()).await);
    let timeline = record(&lost, &cluster, &vault).await;
    rename(&lost, &cluster, "billing").await.assert_success();
    take_snapshot(&lost, &cluster, Some(&vault)).await;
    lost.kill().await;

    let vault = add_storage(&app, offsite.path()).await;
    app.wait_for("/snapshots", |list| list.to_string().contains("-orders-etcd-backup")).await;
    let cluster = adopt(&app, "billing", &etcd).await;
    assert_eq!(record(&app, &cluster, &vault).await, timeline);
}
