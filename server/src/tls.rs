//! TLS termination, with certificate reloading.
//!
//! A matching certificate and key are always served. If changed files are invalid, the previous pair stays in use, and
//! the log and the settings page show the error. An expired certificate is still served, with an error in the log, so
//! that the console stays reachable. A self-signed certificate is renewed before it expires.

mod listener;
mod pair;
mod self_signed;

pub use listener::{Listener, Peer};

use crate::http::public_url::PublicUrl;
use crate::settings::TlsMode;
use pair::CertificatePair;
use quorate_core::Console;
use quorate_core::error::chain;
use quorate_domain::Timestamp;
use quorate_domain::auth::serving::ServingInfo;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// How often to check the files for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often to log the expiry warning.
const EXPIRY_WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// How many days before the certificate expires the expiry warning starts.
const EXPIRY_WARNING_DAYS: i64 = 14;

/// Inode, modification time and size of the certificate file and the key file.
type CertificateFileMetadata = [Option<(u64, i64, i64, u64)>; 2];

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot access {}", path.display())]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// A file has invalid content.
    #[error("{} {problem}", path.display())]
    Content {
        path: PathBuf,
        /// The part of the error message that follows the path, such as "is empty".
        problem: String,
    },
    /// The key is unreadable, is not supported, or does not match the certificate.
    #[error("cannot use tls_key")]
    InvalidKeyPair(#[source] quorate_pki::PkiError),
    #[error("cannot configure TLS")]
    Config(#[source] rustls::Error),
}

impl TlsError {
    fn file(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        |source| Self::File { path, source }
    }
}

/// The certificate that is being served, and its source files.
pub struct Certificates {
    certificate: PathBuf,
    key: PathBuf,
    passphrase: Option<PathBuf>,
    /// The data directory if the certificate is self-signed, and `None` otherwise.
    self_signed_dir: Option<PathBuf>,
    current: RwLock<Arc<CertificatePair>>,
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificates").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

impl Certificates {
    /// Loads the certificate and key. In self-signed mode, first generates them if there is no certificate that is
    /// valid at `now`.
    pub fn open(tls: &TlsMode, data_dir: &Path, url: &PublicUrl, now: Timestamp) -> Result<Self, TlsError> {
        let (certificate, key, passphrase, self_signed_dir) = match tls {
            TlsMode::Files { certificate, key, passphrase } => {
                (certificate.clone(), key.clone(), passphrase.clone(), None)
            }
            TlsMode::SelfSigned => {
                let path = self_signed::ensure_certificate(data_dir, url, now)?;
                (path.clone(), path, None, Some(data_dir.to_owned()))
            }
        };
        let current = RwLock::new(Arc::new(pair::read(&certificate, &key, passphrase.as_deref())?));
        Ok(Self { certificate, key, passphrase, self_signed_dir, current })
    }

    /// Builds the rustls configuration, which always uses the current certificate.
    pub fn config(self: &Arc<Self>) -> Result<ServerConfig, TlsError> {
        let provider = Arc::new(quorate_pki::provider());
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().map_err(TlsError::Config)?;
        let resolver: Arc<dyn ResolvesServerCert> = Arc::clone(self) as _;
        let mut config = builder.with_no_client_auth().with_cert_resolver(resolver);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    }

    fn current(&self) -> Arc<CertificatePair> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the status for the settings page and the API.
    fn status(&self, url: &PublicUrl, problem: &str) -> ServingInfo {
        let mut certificate = self.current().info.clone();
        certificate.self_signed = self.self_signed_dir.is_some();
        problem.clone_into(&mut certificate.problem);
        ServingInfo { url: url.to_string(), certificate: Some(certificate) }
    }

    /// Returns the file metadata that is used to detect changes.
    fn read_file_metadata(&self) -> CertificateFileMetadata {
        [&self.certificate, &self.key].map(|path| {
            let meta = std::fs::metadata(path).ok()?;
            Some((meta.ino(), meta.mtime(), meta.mtime_nsec(), meta.size()))
        })
    }

    fn reload(&self) -> Result<(), TlsError> {
        let pair = pair::read(&self.certificate, &self.key, self.passphrase.as_deref())?;
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(pair);
        Ok(())
    }

    /// Renews the self-signed certificate if it is due. The new file is then loaded like any other change.
    fn renew_if_due(&self, url: &PublicUrl, now: Timestamp) -> Result<(), TlsError> {
        match &self.self_signed_dir {
            Some(data_dir) if self_signed::renewal_reason(&self.current().info, url, now).is_some() => {
                self_signed::ensure_certificate(data_dir, url, now).map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Publishes and logs the certificate that is being served.
    pub fn announce(&self, console: &Console, url: &PublicUrl) {
        console.auth.set_public_url_and_certificate(self.status(url, ""));
        self.log_certificate(console);
    }

    /// Reloads the files when they change or on SIGHUP, and warns as the certificate nears expiry.
    pub fn auto_reload(self: Arc<Self>, console: Console, url: PublicUrl) -> impl Future<Output = ()> {
        // Install the SIGHUP handler and read the file metadata before the future is first polled. Otherwise an early
        // SIGHUP would terminate the process, and an early file change would be missed.
        let (sighup, last_file_metadata) = (signal(SignalKind::hangup()).ok(), self.read_file_metadata());
        async move { self.run_reload_loop(console, url, sighup, last_file_metadata).await }
    }

    async fn run_reload_loop(
        &self,
        console: Console,
        url: PublicUrl,
        mut sighup: Option<Signal>,
        mut last_file_metadata: CertificateFileMetadata,
    ) {
        let mut last_warning = tokio::time::Instant::now();
        let mut last_renewal_error = LastRenewalError::default();
        loop {
            let signalled = async {
                match &mut sighup {
                    Some(sighup) => sighup.recv().await,
                    None => std::future::pending().await,
                }
            };
            let sighup_received = tokio::select! {
                _ = signalled => true,
                () = tokio::time::sleep(POLL_INTERVAL) => false,
            };
            if let Some(message) = last_renewal_error.record(self.renew_if_due(&url, console.now())) {
                tracing::error!(error = message, "cannot renew the self-signed certificate");
            }
            let file_metadata = self.read_file_metadata();
            if sighup_received || file_metadata != last_file_metadata {
                last_file_metadata = file_metadata;
                let problem = match self.reload() {
                    Ok(()) => {
                        self.log_certificate(&console);
                        String::new()
                    }
                    Err(error) => {
                        let message = chain(&error);
                        tracing::error!(
                            error = message,
                            "cannot load the new certificate; still serving the previous certificate"
                        );
                        message
                    }
                };
                console.auth.set_public_url_and_certificate(self.status(&url, &problem));
            }
            if last_warning.elapsed() >= EXPIRY_WARNING_INTERVAL {
                last_warning = tokio::time::Instant::now();
                self.report_expiry(&console);
            }
        }
    }

    fn log_certificate(&self, console: &Console) {
        let certificate_info = &self.current().info;
        let until = certificate_info.not_after.to_utc_text();
        tracing::info!(
            sha256 = certificate_info.fingerprint,
            until,
            names = certificate_info.names.join(" "),
            "serving this certificate"
        );
        self.report_expiry(console);
    }

    fn report_expiry(&self, console: &Console) {
        let certificate_info = &self.current().info;
        crate::metrics::metrics().tls_not_after = Some(certificate_info.not_after.0 as f64 / 1000.0);
        let until = certificate_info.not_after.to_utc_text();
        if certificate_info.not_after <= console.now() {
            tracing::error!(until, "the TLS certificate has EXPIRED and is still being served; replace it");
        } else if certificate_info.not_after <= console.now().plus_millis(EXPIRY_WARNING_DAYS * 86_400_000) {
            tracing::warn!(until, "the TLS certificate expires soon; replace it");
        }
    }
}

/// The last error from renewing the self-signed certificate. Empty after a success.
#[derive(Default)]
struct LastRenewalError(String);

impl LastRenewalError {
    /// Records a renewal's result. Returns its error only if it differs from the previous error, so that each error is
    /// logged once.
    fn record(&mut self, result: Result<(), TlsError>) -> Option<&str> {
        let message = result.err().map(|error| chain(&error)).unwrap_or_default();
        let changed = message != self.0;
        self.0 = message;
        (changed && !self.0.is_empty()).then_some(self.0.as_str())
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.current().key))
    }
}

#[cfg(test)]
mod tests;
