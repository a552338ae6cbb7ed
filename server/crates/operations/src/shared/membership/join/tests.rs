use super::identity::Identity;
use super::inspect::{
    assume_member_removed, check_names_and_addresses_are_free, default_binary_source, template_checks,
};
use super::tls::{CertificateSources, shared_certificate_warning};
use super::*;
use crate::error::PlanError;
use crate::kinds::install_cluster::tests::{facts, host};
use crate::plan::effect::{Effect, PkiWork};
use crate::plan::steps::files::Ownership;
use crate::shared::certificates::{KeyPairFiles, TlsFiles, TlsSide, TrustedCaFile};
use crate::shared::membership::sample;
use quorate_domain::Timestamp;
use quorate_domain::etcd::version::{Arch, Version};
use quorate_domain::hosts::packages::{Package, PackageManager, Packages};
use quorate_domain::operations::plan::Verdict;
use quorate_domain::pki::ClusterPki;
use quorate_pki::{Authority, inspect};
use std::collections::BTreeMap;

const NOW: Timestamp = Timestamp(1_800_000_000_000);

fn template(context: &PlanningContext) -> Template {
    let (_, mut template) = Template::choose(context, &[]).expect("a readable member");
    template.identity.hostname.clone_from(&template.identity.name);
    template
}

fn translation(template: &Template, host: &HostSummary) -> MemberTranslation {
    let (name, address) = (host.name.clone(), host.address.clone());
    let to = Identity { hostname: name.clone(), name, addresses: vec![address.clone()], address };
    MemberTranslation { from: template.identity.clone(), to, dns: BTreeMap::new() }
}

pub(crate) fn join_plan(context: &PlanningContext, numbers: &[u8], leaving: &[&ClusterMember]) -> JoinPlan {
    let hosts: Vec<HostSummary> = numbers.iter().map(|n| host(*n)).collect();
    let install_member =
        |h: &HostSummary| InstallMember { host: h.id.clone(), name: h.name.clone(), address: h.address.clone() };
    let request = JoinRequest {
        members: &mut hosts.iter().map(install_member).collect(),
        source: &mut None,
        allow_selinux_enforcing: None,
        accept_missing_disk: false,
        download_url: &mut "http://mirror".to_owned(),
        token: "20261125-ab12cd34",
        leaving,
        retiring: &[],
    };
    let (mut joining, template) = (JoinPlan::new(context, &request, hosts.clone()), template(context));
    let translations = hosts.iter().map(|host| translation(&template, host)).collect();
    let installed = vec![EtcdFacts::default(); hosts.len()];
    let blueprints = joining.derive_new_members(context, &template, translations, &installed).expect("a configuration");
    joining.inspection = ProvisionInspection::from_facts(hosts.iter().map(facts).collect());
    joining
        .inspection
        .hosts
        .iter_mut()
        .zip(blueprints)
        .for_each(|(inspected, blueprint)| inspected.blueprint = blueprint);
    joining.release = ResolvedRelease::from_archive(&joining.params, Arch::Amd64, "ab12");
    joining
}

#[test]
fn members_join_sequentially_and_initial_cluster_lists_earlier_members() {
    let context = sample::context(3, &[]);
    let joining = join_plan(&context, &[4, 5], &[]);
    assert_eq!(sample::names(&joining.target(&context, 0)), ["lab1", "lab2", "lab3"]);
    assert_eq!(sample::names(&joining.target(&context, 2)), ["lab1", "lab2", "lab3", "lab4", "lab5"]);
    let members = |i: usize| joining.new_members[i].config.get("initial-cluster").expect("set");
    assert!(members(0).ends_with("lab3=http://10.77.0.13:2380,lab4=http://10.77.0.14:2380"));
    assert!(members(1).ends_with("lab4=http://10.77.0.14:2380,lab5=http://10.77.0.15:2380"));
    let steps = joining.steps(&context, false);
    let keys: Vec<&str> = steps.iter().map(|step| step.key.as_str()).collect();
    let start = keys.iter().position(|key| *key == "add_lab4").expect("step");
    assert_eq!(keys[start..start + 5], ["add_lab4", "start_lab4", "catch_up_lab4", "promote_lab4", "add_lab5"]);
    let updated = &steps.iter().find(|step| step.key == "later_members").expect("step").lanes;
    assert_eq!(updated.len(), 1);
    assert!(serde_json::to_string(&updated[0].actions).expect("json").contains("lab5=http://10.77.0.15:2380"));
    assert!(!join_plan(&context, &[4], &[]).steps(&context, false).iter().any(|step| step.key == "later_members"));
}

#[test]
fn rollback_removes_the_member_before_stopping_etcd() {
    let context = sample::context(1, &[]);
    let steps = join_plan(&context, &[4], &[]).steps(&context, false);
    let lane = |key: &str| &steps.iter().find(|step| step.key == key).expect("step").lanes[0];
    let undo = |key: &str| serde_json::to_string(&lane(key).undo).expect("json");
    assert!(undo("promote_lab4").contains("\"remove\"") && undo("add_lab4").contains("\"remove\""));
    assert!(undo("start_lab4").contains("disable"));
    let started = serde_json::to_string(&lane("start_lab4").actions).expect("json");
    assert!(started.contains("/var/lib/etcd/member/wal") && !started.contains("is-active"), "{started}");
}

#[test]
fn checks_on_a_reused_host_ignore_only_conflicts_with_the_member_being_removed() {
    let mut context = sample::context(3, &[]);
    let failed_checks = |context: &PlanningContext| -> Vec<String> {
        let leaving = [&context.members[2]];
        let mut joining = join_plan(context, &[3], &leaving);
        joining.hosts[0].cluster = Some(context.record.id.clone());
        if let Ok(facts) = &mut joining.inspection.hosts[0].facts {
            (facts.etcd.running, facts.etcd.data_dir_has_member) = (true, true);
        }
        assume_member_removed(&mut joining.hosts[0], &mut joining.inspection.hosts[0], &leaving, &joining.params);
        let checks = joining.inspection.checks(&joining.params, &joining.hosts).into_iter();
        checks.filter(|check| check.verdict == Verdict::Fail).map(|check| check.name).collect()
    };
    assert_eq!(failed_checks(&context), Vec::<String>::new());
    // The member was down when the cluster was adopted.
    if let Some(record) = &mut context.members[2].record {
        (record.data_dir, record.layout.unit) = (String::new(), String::new());
    }
    assert_eq!(failed_checks(&context), ["etcd_running", "data_dir"]);
}

#[test]
fn member_being_removed_is_omitted_from_initial_cluster() {
    let context = sample::context(3, &[3]);
    let joining = join_plan(&context, &[4], &[&context.members[2]]);
    assert_eq!(sample::names(&joining.target(&context, 1)), ["lab1", "lab2", "lab4"]);
    let expected = "lab1=http://10.77.0.11:2380,lab2=http://10.77.0.12:2380,lab4=http://10.77.0.14:2380";
    assert_eq!(joining.initial_cluster(&context, 1), expected);
    assert_eq!(joining.records(&context, 0).len(), 2);
}

#[test]
fn rejects_the_name_or_address_of_an_existing_member() {
    let context = sample::context(3, &[]);
    let fields = |name: &str, address: &str| {
        let member = InstallMember { host: host(4).id, name: name.into(), address: address.into() };
        match check_names_and_addresses_are_free(&context, &[member], &[]) {
            Err(PlanError::Invalid(errors)) => errors.into_iter().map(|e| e.field).collect(),
            _ => Vec::new(),
        }
    };
    assert_eq!(fields("lab2", "10.77.0.14"), ["members.0.name"]);
    assert_eq!(fields("lab4", "10.77.0.13"), ["members.0.address"]);
    assert!(fields("lab4", "10.77.0.14").is_empty());
}

#[test]
fn new_member_config_differs_from_the_template_only_in_member_specific_settings() {
    let mut context = sample::context(1, &[]);
    context.members[0].inspection.config = Ok(MemberConfig::from_environment(
        "ETCD_NAME=lab1\nETCD_DATA_DIR=/data/lab1.etcd\nETCD_WAL_DIR=/wal\nETCD_DISCOVERY_SRV=example.net\n\
         ETCD_LISTEN_PEER_URLS=https://0.0.0.0:2380\nETCD_LISTEN_METRICS_URLS=http://10.77.0.11:2381\n\
         ETCD_PEER_KEY_FILE=/etc/ssl/member-lab1-key.pem\nETCD_FORCE_NEW_CLUSTER=true\nETCD_LOG_LEVEL=warn\n",
    ));
    context.members[0].listed.peer_urls = vec!["https://10.77.0.11:2380".into()];
    let new = join_plan(&context, &[4], &[]).new_members.remove(0);
    for (name, expected) in [
        ("name", Some("lab4")),
        ("data-dir", Some("/data/lab4.etcd")),
        ("initial-advertise-peer-urls", Some("https://10.77.0.14:2380")),
        ("advertise-client-urls", Some("http://10.77.0.14:2379")),
        ("listen-peer-urls", Some("https://0.0.0.0:2380")),
        ("listen-metrics-urls", Some("http://10.77.0.14:2381")),
        ("peer-key-file", Some("/etc/ssl/member-lab4-key.pem")),
        ("log-level", Some("warn")),
        ("wal-dir", None),
        ("discovery-srv", None),
        ("force-new-cluster", None),
    ] {
        assert_eq!(new.config.get(name), expected, "{name}");
    }
    assert_eq!((new.record.data_dir.as_str(), new.record.layout.conf.as_str()), ("/data/lab4.etcd", ""));
    let checks = template_checks(&template(&context));
    assert_eq!(checks.iter().map(|check| check.name.as_str()).collect::<Vec<_>>(), ["wal_dir"]);
}

#[test]
fn binary_source_defaults_to_package_only_if_the_cluster_uses_it_and_the_version_is_available() {
    let version = Version::new(3, 5, 16);
    let host_facts_with_package = |offered: &str| {
        let package = Package { name: "etcd".into(), installed: None, held: false, offered: vec![offered.into()] };
        let mut facts = facts(&host(4));
        facts.packages = Some(Packages { manager: PackageManager::Dnf, can_hold: true, packages: vec![package] });
        [Some(facts)]
    };
    assert_eq!(default_binary_source(true, version, &host_facts_with_package("3.5.16-1")), BinarySource::Package);
    assert_eq!(default_binary_source(true, version, &host_facts_with_package("3.5.30-1")), BinarySource::Download);
    assert_eq!(default_binary_source(false, version, &host_facts_with_package("3.5.16-1")), BinarySource::Download);
}

#[test]
fn certificate_is_issued_or_reused_with_an_allowed_common_name() {
    let ca = Authority::generate("ca", NOW).expect("a CA");
    let files = |common_name: &str, names: &[&str]| {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let info = inspect(&ca.issue_member(common_name, &names, NOW).expect("issued").certificate).expect("valid");
        let (sides, ownership) = (vec![TlsSide::Peer], Ownership::new("root", "root", 0o644));
        let (certificate, key, pem) = ("/tls/own.pem".into(), "/tls/own.key".into(), ca.pair().certificate.clone());
        let pair = KeyPairFiles {
            sides: sides.clone(),
            certificate,
            key,
            ownership: ownership.clone(),
            key_ownership: None,
            info,
        };
        let trust = TrustedCaFile { sides, path: "/tls/ca.pem".into(), ownership, pem, cas: Vec::new() };
        TlsFiles { pairs: vec![pair], trust: vec![trust], ..TlsFiles::default() }
    };
    let mut context = sample::context(1, &[]);
    context.members[0].inspection.config =
        Ok(MemberConfig::from_environment("ETCD_NAME=lab1\nETCD_PEER_CERT_ALLOWED_CN=peers\n"));
    let mut template = template(&context);
    template.tls = files("lab1", &["10.77.0.11", "lab1", "balancer.example.net"]);
    let new = join_plan(&context, &[4], &[]).new_members.remove(0);
    let plan_with_shared_files = |pki: &ClusterPki, present: &TlsFiles, shared: &TlsFiles| {
        template.certificates(&new.translation, &new.config, &CertificateSources { pki, present, shared, now: NOW })
    };
    let plan = |pki: &ClusterPki, present: &TlsFiles| plan_with_shared_files(pki, present, &TlsFiles::default());
    let verdict = |present: &TlsFiles| plan(&ClusterPki::default(), present).checks[0].verdict;
    assert_eq!(verdict(&TlsFiles::default()), Verdict::Fail);
    assert_eq!(verdict(&files("peers", &["10.77.0.14"])), Verdict::Pass);
    assert_eq!(verdict(&files("peers", &["10.77.0.15"])), Verdict::Fail);
    assert_eq!(verdict(&files("lab4", &["10.77.0.14"])), Verdict::Fail);

    let pki = ClusterPki { current: inspect(&ca.pair().certificate).ok(), ..ClusterPki::default() };
    let issued = plan(&pki, &TlsFiles::default());
    assert_eq!(issued.paths, ["/tls/ca.pem", "/tls/own.pem", "/tls/own.key"]);
    let Effect::Pki(PkiWork::WriteCertificate { common_name, names, .. }) = &issued.actions[1].effect else {
        panic!("{:?}", issued.actions)
    };
    assert_eq!(common_name, "peers");
    let mut names = names.clone();
    names.sort();
    assert_eq!(names, ["10.77.0.14", "balancer.example.net", "lab4"]);

    // The files of another cluster's member are kept, even if the console could issue a certificate.
    for (address, expected) in [("10.77.0.14", Verdict::Pass), ("10.77.0.15", Verdict::Fail)] {
        let kept = plan_with_shared_files(&pki, &TlsFiles::default(), &files("peers", &[address]));
        assert!(kept.actions.is_empty() && kept.paths.is_empty(), "{:?}", kept.actions);
        assert_eq!(kept.checks.iter().map(|check| check.verdict).collect::<Vec<_>>(), [Verdict::Pass, expected]);
    }
}

#[test]
fn new_member_config_rewrites_etcdctl_paths_and_omits_paths_to_missing_files() {
    let mut context = sample::context(1, &[]);
    context.members[0].inspection.config = Ok(MemberConfig::from_environment(
        "ETCD_NAME=lab1\nETCD_TRUSTED_CA_FILE=/ssl/ca-lab1.pem\nETCDCTL_CACERT=/ssl/ca-lab1.pem\n\
         ETCDCTL_CERT=/ssl/admin-lab1.pem\nETCDCTL_KEY=/ssl/admin-lab1-key.pem\n",
    ));
    let new = join_plan(&context, &[4], &[]).new_members.remove(0);
    assert_eq!(new.config.etcdctl_path("ETCDCTL_CACERT").as_deref(), Some("/ssl/ca-lab4.pem"));
    assert!(new.files.iter().all(|file| !file.text.contains("admin-")), "{:?}", new.files);
    let checks = template_checks(&template(&context));
    assert!(checks.iter().any(|check| check.message.ends_with("ETCDCTL_CERT, ETCDCTL_KEY")), "{checks:?}");
}

#[test]
fn warning_lists_the_names_that_a_shared_certificate_lacks() {
    let ca = Authority::generate("ca", NOW).expect("a CA");
    let new = join_plan(&sample::context(1, &[]), &[4], &[]).new_members.remove(0);
    let warning = |names: &[&str]| {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let info = inspect(&ca.issue_member("etcd", &names, NOW).expect("issued").certificate).expect("valid");
        let (sides, ownership) = (vec![TlsSide::Client, TlsSide::Peer], Ownership::new("root", "root", 0o644));
        let pair = KeyPairFiles {
            sides,
            certificate: "/tls/all.pem".into(),
            key: "/tls/all.key".into(),
            ownership,
            key_ownership: None,
            info,
        };
        shared_certificate_warning(&pair, &new.translation, &new.config)
    };
    let text = warning(&["10.77.0.11", "10.77.0.12", "lab1", "lab2"]).expect("a warning");
    assert!(text.ends_with("certificate: 10.77.0.14, lab4."), "{text}");
    assert_eq!(warning(&["10.77.0.11", "10.77.0.14"]), None);
}
