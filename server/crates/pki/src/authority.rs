//! A CA with its key, and the certificates that it issues.

use crate::certificate::{check_server_and_client_usage, parse, to_pem, verify_as_server};
use crate::pair::{LoadedKeyPair, load};
use crate::{KeyPair, ORGANIZATION, PkiError};
use quorate_domain::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod,
    KeyUsagePurpose, RsaKeySize, SignatureAlgorithm,
};
use rustls::SignatureScheme;
use rustls::pki_types::CertificateDer;
use rustls::sign::Signer;
use std::fmt::Display;
use time::{Duration, OffsetDateTime};
use x509_parser::extensions::ParsedExtension;

const CA_LIFETIME: Duration = Duration::days(3653);
const LEAF_LIFETIME: Duration = Duration::days(365);
/// How far a certificate's `not_before` is backdated, for hosts whose clocks are behind.
const CLOCK_SKEW_ALLOWANCE: Duration = Duration::hours(1);
/// The position of `issuer` in a version 3 TBSCertificate (RFC 5280, section 4.1).
const ISSUER_FIELD_INDEX: usize = 3;

/// The type of a new key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    P256,
    Rsa,
}

impl KeyType {
    fn generate(self) -> Result<rcgen::KeyPair, PkiError> {
        match self {
            Self::P256 => rcgen::KeyPair::generate().map_err(creation_error),
            Self::Rsa => {
                rcgen::KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_2048).map_err(creation_error)
            }
        }
    }
}

/// A certificate authority whose certificate chain was valid when it was loaded.
pub struct Authority(LoadedKeyPair);

impl Authority {
    /// Generates a root CA with a P-256 key.
    pub fn generate(common_name: &str, now: Timestamp) -> Result<Self, PkiError> {
        let mut params = certificate_params("etcd CA", common_name, &[], now, CA_LIFETIME)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = rcgen::KeyPair::generate().map_err(creation_error)?;
        Self::import(&params.self_signed(&key).map_err(creation_error)?.pem(), &key.serialize_pem(), now)
    }

    /// Validates a root CA, or an intermediate CA with its chain in any order.
    ///
    /// # Errors
    /// The key does not match, the chain is broken or outside its dates, or the certificate cannot sign for etcd.
    pub fn import(certificate: &str, key: &str, now: Timestamp) -> Result<Self, PkiError> {
        let loaded = load(certificate, key, now)?;
        for der in &loaded.chain {
            let ca = parse(der)?;
            let refuse = |reason: &str| Err(PkiError::certificate(format!("\"{}\" {reason}", ca.subject())));
            if !ca.is_ca() {
                return refuse("is not a CA certificate: it lacks basicConstraints=CA:TRUE");
            }
            if ca.key_usage().ok().flatten().is_some_and(|usage| !usage.value.key_cert_sign()) {
                return refuse("cannot sign certificates: it lacks the key usage keyCertSign");
            }
            check_server_and_client_usage(&ca)?;
        }
        Ok(Self(loaded))
    }

    /// The CA's ordered chain and its key.
    pub fn pair(&self) -> &KeyPair {
        &self.0.pair
    }

    /// Issues a certificate for server and client authentication. `names` are DNS names and IP addresses.
    ///
    /// # Errors
    /// A name is invalid, or the CA's constraints forbid it.
    pub fn issue_member(&self, common_name: &str, names: &[String], now: Timestamp) -> Result<KeyPair, PkiError> {
        self.issue_member_with(common_name, names, now, None, KeyType::P256)
    }

    /// Like [`Self::issue_member`], with a key of `key_type`, and valid for `days` if given.
    pub fn issue_member_with(
        &self,
        common_name: &str,
        names: &[String],
        now: Timestamp,
        days: Option<u32>,
        key_type: KeyType,
    ) -> Result<KeyPair, PkiError> {
        let lifetime = days.map_or(LEAF_LIFETIME, |days| Duration::days(i64::from(days)));
        let mut params = certificate_params("etcd member", common_name, names, now, lifetime)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let (pair, chain) = self.issue(params, key_type)?;
        verify_as_server(&chain, self.0.chain.last().cloned().into_iter().collect(), now)?;
        Ok(pair)
    }

    /// Issues a certificate for the client `name`. `user` becomes the Common Name unless it is empty.
    pub fn issue_client(&self, name: &str, user: &str, now: Timestamp) -> Result<KeyPair, PkiError> {
        // On the peer port, etcd accepts a certificate without subject alternative names (SANs) from any address, and a
        // certificate with SANs only from those addresses. The SAN 0.0.0.0 matches no host, so a client cannot connect
        // as a peer. The SAN is omitted if the CA has name constraints, which may forbid it.
        let has_name_constraints =
            |der: &CertificateDer<'_>| parse(der).is_ok_and(|ca| !matches!(ca.name_constraints(), Ok(None)));
        let names = if self.0.chain.iter().any(has_name_constraints) { Vec::new() } else { vec!["0.0.0.0".to_owned()] };
        let mut params = certificate_params(name, user, &names, now, LEAF_LIFETIME)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        Ok(self.issue(params, KeyType::P256)?.0)
    }

    fn issue(
        &self,
        mut params: CertificateParams,
        key_type: KeyType,
    ) -> Result<(KeyPair, Vec<CertificateDer<'static>>), PkiError> {
        let cas = self.0.chain.iter().map(|der| parse(der)).collect::<Result<Vec<_>, _>>()?;
        params.not_after = cas.iter().map(|ca| ca.validity().not_after.to_datetime()).fold(params.not_after, Ord::min);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.key_usages.extend((key_type == KeyType::Rsa).then_some(KeyUsagePurpose::KeyEncipherment));
        let key_id = cas[0].iter_extensions().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
            _ => None,
        });
        params.use_authority_key_identifier_extension = key_id.is_some();
        let mut issuer = CertificateParams::default();
        issuer.key_identifier_method = KeyIdMethod::PreSpecified(key_id.unwrap_or_default());

        let (signer, algorithm) = self.signer()?;
        let key = key_type.generate()?;
        let draft =
            params.signed_by(&key, &Issuer::new(issuer, PlaceholderSigner(algorithm))).map_err(creation_error)?;
        let leaf = sign(draft.der(), cas[0].subject().as_raw(), signer.as_ref())?;

        let intermediates = cas.iter().zip(&self.0.chain).filter(|(ca, _)| ca.subject() != ca.issuer());
        let chain: Vec<_> = [leaf].into_iter().chain(intermediates.map(|(_, der)| der.clone())).collect();
        Ok((KeyPair { certificate: to_pem(&chain), key: key.serialize_pem().into() }, chain))
    }

    fn signer(&self) -> Result<(Box<dyn Signer>, &'static SignatureAlgorithm), PkiError> {
        [
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::ECDSA_NISTP521_SHA512, &rcgen::PKCS_ECDSA_P521_SHA512),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
        ]
        .into_iter()
        .find_map(|(scheme, algorithm)| Some((self.0.key.choose_scheme(&[scheme])?, algorithm)))
        .ok_or_else(|| PkiError::key("the CA key has no supported signature algorithm"))
    }
}

fn certificate_params(
    organizational_unit: &str,
    common_name: &str,
    names: &[String],
    now: Timestamp,
    lifetime: Duration,
) -> Result<CertificateParams, PkiError> {
    let now = OffsetDateTime::from_unix_timestamp(now.0 / 1000).map_err(creation_error)?;
    let mut params = CertificateParams::new(names).map_err(creation_error)?;
    (params.not_before, params.not_after) = (now - CLOCK_SKEW_ALLOWANCE, now + lifetime);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, ORGANIZATION);
    params.distinguished_name.push(DnType::OrganizationalUnitName, organizational_unit);
    if !common_name.is_empty() {
        params.distinguished_name.push(DnType::CommonName, common_name);
    }
    Ok(params)
}

/// Sets the issuer name of the certificate `draft` to `issuer`, and signs the certificate. Verifiers compare issuer
/// names byte for byte, and rcgen cannot reproduce a name that repeats an attribute, such as `DC=example, DC=com`.
fn sign(draft: &[u8], issuer: &[u8], signer: &dyn Signer) -> Result<CertificateDer<'static>, PkiError> {
    let split = |der: &[u8]| {
        yasna::parse_der(der, |reader| reader.collect_sequence_of(|field| field.read_der())).map_err(creation_error)
    };
    let join = |fields: &[Vec<u8>]| {
        yasna::construct_der(|writer| {
            writer.write_sequence(|sequence| fields.iter().for_each(|field| sequence.next().write_der(field)));
        })
    };
    let mut certificate = split(draft)?;
    let mut fields = split(&certificate[0])?;
    fields[ISSUER_FIELD_INDEX] = issuer.to_vec();
    certificate[0] = join(&fields);
    let signature = signer.sign(&certificate[0]).map_err(creation_error)?;
    certificate[2] = yasna::construct_der(|writer| writer.write_bitvec_bytes(&signature, signature.len() * 8));
    Ok(join(&certificate).into())
}

/// Makes rcgen write the right algorithm and a placeholder for the signature that [`sign`] adds.
struct PlaceholderSigner(&'static SignatureAlgorithm);

impl rcgen::PublicKeyData for PlaceholderSigner {
    fn der_bytes(&self) -> &[u8] {
        &[0]
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.0
    }
}

impl rcgen::SigningKey for PlaceholderSigner {
    fn sign(&self, _message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(vec![0])
    }
}

fn creation_error(error: impl Display) -> PkiError {
    PkiError::certificate(format!("cannot create a certificate: {error}"))
}
