//! Restores on real hosts: the restored data, rollback, and host failures during a restore. The binary's own lab tests
//! cover console crashes.

use super::fixture::{LabFixture, OPERATION_TIMEOUT};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::{OperationAction, OperationState, StepState};
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// Three members and a snapshot of their keys. After the snapshot, some keys were deleted and others written.
pub(super) async fn cluster_with_lost_keys() -> LabFixture {
    let fixture = LabFixture::new(3, 3).await;
    for n in 0..5 {
        fixture.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    // Taking the snapshot can take longer than the TTL, so the lease is renewed until it is revoked.
    let grant = "id=$(etcdctl lease grant 5 | cut -d ' ' -f 2) \
                 && systemd-run --quiet --remain-after-exit --unit=keep-alive etcdctl lease keep-alive $id && echo $id";
    let lease = fixture.lab.exec(&fixture.lab.hosts()[0], grant).await;
    let lease = lease.trim();
    fixture.etcdctl(&format!("put session here --lease={lease}")).await;
    let snapshot = fixture.take_snapshot().await;
    assert_eq!(snapshot.content.map(|content| content.keys), Some(JsonU64(6)), "the snapshot includes the session key");
    fixture.etcdctl(&format!("lease revoke {lease} && systemctl stop keep-alive")).await;
    fixture.etcdctl("del app/ --prefix").await;
    fixture.etcdctl("put later written-after-the-snapshot").await;
    fixture
}

pub(super) fn params(fixture: &LabFixture) -> Value {
    let snapshot = quorate_domain::SnapshotId::from_random([7; 10]);
    json!({"cluster": fixture.inventory.record().id, "snapshot": snapshot, "bump": {"by": "revisions", "number": "1000000"}})
}

/// Asserts that the cluster is healthy and has the snapshot's content, and that etcd is not blocked from starting on
/// any host.
pub(super) async fn assert_restored(fixture: &LabFixture) {
    let first = &fixture.lab.hosts()[0];
    let endpoints: Vec<String> = fixture.lab.hosts().iter().map(|h| format!("http://{}:2379", h.address)).collect();
    fixture.lab.exec(first, &format!("etcdctl --endpoints={} endpoint health", endpoints.join(","))).await;
    assert_eq!(fixture.etcdctl("get app/3 --print-value-only").await, "value-3\n");
    assert_eq!(fixture.etcdctl("get later").await, "");
    let status = fixture.etcdctl("endpoint status -w fields").await;
    let revision = status.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).expect("a revision");
    assert!(revision.parse::<u64>().expect("a number") > 1_000_000, "{status}");
    let token = fixture.inventory.record().token;
    for host in fixture.lab.hosts() {
        let conf = fixture.lab.exec(host, "cat /etc/etcd/etcd.conf").await;
        assert!(conf.contains(&format!("initial-cluster-token: '{token}'")), "{conf}");
        assert!(conf.contains("initial-cluster-state: 'existing'") && !conf.contains("127.0.0.1"), "{conf}");
        let listing = fixture.lab.exec(host, "ls -A /etc/systemd/system/etcd.service.d /var/lib/etcd").await;
        assert!(!listing.contains("hold") && !listing.contains(".restore"), "{listing}");
        assert!(listing.contains(&format!("aside-{token}")), "the old data is still there: {listing}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_recovers_deleted_keys_and_rollback_recovers_later_writes() {
    let fixture = cluster_with_lost_keys().await;
    let before = fixture.content().await;
    fixture.inventory.allow_content_checks(false);
    let operation = fixture.start("restore_in_place", params(&fixture)).await;
    fixture.wait_for_step(&operation, "content").await;
    // The content check must compare the restored revision, even if the data has changed since.
    until(OPERATION_TIMEOUT, "the session's lease expires", async || fixture.etcdctl("get session").await.is_empty())
        .await;
    fixture.inventory.allow_content_checks(true);
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    for host in fixture.lab.hosts() {
        let journal = fixture.lab.exec(host, "journalctl --unit=etcd --output=cat").await;
        assert!(journal.contains("stopping serving peer traffic"), "etcd closed its data: {journal}");
        assert!(!journal.contains("Failed with result"), "{journal}");
        assert!(!journal.contains("leader transfer took too long"), "{} waited for a follower that stopped", host.name);
    }
    // Members serve only local clients.
    let (first, second) = (&fixture.lab.hosts()[0], &fixture.lab.hosts()[1]);
    let remote_get = format!("etcdctl --command-timeout=2s --endpoints=http://{}:2379 get app/3", first.address);
    assert!(!fixture.lab.try_exec(second, &remote_get).await.status.success(), "a remote client could connect");
    assert_eq!(fixture.etcdctl("get app/3 --print-value-only").await, "value-3\n");
    fixture.apply_action(&operation, OperationAction::Undo).await;
    fixture.wait_for_state(&operation, OperationState::RolledBack).await;
    assert_eq!(fixture.content().await, before, "rollback restores the previous content");
    for host in fixture.lab.hosts() {
        let output = fixture.lab.exec(host, "systemctl is-active etcd; ls /etc/systemd/system/etcd.service.d").await;
        assert_eq!(output, "active\nquorate.conf\n", "on {}", host.name);
    }
    let operation = fixture.start("restore_in_place", params(&fixture)).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    fixture.apply_action(&operation, OperationAction::Proceed).await;
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_restored(&fixture).await;
    let operation = fixture.start("return_from_restore", json!({"cluster": fixture.inventory.record().id})).await;
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_eq!(fixture.content().await, before, "reverting a completed restore brings back the previous content");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_keeps_etcd_stopped_on_a_rebooted_host_and_succeeds_on_retry() {
    let fixture = cluster_with_lost_keys().await;
    let operation = fixture.start("restore_in_place", params(&fixture)).await;
    fixture.wait_for_step(&operation, "stop_followers").await;
    let victim = fixture.lab.hosts()[1].clone();
    fixture.lab.kill(&victim).await;
    fixture.wait_for_state(&operation, OperationState::Stuck).await;
    fixture.lab.start(&victim).await;
    let state = fixture.lab.exec(&victim, "systemctl start etcd; systemctl is-active etcd; true").await;
    assert_eq!(state, "inactive\n", "etcd is still blocked from starting after the reboot");
    fixture.apply_action(&operation, OperationAction::Retry).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    fixture.apply_action(&operation, OperationAction::Proceed).await;
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_restored(&fixture).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_works_when_the_data_directory_is_a_mount_point() {
    // Simulates a dedicated data disk.
    let mount = "mkdir -p /var/lib/etcd && mount -t tmpfs -o size=2g,mode=0700 disk /var/lib/etcd && mkdir -m 0700 /var/lib/etcd/lost+found";
    let fixture = LabFixture::with_host_script(1, 1, mount).await;
    for n in 0..5 {
        fixture.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    fixture.take_snapshot().await;
    fixture.etcdctl("put app/0 other").await;
    fixture.etcdctl("snapshot save /opt/other.db").await;
    fixture.etcdctl("del app/ --prefix").await;
    fixture.etcdctl("put later written-after-the-snapshot").await;
    let before = fixture.content().await;
    // A cluster whose content differs from the snapshot is never opened to clients.
    let host = &fixture.lab.hosts()[0];
    let restore_other_file = r#"cd /usr/bin; mv etcdutl etcdutl.real; echo '#!/bin/sh
        for word; do shift; [ ! -f "$word" ] || word=/opt/other.db; set -- "$@" "$word"; done
        exec /usr/bin/etcdutl.real "$@"' >etcdutl; chmod 755 etcdutl /opt/other.db"#;
    fixture.lab.exec(host, restore_other_file).await;
    let operation = fixture.start("restore_in_place", params(&fixture)).await;
    fixture.wait_for_state(&operation, OperationState::Stuck).await;
    let (_, steps, reason) = fixture.state(&operation).await;
    let content_step = fixture.step_keys(&operation).await.iter().position(|key| key == "content").expect("a step");
    assert_eq!(
        (steps[content_step], steps[content_step + 1]),
        (StepState::Failed, StepState::Waiting),
        "{reason} {steps:?}"
    );
    fixture.apply_action(&operation, OperationAction::Undo).await;
    fixture.wait_for_state(&operation, OperationState::RolledBack).await;
    assert_eq!(fixture.content().await, before);
    fixture.lab.exec(host, "mv /usr/bin/etcdutl.real /usr/bin/etcdutl").await;
    let operation = fixture.start("restore_in_place", params(&fixture)).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    fixture.apply_action(&operation, OperationAction::Proceed).await;
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_restored(&fixture).await;
    let output = fixture.lab.exec(&fixture.lab.hosts()[0], "mountpoint /var/lib/etcd; ls /var/lib/etcd").await;
    assert!(output.contains("is a mountpoint") && output.contains("lost+found"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_sets_a_separate_wal_directory_aside_and_rolls_back() {
    let fixture = LabFixture::new(1, 1).await;
    let host = &fixture.lab.hosts()[0];
    let move_wal = "systemctl stop etcd && mv /var/lib/etcd/member/wal /var/lib/etcd/log && sed -i '/^wal-dir:/d' /etc/etcd/etcd.conf \
                 && echo 'wal-dir: /var/lib/etcd/log' >>/etc/etcd/etcd.conf && systemctl start etcd";
    fixture.lab.exec(host, move_wal).await;
    fixture.etcdctl("put app/3 value-3").await;
    fixture.take_snapshot().await;
    fixture.etcdctl("put later written-after-the-snapshot").await;
    let before = fixture.content().await;
    let operation = fixture.start("restore_in_place", params(&fixture)).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    assert_eq!(fixture.etcdctl("get later").await, "");
    assert!(fixture.lab.exec(host, "ls /var/lib/etcd/log/aside-*").await.contains(".wal"));
    fixture.apply_action(&operation, OperationAction::Undo).await;
    fixture.wait_for_state(&operation, OperationState::RolledBack).await;
    assert_eq!(fixture.content().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_can_be_restored_as_a_new_cluster_of_another_size_on_other_hosts() {
    let fixture = LabFixture::new(3, 1).await;
    fixture.etcdctl("put app/3 value-3").await;
    let snapshot = fixture.take_snapshot().await;
    let install = fixture.install_params("copy", 1..3);
    let params = json!({"snapshot": snapshot.id, "purpose": "copy", "install": install, "bump": {"by": "not"}});
    let operation = fixture.start("restore_new", params).await;
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_eq!(fixture.inventory.record().name, "copy");
    assert_eq!(Some(fixture.content().await), snapshot.content);
    let second = &fixture.lab.hosts()[1];
    assert_eq!(fixture.lab.exec(second, "etcdctl member list").await.lines().count(), 2);
}
