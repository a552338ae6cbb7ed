//! `quorate ctl space`.

use super::Fixture;
use crate::support::assert_contains_all;
use quorate_testkit::etcd::CALL_TIMEOUT;
use quorate_testkit::json::ValueExt;

#[tokio::test(flavor = "multi_thread")]
async fn soak_space_shows_a_new_analysis_or_a_snapshot() {
    let fixture = Fixture::new().await;
    let ctl = &fixture.ctl;
    let snapshot = ctl.json(0, "snapshot save orders").await;
    let id = snapshot["id"].expect_str();
    let written = fixture.etcd.client(0).canary_put(b"/a&b/large", &vec![b'v'; 100_000], CALL_TIMEOUT).await;
    written.expect("written");

    let before = ctl.json(0, &format!("space orders --snapshot {id} --now")).await;
    assert_eq!(before["source"]["name"], format!("snapshot {id}"));
    assert!(!before.to_string().contains("/a&b/"), "{before}");

    let text = ctl.run(0, &format!("space orders --now --since {id}")).await.0;
    assert_contains_all(&text, &["cluster orders", id, "GROWTH", "By folder", "/a&b/large"]);
    let folder = ctl.json(0, "space orders --prefix /a&b/").await;
    assert_eq!(folder["tables"][0]["rows"][0]["prefix"], "/a&b/large");
    let itself = ctl.run(1, &format!("space orders --snapshot {id} --since {id}")).await.1;
    assert_contains_all(&itself, &["not an earlier state"]);
    assert_contains_all(&ctl.run(1, "space orders --by resource").await.1, &["no Kubernetes cluster"]);
}
