//! Restores on real hosts: what comes back, what undo brings back, and bad days in the middle. Consoles that die there are the
//! binary's own lab tests' business.

use super::world::{PATIENCE, World};
use quorate_domain::{
    operation::{Choice, OperationState, StepState},
    snapshots::Content,
    wide::Wide,
};
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// Three members with some keys, and a snapshot of them; since then keys were deleted and others written.
pub(super) async fn damaged() -> World {
    let world = World::new(3, 3).await;
    for n in 0..5 {
        world.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    // Taking the snapshot can take longer than the TTL, so the lease is renewed until it is revoked.
    let grant = "id=$(etcdctl lease grant 5 | cut -d ' ' -f 2) \
                 && systemd-run --quiet --remain-after-exit --unit=keep-alive etcdctl lease keep-alive $id && echo $id";
    let lease = world.lab.exec(&world.lab.hosts()[0], grant).await;
    let lease = lease.trim();
    world.etcdctl(&format!("put session here --lease={lease}")).await;
    let taken = world.take().await;
    assert_eq!(taken.content.map(|content| content.keys), Some(Wide(6)), "the session is in it");
    world.etcdctl(&format!("lease revoke {lease} && systemctl stop keep-alive")).await;
    world.etcdctl("del app/ --prefix").await;
    world.etcdctl("put later written-after-the-snapshot").await;
    world
}

pub(super) fn params(world: &World) -> Value {
    let snapshot = quorate_domain::SnapshotId::from_random([7; 10]);
    json!({"cluster": world.known.record().id, "snapshot": snapshot, "bump": {"by": "revisions", "number": "1000000"}})
}

/// The cluster is whole again, has what the snapshot had, and no host is held.
pub(super) async fn assert_restored(world: &World) {
    let first = &world.lab.hosts()[0];
    let endpoints: Vec<String> = world.lab.hosts().iter().map(|h| format!("http://{}:2379", h.address)).collect();
    world.lab.exec(first, &format!("etcdctl --endpoints={} endpoint health", endpoints.join(","))).await;
    assert_eq!(world.etcdctl("get app/3 --print-value-only").await, "value-3\n");
    assert_eq!(world.etcdctl("get later").await, "");
    let status = world.etcdctl("endpoint status -w fields").await;
    let revision = status.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).expect("a revision");
    assert!(revision.parse::<u64>().expect("a number") > 1_000_000, "{status}");
    let token = world.known.record().token;
    for host in world.lab.hosts() {
        let conf = world.lab.exec(host, "cat /etc/etcd/etcd.conf").await;
        assert!(conf.contains(&format!("initial-cluster-token: '{token}'")), "{conf}");
        assert!(conf.contains("initial-cluster-state: 'existing'") && !conf.contains("127.0.0.1"), "{conf}");
        let left = world.lab.exec(host, "ls -A /etc/systemd/system/etcd.service.d /var/lib/etcd").await;
        assert!(!left.contains("hold") && !left.contains(".restore"), "{left}");
        assert!(left.contains(&format!("aside-{token}")), "the old data is still there: {left}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_keys_come_back_and_undo_brings_back_what_was_written_since() {
    let world = damaged().await;
    let before = world.content().await;
    world.known.set_gate(false);
    let operation = world.start("restore_in_place", params(&world)).await;
    world.begins(&operation, "content").await;
    // Whatever the members have when they are gone through: the restore is judged by what they began with.
    until(PATIENCE, "the lease of the session runs out", async || world.etcdctl("get session").await.is_empty()).await;
    world.known.set_gate(true);
    world.rests(&operation, OperationState::Waiting).await;
    for host in world.lab.hosts() {
        let journal = world.lab.exec(host, "journalctl --unit=etcd --output=cat").await;
        assert!(journal.contains("closed etcd server"), "{journal}");
        assert!(!journal.contains("leader transfer took too long"), "{} waited for a follower that stopped", host.name);
    }
    // Nobody but its own host is served.
    let (first, second) = (&world.lab.hosts()[0], &world.lab.hosts()[1]);
    let from_afar = format!("etcdctl --command-timeout=2s --endpoints=http://{}:2379 get app/3", first.address);
    assert!(!world.lab.try_exec(second, &from_afar).await.status.success(), "a client got in");
    assert_eq!(world.etcdctl("get app/3 --print-value-only").await, "value-3\n");
    world.press(&operation, Choice::Undo).await;
    world.rests(&operation, OperationState::Unwound).await;
    assert_eq!(world.content().await, before, "as if nothing had been");
    for host in world.lab.hosts() {
        let found = world.lab.exec(host, "systemctl is-active etcd; ls /etc/systemd/system/etcd.service.d").await;
        assert_eq!(found, "active\nquorate.conf\n", "on {}", host.name);
    }
    let operation = world.start("restore_in_place", params(&world)).await;
    world.rests(&operation, OperationState::Waiting).await;
    world.press(&operation, Choice::Proceed).await;
    world.rests(&operation, OperationState::Done).await;
    assert_restored(&world).await;
    let operation = world.start("return_from_restore", json!({"cluster": world.known.record().id})).await;
    world.rests(&operation, OperationState::Done).await;
    assert_eq!(world.content().await, before, "back to what it was, long after it was opened");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_host_that_loses_power_in_the_middle_is_held_when_it_comes_back_and_retry_finishes() {
    let world = damaged().await;
    let operation = world.start("restore_in_place", params(&world)).await;
    world.begins(&operation, "stop_followers").await;
    let victim = world.lab.hosts()[1].clone();
    world.lab.kill(&victim).await;
    world.rests(&operation, OperationState::Stuck).await;
    world.lab.start(&victim).await;
    let state = world.lab.exec(&victim, "systemctl start etcd; systemctl is-active etcd; true").await;
    assert_eq!(state, "inactive\n", "it is held over the reboot, whoever starts it");
    world.press(&operation, Choice::Retry).await;
    world.rests(&operation, OperationState::Waiting).await;
    world.press(&operation, Choice::Proceed).await;
    world.rests(&operation, OperationState::Done).await;
    assert_restored(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_data_directory_that_is_a_mount_point_is_restored_in_place_and_comes_back() {
    // As a disk of its own has it.
    let mount = "mkdir -p /var/lib/etcd && mount -t tmpfs -o size=2g,mode=0700 disk /var/lib/etcd && mkdir -m 0700 /var/lib/etcd/lost+found";
    let world = World::on(1, 1, mount).await;
    for n in 0..5 {
        world.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    let had = world.take().await.content.expect("gone through");
    world.etcdctl("del app/ --prefix").await;
    world.etcdctl("put later written-after-the-snapshot").await;
    let before = world.content().await;
    // What does not have what the snapshot had is never opened to clients.
    world.known.say_content(Content { digest: "ab".repeat(32), ..had.clone() });
    let operation = world.start("restore_in_place", params(&world)).await;
    world.rests(&operation, OperationState::Stuck).await;
    let (_, steps, why) = world.state(&operation).await;
    let at = world.keys(&operation).await.iter().position(|key| key == "content").expect("a step");
    assert_eq!((steps[at], steps[at + 1]), (StepState::Failed, StepState::Waiting), "{why} {steps:?}");
    world.press(&operation, Choice::Undo).await;
    world.rests(&operation, OperationState::Unwound).await;
    assert_eq!(world.content().await, before);
    world.known.say_content(had);
    let operation = world.start("restore_in_place", params(&world)).await;
    world.rests(&operation, OperationState::Waiting).await;
    world.press(&operation, Choice::Proceed).await;
    world.rests(&operation, OperationState::Done).await;
    assert_restored(&world).await;
    let there = world.lab.exec(&world.lab.hosts()[0], "mountpoint /var/lib/etcd; ls /var/lib/etcd").await;
    assert!(there.contains("is a mountpoint") && there.contains("lost+found"), "{there}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_log_in_a_directory_of_its_own_is_set_aside_and_comes_back() {
    let world = World::new(1, 1).await;
    let host = &world.lab.hosts()[0];
    let apart = "systemctl stop etcd && mv /var/lib/etcd/member/wal /var/lib/etcd/log && sed -i '/^wal-dir:/d' /etc/etcd/etcd.conf \
                 && echo 'wal-dir: /var/lib/etcd/log' >>/etc/etcd/etcd.conf && systemctl start etcd";
    world.lab.exec(host, apart).await;
    world.etcdctl("put app/3 value-3").await;
    world.take().await;
    world.etcdctl("put later written-after-the-snapshot").await;
    let before = world.content().await;
    let operation = world.start("restore_in_place", params(&world)).await;
    world.rests(&operation, OperationState::Waiting).await;
    assert_eq!(world.etcdctl("get later").await, "");
    assert!(world.lab.exec(host, "ls /var/lib/etcd/log/aside-*").await.contains(".wal"));
    world.press(&operation, Choice::Undo).await;
    world.rests(&operation, OperationState::Unwound).await;
    assert_eq!(world.content().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_makes_a_new_cluster_of_another_size_on_other_hosts() {
    let world = World::new(3, 1).await;
    world.etcdctl("put app/3 value-3").await;
    let taken = world.take().await;
    let params = json!({"snapshot": taken.id, "install": world.install("copy", 1..3)});
    let operation = world.start("restore_new", params).await;
    world.rests(&operation, OperationState::Done).await;
    assert_eq!(world.known.record().name, "copy");
    assert_eq!(Some(world.content().await), taken.content);
    let second = &world.lab.hosts()[1];
    assert_eq!(world.lab.exec(second, "etcdctl member list").await.lines().count(), 2);
}
