//! Parameters of the operations that change a cluster's certificates.

use crate::pki::CertificateInfo;
use crate::{ClusterId, Timestamp};
use serde::{Deserialize, Serialize};

/// The lifetime of a member certificate unless a renewal sets another one.
pub const DEFAULT_LIFETIME_DAYS: u32 = 365;
pub const MAX_LIFETIME_DAYS: u32 = 36_500;
const DAY_MILLIS: u64 = 86_400_000;
/// A new certificate is valid from this long ago.
const BACKDATING_MINUTES: u64 = 60;

/// Parameters of `enable_tls` and `rotate_ca`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TlsParams {
    /// ID of the cluster whose TLS configuration is changed.
    pub cluster: ClusterId,
    /// Unique name for the files that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Parameters of `renew_certificates`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RenewParams {
    /// ID of the cluster whose certificates are renewed.
    pub cluster: ClusterId,
    /// Renew only certificates that the console issued and that have at most a third of their lifetime left.
    #[serde(default)]
    pub only_due: bool,
    /// Lifetime of the members' new certificates in days, from 1 to 36500; a certificate never outlasts its CA. The
    /// default is 365. With `only_due`, the default is each certificate's current lifetime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lifetime_days: Option<u32>,
    /// DNS names and IP addresses to add to the members' certificates for clients, such as a load balancer's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub add_names: Vec<String>,
    /// Names and addresses to remove from them. Those in a member's URLs cannot be removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove_names: Vec<String>,
    /// Unique name for the files that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

const MAX_CHANGED_NAMES: usize = 50;

impl RenewParams {
    /// Renews every certificate, with the default lifetime and the same names.
    pub fn new(cluster: ClusterId) -> Self {
        let (add_names, remove_names) = (Vec::new(), Vec::new());
        Self { cluster, only_due: false, lifetime_days: None, add_names, remove_names, token: String::new() }
    }

    /// Returns the first invalid field with its error.
    pub fn check_names(&self) -> Result<(), (&'static str, String)> {
        for (field, names) in [("add_names", &self.add_names), ("remove_names", &self.remove_names)] {
            if names.len() > MAX_CHANGED_NAMES {
                return Err((field, format!("Enter at most {MAX_CHANGED_NAMES} names")));
            }
            for name in names {
                let checked = crate::names::check_address(name.strip_prefix("*.").unwrap_or(name));
                checked.map_err(|error| (field, format!("{name}: {error}")))?;
            }
        }
        match self.add_names.iter().find(|name| self.removes(name)) {
            Some(name) => Err(("remove_names", format!("{name} is also to be added"))),
            None => Ok(()),
        }
    }

    pub fn removes(&self, name: &str) -> bool {
        self.remove_names.iter().any(|removed| is_same_name(removed, name))
    }

    /// The names of the certificate that replaces one with `current`.
    pub fn names_after(&self, current: &[String]) -> Vec<String> {
        let mut names: Vec<String> = current.iter().filter(|name| !self.removes(name)).cloned().collect();
        for added in &self.add_names {
            if !names.iter().any(|name| is_same_name(name, added)) {
                names.push(added.clone());
            }
        }
        names
    }
}

pub fn is_same_name(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b) || a.parse::<std::net::IpAddr>().is_ok_and(|address| b.parse() == Ok(address))
}

/// Whether automatic renewal replaces `certificate` now. A certificate that expires together with `ca` is not renewed,
/// because its replacement could not be valid for longer than the CA.
pub fn is_renewal_due(certificate: &CertificateInfo, ca: &CertificateInfo, now: Timestamp) -> bool {
    let (remaining, lifetime) = (certificate.not_after.since(now), certificate.not_after.since(certificate.not_before));
    certificate.issued_by_console && remaining <= lifetime / 3 && ca.not_after > certificate.not_after
}

/// Why a host whose clock shows `host_now` would reject a certificate that the console issues at `now`.
pub fn clock_rejection(now: Timestamp, host_now: Timestamp, lifetime_days: u32) -> Option<String> {
    let (minutes_behind, days_ahead) = ((now.since(host_now) + 30_000) / 60_000, host_now.since(now) / DAY_MILLIS);
    if minutes_behind >= BACKDATING_MINUTES {
        return Some(format!(
            "the console's clock is {minutes_behind} minutes ahead of the host's, so a new certificate would not be valid yet"
        ));
    }

    let date = host_now.to_utc_text();
    (days_ahead >= u64::from(lifetime_days))
        .then(|| format!("the host's clock shows {date}, which is after the expiry of a new certificate"))
}

/// The lifetime of the certificate that replaces `certificate`; `None` for the default.
///
/// A lifetime below the default is kept only if a user chose it in the console. It is not kept if the certificate is
/// from another issuer, whose short lifetime relies on that issuer's own renewal process. Nor is it kept if the
/// certificate expires together with one of `cas`, because the CA's expiry shortened the lifetime.
pub fn lifetime_days_to_preserve(certificate: &CertificateInfo, cas: &[CertificateInfo]) -> Option<u32> {
    let days = certificate.lifetime_days();
    let is_user_chosen = certificate.issued_by_console && cas.iter().all(|ca| ca.not_after != certificate.not_after);
    (days > DEFAULT_LIFETIME_DAYS || is_user_chosen && days < DEFAULT_LIFETIME_DAYS).then_some(days)
}

/// Rounds to the nearest day, because issuers backdate certificates slightly.
pub fn round_to_days(millis: u64) -> u32 {
    u32::try_from((millis + DAY_MILLIS / 2) / DAY_MILLIS).unwrap_or(MAX_LIFETIME_DAYS).clamp(1, MAX_LIFETIME_DAYS)
}

impl CertificateInfo {
    pub fn lifetime_days(&self) -> u32 {
        round_to_days(self.not_after.since(self.not_before))
    }
}

/// Whether a member with these `cipher-suites` needs an RSA certificate to complete a TLS 1.2 handshake.
pub fn needs_rsa_key(cipher_suites: Option<&str>) -> bool {
    cipher_suites.is_some_and(|suites| suites.contains("_RSA_") && !suites.contains("_ECDSA_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_added_once_and_removed_in_any_spelling() {
        let names = |text: &str| Vec::from_iter(text.split_whitespace().map(String::from));
        let params = |add, remove| RenewParams {
            add_names: names(add),
            remove_names: names(remove),
            ..RenewParams::new(ClusterId::from_random([1; 10]))
        };
        let change = params("*.lb.example DB1 *.lb.example", "OLD fd00:0::1");
        assert_eq!(change.check_names(), Ok(()));
        assert_eq!(change.names_after(&names("db1 old fd00::1")), names("db1 *.lb.example"));

        assert_eq!(params("https://lb", "").check_names().unwrap_err().0, "add_names");
        assert_eq!(params("lb", "LB").check_names().unwrap_err().0, "remove_names");
    }

    #[test]
    fn host_rejects_new_certificates_if_its_clock_is_outside_their_validity_period() {
        let now = Timestamp(1_800_000_000_000);
        let rejection = |minutes: i64| clock_rejection(now, now.plus_millis(minutes * 60_000), 1);
        let rejected = [-60, -59, 0, 1439, 1440].map(|minutes| rejection(minutes).is_some());
        assert_eq!(rejected, [true, false, false, false, true]);
        assert!(rejection(-120).unwrap().contains("120 minutes ahead"));
    }

    #[test]
    fn renewed_certificate_keeps_a_custom_or_longer_lifetime() {
        let with_lifetime = |days: i64, issued_by_console| CertificateInfo {
            not_before: Timestamp(-3_600_000),
            not_after: Timestamp(days * 86_400_000),
            issued_by_console,
            ..CertificateInfo::default()
        };
        let kept = |days, own| lifetime_days_to_preserve(&with_lifetime(days, own), &[with_lifetime(20, true)]);
        assert_eq!([90, 365, 1825, 20].map(|days| kept(days, true)), [Some(90), None, Some(1825), None]);
        assert_eq!([1, 3650, 99_000].map(|days| kept(days, false)), [None, Some(3650), Some(MAX_LIFETIME_DAYS)]);
    }

    #[test]
    fn rsa_key_is_needed_only_if_no_cipher_suite_allows_ecdsa() {
        let rsa = "TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        let both = format!("{rsa},TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256");
        let suites = [Some(rsa), Some(both.as_str()), Some("TLS_AES_128_GCM_SHA256"), None];
        assert_eq!(suites.map(needs_rsa_key), [true, false, false, false]);
    }

    #[test]
    fn renewal_is_due_in_the_last_third_of_the_lifetime_if_the_ca_outlives_the_certificate() {
        let certificate_expiring_at = |end| CertificateInfo {
            not_before: Timestamp(0),
            not_after: Timestamp(end),
            issued_by_console: true,
            ..CertificateInfo::default()
        };
        let (certificate, ca) = (certificate_expiring_at(90), certificate_expiring_at(900));
        assert_eq!([59, 60, 91].map(|now| is_renewal_due(&certificate, &ca, Timestamp(now))), [false, true, true]);
        assert!(!is_renewal_due(&certificate, &certificate_expiring_at(90), Timestamp(80)));
        assert!(!is_renewal_due(&CertificateInfo { issued_by_console: false, ..certificate }, &ca, Timestamp(80)));
    }
}
