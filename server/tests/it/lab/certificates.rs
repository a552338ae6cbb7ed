//! Issued certificates on real hosts.

use super::cluster::Cluster;
use quorate_testkit::app::text;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn a_client_certificate_opens_the_client_port_but_not_the_peer_port() {
    let cluster = Cluster::adopted("env-tls+fast", 1, 1).await;
    cluster.import_ca().await;
    let (app, path) = (&cluster.site.app, format!("/clusters/{}", cluster.id));
    let address = &cluster.site.lab.hosts()[0].address;

    let issued = app.post(&format!("{path}/client-certificates"), json!({"name": "app"})).await;
    for field in ["ca", "certificate", "key"] {
        cluster.on_first(&format!("echo '{}' >/root/{field}", text(&issued[field]))).await;
    }
    let version = async |port: u16| {
        let curl = "curl -sS --noproxy '*' --cacert /root/ca --cert /root/certificate --key /root/key";
        cluster.on_first(&format!("{curl} https://{address}:{port}/version 2>&1 || true")).await
    };
    let (client, peer) = (version(2379).await, version(2380).await);
    assert!(client.contains("etcdserver") && !peer.contains("etcdserver"), "{client}\n{peer}");

    let list = app.get(&format!("{path}/certificates")).await;
    for (entry, usage) in [(&list[0], "client"), (&list[1], "peer")] {
        let names = entry["certificate"]["names"].as_array().unwrap_or_else(|| panic!("{list}"));
        assert!(entry["usage"] == usage && names.contains(&json!(address)), "{list}");
    }
}
