//! Rescues on real hosts: a cluster begins again from what is left, also where a restore left it held, and those who were gone come
//! back together afterwards. Consoles that die in the middle are the binary's own lab tests' business.

use super::world::{PATIENCE, World};
use quorate_domain::{
    HostId,
    operation::{Choice, OperationState},
    snapshots::Content,
};
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// A cluster with some keys that lost all members but the first `left`; what it had, and what a person says of the others.
async fn lost(size: usize, left: usize) -> (World, Content, Value) {
    let world = World::new(size, size).await;
    for n in 0..20 {
        world.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    world.etcdctl("del app/7").await;
    let had = world.content().await;
    for host in &world.lab.hosts()[left..] {
        world.lab.kill(host).await;
    }
    let gone: Vec<HostId> =
        world.lab.hosts()[left..].iter().map(|host| HostId::from_random([host.number; 10])).collect();
    let params = json!({
        "cluster": world.known.record().id,
        "unfenced": gone,
        "bump": {"by": "revisions", "number": "1000000"},
    });
    (world, had, params)
}

/// The cluster is of the first `left` hosts, has what it had, and nothing of the rescue's own is left on them.
async fn assert_rescued(world: &World, left: usize, had: &Content) {
    assert_eq!(&world.content().await, had);
    let members = world.etcdctl("member list").await;
    assert_eq!(members.lines().count(), left, "{members}");
    let status = world.etcdctl("endpoint status -w fields").await;
    let revision = status.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).expect("a revision");
    assert!(revision.parse::<u64>().expect("a number") > 1_000_000, "{status}");
    let record = world.known.record();
    assert_eq!(record.members.len(), left);
    for host in &world.lab.hosts()[..left] {
        let found = world
            .lab
            .exec(host, "cat /etc/etcd/etcd.conf; ls -A /etc/systemd/system/etcd.service.d /var/lib/etcd")
            .await;
        assert!(
            !found.contains("force-new-cluster") && !found.contains("hold") && !found.contains(".rescue"),
            "{found}"
        );
        assert!(found.contains(&format!("copy-{}", record.token)), "the cold copy is still there: {found}");
        let units = world.lab.exec(host, "systemctl list-units --all 'quorate-rescue-*' --no-legend").await;
        assert_eq!(units, "", "the throw-away etcd is gone");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn from_one_of_three_every_key_comes_back_and_the_dead_who_boot_together_stay_out() {
    let (world, had, params) = lost(3, 1).await;
    let operation = world.start("rescue_cluster", params).await;
    world.rests(&operation, OperationState::Waiting).await;
    let (first, second) = (world.lab.hosts()[0].clone(), world.lab.hosts()[1].clone());
    world.press(&operation, Choice::Proceed).await;
    world.rests(&operation, OperationState::Done).await;
    assert_rescued(&world, 1, &had).await;

    for host in &world.lab.hosts()[1..] {
        world.lab.start(host).await;
    }
    // Two of three have the old quorum: the worst that they can do before the console has reached them.
    until(PATIENCE, "the old cluster answers again", async || {
        world.lab.try_exec(&second, "etcdctl --command-timeout=2s get app/3").await.status.success()
    })
    .await;
    let tasks = world.known.tasks();
    assert_eq!(tasks.len(), 2, "both are fenced");
    for task in tasks {
        let operation = world.start("finish_removal", json!({"task": task.id})).await;
        world.rests(&operation, OperationState::Done).await;
    }
    for host in &world.lab.hosts()[1..] {
        let found =
            world.lab.exec(host, "systemctl is-active etcd; systemctl is-enabled etcd; ls /var/lib/etcd; true").await;
        assert!(found.starts_with("inactive\ndisabled\naside-"), "{found}");
        world.lab.exec(host, "systemctl start --no-block etcd; systemctl stop etcd").await;
    }
    assert_rescued(&world, 1, &had).await;
    let peers = world.lab.exec(&first, "etcdctl endpoint status -w fields | grep -c ClusterID").await;
    assert_eq!(peers, "1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_an_old_majority_that_comes_back_while_a_rescue_waits_keeps_all_it_has() {
    let (world, _, params) = lost(3, 1).await;
    let operation = world.start("rescue_cluster", params).await;
    world.rests(&operation, OperationState::Waiting).await;
    for host in &world.lab.hosts()[1..] {
        world.lab.start(host).await;
    }
    let second = world.lab.hosts()[1].clone();
    until(PATIENCE, "the old cluster takes writes again", async || {
        world.lab.try_exec(&second, "etcdctl --command-timeout=2s put app/new later").await.status.success()
    })
    .await;
    assert_eq!((world.known.record().members.len(), world.known.tasks().len()), (3, 0), "nobody was given up");
    world.press(&operation, Choice::Proceed).await;
    world.rests(&operation, OperationState::Stuck).await;
    let why = world.state(&operation).await.2;
    assert!(why.contains("Roll back this operation"), "{why}");
    assert_eq!((world.known.record().members.len(), world.known.tasks().len()), (3, 0), "nobody was given up");
    world.press(&operation, Choice::Undo).await;
    world.rests(&operation, OperationState::Unwound).await;
    let first = world.lab.hosts()[0].clone();
    until(PATIENCE, "the first one is with the others again", async || {
        let read = world.lab.try_exec(&first, "etcdctl --command-timeout=2s get app/new --print-value-only").await;
        read.status.success() && read.stdout == b"later\n"
    })
    .await;
    assert_eq!(world.etcdctl("member list").await.lines().count(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_from_two_of_five_both_go_on_and_undo_before_brings_the_old_data_back() {
    let (world, had, params) = lost(5, 2).await;
    let before = world.lab.exec(&world.lab.hosts()[0], "ls /var/lib/etcd/member; grep token /etc/etcd/etcd.conf").await;
    let operation = world.start("rescue_cluster", params.clone()).await;
    world.rests(&operation, OperationState::Waiting).await;
    world.press(&operation, Choice::Undo).await;
    world.rests(&operation, OperationState::Unwound).await;
    let after = world.lab.exec(&world.lab.hosts()[0], "ls /var/lib/etcd/member; grep token /etc/etcd/etcd.conf").await;
    assert_eq!(before, after);
    assert_eq!((world.known.record().members.len(), world.known.tasks().len()), (5, 0));
    let operation = world.start("rescue_cluster", params).await;
    world.rests(&operation, OperationState::Waiting).await;
    world.press(&operation, Choice::Proceed).await;
    world.rests(&operation, OperationState::Done).await;
    assert_rescued(&world, 2, &had).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_rescue_takes_up_what_a_restore_left_held_and_its_undo_leaves_it_held() {
    let world = World::new(3, 3).await;
    for n in 0..20 {
        world.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    let taken = world.take().await;
    world.etcdctl("del app/7").await;
    let had = world.content().await;
    let restore = json!({"cluster": world.known.record().id, "snapshot": taken.id, "bump": {"by": "not"}});
    // The first member leads, so it still runs when the restore pauses. All are held, and one does not stop.
    let endpoints: Vec<String> = world.lab.hosts().iter().map(|h| format!("http://{}:2379", h.address)).collect();
    let first = "$(etcdctl endpoint status | cut -d , -f 2)";
    world.etcdctl(&format!("--endpoints={} move-leader {first}", endpoints.join(","))).await;
    let lost = world.lab.hosts()[2].clone();
    let stays = "case \"$1\" in stop) exit 1;; esac; exec /usr/bin/systemctl \"$@\"";
    world.lab.fake_program(&lost, "systemctl", stays).await;
    let operation = world.start("restore_in_place", restore).await;
    world.rests(&operation, OperationState::Stuck).await;
    let (_, steps, why) = world.state(&operation).await;
    world.lab.kill(&lost).await;
    world.press(&operation, Choice::HandOver).await;

    let held = async || {
        let mut all = String::new();
        for host in &world.lab.hosts()[..2] {
            let look = "ls /etc/systemd/system/etcd.service.d/quorate-hold; ls -d /var/lib/etcd/member; \
                        systemctl show --property=MainPID etcd | sed 's/=[1-9].*/=running/'";
            all.push_str(&world.lab.exec(host, look).await);
        }
        all
    };
    let before = held().await;
    assert_eq!(before.matches("quorate-hold").count(), 2, "{before} {why} {steps:?}");
    assert_eq!(before.matches("=running").count(), 1, "{before}");
    let params = json!({
        "cluster": world.known.record().id,
        "unfenced": [HostId::from_random([lost.number; 10])],
        "bump": {"by": "revisions", "number": "1000000"},
    });
    let operation = world.start("rescue_cluster", params.clone()).await;
    world.rests(&operation, OperationState::Waiting).await;
    world.press(&operation, Choice::Undo).await;
    world.rests(&operation, OperationState::Unwound).await;
    assert_eq!(held().await, before, "as it was found");
    let operation = world.start("rescue_cluster", params).await;
    world.rests(&operation, OperationState::Waiting).await;
    world.press(&operation, Choice::Proceed).await;
    world.rests(&operation, OperationState::Done).await;
    assert_rescued(&world, 2, &had).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_survivors_database_and_a_snapshot_are_ways_out_too_and_the_cluster_grows_back() {
    let world = World::new(3, 2).await;
    let host = |at: usize| HostId::from_random([world.lab.hosts()[at].number; 10]);
    for n in 0..20 {
        world.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    let taken = world.take().await;
    world.etcdctl("del app/7").await;
    let had = world.content().await;
    let rescue = async |lost: usize, way: Value| {
        world.lab.kill(&world.lab.hosts()[lost]).await;
        let params = json!({
            "cluster": world.known.record().id,
            "way": way,
            "unfenced": [host(lost)],
            "bump": {"by": "revisions", "number": "1000000"},
        });
        let operation = world.start("rescue_cluster", params).await;
        world.rests(&operation, OperationState::Waiting).await;
        world.press(&operation, Choice::Proceed).await;
        world.rests(&operation, OperationState::Done).await;
    };
    rescue(1, json!({"from": "database", "host": host(0)})).await;
    assert_rescued(&world, 1, &had).await;

    let more = json!({"cluster": world.known.record().id, "members": [{"host": host(2)}]});
    let operation = world.start("add_member", more).await;
    world.rests(&operation, OperationState::Done).await;
    assert_eq!(world.etcdctl("member list").await.lines().count(), 2, "it grew back");

    rescue(2, json!({"from": "snapshot", "snapshot": taken.id})).await;
    assert_rescued(&world, 1, &taken.content.expect("gone through")).await;
}
