//! A certificate chain with its private key.

use crate::certificate::{
    check_dates, check_server_and_client_usage, decode, is_signed_by, parse, to_pem, trusts, verify_as_server,
};
use crate::reader::PkiFileContents;
use crate::{PkiError, encode};
use quorate_domain::Timestamp;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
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

/// A matching key pair, with its chain ordered from the leaf certificate to the root.
pub(crate) struct LoadedKeyPair {
    pub pair: KeyPair,
    pub chain: Vec<CertificateDer<'static>>,
    pub key: Arc<dyn SigningKey>,
}

impl KeyPair {
    /// Converts files in any supported format to PEM, with the key's certificate first and the key unencrypted. One of
    /// the two files can be empty if the other contains both parts.
    ///
    /// # Errors
    /// A file is unreadable, the passphrase is wrong, or the key matches no certificate.
    pub fn read(certificate: &[u8], key: &[u8], passphrase: &str) -> Result<Self, PkiError> {
        Ok(read(certificate, key, passphrase)?.pair)
    }

    /// Validates a member certificate that was issued elsewhere. `trust` holds the cluster's CAs, if they are known.
    ///
    /// # Errors
    /// The key does not match, or the chain, the key usage or the dates are unsuitable.
    pub fn validate_member(
        certificate: &str,
        key: &str,
        trust: Option<&str>,
        now: Timestamp,
    ) -> Result<Self, PkiError> {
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
        check_server_and_client_usage(&leaf)?;
        if let Some(trust) = trust {
            if !trusts(trust, &pair.certificate, now) {
                return refuse("does not chain to a valid CA of the cluster. Include any intermediate CAs");
            }
            verify_as_server(&chain, decode(trust)?, now)?;
        }
        Ok(pair)
    }
}

/// Like [`KeyPair::read`], for use in a TLS connection.
pub fn certified_key(certificate: &[u8], key: &[u8], passphrase: &str) -> Result<CertifiedKey, PkiError> {
    let loaded = read(certificate, key, passphrase)?;
    Ok(CertifiedKey::new(loaded.chain, loaded.key))
}

/// Reads a pair, and checks that all certificates form one chain that is valid now.
pub(crate) fn load(certificate: &str, key: &str, now: Timestamp) -> Result<LoadedKeyPair, PkiError> {
    let loaded = read(certificate.as_bytes(), key.as_bytes(), "")?;
    for link in loaded.chain.windows(2) {
        let (child, ca) = (parse(&link[0])?, parse(&link[1])?);
        if is_signed_by(&child, &ca) {
            continue;
        }
        let (name, issuer) = (child.subject(), ca.subject());
        return Err(PkiError::certificate(if child.issuer().as_raw() == issuer.as_raw() {
            let algorithm = &child.signature_algorithm.algorithm;
            format!(
                "broken chain: cannot verify the signature on \"{name}\". Either \"{issuer}\" has another key, or the \
                 signature algorithm {algorithm} is not supported"
            )
        } else {
            format!("broken chain: \"{issuer}\" did not sign \"{name}\"")
        }));
    }
    check_dates(&loaded.pair.certificate, now)?;
    Ok(loaded)
}

fn read(certificate: &[u8], key: &[u8], passphrase: &str) -> Result<LoadedKeyPair, PkiError> {
    let certificate = if certificate.trim_ascii().is_empty() { key } else { certificate };
    let key = if key.trim_ascii().is_empty() { certificate } else { key };
    let contents = PkiFileContents::read(certificate, passphrase, "certificate")?;
    let certificates = contents.certificates()?;
    certificates.iter().try_for_each(|der| parse(der).map(drop))?;
    let keys =
        if key == certificate { contents.keys()? } else { PkiFileContents::read(key, passphrase, "key")?.keys()? };
    for der in keys {
        let unsupported =
            "unsupported private key. Use RSA with 2048 to 8192 bits, or ECDSA with P-256, P-384 or P-521";
        let key = any_supported_type(&der).map_err(|_| PkiError::key(unsupported))?;
        let public_key = key.public_key().map(|spki| spki.to_vec()).unwrap_or_default();
        // rustls' own comparison rejects X.509 version 1, which etcd accepts from clients.
        let leaf = certificates.iter().find(|der| parse(der).is_ok_and(|leaf| leaf.public_key().raw == public_key));
        let Some(leaf) = leaf else { continue };
        let label = match der {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        let chain = order_chain(leaf.clone(), certificates.clone());
        let pair = KeyPair { certificate: to_pem(&chain), key: encode(label, der.secret_der()).into() };
        return Ok(LoadedKeyPair { pair, chain, key });
    }
    Err(PkiError::key("the private key does not match the certificate"))
}

/// Starts with `link` and follows the signatures. Certificates that are not on that path come last.
fn order_chain(
    mut link: CertificateDer<'static>,
    mut remaining: Vec<CertificateDer<'static>>,
) -> Vec<CertificateDer<'static>> {
    let is_issued_by = |child: &[u8], ca: &[u8]| match (parse(child), parse(ca)) {
        (Ok(child), Ok(ca)) => is_signed_by(&child, &ca),
        _ => false,
    };
    let mut chain = Vec::new();
    loop {
        remaining.retain(|der| *der != link);
        let parent = remaining.iter().find(|ca| is_issued_by(&link[..], &ca[..])).cloned();
        chain.push(link);
        match parent {
            Some(parent) => link = parent,
            None => return [chain, remaining].concat(),
        }
    }
}
