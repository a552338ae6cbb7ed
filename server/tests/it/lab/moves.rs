//! Moves to other hosts and to other disks.

use super::cluster::LabCluster;
use super::patroni::{PATRONI_ETCD_LOGIN, Patroni};
use super::writer::BackgroundWriter;
use super::{LabEnv, TIMEOUT};
use futures::future::join_all;
use quorate_testkit::app::text;
use quorate_testkit::etcd::VERSION;
use quorate_testkit::json::{ReplyExt, ValueExt, failed_checks};
use quorate_testkit::until::until;
use serde_json::{Value, json};
use std::ops::Range;

const MOUNT_DISK: &str = "mkdir -p /srv/disk /mnt/fast && mount --bind /srv/disk /mnt/fast";

impl LabCluster {
    fn move_params(&self, hosts: Range<usize>) -> Value {
        let members: Vec<Value> = self.env.host_ids[hosts].iter().map(|host| json!({"host": host})).collect();
        json!({"cluster": self.id, "members": members, "download_url": self.env.lab.mirror()})
    }

    async fn set_directives(&self, host: usize, directives: &str) {
        let path = "/etc/systemd/system/etcd.service.d/local.conf";
        self.exec(host, &format!("printf '[Service]\n{directives}\n' >{path} && systemctl daemon-reload")).await;
    }

    async fn assert_move_fails(&self, params: Value, reason: &str) {
        let plan = self.plan("move_data", params).await;
        assert!(json!(failed_checks(&plan)).to_string().contains(reason), "{}: {}", plan["params"], plan["checks"]);
    }

    async fn wait_for_output(&self, operation: &str, expected: &str) {
        let path = format!("/operations/{operation}");
        until(TIMEOUT, expected, async || self.env.app.get(&path).await["output"].to_string().contains(expected)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_move_keeps_every_write_through_a_partition_and_can_be_rolled_back() {
    let cluster = LabCluster::with_hosts(6, 3).await;
    let (app, lab) = (&cluster.env.app, &cluster.env.lab);
    let (old, new) = lab.hosts().split_at(3);
    let writer = BackgroundWriter::start(lab.hosts());

    let operation = app.run_until("waiting", "move_members", cluster.move_params(3..6)).await;
    app.roll_back(&operation).await;
    writer.assert_members_have_all_writes(old, VERSION).await;

    let operation = app.run_until("waiting", "move_members", cluster.move_params(3..6)).await;
    let status = cluster.get("/move").await;
    let urls: Vec<String> = new.iter().map(|host| format!("http://{}:2379", host.address)).collect();
    assert_eq!((&status["endpoints"], &status["working"]), (&json!(urls), &json!(urls[..2])), "{status}");
    assert!(status["clients"].to_string().contains(lab.console_address()), "{status}");

    for host in &new[..2] {
        lab.partition(host, &Vec::from_iter(old)).await;
    }
    writer.wait_for_next_write("a write while the sites are apart").await;
    for host in &new[..2] {
        lab.heal(host).await;
    }

    app.finish_with_action(&operation, "proceed").await;
    writer.assert_members_have_all_writes(new, VERSION).await;
    cluster.assert_initial_cluster(&Vec::from_iter(new)).await;
    assert_eq!(
        cluster.exec(0, "systemctl is-enabled etcd; ls -d /var/lib/etcd/aside-*/member | wc -l").await,
        "disabled\n1\n"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_patroni_keeps_its_primary_through_a_move_with_tls_and_authentication() {
    let env = LabEnv::new(6).await;
    let params = env.install_params_with(&json!({"scheme": "https"}));
    let cluster = LabCluster::install(env, 3, params).await;
    let (app, lab) = (&cluster.env.app, &cluster.env.lab);
    let role = json!({"permissions": [{"key": "/service/", "access": "readwrite"}]});
    cluster.put("/etcd-roles/patroni", role).await.assert_success();
    cluster
        .put("/etcd-users/patroni", json!({"password": PATRONI_ETCD_LOGIN.1, "roles": ["patroni"]}))
        .await
        .assert_success();
    cluster.run("set_authentication", json!({"cluster": cluster.id, "enabled": true})).await;

    let issued = app.post(&format!("/clusters/{}/client-certificates", cluster.id), json!({"name": "patroni"})).await;
    let endpoint = [format!("https://{}:2379", cluster.host(0).address)];
    let mut patroni = Patroni::start_with_tls(Patroni::pypi_bin_dir(lab), &endpoint, &issued).await;

    // Patroni chooses its member at random, and may keep an idle connection to the first. Its member leaves last.
    let mut old = Vec::from_iter(&lab.hosts()[..3]);
    old.sort_by_key(|host| patroni.uses(&host.address));
    assert!(patroni.uses(&old[2].address));
    let mut params = cluster.move_params(3..6);
    params["leaving"] = json!(join_all(old.iter().map(|host| cluster.member_id(host))).await);

    let operation = app.run_until("waiting", "move_members", params).await;
    let endpoints: Vec<String> = cluster.get("/move").await["endpoints"].items().map(text).collect();
    for host in &lab.hosts()[3..5] {
        lab.partition(host, &old).await;
    }
    patroni.assert_primary_uninterrupted().await;
    for host in &lab.hosts()[3..5] {
        lab.heal(host).await;
    }

    app.apply_action(&operation, "proceed").await;
    cluster.wait_for_output(&operation, "s left").await;
    let detail = app.wait_until_paused_or_ended(&operation, std::time::Duration::from_secs(600)).await;
    assert_eq!(detail["summary"]["state"], "done", "{}", detail["summary"]);
    patroni.assert_primary_uninterrupted().await;

    patroni.pause_through_api().await;
    patroni.switch_endpoints(&endpoints, &issued).await;
    patroni.patronictl("resume");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_wait_for_patroni_can_be_skipped_before_and_during_a_removal() {
    let cluster = LabCluster::with_members(2).await;
    cluster.exec(0, r#"etcdctl put /service/pg/config '{"ttl": 300}'; etcdctl put /service/pg/initialize 1"#).await;
    let mut params = json!({"cluster": cluster.id, "member": cluster.member_id(cluster.host(1)).await});
    let plan = cluster.plan("remove_member", params.clone()).await;
    assert_eq!(plan["checks"].find_by("name", "patroni_wait")["verdict"], "warn");

    let operation = cluster.env.app.start_operation("remove_member", params.clone()).await;
    cluster.wait_for_output(&operation, "s left").await;
    params["skip_patroni_wait"] = json!(true);
    let plan = cluster.plan("remove_member", params).await;
    assert!(!plan["steps"].to_string().contains("Patroni") && plan["warnings"].to_string().contains("does not wait"));

    cluster.env.app.apply_action(&operation, "cancel").await;
    cluster.env.app.wait_and_assert_state(&operation, "stuck").await;
    cluster.env.app.finish_with_action(&operation, "skip").await;
    cluster.wait_healthy(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_with_a_moved_wal_is_rebuilt_and_the_files_of_others_stay() {
    let mut cluster = LabCluster::with_hosts(3, 3).await;
    cluster.exec(0, "etcdctl put kept yes").await;
    cluster.exec(1, &format!("{MOUNT_DISK}; mkdir -m 700 /mnt/fast/private /mnt/fast/private/other")).await;
    cluster.set_directives(1, "User=root\nGroup=root").await;
    cluster.exec(1, "systemctl restart etcd").await;
    cluster.wait_healthy(3).await;
    let members = [cluster.member_id(cluster.host(1)).await];
    let move_to =
        |field: &str, path: &str| json!({"cluster": cluster.id, "members": members, field: path, "accept": ["mount"]});
    for field in ["data_dir", "wal_dir"] {
        cluster.assert_move_fails(move_to(field, "/mnt/fast/private"), "has other files").await;
    }
    cluster.run("move_data", move_to("wal_dir", "/mnt/fast/wal")).await;
    let others = "notes report.tmp photo.broken duck.wal aside-mine/notes";
    cluster.exec(1, &format!("cd /mnt/fast/wal && mkdir aside-mine && touch {others}")).await;

    let params = json!({"cluster": cluster.id, "members": members});
    let operation = cluster.env.app.start_operation("repair_corruption", params).await;
    super::crash::sigkill_in_every_step(&mut cluster.env, &operation).await;
    cluster.wait_healthy(3).await;

    cluster.exec(1, "ls /mnt/fast/wal/*.wal /mnt/fast/wal/notes && ! ls -A /mnt/fast/wal | grep quorate").await;
    cluster.exec(1, "grep -x 'wal-dir: .\\?/mnt/fast/wal.\\?' /etc/etcd/etcd.conf && systemctl restart etcd").await;
    assert_eq!(cluster.exec(1, "etcdctl get --print-value-only kept").await, "yes\n");

    cluster.wait_healthy(3).await;
    let rebuilt = [cluster.member_id(cluster.host(1)).await];
    cluster
        .run(
            "move_data",
            json!({"cluster": cluster.id, "members": rebuilt, "wal_dir": "/mnt/fast/next", "accept": ["mount"]}),
        )
        .await;
    super::cleanup::delete_old_member_data(&cluster.env).await;
    cluster
        .exec(
            1,
            &format!("cd /mnt/fast/wal && ls {others} && ! ls -d 0* ../wal.aside-* ../next/notes 2>/dev/null | grep ."),
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_moved_data_needs_its_disk_and_works_with_a_restore_a_revert_and_a_new_member() {
    let cluster = LabCluster::with_hosts(3, 2).await;
    let (app, lab) = (&cluster.env.app, &cluster.env.lab);
    let harden = "printf '[Service]\\nProtectSystem=strict\\nReadWritePaths=/var/lib/etcd\\n' \
        >/etc/systemd/system/etcd.service.d/harden.conf; systemctl daemon-reload";
    for host in 0..2 {
        cluster.exec(host, &format!("{MOUNT_DISK}; {harden}")).await;
    }
    let writer = BackgroundWriter::start(&lab.hosts()[..2]);
    cluster.run("move_data", json!({"cluster": cluster.id, "data_dir": "/mnt/fast/etcd", "accept": ["mount"]})).await;
    cluster.run("move_data", json!({"cluster": cluster.id, "wal_dir": "/mnt/fast/wal", "accept": ["mount"]})).await;
    writer.assert_members_have_all_writes(&lab.hosts()[..2], VERSION).await;
    drop(writer);
    cluster.exec(0, "ls /mnt/fast/wal/*.wal /srv/disk/etcd/member/snap/db && test ! -e /var/lib/etcd/member").await;

    let leftovers = app.get("/leftovers").await;
    let old_data: Vec<&Value> = leftovers["items"].items().filter(|item| item["kind"] == "member_data").collect();
    assert!(old_data.len() == 4 && old_data.iter().all(|item| item["blocked"].is_null()), "{old_data:#?}");

    let snapshot = cluster.take_verified_snapshot_id().await;
    cluster.exec(0, "etcdctl put later 1").await;
    cluster.run_and_proceed("restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot})).await;
    cluster.run("return_from_restore", cluster.params()).await;
    assert_eq!(cluster.exec(0, "etcdctl get --print-value-only later").await, "1\n");

    let old = cluster.member_id(cluster.host(1)).await;
    let mut move_one = cluster.move_params(2..3);
    move_one["leaving"] = json!([old]);
    let replace = cluster.replace_member_params(&old, 2);
    let mut add = cluster.add_member_params(2);
    for (kind, mut params) in [("add_member", add.clone()), ("replace_member", replace), ("move_members", move_one)] {
        for (is_accepted, verdict) in [(false, "fail"), (true, "warn")] {
            params["accept_missing_disk"] = json!(is_accepted);
            let plan = cluster.plan(kind, params.clone()).await;
            assert_eq!(plan["checks"].find_by("name", "data_disk")["verdict"], verdict, "{kind}");
        }
    }
    add["accept_missing_disk"] = json!(true);
    cluster.run("add_member", add).await;
    cluster.wait_healthy(3).await;

    lab.kill(cluster.host(1)).await;
    lab.start(cluster.host(1)).await;
    assert_eq!(cluster.exec(1, "! systemctl start etcd && ls /mnt/fast").await, "");
    cluster.exec(1, &format!("{MOUNT_DISK}; systemctl start etcd")).await;
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_new_cluster_does_not_need_the_disk_of_an_uninstalled_one() {
    let cluster = LabCluster::with_members(1).await;
    cluster.exec(0, MOUNT_DISK).await;
    cluster.run("move_data", json!({"cluster": cluster.id, "data_dir": "/mnt/fast/etcd", "accept": ["mount"]})).await;
    cluster.run("uninstall_cluster", cluster.params()).await;
    cluster.exec(0, "umount /mnt/fast").await;

    let params = cluster.env.install_params_with(&json!({}));
    let cluster = LabCluster::install(cluster.env, 1, params).await;
    cluster.exec(0, "! systemctl cat etcd | grep /mnt/fast").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_running_and_stopped_members_leave_a_full_disk() {
    let cluster = LabCluster::with_members(3).await;
    let move_one = async |host: usize, directory: &str| {
        let members = [cluster.member_id(cluster.host(host)).await];
        cluster
            .run(
                "move_data",
                json!({"cluster": cluster.id, "members": members, "data_dir": directory, "accept_unsafe_disk": true, "accept": ["mount"]}),
            )
            .await;
    };
    for (host, healthy, script) in [(0, 3, "true"), (1, 2, "systemctl stop etcd")] {
        cluster
            .exec(host, &format!("{MOUNT_DISK}; mkdir /mnt/small; mount -t tmpfs -o size=300m none /mnt/small"))
            .await;
        move_one(host, "/mnt/small/etcd").await;
        let fill = "cat /dev/zero >/mnt/small/filler; truncate --size=-1M /mnt/small/filler";
        cluster.exec(host, &format!("{fill}; {script}")).await;
        cluster.wait_for_voters(healthy, 3).await;

        move_one(host, "/mnt/fast/etcd").await;
        cluster.wait_healthy(3).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_full_disk_pauses_a_data_move_and_the_rollback_keeps_later_writes() {
    let cluster = LabCluster::with_members(3).await;
    let (app, lab) = (&cluster.env.app, &cluster.env.lab);
    let params =
        json!({"cluster": cluster.id, "data_dir": "/mnt/fast/etcd", "accept_unsafe_disk": true, "accept": ["mount"]});
    let leader = cluster.leader_index().await;
    for host in (0..3).filter(|host| *host != leader) {
        cluster.exec(host, MOUNT_DISK).await;
    }
    cluster.exec(leader, "mkdir -p /mnt/fast && mount -t tmpfs -o size=1m none /mnt/fast").await;
    assert_eq!(failed_checks(&cluster.plan("move_data", params.clone()).await).len(), 1);

    // The leader is last, and its disk fills up during the copy.
    cluster.exec(leader, "mount -o remount,size=300m /mnt/fast").await;
    lab.fake_program(cluster.host(leader), "cp", r#"cat /dev/zero >/mnt/fast/filler; exec /usr/bin/cp "$@""#).await;
    let writer = BackgroundWriter::start(lab.hosts());
    let operation = app.run_until("stuck", "move_data", params).await;
    assert!(app.get(&format!("/operations/{operation}")).await["output"].to_string().contains("No space left"));
    writer.assert_members_have_all_writes(lab.hosts(), VERSION).await;

    app.roll_back(&operation).await;
    writer.assert_members_have_all_writes(lab.hosts(), VERSION).await;
    for host in 0..3 {
        let script = "test -f /var/lib/etcd/member/snap/db && test ! -e /mnt/fast/etcd/member && ! systemctl cat etcd | grep /mnt/fast";
        cluster.exec(host, script).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_destination_is_tested_with_the_user_and_the_sandbox_of_the_unit() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let move_to = |path: &str| json!({"cluster": cluster.id, "data_dir": path, "accept": ["mount"]});
    let prepare = "etcdctl put kept yes; install -d -m 700 -o ops /srv/private; mkdir -p /home/data /srv/open/etcd";
    cluster.exec(0, prepare).await;

    for (directives, path, reason) in [
        ("", "/srv/private/etcd", "cannot reach /srv/private"),
        ("ProtectHome=yes", "/home/data/etcd", "cannot reach /home/data"),
        ("PrivateTmp=yes", "/var/tmp/etcd", "hides /var/tmp"),
        ("InaccessiblePaths=/srv/open", "/srv/open/new", "hides /srv/open"),
        ("TemporaryFileSystem=/srv", "/srv/new", "hides /srv"),
        ("ReadOnlyPaths=/srv/open/etcd", "/srv/open/etcd", "read-only"),
        ("BindPaths=/home/data:/srv/open", "/srv/open/new", "sees another directory"),
    ] {
        cluster.set_directives(0, directives).await;
        cluster.assert_move_fails(move_to(path), reason).await;
    }

    cluster.set_directives(0, "ProtectHome=read-only\nPrivateTmp=yes").await;
    let plan = cluster.plan("move_data", move_to("/home/data/etcd")).await;
    assert_eq!(plan["checks"].find_by("name", "access")["verdict"], "pass");
    cluster.run("move_data", move_to("/home/data/etcd")).await;
    assert_eq!(cluster.exec(0, "etcdctl get --print-value-only kept").await, "yes\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_exits_on_the_copy_is_rolled_back_alone_with_its_writes() {
    let cluster = LabCluster::with_members(3).await;
    let (app, lab) = (&cluster.env.app, &cluster.env.lab);
    // The leader moves last.
    let leader = cluster.leader_index().await;
    let moved = (leader + 1) % 3;
    lab.fake_program(cluster.host(leader), "refuse", "! test -e /srv/etcd/member").await;
    cluster.set_directives(leader, "ExecStartPre=/usr/local/bin/refuse\nRestartSec=1").await;
    let members = [cluster.member_id(cluster.host(moved)).await, cluster.member_id(cluster.host(leader)).await];

    let writer = BackgroundWriter::start(lab.hosts());
    let params = json!({"cluster": cluster.id, "members": members, "data_dir": "/srv/etcd"});
    let operation = app.run_until("stuck", "move_data", params).await;
    let reason = text(&app.get(&format!("/operations/{operation}")).await["summary"]["reason"]);
    assert!(reason.ends_with("Steps 4 to 6 were rolled back"), "{reason}");
    writer.assert_members_have_all_writes(lab.hosts(), VERSION).await;
    cluster.exec(leader, "test -f /var/lib/etcd/member/snap/db && test ! -e /srv/etcd/member").await;
    cluster.exec(moved, "test -f /srv/etcd/member/snap/db").await;

    lab.fake_program(cluster.host(leader), "refuse", "true").await;
    app.finish_with_action(&operation, "retry").await;
    writer.assert_members_have_all_writes(lab.hosts(), VERSION).await;
    cluster.exec(leader, "test -f /srv/etcd/member/snap/db && test ! -e /var/lib/etcd/member").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_starts_empty_is_rolled_back() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    // With this state, etcd creates a cluster if it finds no data.
    let state = "sed -i '/^initial-cluster-state/s/existing/new/' /etc/etcd/etcd.conf && systemctl restart etcd";
    cluster.exec(0, &format!("etcdctl put kept yes && {state}")).await;
    cluster.wait_healthy(1).await;
    // The unit gets a private /var/tmp only after the destination was tested.
    let harden = r#"printf '[Service]\nPrivateTmp=yes\n' >/etc/systemd/system/etcd.service.d/late.conf"#;
    cluster.env.lab.fake_program(cluster.host(0), "cmp", &format!(r#"{harden}; exec /usr/bin/cmp "$@""#)).await;

    let params = json!({"cluster": cluster.id, "data_dir": "/var/tmp/etcd"});
    let operation = cluster.env.app.run_until("unwound", "move_data", params).await;
    let detail = cluster.env.app.get(&format!("/operations/{operation}")).await;
    assert!(detail["log"].to_string().contains("did not open the copy"), "{}", detail["log"]);
    assert_eq!(cluster.exec(0, "etcdctl get --print-value-only kept").await, "yes\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_copy_outlasts_a_channel_timeout_and_a_console_restart() {
    let mut env = LabEnv::new(1).await;
    let host = &env.lab.hosts()[0];
    let limit = "echo 'ChannelTimeout session:*=5' >/etc/ssh/sshd_config.d/timeout.conf && sshd -t";
    env.lab.exec(host, &format!("{limit} && systemctl restart ssh")).await;
    let slow = r#"case $2 in */db) exec 3<"$2"; echo >>/run/compared; sleep 20 ;; esac; exec /usr/bin/cmp "$@""#;
    env.lab.fake_program(host, "cmp", slow).await;
    // Only a new connection has the timeout.
    env.app.restart().await;
    let params = env.install_params("demo");
    let mut cluster = LabCluster::install(env, 1, params).await;

    let params = json!({"cluster": cluster.id, "data_dir": "/srv/etcd"});
    let operation = cluster.env.app.start_operation("move_data", params).await;
    until(TIMEOUT, "the copy runs", async || cluster.exec(0, "ls /run").await.contains("compared")).await;
    cluster.env.app.restart().await;

    let detail = cluster.env.app.wait_and_assert_state(&operation, "done").await;
    assert_eq!(cluster.exec(0, "wc -l </run/compared").await, "1\n", "{}", detail["output"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_running_and_crashed_members_leave_a_full_root_disk() {
    let env = LabEnv::new(3).await;
    join_all(env.lab.hosts()[..2].iter().map(|host| env.lab.use_volatile_disk(host))).await;
    let params = env.install_params("demo");
    let cluster = LabCluster::install(env, 3, params).await;
    cluster.exec(0, "etcdctl put kept yes").await;

    // etcd has no next WAL segment if the disk was already full at its start.
    for (host, healthy, script) in [(0, 3, "true"), (1, 2, "systemctl stop etcd; rm -f /var/lib/etcd/member/wal/*.tmp")]
    {
        let members = [cluster.member_id(cluster.host(host)).await];
        cluster.exec(host, &format!("mkdir /mnt/fast; mount -t tmpfs -o size=400m none /mnt/fast; {script}")).await;
        cluster.env.lab.fill_disk(cluster.host(host)).await;
        cluster.wait_for_voters(healthy, 3).await;

        let params = json!({"cluster": cluster.id, "members": members, "data_dir": "/mnt/fast/etcd", "accept_unsafe_disk": true, "accept": ["mount"]});
        cluster.run("move_data", params).await;
        cluster.wait_healthy(3).await;
        assert_eq!(cluster.exec(host, "etcdctl get --consistency=s --print-value-only kept").await, "yes\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_starts_without_the_disk_that_its_data_has_left() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let move_to = |path: &str| json!({"cluster": cluster.id, "data_dir": path, "accept": ["mount"]});
    cluster.exec(0, &format!("etcdctl put kept yes; {MOUNT_DISK}")).await;
    cluster.assert_move_fails(json!({"cluster": cluster.id, "data_dir": "/mnt/fast/etcd"}), "/etc/fstab").await;
    cluster.run("move_data", move_to("/mnt/fast/etcd")).await;
    cluster
        .set_directives(0, "WorkingDirectory=/mnt/fast/etcd\nProtectSystem=strict\nReadWritePaths=/mnt/fast/etcd")
        .await;

    let plan = cluster.plan("move_data", move_to("/srv/etcd")).await;
    assert!(!plan["checks"].to_string().contains("old_disk"), "{}", plan["checks"]);
    cluster.run("move_data", move_to("/srv/etcd")).await;
    cluster.exec(0, "umount /mnt/fast && rmdir /mnt/fast && systemctl restart etcd").await;
    assert_eq!(cluster.exec(0, "etcdctl get --print-value-only kept").await, "yes\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_renewal_adds_and_removes_a_name_but_keeps_those_of_the_urls() {
    let env = LabEnv::new(1).await;
    let params = env.install_params_with(&json!({"scheme": "https"}));
    let cluster = LabCluster::install(env, 1, params).await;
    let address = &cluster.host(0).address;
    let script = format!("openssl s_client -connect {address}:2379 </dev/null 2>/dev/null | openssl x509 -noout -text");
    let change = |field: &str, name: &str| json!({"cluster": cluster.id, field: [name]});

    cluster.run("renew_certificates", change("add_names", "lb.example")).await;
    assert!(cluster.exec(0, &script).await.contains("DNS:lb.example"));
    assert!(!failed_checks(&cluster.plan("renew_certificates", change("remove_names", address)).await).is_empty());
    let (_, refusal) = cluster.env.app.try_plan("renew_certificates", change("remove_names", "lb.exmaple")).await;
    assert!(refusal.to_string().contains("No certificate has the name lb.exmaple"), "{refusal}");
    cluster.run("renew_certificates", change("remove_names", "lb.example")).await;
    assert!(!cluster.exec(0, &script).await.contains("lb.example"));
}

/// Moves the data and the WAL of an adopted member, and then the member.
async fn move_twice(layout: &str) {
    let cluster = LabCluster::adopted(layout, 2, 1).await;
    cluster.import_ca().await;
    cluster.env.etcdctl(0, "put kept yes").await;
    cluster.exec(0, MOUNT_DISK).await;

    let params =
        json!({"cluster": cluster.id, "data_dir": "/mnt/fast/etcd", "wal_dir": "/mnt/fast/wal", "accept": ["mount"]});
    cluster.run("move_data", params).await;
    cluster.exec(0, "ls /srv/disk/wal/*.wal /srv/disk/etcd/member/snap/db").await;

    cluster.exec(1, MOUNT_DISK).await;
    cluster.run_and_proceed("move_members", cluster.move_params(1..2)).await;
    assert_eq!(cluster.env.etcdctl(1, "get kept --print-value-only").await, "yes\n");
    cluster.wait_healthy(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_moves_work_with_tls_a_login_a_separate_wal_and_linked_data() {
    move_twice("env-tls+fast+login+wal-dir+data-link").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_moves_work_with_flags_and_a_mounted_data_directory() {
    move_twice("flags+data-mount").await;
}
