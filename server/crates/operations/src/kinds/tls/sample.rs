use super::{Node, TlsInspection};
use crate::plan::Plan;
use crate::plan::config::MemberConfig;
use crate::plan::effect::MemberTarget;
use crate::plan::steps::files::Ownership;
use crate::shared::certificates::{KeyPairFiles, TlsFiles, TlsSide, TrustedCaFile, credentials_id};
use crate::shared::membership::{PlanningContext, sample};
use quorate_domain::Timestamp;
use quorate_domain::operations::plan::Verdict;
use quorate_domain::pki::ClusterPki;
use quorate_pki::{Authority, inspect};

pub const NOW: Timestamp = Timestamp(1_800_000_000_000);
pub const YEAR: i64 = 365 * 86_400_000;

pub fn plain(context: PlanningContext) -> TlsInspection {
    let mut nodes = Vec::new();
    for cluster_member in context.leader_last(|_| true) {
        let member = MemberTarget::from(cluster_member.record.as_ref().expect("a record"));
        let MemberTarget { client_url, peer_url, .. } = &member;
        let config = MemberConfig::from_yaml(&format!(
            "listen-client-urls: {client_url},http://127.0.0.1:2379\nadvertise-client-urls: {client_url}\n\
             listen-peer-urls: {peer_url}\ninitial-advertise-peer-urls: {peer_url}\ninitial-cluster: x={peer_url}\n"
        ));
        nodes.push(Node {
            member,
            host: cluster_member.host.clone().expect("a host"),
            config,
            files: TlsFiles::default(),
        });
    }
    TlsInspection { context, nodes, unreadable: Vec::new(), pki: ClusterPki::default(), now: NOW }
}

/// Three members with certificates that the console issued at `NOW`.
pub fn inspection_with_tls() -> TlsInspection {
    let mut inspection = plain(sample::context(3, &[]));
    let ca = Authority::generate("demo", NOW).expect("a CA");
    let info = inspect(&ca.pair().certificate).expect("readable");
    let issue = |name: &str| {
        let pair = ca.issue_member(name, &[name.to_owned()], NOW).expect("issued");
        inspect(&pair.certificate).expect("readable")
    };
    let (sides, ownership) = (vec![TlsSide::Client, TlsSide::Peer], Ownership::new("etcd", "etcd", 0o644));
    for node in &mut inspection.nodes {
        let pair = KeyPairFiles {
            sides: sides.clone(),
            certificate: "/pki/own.crt".into(),
            key: "/pki/own.key".into(),
            ownership: ownership.clone(),
            key_ownership: None,
            info: issue(node.name()),
        };
        let (pem, cas) = (info.pem.clone(), vec![info.clone()]);
        let trust =
            TrustedCaFile { sides: sides.clone(), path: "/pki/ca.crt".into(), ownership: ownership.clone(), pem, cas };
        node.files = TlsFiles { pairs: vec![pair], trust: vec![trust], ..TlsFiles::default() };
    }
    inspection.context.record.access = Some(credentials_id("demo", "install"));
    let (console, console_trust) = (Some(issue("console")), info.pem.clone());
    inspection.pki = ClusterPki { current: Some(info), console, console_trust, ..ClusterPki::default() };
    inspection
}

/// The cluster from `inspection_with_tls`, `years` later and with etcd not responding.
pub fn unreachable_after_years(years: i64) -> TlsInspection {
    let mut inspection = TlsInspection { now: NOW.plus_millis(years * YEAR), ..inspection_with_tls() };
    (inspection.context.observation, inspection.context.members) = (Err("no response".into()), Vec::new());
    inspection
}

pub fn keys(plan: &Plan) -> String {
    plan.steps.iter().map(|step| step.key.as_str()).collect::<Vec<_>>().join(" ")
}

pub fn failure_text(plan: &Plan) -> String {
    let failed = plan.checks.iter().filter(|check| check.verdict == Verdict::Fail);
    failed.map(|check| format!("{}. {}", check.message, check.advice)).collect::<Vec<_>>().join("\n")
}
