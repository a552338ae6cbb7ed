//! A certificate chain with its private key.

use crate::certificate::{
    check_both_usages, check_dates, decode, is_signed_by, parse, to_pem, trusts, verify_as_server,
};
use crate::{PkiError, encode};
use quorate_domain::Timestamp;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::SigningKey;
use secrecy::SecretString;
use std::sync::Arc;
use x509_parser::x509::X509Version;

/// A certificate and its key, in PEM.
#[derive(Clone, Debug)]
pub struct KeyPair {
    /// The certificate, followed by its chain.
    pub certificate: String,
    pub key: SecretString,
}

/// A validated key pair, with its chain ordered from the leaf certificate to the root.
pub(crate) struct LoadedKeyPair {
    pub pair: KeyPair,
    pub chain: Vec<CertificateDer<'static>>,
    pub key: Arc<dyn SigningKey>,
}

impl KeyPair {
    /// Validates a member certificate that was issued elsewhere. `trust` holds the cluster's CAs, if they are known.
    ///
    /// # Errors
    /// The key does not match, or the chain, the key usage or the dates are unsuitable.
    pub fn of_member(certificate: &str, key: &str, trust: Option<&str>, now: Timestamp) -> Result<Self, PkiError> {
        let LoadedKeyPair { pair, chain, .. } = load(certificate, key, now)?;
        let leaf = parse(&chain[0])?;
        let refuse = |reason: &str| Err(PkiError::certificate(format!("\"{}\" {reason}", leaf.subject())));
        if leaf.version() != X509Version::V3 || !matches!(leaf.subject_alternative_name(), Ok(Some(_))) {
            return refuse(
                "has no subject alternative names. Reissue it with the member's addresses in subjectAltName",
            );
        }
        if leaf.is_ca() {
            return refuse("is a CA certificate. Reissue it with basicConstraints=CA:FALSE");
        }
        if leaf.key_usage().ok().flatten().is_some_and(|usage| !usage.value.digital_signature()) {
            return refuse("lacks the key usage digitalSignature");
        }
        check_both_usages(&leaf)?;
        if let Some(trust) = trust {
            if !trusts(trust, &pair.certificate, now) {
                return refuse("does not chain to a valid CA of the cluster. Include any intermediate CAs");
            }
            verify_as_server(&chain, decode(trust)?, now)?;
        }
        Ok(pair)
    }
}

pub(crate) fn load(certificate: &str, key: &str, now: Timestamp) -> Result<LoadedKeyPair, PkiError> {
    let certificates = decode(certificate)?;
    let (pem, key) = load_key(key)?;
    let chain = order_chain(certificates, key.public_key().as_deref())?;
    let pair = KeyPair { certificate: to_pem(&chain), key: pem };
    check_dates(&pair.certificate, now)?;
    Ok(LoadedKeyPair { pair, chain, key })
}

fn load_key(pem: &str) -> Result<(SecretString, Arc<dyn SigningKey>), PkiError> {
    let der = PrivateKeyDer::from_pem_slice(pem.trim().as_bytes()).map_err(|_| {
        PkiError::key(if pem.contains("ENCRYPTED") {
            "the private key is encrypted. Remove the passphrase with `openssl pkey -in FILE`"
        } else {
            "expected a PEM private key, starting with -----BEGIN ... PRIVATE KEY-----"
        })
    })?;
    let unsupported = "unsupported private key. Use RSA with 2048 to 4096 bits, or ECDSA with P-256 or P-384";
    let key = any_supported_type(&der).map_err(|_| PkiError::key(unsupported))?;
    let label = match der {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    Ok((encode(label, der.secret_der()).into(), key))
}

/// Starts with the certificate for `public_key` and follows the signatures. Every certificate must be on that path.
fn order_chain(
    mut remaining: Vec<CertificateDer<'static>>,
    public_key: Option<&[u8]>,
) -> Result<Vec<CertificateDer<'static>>, PkiError> {
    remaining.iter().try_for_each(|der| parse(der).map(drop))?;
    let leaf = remaining.iter().find(|der| parse(der).is_ok_and(|parsed| Some(parsed.public_key().raw) == public_key));
    let mut link = leaf.ok_or_else(|| PkiError::key("the private key does not match the certificate"))?.clone();
    let mut chain = Vec::new();
    loop {
        remaining.retain(|der| *der != link);
        chain.push(link.clone());
        let Some(unlinked) = remaining.first() else { return Ok(chain) };
        let parent = {
            let child = parse(&link)?;
            let parent = remaining.iter().find(|der| parse(der).is_ok_and(|ca| is_signed_by(&child, &ca)));
            let (unlinked, child) = (parse(unlinked)?.subject().to_string(), child.subject());
            parent.ok_or_else(|| {
                PkiError::certificate(format!("broken chain: \"{unlinked}\" did not sign \"{child}\""))
            })?
        };
        link = parent.clone();
    }
}
