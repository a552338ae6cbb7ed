//! Runs a runbook's guard with bash against a real cluster. The binary's own lab tests cover complete runbooks.

use super::fixture::{LabFixture, OPERATION_TIMEOUT};
use quorate_domain::HostId;
use quorate_domain::operations::plan::OperationClass;
use quorate_operations::Plan;
use quorate_operations::engine::runbook;
use quorate_operations::plan::effect::{ClusterTarget, Condition, Effect, LaneLocation};
use quorate_operations::plan::steps::ReversibleActions;
use quorate_operations::plan::{Lane, Login, Step};
use quorate_testkit::lab::logins;
use quorate_testkit::until::until;
use std::process::Stdio;
use tokio::process::Command;

/// A plan whose guard passes only if the first host sees no quorum.
fn no_quorum_plan(fixture: &LabFixture) -> Plan {
    let (record, host) = (fixture.inventory.record(), &fixture.lab.hosts()[0]);
    let condition = Condition::NoQuorum { cluster: ClusterTarget::from(&record), off: Vec::new() };
    let guard = Effect::Guard { condition, otherwise: "its members came back".into() };
    let id = HostId::from_random([host.number; 10]);
    let location = LaneLocation::Host { id: id.clone(), name: host.name.clone() };
    let lane = Lane::new(location, ReversibleActions { actions: vec![guard.into()], undo: Vec::new() });
    let login =
        Login { destination: format!("{}@{}", logins::SUDO, host.address), port: 22, sudo: true, container: None };
    Plan {
        kind: "rescue_cluster".into(),
        kind_version: 1,
        title: "Rescue demo".into(),
        params: serde_json::Value::Null,
        cluster: Some(record.id),
        cluster_name: record.name,
        hosts: vec![id.clone()],
        steps: vec![Step::new("hold", "Keep etcd from starting", vec![lane])],
        checks: Vec::new(),
        warnings: Vec::new(),
        notes: Vec::new(),
        point_of_no_return: None,
        recovered_revision: None,
        raft_index: None,
        rolls_back: false,
        rollback_harm: None,
        members_before: Vec::new(),
        other_clusters: Vec::new(),
        expected_seconds: 1,
        class: OperationClass::Dangerous,
        confirm: None,
        logins: vec![(id, login)],
    }
}

async fn run_runbook(fixture: &LabFixture, plan: &Plan) -> (bool, String) {
    let options = format!("-F {}/ssh_config", fixture.lab.dir().display());
    let script = runbook::render(plan);
    let mut bash = Command::new("bash");
    let bash = bash.args(["-c", &script]).env("SSH_OPTIONS", options).stdin(Stdio::null());
    let output = bash.output().await.expect("bash runs");
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn runbook_quorum_loss_check_fails_if_the_cluster_has_quorum_or_cannot_be_queried() {
    let fixture = LabFixture::new(3, 3).await;
    let (plan, hosts) = (no_quorum_plan(&fixture), fixture.lab.hosts());
    let (succeeded, stderr) = run_runbook(&fixture, &plan).await;
    assert!(!succeeded && stderr.contains("its members came back"), "{stderr}");
    fixture.lab.exec(&hosts[0], "mv /usr/bin/etcdctl /usr/bin/etcdctl.away").await;
    let (succeeded, stderr) = run_runbook(&fixture, &plan).await;
    assert!(!succeeded && stderr.contains("gets no response") && !stderr.contains("came back"), "{stderr}");
    fixture.lab.exec(&hosts[0], "mv /usr/bin/etcdctl.away /usr/bin/etcdctl").await;
    for host in &hosts[1..] {
        fixture.lab.exec(host, "systemctl stop etcd").await;
    }
    until(OPERATION_TIMEOUT, "the remaining member has no leader", async || run_runbook(&fixture, &plan).await.0).await;
}
