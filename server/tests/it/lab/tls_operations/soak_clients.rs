//! The check of the clients before `enable_tls` closes plain HTTP.

use crate::lab::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use reqwest::{Method, StatusCode};
use serde_json::json;

/// Repeats an HTTP/2 ping to the member and one from it, each on a connection that the other end does not know. A
/// kernel does so for minutes if the other end lost power.
const RETRANSMIT_SCRIPT: &str = r#"
socket(my $raw, 2, 3, 6) or die "socket: $!";
my $loopback = pack 'C4', 127, 0, 0, 1;
while (1) {
    for my $ports ([20001, 2379], [2379, 20002]) {
        my $segment = pack 'n2 N2 C2 n3 H34', @$ports, 1, 1, 0x50, 0x18, 512, 0, 0, '00000806';
        my $sum = unpack '%32n*', "$loopback$loopback" . pack('n2', 6, length $segment) . "$segment\0";
        substr($segment, 16, 2) = pack 'n', 0xffff - $sum % 0xffff;
        send($raw, $segment, 0, pack 'S x2 a4 x8', 2, $loopback) or die "send: $!";
    }
    select undef, undef, undef, 0.1;
}"#;

#[tokio::test(flavor = "multi_thread")]
async fn plain_http_closes_on_a_plain_client_only_if_that_is_accepted_by_name() {
    let cluster = LabCluster::adopted("rpm", 3, 3).await;
    let (app, hosts) = (&cluster.env.app, cluster.env.lab.hosts());
    let operation = cluster.start_until_waiting("enable_tls").await;
    cluster.install_client_certificate("new").await;

    // A watch sends a keepalive every ten seconds, unless it is told otherwise.
    let (address, files) =
        (&hosts[0].address, "--cacert=/root/new/ca --cert=/root/new/certificate --key=/root/new/key");
    let plain = format!("--endpoints=http://{address}:2379");
    let clients =
        [format!("--endpoints=https://{address}:2379 {files}"), plain.clone(), format!("{plain} --keepalive-time=1h")];
    for (index, flags) in clients.iter().enumerate() {
        let is_watching = "until grep -q PUT /root/events; do $etcdctl put /$(hostname) x; sleep 0.2; done";
        let watch = "systemd-run --quiet -p StandardOutput=file:/root/events $etcdctl watch /$(hostname)";
        cluster.exec(index, &format!("etcdctl='/root/client/etcdctl.bin {flags}'; {watch}; {is_watching}")).await;
    }

    let survey = app.get(&format!("/operations/{operation}/clients")).await;
    let names = [0, 1, 2].map(|index| format!("etcdctl.bin on {} ({})", hosts[index].name, hosts[index].address));
    let statuses = names.each_ref().map(|name| text(&survey["clients"].find_by("name", name)["status"]));
    assert_eq!(statuses, ["moved", "not_moved", "unknown"], "{survey}");
    // The console and etcd's gateway are connected too.
    assert!(survey["clients"].items().count() == 3 && survey["gaps"] == json!([]), "{survey}");

    let proceed =
        async |query: &str| app.request(Method::POST, &format!("/operations/{operation}/proceed{query}"), None).await;
    let (status, refusal) = proceed("").await;
    assert!(status == StatusCode::CONFLICT && refusal.to_string().contains(&names[1]), "{refusal}");
    assert_eq!(proceed("?accept=quorum").await.0, StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(proceed("?accept=plain_http_clients").await.0, StatusCode::OK);
    app.wait_done(&operation, crate::lab::TIMEOUT).await;
    assert!(app.get("/audit?action=operation.proceed").await.to_string().contains("accepted: plain_http_clients"));
}

#[tokio::test(flavor = "multi_thread")]
async fn brief_connections_are_clients_but_retransmissions_of_dead_ones_are_not() {
    let cluster = LabCluster::adopted("rpm", 1, 1).await;
    let operation = cluster.start_until_waiting("enable_tls").await;
    let survey = async || cluster.env.app.get(&format!("/operations/{operation}/clients")).await;

    cluster.write_host_file(0, "/root/retransmit.pl", RETRANSMIT_SCRIPT).await;
    cluster.exec(0, "systemd-run --quiet --unit=retransmit perl /root/retransmit.pl").await;
    let found = survey().await;
    assert!(found["clients"] == json!([]) && found["gaps"] == json!([]), "{found}");
    cluster.exec(0, "systemctl is-active retransmit").await;

    let request = r#"printf "GET /health HTTP/1.0\r\n\r\n" >/dev/tcp/127.0.0.1/2379"#;
    cluster.exec(0, &format!("systemd-run --quiet bash -c 'while sleep 0.2; do {request}; done'")).await;
    let found = survey().await;
    assert_eq!(Vec::from_iter(found["clients"].items().map(|client| &client["status"])), ["not_moved"], "{found}");
}
