//! Peer links and zones during a real partition.

use super::LabEnv;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until;
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn soak_cluster_map_shows_a_network_partition_and_the_zones_needed_for_quorum() {
    let env = LabEnv::new(3).await;
    for (host, zone) in env.host_ids.iter().zip(["zone=a", "zone=a", "zone=b"]) {
        let (status, body) = env.app.try_put(&format!("/hosts/{host}/labels"), json!([zone])).await;
        assert!(status.is_success(), "{body}");
    }
    env.install().await;
    let path = format!("/clusters/{}/links", text(&env.app.get("/clusters").await[0]["id"]));
    let measured = env.app.wait_for(&path, |map| {
        let mut links = map["links"].items();
        links.len() == 3 && links.all(|link| link["state"] == "up" && link["rtt_micros"].is_u64())
    });
    let map = measured.await;
    assert_eq!(map["critical_zones"], json!(["a"]), "{map}");

    let hosts = env.lab.hosts();
    let isolated = map["members"].find_by("name", &hosts[2].name)["id"].clone();
    env.lab.partition(&hosts[2], &[&hosts[0], &hosts[1]]).await;
    until(Duration::from_secs(30), "only the links of the isolated member are down", async || {
        let map = env.app.get(&path).await;
        let is_cut = |link: &Value| link["from"] == isolated || link["to"] == isolated;
        map["links"].items().all(|link| link["state"] == if is_cut(link) { "down" } else { "up" })
    })
    .await;

    env.lab.heal(&hosts[2]).await;
    env.app.wait_for(&path, |map| map["links"].items().all(|link| link["state"] == "up")).await;
}
