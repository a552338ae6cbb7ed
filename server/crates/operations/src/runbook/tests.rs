//! What stands in a runbook, and what bash makes of it. Invariant: no host is reached from here; scripts that reach some are run in the lab.

use super::*;
use crate::{
    effect::{MemberCall, MemberRef},
    kinds::restore_in_place,
    membership::sample,
};
use quorate_domain::{ClusterId, MemberId, SecretId};
use std::process::Command;

fn assert_shell(script: &str) {
    let check = Command::new("bash").args(["-n", "-c", script]).status().expect("bash runs");
    assert!(check.success(), "{script}");
}

#[test]
fn what_is_left_to_be_done_is_printed_and_not_run() {
    let part = HostPart {
        host: HostId::from_random([3; 10]),
        host_name: "lab3".into(),
        cluster_name: "demo".into(),
        member: "lab3".into(),
        peer_url: "http://10.77.0.13:2380".into(),
        data_dir: "/var/lib/etcd".into(),
        layout: Default::default(),
        cluster_token: String::new(),
        token: "tok".into(),
    };
    let mut plan = crate::plan::tests::sample();
    plan.steps[0].lanes[0].actions =
        vec![Effect::LeaveHostTask(part.clone()).into(), Effect::CloseHostTask(part).into()];
    let script = render(&plan);
    assert_shell(&script);
    let said = script.lines().find(|line| line.starts_with("echo ")).expect("a line for a person");
    assert!(said.contains("systemctl disable --now etcd.service") && said.contains("aside-tok"), "{said}");
    assert!(!script.lines().any(|line| line.starts_with("on ")), "{script}");
}

#[test]
fn the_script_is_valid_shell_and_quotes_for_both_shells() {
    let mut plan = crate::plan::tests::sample();
    plan.steps[0].lanes[0].actions = vec![
        Action::from(Run::new(["printf", "it's", "$(x)"]).also_ok(5)).unless(Condition::exists("/a b")),
        Effect::PutFile {
            path: "/etc/etcd/etcd.conf".into(),
            owner: "etcd".into(),
            group: "etcd".into(),
            mode: 0o644,
            content: "name: 'x'".into(),
            before: None,
        }
        .into(),
    ];
    let script = render(&plan);
    assert_shell(&script);
    assert!(script.contains("sudo -n -- printf"), "{script}");
}

#[test]
fn a_file_ends_at_its_end_whatever_its_lines_say() {
    for content in ["name: 'x'\nQUORATE_FILE\necho ran\n", "QUORATE_FILE_\nQUORATE_FILE\n$(echo ran) `echo ran`\n", ""]
    {
        let script = format!("cat {}\n", here_document(content));
        let output = Command::new("bash").args(["-c", &script]).output().expect("bash runs");
        assert_eq!(String::from_utf8_lossy(&output.stdout), content, "{script}");
    }
}

#[test]
fn what_is_done_is_not_offered_again() {
    let plan = restore_in_place::tests::sample_plan();
    let of = plan.steps.len();
    let at = |key: &str| plan.steps.iter().position(|step| step.key == key).expect("a step");
    let mut progress = Progress::new(of);
    progress.steps.fill(StepState::Done);
    progress.steps[at("save")] = StepState::Skipped;
    progress.steps[at("verify")] = StepState::Failed;
    let script = rest(&plan, &progress);
    assert_shell(&script);
    assert!(!script.contains("systemctl") && !script.contains("SNAPSHOT"), "nothing is stopped again: {script}");
    for said in [
        format!("# {} of {of} steps are already done and appear only as comments.\n", of - 1),
        format!("# Step {of} was started but not completed"),
        format!("\n# skipped: {} of {of}: ", at("save") + 1),
        format!("\n# done: {} of {of}: {}\n", at("stop") + 1, plan.steps[at("stop")].title),
        format!("\nstep '{of} of {of}: "),
    ] {
        assert!(script.contains(&said), "{said} in {script}");
    }
    // The console has read the snapshot for itself; whoever runs the rest has to bring the file.
    progress.steps[at("prepare")..].fill(StepState::Waiting);
    let script = rest(&plan, &progress);
    assert_shell(&script);
    assert!(script.contains("SNAPSHOT must name") && !script.contains("before-restore-lab1"), "{script}");
    progress.steps.fill(StepState::Done);
    assert!(!rest(&plan, &progress).contains("\nstep '"), "nothing is left");
}

fn cluster() -> ClusterTarget {
    ClusterTarget::from(&sample::scene(3, &[]).record)
}

/// A plan that does this before another step, on a host that no ssh reaches.
fn first(effect: Effect) -> Plan {
    let mut plan = crate::plan::tests::sample();
    plan.cluster = Some(ClusterId::from_random([9; 10]));
    plan.logins[0].1 = Login { destination: "nobody@127.0.0.1".into(), port: 1, sudo: true };
    let mut step = plan.steps[0].clone();
    step.lanes[0].actions = vec![effect.into()];
    plan.steps.insert(0, step);
    plan
}

/// Runs the plan's script as somebody with this `ETCDCTL_USER`, sees it fail, and gives what it said.
fn failing(plan: &Plan, user: &str) -> String {
    let mut bash = Command::new("bash");
    for name in ["CACERT", "CERT", "KEY", "PASSWORD"] {
        bash.env_remove(format!("ETCDCTL_{name}"));
    }
    let output = bash.env("ETCDCTL_USER", user).args(["-c", &render(plan)]).output().expect("bash runs");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success(), "{said}");
    said
}

#[test]
fn without_an_answer_of_etcdctl_no_member_passes_for_gone_and_no_quorum_for_lost() {
    let (name, peer_url, client_url) =
        ("lab1".into(), "http://10.77.0.11:2380".into(), "http://10.77.0.11:2379".into());
    let call = MemberCall::Remove(MemberRef { name, id: Some(MemberId(1)), peer_url, client_url });
    let lost = Condition::NoQuorum { cluster: cluster(), off: Vec::new() };
    for effect in [
        Effect::Member { cluster: cluster(), call, deadline_seconds: 1 },
        Effect::Guard { condition: lost, otherwise: "they came back".into() },
    ] {
        let said = failing(&first(effect), "");
        assert!(said.contains("== 1 of 2") && !said.contains("== 2 of 2"), "{said}");
        assert!(!said.contains("they came back"), "nobody knows: {said}");
    }
}

#[test]
fn what_a_cluster_wants_of_its_clients_is_tried_before_anything_is_done() {
    let cluster = ClusterTarget { access: Some(SecretId::from_random([1; 10])), ..cluster() };
    let condition = Condition::MembersAgree { cluster, down: Vec::new() };
    let plan = first(Effect::Wait { condition, deadline_seconds: 1 });
    let said = failing(&plan, "");
    assert!(said.contains("demo requires client certificates or a login") && !said.contains("== 1 of 2"), "{said}");
    let said = failing(&plan, "root:secret");
    assert!(said.contains("gets no response") && !said.contains("== 1 of 2"), "{said}");
    assert!(!said.contains("secret"), "{said}");
}
