use super::*;
use crate::engine::runbook;
use crate::inspection::installation::Binaries;
use crate::plan::effect::{Effect, MemberCall};
use crate::shared::membership::sample;
use crate::shared::provision::ResolvedRelease;
use quorate_domain::etcd::version::Arch;
use quorate_domain::operations::install::InstallParams;

fn versions(text: &str) -> Vec<Version> {
    text.split(' ').map(|version| version.parse().expect("a version")).collect()
}

fn nodes<'a>(context: &'a PlanningContext, running: &str) -> Vec<Node<'a>> {
    let nodes = context.members.iter().zip(versions(running).into_iter().cycle()).map(|(member, running)| Node {
        member,
        location: member.location().expect("a host"),
        config: member.config.as_ref().expect("a configuration"),
        running,
        facts: Binaries { arch: Some(Arch::Amd64), free: 1 << 30, ..Binaries::default() },
    });
    nodes.collect()
}

fn plan_with(kind: OperationKind, context: &PlanningContext, running: &str, path: &str) -> Plan {
    let (nodes, path) = (nodes(context, running), versions(path));
    let to = *path.last().expect("a target");
    let archive = |&version: &Version| {
        let params = InstallParams {
            version: Some(version),
            download_url: "http://mirror".into(),
            ..InstallParams::new("", vec![])
        };
        (version, ResolvedRelease::from_archive(&params, Arch::Amd64, "ab"))
    };
    let archives = path.iter().map(archive).collect();
    let releases = Releases { path, source: BinarySource::Download, archives, checks: vec![], warnings: vec![] };
    let params = UpgradeParams { token: "tok".into(), ..UpgradeParams::new(context.record.id.clone(), to) };
    let from = starting_version(kind, &nodes, to).expect("a valid target");
    build_plan(kind, context, &nodes, (from, &releases), &V2CleanupPlan::default(), &params).expect("a plan")
}

pub(crate) fn sample_plan() -> Plan {
    plan_with(OperationKind::UpgradeCluster, &sample::context(3, &[]), "3.6.18", "3.7.5")
}

pub(crate) fn downgrade_plan() -> Plan {
    plan_with(OperationKind::DowngradeCluster, &sample::context(3, &[]), "3.7.5", "3.6.18")
}

fn keys(plan: &Plan) -> String {
    plan.steps.iter().map(|step| step.key.as_str()).collect::<Vec<_>>().join(" ")
}

fn point_of_no_return(plan: &Plan) -> &str {
    &plan.steps[plan.point_of_no_return.expect("a point of no return") as usize].key
}

#[test]
fn stages_all_releases_first_and_upgrades_the_leader_last() {
    let plan = plan_with(OperationKind::UpgradeCluster, &sample::context(3, &[]), "3.5.16", "3.5.36 3.6.17 3.7.4");
    assert!(plan.can_start(), "{:?}", plan.checks);
    let expected = "snapshot keep stage_3.5.36 stage_3.6.17 stage_3.7.4 \
        upgrade_lab2_3.5.36 upgrade_lab3_3.5.36 upgrade_lab1_3.5.36 \
        cluster_version save_members check_v2_lab1 check_v2_lab3 check_v2_lab2 \
        upgrade_lab1_3.6.17 upgrade_lab3_3.6.17 upgrade_lab2_3.6.17 cluster_version_3.6 \
        upgrade_lab1_3.7.4 upgrade_lab2_3.7.4 upgrade_lab3_3.7.4 cluster_version_3.7 verify record clean_up";
    assert_eq!(keys(&plan), expected);
    assert_eq!(point_of_no_return(&plan), "cluster_version_3.6");
    let script = runbook::render(&plan);
    let script_file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&script_file, &script).expect("written");
    assert!(std::process::Command::new("bash").arg("-n").arg(script_file.path()).status().expect("bash").success());
}

#[test]
fn new_minor_version_transfers_leadership_but_never_to_the_member_that_restarted_last() {
    for (members, path, expected) in [(3, "3.7.4", vec!["lab3"]), (2, "3.7.4", vec![]), (3, "3.6.17", vec![])] {
        let plan = plan_with(OperationKind::UpgradeCluster, &sample::context(members, &[]), "3.6.11", path);
        let new_leaders = plan.effects().filter_map(|effect| match effect {
            Effect::Member { call: MemberCall::MoveLeader(member), .. } => Some(member.name.as_str()),
            _ => None,
        });
        assert_eq!(Vec::from_iter(new_leaders), expected, "{}", keys(&plan));
    }
}

#[test]
fn plan_enables_the_downgrade_before_restarting_members_and_is_reversible_until_cleanup() {
    let plan = downgrade_plan();
    let expected = "snapshot keep stage_3.6.18 enable_downgrade_3.6 downgrade_lab2_3.6.18 downgrade_lab3_3.6.18 \
        downgrade_lab1_3.6.18 complete_downgrade_3.6 verify record clean_up";
    assert_eq!(keys(&plan), expected);
    assert_eq!(point_of_no_return(&plan), "clean_up");
    let patch = plan_with(OperationKind::DowngradeCluster, &sample::context(3, &[]), "3.5.36", "3.5.33");
    assert!(!patch.effects().any(|effect| matches!(effect, Effect::Downgrade { .. })));
}

#[test]
fn members_that_already_run_a_release_are_not_restarted() {
    let plan = plan_with(OperationKind::UpgradeCluster, &sample::context(3, &[]), "3.6.17 3.7.4 3.7.4", "3.7.4");
    assert!(keys(&plan).contains("cluster_version upgrade_lab1_3.7.4 cluster_version_3.7"), "{}", keys(&plan));
}

#[test]
fn rejects_an_upgrade_to_an_older_version_and_a_downgrade_to_a_newer_one() {
    let context = sample::context(3, &[]);
    let nodes = nodes(&context, "3.6.17");
    let error = |kind, to: &str| starting_version(kind, &nodes, versions(to)[0]).expect_err(to);
    assert!(error(OperationKind::UpgradeCluster, "3.5.36").contains("downgrade the cluster"));
    assert!(error(OperationKind::DowngradeCluster, "3.7.4").contains("upgrade the cluster"));
    assert!(error(OperationKind::UpgradeCluster, "3.6.17").contains("already"));
    assert!(error(OperationKind::DowngradeCluster, "3.4.45").contains("cannot install"));
}

#[test]
fn small_cluster_requires_outage_confirmation() {
    let plan = plan_with(OperationKind::UpgradeCluster, &sample::context(1, &[]), "3.5.16", "3.5.36");
    assert!(plan.can_start() && plan.confirm.as_deref() == Some("demo"), "{:?}", plan.checks);
}

#[test]
fn downgrade_reads_member_versions_from_listen_client_http_urls_if_set() {
    let mut context = sample::context(3, &[]);
    sample::append(&mut context.members[1], "listen-client-http-urls: http://0.0.0.0:2382\n");
    let plan = plan_with(OperationKind::DowngradeCluster, &context, "3.7.4", "3.6.17");
    assert!(plan.can_start(), "{:?}", plan.checks);
    let steps = serde_json::to_string(&plan.steps).expect("json");
    assert!(steps.contains("http://10.77.0.12:2382") && !steps.contains("10.77.0.11:2382"), "{steps}");
    let mut downgrades = plan.effects().filter_map(|effect| match effect {
        Effect::Downgrade { cluster, .. } => Some(cluster),
        _ => None,
    });
    assert_eq!(downgrades.next(), Some(&context.target()), "gRPC requests use the client URLs");
}
