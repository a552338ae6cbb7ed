//! Changes of files that a finding's revert undoes, and the record of the files that worked.

use super::*;

incidents! {
    soak_yaml_that_stops_all_members_is_reverted: Incident {
        layout: CURRENT_LAYOUT,
        fault: "echo 'auto-compaction-retention: [8]' >>$conf; restart",
        evidence: "Revert the change to /etc/etcd/etcd.conf.yaml",
        fix: REVERT,
        ..NO_QUORUM
    };
    soak_default_environment_file_of_a_package_is_reverted: Incident {
        layout: "rpm+fast+v3.5.37",
        has_writer: true,
        fault: "printf '%s\\n' ETCD_NAME=default ETCD_DATA_DIR=/var/lib/etcd/default.etcd \\
                  ETCD_LISTEN_CLIENT_URLS=http://localhost:2379 ETCD_ADVERTISE_CLIENT_URLS=http://localhost:2379 >$conf; restart",
        evidence: "Revert the change to /etc/etcd/etcd.conf",
        // With its data, the member joins under the name `default`, but listens only on loopback.
        code: "member_unreachable",
        fix: REVERT,
        ..MEMBER_DOWN
    };
    soak_unit_with_a_missing_program_is_reverted_before_a_restart: Incident {
        fault: "drop_in ExecStartPre=/usr/local/bin/missing",
        evidence: "Revert the change to /etc/systemd/system/etcd.service.d/test.conf",
        fix: REVERT,
        ..UNSAFE_RESTART
    };
    soak_foreign_ca_is_reverted_with_a_new_certificate: Incident {
        layout: TLS_LAYOUT,
        fault: r#"cd /etc/etcd/tls; new='openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 90'
                names=$(openssl x509 -in own.pem -noout -ext subjectAltName | tail -n 1 | sed 's/ Address//g; s/^ *//')
                $new -subj /CN=other -out ca.pem -keyout /root/other.key
                $new -subj /CN=member -CA ca.pem -CAkey /root/other.key -out own.pem -keyout own.key \
                  -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth -addext "subjectAltName=$names"
                restart"#,
        evidence: "Revert the change to",
        fix: REVERT,
        ..MEMBER_DOWN
    };
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_removed_v2_api_is_reverted_and_its_return_is_reported() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let roll_out = async |edit: &str| {
        for host in 0..3 {
            cluster.run_script(host, &format!("{edit}; systemctl restart etcd")).await;
        }
        // Files count only once a poll has seen the process that started with them.
        let ended = std::time::UNIX_EPOCH.elapsed().expect("the time").as_millis();
        let is_polled = |member: &Value| member["last_seen"].as_u64().is_some_and(|at| u128::from(at) > ended);
        until(TIMEOUT, "all members are polled", async || cluster.view().await["members"].items().all(is_polled)).await;
        cluster.wait_healthy(3).await;
    };
    // Each rollout really causes between one and three elections.
    let other_findings = async || {
        Vec::from_iter(cluster.diagnose().await.into_iter().filter(|finding| finding["code"] != "frequent_elections"))
    };
    let leader_key = format!("http://{}:2379/v2/keys/service/pg/leader", cluster.host(0).address);
    roll_out("echo 'enable-v2: true' >>$conf").await;
    cluster.exec(0, &format!("curl -fsS -X PUT -d value=pg1 {leader_key}")).await;
    assert_eq!(other_findings().await, [] as [Value; 0]);

    let remove = "sed -i /enable-v2/d $conf";
    roll_out(remove).await;
    cluster.diagnose().await;
    // A later change must not displace the files that had the setting.
    roll_out("echo 'log-level: warn' >>$conf").await;
    let finding = json!(cluster.diagnose().await).find_by("code", "v2_api_disabled").clone();
    assert_eq!((&finding["fix"], finding["fix_params"]["members"].items().count()), (&json!(REVERT), 3), "{finding:#}");

    cluster.run_fix(&finding).await;
    assert!(cluster.exec(0, &format!("curl -fsS {leader_key}")).await.contains("pg1"));
    assert_eq!(other_findings().await, [] as [Value; 0]);

    cluster.run_script(1, &format!("{remove}; echo 'log-level: warn' >>$conf")).await;
    let finding = json!(cluster.diagnose().await).find_by("code", "v2_api_disabled").clone();
    assert!(text(&finding["advice"]).contains("was undone before and has returned"), "{finding:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_files_are_known_good_after_an_install_and_after_a_new_member_without_a_restart() {
    let cluster = LabCluster::with_hosts(2, 1).await;
    let assert_revert_is_offered = async || {
        cluster.diagnose().await;
        cluster.exec(0, "echo 'name: [' >>/etc/etcd/etcd.conf").await;
        let finding = json!(cluster.diagnose().await).find_by("code", "unsafe_restart").clone();
        assert_eq!(finding["fix"], REVERT, "{finding:#}");
        finding
    };
    cluster.run_fix(&assert_revert_is_offered().await).await;

    cluster.run("add_member", cluster.add_member_params(1)).await;
    cluster.wait_healthy(2).await;
    cluster.run_fix(&assert_revert_is_offered().await).await;
    cluster.assert_initial_cluster(&[cluster.host(0), cluster.host(1)]).await;
}
