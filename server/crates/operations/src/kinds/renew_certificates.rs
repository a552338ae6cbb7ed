//! Replaces the members' certificates and the console's own, without a restart. It needs only SSH, so it also works after the
//! certificates have expired.

use super::tls::{Node, Survey, console_step, replace_pair, serving};
use crate::{
    certificates::{self, KeyPairFiles, Side, TlsFiles, TrustFile},
    context::Planner,
    effect::{Issuer, PkiWork},
    error::PlanError,
    membership,
    plan::{Lane, Plan, Step},
    steps::Part,
};
use quorate_domain::{
    names::split_url,
    operation::OperationKind,
    pki::{CaSlot, CertificateInfo},
    plan::{Check, Verdict},
    tls::{RenewParams, is_due},
};

pub(super) async fn plan(planner: &Planner, mut params: RenewParams) -> Result<Plan, PlanError> {
    let survey = Survey::look(planner, &params.cluster).await?;
    super::token(planner, &mut params.token)?;
    compose(&survey, &params)
}

fn compose(survey: &Survey, params: &RenewParams) -> Result<Plan, PlanError> {
    let mut plan = survey.plan(OperationKind::RenewCertificates, "renew certificates", params)?;
    // An alarm or a member that is down must not prevent a renewal.
    plan.checks.retain(|check| check.name == "members_confirmed");
    plan.checks.extend(survey.unread_checks(Verdict::Warn, "The member is left out. Renew again when this is fixed"));
    let due = |info: &CertificateInfo| survey.pki.current.as_ref().is_some_and(|ca| is_due(info, ca, survey.now));
    let wanted = |info: &CertificateInfo| !params.only_due || due(info);
    let (target, down) = (survey.target(), down(survey));
    let (mut lanes, mut refusals) = (Vec::new(), Vec::new());
    for node in &survey.nodes {
        let mut part = Part::default();
        for pair in node.files.pairs.iter().filter(|pair| wanted(&pair.info)) {
            match issuer(survey, node, pair) {
                Ok(issuer) => part = part.then(replace_pair(node, pair, issuer, &params.token)),
                Err(check) => refusals.push(check),
            }
        }
        if !part.actions.is_empty() {
            let stays_down = down.iter().any(|name| name == node.name());
            lanes.push(if stays_down { Lane::at(node.place(), part) } else { serving(node, &target, part) });
        }
    }
    // Some certificates can come from another CA, or be uploaded one at a time.
    for refusal in refusals.iter_mut().filter(|refusal| refusal.name != UPLOAD && !lanes.is_empty()) {
        refusal.verdict = Verdict::Warn;
    }
    plan.checks.extend(refusals);
    if !lanes.is_empty() {
        plan.steps.push(Step::of(
            "members",
            "Replace the members' certificates and verify that they are served",
            lanes,
        ));
    }
    if let Some(own) = survey.pki.console.as_ref().filter(|own| wanted(own)) {
        match console(survey, own) {
            Ok(step) => plan.steps.push(step),
            Err(check) => plan.checks.push(check),
        }
    }
    if plan.steps.is_empty() {
        let answer = "there is no certificate to renew";
        let advice = "See the other checks, or the expiry dates on the Security tab";
        plan.checks.push(Check::new("renewal", "", Verdict::Fail, answer, advice));
        return Ok(plan);
    }
    let agree = Part { actions: vec![membership::agree(&target, &down)], undo: Vec::new() };
    plan.steps.push(Step::of(
        "verify",
        "Wait until the members follow one leader",
        vec![Lane::at(target.place(), agree)],
    ));
    plan.notes.push("Client certificates are not renewed. Issue new ones on the Security tab".into());
    Ok(plan)
}

/// The name of a check that rejects an uploaded certificate.
const UPLOAD: &str = "uploaded_certificate";

/// The members that new certificates will not bring back.
fn down(survey: &Survey) -> Vec<String> {
    if survey.scene.seen.is_err() {
        return survey.unread.iter().map(|(name, _)| name.clone()).collect();
    }
    let expired = |name: &String| survey.nodes.iter().any(|node| node.name() == name && node.has_expired(survey.now));
    survey.scene.down().into_iter().filter(|name| !expired(name)).collect()
}

/// The source of a replacement that everyone who verifies `pair` accepts.
fn issuer(survey: &Survey, node: &Node, pair: &KeyPairFiles) -> Result<Issuer, Check> {
    let failed = |answer: String, advice: &str| Check::new("certificate", node.name(), Verdict::Fail, answer, advice);
    if let Some(file) = node.expired_trust(survey.now) {
        let advice = "A renewal cannot outlast the CA. Rotate the CA instead (rotate_ca)";
        return Err(failed(format!("the CA in {} has expired", file.path), advice));
    }
    let (mut names, mut verifiers) = (Vec::new(), TlsFiles::default());
    for side in &pair.sides {
        let (url, trust) = match side {
            Side::Peer => (&node.member.peer_url, node.trust(Side::Peer).cloned()),
            // Clients verify this side, and the console is the only client whose CAs are known.
            Side::Client => (&node.member.client_url, Some(console_trust(survey, pair))),
        };
        names.extend(split_url(url).ok().map(|(host, _)| host));
        verifiers.trust.extend(trust);
    }
    let uploaded = survey.pki.supplied.get(node.name());
    let issuer = certificates::issuer(&survey.pki, node.name(), &names, &verifiers, survey.now);
    let issuer =
        issuer.map_err(|check| if uploaded.is_some() { Check { name: UPLOAD.into(), ..check } } else { check })?;
    if matches!(issuer, Issuer::Supplied { .. }) && uploaded.is_some_and(|new| new.fingerprint == pair.info.fingerprint)
    {
        let answer = format!("{} already contains the uploaded certificate", pair.certificate);
        return Err(failed(answer, "Upload a new certificate on the Security tab"));
    }
    Ok(issuer)
}

fn console_trust(survey: &Survey, pair: &KeyPairFiles) -> TrustFile {
    TrustFile {
        sides: vec![Side::Client],
        path: "the console's credentials".into(),
        ownership: pair.ownership.clone(),
        pem: survey.pki.console_trust.clone(),
        cas: Vec::new(),
    }
}

/// Renews the console's certificate. It needs no rollback, because the members accept the new one like the old one.
fn console(survey: &Survey, own: &CertificateInfo) -> Result<Step, Check> {
    let accepted = |ca: &CertificateInfo| {
        let mut files = survey.nodes.iter().filter_map(|node| node.trust(Side::Client));
        ca.is_valid_at(survey.now) && files.all(|file| quorate_pki::trusts(&file.pem, &ca.pem, survey.now))
    };
    let Some(access) = survey.scene.record.access.clone().filter(|_| survey.pki.current.as_ref().is_some_and(accepted))
    else {
        let verdict = if own.is_valid_at(survey.now) { Verdict::Warn } else { Verdict::Fail };
        let answer = "the console has no valid CA that the members trust, so it cannot renew its own certificate";
        let advice = "Import the CA, or enter a new client certificate under Actions → Connection";
        return Err(Check::new("console_certificate", "", verdict, answer, advice));
    };
    let also = survey.pki.console_trust.clone();
    let renew = PkiWork::ConsoleCredentials { access, issuer: Some(CaSlot::Current), trust: Vec::new(), also };
    Ok(console_step("console", "Renew the console's client certificate", vec![renew.into()], Vec::new()))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::kinds::tls::sample::{NOW, YEAR, keys, refusal, secured, unreachable_after};

    fn plan_of(survey: &Survey, only_due: bool) -> Plan {
        let params = RenewParams { cluster: survey.scene.record.id.clone(), only_due, token: "tok".into() };
        compose(survey, &params).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_of(&secured(), false)
    }

    #[test]
    fn only_due_leaves_young_and_foreign_certificates_alone() {
        assert_eq!(keys(&sample_plan()), "members console verify");
        assert!(refusal(&plan_of(&secured(), true)).contains("no certificate to renew"));
        let mut survey = Survey { now: NOW.plus_millis(YEAR * 3 / 4), ..secured() };
        survey.nodes[0].files.pairs[0].info.issued_by_console = false;
        assert_eq!(plan_of(&survey, true).steps[0].lanes.len(), 2);
    }

    #[test]
    fn an_unreachable_cluster_is_renewed_only_if_certificates_expired_and_the_ca_has_not() {
        assert!(refusal(&plan_of(&unreachable_after(0), false)).contains("no response"));
        let plan = plan_of(&unreachable_after(2), false);
        assert_eq!((refusal(&plan).as_str(), plan.logins.len()), ("", 3));
        assert!(refusal(&plan_of(&unreachable_after(11), false)).contains("rotate_ca"));
    }

    #[test]
    fn an_uploaded_certificate_without_the_members_address_is_refused() {
        let mut survey = secured();
        let upload = survey.nodes[1].files.pairs[0].info.clone();
        survey.pki.supplied.insert("lab2".into(), upload);
        assert!(refusal(&plan_of(&survey, false)).contains("10.77.0.12"));
    }
}
