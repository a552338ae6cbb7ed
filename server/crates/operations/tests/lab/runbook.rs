//! A runbook's questions to a real cluster, run by bash as a person would. Whole runbooks are the binary's own lab tests' business.

use super::world::{PATIENCE, World};
use quorate_domain::{HostId, plan::OperationClass};
use quorate_operations::{
    Plan,
    effect::{ClusterTarget, Condition, Effect, Place},
    plan::{Lane, Login, Step},
    runbook,
    steps::Part,
};
use quorate_testkit::{lab::logins, until::until};
use std::process::Stdio;
use tokio::process::Command;

/// Goes on only while no quorum is there, as its first host sees it.
fn guarded(world: &World) -> Plan {
    let (record, host) = (world.known.record(), &world.lab.hosts()[0]);
    let condition = Condition::NoQuorum { cluster: ClusterTarget::from(&record), off: Vec::new() };
    let guard = Effect::Guard { condition, otherwise: "its members came back".into() };
    let id = HostId::from_random([host.number; 10]);
    let place = Place::Host { id: id.clone(), name: host.name.clone() };
    let lane = Lane::at(place, Part { actions: vec![guard.into()], undo: Vec::new() });
    let login = Login { destination: format!("{}@{}", logins::SUDO, host.address), port: 22, sudo: true };
    Plan {
        kind: "rescue_cluster".into(),
        kind_version: 1,
        title: "Rescue demo".into(),
        params: serde_json::Value::Null,
        cluster: Some(record.id),
        cluster_name: record.name,
        hosts: vec![id.clone()],
        steps: vec![Step::of("hold", "Keep etcd from starting", vec![lane])],
        checks: Vec::new(),
        warnings: Vec::new(),
        notes: Vec::new(),
        point_of_no_return: None,
        expected_seconds: 1,
        class: OperationClass::Dangerous,
        confirm: None,
        logins: vec![(id, login)],
    }
}

/// Whether the script came to its end, and what it said.
async fn run(world: &World, plan: &Plan) -> (bool, String) {
    let options = format!("-F {}/ssh_config", world.lab.dir().display());
    let script = runbook::render(plan);
    let mut bash = Command::new("bash");
    let bash = bash.args(["-c", &script]).env("SSH_OPTIONS", options).stdin(Stdio::null());
    let output = bash.output().await.expect("bash runs");
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_quorum_is_told_from_one_that_is_there_and_from_no_answer() {
    let world = World::new(3, 3).await;
    let (plan, hosts) = (guarded(&world), world.lab.hosts());
    let (went_on, said) = run(&world, &plan).await;
    assert!(!went_on && said.contains("its members came back"), "{said}");
    world.lab.exec(&hosts[0], "mv /usr/bin/etcdctl /usr/bin/etcdctl.away").await;
    let (went_on, said) = run(&world, &plan).await;
    assert!(!went_on && said.contains("gets no response") && !said.contains("came back"), "{said}");
    world.lab.exec(&hosts[0], "mv /usr/bin/etcdctl.away /usr/bin/etcdctl").await;
    for host in &hosts[1..] {
        world.lab.exec(host, "systemctl stop etcd").await;
    }
    until(PATIENCE, "the member that is left follows nobody", async || run(&world, &plan).await.0).await;
}
