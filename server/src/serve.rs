//! Startup and shutdown.
//!
//! The data directory is locked before anything in it is accessed. After a stop signal, no new request is accepted,
//! open streams end, and the process exits within five seconds regardless of clients.

use crate::http::connections::{self, Timeouts};
use crate::http::peer::PeerPolicy;
use crate::settings::{Settings, SettingsError};
use crate::state::AppState;
use crate::tls::{self, Certificates, TlsError};
use crate::{router, setup_link};
use quorate_core::Console;
use quorate_core::clock::{Clock, SystemClock};
use quorate_core::config::Config;
use quorate_core::error::{CoreError, chain};
use quorate_domain::auth::serving::ServingInfo;
use quorate_store::{DataDirLock, MasterKey, Store, StoreError};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// How long in-flight requests may continue after the stop signal.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// How long the console may take to close its host connections after `SHUTDOWN_GRACE_PERIOD`.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(1500);

/// An error from starting the console or from a command.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error("cannot use the data directory {}", path.display())]
    DataDir {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// An error with the master key, the lock or the database.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{0} is in use by another program; choose another address with --listen (or QUORATE_LISTEN)")]
    PortBusy(SocketAddr),
    #[error("cannot listen on {address}; choose another address with --listen (or QUORATE_LISTEN)")]
    Listen {
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot serve TLS")]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Core(#[from] CoreError),
    /// The command was refused, and nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// An I/O error on a file that was named on the command line.
    #[error("{action} {} failed", path.display())]
    File {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// An operating system error that is not related to a specific file.
    #[error("{context}")]
    System {
        context: &'static str,
        #[source]
        source: std::io::Error,
    },
}

/// Creates the data directory if it is missing, accessible only to its owner.
pub fn create_data_dir(data_dir: &Path) -> Result<(), StartError> {
    use std::os::unix::fs::DirBuilderExt;
    let io_error = |source| StartError::DataDir { path: data_dir.to_owned(), source };
    if !data_dir.is_dir() {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(data_dir).map_err(io_error)?;
    }
    Ok(())
}

/// Opens and migrates the database, for `serve` and the other commands.
pub async fn open_store(settings: &Settings) -> Result<Store, StartError> {
    let data_dir = &settings.data_dir;
    create_data_dir(data_dir)?;
    let key = MasterKey::load_or_create(data_dir, key_file(settings).as_deref())?;
    let store = Store::open(data_dir, key).await?;
    store.backfill_audit_hashes(SystemClock.now()).await?;
    Ok(store)
}

/// Returns the path of the master key if it is outside the data directory.
pub fn key_file(settings: &Settings) -> Option<PathBuf> {
    systemd_credential_path().or_else(|| settings.master_key.clone())
}

/// Opens the database without migrating it, so that it can be backed up before an upgrade.
pub(crate) async fn open_store_unmigrated(settings: &Settings) -> Result<Store, StartError> {
    let key = MasterKey::load(&settings.data_dir, key_file(settings).as_deref())?;
    Ok(Store::open_without_migrating(&settings.data_dir, key).await?)
}

/// Returns the path of the master key if systemd supplies it as a credential (`LoadCredential=quorate-master-key:…`).
fn systemd_credential_path() -> Option<PathBuf> {
    let path = PathBuf::from(std::env::var_os("CREDENTIALS_DIRECTORY")?).join("quorate-master-key");
    path.is_file().then_some(path)
}

/// A systemd credential is a temporary copy. The package names its source in `master_key`.
fn master_key_location(settings: &Settings) -> String {
    if settings.master_key.is_none() && systemd_credential_path().is_some() {
        return "the file in LoadCredential= of the console's systemd unit".into();
    }
    let path = settings.master_key.clone().unwrap_or_else(|| settings.data_dir.join("master.key"));
    std::path::absolute(&path).unwrap_or(path).display().to_string()
}

/// Creates a console on an opened store.
pub fn console(store: Store, settings: &Settings, clock: Arc<dyn Clock>) -> Console {
    Console::new(store, clock, config(settings))
}

fn config(settings: &Settings) -> Config {
    let mut config = Config::new(settings.data_dir.clone());
    config.master_key_location = master_key_location(settings);
    config.public_url = settings.public_url().to_string();
    config.etcd_download_url.clone_from(&settings.etcd_download_url);
    config.reboot_wait = std::time::Duration::from_secs(settings.reboot_wait_seconds.into());
    config.patroni_namespaces.clone_from(&settings.patroni_namespace);
    config.heartbeat_url = settings.heartbeat_url.clone().map(Into::into);
    config.aws_chain = aws_chain(&settings.aws_credential_buckets);
    config.abort_after_log_entries = abort_after_log_entries_from_env();
    config.report_old_release_list = std::env::var_os("QUORATE_TEST_IGNORE_RELEASE_LIST_AGE").is_none();
    config
}

/// The AWS credentials of this process, for `buckets` only.
pub(crate) fn aws_chain(buckets: &[String]) -> quorate_core::config::AwsChain {
    let environment =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    quorate_core::config::AwsChain::new(buckets, environment.collect())
}

/// Returns the number of operation log entries after which the console aborts, for crash tests. Always `None` in
/// release builds.
fn abort_after_log_entries_from_env() -> Option<u32> {
    let value = std::env::var("QUORATE_TEST_ABORT_AFTER_LOG_ENTRIES").ok()?;
    cfg!(debug_assertions).then(|| value.parse().ok()).flatten()
}

/// Creates the data directory if needed and locks it. Fails if another process holds the lock.
pub fn lock(data_dir: &Path) -> Result<DataDirLock, StartError> {
    create_data_dir(data_dir)?;
    Ok(DataDirLock::acquire(data_dir)?)
}

/// Runs the console until a stop signal arrives. The caller must hold the data directory's lock. A failed start
/// overwrites nothing.
pub async fn serve(settings: Settings) -> Result<(), StartError> {
    // Report an unusable certificate before anything else starts.
    certificates(&settings)?;
    Store::lock_exclusively_if_disk_is_full(&settings.data_dir);
    let store = open_store(&settings).await?;
    // A failure is only a warning, because the service may be unable to write to the directory of the master key. That
    // is the case if systemd does not supply the key as a credential.
    if let Err(error) = store.delete_old_key() {
        tracing::warn!(
            error = error_message(&error.into()),
            "cannot delete the previous master key; delete it manually"
        );
    }
    let listener = listen(settings.listen).await?;
    let mut config = config(&settings);
    config.audit_sinks = settings.audit_sinks()?;
    let console = Console::new(store, Arc::new(SystemClock), config);
    console.start().await?;
    let stop = CancellationToken::new();
    let stop_on_signal = stop.clone();
    let mut signals = ShutdownSignals::new()?;
    tokio::spawn(async move {
        signals.wait().await;
        tracing::info!("stopping");
        stop_on_signal.cancel();
        // A second signal forces an immediate exit.
        signals.wait().await;
        std::process::exit(130);
    });
    let url = settings.public_url();
    tracing::info!(listen = %settings.listen, %url, data_dir = %settings.data_dir.display(), "console started");
    tokio::spawn(setup_link::publish_until_set_up(console.clone(), url, settings.data_dir.clone(), stop.clone()));
    run(listener, console, &settings, stop).await
}

/// Serves on a bound listener until `stop` is cancelled, then shuts down within five seconds.
pub async fn run(
    listener: TcpListener,
    console: Console,
    settings: &Settings,
    stop: CancellationToken,
) -> Result<(), StartError> {
    let url = settings.public_url();
    let listener = wrap_listener(listener, &console, settings, &stop)?;
    let trusted = settings.trusted_proxy.clone().into();
    let policy = PeerPolicy {
        public_url: url,
        trusted_proxies: trusted,
        serves_tls: settings.tls()?.is_some(),
        metrics_allow_local: settings.metrics_allow_local,
    };
    let state = AppState::new(console.clone(), policy, stop.clone());
    let server = connections::serve(listener, router::build(&state), Timeouts::DEFAULT, stop.clone());
    let deadline = async {
        stop.cancelled().await;
        tokio::time::sleep(SHUTDOWN_GRACE_PERIOD).await;
    };
    tokio::select! {
        () = server => {}
        () = deadline => tracing::warn!("aborting requests that did not finish before the shutdown timeout"),
    }
    if tokio::time::timeout(CLOSE_TIMEOUT, console.stop()).await.is_err() {
        tracing::warn!("timed out closing host connections");
    }
    Ok(())
}

/// Loads the certificate to serve, or returns `None` without TLS.
fn certificates(settings: &Settings) -> Result<Option<Arc<Certificates>>, StartError> {
    let Some(tls) = settings.tls()? else { return Ok(None) };
    create_data_dir(&settings.data_dir)?;
    Ok(Some(Arc::new(Certificates::open(&tls, &settings.data_dir, &settings.public_url(), SystemClock.now())?)))
}

/// Wraps the listener for plain HTTP or TLS. With TLS, also starts the task that reloads the certificate.
fn wrap_listener(
    listener: TcpListener,
    console: &Console,
    settings: &Settings,
    stop: &CancellationToken,
) -> Result<tls::Listener, StartError> {
    let url = settings.public_url();
    let Some(certificates) = certificates(settings)? else {
        console.auth.set_public_url_and_certificate(ServingInfo { url: url.to_string(), certificate: None });
        return Ok(tls::Listener::plain(listener));
    };
    let config = certificates.config()?;
    let reload_task = Arc::clone(&certificates).auto_reload(console.clone(), url.clone());
    certificates.announce(console, &url);
    tokio::spawn(stop.clone().run_until_cancelled_owned(reload_task));
    Ok(tls::Listener::tls(listener, config, url.to_string()))
}

async fn listen(address: SocketAddr) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).await.map_err(|source| match source.kind() {
        std::io::ErrorKind::AddrInUse => StartError::PortBusy(address),
        _ => StartError::Listen { address, source },
    })
}

struct ShutdownSignals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

impl ShutdownSignals {
    fn new() -> Result<Self, StartError> {
        let io_error = |source| StartError::System { context: "cannot install signal handlers", source };
        Ok(Self {
            interrupt: signal(SignalKind::interrupt()).map_err(io_error)?,
            terminate: signal(SignalKind::terminate()).map_err(io_error)?,
        })
    }

    async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Formats an error for the terminal, with its causes and any advice.
pub fn error_message(error: &StartError) -> String {
    match error {
        StartError::Core(CoreError::Problem(problem)) if !problem.detail.is_empty() => {
            format!("{}. {}", problem.title, problem.detail)
        }
        StartError::Core(CoreError::Store(error)) => chain(error),
        error => chain(error),
    }
}
