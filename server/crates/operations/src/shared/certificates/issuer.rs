//! Chooses the source of a member certificate that the other members will accept.

use super::TlsFiles;
use crate::plan::effect::Issuer;
use quorate_domain::Timestamp;
use quorate_domain::names::is_loopback;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::pki::{CaSlot, CertificateInfo, ClusterPki, Validity};

/// The source of a certificate for `member`. `names` are the hosts in its URLs, and `files` are the TLS files of a
/// running member. An uploaded certificate takes precedence over the CA until it is about to expire.
/// `needs_rsa` is whether the member's cipher suites rule out other keys.
pub fn issuer(
    pki: &ClusterPki,
    member: &str,
    names: &[String],
    files: &TlsFiles,
    needs_rsa: bool,
    now: Timestamp,
) -> Result<Issuer, Check> {
    let failed_check =
        |message: String, advice: &str| Check::new(CheckKind::Certificate, member, Verdict::Fail, message, advice);
    let from_ca = match &pki.current {
        Some(ca) => check_usable(ca, files, now).map(|()| Issuer::Ca(CaSlot::Current)).map_err(|reason| {
            let advice = match ca.validity(now) {
                Validity::NotYetValid => "Check the console's clock, which may be slow",
                _ => "Import the CA that the members trust, or rotate the CA",
            };
            failed_check(format!("the CA {reason}"), advice)
        }),
        None => Err(failed_check(
            "the console has neither the CA key nor a certificate for this member".into(),
            &format!("On the Security tab, import the cluster's CA or upload a certificate for {member}"),
        )),
    };
    let Some(supplied) = pki.supplied.get(member) else { return from_ca };
    if from_ca.is_ok() && supplied.validity(now) != Validity::Valid {
        return from_ca;
    }
    let rejected_upload_check = |reason: String| {
        failed_check(format!("the uploaded certificate {reason}"), &format!("Upload another certificate for {member}"))
    };
    check_usable(supplied, files, now).map_err(rejected_upload_check)?;
    if needs_rsa && !quorate_pki::has_rsa_key(&supplied.pem) {
        return Err(rejected_upload_check("has no RSA key, but the member's cipher-suites allow only RSA".into()));
    }
    let missing = names.iter().filter(|name| !is_loopback(name) && !quorate_pki::covers(supplied, name));
    match missing.map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => Ok(Issuer::Supplied { member: member.to_owned() }),
        missing => Err(rejected_upload_check(format!("lacks the subject alternative names {}", missing.join(", ")))),
    }
}

fn check_usable(info: &CertificateInfo, files: &TlsFiles, now: Timestamp) -> Result<(), String> {
    quorate_pki::check_dates(&info.pem, now).map_err(|error| error.to_string())?;
    match files.trust.iter().find(|file| !quorate_pki::trusts(&file.pem, &info.pem, now)) {
        Some(file) => Err(format!("\"{}\" does not chain to a valid CA in {}", info.subject, file.path)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::steps::files::Ownership;
    use crate::shared::certificates::{TlsSide, TrustedCaFile};
    use quorate_pki::{Authority, inspect};

    const NOW: Timestamp = Timestamp(1_800_000_000_000);
    const YEAR_MILLIS: i64 = 365 * 86_400_000;

    fn tls_files_trusting(ca: &Authority) -> TlsFiles {
        let (ownership, pem) = (Ownership::new("root", "root", 0o644), ca.pair().certificate.clone());
        let file =
            TrustedCaFile { sides: vec![TlsSide::Peer], path: "/ca.pem".into(), ownership, pem, cas: Vec::new() };
        TlsFiles { trust: vec![file], ..TlsFiles::default() }
    }

    #[test]
    fn ca_must_be_present_trusted_and_valid() {
        let [ca, other] = ["a", "b"].map(|name| Authority::generate(name, NOW).expect("a CA"));
        let pki = ClusterPki { current: inspect(&ca.pair().certificate).ok(), ..ClusterPki::default() };
        let refusal = |pki, files, now| issuer(pki, "m1", &[], &files, false, now).expect_err("refused").message;
        assert_eq!(issuer(&pki, "m1", &[], &tls_files_trusting(&ca), false, NOW), Ok(Issuer::Ca(CaSlot::Current)));
        assert!(refusal(&pki, tls_files_trusting(&other), NOW).contains("/ca.pem"));
        assert!(refusal(&pki, tls_files_trusting(&ca), NOW.plus_millis(11 * YEAR_MILLIS)).contains("expired"));
        assert!(refusal(&ClusterPki::default(), tls_files_trusting(&ca), NOW).contains("neither"));
    }

    #[test]
    fn slow_clock_is_no_reason_to_rotate_the_ca() {
        let ca = Authority::generate("a", NOW).expect("a CA");
        let pki = ClusterPki { current: inspect(&ca.pair().certificate).ok(), ..ClusterPki::default() };

        let refusal = issuer(&pki, "m1", &[], &tls_files_trusting(&ca), false, NOW.plus_millis(-YEAR_MILLIS));
        assert_eq!(refusal.expect_err("refused").advice, "Check the console's clock, which may be slow");
    }

    #[test]
    fn uploaded_certificate_must_cover_all_names_and_be_valid() {
        let ca = Authority::generate("a", NOW).expect("a CA");
        let pair = ca.issue_member("m1", &["10.0.0.1".into()], NOW).expect("issued");
        let supplied = [("m1".to_owned(), inspect(&pair.certificate).expect("readable"))].into();
        let pki = ClusterPki { current: inspect(&ca.pair().certificate).ok(), supplied, ..ClusterPki::default() };
        let choose = |name: &str, now| {
            issuer(&pki, "m1", &[name.into(), "localhost".into()], &tls_files_trusting(&ca), false, now)
        };
        assert_eq!(choose("10.0.0.1", NOW), Ok(Issuer::Supplied { member: "m1".into() }));
        assert!(choose("10.0.0.2", NOW).expect_err("refused").message.ends_with("names 10.0.0.2"));
        assert_eq!(choose("10.0.0.1", NOW.plus_millis(YEAR_MILLIS)), Ok(Issuer::Ca(CaSlot::Current)));
        let rsa_only = issuer(&pki, "m1", &[], &tls_files_trusting(&ca), true, NOW);
        assert!(rsa_only.expect_err("refused").message.contains("cipher-suites"));
    }
}
