//! Parameters of the operations that change a cluster's certificates.

use crate::pki::CertificateInfo;
use crate::{ClusterId, Timestamp};
use serde::{Deserialize, Serialize};

/// The lifetime of a member certificate unless a renewal sets another one.
pub const DEFAULT_LIFETIME_DAYS: u32 = 365;
pub const MAX_LIFETIME_DAYS: u32 = 36_500;

/// Parameters of `enable_tls` and `rotate_ca`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TlsParams {
    /// The cluster.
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
    /// The cluster.
    pub cluster: ClusterId,
    /// Renew only certificates that the console issued and that have at most a third of their lifetime left.
    #[serde(default)]
    pub only_due: bool,
    /// Lifetime of the members' new certificates in days, from 1 to 36500; a certificate never outlasts its CA. The
    /// default is 365. With `only_due`, the default is each certificate's current lifetime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lifetime_days: Option<u32>,
    /// Unique name for the files that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Whether automatic renewal replaces `certificate` now. A certificate that expires together with `ca` is not renewed,
/// because its replacement could not be valid for longer than the CA.
pub fn is_renewal_due(certificate: &CertificateInfo, ca: &CertificateInfo, now: Timestamp) -> bool {
    let (remaining, lifetime) = (certificate.not_after.since(now), certificate.not_after.since(certificate.not_before));
    certificate.issued_by_console && remaining <= lifetime / 3 && ca.not_after > certificate.not_after
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_is_due_in_the_last_third_of_the_lifetime_if_the_ca_expires_later() {
        let until = |end| CertificateInfo {
            not_before: Timestamp(0),
            not_after: Timestamp(end),
            issued_by_console: true,
            ..CertificateInfo::default()
        };
        let (certificate, ca) = (until(90), until(900));
        assert_eq!([59, 60, 91].map(|now| is_renewal_due(&certificate, &ca, Timestamp(now))), [false, true, true]);
        assert!(!is_renewal_due(&certificate, &until(90), Timestamp(80)));
        assert!(!is_renewal_due(&CertificateInfo { issued_by_console: false, ..certificate }, &ca, Timestamp(80)));
    }
}
