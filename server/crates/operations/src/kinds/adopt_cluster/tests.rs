use super::credentials::TlsImports;
use super::*;
use crate::inspection::discover::EtcdServer;
use crate::kinds::install_cluster::tests::host;
use crate::plan::config::MemberConfig;
use quorate_domain::clusters::Layout;
use quorate_domain::{MemberId, SecretId};
use quorate_etcd::ListedMember;
use std::collections::BTreeSet;

fn member(n: u8) -> InspectedMember {
    let url = |port: u16| format!("http://10.77.0.1{n}:{port}");
    let process = EtcdServer {
        ports: BTreeSet::from([2379, 2380]),
        data_dir: "/srv/etcd".into(),
        token: "orders-7".into(),
        quota: 5 << 30,
        config: Some(MemberConfig::from_yaml(
            "name: m\nauto-compaction-mode: periodic\nauto-compaction-retention: 1h\n",
        )),
        ..EtcdServer::default()
    };
    InspectedMember {
        listed: ListedMember {
            id: MemberId(n.into()),
            name: format!("m{n}"),
            peer_urls: vec![url(2380)],
            client_urls: vec![url(2379)],
            is_learner: false,
        },
        client_url: url(2379),
        status_error: None,
        host: Some(host(n)),
        other_cluster: None,
        route: None,
        process: Ok(Some(process)),
        other_tools: Vec::new(),
    }
}

fn inspection() -> ClusterInspection {
    ClusterInspection {
        version: "3.5.16".into(),
        offline: None,
        imports: TlsImports::default(),
        members: (1..=3).map(member).collect(),
        quorum_confirmation: Ok(()),
        managed_as: None,
        permission_error: None,
        has_v2_keys: false,
        has_restricted_user: false,
        has_kubernetes_keys: false,
        log_bytes_per_hour: None,
        fell_back_to_ssh: false,
    }
}

fn params() -> AdoptParams {
    AdoptParams { name: "orders".into(), endpoint: "http://10.77.0.11:2379".into(), ..AdoptParams::default() }
}

fn plan(inspection: &ClusterInspection) -> Plan {
    build_plan(&params(), inspection).expect("a plan")
}

pub(crate) fn sample_plan() -> Plan {
    let mut inspection = inspection();
    (inspection.members[2].host, inspection.members[2].process) = (None, Ok(None));
    plan(&inspection)
}

fn registered_cluster(plan: &Plan) -> NewCluster {
    match &plan.steps[0].lanes[0].actions[0].effect {
        Effect::RegisterCluster(new) => new.clone(),
        other => panic!("{other:?}"),
    }
}

fn verdict(plan: &Plan, name: &str, subject: &str) -> Option<Verdict> {
    plan.checks.iter().find(|c| c.name == name && c.subject == subject).map(|c| c.verdict)
}

#[test]
fn adoption_plan_has_one_step_that_registers_the_cluster() {
    let plan = plan(&inspection());
    assert!(plan.can_start() && plan.steps.len() == 1 && plan.hosts.len() == 3);
    let new = registered_cluster(&plan);
    assert_eq!((new.token.as_str(), new.quota, new.adopted), ("orders-7", JsonU64(5 << 30), true));
    assert_eq!((new.members[0].data_dir.as_str(), &new.members[1].host), ("/srv/etcd", &Some(host(2).id)));
    assert!(plan.checks.iter().all(|c| c.verdict == Verdict::Pass), "{:?}", plan.checks);
}

/// Whether the plan records the cluster in encrypted storage with space for 1,200 bytes, and the plan's notes.
fn recording(inspection: &ClusterInspection, continuous_backup: Option<bool>) -> (bool, Vec<String>) {
    let mut params = AdoptParams { continuous_backup, ..params() };
    let notes = decide_recording(&mut params, inspection, None, LogStorage { is_encrypted: true, size_limit: 1200 });
    let plan = build_plan(&params, inspection).expect("a plan");
    assert_eq!(params.continuous_backup, Some(registered_cluster(&plan).continuous_backup));
    (params.continuous_backup(), notes)
}

#[test]
fn static_pod_is_not_recorded_by_default_even_if_no_key_was_read() {
    let mut inspection = inspection();
    assert_eq!(recording(&inspection, None), (true, Vec::new()));

    let layout = Layout::managed_by(quorate_domain::clusters::Manager::StaticPod);
    inspection.members[0].process = Ok(Some(EtcdServer { layout, ..EtcdServer::default() }));
    assert_eq!(recording(&inspection, None), (false, vec![RecordingObstacle::UnknownWriteRate.note()]));
}

#[test]
fn write_rate_decides_about_recording_unless_the_caller_has_chosen() {
    for (rate, expected) in [(100, [true, true, false]), (101, [false, true, false])] {
        let inspection =
            ClusterInspection { has_kubernetes_keys: true, log_bytes_per_hour: Some(rate), ..inspection() };
        assert_eq!([None, Some(true), Some(false)].map(|choice| recording(&inspection, choice).0), expected);
    }

    let restricted = ClusterInspection { has_restricted_user: true, ..inspection() };
    assert_eq!(recording(&restricted, Some(true)), (false, vec![RecordingObstacle::RestrictedUser.note()]));
}

#[test]
fn disabled_compaction_is_reported_unless_kubernetes_compacts() {
    let mut inspection = inspection();
    // Before 3.6, a YAML file without the mode never compacts.
    let config = Some(MemberConfig::from_yaml("name: m\nauto-compaction-retention: 1h\n"));
    inspection.members[1].process = Ok(Some(EtcdServer { config, ..EtcdServer::default() }));
    let warned = plan(&inspection);
    let check = warned.checks.iter().find(|check| check.name == "compaction").expect("a check");
    assert!(warned.can_start() && check.message.starts_with("auto-compaction is off on m2,"), "{check:?}");

    inspection.has_kubernetes_keys = true;
    assert_eq!(verdict(&plan(&inspection), "compaction", ""), None);
}

#[test]
fn uninspected_members_get_warnings_and_stay_unmanaged() {
    let mut inspection = inspection();
    (inspection.members[0].host, inspection.members[0].process) = (None, Ok(None));
    inspection.members[1].process = Err("no route to the host".into());
    inspection.members[1].status_error = Some("no answer within 5 s".into());
    inspection.members[2].process = Ok(None);
    inspection.quorum_confirmation = Err("No member confirms".into());
    let plan = plan(&inspection);
    assert!(plan.can_start(), "{:?}", plan.checks);
    let warned = [("members_confirmed", ""), ("host", "m1"), ("answers", "m2"), ("layout", "m2"), ("layout", "m3")];
    for (name, subject) in warned {
        assert_eq!(verdict(&plan, name, subject), Some(Verdict::Warn), "{name} {subject}");
    }
    let members = registered_cluster(&plan).members;
    assert!(members.iter().all(|m| m.check_can_retire().is_err()), "{members:?}");
    assert_eq!(members[0].check_can_retire(), Err("its host is not registered in the console".into()));
}

#[test]
fn a_cluster_that_is_down_is_adopted_with_the_imported_credentials() {
    let access = Some(SecretId::from_random([4; 10]));
    let imports = TlsImports { access: access.clone(), ..TlsImports::default() };
    let offline = Some(("db on lab1".to_owned(), "connection refused".into()));
    let plan = plan(&ClusterInspection { offline, imports, ..inspection() });
    assert!(plan.can_start() && plan.params["access"].is_null());
    assert_eq!(verdict(&plan, "members_confirmed", ""), Some(Verdict::Warn));
    assert_eq!(registered_cluster(&plan).access, access);
}

#[test]
fn adoption_warns_about_other_management_tools_and_missing_etcd_permissions() {
    let mut inspection = inspection();
    inspection.members[0].other_tools = vec!["Ansible", "kubeadm (a static pod)"];
    inspection.permission_error = Some("cannot read a key: etcd refused: permission denied".into());
    let plan = plan(&inspection);
    assert_eq!(verdict(&plan, "others", "m1"), Some(Verdict::Warn));
    assert_eq!(verdict(&plan, "rights", ""), Some(Verdict::Warn));
}

#[test]
fn rejects_a_cluster_or_host_that_is_already_managed() {
    let managed = plan(&ClusterInspection { managed_as: Some("demo".into()), ..inspection() });
    assert_eq!((managed.can_start(), verdict(&managed, "managed", "")), (false, Some(Verdict::Fail)));
    let mut other = inspection();
    other.members[0].other_cluster = Some("demo".into());
    assert!(!plan(&other).can_start());
}

#[test]
fn rejects_two_members_on_one_host() {
    let mut inspection = inspection();
    inspection.members[2].host = inspection.members[0].host.clone();
    let plan = plan(&inspection);
    assert_eq!((verdict(&plan, "one_a_host", "m3"), plan.hosts.len()), (Some(Verdict::Fail), 2));
}

#[test]
fn records_the_credentials_id_and_warns_about_an_old_version() {
    let access = Some(SecretId::from_random([4; 10]));
    let tls_params = AdoptParams { access: access.clone(), endpoint: "https://10.77.0.11:2379".into(), ..params() };
    let plan =
        build_plan(&tls_params, &ClusterInspection { version: "3.4.23".into(), ..inspection() }).expect("a plan");
    let new = registered_cluster(&plan);
    assert_eq!((new.access, new.scheme), (access, Scheme::Https));
    assert_eq!(verdict(&plan, "version", ""), Some(Verdict::Warn));
    let unknown = build_plan(&params(), &ClusterInspection { version: "four".into(), ..inspection() });
    assert!(matches!(unknown, Err(PlanError::Invalid(_))));
}

#[test]
fn lists_the_operations_unavailable_for_a_container() {
    let mut inspection = inspection();
    let layout = Layout::unmanaged("its etcd runs in a container");
    inspection.members[2].process = Ok(Some(EtcdServer { layout, ..EtcdServer::default() }));
    let plan = plan(&inspection);
    let message =
        |start: &str| &plan.checks.iter().find(|check| check.message.starts_with(start)).expect(start).message;
    let refused = message("Not available");
    assert!(refused.contains("Restore a snapshot"), "{refused}");
    assert!(refused.contains("m3: its etcd runs in a container"), "{refused}");
    assert!(plan.can_start() && message("Available").contains("Transfer leadership"));
}
