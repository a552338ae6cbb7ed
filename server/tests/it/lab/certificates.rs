//! Issued certificates on real hosts.

use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::process::Command;

#[tokio::test(flavor = "multi_thread")]
async fn client_certificate_is_accepted_on_the_client_port_but_not_on_the_peer_port() {
    let cluster = LabCluster::adopted("env-tls+fast", 1, 1).await;
    cluster.import_ca().await;
    let (app, path) = (&cluster.env.app, format!("/clusters/{}", cluster.id));
    let address = &cluster.env.lab.hosts()[0].address;

    let issued = app.post(&format!("{path}/client-certificates"), json!({"name": "app"})).await;
    for field in ["ca", "certificate", "key"] {
        cluster.exec(0, &format!("echo '{}' >/root/{field}", text(&issued[field]))).await;
    }
    let version = async |port: u16| {
        let curl = "curl -sS --noproxy '*' --cacert /root/ca --cert /root/certificate --key /root/key";
        cluster.exec(0, &format!("{curl} https://{address}:{port}/version 2>&1 || true")).await
    };
    let (client, peer) = (version(2379).await, version(2380).await);
    assert!(client.contains("etcdserver") && !peer.contains("etcdserver"), "{client}\n{peer}");

    let list = app.get(&format!("{path}/certificates")).await;
    for (entry, usage) in [(&list[0], "client"), (&list[1], "peer")] {
        let names = entry["certificate"]["names"].as_array().unwrap_or_else(|| panic!("{list}"));
        assert!(entry["usage"] == usage && names.contains(&json!(address)), "{list}");
    }
}

/// A script that creates an RSA root CA whose subject repeats an attribute, an intermediate CA, and two member
/// certificates that the intermediate CA signs.
const COMPANY_PKI_SCRIPT: &str = r#"
new() { name=$1; shift; openssl req -x509 -days 90 -newkey rsa:2048 -nodes -subj "/DC=com/DC=example/CN=$name" -keyout $name.key -out $name.pem "$@"; }
member() { new $1 -CA middle.pem -CAkey middle.key -addext basicConstraints=CA:FALSE -addext subjectAltName=$2; }
new root; new middle -CA root.pem -CAkey root.key; member right "IP:$1"; member wrong DNS:elsewhere
cat root.pem >>middle.pem"#;

#[tokio::test(flavor = "multi_thread")]
async fn soak_tls_is_enabled_with_an_intermediate_ca_and_renewal_installs_an_uploaded_certificate() {
    let cluster = LabCluster::adopted("yaml", 1, 1).await;
    let (app, path) = (&cluster.env.app, format!("/clusters/{}", cluster.id));
    let (host, dir) = (cluster.host(0), tempfile::tempdir().unwrap());
    let script = format!("set -- {}{COMPANY_PKI_SCRIPT}", host.address);
    let output = Command::new("sh").args(["-ec", &script]).current_dir(&dir).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let read = |name: String| std::fs::read_to_string(dir.path().join(name)).unwrap();
    let pair = |name: &str| json!({"certificate": read(format!("{name}.pem")), "key": read(format!("{name}.key"))});

    cluster.put("/ca", pair("middle")).await.assert_status(StatusCode::OK);
    let cluster_params = cluster.params();
    let operation = app.run_until("waiting", "enable_tls", cluster_params.clone()).await;
    cluster.put("/ca", pair("root")).await.assert_status(StatusCode::CONFLICT);
    let issued = app.post(&format!("{path}/client-certificates"), json!({"name": "app"})).await;
    app.finish_with_action(&operation, "proceed").await;
    let root = read("root.pem".into());
    for (file, pem) in [("ca", root), ("cert", text(&issued["certificate"])), ("key", text(&issued["key"]))] {
        cluster.exec(0, &format!("echo '{pem}' >/root/{file}")).await;
    }
    let tls = "--cacert /root/ca --cert /root/cert --key /root/key";
    cluster.exec(0, &format!("etcdctl {tls} --endpoints https://{}:2379 put a b", host.address)).await;

    let upload = format!("/member-certificates/{}", text(&cluster.view().await["members"][0]["name"]));
    cluster.put(&upload, pair("wrong")).await.assert_status(StatusCode::OK);
    let checks = cluster.plan("renew_certificates", cluster_params.clone()).await["checks"].clone();
    let is_san_failure =
        |check: &Value| check["verdict"] == "fail" && text(&check["answer"]).contains("lacks the subject");
    assert!(checks.items().any(is_san_failure), "{checks}");
    cluster.put(&upload, pair("right")).await.assert_status(StatusCode::OK);
    cluster.run("renew_certificates", cluster_params).await;
    assert_eq!(cluster.exec(0, "stat -c '%U %a' /etc/etcd/tls/member.key").await, "etcd 600\n");

    cluster.put("/connection", json!({"reach": "ssh"})).await.assert_status(StatusCode::NO_CONTENT);
    let list = app.get(&format!("{path}/certificates")).await;
    let names: Vec<&Value> = list.items().map(|entry| &entry["certificate"]["common_name"]).collect();
    assert_eq!(json!(names), json!(["right", "right", "", "middle", "root"]), "{list}");
}
