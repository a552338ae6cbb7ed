//! Client credentials for a cluster: TLS certificates and a login.
//!
//! Secrets are never printed. Input is validated as far as possible without a member: it must parse, and the key must
//! match the certificate. The TLS handshake checks the rest. Certificate verification cannot be disabled.

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;
use std::fmt;
use std::sync::Arc;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Credentials as a user enters them and as they are stored (encrypted). An empty string means "not provided". Does not
/// implement `Debug`, to keep secrets out of logs.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct RawCredentials {
    /// The certificates of the CAs that signed the members' certificates, as PEM.
    pub ca: String,
    /// The client certificate and its chain, as PEM.
    pub certificate: String,
    /// The private key of the client certificate, as PEM.
    pub key: SecretString,
    pub user: String,
    pub password: SecretString,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InvalidCredentials {
    /// One of `ca`, `certificate`, `key`, `user` and `password`.
    pub field: &'static str,
    pub message: String,
}

fn invalid(field: &'static str, message: impl Into<String>) -> InvalidCredentials {
    InvalidCredentials { field, message: message.into() }
}

impl RawCredentials {
    pub fn is_empty(&self) -> bool {
        [&*self.ca, &*self.certificate, self.key.expose_secret(), &*self.user, self.password.expose_secret()]
            .iter()
            .all(|text| text.trim().is_empty())
    }

    /// Serializes the credentials for encrypted storage. [`Self::from_text`] is the inverse.
    pub fn to_text(&self) -> SecretString {
        let text = serde_json::json!({
            "ca": self.ca,
            "certificate": self.certificate,
            "key": self.key.expose_secret(),
            "user": self.user,
            "password": self.password.expose_secret(),
        });
        SecretString::from(text.to_string())
    }

    /// Parses the output of [`Self::to_text`]. The error message never includes the input.
    pub fn from_text(text: &SecretString) -> Result<Self, String> {
        serde_json::from_str(text.expose_secret()).map_err(|_| "the stored cluster credentials are invalid".to_owned())
    }

    pub fn access(&self) -> Result<Access, InvalidCredentials> {
        let user = self.user.trim();
        let login = match (user.is_empty(), self.password.expose_secret().is_empty()) {
            (true, true) => None,
            (true, false) => return Err(invalid("user", "Enter the user name for this password")),
            (false, true) => return Err(invalid("password", format!("Enter the password for {user}"))),
            (false, false) => Some(Arc::new(Login { user: user.to_owned(), password: self.password.clone() })),
        };
        let tls = self.tls()?.map(Arc::new);
        Ok(Access { certificate_user: tls.as_ref().and_then(|_| common_name(&self.certificate)), tls, login })
    }

    fn tls(&self) -> Result<Option<ClientConfig>, InvalidCredentials> {
        let (certificate, key) = (self.certificate.trim(), self.key.expose_secret().trim());
        match (certificate.is_empty(), key.is_empty()) {
            (true, false) => return Err(invalid("certificate", "Provide the client certificate for this private key")),
            (false, true) => return Err(invalid("key", "Provide the private key of the client certificate")),
            _ => {}
        }
        if self.ca.trim().is_empty() {
            return match certificate.is_empty() {
                true => Ok(None),
                false => Err(invalid("ca", "Provide the CA certificate that signed the members' certificates")),
            };
        }
        let mut roots = RootCertStore::empty();
        for authority in certificates("ca", &self.ca)? {
            roots.add(authority).map_err(|e| invalid("ca", format!("Invalid CA certificate: {e}")))?;
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| invalid("ca", e.to_string()))?
            .with_root_certificates(roots);
        // A resumed session skips certificate validation, and would hide an expired certificate.
        let disable_resumption = |mut config: ClientConfig| {
            config.resumption = rustls::client::Resumption::disabled();
            Some(config)
        };
        if certificate.is_empty() {
            return Ok(disable_resumption(config.with_no_client_auth()));
        }
        let chain = certificates("certificate", certificate)?;
        let invalid_key_message =
            "Expected an unencrypted PEM private key, starting with “-----BEGIN … PRIVATE KEY-----”";
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| invalid("key", invalid_key_message))?;
        let key = any_supported_type(&key).map_err(|error| invalid("key", format!("Invalid private key: {error}")))?;
        // rustls' own comparison rejects X.509 version 1, which etcd accepts from clients.
        let (_, leaf) = X509Certificate::from_der(&chain[0])
            .map_err(|error| invalid("certificate", format!("Invalid certificate: {error}")))?;
        if key.public_key().as_deref() != Some(leaf.public_key().raw) {
            return Err(invalid("key", "The private key does not match the certificate"));
        }
        let resolver = SingleCertAndKey::from(CertifiedKey::new(chain.clone(), key));
        Ok(disable_resumption(config.with_client_cert_resolver(Arc::new(resolver))))
    }
}

fn certificates(field: &'static str, pem: &str) -> Result<Vec<CertificateDer<'static>>, InvalidCredentials> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match parsed {
        Ok(parsed) if !parsed.is_empty() => Ok(parsed),
        _ => Err(invalid(field, "Expected a PEM certificate, starting with “-----BEGIN CERTIFICATE-----”")),
    }
}

/// Returns the common name of the first certificate. etcd uses it as the user name of a client that does not log in.
fn common_name(pem: &str) -> Option<Arc<str>> {
    let leaf = certificates("certificate", pem).ok()?.into_iter().next()?;
    let (_, leaf) = X509Certificate::from_der(&leaf).ok()?;
    let name = leaf.subject().iter_common_name().next()?.as_str().ok()?;
    Some(name).filter(|name| !name.is_empty()).map(Arc::from)
}

/// Validated credentials. Cheap to clone.
#[derive(Clone, Default)]
pub struct Access {
    pub(crate) tls: Option<Arc<ClientConfig>>,
    /// The common name of the client certificate.
    pub(crate) certificate_user: Option<Arc<str>>,
    pub(crate) login: Option<Arc<Login>>,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Access {{ tls: {}, login: {} }}", self.tls.is_some(), self.login.is_some())
    }
}

impl Access {
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Combines these certificates with the login of `other`.
    #[must_use]
    pub fn with_login_of(self, other: &Self) -> Self {
        Self { login: other.login.clone(), ..self }
    }

    /// Returns only the login, for a member that is reached locally without TLS.
    #[must_use]
    pub fn without_tls(&self) -> Self {
        Self { tls: None, certificate_user: None, login: self.login.clone() }
    }
}

/// The name and password of an etcd user. Deliberately does not implement `Debug`.
pub(crate) struct Login {
    pub user: String,
    pub password: SecretString,
}

pub(crate) fn tls_error_message(error: &rustls::Error) -> Option<String> {
    use rustls::{AlertDescription as Alert, CertificateError, Error};
    let message = match error {
        Error::InvalidCertificate(cause) => match cause {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "the server certificate is not signed by the configured CA"
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => "the server certificate has expired",
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "the server certificate is not yet valid: check the clocks"
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "the server certificate is not valid for the host in this URL"
            }
            _ => return Some(invalid_server_certificate(cause)),
        },
        Error::AlertReceived(Alert::CertificateRequired) => {
            "the server requires a client certificate, but none is configured"
        }
        Error::AlertReceived(
            Alert::BadCertificate | Alert::UnknownCA | Alert::CertificateUnknown | Alert::DecryptError,
        ) => "the client certificate is missing or not signed by a CA that the server trusts",
        Error::AlertReceived(Alert::CertificateExpired) => "the client certificate has expired",
        Error::AlertReceived(Alert::UnsupportedCertificate) => {
            "the server rejected the client certificate: it is not valid for client authentication"
        }
        Error::InvalidMessage(_) => "the server does not use TLS on this port: use http:// or another port",
        _ => return None,
    };
    Some(message.to_owned())
}

/// Explains an invalid server certificate. For the common mistakes in manually created certificates, rustls exposes
/// only the name of webpki's error.
fn invalid_server_certificate(error: &rustls::CertificateError) -> String {
    let name = format!("{error:?}");
    let advice = if name.contains("CaUsedAsEndEntity") {
        "the server certificate is marked as a CA: reissue it with `-addext basicConstraints=CA:FALSE`"
    } else if name.contains("UnsupportedCertVersion") {
        "the server certificate is X.509 version 1: reissue it with the member's addresses in `subjectAltName`"
    } else {
        "invalid server certificate"
    };
    format!("{advice} ({error})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_testkit::pki::Pki;

    fn validation_error(credentials: &RawCredentials) -> (&'static str, String) {
        let error = credentials.access().expect_err("refused");
        (error.field, error.message)
    }

    #[test]
    fn validation_errors_name_the_invalid_field() {
        let pki = Pki::new("quorate test");
        let (client, other_client) = (pki.client("one"), pki.client("other"));
        let valid = RawCredentials {
            ca: pki.ca_pem(),
            certificate: client.certificate.clone(),
            key: client.key.as_str().into(),
            ..RawCredentials::default()
        };
        let access = valid.access().expect("valid credentials");
        assert!(access.has_tls() && access.login.is_none());
        let swapped = RawCredentials { key: other_client.key.as_str().into(), ..valid.clone() };
        assert!(validation_error(&swapped).1.contains("does not match the certificate"));
        assert_eq!(validation_error(&RawCredentials { key: "".into(), ..valid.clone() }).0, "key");
        assert_eq!(validation_error(&RawCredentials { key: "-----BEGIN".into(), ..valid.clone() }).0, "key");
        assert_eq!(validation_error(&RawCredentials { certificate: String::new(), ..valid.clone() }).0, "certificate");
        assert_eq!(validation_error(&RawCredentials { ca: "hello".into(), ..valid.clone() }).0, "ca");
        assert_eq!(validation_error(&RawCredentials { ca: String::new(), ..valid.clone() }).0, "ca");
        assert_eq!(
            validation_error(&RawCredentials { user: "root".into(), ..RawCredentials::default() }).0,
            "password"
        );
        assert_eq!(validation_error(&RawCredentials { password: "x".into(), ..RawCredentials::default() }).0, "user");
        assert!(RawCredentials::default().is_empty() && !valid.is_empty());
    }

    #[test]
    fn credentials_round_trip_and_debug_hides_secrets() {
        let credentials =
            RawCredentials { user: "root".into(), password: "s3cret-words".into(), ..RawCredentials::default() };
        let parsed = RawCredentials::from_text(&credentials.to_text()).expect("read");
        assert_eq!(parsed.password.expose_secret(), "s3cret-words");
        let printed = format!("{:?}", parsed.access().expect("valid credentials"));
        assert_eq!(printed, "Access { tls: false, login: true }");
        assert!(RawCredentials::from_text(&"no json".into()).is_err());
    }
}
