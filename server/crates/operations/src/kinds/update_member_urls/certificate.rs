//! Makes sure that a member's certificates are valid for its new URLs.

use crate::plan::config::MemberConfig;
use crate::plan::effect::PkiWork;
use crate::plan::steps::{ReversibleActions, files};
use crate::planner::Planner;
use crate::shared::certificates::{TlsFiles, TlsSide, issuer};
use crate::shared::membership::ClusterMember;
use quorate_domain::Timestamp;
use quorate_domain::names::split_url;
use quorate_domain::operations::membership::UpdateUrlsParams;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::pki::ClusterPki;

/// A TLS listener that moves to another name or address.
pub(in crate::kinds) struct AddressChange {
    pub side: TlsSide,
    pub from: String,
    pub to: String,
}

/// The actions that replace the certificates that lack a new address. Returns a failed check if a required certificate
/// cannot be issued.
pub(super) async fn reissue(
    planner: &Planner,
    member: &ClusterMember,
    params: &UpdateUrlsParams,
) -> Result<ReversibleActions, Check> {
    let (name, member_ref) = (member.name(), member.member_ref());
    let client = member.record.as_ref().map_or(&member_ref.client_url, |record| &record.client_url);
    let urls = [
        (TlsSide::Peer, member_ref.peer_url.clone(), params.peer_url.clone()),
        (TlsSide::Client, client.clone(), super::new_client_url(member, params)),
    ];
    let address_changes: Vec<AddressChange> = urls
        .into_iter()
        .filter(|(_, _, to)| to.starts_with("https:"))
        .filter_map(|(side, from, to)| {
            Some(AddressChange { side, from: split_url(&from).ok()?.0, to: split_url(&to).ok()?.0 })
        })
        .filter(|change| change.from != change.to)
        .collect();
    // Another check reports a configuration that cannot be read.
    let (false, Some(host), Ok(config)) = (address_changes.is_empty(), &member.connection, &member.config) else {
        return Ok(ReversibleActions::default());
    };
    let failed =
        |reason| Check::new(CheckKind::Certificate, &name, Verdict::Fail, reason, "Fix this problem, then plan again");
    let files = TlsFiles::read(host, config).await.map_err(&failed)?;
    let pki = planner.secrets.pki(&params.cluster).await.map_err(&failed)?;
    reissue_actions(&name, config, &files, &address_changes, &pki, (planner.environment.now(), &params.token))
}

pub(in crate::kinds) fn reissue_actions(
    member: &str,
    config: &MemberConfig,
    tls: &TlsFiles,
    address_changes: &[AddressChange],
    pki: &ClusterPki,
    (now, token): (Timestamp, &str),
) -> Result<ReversibleActions, Check> {
    let mut work = ReversibleActions::default();
    // A certificate without names serves only as a client certificate.
    for pair in tls.pairs.iter().filter(|pair| !pair.info.names.is_empty()) {
        let address_changes = address_changes.iter().filter(|change| pair.sides.contains(&change.side));
        let mut missing: Vec<String> = address_changes.clone().map(|change| change.to.clone()).collect();
        missing.retain(|name| !quorate_pki::covers(&pair.info, name));
        missing.dedup();
        if missing.is_empty() {
            continue;
        }
        // etcd serves the new certificate immediately, also at the old URLs, so it must cover both addresses.
        let needed: Vec<String> = address_changes.flat_map(|change| [change.from.clone(), change.to.clone()]).collect();
        let issuer = issuer(pki, member, &needed, tls, config.needs_rsa_key(), now).map_err(|check| Check {
            message: format!("{} is not valid for {}, and {}", pair.certificate, missing.join(", "), check.message),
            ..check
        })?;
        let write = PkiWork::WriteCertificate {
            issuer,
            common_name: pair.info.common_name.clone(),
            names: [pair.info.names.clone(), missing].concat(),
            lifetime_days: tls.lifetime_days_to_preserve(pair),
            rsa: config.needs_rsa_key(),
            keep_mode: true,
            certificate: pair.certificate.clone(),
            key: pair.key.clone(),
            owner: config.user.clone(),
            group: config.group.clone(),
        };
        let write = ReversibleActions { actions: vec![write.into()], undo: Vec::new() };
        work = work.then(files::back_up(&pair.certificate, token)).then(files::back_up(&pair.key, token)).then(write);
    }
    Ok(work)
}
