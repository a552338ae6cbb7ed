//! Reads the certificate that a port serves, even if it is expired or untrusted.

use crate::MemberEndpoint;
use quorate_pki::provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

#[quorate_macros::boxed_futures]
impl MemberEndpoint {
    /// The certificate chain that this client or peer URL serves, in PEM. The chain is not verified, so no request is
    /// sent on the connection.
    pub async fn served_certificates(&self, deadline: Duration) -> Result<String, String> {
        // Present the console's client certificate if there is one, so that etcd does not log a rejected connection on
        // the client port.
        let mut config = match &self.access.tls {
            Some(config) => ClientConfig::clone(config),
            None => ClientConfig::builder_with_provider(Arc::new(provider()))
                .with_safe_default_protocol_versions()
                .map_err(|error| error.to_string())?
                .with_root_certificates(RootCertStore::empty())
                .with_no_client_auth(),
        };
        let recorder = Arc::new(ChainRecorder::default());
        config.dangerous().set_certificate_verifier(recorder.clone());
        let mut endpoint = self.clone();
        endpoint.access.tls = Some(Arc::new(config));
        let handshake = tokio::time::timeout(deadline, endpoint.stream(b"http/1.1")).await;
        recorder.0.get().cloned().ok_or_else(|| match handshake {
            Ok(Ok(_)) => format!("{} does not use TLS", self.url),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no TLS handshake within {} s", deadline.as_secs()),
        })
    }
}

/// A certificate verifier that records the server's chain as PEM and accepts any certificate.
#[derive(Debug, Default)]
struct ChainRecorder(OnceLock<String>);

impl ServerCertVerifier for ChainRecorder {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let encode = |der: &CertificateDer<'_>| pem::encode(&pem::Pem::new("CERTIFICATE", der.to_vec()));
        self.0.get_or_init(|| encode(leaf) + &intermediates.iter().map(encode).collect::<String>());
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
