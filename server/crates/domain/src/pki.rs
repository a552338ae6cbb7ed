//! Public information about a cluster's certificates. Only the import and issuance requests and responses contain
//! private keys.

use crate::Timestamp;
use crate::time::DAY_MILLIS;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A certificate is reported as expiring this many days before it expires.
pub const EXPIRY_WARNING_DAYS: i64 = 30;

/// One of the two CAs that a cluster can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CaSlot {
    /// The CA in use.
    Current,
    /// The CA that a rotation switches to.
    Next,
}

impl CaSlot {
    /// Returns the slot name: `current` or `next`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Next => "next",
        }
    }
}

/// Whether a certificate is within its validity period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Validity {
    /// Valid for more than 30 days.
    Valid,
    /// Expires within 30 days.
    Expiring,
    /// Expired.
    Expired,
    /// The validity period has not started.
    NotYetValid,
}

/// The public content of a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CertificateInfo {
    /// The subject's distinguished name.
    pub subject: String,
    /// The subject's Common Name; empty if it has none.
    pub common_name: String,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// The DNS names and IP addresses among the subject alternative names.
    pub names: Vec<String>,
    /// Start of the validity period.
    pub not_before: Timestamp,
    /// End of the validity period.
    pub not_after: Timestamp,
    /// SHA-256 of the certificate, in hex.
    pub fingerprint: String,
    /// Whether a Quorate console created the certificate.
    pub issued_by_console: bool,
    /// The certificate in PEM, followed by its chain.
    pub pem: String,
}

impl CertificateInfo {
    pub fn validity(&self, now: Timestamp) -> Validity {
        if now > self.not_after {
            Validity::Expired
        } else if now < self.not_before {
            Validity::NotYetValid
        } else if now.plus_millis(EXPIRY_WARNING_DAYS * DAY_MILLIS) >= self.not_after {
            Validity::Expiring
        } else {
            Validity::Valid
        }
    }

    /// Whether `now` is within the validity period.
    pub fn is_valid_at(&self, now: Timestamp) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }
}

/// The CAs and certificates that the console stores for a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterPki {
    /// The CA that issues certificates. The console has its key.
    pub current: Option<CertificateInfo>,
    /// The CA that `rotate_ca` switches to.
    pub next: Option<CertificateInfo>,
    /// Uploaded member certificates, by member name.
    pub supplied: BTreeMap<String, CertificateInfo>,
    /// When the newest client certificate of each name expires, without those that were marked as retired.
    #[serde(default)]
    pub clients: BTreeMap<String, Timestamp>,
    /// The console's own client certificate.
    pub console: Option<CertificateInfo>,
    /// The CA certificates with which the console verifies members, in PEM.
    pub console_trust: String,
    /// Whether certificates that the console issued are renewed automatically.
    pub auto_renew: bool,
    /// Problems of the current and next CA that affect some clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl Default for ClusterPki {
    fn default() -> Self {
        Self {
            current: None,
            next: None,
            supplied: BTreeMap::new(),
            clients: BTreeMap::new(),
            console: None,
            console_trust: String::new(),
            auto_renew: true,
            warnings: Vec::new(),
        }
    }
}

impl ClusterPki {
    /// The CA in `slot`.
    pub fn ca(&self, slot: CaSlot) -> Option<&CertificateInfo> {
        match slot {
            CaSlot::Current => self.current.as_ref(),
            CaSlot::Next => self.next.as_ref(),
        }
    }
}

/// Where a certificate is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum CertificateUse {
    /// Served on a member's client port.
    Client,
    /// Served on a member's peer port.
    Peer,
    /// The console's client certificate.
    Console,
    /// A CA that issues or verifies the cluster's certificates.
    Ca,
    /// The CA that `rotate_ca` switches to.
    NextCa,
}

/// A certificate in use, or the reason why it could not be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CertificateStatus {
    /// Where the certificate is used.
    pub usage: CertificateUse,
    /// The member that serves the certificate; empty for the console and for CAs.
    pub member: String,
    /// The URL that the certificate was read from; empty for the console and for CAs.
    pub url: String,
    /// The certificate; absent if it could not be read.
    pub certificate: Option<CertificateInfo>,
    /// The certificate's current validity; absent if the certificate could not be read.
    pub validity: Option<Validity>,
    /// Why the certificate could not be read; otherwise empty.
    pub problem: String,
}

/// A CA to import.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ImportCa {
    /// The CA certificate: PEM, or DER, PKCS#7 or PKCS#12 in Base64. For an intermediate CA, include its chain.
    pub certificate: String,
    /// The private key: PEM, or DER or PKCS#12 in Base64. Omit it if `certificate` contains the key.
    #[serde(default)]
    pub key: String,
    /// The passphrase of an encrypted key or a PKCS#12 file. It is not stored.
    #[serde(default)]
    pub passphrase: String,
    /// Store the CA as the next CA, for `rotate_ca`.
    #[serde(default)]
    pub rotation: bool,
}

/// A member certificate that was issued elsewhere.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MemberCertificate {
    /// The certificate with any intermediate CAs: PEM, or DER, PKCS#7 or PKCS#12 in Base64.
    pub certificate: String,
    /// The private key: PEM, or DER or PKCS#12 in Base64. Omit it if `certificate` contains the key.
    #[serde(default)]
    pub key: String,
    /// The passphrase of an encrypted key or a PKCS#12 file. It is not stored.
    #[serde(default)]
    pub passphrase: String,
}

/// A request for a client certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewClientCertificate {
    /// The client's name, for the certificate's subject and the audit log.
    pub name: String,
    /// An etcd user, which becomes the Common Name. Omit it for clients of the JSON gateway, such as Patroni.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

/// An issued client certificate. The console does not store the key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClientCertificate {
    /// The CA certificates that the client must trust, in PEM.
    pub ca: String,
    /// The certificate in PEM, with any intermediate CAs.
    pub certificate: String,
    /// The certificate's private key in PEM.
    pub key: String,
    /// End of the validity period.
    pub not_after: Timestamp,
}

/// The automatic renewal setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AutoRenew {
    /// Whether certificates that the console issued are renewed automatically.
    pub enabled: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_expiring_in_its_last_30_days() {
        let day = |number: i64| Timestamp(number * DAY_MILLIS);
        let info = CertificateInfo { not_before: day(10), not_after: day(100), ..CertificateInfo::default() };
        let validities = [9, 10, 69, 70, 100, 101].map(|number| info.validity(day(number)));
        use Validity::{Expired, Expiring, NotYetValid, Valid};
        assert_eq!(validities, [NotYetValid, Valid, Valid, Expiring, Expiring, Expired]);
    }
}
