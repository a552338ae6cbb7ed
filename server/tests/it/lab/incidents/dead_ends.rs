//! Incidents whose cause is easy to miss, or whose fix is easy to block. Several are modelled on etcd's public reports.

use super::*;
use quorate_testkit::etcd::ETCD_3_6;
use quorate_testkit::tcp::{Listener, pipe};

const REPLACED: Incident = Incident { layout: CURRENT_LAYOUT, has_writer: true, fix: "replace_member", ..MEMBER_DOWN };
const ENV_LAYOUT: &str = "rpm+fast+v3.5.37";

incidents! {
    soak_member_that_was_added_again_with_its_old_data_joins: Incident {
        fault: r#"ctl=/root/client/etcdctl name=$(sed -n 's/^name: //p' $conf) url=$(sed -n 's/^listen-peer-urls: //p' $conf)
                id=$($ctl member list | grep "$url" | cut -d, -f1)
                export ENDPOINTS=$($ctl member list | grep -v "$url" | head -n 1 | cut -d' ' -f5 | tr -d ,)
                systemctl stop etcd; sleep 6; $ctl member remove $id; $ctl member add $name --peer-urls=$url; restart"#,
        evidence: "its data belongs to a removed member",
        ..REPLACED
    };
    soak_bad_edit_is_reverted_to_the_running_value: Incident {
        layout: ENV_LAYOUT,
        has_writer: true,
        fault: "echo ETCD_HEARTBEAT_INTERVAL=5000 >>$conf",
        evidence: "heartbeat-interval is set in",
        fix: REVERT,
        ..UNSAFE_RESTART
    };
    soak_bad_yaml_edit_is_reverted_to_the_running_value: Incident {
        layout: CURRENT_LAYOUT,
        has_writer: true,
        fault: "echo 'heartbeat-interval: 5000' >>$conf",
        evidence: "heartbeat-interval is set in",
        fix: REVERT,
        ..UNSAFE_RESTART
    };
    soak_deleted_data_directory_is_named_after_a_failed_start: Incident {
        layout: ENV_LAYOUT,
        fault: "systemctl stop etcd; rm -r $data; systemctl start etcd || true",
        evidence: "the directory is missing or empty",
        ..REPLACED
    };
    soak_package_upgrade_that_rejects_a_flag_is_named_and_reverted: Incident {
        layout: ENV_LAYOUT,
        has_writer: true,
        hosts: &[1, 2],
        fault: r#"drop_in ExecStart= "ExecStart=$bin --enable-v2"
                curl -fsS http://10.77.0.1:8000/v3.6.18/etcd-v3.6.18-linux-$(dpkg --print-architecture).tar.gz | tar -xz -C /tmp
                install /tmp/etcd-v3.6.18-*/etcd $bin; restart"#,
        evidence: "changed from 3.5.37 to 3.6.18",
        ..NO_QUORUM
    };
    // https://github.com/etcd-io/etcd/issues/13509
    soak_member_that_was_reverted_to_an_old_copy_is_replaced: Incident {
        preparation: "systemctl stop etcd; cp -a $data/member /root/old; systemctl start etcd",
        fault: "systemctl stop etcd; rm -r $data/member; mv /root/old $data/member; restart",
        evidence: "is out of range",
        ..REPLACED
    };
    // https://github.com/etcd-io/etcd/issues/11220
    soak_member_with_a_wal_checksum_error_is_replaced: Incident {
        fault: "sleep 2; systemctl stop etcd; sed -i 's|/incident|/incidenT|' $data/member/wal/*.wal; restart",
        evidence: "is damaged",
        ..REPLACED
    };
    // https://github.com/etcd-io/etcd/issues/7628
    soak_member_whose_database_is_older_than_its_raft_snapshot_is_replaced: Incident {
        fault: "systemctl stop etcd; cp -a $data/member/snap/db /root/db; echo 'snapshot-count: 10' >>$conf; systemctl start etcd
                for i in $(seq 30); do /root/client/etcdctl put /filler $i; done
                systemctl stop etcd; sed -i '$d' $conf; mv /root/db $data/member/snap; restart",
        evidence: "is damaged",
        ..REPLACED
    };
    // https://github.com/etcd-io/etcd/issues/16596
    soak_member_with_a_torn_database_write_is_replaced: Incident {
        fault: "systemctl stop etcd; truncate -s 8192 $data/member/snap/db; restart",
        evidence: "is damaged",
        ..REPLACED
    };
    // https://github.com/etcd-io/etcd/issues/11949
    soak_majority_with_damaged_databases_is_recovered_from_the_intact_member: Incident {
        layout: CURRENT_LAYOUT,
        has_writer: true,
        hosts: &[1, 2],
        fault: "systemctl stop etcd; dd if=/dev/zero of=$data/member/snap/db bs=4096 count=2 conv=notrunc; restart",
        evidence: "is damaged",
        fix: "rescue_cluster",
        ..NO_QUORUM
    };
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cluster_that_also_advertises_a_load_balancer_is_healthy() {
    let env = LabEnv::with_layout(CURRENT_LAYOUT, 3, 3).await;
    let backends: Vec<String> = env.lab.hosts().iter().map(|host| format!("{}:2379", host.address)).collect();
    let mut backends = backends.into_iter().cycle();
    let serve = move |client| pipe(client, backends.next().unwrap());
    let balancer = Listener::start((env.lab.console_address(), 0), serve).await;

    // This URL sorts before the members' own, and leads to the first member.
    let shared = format!("http://{}:12379", env.lab.hosts()[0].address);
    let listen = format!("sed -i 's|^listen-client-urls: .*|&,{shared}|' /etc/etcd/etcd.conf.yaml");
    env.lab.exec(&env.lab.hosts()[0], &listen).await;
    for host in env.lab.hosts() {
        env.lab
            .exec(
                host,
                &format!(
                    "sed -i 's|^advertise-client-urls: .*|&,{shared}|' /etc/etcd/etcd.conf.yaml; systemctl restart etcd"
                ),
            )
            .await;
    }

    let endpoint = format!("http://{}", balancer.address);
    let cluster = LabCluster::adopt(env, json!({"name": "balanced", "endpoint": endpoint})).await;
    let writer = cluster.start_writer();
    cluster.wait_healthy(3).await;
    cluster.run("rolling_restart", cluster.params()).await;
    cluster.exec(2, "systemctl stop etcd").await;
    cluster.wait_for_voters(2, 3).await;
    cluster.run("replace_member", cluster.replace_member_params(&text(&cluster.node_view(2).await["id"]), 2)).await;
    assert_eq!(cluster.node_view(2).await["client_urls"][1], shared);
    assert_eq!(cluster.diagnose().await, [] as [Value; 0]);
    cluster.assert_has_all_writes(&writer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_an_upgrade_waits_for_is_replaced_and_the_upgrade_is_completed() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let (app, lab, writer) = (&cluster.env.app, &cluster.env.lab, cluster.start_writer());
    for index in 0..3 {
        cluster.run_script(index, "drop_in 'ExecStartPost=/bin/sleep 3'").await;
    }
    let upgrade = app.start_operation("upgrade_cluster", cluster.upgrade_params(ETCD_3_6)).await;
    let find_upgraded =
        async || cluster.view().await["members"].items().position(|member| member["status"]["version"] == ETCD_3_6);
    let first = quorate_testkit::until::until_some(TIMEOUT, "a member is upgraded", find_upgraded).await;

    cluster
        .run_script(first, "pkill -STOP -x etcd; dd if=/dev/zero of=$data/member/snap/db bs=4096 count=2 conv=notrunc")
        .await;
    lab.kill(cluster.host(first)).await;
    lab.start(cluster.host(first)).await;
    assert_eq!(app.wait_until_paused_or_ended(&upgrade, 4 * TIMEOUT).await["summary"]["state"], "stuck");

    let finding = cluster
        .wait_for_finding(|finding| finding["fix"] == "replace_member" && !finding["fix_params"].is_null())
        .await;
    assert_check(
        &cluster.plan("replace_member", finding["fix_params"].clone()).await,
        "paused_operation",
        "warn",
        "ends the paused",
    );
    cluster.run_fix(&finding).await;
    cluster.run("upgrade_cluster", cluster.upgrade_params(ETCD_3_6)).await;
    writer.assert_members_have_all_writes(lab.hosts(), ETCD_3_6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_host_that_is_lost_while_a_restore_is_closed_to_clients_is_left_out_by_a_recovery() {
    let cluster = LabCluster::with_hosts(3, 3).await;
    let app = &cluster.env.app;
    let restore = app.run_until("waiting", "restore_in_place", cluster.prepare_restore().await).await;
    cluster.env.lab.kill(cluster.host(2)).await;
    app.apply_action(&restore, "proceed").await;
    assert_eq!(app.wait_until_paused_or_ended(&restore, 4 * TIMEOUT).await["summary"]["state"], "stuck");

    cluster.recover_quorum_with_first_hosts(2).await;
    cluster.wait_for_voters(2, 2).await;
    assert_eq!(cluster.exec(0, "etcdctl get app/3 --print-value-only; etcdctl get later").await, "value-3\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_stops_during_a_waiting_restore_is_named_and_the_restore_finishes() {
    let cluster = LabCluster::with_hosts(3, 3).await;
    let app = &cluster.env.app;
    let restore = app.run_until("waiting", "restore_in_place", cluster.prepare_restore().await).await;
    cluster.exec(1, "systemctl stop etcd").await;
    let name = &cluster.host(1).name;
    let stop = format!("Somebody stopped etcd on {name}");
    let names_stop = |finding: &Value| text(&finding["evidence"]).contains(&stop);
    cluster.diagnose().await;
    cluster.wait_for_finding(|finding| finding["code"] == "operation_paused" && names_stop(finding)).await;

    app.apply_action(&restore, "proceed").await;
    let paused = app.wait_until_paused_or_ended(&restore, 4 * TIMEOUT).await;
    assert_eq!(paused["summary"]["state"], "stuck");
    assert!(text(&paused["summary"]["reason"]).contains(&format!("{name} is not healthy")), "{}", paused["summary"]);
    let outage = cluster.wait_for_finding(|finding| finding["code"] == "unreachable" && names_stop(finding)).await;
    let evidence = text(&outage["evidence"]);
    assert!(!evidence.contains("another cluster") && !evidence.contains("listen-client-urls"), "{evidence}");
    assert_check(&cluster.plan("start_members", cluster.params()).await, "paused_operation", "fail", "cannot finish");

    cluster.exec(1, "systemctl start etcd").await;
    app.finish_with_action(&restore, "retry").await;
    cluster.wait_healthy(3).await;
    cluster.assert_restored().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_last_member_that_a_restore_cannot_open_is_replaced() {
    let cluster = LabCluster::with_hosts(4, 3).await;
    let app = &cluster.env.app;
    let restore = app.run_until("waiting", "restore_in_place", cluster.prepare_restore().await).await;
    cluster.exec(2, "binary=$(readlink /proc/$(pgrep -xo etcd)/exe); mv $binary $binary.gone").await;
    app.apply_action(&restore, "proceed").await;
    assert_eq!(app.wait_until_paused_or_ended(&restore, 4 * TIMEOUT).await["summary"]["state"], "stuck");

    cluster.env.lab.kill(cluster.host(2)).await;
    cluster.wait_for_voters(2, 3).await;
    // The restore has changed the member IDs.
    let id = cluster.exec(0, &format!("etcdctl member list | grep {} | cut -d, -f1", cluster.host(2).name)).await;
    app.wait_for(&format!("/clusters/{}", cluster.id), |view| view.to_string().contains(id.trim())).await;
    cluster.run("replace_member", cluster.replace_member_params(id.trim(), 3)).await;
    cluster.wait_for_voters(3, 3).await;
    assert_eq!(cluster.exec(3, "etcdctl get app/3 --print-value-only; etcdctl get later").await, "value-3\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cloned_host_is_named() {
    let cluster = LabCluster::adopted(ENV_LAYOUT, 4, 3).await;
    let lab = &cluster.env.lab;
    let leader = cluster.leader_index().await;
    let original = (leader + 1) % 3;
    let stop_and_clone = async || {
        let pack = "systemctl stop etcd; tar -cSf - /usr/bin/etcd /etc/etcd /var/lib/etcd /usr/lib/systemd/system/etcd.service";
        let image = lab.try_exec(cluster.host(original), pack).await.stdout;
        let unpack = "tar -xf - -C / && systemctl daemon-reload && systemctl start --no-block etcd";
        assert!(lab.exec_with_input(cluster.host(3), unpack, &image).await.status.success());
    };

    // An entry from the leader would reach only one of the two, and crash the other at random.
    lab.partition(cluster.host(3), &[cluster.host(leader)]).await;
    cluster.exec(3, "useradd -r etcd").await;
    stop_and_clone().await;
    cluster.exec(original, "systemctl start etcd").await;
    let finding = cluster.wait_for_finding(|finding| finding["code"] == "cloned_member").await;
    assert_eq!(finding["subject"], cluster.node(original));
    assert!(text(&finding["evidence"]).contains(&cluster.host(3).address.to_string()), "{finding}");

    // Without the original, the clone takes its place unopposed.
    cluster.exec(3, "systemctl stop etcd").await;
    lab.heal(cluster.host(3)).await;
    stop_and_clone().await;
    let writer = cluster.start_writer();
    // The takeovers must age out of the inspected part of the log.
    tokio::time::sleep(Duration::from_secs(35)).await;
    let findings = cluster.diagnose().await;
    assert!(findings.contains(&finding) && findings.iter().all(|finding| finding["fix"].is_null()), "{findings:#?}");

    // A new leader does not know what the clone acknowledged, so the original can catch up.
    cluster.exec(3, "systemctl stop etcd").await;
    cluster.exec(leader, "systemctl restart etcd").await;
    cluster.exec(original, "systemctl start etcd").await;
    cluster.wait_healthy(3).await;
    assert_eq!(cluster.diagnose().await, [] as [Value; 0]);
    cluster.assert_has_all_writes(&writer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_restarts_during_its_inspection_gets_no_false_cause() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let writer = cluster.start_writer();
    let restart_once = r#"if [ "$1" = -Hltnp ] && mkdir /root/restarted 2>/dev/null; then systemctl restart etcd; fi; exec /usr/bin/ss "$@""#;
    cluster.diagnose().await;
    cluster.env.lab.fake_program(cluster.host(1), "ss", restart_once).await;

    let diagnosis = cluster.env.app.post(&format!("/clusters/{}/diagnosis", cluster.id), json!({})).await;
    cluster.exec(1, "test -d /root/restarted").await;
    assert!(!diagnosis.to_string().contains("port_in_use"), "{diagnosis:#}");
    cluster.assert_has_all_writes(&writer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_replacement_does_not_inherit_the_crashes_of_the_old_member() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let crash = "systemctl kill -s KILL etcd; until systemctl -q is-failed etcd; do sleep 0.1; done";
    let crash_twice = format!("drop_in Restart=no; for i in 1 2; do {crash}; systemctl start etcd; done");
    cluster.run_script(1, &crash_twice).await;
    cluster.get("/activity").await;
    cluster.wait_for_finding(|finding| finding["code"] == "member_flapping").await;

    // systemd logs no stop for a unit that has failed.
    cluster
        .run_script(
            1,
            &format!("{crash}; rm -r $data/member /etc/systemd/system/etcd.service.d; systemctl daemon-reload"),
        )
        .await;
    cluster.run_fix(&cluster.wait_for_finding(|finding| finding["fix"] == "replace_member").await).await;
    cluster.wait_healthy(3).await;
    assert_eq!(cluster.diagnose().await, [] as [Value; 0]);
    cluster.assert_activity_is_harmless().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_restarts_during_every_inspection_has_no_port_conflict() {
    let cluster = LabCluster::adopted(CURRENT_LAYOUT, 1, 1).await;
    // The probe lists the sockets while a process listens that is newer than the one it found.
    let crash = r#"[ "$1" = -Hltnp ] || exec /usr/bin/ss "$@"
        exec 9>/root/lock; flock 9
        restart() { old=$(pgrep -xo etcd); kill -KILL $old; until /usr/bin/ss -Hltnp | grep :2380 | grep pid= | grep -qv "pid=$old,"; do sleep 0.1; done; }
        restart; /usr/bin/ss "$@"; echo >>/root/crashes"#;
    // Without a notification, the unit never becomes ready, like that of an etcd that crashes during its start.
    cluster.run_script(0, "drop_in StartLimitInterval=0 UnsetEnvironment=NOTIFY_SOCKET; restart").await;
    cluster.exec(0, "until ss -Hltn | grep -q :2380; do sleep 0.1; done").await;
    cluster.env.lab.fake_program(cluster.host(0), "ss", crash).await;

    let diagnosis = cluster.env.app.post(&format!("/clusters/{}/diagnosis", cluster.id), json!({})).await;
    cluster.exec(0, "test $(wc -l </root/crashes) -gt 1").await;
    assert_eq!(diagnosis["members"][0]["problem"], "");
    assert!(!diagnosis.to_string().contains("port_in_use"), "{diagnosis:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_start_timeout_that_interrupts_catching_up_is_named_and_removed() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    // The finding compares the member with its last healthy inspection.
    cluster.diagnose().await;
    let leader = cluster.leader_index().await;
    let slow = (leader + 1) % 3;
    cluster.run_script(slow, "systemctl stop etcd; drop_in TimeoutStartSec=15").await;
    cluster
        .exec(
            leader,
            "for i in $(seq 40); do head -c 1000000 /dev/zero | tr '\\0' x | /root/client/etcdctl put /large; done",
        )
        .await;

    // At this rate, catching up takes more than two minutes.
    cluster.env.lab.inject(cluster.host(slow), "narrow", &["2000"]).await;
    cluster.exec(slow, "systemctl start --no-block etcd").await;
    let finding = cluster.wait_for_finding(|finding| finding["fix"] == "repair_drift").await;
    let evidence = text(&finding["evidence"]);
    let blamed = evidence.split("Unchanged since").next().unwrap();
    assert!(blamed.contains("TimeoutStartSec=15s") && !blamed.contains("firewall"), "{evidence}");

    let repair = cluster.env.app.start_operation("repair_drift", finding["fix_params"].clone()).await;
    cluster.env.lab.heal(cluster.host(slow)).await;
    cluster.env.app.wait_and_assert_state(&repair, "done").await;
    cluster.wait_healthy(3).await;
    assert_eq!(cluster.exec(slow, "systemctl show -p TimeoutStartUSec --value etcd").await, "infinity\n");
}
