//! Surveys for tests of the TLS plans.

use super::{Node, Survey};
use crate::{
    certificates::{KeyPairFiles, Side, TlsFiles, TrustFile, credentials_id},
    config::MemberConfig,
    effect::MemberTarget,
    membership::{PlanningContext, sample},
    plan::Plan,
    steps::files::Ownership,
};
use quorate_domain::{Timestamp, pki::ClusterPki, plan::Verdict};
use quorate_pki::{Authority, inspect};

pub const NOW: Timestamp = Timestamp(1_800_000_000_000);
pub const YEAR: i64 = 365 * 86_400_000;

/// The members of `scene` with plain HTTP.
pub fn plain(scene: PlanningContext) -> Survey {
    let mut nodes = Vec::new();
    for seat in scene.leader_last(|_| true) {
        let member = MemberTarget::from(seat.record.as_ref().expect("a record"));
        let MemberTarget { client_url, peer_url, .. } = &member;
        let config = MemberConfig::of_yaml(&format!(
            "listen-client-urls: {client_url},http://127.0.0.1:2379\nadvertise-client-urls: {client_url}\n\
             listen-peer-urls: {peer_url}\ninitial-advertise-peer-urls: {peer_url}\ninitial-cluster: x={peer_url}\n"
        ));
        nodes.push(Node { member, host: seat.host.clone().expect("a host"), config, files: TlsFiles::default() });
    }
    Survey { scene, nodes, unread: Vec::new(), pki: ClusterPki::default(), now: NOW }
}

/// Three members with certificates that the console issued at `NOW`.
pub fn secured() -> Survey {
    let mut survey = plain(sample::scene(3, &[]));
    let ca = Authority::generate("demo", NOW).expect("a CA");
    let info = inspect(&ca.pair().certificate).expect("readable");
    let issue = |name: &str| {
        let pair = ca.issue_member(name, &[name.to_owned()], NOW).expect("issued");
        inspect(&pair.certificate).expect("readable")
    };
    let (sides, ownership) = (vec![Side::Client, Side::Peer], Ownership::new("etcd", "etcd", 0o644));
    for node in &mut survey.nodes {
        let pair = KeyPairFiles {
            sides: sides.clone(),
            certificate: "/pki/own.crt".into(),
            key: "/pki/own.key".into(),
            ownership: ownership.clone(),
            info: issue(node.name()),
        };
        let (pem, cas) = (info.pem.clone(), vec![info.clone()]);
        let trust =
            TrustFile { sides: sides.clone(), path: "/pki/ca.crt".into(), ownership: ownership.clone(), pem, cas };
        node.files = TlsFiles { pairs: vec![pair], trust: vec![trust] };
    }
    survey.scene.record.access = Some(credentials_id("demo", "install"));
    let (console, console_trust) = (Some(issue("console")), info.pem.clone());
    survey.pki = ClusterPki { current: Some(info), console, console_trust, ..ClusterPki::default() };
    survey
}

/// The same cluster `years` later, when etcd does not respond.
pub fn unreachable_after(years: i64) -> Survey {
    let mut survey = Survey { now: NOW.plus_millis(years * YEAR), ..secured() };
    (survey.scene.seen, survey.scene.seats) = (Err("no response".into()), Vec::new());
    survey
}

pub fn keys(plan: &Plan) -> String {
    plan.steps.iter().map(|step| step.key.as_str()).collect::<Vec<_>>().join(" ")
}

/// The answers and the advice of the failed checks.
pub fn refusal(plan: &Plan) -> String {
    let failed = plan.checks.iter().filter(|check| check.verdict == Verdict::Fail);
    failed.map(|check| format!("{}. {}", check.answer, check.advice)).collect::<Vec<_>>().join("\n")
}
