//! Reads credentials and a CA key from a host, for adoption. This happens only at a user's explicit request. Errors
//! contain paths, never file contents.

use crate::error::CallError;
use crate::plan::effect::CredentialFiles;
use quorate_domain::Timestamp;
use quorate_etcd::RawCredentials;
use quorate_pki::{Authority, KeyPair};
use quorate_remote::{Command, Host};
use secrecy::{ExposeSecret, SecretString};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(10);

impl CredentialFiles {
    pub(crate) fn describe(&self) -> String {
        let ca = &self.ca;
        match &self.client {
            Some((certificate, key)) => {
                format!("the CA certificate {ca}, the client certificate {certificate} and the key {key}")
            }
            None if !self.pinned.is_empty() => format!("the certificate {ca} and those of the other members"),
            None => format!("the CA certificate {ca}"),
        }
    }

    /// Reads and validates the files. Expired certificates are accepted, so that they can be renewed after adoption.
    pub(crate) async fn read(&self, host: &Host) -> Result<RawCredentials, CallError> {
        let host_ca_pem = read_certificates(host, &self.ca).await?;
        let ca = quorate_pki::bundle([host_ca_pem.as_str(), self.pinned.as_str()]);
        let mut credentials = RawCredentials { ca, ..RawCredentials::default() };
        if let Some((certificate, key)) = &self.client {
            credentials.certificate = read_certificates(host, certificate).await?;
            credentials.key = read_file(host, key).await?;
        }
        let usable = credentials.decoded().and_then(|decoded| decoded.access().map(|_| decoded));
        Ok(usable.map_err(|invalid| format!("cannot use {}: {invalid}", self.describe()))?)
    }
}

/// The certificates in a file, without any key that it also contains.
pub(crate) async fn read_certificates(host: &Host, path: &str) -> Result<String, CallError> {
    let text = read_file(host, path).await?;
    Ok(quorate_pki::inspect(text.expose_secret()).map_err(|error| format!("{path}: {error}"))?.pem)
}

/// Reads a CA with its key. The certificate file is a chain, or a bundle of unrelated CAs.
pub(crate) async fn read_ca(host: &Host, certificate: &str, key: &str, now: Timestamp) -> Result<KeyPair, CallError> {
    let (bundle, secret) = (read_certificates(host, certificate).await?, read_file(host, key).await?);
    let import = |pem: &str| Authority::import(pem, secret.expose_secret(), now);
    let authority = import(&bundle)
        .or_else(|error| quorate_pki::inspect_each(&bundle).iter().find_map(|ca| import(&ca.pem).ok()).ok_or(error));
    Ok(authority.map_err(|error| format!("{key}: {error}"))?.pair().clone())
}

async fn read_file(host: &Host, path: &str) -> Result<SecretString, CallError> {
    let output = Box::pin(host.run(Command::new(["cat", "--", path]).root().deadline(DEADLINE))).await?;
    if !output.success() {
        return Err(format!("cannot read {path}: {}", output.error_text().trim()).into());
    }
    Ok(SecretString::from(output.text().into_owned()))
}
