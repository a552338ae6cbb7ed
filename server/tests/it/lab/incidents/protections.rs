//! Changes without a symptom, after which a cluster is less protected.

use super::*;

impl LabCluster {
    async fn diagnosed_codes(&self) -> Vec<String> {
        self.diagnose().await.iter().map(|finding| text(&finding["code"])).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_removed_ssh_key_is_reported_although_the_connection_is_still_open() {
    let cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    assert_eq!(cluster.diagnose().await, [] as [Value; 0]);

    cluster.exec(1, "cd /home/ops/.ssh; mv authorized_keys removed").await;
    let findings = cluster.diagnose().await;
    cluster.exec(1, "cd /home/ops/.ssh; mv removed authorized_keys").await;
    let [finding] = &findings[..] else { panic!("{findings:#?}") };
    assert_eq!((text(&finding["code"]), text(&finding["subject"])), ("host_login_failed".into(), cluster.node(1)));
    assert!(text(&finding["evidence"]).contains("permission denied"), "{finding}");

    assert_eq!(cluster.diagnose().await, [] as [Value; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_hosts_are_inspected_while_tls_awaits_its_clients_and_a_reopened_port_is_reported() {
    let cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    let operation = cluster.env.app.run_until("waiting", "enable_tls", cluster.params()).await;

    // Only a routine inspection can find this.
    cluster.run_script(1, "cp -p $conf /root/good; echo 'broken: [' >>$conf").await;
    cluster.wait_for_finding(|finding| finding["code"] == "unsafe_restart").await;
    cluster.run_script(1, "cat /root/good >$conf").await;
    assert_eq!(cluster.diagnosed_codes().await, [] as [String; 0]);

    cluster.env.app.finish_with_action(&operation, "proceed").await;
    assert_eq!(cluster.diagnosed_codes().await, [] as [String; 0]);

    let reopen =
        r#"sed -i -E 's|^(listen-client-urls: *["'\'']?)|\1http://0.0.0.0:2479,|' $conf; systemctl restart etcd"#;
    cluster.run_script(1, reopen).await;
    cluster.wait_healthy(3).await;
    cluster.diagnose().await;
    let finding = cluster.wait_for_finding(|finding| finding["code"] == "tls_lost").await;
    assert_eq!(finding["problem"], format!("Clients can now connect without TLS on {}.", cluster.node(1)));

    cluster.put("/finding-settings", json!({"dismissed": ["tls_lost"]})).await;
    assert!(!cluster.diagnosed_codes().await.contains(&"tls_lost".to_owned()));
}
