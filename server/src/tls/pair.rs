//! Loads a certificate and its private key from PEM files, and verifies that they match.

use super::TlsError;
use quorate_domain::Timestamp;
use quorate_domain::auth::serving::ServedCertificate;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

/// A certificate and key that are ready to be served.
pub(super) struct CertificatePair {
    pub(super) key: Arc<CertifiedKey>,
    pub(super) info: ServedCertificate,
}

/// Reads a certificate chain, with the leaf certificate first, and its key.
pub(super) fn read(certificate: &Path, key: &Path) -> Result<CertificatePair, TlsError> {
    let invalid = |path: &Path, problem: String| TlsError::Content { path: path.to_owned(), problem };
    let pem = |path: &Path| std::fs::read(path).map_err(TlsError::file(path));
    let chain: Result<Vec<CertificateDer<'static>>, _> = CertificateDer::pem_slice_iter(&pem(certificate)?).collect();
    let chain = chain.map_err(|error| invalid(certificate, format!("is not valid PEM: {error}")))?;
    let leaf = chain.first().ok_or_else(|| invalid(certificate, "contains no certificate (PEM)".into()))?;
    let info = certificate_info(leaf).ok_or_else(|| invalid(certificate, "contains an invalid certificate".into()))?;
    // rustls wipes the key's bytes when they are dropped.
    let secret = zeroize::Zeroizing::new(pem(key)?);
    let secret =
        PrivateKeyDer::from_pem_slice(&secret).map_err(|_| invalid(key, "contains no private key (PEM)".into()))?;
    let pair = CertifiedKey::from_der(chain, secret, &rustls::crypto::ring::default_provider());
    Ok(CertificatePair { key: Arc::new(pair.map_err(TlsError::Pair)?), info })
}

fn certificate_info(leaf: &CertificateDer<'_>) -> Option<ServedCertificate> {
    let (_, parsed) = X509Certificate::from_der(leaf).ok()?;
    let alternative = parsed.subject_alternative_name().ok().flatten();
    let names =
        alternative.map(|names| names.value.general_names.iter().filter_map(format_name).collect()).unwrap_or_default();
    let digest = Sha256::digest(leaf);
    let fingerprint: Vec<String> = digest.iter().map(|byte| format!("{byte:02X}")).collect();
    Some(ServedCertificate {
        fingerprint: fingerprint.join(":"),
        self_signed: false,
        names,
        not_after: Timestamp(parsed.validity().not_after.timestamp().saturating_mul(1000)),
        problem: String::new(),
    })
}

fn format_name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => match *bytes {
            [a, b, c, d] => Some(IpAddr::from([*a, *b, *c, *d]).to_string()),
            bytes => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
        },
        _ => None,
    }
}
