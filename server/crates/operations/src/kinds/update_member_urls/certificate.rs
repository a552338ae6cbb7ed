//! Makes sure that a member's certificates are valid for its new URLs.

use crate::{
    certificates::{Side, TlsFiles, issuer},
    config::MemberConfig,
    context::Planner,
    effect::PkiWork,
    membership::Seat,
    steps::{Part, files},
};
use quorate_domain::{
    Timestamp,
    membership::UpdateUrlsParams,
    names::split_url,
    pki::ClusterPki,
    plan::{Check, Verdict},
};

/// A TLS listener that moves to another name or address.
struct Move {
    side: Side,
    from: String,
    to: String,
}

/// The work that replaces the certificates which lack a new address; empty if all have it.
///
/// # Errors
/// A failed check: the console cannot issue a certificate that is needed.
pub(super) async fn reissue(planner: &Planner, seat: &Seat, params: &UpdateUrlsParams) -> Result<Part, Check> {
    let (name, who) = (seat.name(), seat.member());
    let client = seat.record.as_ref().map_or(&who.client_url, |record| &record.client_url);
    let urls = [
        (Side::Peer, who.peer_url.clone(), params.peer_url.clone()),
        (Side::Client, client.clone(), super::new_client_url(seat, params)),
    ];
    let moves: Vec<Move> = urls
        .into_iter()
        .filter(|(_, _, to)| to.starts_with("https:"))
        .filter_map(|(side, from, to)| Some(Move { side, from: split_url(&from).ok()?.0, to: split_url(&to).ok()?.0 }))
        .filter(|moved| moved.from != moved.to)
        .collect();
    // Another check reports a configuration that cannot be read.
    let (false, Some(host), Ok(config)) = (moves.is_empty(), &seat.connection, &seat.config) else {
        return Ok(Part::default());
    };
    let failed = |why| Check::new("certificate", &name, Verdict::Fail, why, "Fix this problem, then plan again");
    let files = TlsFiles::read(host, config).await.map_err(&failed)?;
    let pki = planner.inventory.pki(&params.cluster).await.map_err(&failed)?;
    compose(&name, config, &files, &moves, &pki, (planner.inventory.now(), &params.token))
}

fn compose(
    member: &str,
    config: &MemberConfig,
    tls: &TlsFiles,
    moves: &[Move],
    pki: &ClusterPki,
    (now, token): (Timestamp, &str),
) -> Result<Part, Check> {
    let mut part = Part::default();
    // A certificate without names serves only as a client certificate.
    for pair in tls.pairs.iter().filter(|pair| !pair.info.names.is_empty()) {
        let moves = moves.iter().filter(|moved| pair.sides.contains(&moved.side));
        let mut missing: Vec<String> = moves.clone().map(|moved| moved.to.clone()).collect();
        missing.retain(|name| !quorate_pki::covers(&pair.info, name));
        missing.dedup();
        if missing.is_empty() {
            continue;
        }
        // etcd serves the new certificate at once, also at the old URLs.
        let needed: Vec<String> = moves.flat_map(|moved| [moved.from.clone(), moved.to.clone()]).collect();
        let issuer = issuer(pki, member, &needed, tls, now).map_err(|check| Check {
            answer: format!("{} is not valid for {}, and {}", pair.certificate, missing.join(", "), check.answer),
            ..check
        })?;
        let write = PkiWork::WriteCertificate {
            issuer,
            common_name: pair.info.common_name.clone(),
            names: [pair.info.names.clone(), missing].concat(),
            certificate: pair.certificate.clone(),
            key: pair.key.clone(),
            owner: config.user.clone(),
            group: config.group.clone(),
        };
        let write = Part { actions: vec![write.into()], undo: Vec::new() };
        part = part.then(files::keep(&pair.certificate, token)).then(files::keep(&pair.key, token)).then(write);
    }
    Ok(part)
}
