//! TLS by the console itself. Invariant: whatever becomes of the files after the start, a pair that fits is served: a new pair is
//! taken over when it is whole, and until then the old one stays and the log and the settings page say why. An expired certificate
//! is served, too, because a console that cannot be reached helps nobody; it is said. One that the console made for itself is made
//! anew in time.

mod listener;
mod pair;
mod self_signed;

pub use listener::{Listener, Peer};

use crate::{http::public_url::PublicUrl, settings::Tls};
use pair::Pair;
use quorate_core::{Console, error::chain};
use quorate_domain::{Timestamp, serving::Serving};
use rustls::{
    ServerConfig,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use std::{
    fmt,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// How often it is looked whether the files changed.
const LOOK: Duration = Duration::from_secs(2);
/// How often it is said that a certificate is at its end.
const REMIND: Duration = Duration::from_secs(24 * 3600);
/// From so many days before its end on.
const REMIND_DAYS: i64 = 14;

/// Inode, modification time and size of the certificate file and the key file.
type Mark = [Option<(u64, i64, i64, u64)>; 2];

/// Why a certificate cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read or written.
    #[error("cannot access {}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// A file does not hold what it should.
    #[error("{} {what}", path.display())]
    Content {
        /// Which.
        path: PathBuf,
        /// What is wrong, as the end of a sentence.
        what: String,
    },
    /// Certificate and key are each fine and do not belong together, or are of a kind that is not known.
    #[error("the private key does not match the certificate or is not supported")]
    Pair(#[source] rustls::Error),
    /// TLS itself.
    #[error("cannot configure TLS")]
    Setup(#[source] rustls::Error),
}

impl TlsError {
    fn file(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        |source| Self::File { path, source }
    }
}

/// The certificate that is served just now, and where it comes from.
pub struct Certificates {
    certificate: PathBuf,
    key: PathBuf,
    /// Where the console keeps the one that it made for itself.
    own: Option<PathBuf>,
    current: RwLock<Arc<Pair>>,
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificates").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

impl Certificates {
    /// Reads the files; makes them first where the console signs for itself and has none that is good at `now`.
    ///
    /// # Errors
    /// The files are not there, cannot be read, or do not fit each other.
    pub fn open(tls: &Tls, data_dir: &Path, url: &PublicUrl, now: Timestamp) -> Result<Self, TlsError> {
        let (certificate, key, own) = match tls {
            Tls::Files { certificate, key } => (certificate.clone(), key.clone(), None),
            Tls::SelfSigned => {
                let path = self_signed::keep(data_dir, url, now)?;
                (path.clone(), path, Some(data_dir.to_owned()))
            }
        };
        let current = RwLock::new(Arc::new(pair::read(&certificate, &key)?));
        Ok(Self { certificate, key, own, current })
    }

    /// How connections are encrypted.
    ///
    /// # Errors
    /// The provider does not do what rustls wants of it.
    pub fn config(self: &Arc<Self>) -> Result<ServerConfig, TlsError> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().map_err(TlsError::Setup)?;
        let resolver: Arc<dyn ResolvesServerCert> = Arc::clone(self) as _;
        let mut config = builder.with_no_client_auth().with_cert_resolver(resolver);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    }

    fn current(&self) -> Arc<Pair> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// What is said of it.
    fn serving(&self, url: &PublicUrl, problem: &str) -> Serving {
        let mut certificate = self.current().facts.clone();
        certificate.self_signed = self.own.is_some();
        problem.clone_into(&mut certificate.problem);
        Serving { url: url.to_string(), certificate: Some(certificate) }
    }

    /// What tells one state of the files from another.
    fn mark(&self) -> Mark {
        [&self.certificate, &self.key].map(|path| {
            let meta = std::fs::metadata(path).ok()?;
            Some((meta.ino(), meta.mtime(), meta.mtime_nsec(), meta.size()))
        })
    }

    fn reload(&self) -> Result<(), TlsError> {
        let pair = pair::read(&self.certificate, &self.key)?;
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(pair);
        Ok(())
    }

    /// Makes the console's own certificate anew if it is time; it is taken over as any new file is.
    fn renew(&self, url: &PublicUrl, now: Timestamp) -> Result<(), TlsError> {
        match &self.own {
            Some(data_dir) if self_signed::is_due(&self.current().facts, url, now).is_some() => {
                self_signed::keep(data_dir, url, now).map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Says what is served from now on.
    pub fn announce(&self, console: &Console, url: &PublicUrl) {
        console.auth.note_serving(self.serving(url, ""));
        self.say(console);
    }

    /// Takes new files over when they change, or when the process is told to by SIGHUP, and says when the end comes near.
    pub fn keep_fresh(self: Arc<Self>, console: Console, url: PublicUrl) -> impl Future<Output = ()> {
        // Before the first poll: until then, SIGHUP would terminate the process and a file change would be missed.
        let (hang_up, known) = (signal(SignalKind::hangup()).ok(), self.mark());
        async move { self.watch(console, url, hang_up, known).await }
    }

    async fn watch(&self, console: Console, url: PublicUrl, mut hang_up: Option<Signal>, mut known: Mark) {
        let mut said = tokio::time::Instant::now();
        let mut renewals = Renewals::default();
        loop {
            let told = async {
                match &mut hang_up {
                    Some(hang_up) => hang_up.recv().await,
                    None => std::future::pending().await,
                }
            };
            let forced = tokio::select! {
                _ = told => true,
                () = tokio::time::sleep(LOOK) => false,
            };
            if let Some(why) = renewals.news(self.renew(&url, console.now())) {
                tracing::error!(error = why, "cannot renew the self-signed certificate");
            }
            let mark = self.mark();
            if forced || mark != known {
                known = mark;
                let problem = match self.reload() {
                    Ok(()) => {
                        self.say(&console);
                        String::new()
                    }
                    Err(error) => {
                        let why = chain(&error);
                        tracing::error!(
                            error = why,
                            "cannot load the new certificate; still serving the previous certificate"
                        );
                        why
                    }
                };
                console.auth.note_serving(self.serving(&url, &problem));
            }
            if said.elapsed() >= REMIND {
                said = tokio::time::Instant::now();
                self.remind(&console);
            }
        }
    }

    fn say(&self, console: &Console) {
        let facts = &self.current().facts;
        let until = facts.not_after.to_utc_text();
        tracing::info!(sha256 = facts.fingerprint, until, names = facts.names.join(" "), "serving this certificate");
        self.remind(console);
    }

    fn remind(&self, console: &Console) {
        let facts = &self.current().facts;
        crate::metrics::metrics().tls_not_after = Some(facts.not_after.0 as f64 / 1000.0);
        let until = facts.not_after.to_utc_text();
        if facts.not_after <= console.now() {
            tracing::error!(until, "the TLS certificate has EXPIRED and is still being served; replace it");
        } else if facts.not_after <= console.now().plus_millis(REMIND_DAYS * 86_400_000) {
            tracing::warn!(until, "the TLS certificate expires soon; replace it");
        }
    }
}

/// Why the console's own certificate could not be made anew the last time; empty when it could.
#[derive(Default)]
struct Renewals(String);

impl Renewals {
    /// What there is to say of one more: why it failed, and that once.
    fn news(&mut self, renewed: Result<(), TlsError>) -> Option<&str> {
        let trouble = renewed.err().map(|error| chain(&error)).unwrap_or_default();
        let new = trouble != self.0;
        self.0 = trouble;
        (new && !self.0.is_empty()).then_some(self.0.as_str())
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.current().key))
    }
}

#[cfg(test)]
mod tests;
