//! A CA and certificates for tests. Each test generates its own, and nothing is stored.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};

pub struct Pki {
    ca: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate with its key, both in PEM.
pub struct PemPair {
    pub certificate: String,
    pub key: String,
}

impl Pki {
    /// Generates a CA with this common name.
    pub fn new(name: &str) -> Self {
        let mut params = params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().expect("a key");
        let ca = params.self_signed(&key).expect("a certificate").pem();
        Self { ca, issuer: Issuer::new(params, key) }
    }

    pub fn ca_pem(&self) -> String {
        self.ca.clone()
    }

    pub fn ca_key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a member certificate for these DNS names and addresses. As etcd requires, it is valid for client
    /// authentication too.
    pub fn member(&self, names: &[&str]) -> PemPair {
        self.sign(member_params(names))
    }

    /// A member certificate that expired in 2020.
    pub fn expired_member(&self, names: &[&str]) -> PemPair {
        let mut params = member_params(names);
        params.not_after = rcgen::date_time_ymd(2020, 1, 1);
        self.sign(params)
    }

    /// Issues a client certificate with this common name.
    pub fn client(&self, name: &str) -> PemPair {
        let mut params = params(name, &[]);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(params)
    }

    fn sign(&self, params: CertificateParams) -> PemPair {
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate").pem();
        PemPair { certificate, key: key.serialize_pem() }
    }
}

fn member_params(names: &[&str]) -> CertificateParams {
    let mut params = params(names[0], names);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params
}

fn params(name: &str, names: &[&str]) -> CertificateParams {
    let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
    let mut params = CertificateParams::new(names).expect("names");
    params.distinguished_name.push(DnType::CommonName, name);
    params
}
