//! Quorum recovery on real hosts: recovery from the surviving members, also after a failed restore blocked them from
//! starting, and the later return of the lost members. The binary's own lab tests cover console crashes.

use super::fixture::{LabFixture, OPERATION_TIMEOUT};
use quorate_domain::HostId;
use quorate_domain::backups::snapshots::ContentSummary;
use quorate_domain::operations::{OperationAction, OperationState};
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// Creates a cluster with some keys and kills all but the first `survivors` members. Returns the fixture, the content
/// and the recovery parameters.
async fn cluster_without_quorum(size: usize, survivors: usize) -> (LabFixture, ContentSummary, Value) {
    let fixture = LabFixture::new(size, size).await;
    for n in 0..20 {
        fixture.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    fixture.etcdctl("del app/7").await;
    let content_before = fixture.content().await;
    for host in &fixture.lab.hosts()[survivors..] {
        fixture.lab.kill(host).await;
    }
    let lost_hosts: Vec<HostId> =
        fixture.lab.hosts()[survivors..].iter().map(|host| HostId::from_random([host.number; 10])).collect();
    let params = json!({
        "cluster": fixture.inventory.record().id,
        "unfenced": lost_hosts,
        "bump": {"by": "revisions", "number": "1000000"},
    });
    (fixture, content_before, params)
}

/// Asserts that the cluster consists of the first `survivors` hosts, has its previous content, and has no temporary
/// recovery files.
async fn assert_recovered(fixture: &LabFixture, survivors: usize, content_before: &ContentSummary) {
    assert_eq!(&fixture.content().await, content_before);
    let members = fixture.etcdctl("member list").await;
    assert_eq!(members.lines().count(), survivors, "{members}");
    let status = fixture.etcdctl("endpoint status -w fields").await;
    let revision = status.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).expect("a revision");
    assert!(revision.parse::<u64>().expect("a number") > 1_000_000, "{status}");
    let record = fixture.inventory.record();
    assert_eq!(record.members.len(), survivors);
    for host in &fixture.lab.hosts()[..survivors] {
        let output = fixture
            .lab
            .exec(host, "cat /etc/etcd/etcd.conf; ls -A /etc/systemd/system/etcd.service.d /var/lib/etcd")
            .await;
        assert!(
            !output.contains("force-new-cluster") && !output.contains("hold") && !output.contains(".rescue"),
            "{output}"
        );
        assert!(output.contains(&format!("aside-{}", record.token)), "the old data is still there: {output}");
        let units = fixture.lab.exec(host, "systemctl list-units --all 'quorate-rescue-*' --no-legend").await;
        assert_eq!(units, "", "the temporary etcd is gone");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn smoke_quorum_recovery_from_one_of_three_members_keeps_all_keys_and_fences_returning_members() {
    let (fixture, content_before, params) = cluster_without_quorum(3, 1).await;
    let operation = fixture.start("rescue_cluster", params).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    let (first, second) = (fixture.lab.hosts()[0].clone(), fixture.lab.hosts()[1].clone());
    fixture.apply_action(&operation, OperationAction::Proceed).await;
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_recovered(&fixture, 1, &content_before).await;

    for host in &fixture.lab.hosts()[1..] {
        fixture.lab.start(host).await;
    }
    // The two returning members form a quorum of the old cluster. This is the worst case until the console fences them.
    until(OPERATION_TIMEOUT, "the old cluster responds again", async || {
        fixture.lab.try_exec(&second, "etcdctl --command-timeout=2s get app/3").await.status.success()
    })
    .await;
    let tasks = fixture.inventory.tasks();
    assert_eq!(tasks.len(), 2, "each lost host has a fencing task");
    for task in tasks {
        let operation = fixture.start("finish_removal", json!({"task": task.id})).await;
        fixture.wait_for_state(&operation, OperationState::Done).await;
    }
    for host in &fixture.lab.hosts()[1..] {
        let output =
            fixture.lab.exec(host, "systemctl is-active etcd; systemctl is-enabled etcd; ls /var/lib/etcd; true").await;
        assert!(output.starts_with("inactive\ndisabled\naside-"), "{output}");
        fixture.lab.exec(host, "systemctl start --no-block etcd; systemctl stop etcd").await;
    }
    assert_recovered(&fixture, 1, &content_before).await;
    let cluster_id_lines = fixture.lab.exec(&first, "etcdctl endpoint status -w fields | grep -c ClusterID").await;
    assert_eq!(cluster_id_lines, "1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_pauses_without_data_loss_if_the_old_majority_returns() {
    let (fixture, _, params) = cluster_without_quorum(3, 1).await;
    let operation = fixture.start("rescue_cluster", params).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    for host in &fixture.lab.hosts()[1..] {
        fixture.lab.start(host).await;
    }
    let second = fixture.lab.hosts()[1].clone();
    until(OPERATION_TIMEOUT, "the old cluster takes writes again", async || {
        fixture.lab.try_exec(&second, "etcdctl --command-timeout=2s put app/new later").await.status.success()
    })
    .await;
    assert_eq!((fixture.inventory.record().members.len(), fixture.inventory.tasks().len()), (3, 0));
    fixture.apply_action(&operation, OperationAction::Proceed).await;
    fixture.wait_for_state(&operation, OperationState::Stuck).await;
    let reason = fixture.state(&operation).await.2;
    assert!(reason.contains("Roll back this operation"), "{reason}");
    assert_eq!((fixture.inventory.record().members.len(), fixture.inventory.tasks().len()), (3, 0));
    fixture.apply_action(&operation, OperationAction::Undo).await;
    fixture.wait_for_state(&operation, OperationState::RolledBack).await;
    let first = fixture.lab.hosts()[0].clone();
    until(OPERATION_TIMEOUT, "the first member rejoins the old cluster", async || {
        let read = fixture.lab.try_exec(&first, "etcdctl --command-timeout=2s get app/new --print-value-only").await;
        read.status.success() && read.stdout == b"later\n"
    })
    .await;
    assert_eq!(fixture.etcdctl("member list").await.lines().count(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_pauses_if_an_isolated_majority_returns_just_before_a_guard() {
    let fixture = LabFixture::new(3, 3).await;
    let (lab, isolated) = (&fixture.lab, &fixture.lab.hosts()[1..]);
    // The two members reach only each other, so they have quorum from the moment that they return.
    for (host, peer) in isolated.iter().zip(isolated.iter().rev()) {
        let rules = format!("type filter hook input priority 0; iif != lo ip saddr != {} drop;", peer.address);
        lab.exec(host, &format!("nft 'table ip isolated {{ chain input {{ {rules} }}; }}'")).await;
    }
    until(OPERATION_TIMEOUT, "the isolated members take writes", async || {
        lab.try_exec(&isolated[0], "etcdctl --command-timeout=2s put app/new later").await.status.success()
    })
    .await;

    let params = json!({
        "cluster": fixture.inventory.record().id,
        "unfenced": isolated.iter().map(|host| HostId::from_random([host.number; 10])).collect::<Vec<_>>(),
        "bump": {"by": "revisions", "number": "1000000"},
    });
    let operation = fixture.start("rescue_cluster", params).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;

    lab.exec(&isolated[0], "nft delete table ip isolated").await;
    fixture.apply_action(&operation, OperationAction::Proceed).await;
    fixture.wait_for_state(&operation, OperationState::Stuck).await;
    let reason = fixture.state(&operation).await.2;
    assert!(reason.contains("have quorum with all committed data. Roll back"), "{reason}");
    assert_eq!((fixture.inventory.record().members.len(), fixture.inventory.tasks().len()), (3, 0));
    lab.exec(&isolated[1], "nft delete table ip isolated").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_from_two_of_five_members_can_be_rolled_back_or_completed() {
    let (fixture, content_before, params) = cluster_without_quorum(5, 2).await;
    let before =
        fixture.lab.exec(&fixture.lab.hosts()[0], "ls /var/lib/etcd/member; grep token /etc/etcd/etcd.conf").await;
    let operation = fixture.start("rescue_cluster", params.clone()).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    fixture.apply_action(&operation, OperationAction::Undo).await;
    fixture.wait_for_state(&operation, OperationState::RolledBack).await;
    let after =
        fixture.lab.exec(&fixture.lab.hosts()[0], "ls /var/lib/etcd/member; grep token /etc/etcd/etcd.conf").await;
    assert_eq!(before, after);
    assert_eq!((fixture.inventory.record().members.len(), fixture.inventory.tasks().len()), (5, 0));
    let operation = fixture.start("rescue_cluster", params).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    fixture.apply_action(&operation, OperationAction::Proceed).await;
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_recovered(&fixture, 2, &content_before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_works_on_members_that_an_unfinished_restore_blocked_from_starting() {
    let fixture = LabFixture::new(3, 3).await;
    for n in 0..20 {
        fixture.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    let snapshot = fixture.take_snapshot().await;
    fixture.etcdctl("del app/7").await;
    let content_before = fixture.content().await;
    let restore = json!({"cluster": fixture.inventory.record().id, "snapshot": snapshot.id, "bump": {"by": "not"}});
    // Make the first member the leader, so that it still runs when the restore pauses. The restore blocks all members
    // from starting, and one member fails to stop.
    let endpoints: Vec<String> = fixture.lab.hosts().iter().map(|h| format!("http://{}:2379", h.address)).collect();
    let first = "$(etcdctl endpoint status | cut -d , -f 2)";
    fixture.etcdctl(&format!("--endpoints={} move-leader {first}", endpoints.join(","))).await;
    let lost = fixture.lab.hosts()[2].clone();
    let failing_stop = "case \"$1\" in stop) exit 1;; esac; exec /usr/bin/systemctl \"$@\"";
    fixture.lab.fake_program(&lost, "systemctl", failing_stop).await;
    let operation = fixture.start("restore_in_place", restore).await;
    fixture.wait_for_state(&operation, OperationState::Stuck).await;
    let (_, steps, reason) = fixture.state(&operation).await;
    fixture.lab.kill(&lost).await;
    fixture.apply_action(&operation, OperationAction::FinishManually).await;

    let start_block_state = async || {
        let mut output = String::new();
        for host in &fixture.lab.hosts()[..2] {
            let script = "ls /etc/systemd/system/etcd.service.d/quorate-hold; ls -d /var/lib/etcd/member; \
                        systemctl show --property=MainPID etcd | sed 's/=[1-9].*/=running/'";
            output.push_str(&fixture.lab.exec(host, script).await);
        }
        output
    };
    let before = start_block_state().await;
    assert_eq!(before.matches("quorate-hold").count(), 2, "{before} {reason} {steps:?}");
    assert_eq!(before.matches("=running").count(), 1, "{before}");
    let params = json!({
        "cluster": fixture.inventory.record().id,
        "unfenced": [HostId::from_random([lost.number; 10])],
        "bump": {"by": "revisions", "number": "1000000"},
    });
    let operation = fixture.start("rescue_cluster", params.clone()).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    fixture.apply_action(&operation, OperationAction::Undo).await;
    fixture.wait_for_state(&operation, OperationState::RolledBack).await;
    assert_eq!(start_block_state().await, before, "rollback restores the previous hold state");
    let operation = fixture.start("rescue_cluster", params).await;
    fixture.wait_for_state(&operation, OperationState::Waiting).await;
    fixture.apply_action(&operation, OperationAction::Proceed).await;
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_recovered(&fixture, 2, &content_before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_from_a_database_or_snapshot_restores_keys_and_a_member_can_join() {
    let fixture = LabFixture::new(3, 2).await;
    let host = |index: usize| HostId::from_random([fixture.lab.hosts()[index].number; 10]);
    for n in 0..20 {
        fixture.etcdctl(&format!("put app/{n} value-{n}")).await;
    }
    let snapshot = fixture.take_snapshot().await;
    fixture.etcdctl("del app/7").await;
    let content_before = fixture.content().await;
    let rescue = async |lost: usize, source: Value| {
        fixture.lab.kill(&fixture.lab.hosts()[lost]).await;
        let params = json!({
            "cluster": fixture.inventory.record().id,
            "way": source,
            "unfenced": [host(lost)],
            "bump": {"by": "revisions", "number": "1000000"},
        });
        let operation = fixture.start("rescue_cluster", params).await;
        fixture.wait_for_state(&operation, OperationState::Waiting).await;
        fixture.apply_action(&operation, OperationAction::Proceed).await;
        fixture.wait_for_state(&operation, OperationState::Done).await;
    };
    rescue(1, json!({"from": "database", "host": host(0)})).await;
    assert_recovered(&fixture, 1, &content_before).await;

    let add_params = json!({"cluster": fixture.inventory.record().id, "members": [{"host": host(2)}]});
    let operation = fixture.start("add_member", add_params).await;
    fixture.wait_for_state(&operation, OperationState::Done).await;
    assert_eq!(fixture.etcdctl("member list").await.lines().count(), 2, "the new member joined");

    rescue(2, json!({"from": "snapshot", "snapshot": snapshot.id})).await;
    assert_recovered(&fixture, 1, &snapshot.content.expect("a content summary")).await;
}
