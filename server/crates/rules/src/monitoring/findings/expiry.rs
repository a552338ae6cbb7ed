//! Rules for things of the console that expire: API tokens, its TLS certificate and its list of etcd releases.

use super::{Finding, FindingCode as Code, Severity};
use quorate_domain::Timestamp;
use quorate_domain::auth::serving::ServedCertificate;
use quorate_domain::etcd::version::RELEASE_DATA_DATE;

const DAY_MILLIS: u64 = 86_400_000;
const WARNING_MILLIS: u64 = 21 * DAY_MILLIS;
/// A token is in use if it was used this recently, which covers a monthly patch job.
const IN_USE_MILLIS: u64 = 45 * DAY_MILLIS;
/// A token with at most this lifetime was made for one task.
const TEMPORARY_TOKEN_MILLIS: u64 = 7 * DAY_MILLIS;
const RELEASE_ADVICE_DAYS: u64 = 180;
const RELEASE_WARNING_DAYS: u64 = 365;

/// How long before its end a lifetime causes a warning. Tools renew a certificate when a third is left.
fn warning_millis(start: Timestamp, end: Timestamp) -> u64 {
    WARNING_MILLIS.min(end.since(start) / 4)
}

fn describe_end(end: Timestamp, now: Timestamp) -> String {
    format!("{} on {}", if end <= now { "expired" } else { "expires" }, &end.to_utc_text()[..10])
}

/// An API token that has an expiry time and has been used.
pub struct UsedToken {
    /// The names of the token and of its owner.
    pub label: String,
    pub created_at: Timestamp,
    pub expires_at: Timestamp,
    pub last_used: Timestamp,
}

pub fn token_expiry_finding(token: &UsedToken, now: Timestamp) -> Option<Finding> {
    let UsedToken { created_at, expires_at, last_used, .. } = *token;
    let is_in_use = now.since(last_used) <= IN_USE_MILLIS && expires_at.since(created_at) > TEMPORARY_TOKEN_MILLIS;
    if !is_in_use || expires_at.since(now) > warning_millis(created_at, expires_at) {
        return None;
    }

    let evidence = format!(
        "The token {}, and was last used on {}.",
        describe_end(expires_at, now),
        &last_used.to_utc_text()[..10]
    );
    Some(
        Finding::new(Code::TokenExpiry, Severity::Warning, evidence)
            .with_subject(&token.label)
            .with_advice("Give its client a new token, then revoke this one."),
    )
}

pub fn server_certificate_finding(certificate: &ServedCertificate, now: Timestamp) -> Option<Finding> {
    let (left, period) =
        (certificate.not_after.since(now), warning_millis(certificate.not_before, certificate.not_after));
    if left > period {
        return None;
    }

    let advice = match (certificate.self_signed, certificate.problem.is_empty()) {
        (false, true) => "Replace the files of tls_cert and tls_key. The console loads them without a restart.",
        (false, false) => "The new certificate could not be loaded. See the console's log for the cause.",
        (true, _) => "It could not be renewed. See the console's log for the cause.",
    };
    let evidence = format!("The console's TLS certificate {}.", describe_end(certificate.not_after, now));
    let severity = if left <= period / 3 { Severity::Critical } else { Severity::Warning };
    Some(Finding::new(Code::ServerCertificateExpiry, severity, evidence).with_advice(advice))
}

pub fn release_list_finding(now: Timestamp) -> Option<Finding> {
    let severity = match now.since(Timestamp::from_utc_date(RELEASE_DATA_DATE)?) / DAY_MILLIS {
        ..RELEASE_ADVICE_DAYS => return None,
        RELEASE_ADVICE_DAYS..RELEASE_WARNING_DAYS => Severity::Advice,
        _ => Severity::Warning,
    };
    let problem = format!("The console knows etcd's releases and their issues only up to {RELEASE_DATA_DATE}.");
    let advice = "Upgrade the console, or follow etcd's changelog yourself and dismiss this finding on each cluster.";
    Some(Finding::new(Code::ReleaseListOutdated, severity, problem).with_advice(advice))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Severity::{Advice, Critical, Warning};

    fn day(number: i64) -> Timestamp {
        Timestamp(number * 86_400_000)
    }

    #[test]
    fn only_a_token_in_use_is_reported() {
        for (lifetime, last_used, now, expected) in [
            (90, 68, 68, false),
            (90, 38, 69, true),
            (90, 1, 69, false),
            (90, 89, 100, true),
            (90, 89, 135, false),
            (20, 14, 14, false),
            (20, 15, 15, true),
            (7, 6, 7, false),
        ] {
            let token = UsedToken {
                label: "ci".into(),
                created_at: day(0),
                expires_at: day(lifetime),
                last_used: day(last_used),
            };
            assert_eq!(token_expiry_finding(&token, day(now)).is_some(), expected, "{lifetime} {last_used} {now}");
        }
    }

    #[test]
    fn server_certificate_is_reported_only_after_its_usual_renewal() {
        let severity = |(lifetime, now)| {
            let certificate = ServedCertificate { not_after: day(lifetime), ..ServedCertificate::default() };
            server_certificate_finding(&certificate, day(now)).map(|finding| finding.severity)
        };
        assert_eq!([(90, 68), (90, 69), (90, 83)].map(severity), [None, Some(Warning), Some(Critical)]);
        assert_eq!([(6, 4), (6, 5), (6, 9)].map(severity), [None, Some(Warning), Some(Critical)]);
    }

    #[test]
    fn release_list_is_advice_after_half_a_year_and_a_warning_after_a_year() {
        let date = Timestamp::from_utc_date(RELEASE_DATA_DATE).expect("a date");
        let severity = |age| release_list_finding(date.plus_millis(day(age).0)).map(|finding| finding.severity);
        assert_eq!([179, 180, 364, 365].map(severity), [None, Some(Advice), Some(Advice), Some(Warning)]);
    }
}
