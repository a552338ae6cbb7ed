//! `quorate healthcheck`: sends one request to `/readyz`, for containers and systemd units.
//!
//! The command uses a minimal HTTP/1.1 client. It accepts any TLS certificate, because the request contains no secrets
//! and a console with an untrusted certificate can still be ready.

use crate::settings::{Settings, parse_listen};
use clap::Args;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The status that a TLS listener returns for a plaintext request.
const TLS_REQUIRED_STATUS: u16 = 400;

/// Check whether a running console is ready.
#[derive(Args)]
pub(super) struct Healthcheck {
    /// Address of the console [default: the configured listen address]
    #[arg(long, env = "QUORATE_LISTEN", value_name = "ADDRESS:PORT", value_parser = parse_listen)]
    listen: Option<SocketAddr>,
}

impl Healthcheck {
    pub(super) async fn run(&self, settings: &Settings) -> ExitCode {
        let mut address = self.listen.unwrap_or(settings.listen);
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() { [127, 0, 0, 1].into() } else { [0, 0, 0, 0, 0, 0, 0, 1].into() });
        }
        match tokio::time::timeout(Duration::from_secs(5), readiness_status(address)).await {
            Ok(Ok(200)) => ExitCode::SUCCESS,
            Ok(Ok(status)) => report_not_ready(&format!("{address} returned HTTP {status}")),
            Ok(Err(error)) => report_not_ready(&format!("{address}: {error}")),
            Err(_) => report_not_ready(&format!("{address} timed out after 5 seconds")),
        }
    }
}

fn report_not_ready(reason: &str) -> ExitCode {
    print_notice!("quorate: not ready: {reason}");
    ExitCode::FAILURE
}

async fn readiness_status(address: SocketAddr) -> std::io::Result<u16> {
    let plaintext_status = request_status(TcpStream::connect(address).await?, address).await?;
    if plaintext_status != TLS_REQUIRED_STATUS {
        return Ok(plaintext_status);
    }
    let provider = Arc::new(quorate_pki::provider());
    let config = ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
    let config = config.map_err(std::io::Error::other)?.dangerous();
    let config =
        config.with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate(provider))).with_no_client_auth();
    let stream = TcpStream::connect(address).await?;
    request_status(TlsConnector::from(Arc::new(config)).connect(ServerName::from(address.ip()), stream).await?, address)
        .await
}

async fn request_status(mut stream: impl AsyncRead + AsyncWrite + Unpin, address: SocketAddr) -> std::io::Result<u16> {
    let request = format!("GET /readyz HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut head = [0; 64];
    let mut filled = 0;
    while filled < head.len() {
        match stream.read(&mut head[filled..]).await? {
            0 => break,
            count => filled += count,
        }
    }
    let line = String::from_utf8_lossy(&head[..filled]);
    let code = line.split(' ').nth(1).and_then(|code| code.parse().ok());
    code.ok_or_else(|| std::io::Error::new(std::io::ErrorKind::InvalidData, "invalid HTTP response"))
}

/// Accepts any certificate, but still verifies that the server has its private key.
#[derive(Debug)]
struct AcceptAnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls12_signature(message, certificate, signed, &self.0.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls13_signature(message, certificate, signed, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
